//! The values of the root group's rows. Commands and replies carry the same types.
//!
//! Always holds: the order of fields and variants is a disk format (`docs/internals/formats/placement.md`) and never changes.

pub(crate) mod bucket_access;
pub(crate) mod key_use;
pub mod recoveries;
pub mod replication;

use consensus::{GroupSpec, ReplicaPlace};
use protocol::{
    BucketId, ClusterMap, Drive, DriveId, Epoch, GroupId, Lifecycle, Lineages, NodeId, ReplicaId, Scheme, SlotIndex, SlotPlace, Versioning,
    VolumeId,
};
use serde::{Deserialize, Serialize};

/// What the cluster is at its first start; every root voter derives the same from the configuration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Bootstrap {
    pub map: ClusterMap,
    /// The founding partitions.
    pub partitions: Lineages,
    /// The scheme of the class STANDARD.
    pub scheme: Scheme,
    /// Accept a scheme that does not survive the loss of the widest domain with a spare.
    pub best_effort: bool,
    /// What clients sign for, at every gateway.
    pub region: String,
}

/// Life of a bucket in the root group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BucketState {
    /// Some partitions may not have opened it yet. Invisible to readers; any CreateBucket resumes it.
    Creating,
    Live,
    /// A DeleteBucket is under way (or died on its way): the next attempt goes on or reopens.
    Deleting,
}

/// A bucket in the root group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Bucket {
    pub name: String,
    pub id: BucketId,
    pub owner: String,
    pub created_ms: u64,
    pub state: BucketState,
    /// Rises with every creation, deletion, reopening or setting of versioning or of a lifecycle; commands under a smaller one change
    /// nothing.
    pub attempt: u64,
    /// Where its keys are.
    pub partitions: Lineages,
    /// As it was last set in every partition. Partitions judge by their own rows, never by this.
    pub versioning: Versioning,
    /// A pending change, which some partitions may already have. The next request resumes or replaces it.
    pub setting: Option<Versioning>,
}

/// The lifecycle of a bucket in the root group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BucketLifecycle {
    pub bucket: Bucket,
    /// As it was last set in every partition; without rules: the bucket has none.
    pub set: Lifecycle,
    /// A pending change, which some partitions may already have. The next request resumes or replaces it.
    pub setting: Option<Lifecycle>,
}

/// Key and value, sorted by keys.
pub type Tags = Vec<(String, String)>;

/// The replicas of a group, as the root group has them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Group {
    pub group: GroupId,
    /// The voters after the last finished replacement.
    pub voters: Vec<ReplicaPlace>,
    /// The greatest replica id that was given out.
    pub last: ReplicaId,
    pub replacing: Option<Replacement>,
    /// The attempt of the last replacement that was finished or abandoned; 0 if there was none.
    pub ended: u64,
    /// How many voters it is to have.
    pub wanted: u8,
    /// The last recorded recovery number ([`consensus::Members::recovery_number`]).
    pub era: u64,
    /// After a group recovery this row may be outdated. The group must be asked for its members before any change.
    pub doubtful: bool,
    /// Replicas from before a group recovery that have not been notified yet. They must not serve if they return.
    pub former: Vec<ReplicaPlace>,
}

/// A replacement that is under way.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Replacement {
    pub attempt: u64,
    /// `None` if the new voter is added without replacing one.
    pub leaves: Option<ReplicaId>,
    /// In a dismissal, the voter that leaves.
    pub enters: ReplicaPlace,
}

impl Replacement {
    /// Whether the voter leaves without a successor.
    pub fn is_dismissal(&self) -> bool {
        self.leaves == Some(self.enters.replica)
    }
}

impl Group {
    pub fn founded(spec: GroupSpec) -> Group {
        let last = spec.voters.iter().map(|voter| voter.replica).max().unwrap_or(ReplicaId(0));
        let wanted = u8::try_from(spec.voters.len()).expect("a group is founded with five voters at the most");
        Group {
            group: spec.group,
            voters: spec.voters,
            last,
            replacing: None,
            ended: 0,
            wanted,
            era: 0,
            doubtful: false,
            former: Vec::new(),
        }
    }

    /// Whether it has fewer voters than it is to have.
    pub fn is_short(&self) -> bool {
        self.voters.len() < usize::from(self.wanted)
    }

    /// Whether it has more voters than it is to have.
    pub fn is_oversized(&self) -> bool {
        self.voters.len() > usize::from(self.wanted)
    }

    /// Drives on which it has replicas, or is about to have one.
    pub fn drives(&self) -> impl Iterator<Item = DriveId> {
        let entering = self.replacing.as_ref().filter(|replacing| !replacing.is_dismissal());
        self.voters.iter().chain(entering.map(|replacing| &replacing.enters)).map(|place| place.drive)
    }
}

/// Random bytes of a generation.
pub const SALT_BYTES: usize = 16;

/// An identity that may sign requests. Nothing in it is secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Identity {
    pub access_key: String,
    /// What people call it; nothing depends on it.
    pub name: String,
    /// Rises by one whenever its secret key is exchanged for another. It begins at 1, or at 0 if the key was imported.
    pub generation: u64,
    /// Random, another one in each generation.
    pub salt: [u8; SALT_BYTES],
    /// Requests that it signs are refused while this is false.
    pub enabled: bool,
    /// Cluster time at which it was made; 0 if the cluster did not know its time yet.
    pub created_ms: u64,
}

/// A drive that took the place of another one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NewDrive {
    pub node: NodeId,
    pub drive: Drive,
    pub replaces: DriveId,
}

impl NewDrive {
    /// The drive that stands in the place of `drive` after `all` replacements; `None` if it was not replaced.
    pub fn successor(all: &[NewDrive], drive: DriveId) -> Option<SlotPlace> {
        let next = |drive: DriveId| all.iter().find(|new| new.replaces == drive);
        let last = std::iter::successors(next(drive), |new| next(new.drive.id)).take(all.len()).last()?;
        Some(SlotPlace { node: last.node, drive: last.drive.id })
    }
}

/// A move or rebuild in progress on a volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Work {
    pub volume: VolumeId,
    /// The volume's epoch during the work. Its slots are fenced at this epoch.
    pub epoch: Epoch,
    pub attempt: u64,
    pub plan: Plan,
}

/// What a volume is to become. A variant is never removed or moved, only appended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Plan {
    /// Fill the slot on the drive `to`, then switch the layout. For a damaged slot, `to` is its current drive.
    Move {
        slot: SlotIndex,
        to: SlotPlace,
        /// Whether the layout that comes of it is [at risk](Volume::at_risk).
        at_risk: bool,
    },
}
