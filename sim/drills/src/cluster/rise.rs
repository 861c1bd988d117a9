//! The drill of the rise to the base level. Nodes that play release 0.5.0 with a hold found and fill a store at level 9. It is then started
//! with this release, in one of the [`Trial`]s. Ten successive seeds try them all. Lower levels cannot be played, so the tests of the
//! real binary start the stores that earlier releases have left.
//!
//! - All acknowledged writes and deletions hold, and the store serves within two minutes of having a quorum of the root group.
//! - No node of this release serves, allows a deletion or changes a setting below the base. All running replicas reach its versions.
//! - A start that would close a way back is refused, syncs nothing, and leaves a store that the earlier release still runs.

use super::backup::{confirm, repeated, soon, wipe};
use super::{BUCKET, PATIENCE, Store, answered, on_own_machine, until};
use crate::{Verdict, demand, done, methods, same};
use control::level::{BASE_LEVEL, LEVEL_9, base_version, command_version};
use control::trust::{Basis, Purpose};
use jepsen_like::s3::Content;
use node_backup::{Backup, BackupRequest};
use node_local::notes::level_note::BASE_FILE;
use node_recovery::offline::{self, RecoveryRequest, Refusal};
use node_recovery::restore::RestoreRequest;
use node_recovery::survey::survey;
use protocol::{DriveId, GroupId, ROOT, Scheme};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::disk::Disk;
use runtime::note::Note;
use runtime::side::{Machine, SimDrive};
use runtime::time::{now, sleep};
use sim::cluster::{Cluster, OfflineTask, Outsider, Site};
use sim::drill::RISE_TRIALS;
use sim::first_buckets::create_buckets;
use sim::nemesis::transient::progress;
use sim::plan::{Knobs, Shape};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(2);
/// Longer than a node takes to start, to note its level, or to give up a start.
const SETTLE: Duration = Duration::from_secs(10);
/// How often a node that must wait is looked at. That takes longer than the checks of a start.
const WAITING_LOOKS: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Trial {
    /// It returns after the others have risen, and have taken writes.
    ZoneIsAbsent,
    /// Everywhere, after the first group has risen, and again after the root group has.
    PowerFails,
    /// The others serve without it, until it is restored from an old backup.
    PartitionIsLost,
    /// The root group or all groups come from an old backup, before or after the first rise.
    BackupIsRestored,
    /// All groups come from an old metadata copy.
    CopyIsRestored,
    /// A recovery on stopped drives takes all groups below the base again.
    GroupsAreRecovered,
    PeerIsOlder,
    LevelIsHeld,
    /// The nodes that hold level 9 return only after the first upgraded node has started.
    LeaderIsOlder,
    /// Under the transient faults of the seed.
    AllStart,
}

/// Machines, the drives of each, and the scheme.
type Layout = (usize, usize, Scheme);
const ZONES: Layout = (3, 2, Scheme::ReedSolomon { k: 4, m: 2 });
const COPIES: Layout = (3, 1, Scheme::Replicas { n: 3 });
const MACHINE: Layout = (1, 4, Scheme::ReedSolomon { k: 2, m: 2 });
const DRIVE: Layout = (1, 1, Scheme::Replicas { n: 1 });

/// Each trial, with the layouts of which it draws one.
const TRIALS: [(Trial, &[Layout]); RISE_TRIALS as usize] = [
    (Trial::AllStart, &[ZONES, COPIES, MACHINE, DRIVE]),
    (Trial::LeaderIsOlder, &[ZONES, COPIES]),
    (Trial::ZoneIsAbsent, &[ZONES, COPIES]),
    (Trial::PowerFails, &[ZONES, COPIES, MACHINE, DRIVE]),
    (Trial::PartitionIsLost, &[ZONES, MACHINE]),
    (Trial::BackupIsRestored, &[ZONES, MACHINE]),
    (Trial::CopyIsRestored, &[COPIES]),
    (Trial::GroupsAreRecovered, &[COPIES]),
    (Trial::PeerIsOlder, &[ZONES, COPIES]),
    (Trial::LevelIsHeld, &[ZONES, COPIES]),
];

struct RiseTrial {
    store: Store,
    /// `None` for an object that was deleted.
    objects: BTreeMap<String, Option<Content>>,
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    on_own_machine("rise-drill", Outsider::StoreDrill, async move {
        let (trial, layouts) = TRIALS[seed as usize % TRIALS.len()];
        let (zones, drives_per_node, scheme) = *layouts.choose(&mut random).expect("each trial has a layout");
        let shape = Shape { zones, nodes_per_zone: 1, drives_per_node, scheme };
        // With the longer time, most of the old entries are still to be replayed after a power cut.
        let checkpoint_after_ms = if random.random() { 5_000 } else { 60_000 };
        let knobs = Knobs { partitions: 2, checkpoint_after_ms, collect_after_ms: 500, ..Knobs::usual(&shape) };
        let cluster = Cluster::start_at(Site::Drill, seed, &shape, &knobs);
        cluster.members().for_each(|index| cluster.play_held_release(index));
        let mut rise = RiseTrial { store: Store { cluster, random }, objects: BTreeMap::new() };
        let verdict = rise.go_through(trial).await;
        rise.store.end((trial, scheme), verdict).await
    })
    .await
}

impl RiseTrial {
    async fn go_through(&mut self, trial: Trial) -> Verdict {
        self.fill_old_store().await?;
        match trial {
            Trial::AllStart => {
                self.upgrade_all();
                self.store.faults().during(sleep(PAUSE)).await;
            }
            Trial::ZoneIsAbsent => self.rise_without_a_zone().await?,
            Trial::PowerFails => self.rise_under_power_cuts().await?,
            Trial::PeerIsOlder | Trial::LevelIsHeld => self.refuse_starts(trial).await?,
            Trial::LeaderIsOlder => self.wait_for_an_older_leader().await?,
            // These leave a store in which deletions rightly wait, or that takes no writes.
            Trial::PartitionIsLost => return self.restore_a_backup(Some(GroupId(1))).await,
            Trial::BackupIsRestored => {
                let lost = self.store.random.random_bool(0.5).then_some(ROOT);
                return self.restore_a_backup(lost).await;
            }
            Trial::CopyIsRestored => return self.restore_a_copy().await,
            Trial::GroupsAreRecovered => return self.recover_old_replicas().await,
        }
        self.has_risen(0).await?;
        self.write(0, "last").await?;
        self.has_risen(self.machines().len() - 1).await?;
        let operator = self.store.cluster.operator();
        operator.control().insist_on_base();
        repeated("a deletion after the rise", || operator.control().trust(Purpose::Unreferenced, Basis::default(), soon())).await.map(drop)
    }

    async fn fill_old_store(&mut self) -> Verdict {
        let operator = self.store.cluster.operator();
        repeated("the old level", || operator.control().require_level_of(LEVEL_9, soon())).await?;
        create_buckets(self.store.cluster.client(0), vec![BUCKET.to_owned()], soon()).await?;
        self.write(0, "old").await?;
        sleep(SETTLE).await;
        self.is_held("under a hold").await
    }

    /// Release 0.3.0 could still run the store.
    async fn is_held(&self, when: &str) -> Verdict {
        same(&format!("the level {when}"), self.fetch_level().await?, LEVEL_9)?;
        let versions = self.versions();
        let is_old = versions.iter().all(|(group, version)| *version <= command_version(*group, LEVEL_9));
        demand(is_old, || format!("a group has risen {when}: {versions:?}"))
    }

    async fn rise_without_a_zone(&mut self) -> Verdict {
        let absent = 2;
        self.store.cluster.cut_power(absent, &mut self.store.random);
        self.install_on_all();
        self.machines()[..absent].iter().for_each(Machine::restart);
        self.has_risen(0).await?;
        self.write(1, "without-a-zone").await?;
        self.machines()[absent].restart();
        self.store.faults().during(sleep(PAUSE)).await;
        self.has_risen(absent).await
    }

    async fn rise_under_power_cuts(&mut self) -> Verdict {
        self.upgrade_all();
        // The root leader enters the level within a tick of the root group's rise.
        for awaited in [None, Some(ROOT)] {
            let end = now() + PATIENCE;
            let has_risen = |(group, version): (GroupId, u32)| awaited.is_none_or(|one| one == group) && version >= base_version(group);
            while !self.versions().into_iter().any(has_risen) {
                demand(now() < end, || format!("no group rises: {:?}", self.versions()))?;
                sleep(Duration::from_millis(1)).await;
            }
            for index in 0..self.machines().len() {
                self.store.cluster.cut_power(index, &mut self.store.random);
            }
            sleep(PAUSE).await;
            self.machines().iter().for_each(Machine::restart);
        }
        self.store.faults().during(sleep(PAUSE)).await;
        Ok(())
    }

    async fn refuse_starts(&mut self, trial: Trial) -> Verdict {
        self.install(0);
        if trial == Trial::LevelIsHeld {
            self.store.cluster.set_hold(0, Some(LEVEL_9));
            self.start_in_vain("Remove the variable").await?;
            self.store.cluster.set_hold(0, None);
            self.start_in_vain("holds level 9 on node 2, node 3").await?;
        } else {
            // The handshake cannot be played. A peer that agrees only to level 9, and knows no hold, counts as older too.
            self.machines()[1..].iter().for_each(|machine| machine.set_unknown_methods(&[methods::HOLD]));
            self.start_in_vain("Stop all nodes first").await?;
        }
        self.store.cluster.play_held_release(0);
        self.machines()[0].restart();
        self.read_all(0).await?;
        self.is_held("after a refused start").await?;
        self.upgrade_all();
        Ok(())
    }

    /// Starts the first node, which must refuse with these `words`.
    async fn start_in_vain(&self, words: &str) -> Verdict {
        let machine = &self.machines()[0];
        machine.kill();
        sleep(PAUSE).await;
        let syncs = || machine.drives().iter().map(SimDrive::syncs).sum::<u64>();
        let before = syncs();
        machine.restart();
        sleep(SETTLE).await;
        let refusal = self.store.cluster.refused_rise(0);
        demand(refusal.as_ref().is_some_and(|why| why.contains(words)), || format!("no refusal with {words:?}, but {refusal:?}"))?;
        same("the syncs of a refused start", syncs() - before, 0)
    }

    async fn wait_for_an_older_leader(&mut self) -> Verdict {
        // The first node then lacks an entry, so it cannot win the next election.
        self.machines()[0].kill();
        let operator = self.store.cluster.operator();
        repeated("a writer id", || operator.control().open_writer(now() + SETTLE)).await?;
        self.machines().iter().for_each(Machine::kill);
        self.install(0);
        self.machines()[0].restart();
        sleep(SETTLE).await;
        let node_control = self.store.cluster.node(0).ok_or("peers that are down stop a start")?.control().clone();
        self.machines()[1..].iter().for_each(Machine::restart);

        let operator = self.store.cluster.operator();
        operator.control().insist_on_base();
        let mut level = LEVEL_9;
        for _ in 0..WAITING_LOOKS {
            sleep(PAUSE).await;
            let is_served = self.store.cluster.client(0).head_bucket(BUCKET).await.is_ok();
            let asking = node_control.clone();
            let trusting = async move { asking.trust(Purpose::Garbage(GroupId(1)), Basis::default(), now() + PAUSE).await.is_ok() };
            let may_delete = self.machines()[0].spawn(trusting).await;
            let has_changed = operator.create_identity("early", now() + PAUSE).await.is_ok();
            let has_confirmed = operator.confirm_losses(&repair::LossReview::default(), now() + PAUSE).await.is_ok();
            // It is read last, so it was no higher before. It rises if the first node comes to lead the root group.
            level = self.fetch_level().await?;
            if level >= BASE_LEVEL {
                break;
            }
            same("serving, deleting and changing a setting below the base", [is_served, may_delete, has_changed], [false; 3])?;
            demand(!has_confirmed, || "losses were confirmed below the base".to_owned())?;
        }
        if level < BASE_LEVEL {
            let status = operator.overview(now() + SETTLE).await.to_string();
            let is_explained = status.contains("must first rise") || self.fetch_level().await? >= BASE_LEVEL;
            demand(is_explained, || format!("the status does not say why a node waits:\n{status}"))?;
        }
        drop(node_control);
        self.upgrade_all();
        Ok(())
    }

    /// The replicas of the `lost` group are wiped, or else all.
    async fn restore_a_backup(&mut self, lost: Option<GroupId>) -> Verdict {
        let operator = self.store.cluster.operator();
        // A restore would rightly prefer a newer copy.
        repeated("turning copies off", || operator.set_metadata_copy(false)).await?;
        let medium = SimDrive::new("backups", 1 << 30);
        let folder = node_backup::Store::folder(medium.mount());
        let request = || BackupRequest { hold: Duration::from_secs(86_400), keep: Some(1) };
        repeated("the old backup", || operator.create_backup(&folder, request(), |_| ())).await?;
        let backup = done("opening", Backup::open(&folder, None, &Site::Drill.secrets().store.0).await)?;

        let has_root = lost.is_some_and(|group| group != ROOT);
        if !has_root && self.store.random.random() {
            self.upgrade_all();
            self.has_risen(0).await?;
        }
        self.install_on_all();
        wipe(self.machines(), lost).await?;
        if has_root {
            let serves = || self.store.cluster.node(0).is_some_and(|node| node.region().is_some());
            until(|| Ok((!serves()).then(|| "a lost partition keeps the others from serving".to_owned()))).await?;
            same("the level without a partition", self.fetch_level().await?.min(BASE_LEVEL), BASE_LEVEL)?;
        }
        self.restore(&backup).await
    }

    async fn restore_a_copy(&mut self) -> Verdict {
        let operator = self.store.cluster.operator();
        repeated("the old copy", || operator.copy_metadata(|_| ())).await?;
        self.install_on_all();
        wipe(self.machines(), None).await?;
        let operator = self.store.cluster.operator();
        let copy = repeated("the search for a copy", || async { operator.metadata_copy(progress).await.ok_or("none is found") }).await?;
        self.restore(&copy).await
    }

    async fn restore(&mut self, backup: &Backup) -> Verdict {
        let operator = self.store.cluster.operator();
        let request = || RestoreRequest { backup: Some(backup), apply: true, ..RestoreRequest::default() };
        self.store.insist("the restore", || operator.restore(request(), progress)).await?;
        self.has_risen(0).await?;
        self.store.insist("the confirmation", || confirm(&operator)).await?;
        self.write(0, "last").await?;
        self.read_all(0).await
    }

    /// Only the first node survives. Its replicas have missed the rise, although its drive has noted the level.
    async fn recover_old_replicas(&mut self) -> Verdict {
        let (machine, drive) = (self.machines()[0].clone(), self.machines()[0].drives()[0].clone());
        machine.kill();
        let old_drive = drive.copy("the drive before the rise");
        self.upgrade_all();
        self.has_risen(0).await?;
        self.machines().iter().for_each(Machine::kill);
        sleep(PAUSE).await;
        drive.bring_back(&old_drive);

        let (at_s, random) = (machine.wall_ms().0 / 1000, self.store.random.random::<u64>());
        let outcome = Arc::new(OnceLock::new());
        let told = outcome.clone();
        let work = move |drives: &[(DriveId, Arc<dyn Disk>)], settings: &consensus::Settings| {
            told.get_or_init(|| recover_all_groups(drives, settings, at_s, random));
        };
        self.store.cluster.send(0, Some(OfflineTask { drive: 0, work: Arc::new(work) }));
        machine.restart();
        until(|| Ok(outcome.get().is_none().then(|| "the recovery does not end".to_owned()))).await?;
        outcome.get().cloned().expect("it was waited for")?;
        sleep(PAUSE).await;
        self.store.cluster.send(0, None);
        machine.restart();
        self.has_risen(0).await
    }

    /// Stores new objects through this `gateway`, and deletes an earlier one.
    async fn write(&mut self, gateway: usize, prefix: &str) -> Verdict {
        let client = self.store.cluster.client(gateway);
        for (number, bytes) in [100, 20_000, 70_000].into_iter().cycle().take(9).enumerate() {
            let (key, content) = (format!("{prefix}-{number}"), Content::repeating(self.store.random.random(), bytes));
            repeated("a write", || client.put(BUCKET, &key, content)).await?;
            self.objects.insert(key, Some(content));
        }
        let stored = Vec::from_iter(self.objects.iter().filter(|(_, content)| content.is_some()).map(|(key, _)| key.clone()));
        let key = stored.choose(&mut self.store.random).expect("some were just stored").clone();
        repeated("a deletion", || client.delete(BUCKET, &key)).await?;
        self.objects.insert(key, None);
        Ok(())
    }

    async fn read_all(&self, gateway: usize) -> Verdict {
        let client = self.store.cluster.client(gateway);
        for (key, content) in &self.objects {
            let is_right = match answered(|| client.get(BUCKET, key)).await {
                Ok((_, bytes)) => content.is_some_and(|content| bytes == content.bytes()),
                Err(error) if error.code() == Some("NoSuchKey") => content.is_none(),
                Err(error) => return Err(format!("key {key} is not served: {error}")),
            };
            demand(is_right, || format!("key {key} is not {content:?}"))?;
        }
        Ok(())
    }

    /// This `gateway` serves all objects, and the level and the running replicas are at the base.
    async fn has_risen(&self, gateway: usize) -> Verdict {
        self.read_all(gateway).await?;
        same("the level of a store that serves", self.fetch_level().await?.min(BASE_LEVEL), BASE_LEVEL)?;
        until(|| {
            let lagging = self.versions().into_iter().find(|(group, version)| *version < base_version(*group));
            Ok(lagging.map(|(group, version)| format!("a replica of group {group} is at version {version}")))
        })
        .await
    }

    async fn fetch_level(&self) -> Result<u32, String> {
        let operator = self.store.cluster.operator();
        let standing = repeated("the level", || operator.control().standing(now() + SETTLE)).await?;
        Ok(standing.level)
    }

    /// The group and the command version of each running replica.
    fn versions(&self) -> Vec<(GroupId, u32)> {
        let cluster = &self.store.cluster;
        let nodes = cluster.members().filter(|index| !cluster.machines[*index].is_dead()).filter_map(|index| cluster.node(index));
        nodes.flat_map(|node| node.host().status()).filter_map(|replica| Some((replica.group, replica.members?.machine))).collect()
    }

    /// Stops all nodes, and starts them with this release.
    fn upgrade_all(&self) {
        self.install_on_all();
        self.machines().iter().for_each(Machine::restart);
    }

    /// Leaves all nodes stopped.
    fn install_on_all(&self) {
        self.machines().iter().for_each(Machine::kill);
        (0..self.machines().len()).for_each(|index| self.install(index));
    }

    fn install(&self, index: usize) {
        self.store.cluster.install_this_release(index);
        self.machines()[index].set_unknown_methods(&[]);
    }

    fn machines(&self) -> &[Machine] {
        &self.store.cluster.machines
    }
}

/// Runs `metadata-group recover` for each group on the only one of `drives`, with all other voters declared lost. Blocks.
fn recover_all_groups(drives: &[(DriveId, Arc<dyn Disk>)], settings: &consensus::Settings, at_s: u64, random: u64) -> Verdict {
    done("noting the level", Note::<()>::mark(BASE_FILE).keep_blocking(&drives[0].1, &()))?;
    let groups = Vec::from_iter(survey(drives).0.iter().map(|found| found.group));
    for group in groups {
        let (surveys, _) = survey(drives);
        let found = surveys.iter().find(|found| found.group == group).ok_or("a recovery has taken another group's replica")?;
        let lost = match offline::plan(found, &RecoveryRequest::default(), at_s, random) {
            Err(Refusal::NotNamed(missing)) => missing.iter().map(|place| place.replica).collect(),
            _ => BTreeSet::new(),
        };
        let plan = done("the plan", offline::plan(found, &RecoveryRequest { from: None, lost }, at_s, random))?;
        offline::carry_out(&plan, drives, settings)?;
    }
    Ok(())
}
