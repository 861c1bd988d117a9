//! Counts the garbage that the copies hold, so that the root service can decide whether the [hold](CopyHold) yields.

use super::keeper::CopyKeeper;
use crate::REPLY_TIMEOUT;
use placement::CopyHold;
use repair::{GarbageCount, RecordCheck};
use runtime::time::{now, since, sleep};
use std::sync::Arc;
use std::time::Duration;

/// The shortest pause between two counts. It is below that between two rounds of the collector.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// Counting takes about one part in so many of the time at most, since a large cluster may have a nearly full drive for weeks.
const TIME_PARTS: u32 = 20;

impl CopyKeeper {
    /// Never ends. It asks nothing unless this node leads the root group and a drive is nearly full. The garbage that waits for the
    /// node's `check` of the records does not count, because the end of the hold would not free it.
    pub async fn count_held_bytes(self: Arc<Self>, check: Arc<RecordCheck>) {
        let hold: Arc<CopyHold> = self.client.groups.annex();
        loop {
            let begun = now();
            if let Some(enough_bytes) = hold.wanted_count()
                && let Some(garbage) = self.count_garbage(&check, enough_bytes).await
            {
                hold.note_count(garbage.collectable_bytes());
            }
            sleep(PAUSE_MIN.max(since(begun) * TIME_PARTS)).await;
        }
    }

    /// Also counts the garbage that waits for the check of the records, which may end at any moment.
    pub(super) async fn has_garbage(&self) -> bool {
        self.count_garbage(&RecordCheck::default(), 0).await.is_some_and(|garbage| garbage.collectable_bytes() > 0)
    }

    async fn count_garbage(&self, check: &RecordCheck, enough_bytes: u64) -> Option<GarbageCount> {
        let control = &self.client.control;
        let walks = metadata::Walks::new(self.client.groups.clone());
        let founding = control.founding(now() + REPLY_TIMEOUT).await.ok()?;
        Some(GarbageCount::fetch(control, &walks, &founding.partitions, check, enough_bytes, now() + REPLY_TIMEOUT).await)
    }
}
