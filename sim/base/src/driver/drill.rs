//! The names of the drills. Their code is in the packages `crate-drills` and `drills`.

use clap::ValueEnum;
use futures::future::LocalBoxFuture;

use crate::violation::Violation;

/// Carries out a drill as a seed draws it. It needs a simulation to itself.
pub type DrillCode = fn(Drill, u64) -> LocalBoxFuture<'static, Vec<Violation>>;

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Drill {
    /// The garbage queue of a partition
    Garbage,
    /// The states and settings of a bucket in a partition
    Fences,
    /// What a partition refuses, and what it keeps only a few of
    Limits,
    /// Volumes and works in the root group
    Volumes,
    /// Where new volumes are put
    Spread,
    /// The losses that a cluster says it survives
    Claims,
    /// The superblocks of a drive
    Superblock,
    /// One slot file
    Slot,
    /// Two Raft groups on machines of their own
    Group,
    /// A small store that loses objects or runs short of something
    Store,
    /// What requests, idle time and single faults cost a small store
    Costs,
    /// S3 requests that are overtaken, or fail, at one of their steps
    Steps,
    /// Repair and garbage collection while single calls fail
    Flaky,
    /// PUTs that begin as a node freezes
    Frozen,
    /// Drives that cannot create slots, and what the status says of failing requests and of emptied volumes
    Unwritable,
    /// Drives that reach a quota which their file system does not show
    HiddenQuota,
    /// Drives with copy on write that have no space for a start, or for a sync
    NoSpace,
    /// Drives that leave and return, more than there is parity
    Moves,
    /// A drawn small shape, founded or grown, loses the drives that its commands call safe to lose
    Shapes,
    /// What a client of the root group caches, while all of it changes
    Caches,
    /// All commands and queries of partitions in memory, through their client
    Rows,
    /// A whole drive and the server of its slots
    Drive,
    /// The logs, states and tools of a Raft host
    Host,
    /// What the root leader decides from the reports of nodes
    Leader,
    /// Rebuilds, comparisons, audits and proofs of loss, case by case
    Repair,
    /// The paths of a gateway that only trouble opens
    Gateway,
    /// Commands, maps, membership changes and heartbeats for a root group in memory
    Root,
    /// All fixed tables of S3 requests, on a small healthy store
    S3,
    /// All fixed tables of permissions, on a small healthy store
    Rights,
    /// Two clusters that replicate a bucket, with faults in both and between them
    Replication,
    /// A cluster that replicates a bucket to an unreliable S3 store
    ReplicationPlain,
    /// A small store that is backed up, loses its metadata, and is restored
    Backup,
    /// A small store that keeps only its shards and its metadata copy
    MetadataCopy,
    /// A recovery on stopped drives, or from nothing, beside a newer metadata copy
    NewerCopy,
    /// What `replication wait`, `verify` and `status` say after a drawn history, against a client that reads both sides
    ReplicationVerdicts,
    /// One node with two drives, of which either fails
    Mirror,
    /// A split whose handover loses power at one operation of a drive
    Handover,
    /// Wrong clocks and their acceptance, beside COMPLIANCE locks and a lifecycle
    Clock,
    /// Snapshots of all machines, taken at different times, are restored together
    Snapshots,
    /// A mirror fails over by itself, on its drives in turn
    Failover,
    /// Two data machines and a witness, of which any one fails
    TwoSites,
    /// A drawn disaster strikes a small store, and an operator follows the plans of `recover`
    Disaster,
    /// Splits by load, and loads that must cause none
    Load,
    /// Drives and state folders go back to snapshots, or to copies that were made file by file
    Rollback,
    /// The slots alone are newer or older than the metadata, in a store that is too slow to check in one run
    SlotAges,
    /// Deleted space beside a long read, and in runs of under a minute
    GarbageHolds,
    /// A master key moves to a Transit engine that fails, and back
    Transit,
    /// Months of one small machine that is mostly off, fills up and is pruned, with production settings
    SmallLife,
    /// One block of the metadata rots in a store of one drive, and its log is replayed
    BadBlock,
    /// Another program fills one disk, and writes go around it
    FullDisk,
    /// Objects are deleted while a snapshot of the file system keeps their space
    Pinned,
    /// A store of level 9 is started with this release
    Rise,
    /// The audit stream and its webhook, through kills, drives that fail, and a receiver that refuses
    Audit,
    /// The settings and the root key of a cluster, through commands, edits, joins, restores and an upgrade
    Settings,
    /// A real volume of MinIO is converted and freed, through power cuts, read errors and a restore
    MinioFiles,
    /// Users and service accounts of MinIO's admin API, through lost answers, power cuts, a restore and a takeover
    MinioAdmin,
}

impl Drill {
    /// Its relative share of the events that a sweep gives to drills, at least 1.
    pub fn weight(self) -> u32 {
        use Drill::*;
        match self {
            S3 | Rights | SlotAges | GarbageHolds | NewerCopy | FullDisk | Pinned | MinioFiles => 1,
            Replication | ReplicationPlain | ReplicationVerdicts | Clock | Transit | Unwritable | HiddenQuota | NoSpace | BadBlock
            | Rise | Audit | Settings | MinioAdmin => 2,
            Steps | Flaky | Frozen | Load | Moves | Backup | MetadataCopy | Mirror | Failover | TwoSites | Snapshots | Caches => 3,
            Disaster | Rollback | Group | Costs | Repair | Shapes | Handover | SmallLife => 4,
            Store | Rows | Garbage | Drive | Host | Leader | Gateway => 6,
            Fences | Limits | Volumes | Spread | Claims | Superblock | Slot | Root => 8,
        }
    }
}
