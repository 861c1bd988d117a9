//! The client behind the operator's commands. It connects like a node, under an id that no node has, and stores nothing.
//!
//! Always holds: its methods take and return values. They print nothing and read no configuration file, so any front end can call them.
//! Every gateway applies a change of identities or permissions within [`control::IDENTITY_AGE_MAX`].

mod accounts;
mod acknowledging;
mod activity;
mod backups;
mod bucket_settings;
mod buckets;
mod classes;
mod confirmation;
mod contact;
mod error;
mod groups;
mod identities;
mod imported_keys;
mod keys;
mod locks;
mod logins;
mod partitions;
mod policies;
mod prefix_usage;
mod providers;
mod question;
mod recoveries;
mod remotes;
mod removal;
mod replication;
mod reshaping;
mod restoring;
mod roles;
mod root_key;
mod scrubs;
mod service_accounts;
mod set_aside;
mod settings;
mod sign_ons;
mod targets;
mod tenants;
mod tokens;
mod transit;
mod undecryptable;
mod users;

pub use accounts::{AccountChange, KeyRights, ListedAccount};
pub use bucket_settings::SettingsGateway;
pub use buckets::BucketSummary;
pub use classes::{ClassChange, ClassRequest, ListedClass};
pub use confirmation::{BucketPermissions, UnconfirmedPermissions};
pub use error::Error;
pub use groups::{ClusterStatus, GroupStatus};
pub use identities::{IdentityList, IssuedKeys, RequestedOwner};
pub use imported_keys::ExistingKeys;
pub use keys::{KeyRing, RetirementWalk};
pub use locks::EndingLocks;
pub use logins::ListedLogin;
pub use partitions::SplitStep;
pub use prefix_usage::{FolderUsage, PrefixUsage, VersionCounts};
pub use providers::{ListedProvider, ProviderKeys};
pub use question::bucket_facts;
pub use question::{AccessAnswer, AccessQuestion, SigningIdentity};
pub use remotes::{ListedRemote, RemoteOptionsChange, RemoteOwner, RemoteSettings};
pub use removal::{Remainder, Removal};
pub use replication::FailedVersion;
pub use reshaping::{Hardware, MapChange};
pub use roles::ListedRole;
pub use scrubs::DriveScrub;
pub use service_accounts::{ListedServiceAccount, NewServiceAccount, OWN_SERVICE_ACCOUNTS_MAX, ServiceAccountChange};
pub use set_aside::SetAsideObjects;
pub use settings::{SettingsChange, ShownSetting};
pub use sign_ons::{ListedSignOn, SignOnSettings};
pub use targets::{ListedAuditTarget, ListedTarget, TargetQueue};
pub use tenants::QuotaTarget;
pub use users::ListedUser;

use ::keys::secret_keys::SecretKeys;
use control::{Bootstrap, Bucket};
use node_health::overview::{ClusterView, Overview};
use node_local::discovery::{Contacts, connect_rpc};
use node_local::secrets::Secrets;
use protocol::{ClusterMap, GroupId};
use runtime::rpc::Rpc;
use runtime::task::Task;
use runtime::time::{Instant, now};
use std::time::Duration;

/// Buckets that are fetched at a time.
const BUCKET_PAGE: u32 = 500;

/// A connection to a running cluster.
pub struct Operator {
    map: ClusterMap,
    groups: consensus::Client,
    control: control::Client,
    secret_keys: SecretKeys,
    founded: Bootstrap,
    view: ClusterView,
    /// Learns of nodes that join or move.
    _following: Option<Task<()>>,
}

impl Operator {
    /// Connects with the bootstrap record that a node returns by `deadline`, or else with `configured`.
    #[runtime::boxed]
    pub async fn find(configured: &Bootstrap, secrets: Secrets, deadline: Instant) -> Operator {
        Operator::find_at(Contacts::of(configured, secrets), deadline).await
    }

    /// Connects to the nodes that `bootstrap` lists, and no others. For a cluster that may have grown, use [`Operator::at`].
    pub fn new(bootstrap: &Bootstrap, secrets: Secrets) -> Operator {
        Operator::over(connect_rpc(&bootstrap.map, &secrets), bootstrap, bootstrap.map.clone(), &secrets)
    }

    fn over(rpc: Rpc, bootstrap: &Bootstrap, map: ClusterMap, secrets: &Secrets) -> Operator {
        let secret_keys = SecretKeys::new(&secrets.store, map.cluster);
        let groups = consensus::Client::new(rpc.clone(), node_local::raft_groups::groups(bootstrap));
        let control = control::Client::new(rpc.clone(), groups.clone());
        let partitions = bootstrap.partitions.clone();
        let view = ClusterView { map: map.clone(), partitions, rpc, control: control.clone(), groups: groups.clone() };
        Operator { map, groups, control, secret_keys, founded: bootstrap.clone(), view, _following: None }
    }

    /// The bootstrap record, or the cluster file's values if no node answered.
    pub fn founded(&self) -> &Bootstrap {
        &self.founded
    }

    /// The client of the root group.
    pub fn control(&self) -> &control::Client {
        &self.control
    }

    /// A client of the partitions, under a new writer id.
    pub(crate) async fn metadata_writer(&self, deadline: Instant) -> Result<metadata::Client, control::Error> {
        Ok(metadata::Client::new(self.groups.clone(), self.control.open_writer(deadline).await?))
    }

    /// What derives keys from the store secret.
    pub fn secret_keys(&self) -> &SecretKeys {
        &self.secret_keys
    }

    /// Whether the cluster is well.
    pub async fn overview(&self, deadline: Instant) -> Overview {
        // The table only shortens the way to the children, and without a quorum it must not use up the time.
        futures::join!(self.learn_groups(deadline), self.view.overview(deadline)).1
    }

    pub(crate) fn rpc(&self) -> &Rpc {
        &self.view.rpc
    }

    /// See [`ClusterView::brief_overview`].
    #[runtime::boxed]
    pub async fn brief_overview(&self, stopping: &[protocol::NodeId], deadline: Instant) -> Overview {
        futures::join!(self.learn_groups(deadline), self.view.brief_overview(stopping, deadline)).1
    }

    /// See [`ClusterView::size_partitions`].
    #[runtime::boxed]
    pub async fn size_partitions(&self, overview: &mut Overview, deadline: Instant) {
        self.view.size_partitions(overview, deadline).await;
    }

    /// See [`ClusterView::count_objects`].
    #[runtime::boxed]
    pub async fn count_objects(&self, overview: &mut Overview, deadline: Instant) {
        self.view.count_objects(overview, deadline).await;
    }

    /// Fetches the bootstrap record from the root group.
    #[runtime::boxed]
    pub async fn founding(&self, deadline: Instant) -> Result<Bootstrap, control::Error> {
        self.control.founding(deadline).await
    }

    /// Whether a partition has deleted blobs that await garbage collection.
    pub async fn has_garbage(&self, partition: GroupId, deadline: Instant) -> Result<bool, String> {
        let queued = metadata::Walks::new(self.groups.clone()).garbage(partition, None, 1, deadline).await;
        queued.map(|queued| !queued.is_empty()).map_err(|error| error.to_string())
    }

    /// All buckets, by name. They are fetched in pages, each of which may take `page_wait`.
    #[runtime::boxed]
    pub async fn buckets(&self, page_wait: Duration) -> Result<Vec<Bucket>, control::Error> {
        let mut buckets: Vec<Bucket> = Vec::new();
        loop {
            let after = buckets.last().map_or("", |last| &last.name);
            let page = self.control.list_buckets(after, runtime::shrinkable("bucket-page", BUCKET_PAGE, 2), now() + page_wait).await?;
            if page.is_empty() {
                return Ok(buckets);
            }
            buckets.extend(page);
        }
    }
}
