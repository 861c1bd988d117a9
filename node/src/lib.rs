#![doc = include_str!("../README.md")]

mod compat;
pub mod node;
pub mod status;

pub use crate::node::Node;
pub use crate::settings::Settings;
pub use node_operator::{answers, bucket_restore, export, import, recover, recovery, restore, sizing, survey, takeover};
pub use node_server::drives::{addition, replacement};
pub use node_server::health::{check, missed_restores, overview};
pub use node_server::notes::{map_note, waiting_note};
pub use node_server::start::serving::HeldBytes;
pub use node_server::start::{adoption, founding, joining};
pub use node_server::{config, file_edits, inspect, plural, secrets, settings};
pub use repair::LossFinding;
pub use repair::SealedVolume;
pub use storage::{List, ListedShard};

// These modules also have items that only the other crates of `node/` may use, so their public items are named.

/// The admin port: the admin API, the console's pages, and its way into S3.
pub mod admin {
    pub use node_admin::{AdminPort, Settings, openapi};
    // For the binary alone.
    pub use node_admin::{AdmittedCommand, CommandCall, CommandEvent, CommandRequest, CommandSetting};
}

/// Backups of the metadata.
pub mod backup {
    pub use node_server::backup::{
        Backup, BackupId, BackupList, BackupRequest, BackupSummary, COPY_FOLDER, DriveCopy, Error, FILE_BYTES_MAX, GroupFile, ListedBackup,
        Manifest, RowReader, Store, TakenBackup,
    };
}

/// Where nodes are dialled.
pub mod discovery {
    pub use node_server::discovery::{AddressBook, Contacts, connect_rpc, default_listen, is_loopback};
}

/// The drives of a node: mounting, refusing and formatting.
pub mod drives {
    pub use node_local::drives::SecretKeeper;
    pub use node_local::state_folder::StateOpener;
    pub use node_server::drives::{
        DriveFolder, DriveTable, DuplicateDrive, Error, HANGS, MountedDrive, OpenFolder, RefusedDrive, bootstrap, has_had_replicas, ids,
        is_first_start, judge_by, mark_replicas_created, mount, without_label,
    };
}

/// The client behind the operator's commands.
pub mod operator {
    pub use node_operator::operator::{
        AccessAnswer, AccessQuestion, AccountChange, AccountUsage, BucketPermissions, BucketSummary, BucketUsage, ClassChange,
        ClassRequest, ClusterStatus, DetailedUsage, DriveScrub, Error, ExistingKeys, FailedVersion, GroupStatus, Hardware, IdentityList,
        IssuedKeys, KeyRights, KeyRing, ListedAccount, ListedClass, ListedProvider, ListedRemote, ListedRole, ListedTarget, ListedUser,
        MapChange, Operator, ProviderKeys, Quota, QuotaTarget, RateLimit, Remainder, RemoteOptionsChange, RemoteOwner, RemoteSettings,
        Removal, RequestedOwner, RetirementWalk, SigningIdentity, UnconfirmedPermissions, Usage, UsageReport, UsageScope, connect_rpc,
        line,
    };
    pub use node_operator::operator::{ListedLogin, ListedSignOn, PartitionRow, SignOnSettings, SplitProgress, SplitStep};
}

/// The Raft groups of a cluster.
pub mod raft_groups {
    pub use node_server::raft_groups::{groups, machine};
}

/// Bucket replication as the operator sees it.
pub mod replication {
    pub use node_server::replication::{
        Difference, DifferenceKind, Gap, GapKind, LinkSummary, LinkVerdict, ReplicationLink, VerifyOptions, VerifyTotals,
    };
}

/// A node's report on itself.
pub mod report {
    pub use node_server::health::report::{DriveReport, LostObject, LostObjects, Report, ReportAnswer, Reporter, StoppedReplica, ask};
}

/// What the store survives.
pub mod survival {
    pub use node_server::health::survival::{Survival, shared_disks, unknown_disks};
}

/// Which further losses reads and writes survive.
pub mod tolerance {
    pub use node_server::health::tolerance::Tolerance;
}
