//! Tells a drive that limps from one that has a queue, or was late once, by this gateway's appends.
//!
//! Always holds: a lag counts from the drive's last answer. Under load the whole window queues at the slowest drive, however little slower
//! it is than the others.

use crate::blobs::suspects::SUSPICION;
use protocol::DriveId;
use runtime::rpc::flow::STALLED_AFTER;
use runtime::time::Instant;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

#[derive(Default)]
pub(super) struct Laggards(Mutex<BTreeMap<DriveId, Conduct>>);

#[derive(Default)]
struct Conduct {
    /// No lag counts before this.
    excused_until: Option<Instant>,
    /// It has given no timely answer since then.
    lagging_since: Option<Instant>,
}

impl Laggards {
    /// The drive has stored a shard.
    pub(super) fn answered(&self, drive: DriveId, is_timely: bool, now: Instant) {
        self.with(drive, |conduct| {
            conduct.excused_until = conduct.excused_until.max(Some(now));
            conduct.lagging_since.take_if(|_| is_timely);
        });
    }

    /// A hedge was no quicker than the drive, so the next ones would be wasted too.
    pub(super) fn excuse(&self, drive: DriveId, now: Instant) {
        self.with(drive, |conduct| conduct.excused_until = Some(now + SUSPICION));
    }

    /// Whether to leave a drive that has owed an answer for `lag`. Without a spare it must keep lagging for as long as a stall takes: what
    /// goes to a stand-in scheme has to be written again.
    pub(super) fn limps(&self, drive: DriveId, lag: Duration, has_spare: bool, now: Instant) -> bool {
        self.with(drive, |conduct| {
            conduct.excused_until.is_none_or(|until| until + lag <= now)
                && (has_spare || *conduct.lagging_since.get_or_insert(now) + STALLED_AFTER <= now)
        })
    }

    fn with<T>(&self, drive: DriveId, change: impl FnOnce(&mut Conduct) -> T) -> T {
        change(self.0.lock().expect("nothing panics under this lock").entry(drive).or_default())
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn neither_a_queue_nor_one_late_answer_leads_to_a_stand_in() {
        let (laggards, drive, start) = (Laggards::default(), DriveId(1), runtime::time::now());
        let at = |ms| start + Duration::from_millis(ms);
        let limps = |ms| [true, false].map(|has_spare| laggards.limps(drive, Duration::from_millis(200), has_spare, at(ms)));
        laggards.answered(drive, false, at(0));
        assert_eq!([limps(199), limps(200)], [[false, false], [true, false]]);
        laggards.answered(drive, true, at(900));
        assert_eq!(limps(1_200), [true, false]);
        laggards.answered(drive, false, at(1_900));
        assert_eq!(limps(2_200), [true, true]);
        laggards.excuse(drive, at(3_000));
        laggards.answered(drive, false, at(4_000));
        assert_eq!([limps(13_000), limps(13_200)], [[false; 2], [true; 2]]);
    }
}
