//! The drill of verdicts: a drawn history of writes, changes of rules, outages, restores and clock steps. At drawn points a client reads
//! both sides, and what `wait`, `verify` and `status` say must agree with what it sees. In the end the manual's commands mend the link.
//! Beside a plain remote, another cluster imports the source's bucket, and its verdicts are judged too.

mod restores;

use super::import::ImportSite;
use super::inventory::{self, Inventory};
use super::journal::{PEER, SENT, SOURCE, VALUE, content_of};
use super::link::{self, FULL_RULE, link_of, soon};
use super::oracle::{DrawnRule, KeyVerdict, SeenLink, versions};
use super::site::{BUCKET, Finding, require, with_body};
use super::stage::{RemoteKind, Stage};
use crate::COPY_AHEAD_PROBE;
use crate::cluster::backup::wipe;
use control::DivergedReplica;
use jepsen_like::s3::{Request, iso_date};
use jepsen_like::violation::Violation;
use node_backup::{Backup, BackupRequest};
use node_operator::operator::{Error, Operator};
use node_recovery::restore::RestoreRequest;
use node_replication::{Gap, GapKind, LinkSummary, VerifyOptions};
use protocol::{GroupId, ROOT};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Clock, SimDrive};
use runtime::time::{now, sleep, wall_ms};
use sim::cluster::Site;
use std::collections::BTreeSet;
use std::time::Duration;

const STEPS: usize = 70;
const KEYS: [&str; 5] = ["sent/a1", "sent/a2", "sent/b c+", "sent/b/ü", "unselected"];
/// S3 refuses requests between clocks that are 15 minutes apart.
const CLOCK_STEP_MS_MAX: i64 = 300_000;
const WAIT_FOR: Duration = Duration::from_mins(7);

type Failure = Box<dyn std::error::Error + Send + Sync>;

struct History {
    stage: Stage,
    random: ChaCha12Rng,
    /// The source's rule as its root group has it, and as its partitions do.
    shown: Option<DrawnRule>,
    obeyed: Option<DrawnRule>,
    /// The last backup, and the rule in it.
    backup: Option<(SimDrive, Option<DrawnRule>)>,
    /// By side.
    erased: [BTreeSet<(String, String)>; 2],
    /// The source was restored, or has been without a link.
    has_forgotten: bool,
    has_restored: bool,
    is_paused: bool,
    is_in_outage: bool,
    /// The furthest that the source's clocks have been ahead of the operator's.
    ahead_ms_max: i64,
    importer: Option<ImportSite>,
}

/// What the commands say on one side.
#[derive(Debug)]
struct Verdicts {
    wait: Result<(), String>,
    /// The gaps that fail it.
    verify: Result<Vec<Gap>, String>,
    troubles: Vec<String>,
    bucket_created_ms: u64,
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Vec<Violation> {
    let mut stage = Stage::start(if seed.is_multiple_of(4) { RemoteKind::Plain } else { RemoteKind::Keepstone }, seed, &mut random);
    // A judge follows the logs, which a restore ends.
    stage.sites.iter_mut().for_each(|site| site.stop_judging());
    let mut history = History {
        stage,
        random,
        shown: Some(FULL_RULE),
        obeyed: Some(FULL_RULE),
        backup: None,
        erased: Default::default(),
        has_forgotten: false,
        is_paused: false,
        is_in_outage: false,
        ahead_ms_max: 0,
        importer: None,
        has_restored: false,
    };
    Vec::from_iter(history.go_through().await.and_then(|()| history.demand_no_copy_ahead()).err())
}

impl History {
    async fn go_through(&mut self) -> Finding {
        for site in &self.stage.sites {
            site.create_bucket().await?;
            site.enable_versions_and_locks().await?;
        }
        link::connect(&self.stage).await?;
        if self.stage.plain.is_some() {
            self.importer = Some(ImportSite::open(Stage::start_spare_site(self.random.random())).await?);
        }
        for _ in 0..STEPS {
            self.step().await?;
            sleep(Duration::from_millis(self.random.random_range(0..1000))).await;
        }
        self.check().await?;
        self.mend().await?;
        if self.stage.plain.is_some() {
            self.finish_import().await?;
            self.restore_queued_tags().await?;
            self.queue_a_page_of_versions().await?;
            self.link_anew_after_a_restore().await?;
        }
        if self.stage.is_two_way { self.amend_an_erased_version().await } else { Ok(()) }
    }

    async fn step(&mut self) -> Finding {
        let side = if self.random.random_ratio(1, 5) { self.stage.sites.len() - 1 } else { SOURCE };
        let (key, source) = (*KEYS.choose(&mut self.random).expect("there are some"), &self.stage.sites[SOURCE]);
        if let Some(importer) = self.importer.as_ref().filter(|_| self.random.random_ratio(1, 8)) {
            importer.verify(source, key, &mut self.random).await?;
        }
        match self.random.random_range(0..48) {
            0..12 => self.put(side, key).await,
            12..16 => self.stage.sites[side].ask(&Request::object("DELETE", BUCKET, key)).await.map(drop),
            16..28 => self.change_version(side, key).await,
            28..32 => {
                let [is_enabled, is_wide, markers, is_set] = [2, 3, 3, 3].map(|odds| self.random.random_ratio(odds, odds + 1));
                let rule = DrawnRule { is_enabled, prefix: if is_wide { SENT } else { "sent/a" }, markers, existing: self.random.random() };
                self.set_rule(is_set.then_some(rule)).await
            }
            32 | 33 => {
                tracing::info!("outage");
                // Each partition would need its own healing.
                if !std::mem::replace(&mut self.is_in_outage, true) {
                    side::partition(&source.cluster.machines, self.stage.remote_machines());
                }
                Ok(())
            }
            34 => self.set_paused(true).await,
            35 | 36 => self.set_paused(false).await,
            37 => {
                let clock = Clock { offset_ms: self.random.random_range(-CLOCK_STEP_MS_MAX..CLOCK_STEP_MS_MAX), ..Clock::default() };
                tracing::info!(side, ?clock, "clock step");
                self.ahead_ms_max = self.ahead_ms_max.max(if side == SOURCE { clock.offset_ms } else { 0 });
                self.stage.sites[side].cluster.machines.iter().for_each(|machine| machine.set_clock(clock));
                Ok(())
            }
            38..42 if self.backup.is_none() || self.random.random_ratio(1, 3) => self.back_up().await,
            38..41 => {
                let lost = *[None, None, Some(ROOT), Some(GroupId(1))].choose(&mut self.random).expect("there are some");
                self.restore(lost).await
            }
            42 => self.resync(SOURCE).await,
            _ => self.check().await,
        }
    }

    async fn put(&mut self, side: usize, key: &str) -> Finding {
        let number = self.stage.journal().next_number();
        // Sizes repeat, so that they alone tell no versions apart.
        let name = format!("{number}:{}", [100, 20_000].choose(&mut self.random).expect("there are two"));
        tracing::info!(side, key, name, "put");
        let request = Request::object("PUT", BUCKET, key).header(VALUE, &name).header("x-amz-tagging", format!("tag={number}"));
        self.stage.sites[side].ask(&request.source(content_of(&name).expect("it was just formed"))).await.map(drop)
    }

    /// Locks and restores refuse many of these requests.
    async fn change_version(&mut self, side: usize, key: &str) -> Finding {
        let (site, tag) = (&self.stage.sites[side], self.stage.journal().next_number());
        let all = inventory::fetch_pages(site, false, false).await?.remove(key).unwrap_or_default();
        let Some(version) = (if self.random.random() { all.first() } else { all.choose(&mut self.random) }) else { return Ok(()) };
        let named = |method: &str| Request::object(method, BUCKET, key).query("versionId", &version.id);
        let set =
            |setting: &str, root: &str, content: String| with_body(named("PUT").query(setting, ""), format!("<{root}>{content}</{root}>"));
        let until = iso_date((wall_ms() / 1000 + 86_400 + 10 * tag) * 1000);
        let request = match self.random.random_range(0..9) {
            0..3 => named("DELETE"),
            3..6 => set("tagging", "Tagging", format!("<TagSet><Tag><Key>tag</Key><Value>{tag}</Value></Tag></TagSet>")),
            6 => set("retention", "Retention", format!("<Mode>COMPLIANCE</Mode><RetainUntilDate>{until}</RetainUntilDate>")),
            draw => set("legal-hold", "LegalHold", format!("<Status>{}</Status>", if draw == 7 { "ON" } else { "OFF" })),
        };
        let result = site.clients[0].call_whole(&request).await.map(drop);
        tracing::info!(side, key, version.name, %request.method, ?request.query, ?result, "changed");
        if request.method == "DELETE" && !result.is_err_and(|error| error.is_certainly_not_done()) {
            self.erased[side].insert((key.to_owned(), version.name.clone()));
        }
        Ok(())
    }

    async fn set_rule(&mut self, rule: Option<DrawnRule>) -> Finding {
        tracing::info!(?rule, "rule");
        // The first rule for a remote asks it.
        self.end_outage();
        (self.shown, self.obeyed) = (rule, rule);
        self.has_forgotten |= rule.is_none();
        let source = &self.stage.sites[SOURCE];
        match rule {
            Some(rule) => source.set("replication", "ReplicationConfiguration", &link::configuration(rule)).await,
            None => source.ask(&Request::bucket("DELETE", BUCKET).query("replication", "")).await.map(drop),
        }
    }

    fn end_outage(&mut self) {
        self.is_in_outage = false;
        let near = &self.stage.sites[SOURCE].cluster.machines;
        // A request that the outage held back would reach a plain store after newer ones.
        if let Some(plain) = &self.stage.plain {
            near.iter().for_each(|machine| side::reset_connections(machine, &plain.machine));
        }
        side::heal(near, self.stage.remote_machines());
    }

    async fn set_paused(&mut self, is_paused: bool) -> Finding {
        if self.shown.is_none() || self.shown != self.obeyed {
            return Ok(());
        }
        tracing::info!(is_paused, "pause");
        self.is_paused = is_paused;
        link::set_paused(&self.stage.sites[SOURCE], is_paused).await
    }

    async fn back_up(&mut self) -> Finding {
        if self.shown != self.obeyed {
            return Ok(());
        }
        tracing::info!("backup");
        let medium = SimDrive::new(&format!("backups-{}", self.stage.journal().next_number()), 1 << 30);
        self.backup = Some((medium.clone(), self.shown));
        let create = move |operator: Operator| {
            let (folder, request) =
                (node_backup::Store::folder(medium.mount()), BackupRequest { hold: Duration::from_hours(24), keep: None });
            async move { operator.create_backup(&folder, request, |_| ()).await.map(drop) }
        };
        self.stage.sites[SOURCE].operate("`backup create`", create).await
    }

    /// Only a restore sets the metadata back behind its copy.
    fn demand_no_copy_ahead(&self) -> Finding {
        let is_fair = self.has_restored || !side::probes().contains_key(COPY_AHEAD_PROBE);
        require("set-aside-for-a-reason", is_fair, || "a metadata copy counts as ahead, and nothing was restored".to_owned())
    }

    /// Of the group `lost`, or of all.
    async fn restore(&mut self, lost: Option<GroupId>) -> Finding {
        let (Some((medium, rule)), source) = (self.backup.clone(), &self.stage.sites[SOURCE]) else { return Ok(()) };
        // One partition would take the rules of a stranded link from the root group, and the other would not.
        let lost = lost.filter(|_| self.shown == self.obeyed);
        self.demand_no_copy_ahead()?;
        self.has_restored = true;
        let copies_found_ahead = || side::probes().get(COPY_AHEAD_PROBE).copied();
        let mut copies_known = copies_found_ahead();
        tracing::info!(?lost, "restore");
        let cluster = source.cluster.clone();
        let lose = move |_: Operator| {
            let cluster = cluster.clone();
            async move { wipe(&cluster.machines, lost).await }
        };
        source.operate("wiping", lose).await?;
        let ahead_ms = self.ahead_ms_max.unsigned_abs();
        let restore = move |operator: Operator| {
            let folder = node_backup::Store::folder(medium.mount());
            async move {
                let backup = Backup::open(&folder, None, &Site::Run.secrets().store.0).await?;
                let request = RestoreRequest { backup: Some(&backup), apply: true, ..RestoreRequest::default() };
                let Err(error) = operator.restore(request, |_| ()).await else { return Ok::<Option<u64>, Failure>(None) };
                let text = error.to_string();
                let behind_s = text.split_once("clock is ").and_then(|(_, rest)| rest.split_once(" s behind")?.0.parse().ok());
                behind_s.map(Some).ok_or_else(|| text.into())
            }
        };
        // A backup from a clock that was ahead is refused, with the time to wait.
        if let Some(behind_s) = source.operate("`group restore`", restore.clone()).await? {
            sleep(Duration::from_secs(behind_s + 1)).await;
            let again = source.operate("`group restore`", restore).await?;
            let text = || format!("`group restore` waits for {behind_s} s and {again:?} more, after clocks that were {ahead_ms} ms ahead");
            require("verdict-is-fair", again.is_none() && behind_s <= ahead_ms.div_ceil(1000), text)?;
        }
        let confirm = |operator: Operator| async move {
            operator.control().confirm_permissions(soon()).await?;
            let review = operator.inventory(soon()).await?.review_losses().await?;
            operator.confirm_losses(&review, soon()).await?;
            // A metadata copy that is newer than the backup holds changes that the restore has given up.
            let copies = Vec::from_iter(operator.diverged_replicas(soon()).await?.into_iter().filter(DivergedReplica::is_copy));
            Ok::<(), Failure>(operator.confirm_diverged_replicas(&copies, soon()).await?)
        };
        loop {
            source.operate("`group confirm`", confirm).await?;
            // Gateways hear of the confirmation.
            sleep(Duration::from_secs(20)).await;
            // A node may compare its copy only after the confirmation. Replication then waits until that copy is given up too.
            if std::mem::replace(&mut copies_known, copies_found_ahead()) == copies_known {
                break;
            }
        }
        match lost {
            None => (self.shown, self.obeyed) = (rule, rule),
            Some(ROOT) => self.shown = rule,
            Some(_) => {}
        }
        self.is_paused |= lost != Some(ROOT);
        self.has_forgotten |= lost != Some(ROOT);
        if self.random.random() { self.set_paused(false).await } else { Ok(()) }
    }

    /// It fails during an outage, and on a link that is disabled or stranded.
    async fn resync(&self, side: usize) -> Finding {
        let resync = |operator: Operator| async move {
            let options = VerifyOptions { resync: true, replicas: true, bytes: false };
            let verdict = async { operator.compare_link(&link_of(&operator).await?, options, &[], |_| {}).await }.await;
            tracing::info!(?verdict, "resync");
            Ok::<(), Error>(())
        };
        self.stage.sites[side].operate("`replication resync`", resync).await
    }

    /// Returns the gaps that fail the source's verification.
    async fn compare(&mut self) -> Finding<Vec<Gap>> {
        self.end_outage();
        if self.stage.is_two_way {
            link::wait_for_queue(&self.stage.sites[PEER]).await?;
        }
        if self.shown.is_none() && self.obeyed.is_none() {
            return Ok(Vec::new());
        }
        // Half of the time, `verify` meets a queue that is not empty.
        let waits_first = self.random.random();
        let said = self.fetch_verdicts(SOURCE, waits_first).await?;
        let of_peer = if self.stage.is_two_way && !self.is_paused { Some(self.fetch_verdicts(PEER, true).await?) } else { None };
        let sides = self.fetch_sides().await?;
        tracing::info!(?said, ?of_peer, "checked");
        match self.shown.filter(|rule| rule.is_enabled && self.shown == self.obeyed) {
            Some(rule) => self.judge(SOURCE, rule, &sides, &said, waits_first)?,
            None => {
                let is_reported = self.shown == self.obeyed || said.troubles.iter().any(|trouble| trouble.contains("stranded"));
                let text = || format!("the rule is {:?}, partitions obey {:?}, and the commands say {said:?}", self.shown, self.obeyed);
                require("verdict-is-true", said.wait.is_err() && said.verify.is_err() && is_reported, text)?;
            }
        }
        // A stranded link may still be sending.
        if let Some(of_peer) = of_peer.filter(|_| self.shown == self.obeyed) {
            self.judge(PEER, FULL_RULE, &sides, &of_peer, true)?;
        }
        Ok(said.verify.unwrap_or_default())
    }

    async fn check(&mut self) -> Finding {
        self.compare().await.map(drop)
    }

    async fn fetch_verdicts(&self, side: usize, waits_first: bool) -> Finding<Verdicts> {
        let ask = move |operator: Operator| async move {
            let link = link_of(&operator).await?;
            let wait = || async { operator.wait_for_link(&link, Some(now() + WAIT_FOR), |_| {}).await.map_err(|error| error.to_string()) };
            let early = if waits_first { Some(wait().await) } else { None };
            let (mut gaps, options) = (Vec::new(), VerifyOptions { replicas: true, ..VerifyOptions::default() });
            let verdict = operator.compare_link(&link, options, &[], |gap| gaps.extend((!gap.accepted).then_some(gap))).await;
            let verify = verdict.map(|verdict| if verdict.open.is_empty() { Vec::new() } else { gaps }).map_err(|error| error.to_string());
            let summaries = operator.link_summaries(&[link_of(&operator).await?], soon()).await?;
            let troubles = summaries.iter().flat_map(LinkSummary::troubles).collect();
            let wait = if let Some(early) = early { early } else { wait().await };
            Ok::<_, Error>(Verdicts { wait, verify, troubles, bucket_created_ms: link.bucket.created_ms })
        };
        self.stage.sites[side].operate("`replication wait` or `verify`", ask).await
    }

    async fn fetch_sides(&self) -> Finding<[Inventory; 2]> {
        let source = inventory::fetch(&self.stage.sites[SOURCE], false).await?;
        let Some(plain) = &self.stage.plain else {
            // A stranded link may still be sending.
            return Ok([source, inventory::fetch_pages(&self.stage.sites[PEER], false, self.shown == self.obeyed).await?]);
        };
        let bucket = plain.bucket();
        require("plain-requests-sound", bucket.wrong.is_empty(), || bucket.wrong[0].clone())?;
        for (key, arrived) in &bucket.versions {
            for pair in arrived.windows(2) {
                let numbers = content_of(&pair[0].name).zip(content_of(&pair[1].name)).map(|(upper, lower)| (upper.seed, lower.seed));
                let is_sound = numbers.is_none_or(|(upper, lower)| upper >= lower)
                    || self.erased[SOURCE].contains(&(key.clone(), pair[1].name.clone()));
                require("later-write-wins", is_sound, || format!("{key}: {} was put over {}", pair[0].name, pair[1].name))?;
            }
        }
        Ok([source, bucket.versions.clone()])
    }

    /// `is_settled`: the link has had the time to empty its queue before `verify` began.
    fn judge(&self, side: usize, rule: DrawnRule, sides: &[Inventory; 2], said: &Verdicts, is_settled: bool) -> Finding {
        let seen = SeenLink {
            rule,
            here: &sides[side],
            there: &sides[PEER - side],
            is_plain: self.stage.plain.is_some(),
            erased_here: &self.erased[side],
            erased_there: &self.erased[PEER - side],
            remembers: !self.has_forgotten && !self.stage.is_two_way,
            created_ms: said.bucket_created_ms,
        };
        let gaps = said.verify.as_ref().map_err(|error| super::site::unserved("`replication verify`", error))?;
        for key in KEYS {
            let (verdict, named) = (seen.verdict(key), Vec::from_iter(gaps.iter().filter(|gap| gap.key == key)));
            let is_queued = named.iter().any(|gap| matches!(gap.kind, GapKind::Pending | GapKind::Failed));
            let text = || {
                let (ours, theirs) = (versions(seen.here, key), versions(seen.there, key));
                format!("side {side} with {rule:?} names {named:?} of {key}, where {verdict:?} is right: {ours:#?} here, {theirs:#?} there")
            };
            require("verdict-is-true", verdict != KeyVerdict::Fail || !named.is_empty(), text)?;
            require("verdict-is-fair", verdict != KeyVerdict::Pass || named.is_empty() || is_queued || !is_settled, text)?;
        }
        // A client cannot see whether a marker came by replication.
        let unsent = seen.find_unsent().filter(|(_, version)| said.wait.is_ok() && !(version.is_marker() && self.stage.is_two_way));
        // A restored source has lost what it once had.
        let unsent = unsent.filter(|_| side == SOURCE || !self.has_forgotten);
        require("verdict-is-true", unsent.is_none(), || format!("`wait` of side {side} succeeds, and the remote never had {unsent:?}"))?;
        let is_excused = !gaps.is_empty() || (side == SOURCE && self.is_paused);
        require("verdict-is-fair", said.wait.is_ok() || is_excused, || format!("side {side} has no gap, and says {said:?}"))?;
        let needs_care = is_settled && gaps.iter().any(|gap| gap.kind != GapKind::Pending);
        require("verdict-is-true", !needs_care || !said.troubles.is_empty(), || format!("`status` of side {side} is well: {said:?}"))
    }

    /// The source changes between the two last passes.
    async fn finish_import(&mut self) -> Finding {
        for key in [KEYS[0], KEYS[1]] {
            if let Some(importer) = &self.importer {
                importer.finish(&self.stage.sites[SOURCE], self.random.random()).await?;
            }
            self.put(SOURCE, key).await?;
        }
        Ok(())
    }

    /// After a restore, the plain remote serves a version that `verify` meets only on a later page than the current one. It is not lost.
    async fn queue_a_page_of_versions(&mut self) -> Finding {
        const KEY: &str = "sent/a-paged";
        self.put(SOURCE, KEY).await?;
        self.settle().await?;
        self.set_paused(true).await?;
        side::shrink_limits(["replication-verify-page".to_owned()].into());
        // As many as that page holds.
        for _ in 0..3 {
            self.put(SOURCE, KEY).await?;
        }
        let gaps = self.fetch_verdicts(SOURCE, false).await?.verify;
        let kinds = Vec::from_iter(gaps.iter().flatten().filter(|gap| gap.key == KEY).map(|gap| gap.kind));
        require("verdict-is-fair", kinds == [GapKind::Pending; 3], || {
            format!("three versions of {KEY} are queued, and `verify` says {gaps:?}")
        })
    }

    /// The source deletes a version for good, and the peer then changes its replica. That change must not bring the version back.
    async fn amend_an_erased_version(&mut self) -> Finding {
        const KEY: &str = "sent/a-erased";
        self.put(SOURCE, KEY).await?;
        let source = &self.stage.sites[SOURCE];
        let peer = &self.stage.sites[PEER];
        link::wait_for_queue(source).await?;
        let id = versions(&inventory::fetch(source, false).await?, KEY)[0].id.clone();
        let deletion = Request::object("DELETE", BUCKET, KEY).query("versionId", &id);
        source.ask(&deletion).await?;
        peer.ask(&deletion.query("tagging", "")).await?;
        link::wait_for_queue(peer).await?;
        require("erased-stays-away", !inventory::fetch(source, false).await?.contains_key(KEY), || format!("{KEY} is back at the source"))
    }

    /// Resumes the source's link, and waits until each task has ended or failed.
    async fn settle(&mut self) -> Finding {
        self.set_paused(false).await?;
        self.fetch_verdicts(SOURCE, true).await.map(drop)
    }

    /// Two-way links end the same. Otherwise only gaps stay in which the remote has more, or which the operator must decide.
    async fn mend(&mut self) -> Finding {
        self.set_rule(Some(FULL_RULE)).await?;
        self.set_paused(false).await?;
        // A version shows one gap at a time, so the second round may find another.
        for side in self.stage.senders().chain(self.stage.senders()) {
            self.check().await?;
            self.resync(side).await?;
        }
        self.check().await?;
        let mut gaps = self.compare().await?;
        let is_guarded = self.stage.plain.is_some() && self.has_forgotten;
        gaps.retain(|gap| match gap.kind {
            GapKind::NotCurrent | GapKind::OnlyAtRemote | GapKind::StrongerLock | GapKind::Tags => self.stage.is_two_way,
            GapKind::Failed => !is_guarded,
            _ => true,
        });
        require("resync-mends", gaps.is_empty(), || format!("after a resync, `verify` still names {gaps:?}"))
    }
}
