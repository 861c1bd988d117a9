//! [`Lists`] that can be frozen and converted, as a partition is in a split.

use super::Lists;
use bytes::Bytes;
use consensus::{Rows, RowsMut, StateMachine};
use protocol::GroupId;

/// Its reply is the state hash. The child is group 2.
pub(crate) const FREEZE: Bytes = Bytes::from_static(b"freeze");
/// Ends the parent's freeze, or activates the child.
pub(crate) const SERVE: Bytes = Bytes::from_static(b"serve");
pub(crate) const CHILD: GroupId = GroupId(2);

/// The row of a group that takes no numbers: the hash of its freeze, or empty in an inactive child.
const PHASE: &[u8] = b"phase";

pub(crate) struct Forks;

impl StateMachine for Forks {
    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        match rows.get(PHASE) {
            _ if command == SERVE => {
                rows.remove(PHASE);
                Vec::new()
            }
            Some(hash) => hash.to_vec(),
            None if command == FREEZE => {
                let hash = rows.state_hash().to_le_bytes();
                rows.put(PHASE, &hash);
                hash.to_vec()
            }
            None => Lists.apply(rows, command),
        }
    }

    fn after_recovery(&self, _: &mut RowsMut<'_>) {}

    fn convert(&self, rows: &mut RowsMut<'_>, child: GroupId, hash: u64) -> Option<u32> {
        rows.get(PHASE).filter(|frozen| child == CHILD && frozen[..] == hash.to_le_bytes())?;
        rows.put(PHASE, &[]);
        Some(1)
    }

    fn is_inactive(&self, rows: &RowsMut<'_>) -> bool {
        rows.get(PHASE).is_some_and(|phase| phase.is_empty())
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        if query.is_empty() { Vec::new() } else { Lists.query(rows, query) }
    }
}
