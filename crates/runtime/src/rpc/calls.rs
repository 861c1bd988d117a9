//! The table of calls on one connection. A call stays until it is answered or withdrawn, or the connection ends.
//!
//! Invariants:
//! - Until writing begins, only the call's entry holds its request. Withdrawing the call frees the request.
//! - One lock decides between writing and withdrawal, so a call that was withdrawn first is never sent.
//! - The number of calls is bounded.
//! - The end of the connection fails all calls, and no call is entered afterwards.

use bytes::Bytes;
use protocol::NodeId;
use protocol::limits::REQUESTS_PER_CONNECTION_MAX;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use super::{Error, Method, ReceivedReply};
use crate::sync::oneshot;
use crate::time::Instant;

/// The calls of one connection to `to`.
pub(crate) struct Calls {
    to: NodeId,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    waiting: BTreeMap<u64, Call>,
    last: u64,
    ended: bool,
}

/// A call that waits for its reply.
pub(crate) struct Call {
    reply: oneshot::Sender<Result<ReceivedReply, Error>>,
    /// `None` once writing has begun.
    unsent: Option<UnsentRequest>,
}

/// What a call is to send.
pub(crate) struct UnsentRequest {
    pub method: Method,
    pub epoch: u64,
    pub deadline: Instant,
    pub meta: Bytes,
    pub body: Vec<Bytes>,
}

/// Why a call was not entered.
pub(crate) enum CallRefusal {
    /// The connection has ended; what was to be sent is given back.
    Ended(UnsentRequest),
    /// Too many are under way.
    Full,
}

impl Call {
    /// If false, writing has not begun and never will.
    pub(super) fn is_written(&self) -> bool {
        self.unsent.is_none()
    }

    pub(super) fn finish(self, result: Result<ReceivedReply, Error>) {
        // The caller may have given up.
        let _ = self.reply.send(result);
    }
}

impl Calls {
    pub(super) fn new(to: NodeId) -> Calls {
        Calls { to, table: Mutex::default() }
    }

    /// Enter a call: its id, and where its result comes.
    pub(super) fn enter(&self, unsent: UnsentRequest) -> Result<(u64, oneshot::Receiver<Result<ReceivedReply, Error>>), CallRefusal> {
        let mut table = self.table();
        if table.ended {
            return Err(CallRefusal::Ended(unsent));
        }
        if table.waiting.len() >= REQUESTS_PER_CONNECTION_MAX {
            return Err(CallRefusal::Full);
        }
        table.last += 1;
        let id = table.last;
        let (reply, receiver) = oneshot::channel();
        table.waiting.insert(id, Call { reply, unsent: Some(unsent) });
        Ok((id, receiver))
    }

    /// Take the request of `id`, which counts as written from now on. `None` if the call was withdrawn or has expired by `at`.
    pub(super) fn begin_writing(&self, id: u64, at: Instant) -> Option<UnsentRequest> {
        self.table().waiting.get_mut(&id)?.unsent.take_if(|unsent| at < unsent.deadline)
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        self.table().waiting.contains_key(&id)
    }

    /// Take `id` out: it is answered or withdrawn.
    pub(super) fn take(&self, id: u64) -> Option<Call> {
        self.table().waiting.remove(&id)
    }

    /// No call is entered any more.
    pub(super) fn has_ended(&self) -> bool {
        self.table().ended
    }

    /// No call waits.
    pub(super) fn is_empty(&self) -> bool {
        self.table().waiting.is_empty()
    }

    /// End if no call waits; whether it has ended.
    pub(super) fn end_if_empty(&self) -> bool {
        let mut table = self.table();
        table.ended |= table.waiting.is_empty();
        table.ended
    }

    /// Fail all calls, and those to come.
    pub(super) fn end(&self, reason: &str) {
        let waiting = {
            let mut table = self.table();
            table.ended = true;
            std::mem::take(&mut table.waiting)
        };
        for call in waiting.into_values() {
            let (to, reason) = (self.to, reason.to_string());
            let error = if call.is_written() { Error::Unknown { to, reason } } else { Error::Unreachable { to, reason } };
            call.finish(Err(error));
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().expect("nothing panics under this lock")
    }
}

/// A call's entry in the table. Dropping it withdraws the call and frees an unsent request.
pub(crate) struct Entry<'a> {
    pub calls: &'a Calls,
    pub id: u64,
}

impl Entry<'_> {
    /// Stop waiting. None: the reply has come.
    pub(super) fn withdraw(self) -> Option<Call> {
        self.calls.take(self.id)
    }
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        self.calls.take(self.id);
    }
}
