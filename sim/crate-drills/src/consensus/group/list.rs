//! The state machine of the group drill: a list of numbers that only grows.

use bytes::Bytes;
use consensus::{Rows, RowsMut, StateMachine};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const LENGTH_ROW: &[u8] = b"length";
const HEAD_BYTES: usize = 9;

/// What a command does beside appending its number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Load {
    /// It carries so many bytes, which only the log holds.
    Logged(usize),
    /// It carries so many bytes, which the state keeps too.
    Stored(usize),
}

pub(super) struct List {
    /// The newest version of commands that this program knows.
    pub version: u32,
    pub history_from: u32,
    /// The next command writes a row that no other replica has, or one wrong byte, as bad memory would. No query reads either.
    pub errs: Arc<AtomicBool>,
}

/// The command that appends `number`. Its reply is the number's position in the list.
pub(super) fn append(number: u64, load: Load) -> Bytes {
    let (kind, bytes) = match load {
        Load::Logged(bytes) => (b'l', bytes),
        Load::Stored(bytes) => (b's', bytes),
    };
    let mut command = vec![kind; HEAD_BYTES + bytes];
    command[1..HEAD_BYTES].copy_from_slice(&number.to_be_bytes());
    command.into()
}

/// The query for the list from `position` on.
pub(super) fn from(position: u64) -> Bytes {
    Bytes::copy_from_slice(&position.to_be_bytes())
}

/// The numbers in a reply.
pub(super) fn numbers(reply: &[u8]) -> impl Iterator<Item = u64> {
    reply.as_chunks().0.iter().map(|bytes| u64::from_be_bytes(*bytes))
}

fn row(family: u8, position: &[u8]) -> Vec<u8> {
    [&[family], position].concat()
}

impl StateMachine for List {
    fn version(&self) -> u32 {
        self.version
    }

    fn keeps_history(&self, version: u32) -> bool {
        version >= self.history_from
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        assert!(rows.version() <= self.version, "a replica applies commands at a version that its program does not know");
        let length = rows.get(LENGTH_ROW).and_then(|value| numbers(&value).next()).unwrap_or(0);
        let position = length.to_be_bytes();
        rows.put(&row(b'n', &position), &command[1..HEAD_BYTES]);
        let errs = self.errs.swap(false, Ordering::Relaxed);
        rows.put(LENGTH_ROW, &[&(length + 1).to_be_bytes()[..], &[u8::from(errs && length.is_multiple_of(2))]].concat());
        if command[0] == b's' {
            rows.put(&row(b's', &position), &command[HEAD_BYTES..]);
        }
        if errs && !length.is_multiple_of(2) {
            rows.put(b"error", &position);
        }
        position.to_vec()
    }

    fn after_recovery(&self, _: &mut RowsMut<'_>) {}

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        let mut reply = Vec::new();
        rows.scan(&row(b'n', query), b"o", &mut |_, value| {
            reply.extend_from_slice(value);
            true
        });
        reply
    }
}
