//! The store's memory of the secrets and policies that a file with `enforce = true` has last given its keys and users.
//!
//! A secret that differs from the file's has one of two causes. The file has a new one, which a start must set. Or an operator has replaced
//! the declared one, perhaps because it leaked, and a start must not bring it back. Likewise, a policy with a Deny that the file does not
//! list has either left the file, or was attached to confine the user. These rows tell the cases apart.
//! Older releases ignore the tables, so they need no level.
//!
//! Always holds: a row has only what was both declared and in force. Without a row, a start does less.

use super::declaration::{Declaration, DeclaredKey, DeclaredUser};
use super::declared_keys;
use crate::cli::ANSWER_WAIT;
use access::AccountId;
use control::directory::accounts::User;
use control::directory::imported_keys::ImportedSecret;
use control::{Directory, Edit, Row};
use keys::imported_keys;
use node_operator::operator::Operator;
use runtime::time::now;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Keeps an edit well below the size of a Raft command.
const NOTED_AT_ONCE: usize = 100;

/// The row's name is the access key. It is encrypted as an imported secret is, because a hash would let a backup's reader guess it.
#[derive(Serialize, Deserialize)]
struct LastSecret {
    secret: ImportedSecret,
}

impl Row for LastSecret {
    const TABLE: &'static str = "declared-secret";
    const ROWS_MAX: usize = declared_keys::NOTED_MAX;
}

/// The row's name is that of the user's row.
#[derive(Serialize, Deserialize)]
struct LastPolicies {
    names: Vec<String>,
}

impl Row for LastPolicies {
    const TABLE: &'static str = "declared-policies";
    const ROWS_MAX: usize = User::ROWS_MAX;
}

/// Whether the file is known to have had another secret for `key` the last time, or has never had this key.
pub(super) fn is_secret_new(operator: &Operator, directory: &Directory, key: &DeclaredKey) -> bool {
    match last_secret(operator, directory, &key.access_key) {
        Some(last) => last != key.secret_key,
        None => !declared_keys::is_noted(directory, &key.access_key),
    }
}

/// The policies that a file has given the user with this row.
pub(super) fn policies(directory: &Directory, user_row: &str) -> Vec<String> {
    directory.get::<LastPolicies>(user_row).map(|row| row.names.clone()).unwrap_or_default()
}

/// Notes all that the store has of `declaration`. It writes nothing if that is noted already.
pub(super) async fn note(operator: &Operator, declaration: &Declaration) -> Result<(), String> {
    declared_keys::note(operator.control(), &declaration.key).await?;
    if !declaration.enforce {
        return Ok(());
    }
    let failed =
        |why: control::Error| format!("cannot record the declared secrets and policies, so a start may miss their next change: {why}");
    note_secrets(operator, &declaration.key).await.map_err(failed)?;
    note_policies(operator, &declaration.user).await.map_err(failed)
}

async fn note_secrets(operator: &Operator, declared: &[DeclaredKey]) -> Result<(), control::Error> {
    let identities = operator.identities(now() + ANSWER_WAIT).await?.0;
    let identities = BTreeMap::from_iter(identities.iter().map(|identity| (identity.access_key.as_str(), identity)));
    for some in declared.chunks(NOTED_AT_ONCE) {
        let change = |directory: &Directory, edit: &mut Edit| {
            for DeclaredKey { access_key, secret_key, .. } in some {
                // A file can also hold the secret that a rotation has printed.
                let is_derived =
                    identities.get(access_key.as_str()).is_some_and(|identity| operator.secret_keys().of(identity) == *secret_key);
                let is_in_force = is_derived || operator.is_imported(directory, access_key, secret_key);
                if is_in_force && last_secret(operator, directory, access_key).as_ref() != Some(secret_key) {
                    edit.put(access_key, &LastSecret { secret: imported_keys::encrypt(operator.secret_keys(), access_key, secret_key) });
                }
            }
            let forgotten = directory.all::<LastSecret>().into_iter().filter(|(name, _)| !declared_keys::is_noted(directory, name));
            forgotten.for_each(|(name, _)| edit.remove::<LastSecret>(&name));
            Ok(())
        };
        operator.control().edit(now() + ANSWER_WAIT, change).await?;
    }
    Ok(())
}

async fn note_policies(operator: &Operator, declared: &[DeclaredUser]) -> Result<(), control::Error> {
    for some in declared.chunks(NOTED_AT_ONCE) {
        let change = |directory: &Directory, edit: &mut Edit| {
            for user in some {
                let account =
                    user.account.as_deref().map_or(Some(AccountId::FIRST), |name| directory.account_named(name).map(|one| one.id));
                let Some(row) = account.map(|account| User::row_name(account, &user.name)) else { continue };
                let Some(present) = directory.get::<User>(&row) else { continue };
                // A policy that has left the file stays noted until it is detached.
                let last = policies(directory, &row);
                let names =
                    Vec::from_iter(present.policies.iter().filter(|name| user.policies.contains(name) || last.contains(name)).cloned());
                if names != last {
                    edit.put(&row, &LastPolicies { names });
                }
            }
            let removed = directory.all::<LastPolicies>().into_iter().filter(|(row, _)| directory.get::<User>(row).is_none());
            removed.take(NOTED_AT_ONCE).for_each(|(row, _)| edit.remove::<LastPolicies>(&row));
            Ok(())
        };
        operator.control().edit(now() + ANSWER_WAIT, change).await?;
    }
    Ok(())
}

fn last_secret(operator: &Operator, directory: &Directory, access_key: &str) -> Option<String> {
    imported_keys::decrypt(operator.secret_keys(), access_key, &directory.get::<LastSecret>(access_key)?.secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_bytes_do_not_change() {
        let secret = ImportedSecret { salt: [7; 16], ciphertext: vec![8, 9] };
        assert_eq!(protocol::wire::encode(&LastSecret { secret }), [&[1][..], &[7; 16], &[2, 8, 9]].concat());
        assert_eq!(protocol::wire::encode(&LastPolicies { names: vec!["ab".to_owned()] }), [1, 1, 2, b'a', b'b']);
    }
}
