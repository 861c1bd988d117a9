//! Binding the names in a bucket or trust policy to the users and roles that hold them when it is put.
//!
//! Always holds from level 3 on: a user or role gets its [`Incarnation`] in the edit that creates it, and a policy is stored together with
//! the revision of the directory in which its principals were found. A namesake begins after that revision. So it inherits nothing, however
//! old a gateway's copy of the policy is. What is older than level 3 has revision 0 on both sides, and so keeps its meaning.

use crate::Error;
use crate::directory::accounts::User;
use crate::directory::iam::{Entity, EntityKind, Profile};
use crate::directory::roles::Role;
use crate::directory::{Directory, Edit, Row, key};
use crate::rows::bucket_access::refusals::INVALID_PRINCIPAL;
use access::{AccountId, Incarnation, NamedPrincipal, Policy};
use serde::{Deserialize, Serialize};

/// The revision at which a role's trust policy is bound. The row has the name of the role's.
#[derive(Serialize, Deserialize)]
pub(crate) struct TrustBinding(pub u64);

/// The row's name is the key of the user's or role's row.
impl Row for Incarnation {
    const TABLE: &'static str = "incarnation";
    const ROWS_MAX: usize = User::ROWS_MAX + Role::ROWS_MAX;
}

impl Row for TrustBinding {
    const TABLE: &'static str = "trust-binding";
    const ROWS_MAX: usize = Role::ROWS_MAX;
}

impl Directory {
    /// The revision to store with `policy`; `None` if it needs none. [`Error::Refused`] if one of its principals does not exist.
    pub(crate) fn bind(&self, policy: &Policy) -> Result<Option<u64>, Error> {
        if let Some(missing) = policy.named_principals().find(|named| self.since(*named).is_none()) {
            return Err(Error::Refused(format!("{INVALID_PRINCIPAL}: {missing} does not exist. Create it first, or leave it out")));
        }
        for (named, path) in policy.principal_paths() {
            let entity = match named {
                NamedPrincipal::User(account, name) => Entity::new(account, EntityKind::User, name),
                NamedPrincipal::Role(account, name) => Entity::new(account, EntityKind::Role, name),
                NamedPrincipal::Account(_) | NamedPrincipal::Canonical(_) => continue,
            };
            if self.profile(&entity).path != path {
                return Err(Error::Refused(format!("{INVALID_PRINCIPAL}: {named} has another path. Correct the path, or leave it out")));
            }
        }
        Ok(policy.named_principals().any(NamedPrincipal::can_have_namesake).then_some(self.standing.edited))
    }

    /// The revision that the trust policy of this role is [bound at](Policy::bound_at).
    pub fn trust_bound(&self, account: AccountId, role: &str) -> u64 {
        self.get::<TrustBinding>(&Role::row_name(account, role)).map_or(0, |binding| binding.0)
    }

    /// What a reader gets of the policy `text`, which is bound at the revision `bound`. See [`access::mark_removed`].
    pub fn shown_policy(&self, text: &str, bound: u64) -> String {
        access::mark_removed(access::unmarked(text), |named| self.since(named).is_some_and(|since| since > bound))
    }

    /// The incarnation of the user or role in this row.
    pub fn incarnation<R: Row>(&self, row: &str) -> Option<Incarnation> {
        self.get(&key::<R>(row)).as_deref().copied()
    }

    /// `None` if it does not exist.
    fn since(&self, named: NamedPrincipal<'_>) -> Option<u64> {
        match named {
            NamedPrincipal::Account(id) => self.account(id).map(|_| 0),
            NamedPrincipal::Canonical(id) => self.account_by_canonical_id(id).map(|_| 0),
            NamedPrincipal::User(account, name) => self.row_since::<User>(&User::row_name(account, name)),
            NamedPrincipal::Role(account, name) => self.row_since::<Role>(&Role::row_name(account, name)),
        }
    }

    fn row_since<R: Row>(&self, row: &str) -> Option<u64> {
        self.get::<R>(row).map(|_| self.incarnation::<R>(row).map_or(0, |own| own.since))
    }
}

impl Edit {
    /// Create or replace a user or role. A new one gets an incarnation.
    pub(crate) fn put_principal<R: Row>(&mut self, directory: &Directory, row: &str, value: &R) {
        if directory.get::<R>(row).is_none() {
            self.put(&key::<R>(row), &Incarnation { since: directory.standing.edited + 1, id: runtime::entropy::u64().to_be_bytes() });
        }
        self.put(row, value);
    }

    /// Remove a user or role with its incarnation and its profile.
    pub(crate) fn remove_principal<R: Row>(&mut self, row: &str) {
        self.remove::<R>(row);
        self.remove::<Incarnation>(&key::<R>(row));
        self.remove::<Profile>(&Profile::row_name(R::TABLE, row));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::EncodedRow;
    use crate::rows::bucket_access::{bound_text, take_bound};

    #[test]
    fn the_bytes_of_the_rows_stay_as_documented() {
        assert_eq!(EncodedRow::of(&Incarnation { since: 300, id: [7; 8] }).0, [1, 0xac, 2, 7, 7, 7, 7, 7, 7, 7, 7]);
        assert_eq!(EncodedRow::of(&TrustBinding(300)).0, [1, 0xac, 2]);
        assert_eq!(bound_text(300, " {}"), "300@ {}");
        for (stored, bound, text) in [("300@ {}", 300, " {}"), (r#"{"Id":"1@"}"#, 0, r#"{"Id":"1@"}"#)] {
            let mut stored = stored.to_owned();
            assert_eq!((take_bound(&mut stored), stored.as_str()), (bound, text));
        }
    }
}
