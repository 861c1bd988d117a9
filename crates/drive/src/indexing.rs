//! The background task that rewrites indexes and reclaims runs of deleted shards. Every change since a slot's last index costs memory now,
//! and time at the next start.

use crate::drive::Drive;
use protocol::layout::SlotAddress;
use runtime::jobs::JobPause;
use runtime::time::sleep;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Interval between passes over the slots.
const PASS_INTERVAL: Duration = Duration::from_secs(30);
/// Passes per hour. One of them also reclaims the space of just a few deleted shards. After a start, such passes come more often.
const HOURLY: u32 = 120;

impl Drive {
    /// Index the slots that the next start would have to scan, the longest scan first. For a node that stops; it may give up at any time.
    pub async fn index_tails(&self) {
        let slots = self.read_slots().into_iter().filter_map(|(_, slot)| slot);
        let mut due: Vec<_> = slots.filter_map(|slot| Some((slot.avoidable_scan()?, slot))).collect();
        due.sort_by_key(|(bytes, _)| *bytes);
        while let Some((_, slot)) = due.pop() {
            slot.write_index().await;
        }
    }

    /// Write the indexes that are due, one after another, until the drive is closed.
    pub async fn keep_indexes(self: Arc<Drive>) {
        let mut ends: BTreeMap<SlotAddress, u64> = BTreeMap::new();
        let hour = PASS_INTERVAL * runtime::shrinkable("hourly-passes", HOURLY, 6);
        let mut hourly_pause = JobPause::begin(hour);
        while self.disk().closed().is_none() {
            let is_hourly = hourly_pause.is_over();
            if is_hourly {
                hourly_pause = JobPause::begin(hour);
            }
            let mut seen = BTreeMap::new();
            let mut last = None;
            while let Some(slot) = self.slot_behind(last).filter(|slot| last < Some(slot.address())) {
                let (at, end) = (slot.address(), slot.used_bytes());
                // This work blocks appends, so wait until the slot is sealed or was idle for a whole pass.
                if slot.fence_state().1 || ends.get(&at) == Some(&end) {
                    slot.keep_index().await;
                    slot.reclaim(is_hourly).await;
                } else if slot.has_long_tail() {
                    slot.keep_index().await;
                }
                seen.insert(at, slot.used_bytes());
                last = Some(at);
            }
            ends = seen;
            sleep(PASS_INTERVAL).await;
        }
    }
}
