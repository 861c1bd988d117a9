//! The answers that a command's `--json` and a route of the admin API both give. Either may add keys of its own beside these.
//!
//! Always holds: a key is never removed or renamed, nor does its type change. What is unknown is null, not absent.
//! Times are milliseconds since 1970. An `account` is an account's number, as text.

use crate::operator::{GroupStatus, IssuedKeys, KeyRights, ListedAccount, ListedProvider, ListedRole, ListedTarget, ListedUser, MapChange};
use access::{PublicAccessBlock, Resource};
use consensus::ReplicaPlace;
use control::directory::key_terms::KeyTerms;
use control::{Directory, Identity, KeyDescription, LastUses, MapNode, RingKey};
use protocol::{GroupId, NodeId, ReplicaId};
use serde::Serialize;

/// An account and its settings.
#[derive(Clone, Debug, Serialize)]
pub struct AccountRow {
    pub account: String,
    pub name: String,
    pub email: Option<String>,
    pub canonical_id: String,
    /// The object ownership of new buckets, by S3's name.
    pub new_buckets: &'static str,
    /// Whether any of the four blocks is set.
    pub block_public_access: bool,
    /// The number of its access keys.
    pub keys: usize,
}

impl From<&ListedAccount> for AccountRow {
    fn from(ListedAccount { account, canonical_id, keys }: &ListedAccount) -> AccountRow {
        AccountRow {
            account: account.id.to_string(),
            name: account.name.clone(),
            email: account.email.clone(),
            canonical_id: canonical_id.to_string(),
            new_buckets: account.new_buckets.name(),
            block_public_access: account.block != PublicAccessBlock::default(),
            keys: keys.len(),
        }
    }
}

/// A user, with the names of its policies and its access keys.
#[derive(Clone, Debug, Serialize)]
pub struct UserRow {
    pub account: String,
    pub name: String,
    pub id: String,
    pub policies: Vec<String>,
    pub keys: Vec<String>,
}

impl From<ListedUser> for UserRow {
    fn from(ListedUser { rights: KeyRights { owner, policies }, id, keys }: ListedUser) -> UserRow {
        UserRow { account: owner.account.to_string(), name: owner.user.unwrap_or_default(), id, policies, keys }
    }
}

/// An access key and its owner, without the secret key.
#[derive(Clone, Debug, Serialize)]
pub struct AccessKeyRow {
    pub access_key: String,
    pub name: String,
    pub enabled: bool,
    /// 0 for a key that was made with the cluster.
    pub created_ms: u64,
    /// 0 for an imported key. Otherwise one more than its rotations.
    pub generation: u64,
    /// `None` below level 2, where keys have no owners.
    pub account: Option<String>,
    /// `None` for a root key.
    pub user: Option<String>,
    pub policies: Vec<String>,
    /// When it stops working, if its account has set that. Filled in by [`AccessKeyRow::with_details`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    /// What the key is for, or empty. This and the following are filled in by [`AccessKeyRow::with_details`].
    pub description: String,
    /// When it last signed a request. `None` if no use is recorded.
    pub last_used_ms: Option<u64>,
    /// The API of that request: `s3`, `iam` or `sts`.
    pub last_used_service: Option<&'static str>,
    /// False if a later use may be missing, because a node did not answer or the cluster is below level 10.
    pub last_use_known: bool,
    /// Set for a service account, whose parent is `user` or the root: `limited` if it has a policy of its own, otherwise `inherited`.
    pub service_account: Option<&'static str>,
}

impl AccessKeyRow {
    /// The same, with its expiry, description and last use. `uses` is `None` below level 10.
    pub fn with_details(self, directory: &Directory, uses: Option<&LastUses>) -> AccessKeyRow {
        let used = uses.and_then(|uses| uses.by_key.get(&self.access_key));
        let terms = directory.get::<KeyTerms>(&self.access_key);
        let kind = if terms.as_ref().is_some_and(|terms| terms.policy.is_none()) { "inherited" } else { "limited" };
        AccessKeyRow {
            name: terms.map_or_else(|| self.name.clone(), |terms| terms.name.clone()),
            service_account: directory.is_service_account(&self.access_key).then_some(kind),
            description: KeyDescription::of(directory, &self.access_key).text().to_owned(),
            last_used_ms: used.map(|used| used.at_ms),
            last_used_service: used.map(|used| used.api.name()),
            last_use_known: uses.is_some_and(|uses| uses.silent_nodes.is_empty()),
            expires_ms: directory.key_expiry(&self.access_key).at_ms,
            ..self
        }
    }

    /// `rights` are those that its account lists for it.
    pub fn new(identity: Identity, rights: Option<&KeyRights>) -> AccessKeyRow {
        AccessKeyRow {
            access_key: identity.access_key,
            name: identity.name,
            enabled: identity.enabled,
            created_ms: identity.created_ms,
            generation: identity.generation,
            account: rights.map(|rights| rights.owner.account.to_string()),
            user: rights.and_then(|rights| rights.owner.user.clone()),
            policies: rights.map(|rights| rights.policies.clone()).unwrap_or_default(),
            expires_ms: None,
            description: String::new(),
            last_used_ms: None,
            last_used_service: None,
            last_use_known: false,
            service_account: None,
        }
    }
}

/// A new or rotated key pair. It is not `Debug`, so that no log shows the secret key.
#[derive(Serialize)]
pub struct KeyPair {
    pub access_key: String,
    pub secret_key: String,
}

impl From<&IssuedKeys> for KeyPair {
    fn from(issued: &IssuedKeys) -> KeyPair {
        KeyPair { access_key: issued.identity.access_key.clone(), secret_key: issued.secret_key.clone() }
    }
}

/// A stored policy, without its document.
#[derive(Clone, Debug, Serialize)]
pub struct PolicyRow {
    pub name: String,
}

impl From<String> for PolicyRow {
    fn from(name: String) -> PolicyRow {
        PolicyRow { name }
    }
}

/// A role, with its trust policy and the names of its other policies.
#[derive(Clone, Debug, Serialize)]
pub struct RoleRow {
    pub arn: String,
    pub account: String,
    pub name: String,
    /// As `role get` shows it, so that putting it back does not trust the namesake of a removed user.
    pub trust: String,
    pub policies: Vec<String>,
    pub duration_s_max: u32,
    /// For people: why the trust policy admits strangers.
    pub warning: Option<String>,
}

impl RoleRow {
    /// `None` if the ARN is not that of a role.
    pub fn new(ListedRole { arn, role }: &ListedRole, directory: &Directory) -> Option<RoleRow> {
        let Resource::Role(account, name) = Resource::parse(arn)? else { return None };
        Some(RoleRow {
            arn: arn.clone(),
            account: account.to_string(),
            name: name.to_owned(),
            trust: directory.shown_policy(&role.trust, directory.trust_bound(account, name)),
            policies: role.policies.clone(),
            duration_s_max: role.duration_s_max,
            warning: role.open_trust().map(|open| open.to_string()),
        })
    }
}

/// An OpenID Connect provider.
#[derive(Clone, Debug, Serialize)]
pub struct ProviderRow {
    pub arn: String,
    pub issuer: String,
    pub audiences: Vec<String>,
}

impl From<&ListedProvider> for ProviderRow {
    fn from(ListedProvider { arn, provider }: &ListedProvider) -> ProviderRow {
        ProviderRow { arn: arn.clone(), issuer: provider.issuer.clone(), audiences: provider.audiences.clone() }
    }
}

/// A webhook. Only the host of its URL is shown, because the rest may be a secret.
#[derive(Clone, Debug, Serialize)]
pub struct WebhookRow {
    pub arn: String,
    pub host: String,
}

impl From<ListedTarget> for WebhookRow {
    fn from(ListedTarget { arn, host }: ListedTarget) -> WebhookRow {
        WebhookRow { arn, host }
    }
}

/// A key of server-side encryption.
#[derive(Clone, Debug, Serialize)]
pub struct EncryptionKeyRow {
    pub name: String,
    pub rotations: u64,
    /// When its present generation began.
    pub since_ms: u64,
    /// The key of the Transit engine that wraps that generation. `None`: the store secret does.
    pub transit_key: Option<String>,
}

impl EncryptionKeyRow {
    /// From an entry of the [key ring](crate::operator::KeyRing).
    pub fn new(name: String, key: &RingKey) -> EncryptionKeyRow {
        EncryptionKeyRow {
            name,
            rotations: key.rotations,
            since_ms: key.since_ms,
            transit_key: key.current.transit_key().map(str::to_owned),
        }
    }
}

/// A node and its drives. The route has their numbers, and the command describes each.
#[derive(Clone, Debug, Serialize)]
pub struct NodeRow<Drive> {
    pub node: NodeId,
    pub zone: String,
    pub rack: String,
    /// `None`: as the nodes' files say.
    pub address: Option<String>,
    pub drives: Vec<Drive>,
}

impl<Drive> NodeRow<Drive> {
    /// From a row of the map.
    pub fn new(node: &MapNode, drives: Vec<Drive>) -> NodeRow<Drive> {
        NodeRow { node: node.id, zone: node.zone.clone(), rack: node.rack.clone(), address: node.address.clone(), drives }
    }
}

/// A metadata group and its voters.
#[derive(Clone, Debug, Serialize)]
pub struct GroupRow {
    pub group: GroupId,
    pub voters: Vec<ReplicaPlace>,
    /// `None` if the group has no leader, or did not answer.
    pub leader: Option<ReplicaId>,
}

impl From<GroupStatus> for GroupRow {
    fn from(GroupStatus { row, view }: GroupStatus) -> GroupRow {
        GroupRow { group: row.group, voters: row.voters, leader: view.and_then(|view| view.leader) }
    }
}

/// What beginning or cancelling a drain does.
#[derive(Clone, Debug, Serialize)]
pub struct DrainEffect {
    /// False if the map was as asked for already.
    pub changed: bool,
    /// Shard bytes on the drives that stop taking shards.
    pub moving_bytes: u64,
}

impl From<&MapChange> for DrainEffect {
    fn from(change: &MapChange) -> DrainEffect {
        DrainEffect { changed: change.before != change.after, moving_bytes: change.moving_bytes }
    }
}
