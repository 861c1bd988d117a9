//! Answers queries on the drive's threads for metadata.
//!
//! Always holds: however many queries wait, an apply waits behind a few short jobs of each replica. A query whose caller has gone costs
//! no read.

use super::{Driver, FinishedJob};
use crate::StateMachine;
use crate::log::Key;
use crate::replica::Query;
use crate::rows::Rows;
use crate::state::catching;
use crate::wire::Answer;
use bytes::Bytes;
use runtime::disk;
use runtime::rpc::flow::BACKLOG_MAX;
use runtime::time::{self, Instant};
use std::collections::VecDeque;
use std::time::Duration;

/// A job begins no further query after this. The rest queue for a thread again.
const JOB_TIME: Duration = Duration::from_millis(50);

impl Driver {
    /// Answer all queries whose read index is applied: in one transaction, unless they take long.
    pub(super) fn start_queries(&mut self, key: Key) {
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        let mut queries = VecDeque::from(replica.take_answerable());
        if queries.is_empty() {
            return;
        }
        // Group, and the queries that are answered together.
        runtime::probe::tell("consensus-read-transaction", &[key.group.0, queries.len() as u64]);
        let (state, machine, turns) = (replica.state.clone(), replica.machine.clone(), replica.reads.turns.clone());
        let (disk, busy_at) = (self.disk.clone(), time::now() + BACKLOG_MAX);
        self.jobs.push(Box::pin(async move {
            let _turn = turns.acquire().await;
            let mut kept = Some(state);
            while let Some(state) = kept {
                let machine = machine.clone();
                let job = move || {
                    state.read(|rows| answer_some(rows, machine.as_ref(), &mut queries, busy_at))?;
                    // The last holder closes the state, and that may wait for the drive: not in the driver's task.
                    Ok(((!queries.is_empty()).then_some(state), queries))
                };
                (kept, queries) = match disk::run_metadata(&disk, move || catching(job)).await {
                    Ok(left) => left,
                    Err(error) => return FinishedJob::Queried { key, result: Err(error) },
                };
            }
            FinishedJob::Queried { key, result: Ok(()) }
        }));
    }
}

/// Answer the first of `queries`. From `busy_at` on they are refused: their callers would hardly wait for the work to end.
fn answer_some(rows: &Rows<'_>, machine: &dyn StateMachine, queries: &mut VecDeque<Query>, busy_at: Instant) {
    let begun = time::now();
    while let Some(Query { query, waiter, .. }) = queries.pop_front() {
        if waiter.is_closed() || begun >= busy_at {
            let _ = waiter.send((Answer::Busy, Bytes::new()));
            continue;
        }
        let _ = waiter.send((Answer::Reply, machine.query(rows, &query).into()));
        if time::since(begun) >= JOB_TIME {
            return;
        }
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use crate::rows::{MemoryRows, RowsMut};
    use runtime::sync::oneshot;

    struct Untouched;

    impl StateMachine for Untouched {
        fn apply(&self, _: &mut RowsMut<'_>, _: &[u8]) -> Vec<u8> {
            Vec::new()
        }

        fn after_recovery(&self, _: &mut RowsMut<'_>) {}

        fn query(&self, _: &Rows<'_>, _: &[u8]) -> Vec<u8> {
            panic!("the query was run")
        }
    }

    #[test]
    fn abandoned_and_overdue_queries_read_no_row() {
        let (since, (overdue, mut caller), (abandoned, _)) = (time::now(), oneshot::channel(), oneshot::channel());
        for (waiter, busy_at) in [(overdue, since), (abandoned, since + BACKLOG_MAX)] {
            answer_some(&MemoryRows::default().rows(), &Untouched, &mut [Query { query: Bytes::new(), since, waiter }].into(), busy_at);
        }
        assert_eq!(caller.try_recv().unwrap().0, Answer::Busy);
    }
}
