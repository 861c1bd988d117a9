//! Rots a few shards late in a run, after volumes were reopened and much was deleted. One background round must find and repair them all,
//! and the audit must remove no referenced blob. No other check notices an incomplete round.

use crate::judge::Judge;
use crate::plan::Plan;
use crate::violation::Violation;
use rand::Rng;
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

/// Seal all volumes now, so that those which are written to next take blobs again; and where rounds are short let shards rot while clients go on. `None` where
/// nothing is mended within a run.
pub async fn begin(judge: &Arc<Judge>, plan: &Plan) -> Option<Task<()>> {
    if judge.may_make_slots() {
        judge.seal_all().await;
    }
    if plan.knobs.scrub_within_ms > ROUND_MS_MAX || !judge.expects_mending(plan) {
        return None;
    }
    let (judge, mut random) = (judge.clone(), stream_for(plan.seed, "late", 0, 0));
    Some(spawn(async move {
        time::sleep(Duration::from_millis(random.random_range(LATE_MS))).await;
        judge.rot_indexes(&mut random);
        for shard in judge.some_shards(&mut random) {
            let length = shard.bytes.end - shard.bytes.start;
            let within = random.random_range(0..length.max(1));
            // It stood there a moment ago.
            let _ = shard.drive.rot(&shard.file, shard.bytes.start + within, 1.min(length), &mut random);
        }
    }))
}

/// Clients are done: whether all is whole again soon.
pub async fn ends(judge: &Arc<Judge>, plan: &Plan, rotting: Task<()>) -> Vec<Violation> {
    rotting.await;
    judge.is_whole_by(time::now() + Duration::from_millis(plan.knobs.scrub_within_ms) * 2 + MENDED_WITHIN).await
}
