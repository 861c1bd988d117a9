//! One drive hangs: under PUTs, at a stop, and at drawn calls of a start. Its node goes on with its other drive, or waits if it has none.
//! The drive then joins without a restart. So does a drive whose folder was away.

use super::backup::{repeated, soon};
use super::{BUCKET, Store, until};
use crate::{Verdict, demand, done};
use rand::RngExt;
use runtime::disk::intercept::{Call, CallKind, Interceptor};
use runtime::side::SimDrive;
use runtime::time::{now, since, sleep};
use sim::first_buckets::create_buckets;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The calls of a start are divided into so many ranges, and one call of each hangs.
const STARTS: u64 = 4;
/// A PUT with its retries ends well before the drive counts as offline.
const PUT_MAX: Duration = Duration::from_secs(13);
/// The 20 s of a hang, and the start after it.
const START_MAX: Duration = Duration::from_secs(30);
/// After so long, new objects have the scheme of their class again.
const SETTLED: Duration = Duration::from_secs(45);

/// Counts the calls to a drive. The `nth` hangs, and so do all syncs from then on.
struct Trap {
    drive: SimDrive,
    calls: AtomicU64,
    nth: u64,
}

impl Interceptor for Trap {
    fn before(&self, call: Call<'_>) -> runtime::disk::Result<()> {
        if self.calls.fetch_add(1, Ordering::Relaxed) != self.nth {
            return Ok(());
        }
        // Only the syncs of a simulated drive can hang. One outside the drive's threads closes it, which fails the drill.
        self.drive.set_stuck(true);
        call.disk.sync_dir("")
    }
}

/// Hangs whenever the slots are listed, as every attempt of a start does.
struct SlowListing(SimDrive);

impl Interceptor for SlowListing {
    fn before(&self, call: Call<'_>) -> runtime::disk::Result<()> {
        if call.kind != CallKind::Look || call.name != "slots" {
            return Ok(());
        }
        self.0.set_stuck(true);
        call.disk.sync_dir("")
    }
}

impl Store {
    pub(super) async fn hang_a_drive(&mut self) -> Verdict {
        let index = self.random.random_range(0..self.cluster.machines.len());
        let drive = self.cluster.machines[index].drives()[0].clone();
        let has_others = self.cluster.machines[index].drives().len() > 1;
        sleep(SETTLED).await;
        let content = self.put("before-the-hang", 40_000).await?;
        drive.set_stuck(true);
        let hung = now();
        self.put("during-the-hang", 40_000).await?;
        // Three copies on three drives have no stand-in with full parity.
        demand(!has_others || since(hung) < PUT_MAX, || format!("a PUT beside a hung drive took {:?}", since(hung)))?;
        self.cluster.stop(index);
        sleep(PUT_MAX).await;
        drive.set_stuck(false);

        let counter = self.restart_with_trap(index, &drive, u64::MAX).await;
        let begun = now();
        while self.cluster.node(index).is_none() {
            demand(since(begun) < START_MAX, || "the node does not start after its stop".to_owned())?;
            sleep(Duration::from_millis(5)).await;
        }
        let range = counter.calls.load(Ordering::Relaxed).div_ceil(STARTS).max(1);
        for turn in 0..STARTS {
            let nth = turn * range + self.random.random_range(0..range);
            self.restart_with_trap(index, &drive, nth).await;
            sleep(START_MAX).await;
            demand(!has_others || self.cluster.node(index).is_some(), || format!("the node does not start while call {nth} hangs"))?;
            drive.set_stuck(false);
            until(|| Ok(self.lacks_for_full_service(index).map(|what| format!("call {nth} has returned, but {what}")))).await?;
            self.reads_as("before-the-hang", content).await?;
        }
        for _ in 0..2 {
            self.move_away_and_back(index, &drive).await?;
            self.reads_as("before-the-hang", content).await?;
        }
        if has_others { Ok(()) } else { self.start_on_a_slow_drive(index, &drive).await }
    }

    /// The drive misses a PUT meanwhile.
    async fn move_away_and_back(&mut self, index: usize, drive: &SimDrive) -> Verdict {
        let starts = self.cluster.starts(index);
        drive.set_gone(Some(runtime::disk::FOLDER_IS_GONE));
        let is_closed = || self.cluster.node(index).is_some_and(|node| node.report().drives.iter().any(|drive| drive.closed.is_some()));
        until(|| Ok((!is_closed()).then(|| "a drive without its folder stays open".to_owned()))).await?;
        let content = self.put("during-the-absence", 40_000).await?;
        drive.set_gone(None);
        until(|| Ok(self.lacks_for_full_service(index).map(|what| format!("the folder is back, but {what}")))).await?;
        demand(self.cluster.starts(index) == starts, || "the node has restarted to take its drive back".to_owned())?;
        self.reads_as("during-the-absence", content).await
    }

    async fn start_on_a_slow_drive(&self, index: usize, drive: &SimDrive) -> Verdict {
        self.cluster.machines[index].kill();
        sleep(Duration::from_secs(1)).await;
        self.cluster.intercept_drive(index, 0, Arc::new(SlowListing(drive.clone())));
        self.cluster.machines[index].restart();
        for _ in 0..5 {
            sleep(START_MAX).await;
            drive.set_stuck(false);
            if self.cluster.node(index).is_some() {
                return Ok(());
            }
        }
        Err(format!("the node never starts if one call to its only drive takes {START_MAX:?}"))
    }

    /// The store has exactly the drives that its scheme needs, so only a stand-in does without one. That drive then closes.
    pub(super) async fn hang_a_needed_drive(&mut self) -> Verdict {
        create_buckets(self.client(), vec![BUCKET.to_owned()], soon()).await?;
        self.await_level().await?;
        self.put("before-the-hang", 40_000).await?;
        let drive = self.cluster.machines[0].drives().last().expect("it has some").clone();
        drive.set_stuck(true);
        let hung = now();
        self.put("during-the-hang", 40_000).await?;
        demand(since(hung) < PUT_MAX, || format!("a PUT beside a hung drive took {:?}", since(hung)))?;
        drive.set_gone(Some("it was pulled"));
        drive.set_stuck(false);
        let operator = self.cluster.operator();
        repeated("counting a volume with one spare slot", || async {
            let status: serde_json::Value = done("the status", serde_json::from_str(&operator.overview(soon()).await.json()))?;
            demand(status["volumes"]["by_spare"]["1"].as_u64() > Some(0), || status["volumes"].to_string())
        })
        .await
    }

    async fn restart_with_trap(&self, index: usize, drive: &SimDrive, nth: u64) -> Arc<Trap> {
        let trap = Arc::new(Trap { drive: drive.clone(), calls: AtomicU64::new(0), nth });
        self.cluster.machines[index].kill();
        sleep(Duration::from_secs(1)).await;
        self.cluster.intercept_drive(index, 0, trap.clone());
        self.cluster.machines[index].restart();
        trap
    }

    pub(super) fn lacks_for_full_service(&self, index: usize) -> Option<String> {
        let Some(node) = self.cluster.node(index) else { return Some("the node does not run".to_owned()) };
        let drive = node.report().drives.into_iter().find(|drive| drive.closed.is_some() || drive.without_replicas);
        let replica = node.host().status().into_iter().find(|replica| replica.trouble.is_some() || replica.leader.is_none());
        drive.map(|drive| format!("it has {drive:?}")).or(replica.map(|replica| format!("it has {replica:?}")))
    }
}
