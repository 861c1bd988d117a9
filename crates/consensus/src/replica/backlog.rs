//! Committed entries that wait to be applied, and when that is due. Knows neither Raft's state nor a clock.
//!
//! A transaction costs much more than one more entry in it, and usually no caller waits for a follower's state. So a follower under load
//! gathers entries. That delays no acknowledgement: entries are durable in the log.
//!
//! Always holds: an entry is due at the next tick at the latest. A change of members is due at once, and so is an entry after a quiet tick.

use crate::log::kind_of;
use raft::eraftpb::Entry;
use std::collections::VecDeque;

/// So many entries or bytes are worth a transaction. More would hold a processor, and the node's memory for entries, for too long.
const GATHERED_ENTRIES_MAX: usize = 32;
const GATHERED_BYTES_MAX: usize = 64 << 10;
/// Most entries of one job. Each may cost a seek, while other replicas wait for the thread.
const JOB_ENTRIES_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct Backlog {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// Entries were taken since the last tick, and only commands came since.
    is_gathering: bool,
}

impl Backlog {
    pub(crate) fn push(&mut self, entry: Entry) {
        self.is_gathering &= kind_of(&entry) == 0;
        self.bytes += entry.data.len();
        self.entries.push_back(entry);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether to apply now, even if no caller waits.
    pub(crate) fn is_due(&self) -> bool {
        !self.is_empty() && (!self.is_gathering || self.entries.len() >= GATHERED_ENTRIES_MAX || self.bytes >= GATHERED_BYTES_MAX)
    }

    /// The next entries, until they have `bytes_max` bytes or more, or are enough for a job.
    pub(crate) fn take(&mut self, bytes_max: usize) -> Vec<Entry> {
        let mut taken = Vec::new();
        let before = self.bytes;
        while before - self.bytes < bytes_max
            && taken.len() < JOB_ENTRIES_MAX
            && let Some(entry) = self.entries.pop_front()
        {
            self.bytes -= entry.data.len();
            taken.push(entry);
        }
        assert!(!self.is_empty() || self.bytes == 0, "only waiting entries are counted");
        self.is_gathering = self.is_empty();
        taken
    }

    /// End the gathering. True if entries wait.
    pub(super) fn tick(&mut self) -> bool {
        self.is_gathering = false;
        !self.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::eraftpb::EntryType;

    fn command(bytes: usize) -> Entry {
        Entry { data: vec![0; bytes].into(), ..Entry::default() }
    }

    /// After one entry was applied in this tick.
    fn gathering() -> Backlog {
        let mut backlog = Backlog::default();
        backlog.push(command(10));
        assert!(backlog.is_due(), "the first entry after a quiet tick does not wait");
        assert_eq!(backlog.take(usize::MAX).len(), 1);
        backlog.push(command(10));
        assert!(!backlog.is_due());
        backlog
    }

    #[test]
    fn gathering_ends_with_a_tick_a_change_of_members_or_enough_entries() {
        let change = Entry { entry_type: EntryType::EntryConfChangeV2, ..Entry::default() };
        let ends: [&dyn Fn(&mut Backlog); 4] = [
            &|backlog| assert!(backlog.tick()),
            &|backlog| [change.clone(), command(1)].into_iter().for_each(|entry| backlog.push(entry)),
            &|backlog| (1..GATHERED_ENTRIES_MAX).for_each(|_| backlog.push(command(1))),
            &|backlog| backlog.push(command(GATHERED_BYTES_MAX)),
        ];
        for end in ends {
            let mut backlog = gathering();
            end(&mut backlog);
            assert!(backlog.is_due());
        }
    }

    #[test]
    fn what_one_job_leaves_stays_due() {
        let mut backlog = gathering();
        backlog.push(command(10));
        assert_eq!(backlog.take(10).len(), 1);
        assert!(backlog.is_due());
        assert_eq!(backlog.take(10).len(), 1);
        assert!(!backlog.is_due() && !backlog.tick());
    }
}
