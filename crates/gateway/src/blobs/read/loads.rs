//! How long a further read would wait at each drive, by this gateway's own reads.
//!
//! A late answer may be due to the drive, to the link, or to busy processors at either end. So while a drive's answers are late, its node
//! is asked now and then for how long the read was blocked on I/O. A slow link shows in that it delays every single answer.
//!
//! Always holds: a drive as quick as an SSD, behind a quick link, has no wait, however many reads it has. Their queue is then the
//! processors', and decoding would lengthen it.

use crate::blobs::distance::{Distance, Surroundings};
use crate::blobs::suspects::SUSPICION;
use protocol::{DriveId, Volume};
use runtime::counter::{Registered, locked};
use runtime::time::{Instant, now};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// A quick drive needs at most so long for a read, and for each byte: 200 MB/s.
const QUICK_READ: Duration = Duration::from_millis(2);
pub(super) const QUICK_BYTE_NS: u64 = 5;
/// One read counts with at most this time, and with an eighth of the weight.
const SAMPLE_MAX: Duration = Duration::from_millis(100);
const SMOOTHING: u32 = 8;
/// The least pause between two reads that a drive's node is asked to time. They are few, so each has a quarter of the weight.
const TIMING_PAUSE: Duration = Duration::from_millis(50);
const BLOCKED_SMOOTHING: u32 = 4;
/// So many late answers in a row from another node are taken for a slow link.
const LINK_LATE_READS: u32 = 8;
/// An older measurement is forgotten, so that its drive is tried again.
const AGE_MAX: Duration = Duration::from_secs(10);
/// A drive that lost to a hedge is asked last for so many times as long as it was waited for.
const OUTRUN_FACTOR: u32 = 20;

pub(super) struct DriveLoads(Registered<Mutex<BTreeMap<DriveId, DriveLoad>>>);

impl Default for DriveLoads {
    fn default() -> DriveLoads {
        let loads = Mutex::new(BTreeMap::<DriveId, DriveLoad>::new());
        DriveLoads(Registered::new("pending reads of shards", loads, |loads| {
            locked(loads).values().map(|load| load.pending as usize).sum()
        }))
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct DriveLoad {
    pending: u32,
    pub answered: Option<Instant>,
    /// The mean time of a read, without its wait behind others and without [`QUICK_BYTE_NS`].
    service: Duration,
    /// The same for the time blocked on I/O. `None` until the drive's node reports it, which an older build never does.
    blocked: Option<Duration>,
    timed_at: Option<Instant>,
    /// How many of the latest reads, in a row, took longer than a quick drive needs.
    late_reads: u32,
    outrun_until: Option<Instant>,
}

/// A read that counts as pending until it is dropped.
pub(super) struct PendingRead<'a> {
    loads: &'a DriveLoads,
    drive: DriveId,
    pub since: Instant,
    /// Set once the drive has returned them.
    pub bytes: Option<usize>,
    /// The drive's node is to report the time `blocked` on I/O.
    pub is_timed: bool,
    pub blocked: Option<Duration>,
}

impl DriveLoads {
    pub(super) fn of(&self, drive: DriveId) -> DriveLoad {
        self.lock().get(&drive).copied().unwrap_or_default()
    }

    pub(super) fn begin(&self, drive: DriveId) -> PendingRead<'_> {
        let since = now();
        let mut loads = self.lock();
        let load = loads.entry(drive).or_default();
        load.pending += 1;
        let is_timed = load.service > QUICK_READ && load.timed_at.is_none_or(|at| since >= at + TIMING_PAUSE);
        if is_timed {
            load.timed_at = Some(since);
        }
        PendingRead { loads: self, drive, since, bytes: None, is_timed, blocked: None }
    }

    /// Whether none is slow of the k drives of `layout` that have answered last. The others may not have been tried for long.
    pub(super) fn are_quick(&self, layout: &Volume, around: &Surroundings) -> bool {
        let mut loads: Vec<_> = layout.slots.iter().map(|place| (self.of(place.drive), around.distance(*place))).collect();
        loads.sort_by_key(|(load, _)| load.answered);
        !loads.iter().rev().take(layout.scheme.data()).any(|(load, distance)| load.is_slow(*distance))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<DriveId, DriveLoad>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl DriveLoad {
    /// What a read there takes beyond one from an idle drive nearby. The way to another zone counts as one more read.
    pub(super) fn wait(&self, distance: Distance, now: Instant) -> Duration {
        let is_slow = self.is_slow(distance) && self.answered.is_some_and(|at| now < at + AGE_MAX);
        if is_slow { self.service * (self.pending + u32::from(distance == Distance::OtherZone)) } else { Duration::ZERO }
    }

    pub(super) fn is_outrun(&self, now: Instant) -> bool {
        self.outrun_until.is_some_and(|until| now < until)
    }

    fn is_slow(&self, distance: Distance) -> bool {
        let is_link_slow = distance != Distance::OwnNode && self.late_reads >= LINK_LATE_READS;
        self.service > QUICK_READ && (is_link_slow || self.blocked.is_none_or(|blocked| blocked > QUICK_READ))
    }

    fn note(&mut self, since: Instant, bytes: usize, blocked: Option<Duration>, now: Instant) {
        let sample_of = |took: Duration| took.saturating_sub(Duration::from_nanos(QUICK_BYTE_NS * bytes as u64)).min(SAMPLE_MAX);
        let begun = self.answered.replace(now).map_or(since, |last| last.max(since));
        let sample = sample_of(now.saturating_duration_since(begun));
        self.service = (self.service * (SMOOTHING - 1) + sample) / SMOOTHING;
        self.late_reads = if sample > QUICK_READ { self.late_reads.saturating_add(1) } else { 0 };
        if let Some(sample) = blocked.map(sample_of) {
            self.blocked = Some(self.blocked.map_or(sample, |mean| (mean * (BLOCKED_SMOOTHING - 1) + sample) / BLOCKED_SMOOTHING));
        }
    }
}

impl PendingRead<'_> {
    /// Its hedge was quicker. Writes are not told: they might take a stand-in scheme to spare a few milliseconds.
    pub(super) fn outrun(&self) {
        let rest = (runtime::time::since(self.since) * OUTRUN_FACTOR).min(SUSPICION);
        self.loads.lock().entry(self.drive).or_default().outrun_until = Some(now() + rest);
    }
}

impl Drop for PendingRead<'_> {
    fn drop(&mut self) {
        let (now, mut loads) = (now(), self.loads.lock());
        let load = loads.entry(self.drive).or_default();
        load.pending -= 1;
        if let Some(bytes) = self.bytes {
            load.note(self.since, bytes, self.blocked, now);
        }
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn late_answers_count_against_a_blocked_drive_or_a_link_but_not_against_busy_processors() {
        for (each_ms, blocked_ms, have_waits) in [([20, 1], 0, [false, false]), ([20, 1], 8, [true, true]), ([20, 20], 0, [false, true])] {
            let mut load = DriveLoad { pending: 3, ..DriveLoad::default() };
            let mut answered = now();
            for ms in each_ms.into_iter().cycle().take(21) {
                let asked = answered;
                answered = asked + Duration::from_millis(ms);
                load.note(asked, 16 << 10, Some(Duration::from_millis(blocked_ms)), answered);
            }
            assert_eq!([Distance::OwnNode, Distance::OtherZone].map(|distance| !load.wait(distance, answered).is_zero()), have_waits);
        }
    }

    #[test]
    fn only_a_slow_drive_has_a_wait_and_not_for_ever() {
        for (each_ms, bytes, waits_ms) in [(1, 16 << 10, [0, 0]), (10, 2 << 20, [0, 0]), (8, 16 << 10, [23, 31])] {
            let (since, mut load) = (now(), DriveLoad { pending: 3, ..DriveLoad::default() });
            let after = |reads: u64| since + Duration::from_millis(reads * each_ms);
            (1..=100).for_each(|reads| load.note(since, bytes, None, after(reads)));
            assert_eq!([Distance::OwnZone, Distance::OtherZone].map(|distance| load.wait(distance, after(100)).as_millis()), waits_ms);
            assert_eq!(load.wait(Distance::OtherZone, after(100) + AGE_MAX), Duration::ZERO);
        }
    }
}
