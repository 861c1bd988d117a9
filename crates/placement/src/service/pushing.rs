//! The leader's side of the watch: a request is held until something changes.
//!
//! A slow watcher costs the leader only its waiting request. Unsent changes are in the shared ring ([`control::changes`]), or the watcher is
//! reset.

use super::RootLeader;
use control::Error;
use control::changes::{ChangeBatch, Changes};
use control::commands::Query;
use control::messages::leader::{HOLD, LeaderReply, Refusal, WatchRequest};
use protocol::wire;
use runtime::rpc::Request;
use runtime::time::{Instant, now, sleep_until};
use std::sync::Weak;
use std::time::Duration;

/// The longest wait for a linearizable read.
const READ: Duration = Duration::from_secs(1);

/// Answer a watcher. A waiting request does not keep the service alive.
pub(crate) async fn serve(weak: &Weak<RootLeader>, changes: &Changes, request: &Request) -> Result<LeaderReply, Refusal> {
    let WatchRequest { since } = wire::decode(&request.meta).map_err(|error| Refusal::Failed(Error::Malformed(error.to_string())))?;
    let gone = || Refusal::NotLeader { hint: None };
    let Some(_place) = changes.place() else {
        runtime::probe!("placement: too many watchers");
        return Err(Refusal::Failed(Error::Busy));
    };
    let until = request.deadline.min(now() + HOLD);
    if let Some(since) = since {
        changes.gather(since).await;
    }
    // Read the group first: changes from before this request, or before this node led, raise no signal.
    let first = weak.upgrade().ok_or_else(gone)?.news(since).await?;
    let Some(since) = since.filter(|_| first.is_nothing()) else { return Ok(LeaderReply::News(first)) };
    let mut signal = changes.signal();
    loop {
        signal.borrow_and_update();
        if let Some(news) = changes.news_already(since) {
            runtime::probe!("placement: changes were pushed to a watcher");
            return Ok(LeaderReply::News(news));
        }
        weak.upgrade().ok_or_else(gone)?.refuse_unless_leading()?;
        runtime::select! {
            _ = signal.changed() => {}
            () = sleep_until(until) => break,
        }
    }
    weak.upgrade().ok_or_else(gone)?.news(Some(since)).await.map(LeaderReply::News)
}

impl RootLeader {
    /// What changed after `since`, up to now at least.
    async fn news(&self, since: Option<u64>) -> Result<ChangeBatch, Refusal> {
        self.refuse_unless_leading()?;
        let until: Instant = now() + READ;
        // Any query will do: every answer carries the revision.
        let (revision, _) = self.read(Query::Time, until).await.map_err(Refusal::Failed)?;
        Ok(self.changes.news(since, revision))
    }
}
