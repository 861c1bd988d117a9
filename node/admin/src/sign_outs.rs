//! The sessions that were ended before their time. A login writes nothing; a sign-out writes a row of the root group's directory.
//!
//! Always holds: a row has a bounded size, and yet no ended session comes back. When a row is full, its oldest sign-out is replaced by the
//! end of all sessions that are at least as old. Each realm has its own row, so that can end no session of another account or scope.

use crate::state::ANSWER_WAIT;
use control::{Directory, Edit, Row};
use runtime::time::{now, wall_ms};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The longest session.
pub(crate) const SESSION_MS: u64 = 12 * 3_600_000;
/// A sign-out is kept for this long after its session began. Other nodes' clocks may be behind.
const KEPT_MS: u64 = SESSION_MS + 3_600_000;
const ENDED_MAX: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct SessionId {
    /// Since 1970, by the clock of the node that began it.
    pub issued_ms: u64,
    /// The beginning of its token's SHA-256.
    pub digest: [u8; 8],
}

/// Those of one realm, which names the row. A disk format.
#[derive(Clone, Default, Serialize, Deserialize)]
struct SignOuts {
    /// All sessions that began before have ended.
    before_ms: u64,
    ended: BTreeSet<SessionId>,
}

impl Row for SignOuts {
    const TABLE: &'static str = "sign-out";
    /// Removed accounts count for a while.
    const ROWS_MAX: usize = 4000;
}

pub(crate) fn has_ended(directory: &Directory, realm: &str, session: SessionId) -> bool {
    directory.get::<SignOuts>(realm).is_some_and(|row| row.covers(session))
}

/// Ends a session at all nodes, and forgets the sign-outs of expired ones.
pub(crate) async fn end(control: &control::Client, realm: &str, session: SessionId) -> Result<(), control::Error> {
    let add = |directory: &Directory, edit: &mut Edit| {
        let now_ms = wall_ms();
        for (name, row) in directory.all::<SignOuts>() {
            if row.ended.iter().all(|ended| ended.is_expired(now_ms)) {
                edit.remove::<SignOuts>(&name);
            }
        }
        edit.put(realm, &directory.get::<SignOuts>(realm).as_deref().cloned().unwrap_or_default().with(session, now_ms));
        Ok(())
    };
    control.edit(now() + ANSWER_WAIT, add).await
}

impl SessionId {
    fn is_expired(self, now_ms: u64) -> bool {
        self.issued_ms.saturating_add(KEPT_MS) < now_ms
    }
}

impl SignOuts {
    fn covers(&self, session: SessionId) -> bool {
        session.issued_ms < self.before_ms || self.ended.contains(&session)
    }

    fn with(mut self, session: SessionId, now_ms: u64) -> SignOuts {
        self.ended.retain(|ended| !ended.is_expired(now_ms));
        self.ended.insert(session);
        if self.ended.len() > ENDED_MAX
            && let Some(oldest) = self.ended.pop_first()
        {
            self.before_ms = self.before_ms.max(oldest.issued_ms + 1);
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(issued_ms: u64, digest: u8) -> SessionId {
        SessionId { issued_ms, digest: [digest; 8] }
    }

    #[test]
    fn a_full_row_ends_older_sessions_and_revives_none() {
        let row = (1..=1000).rev().fold(SignOuts::default(), |row, issued_ms| row.with(session(issued_ms, 0), 1000));
        assert!(row.ended.len() == ENDED_MAX && (1..=1000).all(|issued_ms| row.covers(session(issued_ms, 0))));
        assert!(row.covers(session(744, 1)) && !row.covers(session(745, 1)));
        assert_eq!(row.with(session(KEPT_MS, 0), KEPT_MS + 1000).ended.len(), 2);
    }

    #[test]
    fn the_stored_bytes_do_not_change() {
        let row = SignOuts { before_ms: 5, ended: [session(300, 7)].into() };
        assert_eq!(protocol::wire::encode(&row), [1, 5, 1, 0xac, 2, 7, 7, 7, 7, 7, 7, 7, 7]);
    }
}
