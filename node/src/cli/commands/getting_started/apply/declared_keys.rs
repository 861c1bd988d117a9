//! The store's memory of the access keys that a file has declared.
//!
//! A start applies its file unattended. A declared key that the store lacks is either new, or was removed, perhaps because it leaked.
//! A row in the directory tells the two apart. It outlives the key, so no way of removing a key has to know of it.
//! Older releases ignore the table, so it needs no level.

use super::declaration::DeclaredKey;
use crate::cli::ANSWER_WAIT;
use control::directory::accounts::KeyOwner;
use control::{Directory, Edit, Row};
use runtime::time::{now, wall_ms};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Keeps an edit well below the size of a Raft command.
const NOTED_AT_ONCE: usize = 500;
pub(super) const NOTED_MAX: usize = KeyOwner::ROWS_MAX + 2000;

/// The row's name is the access key.
#[derive(Serialize, Deserialize)]
struct DeclaredKeyRow {
    noted_ms: u64,
}

impl Row for DeclaredKeyRow {
    const TABLE: &'static str = "declared-key";
    const ROWS_MAX: usize = NOTED_MAX;
}

/// Whether the store has had this key while a file declared it.
pub(super) fn is_noted(directory: &Directory, access_key: &str) -> bool {
    directory.get::<DeclaredKeyRow>(access_key).is_some()
}

/// Notes those of `keys` that exist. It writes nothing if all are noted.
pub(super) async fn note(control: &control::Client, keys: &[DeclaredKey]) -> Result<(), String> {
    let declared = BTreeSet::from_iter(keys.iter().map(|key| key.access_key.as_str()));
    for some in keys.chunks(NOTED_AT_ONCE) {
        let change = |directory: &Directory, edit: &mut Edit| {
            let exists = |name: &str| directory.get::<KeyOwner>(name).is_some();
            let new = Vec::from_iter(some.iter().map(|key| &key.access_key).filter(|name| exists(name) && !is_noted(directory, name)));
            new.iter().for_each(|name| edit.put(name, &DeclaredKeyRow { noted_ms: wall_ms() }));
            // A full table forgets the oldest keys that are gone from both the store and this file.
            let mut rows = directory.all::<DeclaredKeyRow>();
            let excess = (rows.len() + new.len()).saturating_sub(DeclaredKeyRow::ROWS_MAX);
            rows.retain(|(name, _)| !exists(name) && !declared.contains(name.as_str()));
            rows.sort_by_key(|(_, row)| row.noted_ms);
            rows.iter().take(excess).for_each(|(name, _)| edit.remove::<DeclaredKeyRow>(name));
            Ok(())
        };
        let failed = |why| format!("cannot record the declared keys, so a start would create one again after its removal: {why}");
        control.edit(now() + ANSWER_WAIT, change).await.map_err(failed)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_bytes_do_not_change() {
        assert_eq!(protocol::wire::encode(&DeclaredKeyRow { noted_ms: 7 }), [1, 7]);
    }
}
