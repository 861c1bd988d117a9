//! How a copy tells the HTTP layer that it may be answered with 200 before it has ended. `http/long_copy.rs` sends that answer.

use futures::future::BoxFuture;
use http::HeaderMap;
use runtime::sync::Sender;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

/// The bytes that a copy has read. It reads a blob only once the one before is durable, so this also shows that it writes.
pub(crate) type CopiedBytes = Arc<AtomicU64>;

/// The head of a 200 for a copy that has passed all checks which precede its bytes.
pub(crate) struct EarlyAnswer {
    /// When it is due, from the arrival of the request.
    pub after: Duration,
    /// First polled when the answer is due. If false, the copy stays silent until it ends.
    pub is_allowed: BoxFuture<'static, bool>,
    pub request_id: String,
    pub headers: HeaderMap,
    pub copied_bytes: CopiedBytes,
}

/// In the extensions of a request that can be answered early. It takes one answer.
#[derive(Clone)]
pub(crate) struct EarlyAnswerSender(pub Sender<EarlyAnswer>);
