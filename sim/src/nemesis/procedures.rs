//! [`Procedures`]: the chores for which an operator stops nodes or takes drives away, beside the faults and the changes:
//! a restore or failovers. They use the code of the commands, and repeat each until it succeeds.

use super::World;
use super::commits::{CommitTimes, Entries};
use super::demands::{Call, INSIST_FOR};
use super::spared::{HARMS_A_REPLICA, SparedFaults};
use super::transient::{TransientFaults, progress};
use crate::chores::{KeptBackup, Shelf};
use crate::cluster::{Outsider, Site};
use crate::judge::Rollback;
use crate::violation::Violation;
use control::Membership;
use jepsen_like::scenario::{Chores, Fault, LostGroups, Restore};
use node_backup::Backup;
use node_operator::operator::Operator;
use node_recovery::restore::RestoreRequest;
use protocol::{GroupId, ROOT};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::disk;
use runtime::side::{Machine, ReachedWaypoint, SimDrive, arm_waypoint, stream_for};
use runtime::time::{Instant, now, sleep, sleep_until, timeout};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The time for one step, from its beginning or from the last fault, whichever is later.
const ENDS_WITHIN: Duration = Duration::from_mins(5);
const COMMAND_WAIT: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_secs(1);
/// Clients have given up every request from before a loss when the restore begins.
const NOTICED_AFTER: Duration = Duration::from_secs(13);

/// Where partitions split, the drive of a mirror fails, or groups are lost, at one of these steps, if it is reached in this time.
const STEPS_OF_A_SPLIT: [&str; 4] = ["split-forking", "split-frozen", "split-converted", "split-handed-over"];
const STEP_WAIT: Duration = Duration::from_secs(10);

/// A drive may be away for good after these. A restore then waits for a flag that is not always true.
const TAKE_A_DRIVE: &[Fault] =
    &[Fault::DriveGone, Fault::SyncError, Fault::DriveDeclaredLost, Fault::DrivesSwapped, Fault::OldDriveCopy, Fault::RollingUpgrade];
/// The product refuses a backup that seems to be from the future, and a misdirected read may come much later.
const SPOIL_A_RESTORE: &[Fault] = &[Fault::ClockSkew, Fault::ClockJump, Fault::MisdirectedRead];

type Failure = Box<dyn std::error::Error + Send + Sync>;
type SharedTimes = Arc<Mutex<CommitTimes<Instant>>>;

struct Procedures {
    world: Arc<World>,
    machine: Machine,
    random: ChaCha12Rng,
    commit_times: SharedTimes,
}

/// Returns when all are done, or with the first that fails. Poll it before any fault strikes. No failover begins after `until`.
pub(super) async fn make(world: Arc<World>, chores: Chores, shelf: Arc<Shelf>, seed: u64, until: Instant) -> Result<(), Violation> {
    if !chores.restarts_groups() {
        return Ok(());
    }
    let machine = Machine::start("rescuer", Outsider::Rescuer.address(), Vec::new(), std::future::pending::<()>);
    let commit_times = Arc::new(Mutex::new(CommitTimes(Vec::new())));
    let _noting =
        chores.restore.filter(|restore| restore.from_copy).map(|_| runtime::task::spawn(note_commits(world.clone(), commit_times.clone())));
    let mut procedures = Procedures { world: world.clone(), machine, commit_times, random: stream_for(seed, "procedures", 0, 0) };
    let _until_restored = chores.restore.map(|_| SparedFaults::from(&world, &[TAKE_A_DRIVE, SPOIL_A_RESTORE].concat()));
    if let Some(restore) = chores.restore {
        procedures.restore(restore, shelf, chores.splits.is_some(), until).await.map_err(|why| Violation::new("restore-ends", why))?;
    }
    if let Some(every) = chores.failover_every {
        while now() + every < until {
            sleep(every).await;
            procedures.fail_over(chores.auto_failover).await.map_err(|why| Violation::new("failover-ends", why))?;
        }
    }
    Ok(())
}

impl Procedures {
    /// Without a backup or copy by `until`, nothing is lost. With `awaits_split`, the loss comes in the middle of a split, if there is one soon.
    async fn restore(&mut self, chore: Restore, shelf: Arc<Shelf>, awaits_split: bool, until: Instant) -> Result<(), String> {
        let (world, Restore { at, lost, from_copy }) = (self.world.clone(), chore);
        sleep_until(world.start + at).await;
        while if from_copy { !self.has_copy().await } else { shelf.kept().is_empty() } {
            if now() >= until {
                return Ok(());
            }
            sleep(PAUSE).await;
        }
        // A change may keep a node stopped until the root group answers.
        let no_change = world.changing.acquire().await;
        self.await_noted_removals().await?;
        let fragile = SparedFaults::once_healed(&world, HARMS_A_REPLICA).await;
        // A full drive gives up its copy.
        let roomy = SparedFaults::once_healed(&world, if from_copy { &[Fault::DriveFull] } else { &[] }).await;
        let deadline = self.deadline();
        while from_copy && !self.has_copy().await {
            self.pause(deadline, "the metadata copy is gone, and no new one comes".to_owned()).await?;
        }
        let no_backup = shelf.turn.acquire().await;
        let held = if awaits_split { self.await_step_of_a_split().await } else { None };
        let (backup, voters) = (shelf.kept().choose(&mut self.random).cloned(), world.judge.voters_min());
        for node in 0..world.shape.nodes() {
            if self.random.random() { world.kill(node) } else { world.cut_power(node, &mut self.random) }
        }
        drop((held, roomy));
        let lost_at = now();
        // Which copy the operator finds shows only later.
        let groups = match &backup {
            Some(backup) => world.loses(lost, lost_at, backup.applied.clone(), &backup.taken),
            None => world.loses(lost, lost_at, world.judge.committed(), &(lost_at..lost_at)),
        };
        let prefixes: Vec<String> = match lost {
            LostGroups::All => vec![String::new()],
            _ => groups.iter().map(|group| format!("g{}-r", group.0)).collect(),
        };
        let deadline = self.deadline();
        for place in world.shape.drives() {
            while let Err(error) = wipe(world.drive(place), &prefixes) {
                self.pause(deadline, format!("{place} cannot be wiped: {error}")).await?;
            }
        }
        (0..world.shape.nodes()).for_each(|node| world.bring_up(node));
        tracing::info!(?lost, "groups are lost");
        sleep(NOTICED_AFTER).await;

        if let Some(KeptBackup { id, .. }) = backup {
            let open = |shelf: Arc<Shelf>| async move { Backup::open(&shelf.store(), Some(id), &Site::Run.secrets().store.0).await };
            self.command("`metadata-group restore`", |operator| restore(operator, open(shelf.clone()))).await?;
            // The restored groups know no hold of a later backup.
            shelf.kept().retain(|kept| kept.id <= id);
        } else {
            // The judge must know the copy before any group starts from it. So attempts keep their copy, unless the restore refuses it.
            let mut is_restored = false;
            while !is_restored {
                let times = self.commit_times.clone();
                let (copy, taken) = self.command("the search for a metadata copy", |operator| find_copy(operator, times.clone())).await?;
                world.loses(lost, lost_at, entries_of(&copy), &(taken.start.min(lost_at)..taken.end.min(lost_at)));
                is_restored = self.command("`metadata-group restore --copy`", |operator| restore_copy(operator, copy.clone())).await?;
                if !is_restored {
                    self.pause(deadline, "the restore refuses each copy that the search finds".to_owned()).await?;
                }
            }
            world.count("restores from the copy");
        }
        drop((no_change, no_backup));
        self.idle(20).await;
        self.command("`metadata-group confirm`", confirm).await?;
        world.cluster.forget_refusals();
        world.await_voters(voters).await;
        drop(fragile);
        world.count("restores");
        Ok(())
    }

    /// Whether the drives have a copy from the time of the workloads. If not, the operator sometimes asks for one.
    async fn has_copy(&mut self) -> bool {
        let (cluster, times, asks) = (self.world.cluster.clone(), self.commit_times.clone(), self.random.random_ratio(1, 8));
        let looking = async move {
            let found = find_copy(cluster.following_operator(), times).await.is_ok();
            if !found && asks {
                let outcome = cluster.following_operator().copy_metadata(|_| ()).await;
                tracing::info!(?outcome, "`backup copy`");
            }
            found
        };
        self.machine.spawn(looking).await
    }

    /// Without the root group, only the nodes' maps tell a wiped drive from an absent one, for which a restore is refused.
    async fn await_noted_removals(&self) -> Result<(), String> {
        let (wiped, deadline) = (self.world.standing().wiped.clone(), self.deadline());
        if wiped.is_empty() {
            return Ok(());
        }
        let has_noted = |index: usize| {
            let Some(note) = self.world.cluster.node(index).and_then(|node| node.map_note()) else { return false };
            wiped.iter().filter_map(|id| note.map.drives.get(id)).all(|drive| drive.state == Membership::Removed)
        };
        for node in 0..self.world.shape.nodes() {
            while self.world.cluster.id(node).is_some() && !has_noted(node) {
                self.pause(deadline, format!("node {} does not learn that a drive was removed", node + 1)).await?;
            }
        }
        // They write their notes in the background.
        sleep(PAUSE).await;
        Ok(())
    }

    /// If the store is a mirror, one drive fails. It returns after the failover. If that `is_automatic`, reads resume without a command.
    async fn fail_over(&mut self, is_automatic: bool) -> Result<(), String> {
        let (world, side) = (self.world.clone(), self.random.random_range(0..2_usize));
        if world.judge.mirror().is_none() {
            return Ok(());
        }
        let held = self.await_step_of_a_split().await;
        let Some(mirror) = world.judge.mirror() else { return Ok(()) };
        let Some(place) = world.shape.drives().into_iter().filter(|place| mirror.contains(&world.id(*place))).nth(side) else {
            return Ok(());
        };
        world.damaged(&[place]);
        world.drive(place).set_gone(Some("it failed"));
        drop(held);
        tracing::info!(%place, "a drive of the mirror fails");
        self.idle(5).await;
        let deadline = self.deadline();
        let fail_over = |operator: Operator| async move { Ok(operator.fail_over(false, progress).await?) };
        if is_automatic && world.judge.is_one_node() {
            while world.judge.depends_on(world.id(place)) {
                let why = format!("the node does not go on without {place}; status: {:?}", world.standing().problems);
                self.pause(deadline, why).await?;
            }
            world.insist(Call::Get(0), INSIST_FOR).await?;
            // Otherwise the writes wait for the drive.
            if self.random.random() {
                self.command("`drive failover`", fail_over).await?;
            }
        }
        while world.judge.depends_on(world.id(place)) {
            self.command("`drive failover`", fail_over).await?;
            self.pause(deadline, format!("`drive failover` succeeds, and a voter stays on {place}")).await?;
        }
        self.idle(10).await;
        world.kill(place.node);
        world.drive(place).set_gone(None);
        world.bring_up(place.node);
        world.count("failovers");
        Ok(())
    }

    /// The split stands still until the result is dropped. Returns at once in a scenario without splits.
    async fn await_step_of_a_split(&mut self) -> Option<ReachedWaypoint> {
        if !self.world.judge.has_splits() {
            return None;
        }
        let mut armed = arm_waypoint(STEPS_OF_A_SPLIT[self.random.random_range(0..STEPS_OF_A_SPLIT.len())], 1);
        timeout(STEP_WAIT, armed.reached()).await.ok()
    }

    /// Runs a command, each time on a new connection, until it succeeds. Its first attempts meet transient faults.
    async fn command<T, F>(&mut self, what: &str, run: impl Fn(Operator) -> F) -> Result<T, String>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let deadline = self.deadline();
        let faults = Arc::new(TransientFaults::of_the_operator(&self.world.cluster));
        loop {
            let cluster = self.world.cluster.clone();
            let operator = self.machine.spawn(async move { cluster.operator() }).await;
            let faults = faults.clone();
            let command = Box::pin(run(operator));
            let why = match timeout(ENDS_WITHIN, self.machine.spawn(async move { faults.attempt(command, None).await })).await {
                Ok(Some(Ok(outcome))) => return Ok(outcome),
                Ok(Some(Err(error))) => error.to_string(),
                Ok(None) => "it was interrupted".to_owned(),
                Err(_) => "it has not returned".to_owned(),
            };
            self.pause(deadline, format!("{what} fails: {why}")).await?;
        }
    }

    /// Waits before the next attempt, or fails with `why` if the time is over.
    async fn pause(&self, deadline: Instant, why: String) -> Result<(), String> {
        if now() >= deadline {
            return Err(why);
        }
        tracing::info!(why, "the operator waits");
        sleep(PAUSE).await;
        (0..self.world.shape.nodes()).for_each(|node| self.world.revive(node));
        Ok(())
    }

    async fn idle(&mut self, seconds_max: u64) {
        sleep(Duration::from_millis(self.random.random_range(0..1000 * seconds_max))).await;
    }

    fn deadline(&self) -> Instant {
        now().max(self.world.faults_end) + ENDS_WITHIN
    }
}

impl World {
    /// Tells the judge that the `lost` groups go back to these entries, which were `taken` then. Returns those groups.
    fn loses(&self, lost: LostGroups, lost_at: Instant, mut backed_up: Entries, taken: &Range<Instant>) -> Vec<GroupId> {
        backed_up.retain(|group, _| lost == LostGroups::All || (*group == ROOT) == (lost == LostGroups::Root));
        let us = |at: Instant| u64::try_from(at.saturating_duration_since(self.start).as_micros()).expect("a run ends within centuries");
        let rollback =
            Rollback { backup_us: us(taken.start)..us(taken.end), lost_us: us(lost_at), keeps_settings: lost != LostGroups::All };
        self.judge.goes_back_to(taken.start);
        self.judge.loses_groups(&backed_up, (lost != LostGroups::Root).then_some(rollback))
    }
}

/// Removes the files in `raft/` whose names begin with one of `prefixes`.
pub(super) fn wipe(drive: &SimDrive, prefixes: &[String]) -> disk::Result<()> {
    let Ok(files) = drive.inspect().list("raft") else { return Ok(()) };
    let folder = drive.mount_again();
    match folder.sync_dir("raft") {
        // The drive is not in use.
        Err(disk::Error::NotFound { .. }) => return Ok(()),
        synced => synced?,
    }
    for file in files.iter().filter(|file| prefixes.iter().any(|prefix| file.name.starts_with(prefix))) {
        folder.remove(&format!("raft/{}", file.name))?;
    }
    folder.sync_dir("raft")
}

/// Never returns.
async fn note_commits(world: Arc<World>, times: SharedTimes) {
    loop {
        times.lock().expect("nothing panics under this lock").0.push((now(), world.judge.committed()));
        sleep(PAUSE / 2).await;
    }
}

/// The newest copy that can be reached, and when it was taken.
async fn find_copy(operator: Operator, times: SharedTimes) -> Result<(Backup, Range<Instant>), Failure> {
    let copy = operator.metadata_copy(|line| tracing::info!(line, "copy")).await.ok_or("there is none")?;
    copy.verify().await?;
    let taken = times.lock().expect("nothing panics under this lock").span_of(&entries_of(&copy));
    Ok((copy, taken.ok_or("it is older than the workloads")?))
}

fn entries_of(copy: &Backup) -> Entries {
    copy.manifest().groups.iter().map(|file| (file.group, file.head.applied)).collect()
}

pub(super) async fn restore(operator: Operator, opening: impl Future<Output = Result<Backup, node_backup::Error>>) -> Result<(), Failure> {
    let backup = opening.await?;
    let request = RestoreRequest { backup: Some(&backup), apply: true, ..RestoreRequest::default() };
    operator.restore(request, progress).await?;
    Ok(())
}

/// Returns false if the restore refuses `copy`, because the search has missed a newer one.
async fn restore_copy(operator: Operator, copy: Backup) -> Result<bool, Failure> {
    match restore(operator, std::future::ready(Ok(copy))).await {
        Err(refusal) if Backup::says_newer_copy(&refusal.to_string()) => Ok(false),
        outcome => outcome.map(|()| true),
    }
}

async fn confirm(operator: Operator) -> Result<(), Failure> {
    operator.control().confirm_permissions(soon()).await?;
    let review = operator.inventory(soon()).await?.review_losses().await?;
    Ok(operator.confirm_losses(&review, soon()).await?)
}

fn soon() -> Instant {
    now() + COMMAND_WAIT
}
