//! The drill of a mirror that fails over by itself. Power fails at drawn steps, and the node starts on its drives in turn.
//!
//! - Reads resume without a command, from either drive, and no write is acknowledged until the mirror returns or the operator allows it.
//! - They resume within 5 s if the running node has closed the drive. A drive that hangs gets a minute to come back.
//! - Once a write may have been acknowledged, the other drive serves nothing alone.
//! - With `single_copy_writes` all writes resume, and later survive the loss of that drive.
//! - A split that is open when the drive fails ends by itself, and all keys are read.
//! - An old snapshot of a drive is not served. If it passes for current, the store changes to the newer drive when that returns.

use super::{BUCKET, DriveFailure, KeyState, MirrorTrial, OPERATIONS_A_GROUP, PATIENCE, PAUSE, lock};
use crate::{Verdict, demand, done};
use jepsen_like::s3::Content;
use node_health::check::CheckResult;
use node_health::overview::Overview;
use rand::RngExt;
use runtime::side::SimDrive;
use runtime::time::{now, since, sleep, timeout};
use std::time::Duration;

/// A failover makes fewer calls of the state folder than this for each group.
const NOTE_OPERATIONS_A_GROUP: u64 = 30;
/// Longer than a node waits before it fails over.
const FAILOVER_WAIT: Duration = Duration::from_secs(80);
/// The longest that reads stop when a running node closes a drive.
const CLOSED_DRIVE_WAIT: Duration = Duration::from_secs(5);
/// The least that a node waits for a drive that hangs.
const HUNG_DRIVE_WAIT_S: u64 = 60;
pub(super) const SPLIT_STEPS: [&str; 8] = [
    "split-begun",
    "split-learners-ready",
    "split-frozen",
    "split-state-converted",
    "split-converted",
    "split-handed-over",
    "split-activated",
    "split-outcome-recorded",
];

impl MirrorTrial<'_> {
    pub(super) async fn survive_alone(&mut self, failure: DriveFailure, single_copy: bool) -> Verdict {
        self.store.await_level().await?;
        self.pause().await;
        let mut victim = self.store.random.random_range(0..2);
        tracing::info!(?failure, victim, "a drive fails");
        self.strike(victim, failure).await?;
        if failure == DriveFailure::LosesItsLog {
            return self.until_mirrored().await;
        }
        let starts = self.store.cluster.starts(0);
        self.follow_first_failover(failure, 1 - victim).await?;
        sleep(PAUSE * 2).await;
        let acknowledged = lock(self.keys).clone();
        while self.store.random.random_bool(0.7) {
            if self.store.random.random() {
                self.interrupt_node(1 - victim).await;
            } else {
                self.serves(single_copy).await?;
            }
            if !single_copy && self.store.random.random() {
                victim = 1 - victim;
            }
            tracing::info!(victim, "the node starts without a drive");
            self.absent = Some(victim);
            self.crash().await;
        }
        if self.store.random.random_bool(0.2) {
            self.interrupt_node(1 - victim).await;
            self.absent = None;
            self.crash().await;
            return self.until_mirrored().await;
        }
        self.serves(single_copy).await?;
        let is_new = |key: &String, state: &KeyState| !matches!(state, KeyState::MaybeDeleted(_)) && acknowledged.get(key) != Some(state);
        let written = lock(self.keys).iter().find(|(key, state)| is_new(key, state)).map(|(key, _)| key.clone());
        demand(single_copy || written.is_none(), || format!("{written:?} was acknowledged on one drive"))?;
        if self.store.random.random_bool(0.4) {
            if !single_copy && self.store.random.random() {
                self.state_folder().set_gone(Some("it failed"));
                self.crash().await;
                let allowed = self.store.cluster.operator().fail_over(self.store.random.random(), |_| {}).await;
                demand(allowed.is_err(), || "writes are allowed while the state folder still has a claim".to_owned())?;
                self.state_folder().set_gone(None);
                self.crash().await;
            }
            self.fail_over().await?;
            self.put_small().await?;
            self.absent = Some(1 - victim);
            self.crash().await;
            self.stays_stopped("left behind").await?;
            self.absent = Some(victim);
            self.crash().await;
        }
        if failure == DriveFailure::Hangs && self.store.cluster.starts(0) == starts {
            self.drive(victim).set_stuck(false);
            self.absent = None;
        } else {
            self.mend(victim, false).await?;
        }
        self.until_mirrored().await?;
        let client = self.store.client();
        self.put_large(&client).await
    }

    /// Times the failover after a drive has just failed, or cuts the power in it.
    async fn follow_first_failover(&mut self, failure: DriveFailure, survivor: usize) -> Verdict {
        match (self.store.random.random_range(0..3), failure) {
            (0, _) => self.interrupt_between_groups().await?,
            (1, DriveFailure::WhileRunning) => self.interrupt_node(survivor).await,
            (_, DriveFailure::WhileRunning) => return self.resumes_reads_at_once().await,
            (_, DriveFailure::Hangs) => {
                sleep(Duration::from_secs(runtime::shrinkable("failover-after-s", HUNG_DRIVE_WAIT_S, 5))).await;
                return demand(self.only_voters() == 0, || "the node has not waited for a drive that hangs".to_owned());
            }
            _ => return Ok(()),
        }
        self.crash().await;
        Ok(())
    }

    /// Cuts the power when some groups have failed over, and the others have not begun to.
    async fn interrupt_between_groups(&mut self) -> Verdict {
        let started = self.store.random.random_range(1..self.groups() as u64);
        let mut armed = runtime::side::arm_waypoint("failover-started", started);
        let _held = done("the first groups' failover", timeout(FAILOVER_WAIT * 2, armed.reached()).await)?;
        tracing::info!(started, "the failover is interrupted between two groups");
        self.store.cluster.cut_power(0, &mut self.store.random);
        Ok(())
    }

    /// Call it when a drive of the running node has just failed.
    async fn resumes_reads_at_once(&mut self) -> Verdict {
        let (begun, client) = (now(), self.store.client().with_timeout(PAUSE / 2));
        // A listing needs every partition.
        while self.only_voters() < self.groups() || client.list_all(BUCKET, "", 1000).await.is_err() {
            demand(since(begun) < FAILOVER_WAIT, || "reads do not resume".to_owned())?;
            sleep(Duration::from_millis(50)).await;
        }
        let took = since(begun);
        tracing::info!(?took, "reads have resumed");
        demand(took <= CLOSED_DRIVE_WAIT, || format!("reads resume only after {took:?}"))
    }

    /// A drive fails at this waypoint of a split. The other one alone then serves all keys, or none.
    pub(super) async fn fail_in_a_split(&mut self, step: &str) -> Verdict {
        let (mut armed, victim) = (runtime::side::arm_waypoint(step, 1), self.store.random.random_range(0..2));
        let held = runtime::select! {
            held = armed.reached() => held,
            ended = self.split() => {
                ended?;
                done("the waypoint", timeout(PATIENCE, armed.reached()).await)?
            }
        };
        tracing::info!(step, victim, "a drive fails in a split");
        let failure = if self.store.random.random() { DriveFailure::WhileRunning } else { DriveFailure::WhileOff };
        self.strike(victim, failure).await?;
        drop(held);
        self.until_failed_over().await?;
        self.read_all().await?;
        if self.store.random.random() {
            self.absent = Some(1 - victim);
            self.crash().await;
            sleep(FAILOVER_WAIT).await;
            if self.store.client().head_bucket(BUCKET).await.is_ok() {
                self.read_all().await?;
            }
        }
        self.absent = None;
        self.crash().await;
        self.until_status("the status is not well", Overview::is_well).await?;
        self.put_small().await?;
        self.read_all().await
    }

    /// One drive is absent, and the other is put back to a snapshot. The state folder is either current, or as old.
    pub(super) async fn meet_a_snapshot(&mut self) -> Verdict {
        let (old, state, client) = (self.store.random.random_range(0..2), self.state_folder(), self.store.client());
        self.store.cluster.machines[0].kill();
        let snapshots = (self.drive(old).copy("snapshot"), state.copy("snapshot of the state"));
        self.crash().await;
        self.put_large(&client).await?;
        sleep(PAUSE * 8).await;
        self.store.cluster.machines[0].kill();
        self.drive(old).bring_back(&snapshots.0);
        self.absent = Some(1 - old);
        self.crash().await;
        self.stays_stopped("older than the state folder remembers").await?;

        self.store.cluster.machines[0].kill();
        state.bring_back(&snapshots.1);
        self.crash().await;
        self.until_status("it does not fail over", |status| fails(status, "mirror-takes-writes") && !fails(status, "root-answers")).await?;
        self.absent = None;
        self.crash().await;
        if self.store.random.random() {
            // Between two groups, or within one.
            let mut armed = runtime::side::arm_waypoint("failover-fenced", self.store.random.random_range(1..=2));
            let _held = timeout(PAUSE * 5, armed.reached()).await;
            self.crash().await;
        }
        self.until_mirrored().await?;
        self.read_all().await
    }

    async fn until_failed_over(&self) -> Verdict {
        self.until_status("the node has not failed over", |_| self.only_voters() >= self.groups()).await
    }

    /// Waits until the node has gone on from one drive, and checks what it serves.
    pub(super) async fn serves(&mut self, single_copy: bool) -> Verdict {
        if self.only_voters() < self.groups() {
            self.faults().during(sleep(PAUSE * 2)).await;
        }
        self.until_failed_over().await?;
        self.read_all().await?;
        let client = self.store.client();
        if single_copy {
            self.put_large(&client).await?;
            return self.until_status("single copies are not reported", |status| status.to_string().contains("less safe")).await;
        }
        self.until_status("the pause is not reported", |status| fails(status, "mirror-takes-writes")).await?;
        let put = client.put(BUCKET, "refused", Content::repeating(0, 100)).await.map(drop).map_err(|error| error.to_string());
        demand(put.as_ref().is_err_and(|why| why.contains("only reads")), || format!("a PUT ends as {put:?}"))?;
        // Commands, and gateways on other machines, do not pass this node's gateway.
        let (rpc, groups) = self.store.cluster.root_clients()();
        let control = control::Client::new(rpc, groups.clone());
        let (writer, bucket) =
            (done("a writer id", control.open_writer(now() + PATIENCE).await)?, control.all_buckets(now() + PATIENCE).await);
        let control::Bucket { id, partitions, .. } = done("listing buckets", bucket)?.remove(0);
        let opened =
            metadata::Client::new(groups, writer).open_bucket(&metadata::BucketRef { id, partitions }, 1, now() + PAUSE * 10).await;
        demand(opened.as_ref().is_err_and(|why| why.to_string().contains("only reads")), || format!("a command ends as {opened:?}"))
    }

    /// The node serves nothing, and the command refuses for this `reason`.
    pub(super) async fn stays_stopped(&mut self, reason: &str) -> Verdict {
        self.faults().during(sleep(PAUSE * 2)).await;
        sleep(FAILOVER_WAIT).await;
        demand(self.store.client().head_bucket(BUCKET).await.is_err(), || "an outdated drive serves alone".to_owned())?;
        let refusal = self.run_failover().await;
        demand(refusal.as_ref().is_err_and(|why| why.contains(reason)), || format!("the outdated drive alone: {refusal:?}"))
    }

    /// Cuts the power at a drawn call of the surviving drive or the state folder, counted from the first group's failover.
    pub(super) async fn interrupt_node(&mut self, survivor: usize) {
        let (drive, each) = if self.store.random.random() {
            (self.drive(survivor), OPERATIONS_A_GROUP)
        } else {
            (self.state_folder(), NOTE_OPERATIONS_A_GROUP)
        };
        let restores = |drive: &SimDrive| runtime::note::Note::<u64>::framed("restored", u64::max).read_blocking(&drive.inspect());
        let (before, end) = (restores(&self.drive(survivor)), now() + PATIENCE);
        while restores(&self.drive(survivor)) == before && self.only_voters() < self.groups() && now() < end {
            sleep(Duration::from_millis(5)).await;
        }
        let operations = self.store.random.random_range(0..each * self.groups() as u64);
        drive.cut_power_after(operations, &mut self.store.random);
        let is_cut = timeout(PAUSE * 2, drive.power_lost()).await.is_ok();
        tracing::info!(operations, is_cut, drive = drive.label(), done = self.only_voters(), "the failover is interrupted");
        self.store.cluster.cut_power(0, &mut self.store.random);
    }

    /// The number of groups that are led by their only voter.
    fn only_voters(&self) -> usize {
        let replicas = self.store.cluster.node(0).map(|node| node.host().status()).unwrap_or_default();
        replicas.iter().filter(|one| one.leader.is_some() && one.members.as_ref().is_some_and(|members| members.voters.len() == 1)).count()
    }

    pub(super) fn state_folder(&self) -> SimDrive {
        self.store.cluster.state_folder(0).expect("it was given one")
    }
}

pub(super) fn fails(status: &Overview, code: &str) -> bool {
    status.checks().iter().any(|check| check.code == code && check.result == CheckResult::Failed)
}
