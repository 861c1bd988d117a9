//! Finds out from its drives which node a machine was, after it has lost its files.
//!
//! Always holds: the drives are only read. The state folder's note `recoveries` is never rebuilt: a stale drive would vouch for itself.

use crate::start::joining::{self, Token, Welcome};
use crate::start::returning::{check_member, still_answers};
use consensus::inspect::{LogView, stored_replicas};
use consensus::stopped_rows::{StoppedReplica, StoppedRows};
use control::{Bootstrap, LiveMap, MapDrive};
use drive::{Identity, Inspection};
use keys::object_keys::StoreKey;
use keys::secret_keys::SecretKeys;
use node_local::discovery::{AddressBook, Contacts};
use node_local::notes::founding_note::FOUNDING;
use node_local::notes::map_note::{MAP, MapNote};
use node_local::report::{self, ReportAnswer};
use node_local::secrets::Secrets;
use protocol::encryption::Fingerprint;
use protocol::{DriveId, NodeId, ROOT};
use runtime::disk::{self, Disk};
use runtime::rpc::Secret;
use runtime::time::{Instant, now};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for the other nodes' answers to one question.
const PEERS_WAIT: Duration = Duration::from_secs(5);

/// What the drives of one node say about it. Errors are texts for the operator.
#[derive(Clone, Debug)]
pub struct Adoption {
    pub node: NodeId,
    /// The newest that is known. For a store below level 5, it follows from the bootstrap record.
    pub note: MapNote,
    /// Of the store secret. `None` if neither a replica of the root group nor a metadata copy has told it.
    pub fingerprint: Option<Fingerprint>,
    drives: Vec<Identity>,
}

/// What one drive holds.
struct FoundDrive {
    label: String,
    identity: Identity,
    founding: Option<Bootstrap>,
    note: Option<MapNote>,
    fingerprint: Option<(RowAge, Fingerprint)>,
}

/// A replica's recovery number, and the term and index of its last entry.
type RowAge = (u64, (u64, u64));

impl Adoption {
    /// Fails unless all `disks` are different drives of one node, which was not removed.
    #[runtime::boxed]
    pub async fn read(disks: &[Arc<dyn Disk>]) -> Result<Adoption, String> {
        let mut found = Vec::new();
        for disk in disks {
            let own = disk.clone();
            found.push(disk::run(disk, move || FoundDrive::read(&own)).await?);
        }
        let mut adoption = Adoption::of(&found)?;
        for disk in disks {
            if adoption.fingerprint.is_none() {
                adoption.fingerprint = node_backup::Store::of_drive(disk.clone()).fingerprint().await;
            }
        }
        Ok(adoption)
    }

    fn of(found: &[FoundDrive]) -> Result<Adoption, String> {
        let node = found.first().ok_or("name the folders of the node's drives")?.node();
        for (at, one) in found.iter().enumerate() {
            found[..at].iter().try_for_each(|other| other.check_beside(one))?;
        }
        let founded = || {
            let founding = found.iter().find_map(|one| one.founding.clone())?;
            Some(MapNote { map: LiveMap::founded(&founding, &[], &[]), founding })
        };
        let note = MapNote::newest(found.iter().filter_map(|one| one.note.clone())).or_else(founded);
        let note = note.ok_or("these drives have no record of their cluster. Name the node's other drives too, if it ever ran")?;
        let fingerprint = found.iter().filter_map(|one| one.fingerprint).max_by_key(|(age, _)| *age).map(|(_, fingerprint)| fingerprint);
        let adoption = Adoption { node, note, fingerprint, drives: found.iter().map(|one| one.identity).collect() };
        check_member(&adoption.note, node, &adoption.drives).map(|()| adoption)
    }

    /// Whether the cluster has no other node.
    pub fn is_alone(&self) -> bool {
        self.note.map.members().all(|member| member.id == self.node)
    }

    /// The node's drives that were not given, and are not declared lost.
    pub fn missing(&self) -> Vec<&MapDrive> {
        self.note.map.drives_of(self.node).filter(|drive| !drive.lost && self.drives.iter().all(|given| given.drive != drive.id)).collect()
    }

    /// Fails if the metadata is a mirror, and one of its drives is missing.
    pub fn check_mirror(&self) -> Result<(), String> {
        match self.missing().into_iter().find(|drive| self.note.map.head.voters == 2 && drive.takes_replicas()) {
            Some(other) => Err(format!(
                "the metadata is a mirror, and {other} is missing. The store may have gone on from that drive, which only the lost state \
                 folder knew. Name it too. If it is dead, add --unchecked: any writes that only it has are LOST"
            )),
            None => Ok(()),
        }
    }

    /// Fails if the store is known to have another secret.
    pub fn check_store_secret(&self, secret: &Secret) -> Result<(), String> {
        let given = StoreKey::new(&SecretKeys::new(secret, self.note.map.head.cluster)).fingerprint();
        match self.fingerprint.filter(|needed| *needed != given) {
            Some(needed) => Err(format!("the store secret has the fingerprint {needed}, but the given one has {given}")),
            None => Ok(()),
        }
    }

    /// Takes the present map, with an invitation for this node, and returns where the cluster dials each node. It does not use the invitation
    /// up. `state` is the state folder, if there is one yet. No attempt begins after `deadline`.
    #[runtime::boxed]
    pub async fn check_invitation(
        &mut self,
        token: &Token,
        state: Option<&Arc<dyn Disk>>,
        deadline: Instant,
    ) -> Result<BTreeMap<NodeId, String>, String> {
        let cluster = self.note.map.head.cluster;
        if token.cluster != cluster {
            return Err(format!("the invitation is from cluster {}, but the drives belong to {cluster}", token.cluster));
        }
        let (note, seeds) = joining::check_rejoin(token, (self.node, &self.drives), state, deadline).await?;
        self.note = note;
        Ok(seeds)
    }

    /// Gets the secrets with a [checked](Self::check_invitation) invitation. It can be repeated, but only with the same state folder.
    #[runtime::boxed]
    pub async fn fetch_welcome(&self, token: &Token, state: &Arc<dyn Disk>, deadline: Instant) -> Result<Welcome, String> {
        joining::rejoin(token, (self.node, &self.drives), state, deadline).await
    }

    /// Takes the newest map of the nodes that accept `secrets`, and needs no quorum. Fails if this node still answers, or was removed.
    /// If no node answers, it returns why one does not.
    #[runtime::boxed]
    pub async fn ask_peers(&mut self, secrets: Secrets, addresses: AddressBook) -> Result<Option<String>, String> {
        let mut contacts = Contacts { configured: self.note.founding.clone(), secrets, addresses, note: Some(self.note.clone()) };
        contacts.refresh(now() + PEERS_WAIT).await;
        self.note = contacts.note.clone().expect("a refresh keeps the note");
        check_member(&self.note, self.node, &self.drives)?;
        let nodes = Vec::from_iter(self.note.map.members().map(|node| node.id));
        let mut survey = report::survey(&contacts.connect(), &nodes, now() + PEERS_WAIT).await;
        if survey.has_reached(self.node) {
            return Err(still_answers(self.node));
        }
        survey.answers.remove(&self.node);
        let is_answered = nodes.iter().any(|node| survey.has_reached(*node));
        let mut reasons = survey.answers.into_values().filter(|_| !is_answered);
        Ok(reasons.find_map(|answer| if let ReportAnswer::Silent(why) = answer { Some(why) } else { None }))
    }
}

impl FoundDrive {
    /// Blocks.
    fn read(disk: &Arc<dyn Disk>) -> Result<FoundDrive, String> {
        let label = disk.label().to_owned();
        let identity = match drive::inspect(disk).map_err(|error| error.to_string())? {
            Inspection::Formatted(identity) => identity,
            Inspection::NewerFormat { detail } => return Err(format!("{label}: {detail}")),
            Inspection::Corrupt { detail } => return Err(format!("{label} has a damaged superblock ({detail}): leave it out")),
            Inspection::Empty | Inspection::Foreign { .. } => {
                return Err(format!("{label} holds no Keepstone drive: mount its disk, or leave it out"));
            }
        };
        let (age, root) = read_root(identity.drive, disk).unzip();
        let row = |key: &[u8]| Some(root.as_ref()?.read(|rows| rows.get(key)).ok()??.to_vec());
        // The first release kept the record only in the root group.
        let founding = FOUNDING.read_blocking(disk).intact().or_else(|| control::root::map::founding_in(|key| Ok(row(key))).ok()?);
        let fingerprint = age.zip(control::root::fingerprint_in(row));
        Ok(FoundDrive { label, identity, founding, note: MAP.read_blocking(disk).intact(), fingerprint })
    }

    fn node(&self) -> NodeId {
        NodeId(self.identity.drive.0 >> u16::BITS)
    }

    fn check_beside(&self, other: &FoundDrive) -> Result<(), String> {
        let mark = |one: &FoundDrive| one.note.as_ref()?.map.head.mark;
        let why = if self.identity.cluster != other.identity.cluster {
            format!("belong to different clusters, {} and {}", self.identity.cluster, other.identity.cluster)
        } else if mark(self).zip(mark(other)).is_some_and(|(own, its)| own != its) {
            "stem from different bootstraps with the same cluster id".to_owned()
        } else if self.node() != other.node() {
            format!("belong to different nodes, {} and {}", self.node(), other.node())
        } else if self.identity.drive == other.identity.drive {
            "hold the same drive, one of them as a copy".to_owned()
        } else {
            return Ok(());
        };
        Err(format!("{} and {} {why}. Name the drives of one node, each once", self.label, other.label))
    }
}

/// The rows of the drive's newest readable replica of the root group. Blocks.
fn read_root(drive: DriveId, disk: &Arc<dyn Disk>) -> Option<(RowAge, StoppedRows)> {
    let mut logs = LogView::default();
    // Without its log, a replica still has its last checkpoint.
    let _ = logs.advance(disk.as_ref());
    let read = |key| {
        let log = logs.replicas().get(&key).cloned().unwrap_or_default();
        let replica = StoppedReplica::open((drive, disk), key, &log, node_local::raft_groups::machine(ROOT), None).ok()?;
        Some(((replica.members().recovery_number(), replica.whole_to()), replica.replay().ok()?))
    };
    stored_replicas(disk.as_ref()).ok()?.into_iter().filter(|(group, _)| *group == ROOT).filter_map(read).max_by_key(|(age, _)| *age)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ClusterId;

    fn found(ordinal: u16) -> FoundDrive {
        let mut note = crate::tests::note();
        (note.map.head.mark, note.map.head.version) = (Some(1), ordinal.into());
        let identity = Identity { cluster: ClusterId(5), drive: DriveId::at_bootstrap(NodeId(1), ordinal), uuid: 7, mounts: 1 };
        FoundDrive { label: "d".into(), identity, founding: None, note: Some(note), fingerprint: None }
    }

    fn map(drive: &mut FoundDrive) -> &mut LiveMap {
        &mut drive.note.as_mut().unwrap().map
    }

    #[test]
    fn only_different_drives_of_one_present_node_are_adopted() {
        let adopt = |change: fn(&mut FoundDrive)| {
            let mut drives = [found(0), found(1)];
            change(&mut drives[1]);
            Adoption::of(&drives)
        };
        assert_eq!(adopt(|_| ()).unwrap().note.map.head.version, 1);
        assert!(adopt(|one| one.identity.cluster = ClusterId(6)).unwrap_err().contains("different clusters"));
        assert!(adopt(|one| map(one).head.mark = Some(2)).unwrap_err().contains("different bootstraps"));
        assert!(adopt(|one| one.identity.drive = DriveId::at_bootstrap(NodeId(2), 0)).unwrap_err().contains("different nodes"));
        assert!(adopt(|one| *one = found(0)).unwrap_err().contains("the same drive"));
        assert!(adopt(|one| map(one).nodes.values_mut().for_each(|node| node.removed = true)).unwrap_err().contains("was removed"));
        assert!(adopt(|one| map(one).drives.values_mut().for_each(|row| row.uuid = Some(8))).unwrap_err().contains("another bootstrap"));
    }
}
