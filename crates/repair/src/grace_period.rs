//! Decides which entries of a garbage queue have waited for long enough. Pure: the caller gives it all times.
//!
//! Entries carry revisions, not times. So the collector *samples* the partition's revision against its own clock. A sample is *due* for a
//! key once it is older than the metadata copy and than every read that may use that key, by a margin. All that was deleted up to its
//! revision is then in the copy, and no running read has seen it.
//!
//! A store that runs for less than the margin would never free anything. But no read outlasts its process. So if all gateways have only
//! just started, the sample that a node takes at its own start needs no such margin. It still waits for the copy.
//!
//! Always holds: losing a sample only delays collection.

use control::messages::garbage_holds::GarbageHolds;
use protocol::{Home, Revision};
use runtime::time::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// Most samples that are kept per grace period.
const SAMPLES_MAX: u32 = 256;
/// A partition answers only once it has a leader, so gateways may begin to serve before the sample of a start. This is by how much.
const START_LEAD_MAX: Duration = Duration::from_secs(10);
/// A read of those first moments may have seen an object that was deleted in them too. A node's report of that read may be this late.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(10);
/// A longer margin is not for reads. An operator has chosen it, and a start does not skip it.
const READ_MARGIN_MAX: Duration = Duration::from_secs(60);

/// A revision, and a time on this node's monotonic clock by which the partition had reached it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RevisionSample {
    pub revision: Revision,
    pub at: Instant,
}

/// How long garbage must wait, by one answer of the root leader.
pub(crate) struct GracePeriod {
    pub holds: GarbageHolds,
    /// When the question was sent. Samples are aged to this time, so an answer that comes late or is used late frees no more.
    pub asked: Instant,
    pub margin: Duration,
}

/// The samples of one partition.
#[derive(Default)]
pub(crate) struct RevisionSamples {
    /// Oldest first.
    taken: VecDeque<RevisionSample>,
    /// The one from this node's start.
    pub start: Option<RevisionSample>,
}

impl GracePeriod {
    fn length(&self, read_age: Duration) -> Duration {
        read_age.max(self.holds.copy_age).saturating_add(self.margin)
    }

    fn has_passed(&self, sample: &RevisionSample, length: Duration) -> bool {
        self.asked.checked_duration_since(sample.at).is_some_and(|age| age >= length)
    }

    /// Whether the garbage up to the sample of this node's `start` may go before the margin has passed, for keys that no read names.
    fn is_skipped(&self, start: &RevisionSample) -> bool {
        let age = self.asked.saturating_duration_since(start.at);
        let have_all_restarted = self.holds.gateway_age.is_some_and(|oldest| oldest <= age + START_LEAD_MAX);
        let is_copied = self.holds.start_copy_age.is_some_and(|copy_age| copy_age <= age);
        let is_unread = self.holds.reads.unnamed.saturating_add(REPORT_DELAY_MAX) <= age;
        self.margin <= READ_MARGIN_MAX && have_all_restarted && is_copied && is_unread
    }
}

impl RevisionSamples {
    /// Whether the partition has gone back, if it is at `revision` now.
    pub(crate) fn are_ahead_of(&self, revision: Revision) -> bool {
        self.taken.back().is_some_and(|last| last.revision > revision)
    }

    /// Adds `sample`, and drops those that `grace` has made needless.
    pub(crate) fn add(&mut self, sample: RevisionSample, grace: &GracePeriod) {
        let shortest = grace.length(grace.holds.reads.unnamed);
        let longest = grace.length(grace.holds.reads.oldest());
        // A silent node stretches the grace period to an hour. The samples are spaced in proportion, so that they stay few.
        if self.taken.back().is_none_or(|last| sample.at.saturating_duration_since(last.at) >= shortest / SAMPLES_MAX) {
            self.taken.push_back(sample);
        }
        // The newest sample that is due for all keys covers the older ones. It stays, so that later rounds can go on before the next one.
        while self.taken.get(1).is_some_and(|next| grace.has_passed(next, longest)) {
            self.taken.pop_front();
        }
        // The samples before the newest due one serve only the keys of long reads, so they are spaced in proportion to those.
        let Some(newest_due) = self.newest_older_than(shortest, grace) else { return };
        let mut last_kept: Option<Instant> = None;
        self.taken.retain(|sample| {
            let is_apart = last_kept.is_none_or(|kept| sample.at.saturating_duration_since(kept) >= longest / SAMPLES_MAX);
            if is_apart {
                last_kept = Some(sample.at);
            }
            is_apart || sample.at >= newest_due.at
        });
    }

    /// The revision up to which the garbage of most keys is due. That of no key is due any further.
    pub(crate) fn due(&self, grace: &GracePeriod) -> Option<Revision> {
        let waited = self.newest_older_than(grace.length(grace.holds.reads.unnamed), grace);
        let skipped = self.start.filter(|start| grace.is_skipped(start));
        waited.into_iter().chain(skipped).map(|sample| sample.revision).max()
    }

    /// The revision up to which the garbage of this key is due.
    pub(crate) fn due_for(&self, home: Home, grace: &GracePeriod) -> Option<Revision> {
        if !grace.holds.reads.named.contains_key(&home) {
            return self.due(grace);
        }
        self.newest_older_than(grace.length(grace.holds.reads.of(home)), grace).map(|sample| sample.revision)
    }

    fn newest_older_than(&self, length: Duration, grace: &GracePeriod) -> Option<RevisionSample> {
        let older = self.taken.partition_point(|sample| grace.has_passed(sample, length));
        Some(self.taken[older.checked_sub(1)?])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::BucketId;
    use runtime::time::now;

    const READ: Home = Home { bucket: BucketId(1), key_hash: 1 };
    const UNREAD: Home = Home { bucket: BucketId(1), key_hash: 2 };

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_read_of_a_day_holds_only_later_garbage_of_its_own_key_and_the_samples_stay_few() {
        let began = now();
        let mut samples = RevisionSamples::default();
        // The revision is the time in seconds. The read begins at 600 s.
        for time_s in (0..86_400).step_by(15) {
            let mut grace = GracePeriod { holds: GarbageHolds::default(), asked: began + seconds(time_s), margin: seconds(60) };
            grace.holds.reads.named.extend(time_s.checked_sub(600).map(|age_s| (READ, seconds(age_s))));
            samples.add(RevisionSample { revision: Revision(time_s), at: grace.asked }, &grace);
            assert_eq!(samples.due_for(UNREAD, &grace), time_s.checked_sub(60).map(Revision));
            assert_eq!(samples.due_for(READ, &grace), time_s.min(600).checked_sub(60).map(Revision));
            assert!(samples.taken.len() < 2 * SAMPLES_MAX as usize);
        }
    }

    #[test]
    fn garbage_from_before_the_start_of_all_nodes_skips_only_the_margin_for_reads() {
        let is_due = |change: fn(&mut GracePeriod)| {
            let start = RevisionSample { revision: Revision(7), at: now() };
            let holds = GarbageHolds { start_copy_age: Some(seconds(15)), gateway_age: Some(seconds(31)), ..GarbageHolds::default() };
            let mut grace = GracePeriod { holds, asked: start.at + seconds(30), margin: seconds(60) };
            change(&mut grace);
            RevisionSamples { start: Some(start), ..RevisionSamples::default() }.due_for(READ, &grace) == Some(start.revision)
        };
        assert!(is_due(|_| {}));
        let obstacles: [fn(&mut GracePeriod); 7] = [
            |grace| grace.holds.gateway_age = None,
            |grace| grace.holds.gateway_age = Some(seconds(41)),
            |grace| grace.holds.start_copy_age = None,
            |grace| grace.holds.start_copy_age = Some(seconds(31)),
            |grace| grace.holds.reads.unnamed = seconds(21),
            |grace| _ = grace.holds.reads.named.insert(READ, seconds(6)),
            |grace| grace.margin = seconds(61),
        ];
        assert_eq!(obstacles.map(is_due), [false; 7]);
    }
}
