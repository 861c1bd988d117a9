//! The age of a partition's rows, in cluster time.
//!
//! A mark (revision, time) states that every revision up to this one was made no later than this cluster time. The sender reads the
//! revision first, linearizably, and cluster time afterwards. So a mark stays true even if it arrives late or twice, until
//! an operator's acceptance of the clocks declares cluster time wrong. The partition then forgets marks, and ignores those still under way.
//!
//! A row takes its age from the first mark that covers it. Until then it has no age.
//!
//! Always holds: marks rise in both revision and time. Dropping a mark makes rows look younger, never older. So expiry may be late, but
//! never early.

use consensus::RowsMut;
use protocol::Revision;
use protocol::lifecycle::DAY_MS;
use runtime::probe;

use crate::Error;
use crate::error::malformed;
use crate::format::keys;
use crate::format::rows::{Ages, Read, next_revision, write};

/// The newest marks are all kept: three weeks of hourly ones. Of those before, one for each day.
const RECENT: usize = 512;
/// Most marks: twenty years of daily ones. What is older has the age of the oldest mark.
const MARKS_MAX: usize = 8192;

/// Take in a mark.
pub(crate) fn mark(rows: &mut RowsMut<'_>, revision: Revision, now_ms: u64) -> Result<(), Error> {
    if revision > rows.counters()?.revision {
        return Err(malformed("a mark of revisions that were not made yet"));
    }
    let mut ages = of(rows)?;
    if revision >= acceptance(rows)?.1 && ages.take(revision, now_ms) {
        write(rows, &keys::ages(), &ages);
    } else {
        probe!("mark-of-ages-told-nothing-new");
    }
    Ok(())
}

/// Follow the acceptance `number`: forget the marks after `kept_ms_max`. Only a sender that has read the new revision marks again.
pub(crate) fn forget(rows: &mut RowsMut<'_>, number: u64, kept_ms_max: u64) -> Result<(), Error> {
    let (mut ages, revision) = (of(rows)?, next_revision(rows)?);
    ages.marks.retain(|(_, at_ms)| *at_ms <= kept_ms_max);
    write(rows, &keys::ages(), &ages);
    write(rows, &[keys::ACCEPTANCE], &(number, revision));
    Ok(())
}

/// The number of the last acceptance that was followed, and the revision that this took. Both are 0 at first.
pub(crate) fn acceptance(rows: &impl Read) -> Result<(u64, Revision), Error> {
    Ok(rows.row(&[keys::ACCEPTANCE])?.unwrap_or((0, Revision(0))))
}

/// As the rows say.
pub(crate) fn of(rows: &impl Read) -> Result<Ages, Error> {
    Ok(rows.row(&keys::ages())?.unwrap_or_default())
}

impl Ages {
    /// Add a mark. Returns whether it changed anything.
    fn take(&mut self, revision: Revision, now_ms: u64) -> bool {
        match self.marks.last_mut() {
            // Its revisions already have a better mark.
            Some((known, at_ms)) if revision <= *known || now_ms < *at_ms => return false,
            Some((known, at_ms)) if now_ms == *at_ms => *known = revision,
            _ => self.marks.push((revision, now_ms)),
        }
        if let Some(leaving) = self.marks.len().checked_sub(RECENT + 1)
            && leaving > 0
            // Its revisions take the age of the next mark from now on.
            && self.marks[leaving + 1].1 <= self.marks[leaving - 1].1.saturating_add(DAY_MS)
        {
            self.marks.remove(leaving);
        }
        if self.marks.len() > MARKS_MAX {
            self.marks.remove(0);
        }
        true
    }

    /// The last revision that was surely made when cluster time was no later than `time_ms`.
    pub(crate) fn made_by(&self, time_ms: u64) -> Option<Revision> {
        let after = self.marks.partition_point(|(_, at_ms)| *at_ms <= time_ms);
        self.marks[..after].last().map(|(revision, _)| *revision)
    }

    /// Cluster time of the last mark.
    pub(crate) fn last_ms(&self) -> u64 {
        self.marks.last().map_or(0, |(_, at_ms)| *at_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quickcheck::quickcheck;

    const HOUR_MS: u64 = 3600 * 1000;

    #[test]
    fn hourly_marks_of_ten_years_are_few_and_late_by_a_day_at_most() {
        let mut ages = Ages::default();
        let hours = 10 * 365 * 24;
        for hour in 1..=hours {
            assert!(ages.take(Revision(hour), hour * HOUR_MS));
        }
        assert!(ages.marks.len() < RECENT + 10 * 366, "{}", ages.marks.len());
        assert!(ages.marks.is_sorted_by(|left, right| left.0 < right.0 && left.1 < right.1));
        for hour in 1..=hours {
            // The revision of each hour was made then; when does it count as made?
            let counted = ages.marks.iter().find(|(revision, _)| revision.0 >= hour).unwrap().1;
            let late = counted - hour * HOUR_MS;
            let most = if hour > hours - RECENT as u64 { 0 } else { DAY_MS };
            assert!(late <= most, "{hour}: {late}");
        }
    }

    #[test]
    fn marks_before_a_long_silence_stay() {
        let mut ages = Ages::default();
        let silence = 30 * DAY_MS;
        for hour in 1..=24 {
            ages.take(Revision(hour), hour * HOUR_MS);
        }
        for hour in 25..=2000 {
            ages.take(Revision(hour), hour * HOUR_MS + silence);
        }
        assert!(ages.marks.contains(&(Revision(24), 24 * HOUR_MS)), "what was made by then is older than the silence");
        assert_eq!(ages.made_by(25 * HOUR_MS), Some(Revision(24)));
    }

    quickcheck! {
        /// Marks as they come, early and late ones: what counts as made by a time was made by then.
        fn nothing_counts_as_made_before_it_was(steps: Vec<(u8, u8, bool)>, asked: u16) -> bool {
            let (mut ages, mut revision, mut now_ms) = (Ages::default(), 0_u64, 1_u64);
            // When each revision was made, by cluster time.
            let mut made = vec![0];
            let mut late = (0, 1);
            for (writes, passes, delayed) in steps {
                for _ in 0..writes % 5 {
                    revision += 1;
                    made.push(now_ms);
                }
                let seen = revision;
                now_ms += u64::from(passes % 7);
                let mark = (seen, now_ms);
                // One is held up until after the next.
                let (seen, read_ms) = if delayed { std::mem::replace(&mut late, mark) } else { mark };
                ages.take(Revision(seen), read_ms);
            }
            let time_ms = u64::from(asked) % (now_ms + 2);
            ages.made_by(time_ms).is_none_or(|Revision(last)| made[..=usize::try_from(last).unwrap()].iter().all(|at| *at <= time_ms))
        }
    }
}
