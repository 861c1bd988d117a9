//! Roles, and the rows by which sessions end. Sessions themselves are stored nowhere.
//!
//! Always holds: a session is valid only while the rows that it stems from have the [`SessionMark`] that its token names. Marks are random.
//! So no clock decides whether a session has ended, and a role that is created again revives none.

use crate::directory::iam::{Entity, EntityKind};
use crate::directory::{Directory, Row, key};
use access::{AccountId, Caller, Principal};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// How long a session of a role can last, in seconds.
pub const ROLE_DURATIONS_S: RangeInclusive<u32> = 900..=43_200;

/// Drawn anew to end all sessions that stem from a row.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SessionMark([u8; 8]);

/// Rights that a caller can take on for a while. See [`Role::row_name`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Role {
    /// The JSON document that says which callers may assume it. In the directory it may be [marked](access::unmarked).
    pub trust: String,
    /// Names of stored or ready-made policies, and from level 8 on other [attachments](crate::directory::iam::Attachment).
    pub policies: Vec<String>,
    pub duration_s_max: u32,
    pub mark: SessionMark,
}

/// The mark of an access key whose sessions were ended at least once. The row's name is the access key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyMark(pub SessionMark);

impl Row for Role {
    const TABLE: &'static str = "role";
    const ROWS_MAX: usize = 1000;
}

impl Row for KeyMark {
    const TABLE: &'static str = "key-mark";
    /// The keys in nodes' own files count too.
    const ROWS_MAX: usize = 11_000;
    const LEVEL_8_ROWS_MAX: usize = 2000;
}

impl SessionMark {
    pub fn draw() -> SessionMark {
        SessionMark(runtime::entropy::u64().to_be_bytes())
    }
}

impl Role {
    /// Set if its trust policy admits every customer of a public issuer. Only an earlier release can have stored such a policy.
    pub fn open_trust(&self) -> Option<access::OpenTrust> {
        access::Policy::parse(access::Kind::Trust, &self.trust).ok()?.open_trust()
    }

    /// The name of a role's row.
    pub fn row_name(account: AccountId, name: &str) -> String {
        format!("{account}/{name}")
    }
}

impl Directory {
    /// The mark that sessions of this access key must have.
    pub fn key_mark(&self, access_key: &str) -> SessionMark {
        self.get::<KeyMark>(access_key).map(|mark| mark.0).unwrap_or_default()
    }

    /// The session `session` of a role, with the role's policies; `None` unless the role exists and has this mark.
    pub fn role_caller(&self, account: AccountId, role: &str, mark: SessionMark, session: &str) -> Option<Caller> {
        let name = Role::row_name(account, role);
        let row = self.get::<Role>(&name).filter(|row| row.mark == mark)?;
        let principal = Principal::Role { account, role: role.to_owned(), session: session.to_owned() };
        let mut callers = self.callers.lock().expect("nothing panics under this lock");
        let compile = || Arc::new(self.caller_of(principal.clone(), &Entity::new(account, EntityKind::Role, role), &row.policies));
        let known = callers.entry(key::<Role>(&name)).or_insert_with(compile);
        Some(Caller { principal, incarnation: self.incarnation::<Role>(&name), ..Caller::clone(known) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::EncodedRow;

    #[test]
    fn the_bytes_of_the_rows_stay_as_documented() {
        let role = Role { trust: "t".into(), policies: vec!["p".into()], duration_s_max: 900, mark: SessionMark([7; 8]) };
        assert_eq!(EncodedRow::of(&role).0, [1, 1, b't', 1, 1, b'p', 0x84, 7, 7, 7, 7, 7, 7, 7, 7, 7]);
        assert_eq!(EncodedRow::of(&KeyMark(role.mark)).0, [1, 7, 7, 7, 7, 7, 7, 7, 7]);
    }
}
