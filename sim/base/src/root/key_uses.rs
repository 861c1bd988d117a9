//! What a node's write of the last uses of keys may do to the root group.

use super::ask;
use consensus::StateMachine;
use consensus::rows::MemoryRows;
use control::commands::{Query, Reply};
use control::root_messages::{RootAnswer, RootQuery, RootReply};
use control::{KeyUse, Root};
use protocol::wire;
use std::collections::BTreeMap;

/// `uses` were written at `revision_before`, and left `rows`.
pub(super) fn judge(uses: &BTreeMap<String, KeyUse>, revision_before: u64, rows: &MemoryRows) -> Result<(), String> {
    let answer = wire::decode::<RootAnswer>(&Root.query(&rows.rows(), &RootQuery::KeyUses { access_key: None }.encode()));
    let (Ok((revision, Ok(RootReply::KeyUses(stored)))), Ok(Reply::Identities(identities))) = (answer, ask(rows, &Query::Identities))
    else {
        return Err("the keys or their uses cannot be read".to_owned());
    };
    if revision != revision_before {
        return Err(format!("noting the uses of keys takes the revision from {revision_before} to {revision}"));
    }
    for access_key in uses.keys().chain(stored.keys()) {
        let exists = identities.iter().any(|identity| identity.access_key == *access_key);
        let kept = stored.get(access_key);
        let is_right = if exists { kept >= uses.get(access_key) } else { kept.is_none() };
        if !is_right {
            return Err(format!("after {uses:?}, the key {access_key} (exists: {exists}) has the last use {kept:?}"));
        }
    }
    Ok(())
}
