//! Keeps the root leader's [`VolumeTable`]: it is loaded once in a term, and then follows the ring of changes.
//!
//! Always holds: a scan sees every volume, each no older than the call. That is what a walk over the root group's pages would see.

use super::RootLeader;
use control::Error;
use control::commands::{Query, Reply, unexpected};
use control::messages::tally::{TallyRequest, VolumeCounter, VolumeTally};
use control::root::volumes::PAGE_MAX;
use control::volume_table::{VolumeRow, VolumeTable};
use protocol::VolumeId;
use runtime::jobs::{Job, JobPace};
use runtime::sync::MutexGuard;
use runtime::time::{Instant, now, timeout_at};
use std::sync::Arc;
use std::time::Duration;

/// How often the table catches up unasked, so that the ring does not overtake it.
const FOLLOW_EVERY: Duration = Duration::from_secs(2);
/// The longest wait for one read of the root group.
const READ_WAIT: Duration = Duration::from_secs(5);
/// Rows that are scanned before other tasks get a turn.
const ROWS_AT_ONCE: usize = 16_384;

/// The table, and the term in which it was begun.
#[derive(Default)]
pub(super) struct TermTable {
    term: Option<u64>,
    pub table: VolumeTable,
}

/// Keep the table ready while leading, and free it afterwards.
pub(super) async fn follow_volumes(root_leader: Arc<RootLeader>, job: Job) {
    let round = async move |(): &mut ()| {
        match root_leader.term() {
            None => *root_leader.table.lock().await = TermTable::default(),
            Some(_) => drop(root_leader.current_table().await?),
        }
        Ok(())
    };
    job.repeat(JobPace::every(FOLLOW_EVERY), round).await;
}

/// Visit all rows, in the order of their ids.
pub(super) async fn scan(table: &VolumeTable, mut visit: impl FnMut(VolumeId, &VolumeRow)) {
    let mut rows = table.rows.iter();
    loop {
        rows.by_ref().take(runtime::shrinkable("volume-page", ROWS_AT_ONCE, 5)).for_each(|(id, row)| visit(*id, row));
        if rows.len() == 0 {
            return;
        }
        runtime::task::yield_now().await;
    }
}

impl RootLeader {
    /// The table, complete and no older than this call. The next call continues a load that failed or was cancelled.
    pub(super) async fn current_table(&self) -> Result<MutexGuard<'_, TermTable>, Error> {
        let mut held = self.table.lock().await;
        let term = Some(self.term().ok_or_else(|| Error::Unavailable("this node no longer leads the root group".into()))?);
        let (revision, _) = self.read(Query::Time, now() + READ_WAIT).await?;
        if held.term != term || !held.table.catch_up(&self.changes, revision) {
            *held = TermTable { term, table: VolumeTable::new(revision) };
        }
        while let Some(after) = held.table.loaded_to {
            let query = Query::Volumes { after, max: runtime::shrinkable("volume-page", PAGE_MAX, 5) };
            let (revision, Reply::Volumes(page)) = self.read(query, now() + READ_WAIT).await? else { return Err(unexpected(&Reply::Done)) };
            held.table.load(&page);
            // After a gap the rows are still new enough for this call. The next call meets the same gap.
            held.table.catch_up(&self.changes, revision);
        }
        Ok(held)
    }

    pub(super) async fn tally(&self, request: &TallyRequest, deadline: Instant) -> Result<VolumeTally, Error> {
        let held = timeout_at(deadline, self.current_table()).await.map_err(|_| Error::Busy)??;
        let mut counter = VolumeCounter::new(request, &held.table);
        scan(&held.table, |id, row| counter.add(id, row)).await;
        Ok(counter.tally)
    }
}
