//! The command numbers of one writer in its partitions.
//!
//! Always holds: **Commands apply at most once.** They are numbered in order per writer and partition, and no number is reused. A command
//! that reports `lowest_unfinished = n` promises that no command below n will be retried. The partition can then forget their replies, and
//! refuse them if they arrive late.
//!
//! A command whose caller went away counts as finished, with an unknown outcome. A caller that must know the outcome (`Wait::settled`)
//! retries under the same number, and the answer is final.

use protocol::{CommandId, GroupId, WriterId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::Error;

/// A partition keeps the replies from the lowest unfinished command on, 1024 at most (`consensus`); so no command is
/// begun that would be this far ahead of the oldest one under way. It bounds those under way as well.
const AHEAD_MAX: u64 = 1000;

/// The sessions of one writer.
#[derive(Debug)]
pub(crate) struct Sessions {
    writer: WriterId,
    /// The number before the first, in each group.
    pub base: u64,
    groups: Mutex<BTreeMap<GroupId, Arc<Mutex<Numbers>>>>,
}

#[derive(Debug)]
struct Numbers {
    last: u64,
    unfinished: BTreeSet<u64>,
}

/// A command under way; finished when dropped, in whatever way.
#[derive(Debug)]
pub(crate) struct PendingCommand {
    numbers: Arc<Mutex<Numbers>>,
    pub session: consensus::client::Session,
}

impl Sessions {
    pub(crate) fn new(writer: WriterId, base: u64) -> Sessions {
        Sessions { writer, base, groups: Mutex::default() }
    }

    /// The next number in `group`.
    pub(crate) fn begin(&self, group: GroupId) -> Result<PendingCommand, Error> {
        let unused = || {
            let numbers = Arc::new(Mutex::new(Numbers { last: self.base, unfinished: BTreeSet::new() }));
            runtime::counter::register("unfinished commands to a partition", &numbers, |numbers| lock(numbers).unfinished.len());
            numbers
        };
        let numbers = Arc::clone(lock(&self.groups).entry(group).or_insert_with(unused));
        let mut state = lock(&numbers);
        let lowest = state.unfinished.first().copied();
        if lowest.is_some_and(|lowest| state.last - lowest >= AHEAD_MAX) {
            runtime::probe!("metadata-session-full");
            return Err(Error::Busy);
        }
        state.last += 1;
        let counter = state.last;
        state.unfinished.insert(counter);
        let id = CommandId { writer: self.writer, counter };
        runtime::probe::never_twice("command", &[group.0, id.writer.0, counter]);
        let session = consensus::client::Session { id, lowest_unfinished: lowest.unwrap_or(counter) };
        drop(state);
        assert!(session.lowest_unfinished <= counter, "numbers only rise, so a command never declares itself finished");
        Ok(PendingCommand { numbers, session })
    }
}

impl Drop for PendingCommand {
    fn drop(&mut self) {
        lock(&self.numbers).unfinished.remove(&self.session.id.counter);
    }
}

/// Nothing panics while it holds these locks, so a poisoned one is as good as any.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(3);

    fn numbers(under_way: &PendingCommand) -> (u64, u64) {
        (under_way.session.id.counter, under_way.session.lowest_unfinished)
    }

    #[test]
    fn numbers_count_from_the_base_in_each_group() {
        let sessions = Sessions::new(WriterId(5), 0);
        assert_eq!(numbers(&sessions.begin(GROUP).unwrap()), (1, 1));
        assert_eq!(numbers(&sessions.begin(GROUP).unwrap()), (2, 2));
        assert_eq!(numbers(&sessions.begin(GroupId(4)).unwrap()), (1, 1));
    }

    #[test]
    fn the_lowest_unfinished_is_that_of_the_oldest_command_under_way() {
        let sessions = Sessions::new(WriterId(5), 0);
        let first = sessions.begin(GROUP).unwrap();
        let second = sessions.begin(GROUP).unwrap();
        assert_eq!(numbers(&second), (2, 1));
        drop(first);
        let third = sessions.begin(GROUP).unwrap();
        assert_eq!(numbers(&third), (3, 2));
        drop(third);
        assert_eq!(numbers(&sessions.begin(GROUP).unwrap()), (4, 2));
        drop(second);
        assert_eq!(numbers(&sessions.begin(GROUP).unwrap()), (5, 5));
    }

    #[test]
    fn an_abandoned_command_is_never_reported_as_unfinished_again() {
        let sessions = Arc::new(Sessions::new(WriterId(5), 0));
        let abandoned = {
            let sessions = Arc::clone(&sessions);
            Box::pin(async move {
                let _under_way = sessions.begin(GROUP).unwrap();
                std::future::pending::<()>().await;
            })
        };
        let mut abandoned = abandoned;
        assert!(futures::FutureExt::now_or_never(&mut abandoned).is_none());
        assert_eq!(numbers(&sessions.begin(GROUP).unwrap()), (2, 1), "it is under way");
        drop(abandoned);
        assert_eq!(numbers(&sessions.begin(GROUP).unwrap()), (3, 3), "its caller went away");
    }

    #[test]
    fn a_stuck_command_bounds_how_many_results_the_group_must_keep() {
        let sessions = Sessions::new(WriterId(5), 0);
        let _stuck = sessions.begin(GROUP).unwrap();
        for _ in 0..AHEAD_MAX {
            drop(sessions.begin(GROUP).unwrap());
        }
        assert_eq!(sessions.begin(GROUP).map(|_| ()), Err(Error::Busy));
        assert!(sessions.begin(GroupId(9)).is_ok());
    }
}
