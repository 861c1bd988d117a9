//! The values of the root group's rows. Commands and replies carry the same types.
//!
//! Always holds: the order of fields and variants is a disk format (`docs/formats/placement.md`) and never changes.

use consensus::{GroupSpec, ReplicaPlace};
use protocol::{
    BucketId, ClusterMap, Drive, DriveId, Epoch, GroupId, Lifecycle, NodeId, ReplicaId, Scheme, SlotIndex, SlotPlace, Versioning, VolumeId,
};
use serde::{Deserialize, Serialize};

/// What the cluster is at its first start; every root voter derives the same from the configuration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Bootstrap {
    pub map: ClusterMap,
    /// All partitions.
    pub partitions: Vec<GroupId>,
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
    /// Not every partition is known to have opened it. Invisible to readers; CreateBucket by anyone goes on with it.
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
    pub partitions: Vec<GroupId>,
    /// As it was last set in every partition. Partitions judge by their own rows, never by this.
    pub versioning: Versioning,
    /// What it is being set to: some partitions may have it already. Whoever meets it goes on with it or with another.
    pub setting: Option<Versioning>,
}

/// The lifecycle of a bucket in the root group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BucketLifecycle {
    pub bucket: Bucket,
    /// As it was last set in every partition; without rules: the bucket has none.
    pub set: Lifecycle,
    /// What it is being set to: some partitions may have it already. Whoever meets it goes on with it or with another.
    pub setting: Option<Lifecycle>,
}

/// Key and value, sorted by keys.
pub type Tags = Vec<(String, String)>;

/// The replicas of a group, as the root group has them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Group {
    pub group: GroupId,
    /// Who votes, as of the last replacement that was finished.
    pub voters: Vec<ReplicaPlace>,
    /// The greatest replica id that was given out.
    pub last: ReplicaId,
    pub replacing: Option<Replacement>,
    /// The attempt of the last replacement that was finished or abandoned; 0 if there was none.
    pub ended: u64,
    /// How many voters it is to have.
    pub wanted: u8,
    /// Which founding it is of ([`Members::recovery_number`]), as far as is noted here.
    pub era: u64,
    /// The root group itself was founded anew, and may know less of this one than it did: nothing is asked of it before it was asked who
    /// belongs.
    pub doubtful: bool,
    /// Replicas that it had before it was founded anew and that have not been told of it yet: they are where nobody hears them, and
    /// must not serve when they come back.
    pub former: Vec<ReplicaPlace>,
}

/// A replacement that is under way.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Replacement {
    pub attempt: u64,
    /// `None` if the new one comes to vote beside the others.
    pub leaves: Option<ReplicaId>,
    pub enters: ReplicaPlace,
}

impl Group {
    pub(crate) fn founded(spec: GroupSpec) -> Group {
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

    /// Drives on which it has replicas, or is about to have one.
    pub fn drives(&self) -> impl Iterator<Item = DriveId> {
        self.voters.iter().chain(self.replacing.as_ref().map(|replacing| &replacing.enters)).map(|place| place.drive)
    }
}

/// Random bytes of a generation.
pub const SALT_BYTES: usize = 16;

/// Who may sign requests. Nothing in it is secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Identity {
    pub access_key: String,
    /// What people call it; nothing depends on it.
    pub name: String,
    /// Rises by one whenever its secret key is exchanged for another.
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

/// What is being done to a volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Work {
    pub volume: VolumeId,
    /// Of the volume, as long as the work goes on. Its slots are fenced under it.
    pub epoch: Epoch,
    pub attempt: u64,
    pub plan: Plan,
}

/// What a volume is to become. A variant is never removed or moved, only appended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Plan {
    /// The slot comes to be on another drive, which is filled first; or, where parts of it are lost, it is made anew where it is.
    Move {
        slot: SlotIndex,
        to: SlotPlace,
        /// Whether the layout that comes of it is [at risk](Volume::at_risk).
        at_risk: bool,
    },
}
