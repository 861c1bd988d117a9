//! Merges the listings of a bucket and its remote while clients write, counts the gaps, and stores the result for `keepstone status`.
//!
//! Always holds:
//! - It keeps one page of this cluster's versions, and of the remote's only those that the page needs.
//! - It only reads the remote. After a failover the remote may be the side that is right.

use super::comparison::{Comparison, LinkFacts, LocalVersion};
use super::gap::{Gap, GapKind, LinkVerdict, VerifyOptions};
use super::inspection::{ByteReading, ComparedVersion, Error, GROUP_WAIT, KeyInspector, ListedKey, patiently};
use super::link::{ByteDifferences, LastVerification, LinkReview, ReplicationLink};
use super::marking::edit_marks;
use super::remote_rules::RemoteRules;
use control::{Directory, Edit};
use futures::{StreamExt, stream};
use gateway::replication::{DigestReader, ResyncMarks};
use keys::remotes::{Remote, RemoteKind, RemoteOptions};
use keys::secret_keys::SecretKeys;
use metadata::replication::VersionState;
use metadata::{Partitions, VersionSource, Visit, Walks};
use protocol::VersionId;
use protocol::lifecycle::DAY_MS;
use remote::{Element, Entry, Listing};
use runtime::rpc::Rpc;
use runtime::time::{now, wall_ms};
use std::io;

const KEYS_AT_ONCE: usize = 16;
/// About so many versions of a link are asked for in a daily pass. Stores charge for each request.
const ASKED_DAILY: u64 = 100_000;
/// Most keys of the remote alone that wait to be judged.
const STRAYS_MAX: usize = 1000;
/// A search for unsent versions ends with the page on which it has found so many.
const UNSENT_KEYS_ENOUGH: u64 = 1000;
/// A younger version at the remote may still be on its way here.
const SETTLED_MS: u64 = 3_600_000;

/// The clients that a node or a command verifies links with.
pub struct LinkVerifier {
    pub rpc: Rpc,
    pub control: control::Client,
    pub groups: consensus::Client,
    pub secret_keys: SecretKeys,
}

/// What a pass is for.
#[derive(Clone, Copy)]
pub enum PassPurpose<'a> {
    /// An operator's verification. The kinds that it accepts hold for the daily ones too, until the bucket's settings change.
    Command(VerifyOptions, &'a [GapKind]),
    /// It leaves out what is on its way in either direction: the lag reports that.
    Daily,
    /// It compares only versions that were never queued, and asks the remote only if there are any.
    Unsent,
}

/// One pass over one link.
struct VerifyPass<'a> {
    control: &'a control::Client,
    inspector: &'a KeyInspector<'a>,
    purpose: PassPurpose<'a>,
    options: VerifyOptions,
    accepted: Vec<GapKind>,
    found: &'a mut (dyn FnMut(Gap) + Send),
    listing: Listing,
    /// The last key that was taken from it.
    listed: String,
    /// Entries of covered keys that it has given, less those that are copies of versions here.
    surplus: i64,
    strays: Vec<Entry>,
    verdict: LinkVerdict,
    unsent: KeyCount,
    differing: KeyCount,
    /// What a resync queues after the page: whole versions, and only tags and locks.
    to_send: [Vec<(String, VersionId)>; 2],
    /// It may have opened [`ResyncMarks`].
    has_marked: bool,
}

/// Counts keys that come in runs.
#[derive(Default)]
struct KeyCount {
    keys: u64,
    last: Option<String>,
}

impl KeyCount {
    /// Returns whether the key is new.
    fn add(&mut self, key: &str) -> bool {
        let is_new = self.last.replace(key.to_owned()).as_deref() != Some(key);
        self.keys += u64::from(is_new);
        is_new
    }
}

impl LinkVerifier {
    /// Calls `found` for each gap, page by page.
    #[runtime::boxed]
    pub async fn verify<'a>(
        &self,
        link: &'a ReplicationLink,
        purpose: PassPurpose<'a>,
        found: &mut (dyn FnMut(Gap) + Send),
    ) -> Result<LinkVerdict, Error> {
        let (inspector, review) = self.prepare(link, purpose).await?;
        let options = if let PassPurpose::Command(options, _) = purpose { options } else { VerifyOptions::default() };
        let accepted = inspector.facts.accepted.clone();
        let mut pass = VerifyPass {
            control: &self.control,
            inspector: &inspector,
            purpose,
            options,
            accepted,
            found,
            listing: inspector.listing(""),
            listed: String::new(),
            surplus: 0,
            strays: Vec::new(),
            verdict: LinkVerdict::default(),
            unsent: KeyCount::default(),
            differing: KeyCount::default(),
            to_send: Default::default(),
            has_marked: false,
        };
        let ran = Box::pin(pass.run()).await;
        // Also after a failure: an open mark would let all later changes pass for the resync's.
        if pass.has_marked {
            edit_marks(&self.control, &inspector.metadata.walks(), link, ResyncMarks::close).await?;
        }
        ran?;
        let VerifyPass { mut verdict, unsent, differing, accepted, .. } = pass;
        let by_bytes = ByteDifferences { keys: verdict.totals.differing_by_bytes };
        let last = LastVerification { time_ms: wall_ms(), differing_keys: Some(differing.keys - by_bytes.keys) };
        let is_counted = !options.resync || !verdict.open.contains_key(&GapKind::Pending);
        let put = |directory: &Directory, edit: &mut Edit| {
            let (name, mut new) = (link.row_name(), LinkReview::of(directory, link, review.attempt));
            new.unsent_keys = is_counted.then_some(unsent.keys);
            if matches!(purpose, PassPurpose::Command(..)) {
                new.accepted.clone_from(&accepted);
            }
            if directory.get::<LinkReview>(&name).is_none_or(|stored| stored.attempt <= new.attempt) {
                edit.put(&name, &new);
            }
            if !matches!(purpose, PassPurpose::Unsent) {
                edit.put(&name, &last);
            }
            if options.bytes {
                edit.put_unless_default(directory, &name, &by_bytes);
            }
            Ok(())
        };
        self.control.edit(now() + GROUP_WAIT, put).await?;
        verdict.totals.differing_keys = differing.keys + if accepted.contains(&GapKind::Unsent) { 0 } else { unsent.keys };
        Ok(verdict)
    }

    /// Also returns what is known of the link under the bucket's present settings.
    async fn prepare<'a>(&self, link: &'a ReplicationLink, purpose: PassPurpose<'_>) -> Result<(KeyInspector<'a>, LinkReview), Error> {
        let walks = Walks::new(self.groups.clone());
        if let Some(problem) = super::stranded::fetch_problem(&self.control, &walks, link, now() + GROUP_WAIT).await? {
            return Err(io::Error::other(format!("it {problem}")).into());
        }
        let view = self.control.bucket_view_now(&link.bucket.name, now() + GROUP_WAIT).await?;
        let rules = gateway::replication::rules_of(&view.access).map_err(|error| io::Error::other(error.to_string()))?;
        if view.access.spreading || view.bucket.id != link.bucket.id || rules.rules.iter().all(|rule| rule.remote != link.remote) {
            return Err(io::Error::other("the bucket's settings are changing: repeat the command").into());
        }
        let is_enabled = rules.rules.iter().any(|rule| rule.is_enabled && rule.remote == link.remote);
        if !is_enabled && matches!(purpose, PassPurpose::Command(..)) {
            return Err(io::Error::other("all its rules are disabled, so they select nothing to compare: enable one").into());
        }
        let directory = self.control.directory_now(now() + GROUP_WAIT).await?;
        let row = directory.get::<Remote>(&link.remote).ok_or_else(|| io::Error::other("the remote was removed"))?;
        let remote = row.open(&self.secret_keys)?;
        let (with_replicas, reading) = match purpose {
            PassPurpose::Command(options, _) => (options.replicas, if options.bytes { ByteReading::All } else { ByteReading::Unproven }),
            PassPurpose::Daily | PassPurpose::Unsent => (false, ByteReading::Suspect),
        };
        let remote_rules = if matches!(purpose, PassPurpose::Unsent) { RemoteRules::default() } else { fetch_rules(&remote).await? };
        // A partition's recoveries are known once it has answered.
        let (partitions, bucket) = (Partitions::of_bucket(&walks, &link.partitions()), link.bucket.id);
        let ask = |visit: Visit| async move {
            let links = visit.walks.links(visit.partition, Some(bucket), now() + GROUP_WAIT).await?;
            visit.walks.last_recovery(visit.partition, now() + GROUP_WAIT).await.map(|recovery| (links, recovery))
        };
        let (parts, recoveries): (Vec<_>, Vec<_>) = partitions.try_cover(ask).await?.into_iter().unzip();
        let sent: u64 = parts.iter().flatten().filter(|part| part.remote == link.remote).map(|part| part.sent.versions).sum();
        // Only a look at all versions may replace a count of gaps.
        let was_clean = directory.get::<LastVerification>(&link.row_name()).is_none_or(|last| last.differing_keys.unwrap_or(0) == 0);
        let slices = if matches!(purpose, PassPurpose::Daily) && was_clean { sent.div_ceil(ASKED_DAILY).max(1) } else { 1 };
        let review = LinkReview::of(&directory, link, view.bucket.attempt);
        let accepted = match purpose {
            PassPurpose::Command(_, accepted) => accepted.to_vec(),
            PassPurpose::Daily => review.accepted.clone(),
            PassPurpose::Unsent => Vec::new(),
        };
        let lifecycle = self.control.bucket_lifecycle(&link.bucket.name, now() + GROUP_WAIT).await?.set;
        let restored_ms = recoveries.into_iter().flatten().map(|number| number.saturating_mul(1000)).max();
        let writer = self.control.open_writer(now() + GROUP_WAIT).await?;
        let metadata = metadata::Client::new(self.groups.clone(), writer);
        let reader = DigestReader::new(gateway::Cluster {
            control: self.control.clone(),
            metadata: metadata.clone(),
            storage: storage::Client::new(self.rpc.clone()),
            writer,
            partitions: link.bucket.partitions.clone(),
            secret_keys: self.secret_keys.clone(),
        });
        let facts =
            LinkFacts { kind: row.kind, with_replicas, restored_ms, now_ms: wall_ms(), since_ms: review.since_ms, remote_rules, accepted };
        let is_destination = view.access.replication.as_ref().is_some_and(|replication| replication.is_destination());
        let (sends_tags, slice) = (!RemoteOptions::of(&directory, &link.remote).no_tags, (facts.now_ms / DAY_MS % slices, slices));
        Ok((KeyInspector { link, rules, facts, is_destination, lifecycle, sends_tags, reading, slice, metadata, reader, remote }, review))
    }
}

async fn fetch_rules(remote: &remote::Bucket) -> Result<RemoteRules, remote::Error> {
    let fetch = |name: &'static str, root: &'static str| async move {
        let read = || async move { remote.client().send(remote.request(http::Method::GET, "").query(name, "")).await?.xml(root).await };
        match patiently(read).await {
            Err(error) if !error.is_transient() => Ok(Element::default()),
            answer => answer,
        }
    };
    let lifecycle = fetch("lifecycle", "LifecycleConfiguration").await?;
    Ok(RemoteRules::of(&lifecycle, &fetch("object-lock", "ObjectLockConfiguration").await?))
}

impl VerifyPass<'_> {
    async fn run(&mut self) -> Result<(), Error> {
        let (inspector, is_whole) = (self.inspector, !matches!(self.purpose, PassPurpose::Unsent));
        let mut last = None::<LocalVersion>;
        while is_whole || self.unsent.keys < UNSENT_KEYS_ENOUGH {
            let mut page = inspector.fetch_versions(last.as_ref()).await?;
            let Some(end) = page.last().cloned() else { break };
            last = Some(end);
            page.retain(|version| is_whole || self.may_be_unsent(version));
            let mut keys = Vec::new();
            for versions in page.chunk_by(|a, b| a.key == b.key).map(<[_]>::to_vec).collect::<Vec<_>>() {
                let listed = self.take_key(&versions).await?;
                keys.push(Box::pin(inspector.compare_key(versions, listed)));
            }
            let mut keys = stream::iter(keys).buffered(KEYS_AT_ONCE);
            while let Some(versions) = keys.next().await {
                versions?.into_iter().for_each(|compared| self.count(compared));
            }
            self.enqueue().await?;
        }
        if is_whole {
            self.skip_to(None).await?;
            self.judge_strays().await?;
        }
        self.verdict.deliberate += u64::try_from(self.surplus).unwrap_or(0);
        Ok(())
    }

    fn may_be_unsent(&self, version: &LocalVersion) -> bool {
        let can_travel = version.is_current || self.inspector.facts.kind == RemoteKind::Keepstone;
        version.was_never_queued() && version.is_selected && can_travel
    }

    /// `None` if an earlier page has taken the key's entries.
    async fn take_key(&mut self, versions: &[LocalVersion]) -> Result<Option<ListedKey>, Error> {
        let key = &versions[0].key;
        if *key == self.listed {
            return Ok(None);
        }
        self.skip_to(Some(key)).await?;
        let (entries, count) = self.inspector.take_entries(&mut self.listing, versions).await?;
        self.surplus += i64::try_from(count).ok().filter(|_| versions[0].is_covered).unwrap_or(0);
        let after = if count > 0 { std::mem::replace(&mut self.listed, key.clone()) } else { self.listed.clone() };
        Ok(Some(ListedKey { entries, after }))
    }

    /// Passes the remote's entries before `key`, or all. Their keys have no version here.
    async fn skip_to(&mut self, key: Option<&str>) -> Result<(), Error> {
        while self.listing.peek().await?.is_some_and(|entry| key.is_none_or(|key| entry.key.as_str() < key)) {
            let entry = self.listing.next().await?.expect("it was just seen");
            self.listed.clone_from(&entry.key);
            if entry.is_latest && !entry.is_marker && !matches!(self.purpose, PassPurpose::Unsent) {
                self.verdict.totals.keys_only_at_remote += 1;
                self.strays.extend(self.inspector.rules.covers(&self.inspector.link.remote, &entry.key).then_some(entry));
            }
            if self.strays.len() >= runtime::shrinkable("replication-verify-page", STRAYS_MAX, 3) {
                self.judge_strays().await?;
            }
        }
        Ok(())
    }

    async fn judge_strays(&mut self) -> Result<(), Error> {
        let (inspector, strays) = (self.inspector, std::mem::take(&mut self.strays));
        for batch in strays.chunks(KEYS_AT_ONCE) {
            let reasons = futures::future::try_join_all(batch.iter().map(|entry| super::strays::judge(inspector, entry))).await?;
            for (entry, reason) in batch.iter().zip(reasons) {
                let Some(reason) = reason else {
                    self.verdict.deliberate += 1;
                    continue;
                };
                let (key, version_id, kind) = (entry.key.clone(), entry.version_id.clone().unwrap_or("null".into()), GapKind::OnlyAtRemote);
                let gap =
                    Gap { key, version_id, current: true, kind, reason: Some(reason.to_owned()), accepted: self.accepted.contains(&kind) };
                if !self.may_be_on_its_way(Some(entry.modified_ms)) {
                    self.report(gap, false);
                }
            }
        }
        Ok(())
    }

    fn may_be_on_its_way(&self, modified_ms: Option<u64>) -> bool {
        let is_awaited = matches!(self.purpose, PassPurpose::Daily) && self.inspector.is_destination;
        is_awaited && modified_ms.is_some_and(|modified_ms| wall_ms().abs_diff(modified_ms) <= SETTLED_MS)
    }

    fn count(&mut self, compared: ComparedVersion) {
        let ComparedVersion { version, mut comparison, reason, copy, latest_ms, is_by_bytes, .. } = compared;
        if comparison == Comparison::Different(GapKind::NotCurrent) && self.may_be_on_its_way(latest_ms) {
            comparison = Comparison::Different(GapKind::Pending);
        }
        let totals = &mut self.verdict.totals;
        *match comparison {
            Comparison::Excluded | Comparison::Expired => &mut totals.excluded,
            Comparison::Different(GapKind::Pending) => &mut totals.pending,
            Comparison::Same => &mut totals.same,
            Comparison::Different(_) => &mut totals.different,
        } += 1;
        self.verdict.deliberate += u64::from(comparison == Comparison::Expired);
        self.verdict.deliberate +=
            u64::from(comparison == Comparison::Same && !self.inspector.sends_tags && !version.details.tags.is_empty());
        self.verdict.older_missing +=
            u64::from(comparison == Comparison::Excluded && copy.is_none() && version.is_older_and_sent(self.inspector.facts.kind));
        self.surplus -= i64::from(copy.is_some() && version.is_covered);
        let Comparison::Different(kind) = comparison else { return };
        self.surplus -= i64::from(kind == GapKind::NotCurrent);
        let version_id = if version.id == VersionId::Null { "null".to_owned() } else { version.ranked.to_string() };
        let accepted = kind.is_deliberate() || self.accepted.contains(&kind);
        let gap = Gap { key: version.key.clone(), version_id, current: version.is_current, kind, reason, accepted };
        let may_send = self.options.resync && !self.accepted.contains(&kind);
        match self.needs_body(kind, &version, copy.as_ref()).filter(|_| may_send) {
            Some(needs_body) => {
                self.to_send[usize::from(!needs_body)].push((version.key, version.id));
                (self.found)(gap);
            }
            None => self.report(gap, is_by_bytes),
        }
    }

    /// Whether the version must be sent whole, or its tags and lock suffice. `None` if sending cannot close the gap.
    fn needs_body(&self, kind: GapKind, version: &LocalVersion, copy: Option<&Entry>) -> Option<bool> {
        let remote = self.inspector.facts.kind;
        // A Keepstone never changes the bytes or the place of a version.
        let is_replaceable = remote != RemoteKind::Keepstone && version.is_current;
        match kind {
            _ if version.source == VersionSource::Replication && !self.options.replicas => None,
            GapKind::Missing | GapKind::MissingReplica | GapKind::Unsent => Some(true),
            // Of an older version, a plain remote takes only tags and lock.
            GapKind::Failed => Some(remote == RemoteKind::Keepstone || version.is_current),
            GapKind::Differs | GapKind::NotCurrent => is_replaceable.then_some(true),
            GapKind::Tags | GapKind::WeakerLock => {
                let served_id = copy.and_then(|copy| copy.version_id.as_ref()).filter(|id| *id != "null");
                let is_addressed =
                    matches!(&version.state, VersionState::Completed { remote_version } if remote_version.as_ref() == served_id);
                Some(is_replaceable && !is_addressed)
            }
            _ => None,
        }
    }

    /// Names and counts a gap that stays.
    fn report(&mut self, gap: Gap, is_by_bytes: bool) {
        if gap.kind == GapKind::Unsent {
            self.unsent.add(&gap.key);
        }
        if gap.kind.is_deliberate() {
            // A version that was rolled back is counted among the remote's surplus.
            self.verdict.deliberate += u64::from(gap.kind != GapKind::RolledBack);
        } else if gap.accepted {
            self.verdict.accepted += 1;
        } else if gap.kind == GapKind::Pending && self.options.resync {
            return;
        } else {
            *self.verdict.open.entry(gap.kind).or_default() += 1;
            // `status` has other figures for these.
            if !matches!(gap.kind, GapKind::Pending | GapKind::Failed | GapKind::Unsent) && self.differing.add(&gap.key) {
                self.verdict.totals.differing_by_bytes += u64::from(is_by_bytes);
            }
        }
        (self.found)(gap);
    }

    async fn enqueue(&mut self) -> Result<(), Error> {
        let (KeyInspector { link, metadata, facts, .. }, [versions, changes]) = (self.inspector, std::mem::take(&mut self.to_send));
        let (walks, bucket) = (metadata.walks(), link.partitions());
        let needs_marks = facts.restored_ms.is_some() && facts.kind != RemoteKind::Keepstone;
        // Before the first task exists, as a worker may take it at once.
        if needs_marks && !self.has_marked && versions.len() + changes.len() > 0 {
            self.has_marked = true;
            edit_marks(self.control, &walks, link, ResyncMarks::open).await?;
        }
        let queued = walks.enqueue_versions(&bucket, &link.remote, &versions, self.options.replicas, now() + GROUP_WAIT).await?
            + walks.enqueue_changes(&bucket, &link.remote, &changes, now() + GROUP_WAIT).await?;
        self.verdict.totals.queued += queued;
        // They were replaced meanwhile, or no rule selects them any more.
        let refused = ((versions.len() + changes.len()) as u64).saturating_sub(queued);
        if refused > 0 {
            *self.verdict.open.entry(GapKind::Pending).or_default() += refused;
        }
        Ok(())
    }
}
