//! What a takeover of another cluster's settings needs of the root group: the settings of both clusters, and writes that keep the meaning
//! of names in policies.
//!
//! Always holds: all users and roles of one takeover begin at one revision, and its policies are bound at that revision. So they favour
//! each other in whatever order they are written, and no older policy favours them.

use super::Client;
use crate::commands::{Command, Query, Reply, decoded, unexpected};
use crate::directory::binding::TrustBinding;
use crate::directory::{Directory, Edit, LoadedRow, Row, key};
use crate::rows::bucket_access::bound_text;
use crate::{AccessPart, BucketState, BucketView, Error, Identity, Root, Tags};
use access::Incarnation;
use consensus::StateMachine;
use consensus::rows::MemoryRows;
use protocol::{ClusterId, Lifecycle, wire};
use runtime::time::{Instant, now};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Buckets that are listed at a time.
const PAGE: u32 = 500;
/// The rows that hold settings. The others grow with the data.
const PREFIXES: [&[u8]; 4] = [b"bucket", b"identity/", b"level", b"named/"];
const UNFINISHED: &str = "unfinished";

/// All that operators and bucket owners have set in one cluster.
pub struct ClusterSettings {
    pub directory: Arc<Directory>,
    pub identities: Vec<Identity>,
    /// By name.
    pub buckets: BTreeMap<String, BucketSettings>,
}

/// All settings of one bucket.
pub struct BucketSettings {
    pub view: BucketView,
    pub tags: Tags,
    /// The pending one, if a change is under way.
    pub lifecycle: Lifecycle,
}

/// Collects the settings among the exported rows of a root group.
#[derive(Default)]
pub struct ExportedSettings(MemoryRows);

/// Exists from a takeover's first write to its last. A disk format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnfinishedTakeover {
    /// The revision at which its users and roles begin, and its policies are bound.
    pub since: u64,
    /// The backup, for people.
    pub source: String,
}

impl Row for UnfinishedTakeover {
    const TABLE: &'static str = "takeover";
    const ROWS_MAX: usize = 1;
}

impl ExportedSettings {
    /// Takes a row of the state machine.
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        if PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
            self.0.rows_mut().put(key, value);
        }
    }

    /// The settings, without buckets that were being created or deleted. The rows must be authentic, and of a level that this build knows.
    pub fn finish(&self, cluster: ClusterId) -> Result<ClusterSettings, Error> {
        let (mut rows, mut buckets, mut after) = (BTreeMap::new(), BTreeMap::new(), String::new());
        let (standing, index, identities) = match (self.ask(&Query::DirectoryIndex { known: None })?, self.ask(&Query::Identities)?) {
            (Reply::DirectoryIndex(standing, Some(index)), Reply::Identities(identities)) => (standing, index, identities),
            (other, _) => return Err(unexpected(&other)),
        };
        for (name, _) in index {
            if let Reply::DirectoryRows(mut found) = self.ask(&Query::DirectoryRows { keys: vec![name.clone()] })? {
                rows.extend(found.pop().flatten().map(|stored| (name, LoadedRow::new(stored))));
            }
        }
        while let Reply::Buckets(page) = self.ask(&Query::Buckets { after: after.clone(), max: PAGE })?
            && let Some(last) = page.last()
        {
            after.clone_from(&last.name);
            for bucket in page.iter().filter(|bucket| bucket.state == BucketState::Live) {
                buckets.insert(bucket.name.clone(), self.bucket(&bucket.name)?);
            }
        }
        Ok(ClusterSettings { directory: Arc::new(Directory::new(cluster.0.to_be_bytes(), standing, rows)), identities, buckets })
    }

    fn bucket(&self, name: &str) -> Result<BucketSettings, Error> {
        let (found, website, replication) = match self.ask(&Query::BucketAccess { name: name.into() })? {
            Reply::BucketAccess(found) => (found, None, None),
            Reply::BucketWithWebsite(found, website) => (found, Some(website), None),
            Reply::BucketWithReplication(found, website, replication) => (found, website, Some(*replication)),
            other => return Err(unexpected(&other)),
        };
        let (bucket, access, _) = *found;
        let view = BucketView::new(bucket, crate::BucketAccess { website, replication, ..access }, false);
        match (self.ask(&Query::BucketTags { name: name.into() })?, self.ask(&Query::BucketLifecycle { name: name.into() })?) {
            (Reply::Tags(tags), Reply::Lifecycle(rules)) => {
                Ok(BucketSettings { view, tags, lifecycle: rules.setting.unwrap_or(rules.set) })
            }
            (other, _) => Err(unexpected(&other)),
        }
    }

    fn ask(&self, query: &Query) -> Result<Reply, Error> {
        Ok(decoded(&Root.query(&self.0.rows(), &wire::encode(query)))?.1)
    }
}

impl UnfinishedTakeover {
    /// The takeover that was interrupted or still runs, if there is one.
    pub fn of(directory: &Directory) -> Option<Arc<UnfinishedTakeover>> {
        directory.get(UNFINISHED)
    }

    /// A takeover from `source` that would begin now, or go on with the unfinished one.
    pub fn next(directory: &Directory, source: String) -> UnfinishedTakeover {
        let resumed = UnfinishedTakeover::of(directory).filter(|_| directory.standing.unconfirmed);
        UnfinishedTakeover { since: resumed.map_or(directory.standing.edited + 1, |resumed| resumed.since), source }
    }

    /// Gives the new user or role in `row` its incarnation. `id` is the one that it had, if any.
    pub fn incarnate<R: Row>(&self, edit: &mut Edit, row: &str, id: Option<[u8; 8]>) {
        edit.put(&key::<R>(row), &Incarnation { since: self.since, id: id.unwrap_or_else(|| runtime::entropy::u64().to_be_bytes()) });
    }

    /// Binds the trust policy of the new role in `row`.
    pub fn bind_trust(&self, edit: &mut Edit, row: &str) {
        edit.put(row, &TrustBinding(self.since));
    }

    /// A bucket policy, bound. Its principals need not exist.
    pub fn bound_policy(&self, text: &str) -> AccessPart {
        AccessPart::Policy(Some(bound_text(self.since, text)))
    }
}

impl Directory {
    /// The names of the tables that have rows.
    pub fn tables(&self) -> BTreeSet<&str> {
        self.rows.keys().filter_map(|key| Some(key.split_once('/')?.0)).collect()
    }
}

impl Client {
    /// The present settings. Each is read linearizably, within `wait`, but not all at one moment.
    #[runtime::boxed]
    pub async fn cluster_settings(&self, wait: Duration) -> Result<ClusterSettings, Error> {
        let (mut buckets, mut after) = (BTreeMap::new(), String::new());
        loop {
            let page = self.list_buckets(&after, PAGE, now() + wait).await?;
            let Some(last) = page.last() else { break };
            after.clone_from(&last.name);
            for bucket in page {
                let (view, tags) =
                    (self.bucket_view_now(&bucket.name, now() + wait).await?, self.bucket_tags(&bucket.name, now() + wait).await?);
                let rules = self.bucket_lifecycle(&bucket.name, now() + wait).await?;
                buckets.insert(bucket.name, BucketSettings { view, tags, lifecycle: rules.setting.unwrap_or(rules.set) });
            }
        }
        Ok(ClusterSettings {
            identities: self.identities(now() + wait).await?,
            directory: self.directory_now(now() + wait).await?,
            buckets,
        })
    }

    /// Suspends all permissions until they are [confirmed](Self::confirm_permissions), and records the takeover. Safe to repeat.
    #[runtime::boxed]
    pub async fn begin_takeover(&self, takeover: &UnfinishedTakeover, deadline: Instant) -> Result<(), Error> {
        self.command(Command::SuspendPermissions, deadline).await?;
        let put = |_: &Directory, edit: &mut Edit| {
            edit.put(UNFINISHED, takeover);
            Ok(())
        };
        self.edit(deadline, put).await
    }

    /// Removes the record of an unfinished takeover, if there is one.
    #[runtime::boxed]
    pub async fn end_takeover(&self, deadline: Instant) -> Result<(), Error> {
        let remove = |directory: &Directory, edit: &mut Edit| {
            if UnfinishedTakeover::of(directory).is_some() {
                edit.remove::<UnfinishedTakeover>(UNFINISHED);
            }
            Ok(())
        };
        self.edit(deadline, remove).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{VERSION_9, VERSION_10};
    use crate::root::testing::Model;

    #[test]
    fn permissions_are_suspended_from_version_10_on_and_the_bytes_stay_as_documented() {
        let mut model = Model::at_second_level();
        for (version, is_suspended) in [(VERSION_9, false), (VERSION_10, true)] {
            model.0.set_version(version);
            assert_eq!(model.apply(Command::SuspendPermissions).result.is_ok(), is_suspended);
            assert!(matches!(model.query(Query::Standing).result, Ok(Reply::Standing(standing)) if standing.unconfirmed == is_suspended));
        }
        assert_eq!(wire::encode(&UnfinishedTakeover { since: 300, source: "b".into() }), [1, 0xac, 2, 1, b'b']);
    }
}
