//! The paths that releases exported from this crate, for code that is now in `control`. Product code names `control` itself.
//!
//! Always holds: each item is named. A re-export of a whole module would also promise callers what `control` exports only for our own
//! crates.

pub use directory::{accounts, backups, iam, imported_keys, roles, tenants};

pub use control::{
    AccessPart, Account, Allocator, Bootstrap, Bucket, BucketAccess, BucketLifecycle, BucketState, BucketView, Changes, ClassDefinition,
    Client, CountedOrphans, DeletionDeferral, Directory, DivergedReplica, Doubt, DriveFacts, DriveHealth, DriveRoom, Durability, Edit,
    Error, FillFailure, Group, Health, Heartbeat, Holder, Holds, IDENTITY_AGE_MAX, Identity, Invitation, KeyChange, KeyDescription, KeyUse,
    LastCopy, LastUses, LiveMap, MapDrive, MapEdit, MapHead, MapNode, Membership, MissedRestoreRow, NO_ROOM, NewDrive, Newcomer,
    PartitionTable, Plan, REFOUNDED_MAX, Reachability, Reason, Replacement, RingKey, RoomySlot, Root, Row, SALT_BYTES, SignedApi,
    StorageClass, TO_BE_REPLACED_MAX, Tags, TransitEngine, UploadExpiry, WastefulSlot, Work, current_map, default_scheme, describe,
    durability, place_replicas, replacement,
};

pub mod allocator {
    pub use control::policy::allocator::{Allocator, Cost, Shortage};
}

pub mod changes {
    pub use control::changes::{Change, ChangeBatch, Changes, WATCHERS_MAX};
}

pub mod client {
    pub use control::client::{Client, IDENTITY_AGE_MAX};

    pub mod takeover {
        pub use control::client::takeover::{BucketSettings, ClusterSettings, ExportedSettings, UnfinishedTakeover};
    }
}

pub mod clock {
    pub use control::clock::{ClockAcceptance, ClockDoubt, ClockStatus, FLOOR_MS};
}

pub mod commands {
    pub use control::commands::{
        Answer, Command, FOURTH, LEVEL_2, LEVEL_3, LEVEL_4, LEVEL_5, LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_9, LEVEL_10, Query, Reply, SECOND,
        THIRD, UnsealedVolumes, VERSION_2, VERSION_3, VERSION_4, VERSION_5, VERSION_6, VERSION_7, VERSION_8, VERSION_9, VERSION_10,
        VERSION_11, VERSION_12,
    };
}

pub mod directory {
    pub use control::directory::{ClusterStanding, Directory, Edit, EncodedRow, Row, StoredRow, Writes};

    pub mod accounts {
        pub use control::directory::accounts::{ATTACHED_MAX, Account, FULL, Holder, KeyOwner, StoredPolicy, User};
    }

    pub mod backups {
        pub use control::directory::backups::{BackupCatalog, BackupEntry, BackupSchedule, BackupState, KEEP_MAX, shortened, uses_remote};
    }

    pub mod iam {
        pub use control::directory::iam::{AccountPolicy, Attachment, Entity, EntityKind, KeyExpiry, Profile, UserGroup};
    }

    pub mod imported_keys {
        pub use control::directory::imported_keys::{ACCESS_KEY_RULE, GENERATION, ImportedKey, ImportedSecret, is_access_key};
    }

    pub mod roles {
        pub use control::directory::roles::{KeyMark, ROLE_DURATIONS_S, Role, SessionMark};
    }

    pub mod tenants {
        pub use control::directory::tenants::{Quota, RateLimit};
    }
}

pub mod durability {
    pub use control::policy::durability::{
        Domain, Durability, MetadataDurability, ToleratedLosses, WIDE_DRIVES_MIN, WIDE_SCHEME, default_scheme, describe, durability, nines,
    };
}

pub mod feature {
    pub use control::feature::{
        ACCOUNTS, AUTO_FAILOVER, BACKUPS, BATCHED_FILLS, BLOCKED_ENCRYPTION_TYPES, BUCKET_ACCESS, BUCKET_NAMES, BUCKET_RESTORE,
        CLOCK_ACCEPTANCE, CLOCK_JUMPS, CLOCK_STATUS, CONSOLE_LOGINS, DOUBTS, DRIVE_INDEX, ENCRYPTION, EVENTS,
        EXPORTS_INTO_FINISHED_IMPORTS, FOREIGN_VERSION_IDS, FORM_METADATA_NAMES, IAM_API, ID_JUMPS, IMPORTS, INTELLIGENT_TIERING,
        KEY_DESCRIPTIONS, KEY_USES, LARGE_MAPS, LARGE_SLOTS, LIVE_MAP, LOSS_ROWS, MANY_ACCESS_KEYS, MANY_BUCKETS, METADATA_COPY,
        METADATA_QUOTAS, MOVING_REMAINS, NODE_ADOPTION, OIDC_EXTENSIONS, OPERATOR_SHARES, PARTITION_SPLITS, POLICY_EXTENSIONS, QUOTAS,
        REACHABILITY, REACHED_NOTES, READ_WRITE_POLICY, REBUILD_WAITS, RECOVERY_CONFIRMATION, REENCODING, REMOTE_OPTIONS, REMOTES,
        REPEATED_SID, REPLICATION, SESSION_NAMES_FROM_SUB, SESSIONS_WITHOUT_ROLE, SHORT_ROWS, SPLITS_BY_LOAD, STORAGE_CLASSES,
        STORED_TOKENS, TAG_RESOURCE, TAKEOVERS, TEMPORARY_CREDENTIALS, TRANSIT_KEYS, UNIQUE_VERSION_IDS, UPLOAD_CONDITIONS, UPLOAD_EXPIRY,
        USER_IDS, VOTER_RESIZING, WEBSITES, WIDE_DEFAULT_SCHEME,
    };
}

pub mod level {
    pub use control::level::{
        AWAY, HOLD_LEVELS, HOLD_VARIABLE, LEVEL, LEVEL_2, LEVEL_3, LEVEL_4, LEVEL_5, LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_9, LEVEL_10,
        LevelGate, Obstacle, UpgradeStatus, command_version, predates_levels, refuse_older,
    };
}

pub mod live_map {
    pub use control::live_map::{
        ClassDefinition, DRIVES_MAX, DriveFacts, FIRST_ORDINAL, Holds, Invitation, LiveMap, MapDelta, MapDrive, MapEdit, MapHead, MapNode,
        Membership, NODES_MAX, Newcomer, Resizing, StorageClass, check_address, check_name, survived_by, survives_word,
    };
}

pub mod movement {
    pub use control::messages::movement::{BalanceState, DriveFiles, DriveInventory, DriveLoad, Inventory, Movement};
}

pub mod partitions {
    pub use control::partitions::{
        Border, ChildRow, ChildState, LoadLimits, PARTITIONS_MAX, PartitionLoad, PartitionReport, PartitionStatus, PartitionTable,
        SPLIT_BYTES, SplitCause, SplitDesk, SplitEvidence, SplitObstacle, SplitWait, TableCursor, TablePage, measured_from_bytes,
    };
}

pub mod recoveries {
    pub use control::rows::recoveries::{ConfirmedRecoveries, RecoveryNumbers};
}

pub mod refusals {
    pub use control::refusals::{ACLS_DISABLED, INVALID_PRINCIPAL, LOCK_NEEDS_VERSIONING, REPLICATION_NEEDS_VERSIONING, TOO_MANY_TAGS};
}

pub mod relocation {
    pub use control::messages::relocation::{
        MoverPermit, MoverReport, Reencoding, Relocation, RemovedVolumes, Retirement, Urgency, UsePage, UseSummary, VolumeUse,
    };
}

pub mod replicas {
    pub use control::policy::replicas::{misplaced, place_replicas, replacement, replica_id};
}

pub mod replication {
    pub use control::rows::replication::{AcceptedSender, BucketReplication, EXPORT_LABEL_END, ReplicationChange, SENDERS_MAX, SenderKind};
}

pub mod root {
    pub use control::root::{Counters, Root, fingerprint_in, writers};

    pub mod buckets {
        pub use control::root::buckets::{
            BUCKETS_MAX, LIST_BUCKETS_MAX, PARTITIONS_PER_BUCKET, PARTITIONS_PER_WIDE_BUCKET, WIDE_FROM_NODES, choose_partitions, settings,
        };
    }

    pub mod drives {
        pub use control::root::drives::{FIRST_ORDINAL, NEW_DRIVES_MAX, current_map};
    }

    pub mod groups {
        pub use control::root::groups::PAGE_MAX;
    }

    pub mod identities {
        pub use control::root::identities::{IDENTITIES_MAX, NAME_BYTES_MAX};
    }

    pub mod map {
        pub use control::root::map::{DRIVES_MAX, PARTITIONS_MAX, REGION_BYTES_MAX, check_region, founding_in};
    }

    pub mod partitions {
        pub use control::root::partitions::{CHILDREN_MAX, table};
    }

    pub mod pause {
        pub use control::root::pause::{WRITES_PAUSED, passes_pause, skip_paused_numbers};
    }

    pub mod restoring {
        pub use control::root::restoring::{FoundBucket, RootAmendment};
    }

    pub mod time {
        pub use control::root::time::{AGREE_MS, STEP_MS_MAX, agree, is_ticking};
    }

    pub mod volumes {
        pub use control::root::volumes::{FIRST, PAGE_MAX, UNSEALED_MAX};

        pub mod works {
            pub use control::root::volumes::works::{LEVEL_7_WORKS_MAX, WORKS_MAX, works_max};
        }
    }
}

pub mod root_messages {
    pub use control::root_messages::{RootAnswer, RootCommand, RootQuery, RootReply};
}

pub mod scheme_choice {
    pub use control::policy::scheme_choice::{
        Exclusion, SchemeChoice, choose_scheme, names_a_full_drive, names_an_avoided_drive, says_full,
    };
}

pub mod stand_in {
    pub use control::policy::stand_in::{StandInRules, StandIns};
}

pub mod tally {
    pub use control::messages::tally::{KindCount, ReadableDrive, TallyRequest, VolumeKind, VolumeTally};
}

pub mod trust {
    pub use control::trust::{Basis, Distrust, Purpose, Trust};
}
