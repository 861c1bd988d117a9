//! [`Model`]: who may do what after a sequence of changes. It follows `docs/operating/mc-admin.md`, and shares no code with the store.

use jepsen_like::s3::Credentials;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use std::collections::{BTreeMap, BTreeSet};

/// A set of the bits [`READ`], [`WRITE`] and [`LIST`].
pub(super) type Rights = u8;
pub(super) const READ: Rights = 1;
pub(super) const WRITE: Rights = 2;
pub(super) const LIST: Rights = 4;
pub(super) const ALL: Rights = READ | WRITE | LIST;

/// Names are few, so that they are often taken, and often return after a removal.
pub(super) const USERS: [&str; 2] = ["ann", "bob"];
pub(super) const ACCOUNTS: [&str; 4] = ["svc-a", "svc-b", "svc-c", "svc-d"];
pub(super) const POLICIES: [&str; 2] = ["first", "second"];
/// The only group holds this policy throughout.
pub(super) const GROUP_POLICY: &str = POLICIES[1];

/// How a change reaches the store.
#[derive(Clone, Debug)]
pub(super) enum Sender {
    /// The admin API, under the root key.
    Root,
    /// The admin API, under any other pair.
    Key(Credentials),
    /// IAM for a membership, and the operator's command for an attachment, a key's status or the removal of a user.
    Native,
}

#[derive(Clone, Debug)]
pub(super) enum Change {
    PutPolicy {
        name: &'static str,
        rights: Rights,
    },
    PutUser {
        name: &'static str,
        secret: String,
        enabled: bool,
    },
    SwitchUser {
        name: &'static str,
        enabled: bool,
    },
    /// Only the operator has this one. It leaves the user itself enabled or disabled.
    SwitchKey {
        name: &'static str,
        enabled: bool,
    },
    RemoveUser {
        name: &'static str,
    },
    Attach {
        name: &'static str,
        policy: &'static str,
        attached: bool,
    },
    Join {
        name: &'static str,
        is_member: bool,
    },
    /// Without a `parent` it is the root's.
    AddAccount {
        key: &'static str,
        parent: Option<&'static str>,
        secret: String,
        policy: Option<Rights>,
    },
    UpdateAccount {
        key: &'static str,
        update: AccountUpdate,
    },
    RemoveAccount {
        key: &'static str,
    },
}

/// Each states one field, so all others must stay.
#[derive(Clone, Debug)]
pub(super) enum AccountUpdate {
    Name,
    Secret(String),
    Status(bool),
    Policy(Option<Rights>),
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Model {
    policies: BTreeMap<&'static str, Rights>,
    users: BTreeMap<&'static str, ModelUser>,
    accounts: BTreeMap<&'static str, ModelAccount>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct ModelUser {
    secret: String,
    is_enabled: bool,
    has_enabled_key: bool,
    is_member: bool,
    policies: BTreeSet<&'static str>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct ModelAccount {
    parent: Option<&'static str>,
    secret: String,
    is_enabled: bool,
    policy: Option<Rights>,
}

impl Model {
    /// The state after `change`. `None` if the store must refuse it.
    pub(super) fn after(&self, sender: &Sender, change: &Change) -> Option<Model> {
        if let Sender::Key(pair) = sender {
            let (name, user) = self.signing_user(pair)?;
            let is_own = match change {
                Change::AddAccount { parent, .. } => *parent == Some(name) && (user.is_member || !user.policies.is_empty()),
                Change::RemoveAccount { key } => self.accounts.get(key)?.parent == Some(name),
                _ => false,
            };
            if !is_own {
                return None;
            }
        }
        let mut next = self.clone();
        match change.clone() {
            Change::PutPolicy { name, rights } => {
                next.policies.insert(name, rights);
            }
            Change::PutUser { name, .. } if self.accounts.contains_key(name) => return None,
            Change::PutUser { name, secret, enabled } => {
                let user = next.users.entry(name).or_default();
                user.secret = secret;
                user.switch(enabled);
            }
            Change::SwitchUser { name, enabled } => next.users.get_mut(name)?.switch(enabled),
            Change::SwitchKey { name, enabled } => next.users.get_mut(name)?.has_enabled_key = enabled,
            Change::RemoveUser { name } => {
                next.users.remove(name)?;
                next.accounts.retain(|_, account| account.parent != Some(name));
            }
            Change::Attach { name, policy, attached } => {
                let user = next.users.get_mut(name).filter(|user| user.is_enabled || matches!(sender, Sender::Native))?;
                user.policies.retain(|held| *held != policy);
                user.policies.extend(attached.then_some(policy));
            }
            Change::Join { name, is_member } => next.users.get_mut(name)?.is_member = is_member,
            Change::AddAccount { key, parent, secret, policy } => {
                let has_parent = parent.is_none_or(|name| self.users.get(name).is_some_and(ModelUser::works));
                if !has_parent || self.accounts.contains_key(key) {
                    return None;
                }
                next.accounts.insert(key, ModelAccount { parent, secret, is_enabled: true, policy });
            }
            Change::UpdateAccount { key, update } => {
                let account = next.accounts.get_mut(key)?;
                match update {
                    AccountUpdate::Name => {}
                    AccountUpdate::Secret(secret) => account.secret = secret,
                    AccountUpdate::Status(enabled) => account.is_enabled = enabled,
                    AccountUpdate::Policy(policy) => account.policy = policy,
                }
            }
            Change::RemoveAccount { key } => {
                next.accounts.remove(key)?;
            }
        }
        Some(next)
    }

    /// What a request that is signed with `pair` may do.
    pub(super) fn rights(&self, pair: &Credentials) -> Rights {
        match self.accounts.get(pair.access_key.as_str()) {
            Some(account) if account.is_enabled && account.secret == pair.secret_key => {
                let of_parent = account.parent.map_or(ALL, |name| self.rights_of(&self.users[name]));
                of_parent & account.policy.unwrap_or(ALL)
            }
            Some(_) => 0,
            None => self.signing_user(pair).map_or(0, |(_, user)| self.rights_of(user)),
        }
    }

    /// The present pairs of all users and service accounts.
    pub(super) fn pairs(&self) -> Vec<Credentials> {
        let of_users = self.users.iter().map(|(name, user)| Credentials::new(*name, user.secret.clone()));
        of_users.chain(self.account_pairs()).collect()
    }

    pub(super) fn account_pairs(&self) -> Vec<Credentials> {
        self.accounts.iter().map(|(key, account)| Credentials::new(*key, account.secret.clone())).collect()
    }

    /// The service accounts of the user that signs with `pair`. `None` unless that is a user which works.
    pub(super) fn own_accounts(&self, pair: &Credentials) -> Option<BTreeSet<String>> {
        let (name, _) = self.signing_user(pair)?;
        Some(self.accounts.iter().filter(|(_, account)| account.parent == Some(name)).map(|(key, _)| (*key).to_owned()).collect())
    }

    /// Draws the next change. Many are such that the store must refuse them. `secret` has not been used yet.
    pub(super) fn draw(&self, secret: String, random: &mut ChaCha12Rng) -> (Sender, Change) {
        let name = one(&USERS, random);
        let key = one(&ACCOUNTS, random);
        let policy = one(&POLICIES, random);
        let rights = random.random_range(1..=ALL);
        let own_policy = random.random_ratio(2, 3).then_some(rights);
        // Most changes give, or soon there would be nothing left to take.
        let gives = random.random_ratio(2, 3);
        let change = match random.random_range(0..20) {
            0 | 1 => Change::PutPolicy { name: policy, rights },
            2 if self.accounts.contains_key(key) => Change::PutUser { name: key, secret, enabled: true },
            2..=4 => Change::PutUser { name, secret, enabled: gives },
            5 => Change::SwitchUser { name, enabled: gives },
            6 => return (Sender::Native, Change::SwitchKey { name, enabled: gives }),
            7 => Change::RemoveUser { name },
            8..=10 => Change::Attach { name, policy, attached: gives },
            11 => Change::Join { name, is_member: gives },
            12..=15 => Change::AddAccount { key, parent: random.random_ratio(4, 5).then_some(name), secret, policy: own_policy },
            16..=18 => {
                let updates =
                    [AccountUpdate::Name, AccountUpdate::Secret(secret), AccountUpdate::Status(gives), AccountUpdate::Policy(own_policy)];
                Change::UpdateAccount { key, update: one(&updates, random) }
            }
            _ => Change::RemoveAccount { key },
        };
        let pairs = self.pairs();
        let sender = match (random.random_range(0..8), &change) {
            (0, _) if !pairs.is_empty() => Sender::Key(one(&pairs, random)),
            (1..=3, Change::AddAccount { .. } | Change::RemoveAccount { .. }) => self.sender(name),
            (1..=3, Change::RemoveUser { .. } | Change::Attach { .. } | Change::Join { .. }) => Sender::Native,
            _ => Sender::Root,
        };
        (sender, change)
    }

    /// The user `name`, or the root if there is no such user.
    pub(super) fn sender(&self, name: &str) -> Sender {
        self.users.get(name).map_or(Sender::Root, |user| Sender::Key(Credentials::new(name, user.secret.clone())))
    }

    fn signing_user(&self, pair: &Credentials) -> Option<(&'static str, &ModelUser)> {
        let (name, user) = self.users.get_key_value(pair.access_key.as_str())?;
        (user.works() && user.secret == pair.secret_key).then_some((*name, user))
    }

    fn rights_of(&self, user: &ModelUser) -> Rights {
        let held = user.policies.iter().copied().chain(user.is_member.then_some(GROUP_POLICY));
        if user.works() { held.fold(0, |rights, name| rights | self.policies[name]) } else { 0 }
    }
}

impl ModelUser {
    fn switch(&mut self, enabled: bool) {
        self.is_enabled = enabled;
        self.has_enabled_key = enabled;
    }

    fn works(&self) -> bool {
        self.is_enabled && self.has_enabled_key
    }
}

fn one<T: Clone>(choices: &[T], random: &mut ChaCha12Rng) -> T {
    choices.choose(random).expect("there are some").clone()
}
