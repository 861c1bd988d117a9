//! The root group's commands, queries and replies.
//!
//! They are encoded by [`protocol::wire`]. These enums are released, and never change. Later messages are in
//! [`root_messages`](crate::root_messages).

use crate::directory::{ClusterStanding, StoredRow, Writes};
use crate::live_map::{DriveFacts, Invitation, LiveMap, MapDelta, MapEdit, Newcomer, Resizing};
use crate::messages::relocation::{Retirement, UsePage};
use crate::partitions::{Border, ChildRow, PartitionTable, SplitEvidence, TableCursor, TablePage};
use crate::rows::bucket_access::{AccessPart, BucketAccess};
use crate::rows::recoveries::{ConfirmedRecoveries, RecoveryNumbers};
use crate::rows::replication::BucketReplication;
use crate::rows::{Group, Identity, NewDrive, Plan, SALT_BYTES, Tags, Work};
use crate::{Bootstrap, Bucket, BucketLifecycle, Error};
use access::AccountId;
use consensus::Members;
use protocol::{
    BucketId, ClassName, DriveId, Epoch, GroupId, Lifecycle, NodeId, ReplicaId, Scheme, SlotPlace, Versioning, Volume, VolumeId, WriterId,
    wire,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// From this version on there is work on volumes, drives can be replaced, and no volume is made on a lost drive.
pub const VERSION_2: u32 = 2;
/// From this version on sealed volumes can take blobs again.
pub const VERSION_3: u32 = 3;
/// From this version on the cluster can enter level 2, which has the directory and the access rows of buckets.
pub const VERSION_4: u32 = 4;
/// From this version on the cluster can enter level 3, at which a user outlives its last key.
pub const VERSION_5: u32 = 5;
/// From this version on the cluster can enter level 4.
pub const VERSION_6: u32 = 6;
/// From this version on the cluster can enter level 5.
pub const VERSION_7: u32 = 7;
/// From this version on the cluster can enter level 6.
pub const VERSION_8: u32 = 8;
/// From this version on the cluster can enter level 7.
pub const VERSION_9: u32 = 9;
/// From this version on the cluster can enter level 8.
pub const VERSION_10: u32 = 10;
/// From this version on the cluster can enter level 9.
pub const VERSION_11: u32 = 11;
/// From this version on the cluster can enter level 10.
pub const VERSION_12: u32 = 12;
/// From this version on the cluster can enter level 11.
pub const VERSION_13: u32 = 13;

/// The level of accounts, permissions, encryption and locks.
pub const LEVEL_2: u32 = 2;
/// The level of users without keys, and of the ids of users and roles.
pub const LEVEL_3: u32 = 3;
/// The level of websites and of confirmed recoveries.
pub const LEVEL_4: u32 = 4;
/// The level of the live map.
pub const LEVEL_5: u32 = 5;
/// The level of backups, replication and imports.
pub const LEVEL_6: u32 = 6;
/// The level of large slots and large maps.
pub const LEVEL_7: u32 = 7;
/// The level of version ids that are unique in their bucket.
pub const LEVEL_8: u32 = 8;
/// The level of replicated losses and of doubted clocks.
pub const LEVEL_9: u32 = 9;
/// The level of doubts, and of ids that differ after a snapshot.
pub const LEVEL_10: u32 = 10;
pub use crate::feature::LEVEL_11;

/// What changes the root group's state.
///
/// Raft logs store its encoding, so it is closed. Add commands to [`RootCommand`](crate::root_messages::RootCommand).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Bootstrap the cluster. Accepted once; repeating it changes nothing.
    Bootstrap(Bootstrap),
    /// A new writer id.
    OpenWriter,
    /// Enter or go on with state Creating, under a new attempt.
    BeginCreateBucket { name: String, owner: String, created_ms: u64 },
    /// Creating to Live, for the current attempt only.
    FinishCreateBucket { name: String, attempt: u64 },
    /// Live or Deleting to Deleting, under a new attempt.
    BeginDeleteBucket { name: String },
    /// Remove the bucket or return it to Live, for the current attempt only. Also removes an abandoned creation.
    FinishDeleteBucket { name: String, attempt: u64, removed: bool },
    /// A volume on drives that the leader chose; judged again inside the state machine.
    CreateVolume { scheme: Scheme, slots: Vec<SlotPlace>, at_risk: bool },
    /// Building to Open, of a volume that was never sealed: all its slots were made.
    VolumeBuilt { volume: VolumeId },
    /// Building or Open to Sealed under `epoch + 1`, if the volume is still at `epoch`.
    SealVolume { volume: VolumeId, epoch: Epoch },
    /// Begin to set the versioning of a live bucket, under a new attempt. `None`: go on with the setting that is under
    /// way, if there is one.
    BeginSetVersioning { name: String, versioning: Option<Versioning> },
    /// Every partition has it, for the current attempt only.
    FinishSetVersioning { name: String, attempt: u64 },
    /// What the clock of each root voter showed when it was last heard, in milliseconds since 1970.
    MarkTime { clocks: Vec<(ReplicaId, Option<u64>)> },
    /// A new replica on `drive` is to take the place of the voter `leaves`, or to vote beside the others, under a new attempt.
    BeginReplace { group: GroupId, leaves: Option<ReplicaId>, node: NodeId, drive: DriveId },
    /// The group has made the exchange, for the current attempt only.
    FinishReplace { group: GroupId, attempt: u64 },
    /// The group has refused the new replica for good, for the current attempt only.
    AbandonReplace { group: GroupId, attempt: u64 },
    /// The drive will not come back with what it held. For good.
    LoseDrive { drive: DriveId },
    /// Replace the tags of a live bucket.
    SetBucketTags { name: String, tags: Tags },
    /// Begin to set the lifecycle of a live bucket, under a new attempt. Empty rules remove it. `None` resumes the pending change, if any.
    BeginSetLifecycle { name: String, lifecycle: Option<Lifecycle> },
    /// Every partition has it, for the current attempt only.
    FinishSetLifecycle { name: String, attempt: u64 },
    /// A new identity. The proposer draws the access key and the salt.
    CreateIdentity { access_key: String, name: String, salt: [u8; SALT_BYTES] },
    /// The next generation of an identity, and with it another secret key.
    RotateIdentity { access_key: String, salt: [u8; SALT_BYTES] },
    /// Enable or disable an identity.
    SetIdentityEnabled { access_key: String, enabled: bool },
    /// Remove an identity permanently.
    RemoveIdentity { access_key: String },
    /// Record a group's actual members, after a recovery of that group or of the root group.
    NoteMembers { members: Members },
    /// A former replica of a recovered group was notified and has stopped.
    FormerTold { group: GroupId, replica: ReplicaId },
    /// Take over the creation, deletion or setting begun under this attempt, to finish it under a new one.
    TakeOverBucket { name: String, attempt: u64 },
    /// Begin work on a volume that is sealed at `epoch`, under a new attempt.
    BeginWork { volume: VolumeId, epoch: Epoch, plan: Plan },
    /// Switch the volume to the planned layout, at the next epoch. For the current attempt only.
    FinishWork { volume: VolumeId, attempt: u64 },
    /// Abandon the work, and raise the volume's epoch to `seen` if that is higher. For the current attempt only.
    AbandonWork { volume: VolumeId, attempt: u64, seen: Epoch },
    /// A new drive takes the place of a lost one in its node.
    ReplaceDrive { drive: DriveId },
    /// Sealed to Building under `epoch + 1`, if the volume is still at `epoch`: its slots are to be opened again.
    ReopenVolume { volume: VolumeId, epoch: Epoch },
    /// Building to Open, if the volume is still at `epoch`: all its slots are open under it.
    VolumeReopened { volume: VolumeId, epoch: Epoch },
    /// Enter level 2, for good. All identities become roots of the first account.
    EnterSecondLevel,
    /// An operator has checked the permissions after a group recovery.
    ConfirmPermissions,
    /// Change the directory. `StaleAttempt` if it changed since it was read.
    Edit(Writes),
    /// `CreateIdentity` and `Edit` at once. It takes the place of the former at level 2.
    IssueKey { access_key: String, name: String, salt: [u8; SALT_BYTES], writes: Writes },
    /// `BeginCreateBucket` for an account, with the bucket's first settings.
    BeginBucket { name: String, owner: AccountId, created_ms: u64, settings: Box<BucketAccess> },
    /// Replace one setting of the live bucket `id`.
    SetBucketAccess { name: String, id: BucketId, part: AccessPart },
    /// Every partition has the bucket's settings, for the current attempt only.
    FinishSpreading { name: String, attempt: u64 },
    /// An encoded command that [names a bucket](Command::named_bucket), if that is still the bucket `id`.
    InBucket { id: BucketId, command: Vec<u8> },
    /// Enter level 3, for good. From level 1 it includes `EnterSecondLevel`.
    EnterThirdLevel,
    /// Remove some tags of the live bucket `id`, and add or replace others. The rest stay.
    ChangeBucketTags { name: String, id: BucketId, added: Tags, removed: Vec<String> },
    /// Enter level 4, for good. It includes the levels below.
    EnterFourthLevel,
    /// An operator accepts what these recoveries have lost, and gives up so many orphan blobs.
    ConfirmRecoveries { numbers: RecoveryNumbers, orphans: u64 },
    /// Enter a forgotten volume, or a forgotten epoch of a known one, as its slot files show it. The volume is sealed then.
    AdoptVolume(Volume),
    /// Enter level 5, for good. It includes the levels below.
    EnterFifthLevel,
    /// Store the map that follows from the bootstrap, with a founding mark. Accepted once; repeating it changes nothing.
    SeedMap { mark: u128 },
    /// Index the next page of the volumes that are older than the map.
    IndexVolumes,
    /// Change the map. `StaleAttempt` if `version` is given and the map has another.
    EditMap { version: Option<u64>, edit: MapEdit },
    /// Store an invitation under the hash of its secret.
    Invite { hash: [u8; 32], invitation: Invitation },
    /// Enter a node into the map. `now_ms` is the proposer's clock.
    JoinNode { invitation: Option<[u8; 32]>, newcomer: Newcomer, now_ms: u64 },
    /// Correct the flag of a volume that is sealed at `epoch` and not worked on, under the next epoch.
    MarkRisk { volume: VolumeId, epoch: Epoch, at_risk: bool },
    /// `CreateVolume` for a class that has volumes of its own.
    CreateClassVolume { class: ClassName, scheme: Scheme, slots: Vec<SlotPlace>, at_risk: bool },
    /// Begin, change or end the retirement of volumes that are sealed at these epochs. `StaleAttempt` if one is not, or if the map has
    /// another [`redefined`](crate::MapHead::redefined).
    RetireVolumes { redefined: u64, volumes: Vec<(VolumeId, Epoch, Option<Retirement>)> },
    /// Remove a retired volume that is at `epoch` and not worked on, for good. The proposer has proved that nothing needs it.
    RemoveVolume { volume: VolumeId, epoch: Epoch },
    /// Enter level 6, for good. It includes the levels below.
    EnterSixthLevel,
    /// `IssueKey` for an [imported](crate::directory::imported_keys) key pair. `writes` has its encrypted secret key.
    ImportKey { access_key: String, name: String, salt: [u8; SALT_BYTES], enabled: bool, writes: Writes },
    /// Enter level 7, for good. It includes the levels below.
    EnterSeventhLevel,
    /// [`MapEdit::Announce`] without reading or returning the whole map: all nodes of a new cluster send it at once.
    Announce { node: NodeId, address: Option<String>, drives: Vec<DriveFacts> },
    /// Enter level 8, for good. It includes the levels below.
    EnterEighthLevel,
    /// No permission counts until `ConfirmPermissions`, as after a group recovery.
    SuspendPermissions,
    /// Set how many voters each group is to have, and with that make `edit`. `StaleAttempt` if the map has another version. Needs level 8.
    ResizeMap { version: u64, resizing: Resizing, edit: Option<MapEdit> },
    /// The voter `leaves` of a group that has too many is to leave, under a new attempt. It ends as a replacement does.
    BeginDismiss { group: GroupId, leaves: ReplicaId },
    /// `SetIdentityEnabled` and `Edit` at once.
    SwitchKey { access_key: String, enabled: bool, writes: Writes },
    /// `RemoveIdentity`, but its user stays. `StaleAttempt` unless the directory was last edited at `seen`.
    WithdrawKey { access_key: String, seen: u64 },
    /// Enter a child of `parent` for the positions above `low`, with first voters on `drives`. Needs level 8.
    BeginSplit { parent: GroupId, recovery_number: u64, low: Border, drives: Vec<DriveId> },
    /// [`PartitionTable::advance`]. An abandoned child loses its group row.
    AdvanceSplit { child: GroupId, evidence: SplitEvidence },
    /// [`PartitionTable::merge`]. A child that was not known gets a doubtful group row.
    MergePartitions(PartitionTable),
    /// The recovered `partition` is about to serve up to `high`, or without limit.
    ClaimRange { partition: GroupId, recovery_number: u64, high: Option<Border> },
    /// All nodes that answer have offered their partition tables since the root group was recovered under this number.
    EndGathering { recovery_number: u64 },
}

impl Command {
    /// The command version ([`consensus::StateMachine::version`]) that introduced this command.
    pub fn since(&self) -> u32 {
        match self {
            Command::BeginWork { .. } | Command::FinishWork { .. } | Command::AbandonWork { .. } | Command::ReplaceDrive { .. } => {
                VERSION_2
            }
            Command::ReopenVolume { .. } | Command::VolumeReopened { .. } => VERSION_3,
            Command::SetBucketAccess { part: AccessPart::Replication { .. }, .. } => VERSION_8,
            Command::SetBucketAccess { part: AccessPart::Website(_), .. } => VERSION_6,
            Command::EnterSecondLevel
            | Command::ConfirmPermissions
            | Command::Edit(_)
            | Command::IssueKey { .. }
            | Command::BeginBucket { .. }
            | Command::SetBucketAccess { .. }
            | Command::FinishSpreading { .. }
            | Command::InBucket { .. } => VERSION_4,
            Command::EnterThirdLevel | Command::ChangeBucketTags { .. } => VERSION_5,
            Command::EnterFourthLevel => VERSION_6,
            Command::ConfirmRecoveries { .. } | Command::AdoptVolume(_) => VERSION_6,
            Command::EnterFifthLevel => VERSION_7,
            Command::BeginSetLifecycle { lifecycle: Some(lifecycle), .. } if lifecycle.has_transitions() => VERSION_7,
            Command::SeedMap { .. } | Command::IndexVolumes | Command::EditMap { .. } => VERSION_7,
            Command::Invite { .. } | Command::JoinNode { .. } | Command::MarkRisk { .. } => VERSION_7,
            Command::CreateClassVolume { .. } | Command::RetireVolumes { .. } | Command::RemoveVolume { .. } => VERSION_7,
            Command::EnterSixthLevel => VERSION_8,
            Command::ImportKey { .. } => VERSION_8,
            Command::EnterSeventhLevel => VERSION_9,
            Command::EnterEighthLevel => VERSION_10,
            Command::Announce { .. } => VERSION_9,
            Command::SuspendPermissions => VERSION_10,
            Command::ResizeMap { .. } | Command::BeginDismiss { .. } => VERSION_10,
            Command::SwitchKey { .. } | Command::WithdrawKey { .. } => VERSION_10,
            Command::BeginSplit { .. } | Command::AdvanceSplit { .. } | Command::MergePartitions(_) => VERSION_10,
            Command::ClaimRange { .. } | Command::EndGathering { .. } => VERSION_10,
            _ => 1,
        }
    }

    /// The bucket that this command changes, if it knows that bucket by its name alone.
    pub fn named_bucket(&self) -> Option<&str> {
        match self {
            Command::BeginDeleteBucket { name }
            | Command::BeginSetVersioning { name, .. }
            | Command::BeginSetLifecycle { name, .. }
            | Command::SetBucketTags { name, .. } => Some(name),
            _ => None,
        }
    }
}

/// A read of the root group's state.
///
/// Older releases decode it, so it is closed. Add queries to [`RootQuery`](crate::root_messages::RootQuery).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Query {
    Bootstrap,
    Bucket {
        name: String,
    },
    /// Buckets that exist (Live or Deleting) with names after `after`, at most `max`.
    Buckets {
        after: String,
        max: u32,
    },
    Volume {
        volume: VolumeId,
    },
    /// All volumes that are Building or Open, and the counts of volumes.
    Unsealed,
    /// Cluster time.
    Time,
    /// Groups with ids from `from` on, at most `max`. A child counts once it is active.
    Groups {
        from: GroupId,
        max: u32,
    },
    /// Drives that will not come back.
    LostDrives,
    /// The tags of a bucket that exists.
    BucketTags {
        name: String,
    },
    /// The lifecycle of a bucket that exists.
    BucketLifecycle {
        name: String,
    },
    /// All identities.
    Identities,
    /// Buckets that are being created, deleted or set, with names after `after`, at most 1000.
    UnfinishedBuckets {
        after: String,
    },
    /// All volumes with ids after `after`, at most `max`, in order.
    Volumes {
        after: VolumeId,
        max: u32,
    },
    /// All work on volumes.
    Works,
    /// A volume and the work on it, read atomically.
    VolumeAndWork {
        volume: VolumeId,
    },
    /// Drives that were added after bootstrap.
    NewDrives,
    /// The cluster's level.
    Standing,
    /// The keys and revisions of the directory's rows, unless it was last edited at `known`.
    DirectoryIndex {
        known: Option<u64>,
    },
    /// Rows of the directory: those of the first keys, up to about 512 KiB.
    DirectoryRows {
        keys: Vec<String>,
    },
    /// A bucket that exists and its settings, read atomically.
    BucketAccess {
        name: String,
    },
    /// The group recoveries that were confirmed.
    Recoveries,
    /// The live map.
    Map,
    /// Its version; 0 until it is stored.
    MapVersion,
    /// Volumes with a slot on `drive` and ids after `after`, at most `max`, in order.
    VolumesOn {
        drive: DriveId,
        after: VolumeId,
        max: u32,
    },
    /// An invitation that has not expired.
    Invitation {
        hash: [u8; 32],
    },
    /// The uses of volumes with ids after `after`, without the default ones; at most `max`.
    VolumeUses {
        after: VolumeId,
        max: u32,
    },
    /// The ranges of removed volumes that end after `after`, at most 1000.
    RemovedVolumes {
        after: VolumeId,
    },
    /// A page of the buckets with names after `after` that have remotes or accepted keys.
    ReplicatedBuckets {
        after: String,
    },
    /// What changed in the map after `revision`; the whole map if that is no longer known. Needs level 7.
    MapSince {
        revision: u64,
    },
    /// A page of what changed in the partition table after a cursor.
    Partitions {
        after: TableCursor,
    },
}

/// The result of a successful command or query.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Reply {
    Done,
    Writer(WriterId),
    Bucket(Bucket),
    Buckets(Vec<Bucket>),
    Volume(Volume),
    /// `None` before bootstrap.
    Bootstrap(Option<Bootstrap>),
    Unsealed(UnsealedVolumes),
    /// Milliseconds since 1970; 0 before the first mark.
    Time {
        now_ms: u64,
    },
    Group(Group),
    Groups(Vec<Group>),
    Drives(Vec<DriveId>),
    Tags(Tags),
    Lifecycle(Box<BucketLifecycle>),
    Identity(Identity),
    /// By access key.
    Identities(Vec<Identity>),
    Volumes(Vec<Volume>),
    Work(Work),
    Works(Vec<Work>),
    VolumeAndWork(Volume, Option<Work>),
    NewDrive(NewDrive),
    NewDrives(Vec<NewDrive>),
    Standing(ClusterStanding),
    DirectoryIndex(ClusterStanding, Option<Vec<(String, u64)>>),
    DirectoryRows(Vec<Option<StoredRow>>),
    BucketAccess(Box<(Bucket, BucketAccess, ClusterStanding)>),
    Recoveries(ConfirmedRecoveries),
    /// Takes the place of `BucketAccess` for a bucket that has a [website](BucketAccess::website).
    BucketWithWebsite(Box<(Bucket, BucketAccess, ClusterStanding)>, Vec<u8>),
    Map(Box<LiveMap>),
    MapVersion(u64),
    Invitation(Option<Invitation>),
    /// Takes the place of `Unsealed` if some of the volumes are not of STANDARD.
    UnsealedWithClasses(UnsealedVolumes, Vec<(VolumeId, ClassName)>),
    VolumeUses(UsePage),
    /// The first and the last id of each range.
    RemovedVolumes(Vec<(VolumeId, VolumeId)>),
    /// Takes the place of `BucketAccess` for a ranked bucket. With its website, if it has one.
    BucketWithReplication(Box<(Bucket, BucketAccess, ClusterStanding)>, Option<Vec<u8>>, Box<BucketReplication>),
    ReplicatedBuckets(Vec<(Bucket, BucketReplication)>),
    MapDelta(Box<MapDelta>),
    Child(ChildRow),
    Partitions(TablePage),
}

/// The volumes that may still change by writing, and how many there are of each kind.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UnsealedVolumes {
    pub volumes: Vec<Volume>,
    /// Volumes ever created; ids are 1 up to this.
    pub created: u64,
    pub sealed: u64,
    pub at_risk: u64,
}

/// The reply with the state's revision that it saw (for a command: the one it made).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Answer {
    pub revision: u64,
    pub result: Result<Reply, Error>,
}

/// The revision and the reply of an answer, or its error.
pub fn decoded<R: DeserializeOwned>(answer: &[u8]) -> Result<(u64, R), Error> {
    let (revision, result): (u64, Result<R, Error>) = wire::decode(answer).map_err(|error| Error::Malformed(error.to_string()))?;
    Ok((revision, result?))
}

/// Decode the answer to an applied command. An unreadable answer means an unknown outcome, not a refusal.
pub(crate) fn applied<R: DeserializeOwned>(answer: &[u8]) -> Result<(u64, R), Error> {
    let (revision, result): (u64, Result<R, Error>) = wire::decode(answer).map_err(|error| Error::Unknown(error.to_string()))?;
    Ok((revision, result?))
}

/// The error for an applied command whose reply has an unexpected kind.
pub(crate) fn applied_somehow(reply: &dyn std::fmt::Debug) -> Error {
    Error::Unknown(format!("unexpected reply {reply:?}"))
}

pub fn unexpected(reply: &dyn std::fmt::Debug) -> Error {
    Error::Malformed(format!("unexpected reply {reply:?}"))
}
