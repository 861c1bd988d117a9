//! Rots a few shards late in a run, after volumes were reopened and much was deleted. One background round must find and repair them all,
//! and the audit must remove no referenced blob. No other check notices an incomplete round.

use crate::judge::Judge;
use crate::plan::Plan;
use crate::violation::Violation;
use rand::RngExt;
use runtime::side::stream_for;
use runtime::task::{Task, spawn};
use runtime::time;
use std::sync::Arc;
use std::time::Duration;

/// Rounds that last longer end after the run.
const ROUND_MS_MAX: u64 = 30_000;
/// After so long, in milliseconds, others have written to volumes that were sealed, and deleted some of it.
const LATE_MS: std::ops::Range<u64> = 5_000..25_000;
/// Once it is found, what rotted is rebuilt in this time: volumes are sealed for it one after another.
const MENDED_WITHIN: Duration = Duration::from_secs(120);

/// Seal all volumes now, so that those which are written to next take blobs again. Where rounds are short, returns the task that lets shards
/// rot while clients go on.
pub(crate) async fn begin(judge: &Arc<Judge>, plan: &Plan) -> Option<Task<()>> {
    if judge.may_make_slots() {
        judge.seal_all().await;
    }
    let is_mended = plan.knobs.scrub_within_ms <= ROUND_MS_MAX && judge.expects_mending(plan);
    is_mended.then(|| spawn(rot(judge.clone(), plan.seed)))
}

async fn rot(judge: Arc<Judge>, seed: u64) {
    let mut random = stream_for(seed, "late", 0, 0);
    time::sleep(Duration::from_millis(random.random_range(LATE_MS))).await;
    judge.rot_indexes(&mut random);
    for shard in judge.some_shards(&mut random) {
        let length = shard.bytes.end - shard.bytes.start;
        let within = random.random_range(0..length.max(1));
        // It stood there a moment ago.
        let _ = shard.drive.rot(&shard.file, shard.bytes.start + within, 1.min(length), &mut random);
    }
}

/// Clients are done: whether all is whole again soon.
pub(crate) async fn ends(judge: &Arc<Judge>, plan: &Plan, rotting: Option<Task<()>>) -> Vec<Violation> {
    let Some(rotting) = rotting else { return Vec::new() };
    rotting.await;
    judge.is_whole_by(time::now() + Duration::from_millis(plan.knobs.scrub_within_ms) * 2 + MENDED_WITHIN).await.into_iter().collect()
}
