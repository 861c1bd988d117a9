//! The drills of a mirror whose metadata goes back, while its state folder stays current.
//!
//! - An object whose unanswered deletion is undone by a change of sides still has both copies.
//! - Snapshots of both drives serve under a doubt, which outlasts a restart. One of them alone serves nothing.
//! - A drive that a restore has given up serves nothing alone, although it has an only voter of each group.
//! - Neither does a snapshot of the only voters, while the drive that has joined them since is absent.

use super::{BUCKET, DriveFailure, MirrorTrial, PATIENCE, PAUSE, delete, lock};
use crate::cluster::backup::{repeated, soon};
use crate::cluster::disaster::operator::SimMachine;
use crate::{Verdict, demand, done, same};
use futures::future::join_all;
use node_health::check::CheckResult;
use node_health::overview::Overview;
use node_local::settings::COLLECT_AFTER;
use node_operator::recovery::{Recovery, RecoveryPlan, StepKind};
use protocol::ROOT;
use rand::RngExt;
use runtime::side::SimDrive;
use runtime::time::{now, sleep};

impl MirrorTrial<'_> {
    /// Deletions reach the log of only one drive. The store serves reads from that drive, and then goes on from the other.
    pub(super) async fn undo_deletions(&mut self) -> Verdict {
        self.store.await_level().await?;
        let client = self.store.client().with_timeout(PAUSE * 2);
        let victim = self.store.random.random_range(0..2);
        let mut keys = Vec::new();
        for _ in 0..6 {
            keys.push(self.put_new(&client, 20_000).await?);
        }
        let written = self.store.blobs();
        // A shard that is not synced yet could go with the crash.
        sleep(PAUSE).await;
        self.strike(victim, DriveFailure::Hangs).await?;
        join_all(keys.into_iter().map(|key| delete(&client, self.keys, key))).await;
        self.crash().await;
        let survivor = self.drive(1 - victim);
        let held = self.store.blobs_on(&survivor);
        self.serves(false).await?;
        sleep(COLLECT_AFTER * 2).await;
        // Look now: once both drives are back, repair hides that an object had only one copy.
        let freed = &(&held & &written) - &self.store.blobs_on(&survivor);
        demand(freed.is_empty(), || format!("the paused mirror has freed {freed:?}"))?;

        // The second turn reads the returned objects from the drive that had deleted them.
        for absent in [1 - victim, victim] {
            self.absent = Some(absent);
            self.crash().await;
            self.serves(false).await?;
            self.absent = None;
            self.crash().await;
            self.until_mirrored().await?;
        }
        Ok(())
    }

    pub(super) async fn set_both_back(&mut self) -> Verdict {
        self.store.await_level().await?;
        let older = self.snapshot_drives();
        let older_keys = lock(self.keys).clone();
        self.crash().await;
        self.put_small().await?;
        // The state folder notes the progress every 15 seconds.
        sleep(PAUSE * 10).await;
        let (_, groups) = self.store.cluster.root_clients()();
        let noted =
            repeated("a milestone", || async { groups.check_milestones(ROOT, &[], soon()).await.ok_or("no answer") }).await?.current;
        let newer = self.snapshot_drives();

        // The absent drive could have the later writes.
        self.absent = Some(self.store.random.random_range(0..2));
        self.start_on(&older).await;
        self.stays_stopped("older than the state folder remembers").await?;
        self.absent = None;
        self.start_on(&newer).await;
        self.until_mirrored().await?;
        self.read_all().await?;

        self.store.cluster.machines[0].kill();
        sleep(PAUSE * 3).await;
        *lock(self.keys) = older_keys;
        self.start_on(&older).await;
        let fails = |status: &Overview, code: &str| status.checks().iter().any(|row| row.code == code && row.result == CheckResult::Failed);
        let is_in_doubt = |status: &Overview| fails(status, "metadata-trusted") && !fails(status, "permissions-confirmed");
        self.until_status("the loss is not reported, or gates permissions", is_in_doubt).await?;
        self.read_all().await?;
        self.crash().await;
        self.until_status("a restart ends the doubt", is_in_doubt).await?;
        self.finish().await?;

        // An observer that returns only now must still learn of the loss, although the group has overtaken its term and index.
        let late = repeated("a comparison", || async { groups.check_milestones(ROOT, &[noted], soon()).await.ok_or("no answer") }).await?;
        let is_told = late.lost == [noted] || late.current.recovery_number > noted.recovery_number;
        demand(is_told, || format!("{noted:?} is lost, and the group answers {late:?}"))
    }

    /// The store goes on from one drive, and is then restored from the other.
    pub(super) async fn meet_a_given_up_drive(&mut self) -> Verdict {
        let given_up = self.store.random.random_range(0..2);
        self.strike(1 - given_up, DriveFailure::WhileOff).await?;
        let older_keys = lock(self.keys).clone();
        self.fail_over().await?;

        self.strike(given_up, DriveFailure::WhileOff).await?;
        self.until_status("the status names no command", |status| status.to_string().contains("else run `keepstone recover`")).await?;
        *lock(self.keys) = older_keys;
        self.restore().await?;
        self.put_small().await?;
        let alone = self.drive(1 - given_up).copy("snapshot");

        self.strike(1 - given_up, DriveFailure::WhileOff).await?;
        self.stays_stopped("left behind").await?;
        self.absent = None;
        self.crash().await;
        self.finish().await?;

        // Once the state folder has noted the later writes, only the absent drive keeps them.
        sleep(PAUSE * 10).await;
        self.store.cluster.machines[0].kill();
        self.drive(1 - given_up).bring_back(&alone);
        self.strike(given_up, DriveFailure::WhileOff).await?;
        sleep(PAUSE * 10).await;
        demand(self.store.client().head_bucket(BUCKET).await.is_err(), || "a snapshot of the only voters serves alone".to_owned())
    }

    /// Leaves the node stopped.
    fn snapshot_drives(&self) -> [SimDrive; 2] {
        self.store.cluster.machines[0].kill();
        [0, 1].map(|ordinal| self.drive(ordinal).copy("snapshot"))
    }

    async fn start_on(&mut self, snapshots: &[SimDrive; 2]) {
        self.store.cluster.machines[0].kill();
        snapshots.iter().enumerate().for_each(|(ordinal, snapshot)| self.drive(ordinal).bring_back(snapshot));
        self.crash().await;
    }

    async fn restore(&self) -> Verdict {
        let plan = self.accept_plan(false).await?;
        same("the step of the plan", plan.own_step().map(|step| step.kind), Some(StepKind::Restore))
    }

    /// Confirms the restore, and checks that the store is whole again.
    async fn finish(&mut self) -> Verdict {
        self.put_small().await?;
        let end = now() + PATIENCE * 2;
        while now() < end && !self.accept_plan(true).await.is_ok_and(|plan| plan.well) {
            sleep(PAUSE * 2).await;
        }
        self.until_status("the status is not well", Overview::is_well).await?;
        let client = self.store.client();
        self.put_large(&client).await?;
        self.read_all().await
    }

    /// Runs `keepstone recover`, and then again with `--apply --accept DIGEST` if the plan offers that.
    async fn accept_plan(&self, finishes: bool) -> Result<RecoveryPlan, String> {
        let cluster = &self.store.cluster;
        let operator = cluster.following_operator();
        let machine = SimMachine(cluster.id(0).expect("it is a founder"), cluster.machines[0].clone());
        let recovery = Recovery::new(&operator, &machine).finishing(finishes);
        let log = |line: &str| tracing::info!(line, "recover");
        let plan = recovery.plan(log).await;
        tracing::info!("the plan:\n{plan}");
        if plan.own_step().is_some() {
            done("following the plan", recovery.apply(plan.digest.as_deref(), log).await)?;
        }
        Ok(plan)
    }
}
