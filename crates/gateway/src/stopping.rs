//! The orderly stop of a gateway: it turns unready, closes its port, and lets the running requests end.

use runtime::sync::watch;
use std::time::Duration;

/// The tasks of a connection that is cut drop their uploads a moment later, each on its own thread.
const CANCELLATION_TIME: Duration = Duration::from_millis(100);

/// How far a stop is. It never goes back.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) enum StopPhase {
    #[default]
    Serving,
    /// Health checks say so, and each response ends its connection.
    Unready,
    /// No connection is accepted, and idle ones are closed.
    Closing,
    /// The connections that are left are dropped, with their requests.
    Cutting,
    /// No connection is left.
    Closed,
}

/// Stops a gateway in order. Clones stop the same one.
#[derive(Clone, Default, Debug)]
pub struct OrderlyStop(watch::Sender<StopPhase>);

impl OrderlyStop {
    /// From now on `/health/ready` answers 503, and clients must connect anew for each request. Requests are still served.
    pub fn turn_unready(&self) {
        self.advance(StopPhase::Unready);
    }

    /// Whether [`close`](Self::close) was called.
    pub fn is_closing(&self) -> bool {
        self.has_reached(StopPhase::Closing)
    }

    /// Closes the S3 port, and waits until the requests there and on the website port are answered. The caller bounds the wait.
    pub async fn close(&self) {
        self.advance(StopPhase::Closing);
        self.reached(StopPhase::Closed).await;
    }

    /// Closes the S3 port, and ends the requests that are still running without an answer.
    pub async fn cut(&self) {
        if !self.has_reached(StopPhase::Closed) {
            self.advance(StopPhase::Cutting);
            self.reached(StopPhase::Closed).await;
            runtime::time::sleep(CANCELLATION_TIME).await;
        }
    }

    pub(crate) fn advance(&self, phase: StopPhase) {
        self.0.send_modify(|present| *present = phase.max(*present));
    }

    pub(crate) fn has_reached(&self, phase: StopPhase) -> bool {
        *self.0.borrow() >= phase
    }

    pub(crate) async fn reached(&self, phase: StopPhase) {
        // The sender lives as long as `self`.
        let _ = self.0.subscribe().wait_for(|present| *present >= phase).await;
    }
}
