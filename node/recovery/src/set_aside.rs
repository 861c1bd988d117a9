//! Tells an operator's command what the replicas hold that a running node has *set aside*: it keeps their files, and never runs them.
//!
//! A group that goes on without a replica, after a restore, a failover or a divergence, lacks that replica's last writes. Small objects
//! leave no orphan blob, so only the replica's rows show them. The lost writes are its newest ones, so a node sends only those.
//!
//! Always holds: the rows are read as `export --replica` reads them, and nothing on the drive changes.

use crate::messages::SET_ASIDE;
use consensus::inspect::LogView;
use consensus::stopped_rows::StoppedReplica;
use consensus::{ReplicaPlace, ReplicaStatus};
use metadata::contents::{self, StoredVersion, VersionPage};
use node_local::map_follower::MapFollower;
use node_local::notes::fence_note::LAST_RESTORE;
use node_local::raft_groups::machine;
use protocol::{BucketId, GroupId, NodeId, ROOT, ReplicaId, Version, wire};
use runtime::disk;
use runtime::rpc::{Class, Reply, Request, Rpc};
use runtime::time::{Instant, now};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

/// Most versions of a reply. With the longest keys, they take under 3 MiB.
const VERSIONS_MAX: usize = 2000;
/// A row key behind all versions.
const END: &[u8] = &[metadata::keys::OBJECTS + 1];

/// A request's body. Variants are only appended, and the order of all fields in this file is a wire format.
#[derive(Serialize, Deserialize)]
enum Question {
    Replicas,
    NewestVersions(GroupId, ReplicaId),
}

/// A partition's replica that is set aside.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct KeptReplica {
    pub group: GroupId,
    pub place: ReplicaPlace,
    /// Its commit index.
    pub committed: u64,
    /// The recovery number of the last restore or failover in which its drive took part, or 0.
    pub last_restore: u64,
}

/// An object version in such a replica. Later writes are greater.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct KeptVersion {
    revision: u64,
    pub bucket: BucketId,
    /// `None` if the partition was never told.
    pub bucket_name: Option<String>,
    pub key: String,
    /// It was written without versioning.
    pub is_null: bool,
    pub etag: String,
    /// In milliseconds since 1970.
    pub modified_ms: u64,
}

/// The last object versions that were written to a replica.
#[derive(Default, Debug, Serialize, Deserialize)]
pub struct NewestVersions {
    pub versions: BTreeSet<KeptVersion>,
    /// The replica also has earlier ones.
    pub is_truncated: bool,
}

/// The replicas that `node` has set aside on its open drives. The error is for the operator.
pub async fn fetch_replicas(rpc: &Rpc, node: NodeId, deadline: Instant) -> Result<Vec<KeptReplica>, String> {
    call(rpc, node, &Question::Replicas, deadline).await
}

/// Has the node of such a replica read all its versions. The error is for the operator.
pub async fn fetch_newest_versions(rpc: &Rpc, group: GroupId, place: ReplicaPlace, deadline: Instant) -> Result<NewestVersions, String> {
    call(rpc, place.node, &Question::NewestVersions(group, place.replica), deadline).await
}

async fn call<T: DeserializeOwned>(rpc: &Rpc, node: NodeId, question: &Question, deadline: Instant) -> Result<T, String> {
    // An older release takes any meta for a call about its lease. It answers an empty one with an empty reply.
    let reply = rpc.call(node, Class::Bulk, SET_ASIDE, 0, bytes::Bytes::new(), vec![wire::encode(question).into()], deadline).await;
    let reply = reply.map_err(|error| error.to_string())?;
    wire::decode::<Result<T, String>>(&reply.body).map_err(|_| format!("node {node} is stopping, or runs an older release"))?
}

pub(crate) async fn answer(follower: Weak<MapFollower>, request: Request) -> Reply {
    let Some(follower) = follower.upgrade() else { return Reply::default() };
    let body = match wire::decode(&request.body) {
        Ok(Question::Replicas) => wire::encode(&list(&follower).await),
        Ok(Question::NewestVersions(group, replica)) => wire::encode(&read_newest(follower, group, replica, request.deadline).await),
        Err(_) => return Reply::default(),
    };
    Reply { body: vec![body.into()], ..Reply::default() }
}

fn statuses(follower: &MapFollower) -> Result<Vec<ReplicaStatus>, String> {
    let mut all = follower.host.upgrade().ok_or("the node is stopping")?.status();
    all.retain(|status| status.group != ROOT && status.members.is_none() && status.to_be_replaced);
    Ok(all)
}

async fn list(follower: &MapFollower) -> Result<Vec<KeptReplica>, String> {
    let disks = follower.drive_table.open_disks();
    let mut kept = Vec::new();
    for ReplicaStatus { group, replica, drive, committed, .. } in statuses(follower)? {
        let Some(disk) = disks.get(&drive) else { continue };
        let last_restore = LAST_RESTORE.read(disk).await.intact().unwrap_or(0);
        kept.push(KeptReplica { group, place: ReplicaPlace { replica, node: follower.rpc.node(), drive }, committed, last_restore });
    }
    Ok(kept)
}

async fn read_newest(follower: Arc<MapFollower>, group: GroupId, replica: ReplicaId, deadline: Instant) -> Result<NewestVersions, String> {
    // The files of any other replica may change while they are read.
    let status = statuses(&follower)?.into_iter().find(|status| status.group == group && status.replica == replica);
    let drive = status.ok_or("its node has no such replica set aside")?.drive;
    let disk = follower.drive_table.open_disks().remove(&drive).ok_or("its drive is closed")?;
    drop(follower);
    let own = disk.clone();
    let open = move || {
        let mut view = LogView::default();
        view.advance(own.as_ref()).map_err(|error| error.to_string())?;
        let log = view.replica(group, replica).cloned().unwrap_or_default();
        let rows = StoppedReplica::open((drive, &own), (group, replica), &log, machine(group), None)?.replay()?;
        let range = rows.read(contents::holdings)?.map_err(|error| error.to_string())?.range;
        Ok::<_, String>((rows, range))
    };
    let (rows, range) = disk::run(&disk, open).await?;
    let mut newest = NewestVersions::default();
    let mut through = Vec::new();
    // One job a page, so that the drive serves clients in between.
    while through.as_slice() < END {
        if now() >= deadline {
            return Err("reading it takes too long".to_owned());
        }
        let rows = rows.clone();
        let range = range.clone();
        let mut page = VersionPage::after(through);
        let fill = move || rows.read(|rows| page.fill(rows, &range, END).map(|()| page));
        let page = disk::run(&disk, fill).await?.map_err(|error| error.to_string())?;
        page.versions.into_iter().for_each(|stored| newest.add(stored));
        through = page.through;
    }
    // Closing a database blocks too.
    disk::run(&disk, move || drop(rows)).await;
    Ok(newest)
}

impl NewestVersions {
    fn add(&mut self, StoredVersion { bucket, bucket_name, key, version, .. }: StoredVersion) {
        let Version::Object(protocol::Record { revision, null: is_null, etag, modified_ms, .. }) = version else { return };
        self.versions.insert(KeptVersion { revision: revision.0, bucket, bucket_name, key, is_null, etag, modified_ms });
        if self.versions.len() > VERSIONS_MAX {
            self.versions.pop_first();
            self.is_truncated = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_stay_as_documented() {
        assert_eq!(wire::encode(&Question::NewestVersions(GroupId(3), ReplicaId(4))), [1, 1, 3, 4]);
        let place = ReplicaPlace { replica: ReplicaId(4), node: NodeId(5), drive: protocol::DriveId(6) };
        assert_eq!(wire::encode(&KeptReplica { group: GroupId(3), place, committed: 7, last_restore: 8 }), [1, 3, 4, 5, 6, 7, 8]);
        let version = KeptVersion {
            revision: 2,
            bucket: BucketId(3),
            bucket_name: None,
            key: "k".into(),
            is_null: true,
            etag: "e".into(),
            modified_ms: 9,
        };
        let newest = NewestVersions { versions: [version].into(), is_truncated: false };
        assert_eq!(wire::encode(&newest), [1, 1, 2, 3, 0, 1, b'k', 1, 1, b'e', 9, 0]);
    }
}
