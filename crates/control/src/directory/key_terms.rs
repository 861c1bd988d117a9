//! Service accounts. A *service account* is a further key of a user or of an account's root, its *parent*. Its row here may hold a policy
//! of its own. It has no copy of the parent's rights, so it loses a right at the moment that the parent does.
//!
//! Always holds: one command writes a key together with its terms, and one removes both. Terms that cannot be read deny everything.
//! A user's service accounts work only while the user has the key that is named after it.

use crate::directory::accounts::KeyOwner;
use crate::directory::{Directory, Row, key};
use access::{KeyPolicy, Kind, Policy};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The name of the inline policy that denies a [disabled user](crate::Client::switch_user) everything.
pub const SUSPENSION: &str = "disabled-by-admin-api";
/// The longest name of a service account.
pub const NAME_BYTES_MAX: usize = 64;
/// For the original and all parts together. Users make service accounts themselves, and every node holds all rows in memory.
const POLICY_BYTES_MAX: usize = 24 << 10;

/// What makes a key a service account. The row's name is the access key.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeyTerms {
    /// A label. Unlike that of an identity, it can change.
    pub name: String,
    /// `None`: the key has all of its parent's rights in S3.
    pub policy: Option<OwnPolicy>,
}

/// The policy that narrows a service account.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OwnPolicy {
    /// The document in MinIO's meaning, which clients get back. It decides nothing.
    pub original: String,
    /// Its translation into identity policies. An empty list allows nothing.
    pub parts: Vec<String>,
}

impl Row for KeyTerms {
    const TABLE: &'static str = "key-terms";
    const ROWS_MAX: usize = KeyOwner::ROWS_MAX;
}

impl KeyTerms {
    /// Fails with the rule that the name or the policy breaks.
    pub fn check(&self) -> Result<(), String> {
        if self.name.len() > NAME_BYTES_MAX || self.name.chars().any(char::is_control) {
            return Err(format!("the name of a service account has at most {NAME_BYTES_MAX} bytes, and no control characters"));
        }
        self.policy.as_ref().map_or(Ok(()), OwnPolicy::check)
    }
}

impl OwnPolicy {
    /// Fails with the reason if it is too long, or if a part is not a valid policy.
    pub fn check(&self) -> Result<(), String> {
        if self.original.len() + self.parts.iter().map(String::len).sum::<usize>() > POLICY_BYTES_MAX {
            return Err(format!("the policy of a service account and its translation have at most {POLICY_BYTES_MAX} bytes together"));
        }
        self.parts.iter().try_for_each(|text| Policy::parse(Kind::Identity, text).map(drop)).map_err(|error| error.to_string())
    }
}

impl Directory {
    /// Whether this key has terms, even if they cannot be read.
    pub fn is_service_account(&self, access_key: &str) -> bool {
        self.rows.contains_key(&key::<KeyTerms>(access_key))
    }

    /// The access keys of the service accounts of `parent`, in order.
    pub fn service_accounts_of(&self, parent: &KeyOwner) -> Vec<String> {
        let all = self.table(KeyTerms::TABLE).map(|(access_key, _)| access_key);
        all.filter(|access_key| self.get::<KeyOwner>(access_key).as_deref() == Some(parent)).map(str::to_owned).collect()
    }

    /// Whether `parent` is a root, or a user that has the key of its own name.
    pub fn can_have_service_accounts(&self, parent: &KeyOwner) -> bool {
        parent.user.as_ref().is_none_or(|name| self.get::<KeyOwner>(name).as_deref() == Some(parent) && !self.is_service_account(name))
    }

    /// `None` unless this key of `owner` is a service account.
    pub(crate) fn key_policy(&self, access_key: &str, owner: &KeyOwner) -> Option<KeyPolicy> {
        let row = self.rows.get(&key::<KeyTerms>(access_key))?;
        if !self.can_have_service_accounts(owner) {
            return Some(KeyPolicy::Own(vec![Arc::new(Policy::deny_all().named("of a service account whose parent's key is gone"))]));
        }
        let Some(terms) = row.decode::<KeyTerms>() else { return Some(KeyPolicy::Own(vec![Arc::new(Policy::deny_all())])) };
        let Some(policy) = &terms.policy else { return Some(KeyPolicy::Inherited) };
        let compile = |text: &String| Policy::parse(Kind::Identity, text).unwrap_or_else(|_| Policy::deny_all()).named("of the key");
        Some(KeyPolicy::Own(policy.parts.iter().map(compile).map(Arc::new).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::accounts::User;
    use crate::directory::{ClusterStanding, EncodedRow, LoadedRow, StoredRow};
    use access::{AccountId, Action, Ask, Facts, GivenValues, Resource};

    const ACTIONS: [Action; 3] = [Action::GetObject, Action::PutObject, Action::PutBucketPolicy];
    /// Ready-made policies, with which of [`ACTIONS`] each allows.
    const POLICIES: [(&str, [bool; 3]); 3] =
        [("read-only", [true, false, false]), ("read-write", [true, true, false]), ("full", [true; 3])];

    /// What the service account `svc` of a user with these policies, or of the root, may do.
    fn allowed(policies: Option<Vec<String>>, has_parent_key: bool, terms: EncodedRow) -> [bool; 3] {
        let owner = KeyOwner { account: AccountId::FIRST, user: policies.as_ref().map(|_| "ann".to_owned()) };
        let mut rows = vec![(key::<KeyOwner>("svc"), EncodedRow::of(&owner)), (key::<KeyTerms>("svc"), terms)];
        rows.extend(has_parent_key.then(|| (key::<KeyOwner>("ann"), EncodedRow::of(&owner))));
        rows.extend(owner.user_row().zip(policies).map(|(row, policies)| (key::<User>(&row), EncodedRow::of(&User { policies }))));
        let rows = rows.into_iter().map(|(name, value)| (name, LoadedRow::new(StoredRow { revision: 1, value })));
        let caller = Directory::new([0; 16], ClusterStanding::default(), rows.collect()).caller("svc").unwrap();
        assert!(caller.is_service_account());
        let values = GivenValues::default();
        ACTIONS.map(|action| {
            let ask = Ask { action, resource: Resource::Object("bucket", "key"), values: &values };
            access::decide(&caller, &ask, &Facts::default()).allowed
        })
    }

    fn limited_to(parts: Vec<String>) -> KeyTerms {
        KeyTerms { name: String::new(), policy: Some(OwnPolicy { original: String::new(), parts }) }
    }

    #[test]
    fn a_service_account_may_do_exactly_what_both_its_parent_and_its_own_policy_allow() {
        fn holds(parent: Option<(u8, u8)>, own: Option<(u8, u8)>, own_denies_reads: bool) -> bool {
            // Up to two policies each.
            let pick = |(one, other): (u8, u8)| Vec::from_iter([one, other].into_iter().filter_map(|n| POLICIES.get(usize::from(n % 5))));
            let allows = |drawn: Option<(u8, u8)>, nth: usize| drawn.is_none_or(|drawn| pick(drawn).iter().any(|policy| policy.1[nth]));
            let denial = r#"{"Statement":[{"Effect":"Deny","Action":"s3:GetObject","Resource":"*"}]}"#;
            let terms = own.map_or_else(KeyTerms::default, |own| {
                let parts = pick(own).into_iter().map(|policy| access::ready_made(policy.0).unwrap());
                limited_to(parts.chain(own_denies_reads.then(|| denial.to_owned())).collect())
            });
            let policies = parent.map(|parent| pick(parent).iter().map(|policy| policy.0.to_owned()).collect());
            let expected = [0, 1, 2].map(|nth| allows(parent, nth) && allows(own, nth) && !(nth == 0 && own.is_some() && own_denies_reads));
            allowed(policies, true, EncodedRow::of(&terms)) == expected
        }
        quickcheck::QuickCheck::new().tests(500).quickcheck(holds as fn(Option<(u8, u8)>, Option<(u8, u8)>, bool) -> bool);
    }

    #[test]
    fn unreadable_terms_and_a_missing_parent_key_deny_everything() {
        let full = || Some(vec!["full".to_owned()]);
        let broken_part = limited_to(vec![access::ready_made("full").unwrap(), "{".to_owned()]);
        assert_eq!(allowed(full(), true, EncodedRow::of(&KeyTerms::default())), [true; 3]);
        assert_eq!(allowed(full(), false, EncodedRow::of(&KeyTerms::default())), [false; 3]);
        for terms in [EncodedRow(vec![200]), EncodedRow::of(&broken_part)] {
            assert_eq!([allowed(full(), true, terms.clone()), allowed(None, false, terms)], [[false; 3]; 2]);
        }
        assert!(broken_part.check().is_err());
    }

    #[test]
    fn the_bytes_of_the_row_stay_as_documented() {
        let terms = KeyTerms { name: "n".into(), policy: Some(OwnPolicy { original: "o".into(), parts: vec!["p".into()] }) };
        assert_eq!(EncodedRow::of(&terms).0, [1, 1, b'n', 1, 1, b'o', 1, 1, b'p']);
        assert_eq!(EncodedRow::of(&KeyTerms::default()).0, [1, 0, 0]);
    }
}
