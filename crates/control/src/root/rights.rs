//! The revision of the root group's last change of rights. Nodes note it, so a group that was set back can be told from one that has
//! also lost the withdrawal of a right. Only the latter has its permissions suspended.
//!
//! Always holds: no command that nodes send by themselves counts as such a change. Nor does the creation of a bucket.

use super::decode_row;
use crate::AccessPart;
use crate::commands::{Command, VERSION_12};
use consensus::{Rows, RowsMut};
use protocol::wire;

const ROW: &[u8] = b"rights";
/// The tables of the directory that decide who may do what.
const TABLES: [&str; 17] = [
    "account",
    "account-policy",
    "admin-token",
    "group",
    "imported-secret",
    "key-expiry",
    "key-owner",
    "key-terms",
    "minio-policy",
    "oidc",
    "oidc-token",
    "operator",
    "policy",
    "profile",
    "role",
    "sign-on",
    "user",
];

/// Whether `command` grants or withdraws a right, if it changes anything.
pub(super) fn are_changed_by(command: &Command) -> bool {
    use Command::*;
    match command {
        CreateIdentity { .. } | RotateIdentity { .. } | SetIdentityEnabled { .. } | RemoveIdentity { .. } => true,
        IssueKey { .. } | SwitchKey { .. } | WithdrawKey { .. } | ImportKey { .. } => true,
        SetBucketAccess { part, .. } => {
            matches!(part, AccessPart::Policy(_) | AccessPart::Ownership(_) | AccessPart::Block(_) | AccessPart::Acl(_))
        }
        Edit(writes) => writes.rows.keys().any(|key| key.split_once('/').is_some_and(|(table, _)| TABLES.contains(&table))),
        InBucket { command, .. } => {
            wire::decode::<Command>(command).is_ok_and(|inner| inner.named_bucket().is_some() && are_changed_by(&inner))
        }
        _ => false,
    }
}

pub(super) fn note_change(rows: &mut RowsMut<'_>, revision: u64) {
    if rows.version() >= VERSION_12 {
        rows.put(ROW, &wire::encode(&revision));
    }
}

/// 0 before the first change.
pub(super) fn query(rows: &Rows<'_>) -> u64 {
    decode_row(rows.get(ROW)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::Writes;

    #[test]
    fn only_the_tables_of_rights_count() {
        let counts = |key: &str| are_changed_by(&Command::Edit(Writes { seen: 0, rows: [(key.to_owned(), None)].into() }));
        assert_eq!(["user/1/ann", "backup/1", "doubt/user/", "key-description/K"].map(counts), [true, false, false, false]);
    }
}
