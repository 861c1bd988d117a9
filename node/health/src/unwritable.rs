//! Closes this node's drives that keep failing their test writes.
//!
//! Only a closed drive gets a stand-in scheme and a rebuild. While an unwritable one stays open, every write that needs it fails. But
//! it still serves reads, and closing it ends those. So it is closed only if all objects and metadata stay available without it.
//!
//! Several nodes may decide that at the same time. Each reports its failing drives before it asks the others, and counts all failing
//! drives as gone. So the last to ask knows of every drive that the others close.
//!
//! Always holds: without that evidence the drive stays open, and the check `drive-writes` names its error.

use crate::overview::ClusterView;
use node_local::drives::DriveTable;
use runtime::jobs::{Job, JobPace};
use runtime::time::{Backoff, Instant, now};
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// The pauses after refusals. The first are short, because an election or a start is soon over.
const BACKOFF: Backoff = Backoff::new(POLL_INTERVAL, Duration::from_secs(15));

/// What a round leaves to the next.
#[derive(Default)]
struct Refusals {
    count: u32,
    ask_again_at: Option<Instant>,
}

/// Never returns.
pub async fn watch(job: Job, table: Arc<DriveTable>, view: ClusterView) {
    let round = async move |refusals: &mut Refusals| {
        refusals.close_drives(&table, &view).await;
        Ok(())
    };
    job.repeat(JobPace::every(POLL_INTERVAL), round).await;
}

impl Refusals {
    async fn close_drives(&mut self, table: &DriveTable, view: &ClusterView) {
        let unwritable = table.unwritable();
        if unwritable.is_empty() {
            *self = Refusals::default();
            return;
        }
        if self.ask_again_at.is_some_and(|at| now() < at) {
            return;
        }
        if view.brief_overview(&[], now() + ANSWER_WAIT).await.reads_survive_closing(&unwritable) {
            runtime::probe!("unwritable-drive-closed");
            unwritable.into_iter().for_each(|drive| table.close_if_unwritable(drive));
            return;
        }
        if self.count == 0 {
            tracing::error!(drives = ?unwritable, "drives take no writes, and stay open while reads may need them: see `keepstone status`");
        }
        self.ask_again_at = Some(now() + BACKOFF.nth_pause(self.count));
        self.count = self.count.saturating_add(1);
    }
}
