//! The tables that tenants fill through the IAM API, from level 8 on, and the names by which users, groups and roles hold rights.
//!
//! Always holds: all rights of a user, group or role follow from the one list of [`Attachment`]s in its own row. So whatever shows,
//! replaces or removes that list does so for groups and inline policies too.

use crate::directory::Row;
use access::AccountId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// What an account can have by name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EntityKind {
    User,
    Group,
    Role,
    Policy,
}

/// A user, group, role or policy of an account. It need not exist. Displayed as `user ann`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entity {
    pub account: AccountId,
    pub kind: EntityKind,
    pub name: String,
}

/// One entry in the list of policies of a user, group or role. Displayed as it is stored. No stored policy has a colon in its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Attachment<'a> {
    /// A stored or ready-made policy, by its bare name.
    Operator(&'a str),
    /// `account:NAME`, an [`AccountPolicy`] of the holder's account.
    Account(&'a str),
    /// `group:NAME`, all that this group of the holder's account has. Only a user can have it.
    Group(&'a str),
    /// `inline:NAME`, a document in the holder's [`Profile`].
    Inline(&'a str),
}

/// What the IAM API adds to an entity. The row is named by [`Entity::profile_row`]. One that the operator made may have none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Profile {
    /// Empty means `/`.
    pub path: String,
    /// Milliseconds since 1970; 0 if it is not known.
    pub created_ms: u64,
    pub description: String,
    pub tags: BTreeMap<String, String>,
    /// Documents by name: exactly those that the entity has as [`Attachment::Inline`]. They may be [marked](access::unmarked).
    pub inline: BTreeMap<String, String>,
}

/// A group of users. Its members are those that have it as [`Attachment::Group`]. The row is named by [`Entity::row`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UserGroup {
    /// Random.
    pub id: [u8; 8],
    /// Its [`Attachment`]s.
    pub policies: Vec<String>,
}

/// A policy that only its own account sees. The row is named by [`Entity::row`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AccountPolicy {
    /// Random.
    pub id: [u8; 8],
    /// The number of the version that is in force.
    pub default: u64,
    /// The highest number that a version has had.
    pub latest: u64,
    /// By number: when it was made, in milliseconds since 1970, and its document, which may be [marked](access::unmarked).
    pub versions: BTreeMap<u64, (u64, String)>,
}

/// When an access key stops working. The row's name is the access key, and it goes with the key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeyExpiry {
    /// Milliseconds since 1970, by each gateway's clock. `None`: never.
    pub at_ms: Option<u64>,
}

impl Row for Profile {
    const TABLE: &'static str = "profile";
    /// One for each user, group, role and policy.
    const ROWS_MAX: usize = 19_000;
    const LEVEL_8_ROWS_MAX: usize = 9000;
}

impl Row for UserGroup {
    const TABLE: &'static str = "group";
    const ROWS_MAX: usize = 1000;
}

impl Row for AccountPolicy {
    const TABLE: &'static str = "account-policy";
    const ROWS_MAX: usize = 2000;
}

impl Row for KeyExpiry {
    const TABLE: &'static str = "key-expiry";
    const ROWS_MAX: usize = 10_000;
    const LEVEL_8_ROWS_MAX: usize = 1000;
}

impl EntityKind {
    /// As ARNs have it.
    pub fn name(self) -> &'static str {
        match self {
            EntityKind::User => "user",
            EntityKind::Group => "group",
            EntityKind::Role => "role",
            EntityKind::Policy => "policy",
        }
    }
}

impl Entity {
    pub fn new(account: AccountId, kind: EntityKind, name: &str) -> Entity {
        Entity { account, kind, name: name.to_owned() }
    }

    /// The inverse of [`Entity::row`].
    pub fn of_row(kind: EntityKind, row: &str) -> Option<Entity> {
        let (account, name) = row.split_once('/')?;
        Some(Entity::new(AccountId::parse(account)?, kind, name))
    }

    /// The name of its row in the table of its kind: `ACCOUNT/NAME`.
    pub fn row(&self) -> String {
        format!("{}/{}", self.account, self.name)
    }

    /// `ACCOUNT/KIND/NAME`.
    pub fn profile_row(&self) -> String {
        Profile::row_name(self.kind.name(), &self.row())
    }

    /// As answers have it: without the path.
    pub fn arn(&self) -> String {
        format!("arn:aws:iam::{}:{}/{}", self.account, self.kind.name(), self.name)
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.name(), self.name)
    }
}

impl<'a> Attachment<'a> {
    /// Reads an entry as it is stored.
    pub fn parse(entry: &'a str) -> Attachment<'a> {
        match entry.split_once(':') {
            Some(("account", name)) => Attachment::Account(name),
            Some(("group", name)) => Attachment::Group(name),
            Some(("inline", name)) => Attachment::Inline(name),
            _ => Attachment::Operator(entry),
        }
    }
}

impl fmt::Display for Attachment<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Attachment::Operator(name) => f.write_str(name),
            Attachment::Account(name) => write!(f, "account:{name}"),
            Attachment::Group(name) => write!(f, "group:{name}"),
            Attachment::Inline(name) => write!(f, "inline:{name}"),
        }
    }
}

impl Profile {
    /// Most bytes of the inline policies of one holder together.
    pub const INLINE_BYTES_MAX: usize = 16 << 10;

    /// The name of the profile that belongs to the row `ACCOUNT/NAME` of an entity of this `kind`. The root group applies this rule.
    pub(crate) fn row_name(kind: &str, row: &str) -> String {
        row.replacen('/', &format!("/{kind}/"), 1)
    }
}

impl AccountPolicy {
    /// The document that is in force.
    pub fn text(&self) -> Option<&str> {
        self.marked_text().map(access::unmarked)
    }

    /// The same as it is stored.
    pub fn marked_text(&self) -> Option<&str> {
        self.versions.get(&self.default).map(|(_, text)| text.as_str())
    }
}

impl KeyExpiry {
    /// Whether the key has stopped working at `now_ms`.
    pub fn has_passed(self, now_ms: u64) -> bool {
        self.at_ms.is_some_and(|at_ms| at_ms <= now_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::{EncodedRow, key};

    #[test]
    fn the_bytes_of_the_rows_stay_as_documented() {
        let pair = |name: &str, text: &str| BTreeMap::from([(name.to_owned(), text.to_owned())]);
        let profile = Profile { path: "/".into(), created_ms: 300, description: "d".into(), tags: pair("k", "v"), inline: pair("n", "t") };
        assert_eq!(EncodedRow::of(&profile).0, [1, 1, b'/', 0xac, 2, 1, b'd', 1, 1, b'k', 1, b'v', 1, 1, b'n', 1, b't']);
        assert_eq!(EncodedRow::of(&UserGroup { id: [7; 8], policies: vec!["p".into()] }).0, [1, 7, 7, 7, 7, 7, 7, 7, 7, 1, 1, b'p']);
        let policy = AccountPolicy { id: [7; 8], default: 2, latest: 3, versions: [(2, (300, "t".to_owned()))].into() };
        assert_eq!(EncodedRow::of(&policy).0, [1, 7, 7, 7, 7, 7, 7, 7, 7, 2, 3, 1, 2, 0xac, 2, 1, b't']);
        assert_eq!(EncodedRow::of(&KeyExpiry { at_ms: Some(300) }).0, [1, 1, 0xac, 2]);
        let ann = Entity::new(AccountId::FIRST, EntityKind::User, "ann");
        assert_eq!(key::<Profile>(&ann.profile_row()), "profile/000000000001/user/ann");
        let entries = [Attachment::Operator("bucket:b"), Attachment::Account("a"), Attachment::Group("g"), Attachment::Inline("i")];
        for (entry, stored) in entries.into_iter().zip(["bucket:b", "account:a", "group:g", "inline:i"]) {
            assert_eq!((entry.to_string().as_str(), Attachment::parse(stored)), (stored, entry));
        }
    }
}
