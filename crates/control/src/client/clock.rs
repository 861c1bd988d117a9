//! Client calls about [cluster time and the clocks](crate::clock).

use super::Client;
use crate::Error;
use crate::clock::ClockStatus;
use crate::messages::leader::{LeaderReply, LeaderRequest};
use crate::root_messages::{RootCommand, RootQuery, RootReply};
use protocol::limits::HEARTBEAT;
use runtime::time::{Instant, now, sleep, wall_ms};

impl Client {
    /// Cluster time beside the clocks as the root leader last heard them.
    #[runtime::boxed]
    pub async fn clock_status(&self, deadline: Instant) -> Result<ClockStatus, Error> {
        let heard_by = deadline.min(now() + 2 * HEARTBEAT);
        loop {
            let clocks_ms = match self.inner.leader.ask(&LeaderRequest::AgreedClock, deadline).await? {
                LeaderReply::MajorityClock(clocks_ms) => clocks_ms,
                other => return Err(Error::Malformed(format!("unexpected answer {other:?}"))),
            };
            // A leader that has just started has not heard the clocks yet.
            if clocks_ms > 0 || now() + HEARTBEAT / 2 >= heard_by {
                return self.fetch_clock_status((clocks_ms > 0).then_some(clocks_ms), deadline).await;
            }
            sleep(HEARTBEAT / 10).await;
        }
    }

    /// The same without the clocks, and so without a doubt. Linearizable.
    #[runtime::boxed]
    pub async fn stored_clock_status(&self, deadline: Instant) -> Result<ClockStatus, Error> {
        self.fetch_clock_status(None, deadline).await
    }

    /// A time by which all writes before this call were made, even if cluster time lags. It may be in the future, so it must end nothing.
    /// `None` below level 10, and while the clocks disagree or are in doubt.
    #[runtime::boxed]
    pub async fn time_ms_max(&self, deadline: Instant) -> Result<Option<u64>, Error> {
        let status = self.clock_status(deadline).await?;
        let Some(shown_ms) = status.clocks_ms.filter(|_| status.doubt.is_none()) else { return Ok(None) };
        match self.root_query(RootQuery::CatchUp, deadline).await {
            // A leader that was paused may answer with a reading from before the pause. This node's clock is then far ahead of it.
            Ok((_, RootReply::CatchUp(catch_up))) => Ok(catch_up.time_ms_max(shown_ms).filter(|time_ms| *time_ms >= wall_ms())),
            Ok((_, other)) => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
            // Release 0.4.0 notes no readings.
            Err(Error::Malformed(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Accept the gap that `status` shows. [`Error::Refused`] if it shows none that can be accepted, or is outdated.
    #[runtime::boxed]
    pub async fn accept_clock(&self, status: &ClockStatus, deadline: Instant) -> Result<(), Error> {
        let command = RootCommand::AcceptClock { cluster_ms: status.cluster_ms, clocks_ms: status.clocks_ms.unwrap_or(0) };
        self.root_command(command, deadline).await.map(drop)
    }

    async fn fetch_clock_status(&self, clocks_ms: Option<u64>, deadline: Instant) -> Result<ClockStatus, Error> {
        match self.root_query(RootQuery::Clock { clocks_ms }, deadline).await? {
            (_, RootReply::Clock(status)) => Ok(status),
            (_, other) => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }
}
