//! The stored last use of each access key. These rows are outside the directory, because no request depends on them.
//!
//! Always holds: only a key that exists has a row. Noting a use leaves the revision alone, so it wakes no watcher, overtakes no edit, and
//! is no change of rights.

use super::{Verdict, decode_row, identities, time};
use crate::root_messages::RootReply;
use crate::rows::key_use::KeyUse;
use bytes::Bytes;
use consensus::{Rows, RowsMut};
use protocol::wire;
use std::collections::BTreeMap;

const PREFIX: &[u8] = b"key-use/";
/// After every key of [`PREFIX`].
const PREFIX_END: &[u8] = b"key-use0";
/// A stored use that is further ahead of the present came from a wrong clock, and must not hide the uses after it.
const AHEAD_MS_MAX: u64 = 86_400_000;

pub(super) fn note(rows: &mut RowsMut<'_>, uses: &BTreeMap<String, KeyUse>) -> Verdict<RootReply> {
    let plausible_ms_max = time::present_ms(|row| rows.get(row)).saturating_add(AHEAD_MS_MAX);
    for (access_key, used) in uses {
        let stored = decode_row::<KeyUse>(rows.get(&key(access_key)));
        // Nodes write at different times, so an earlier use may arrive later.
        let is_latest = stored.is_none_or(|stored| stored < *used || stored.at_ms > plausible_ms_max);
        if is_latest && identities::find(rows, access_key).is_some() {
            rows.put(&key(access_key), &wire::encode(used));
        }
    }
    Verdict::Unchanged(RootReply::Done)
}

pub(super) fn forget(rows: &mut RowsMut<'_>, access_key: &str) {
    // Below level 10 there is none, and nothing may be written that an older replica does not write.
    if rows.get(&key(access_key)).is_some() {
        rows.remove(&key(access_key));
    }
}

/// That of one key, or of all.
pub(super) fn query(rows: &Rows<'_>, access_key: Option<&str>) -> BTreeMap<String, KeyUse> {
    if let Some(access_key) = access_key {
        return BTreeMap::from_iter(decode_row::<KeyUse>(rows.get(&key(access_key))).map(|used| (access_key.to_owned(), used)));
    }
    let mut all = BTreeMap::new();
    rows.scan(PREFIX, PREFIX_END, &mut |key, value| {
        let access_key = String::from_utf8_lossy(&key[PREFIX.len()..]).into_owned();
        all.extend(decode_row::<KeyUse>(Some(Bytes::copy_from_slice(value))).map(|used| (access_key, used)));
        true
    });
    all
}

fn key(access_key: &str) -> Vec<u8> {
    [PREFIX, access_key.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{Command, VERSION_11, VERSION_12};
    use crate::root::testing::Model;
    use crate::root_messages::{RootCommand, RootQuery};
    use crate::rows::key_use::SignedApi;

    const KEY: &str = "KSAAAAAAAAAAAAAAAA";

    fn uses(access_key: &str, at_ms: u64) -> BTreeMap<String, KeyUse> {
        [(access_key.to_owned(), KeyUse { at_ms, api: SignedApi::Sts })].into()
    }

    #[test]
    fn the_latest_plausible_use_stays_as_long_as_its_key_and_changes_no_revision() {
        let mut model = Model::founded(1, 1, 6);
        let noting = |at_ms| RootCommand::NoteKeyUses { uses: uses(KEY, at_ms) };
        model.0.set_version(VERSION_11);
        assert!(model.apply_root(noting(1)).1.is_err());
        model.0.set_version(VERSION_12);
        model.apply(Command::CreateIdentity { access_key: KEY.into(), name: String::new(), salt: [0; 16] }).result.unwrap();
        let revisions = model.query_root(RootQuery::RightsRevision);
        for (at_ms, kept_ms) in [(5, 5), (4, 5), (u64::MAX, u64::MAX), (6, 6)] {
            model.apply_root(noting(at_ms)).1.unwrap();
            assert_eq!([None, Some(KEY)].map(|asked| query(&model.0.rows(), asked)), [uses(KEY, kept_ms), uses(KEY, kept_ms)]);
        }
        assert_eq!(model.query_root(RootQuery::RightsRevision), revisions);
        model.apply(Command::RemoveIdentity { access_key: KEY.into() }).result.unwrap();
        model.apply_root(noting(7)).1.unwrap();
        assert!(query(&model.0.rows(), None).is_empty());
    }

    #[test]
    fn the_bytes_stay_as_documented() {
        assert_eq!(RootCommand::NoteKeyUses { uses: uses("k", 300) }.encode(), [1, 127, 6, 1, 1, b'k', 0xac, 2, 2]);
    }
}
