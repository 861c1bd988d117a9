//! Feature gates: the [cluster level](crate::level) from which each feature may be used.
//!
//! During a rolling upgrade, a node must not store or send what an older node would misread. A gate names the feature that it guards:
//! `control.require_level_of(feature::WEBSITES, deadline)` waits for it, and `control.level() >= feature::WEBSITES` tests for it.
//! The client's level is cached: it may lag, but never runs ahead. A state machine compares the level in its own rows instead, so that
//! all replicas decide alike.
//!
//! Always holds: a released constant keeps its value.

use crate::commands::{LEVEL_2, LEVEL_3, LEVEL_4, LEVEL_5, LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_9, LEVEL_10};

/// Accounts, users, policies and the other rows of the directory.
pub const ACCOUNTS: u32 = LEVEL_2;
/// A bucket's owner, policy, ACL and other access settings.
pub const BUCKET_ACCESS: u32 = LEVEL_2;
/// Server-side encryption of objects.
pub const ENCRYPTION: u32 = LEVEL_2;
/// Event notifications of buckets.
pub const EVENTS: u32 = LEVEL_2;
/// Credentials issued by STS.
pub const TEMPORARY_CREDENTIALS: u32 = LEVEL_2;

/// `BlockedEncryptionTypes` in a bucket's encryption configuration.
pub const BLOCKED_ENCRYPTION_TYPES: u32 = LEVEL_3;
/// Metadata names in a form upload that no HTTP header can carry.
pub const FORM_METADATA_NAMES: u32 = LEVEL_3;
/// For OIDC: token files, conditions on further claims, and algorithms other than RS256 and ES256.
pub const OIDC_EXTENSIONS: u32 = LEVEL_3;
/// A bucket policy that uses one `Sid` more than once.
pub const REPEATED_SID: u32 = LEVEL_3;
/// AssumeRole without a role.
pub const SESSIONS_WITHOUT_ROLE: u32 = LEVEL_3;
/// TagResource and UntagResource.
pub const TAG_RESOURCE: u32 = LEVEL_3;
/// Users that outlive their keys, and ids that tell a user or role from an earlier one of the same name.
pub const USER_IDS: u32 = LEVEL_3;

/// The operator's confirmation of a recovered metadata group.
pub const RECOVERY_CONFIRMATION: u32 = LEVEL_4;
/// Website configurations, and the redirects of objects.
pub const WEBSITES: u32 = LEVEL_4;

/// Restoring a bucket's objects to an earlier time.
pub const BUCKET_RESTORE: u32 = LEVEL_5;
/// The root group's index of volumes by drive.
pub const DRIVE_INDEX: u32 = LEVEL_5;
/// A cluster map that can be edited: adding and removing nodes and drives.
pub const LIVE_MAP: u32 = LEVEL_5;
/// Presigned URLs that an operator creates in the console.
pub const OPERATOR_SHARES: u32 = LEVEL_5;
/// Quotas, rate limits and the usage counters behind them.
pub const QUOTAS: u32 = LEVEL_5;
/// Moving blobs to volumes of another scheme, and removing the emptied volumes.
pub const REENCODING: u32 = LEVEL_5;
/// Classes other than STANDARD, lifecycle transitions and archive restores.
pub const STORAGE_CLASSES: u32 = LEVEL_5;
/// Admin tokens that are stored in the root group.
pub const STORED_TOKENS: u32 = LEVEL_5;
/// The cluster-wide setting for the expiry of unfinished multipart uploads.
pub const UPLOAD_EXPIRY: u32 = LEVEL_5;

/// Backups of the metadata.
pub const BACKUPS: u32 = LEVEL_6;
/// Partitions store the name and owner of each bucket, so that a restore can find it without the root group.
pub const BUCKET_NAMES: u32 = LEVEL_6;
/// The root group's answer to a query for the status of its clock.
pub const CLOCK_STATUS: u32 = LEVEL_6;
/// Imports of buckets and key pairs from another store.
pub const IMPORTS: u32 = LEVEL_6;
/// Stored addresses and credentials of other S3 stores.
pub const REMOTES: u32 = LEVEL_6;
/// Bucket replication, as source or as destination.
pub const REPLICATION: u32 = LEVEL_6;

/// Higher limits for the cluster map, which clients fetch in pages or as changes.
pub const LARGE_MAPS: u32 = LEVEL_7;
/// Higher limits for the size of a slot.
pub const LARGE_SLOTS: u32 = LEVEL_7;

/// Passwords, single sign-on and sign-outs in the console.
pub const CONSOLE_LOGINS: u32 = LEVEL_8;
/// Versions that keep the id which another store gave them.
pub const FOREIGN_VERSION_IDS: u32 = LEVEL_8;
/// The IAM API and what only it can store.
pub const IAM_API: u32 = LEVEL_8;
/// Moves of objects between the tiers of INTELLIGENT_TIERING.
pub const INTELLIGENT_TIERING: u32 = LEVEL_8;
/// Quotas that count metadata.
pub const METADATA_QUOTAS: u32 = LEVEL_8;
/// Splits of partitions, and the partition table that records them.
pub const PARTITION_SPLITS: u32 = LEVEL_8;
/// The root leader's report of connections that fail in one direction.
pub const REACHABILITY: u32 = LEVEL_8;
/// The ready-made policy `bucket:NAME:read-write`.
pub const READ_WRITE_POLICY: u32 = LEVEL_8;
/// The root leader's report of blocked rebuilds.
pub const REBUILD_WAITS: u32 = LEVEL_8;
/// The options `--no-tags` and `--kms-key` of a remote.
pub const REMOTE_OPTIONS: u32 = LEVEL_8;
/// Taking over the settings in another cluster's backup.
pub const TAKEOVERS: u32 = LEVEL_8;
/// Version ids that are unique in their bucket.
pub const UNIQUE_VERSION_IDS: u32 = LEVEL_8;
/// Raft groups whose number of voters rises and falls with the drives.
pub const VOTER_RESIZING: u32 = LEVEL_8;

/// Automatic failover to the metadata mirror.
pub const AUTO_FAILOVER: u32 = LEVEL_9;
/// The root group doubts a jump of the clocks until the operator accepts it.
pub const CLOCK_ACCEPTANCE: u32 = LEVEL_9;
/// Partitions store which of their objects have lost data.
pub const LOSS_ROWS: u32 = LEVEL_9;
/// A higher limit on the number of access keys.
pub const MANY_ACCESS_KEYS: u32 = LEVEL_9;
/// A higher limit on the number of buckets.
pub const MANY_BUCKETS: u32 = LEVEL_9;
/// Periodic copies of the metadata on the cluster's own drives.
pub const METADATA_COPY: u32 = LEVEL_9;
/// Invitations that let a new machine take over the drives of a silent node.
pub const NODE_ADOPTION: u32 = LEVEL_9;
/// Bucket policies with elements that releases of level 8 cannot read.
pub const POLICY_EXTENSIONS: u32 = LEVEL_9;
/// Single sign-on sessions that are named after the token's `sub` claim.
pub const SESSION_NAMES_FROM_SUB: u32 = LEVEL_9;
/// Splits of partitions that stay busy.
pub const SPLITS_BY_LOAD: u32 = LEVEL_9;
/// Preconditions that are given when a multipart upload is created, and checked when it completes.
pub const UPLOAD_CONDITIONS: u32 = LEVEL_9;

/// Rows that record evidence of lost writes, and stop deletions until an operator confirms them.
pub const DOUBTS: u32 = LEVEL_10;
/// A bucket whose import from another store is finished still takes an export.
pub const EXPORTS_INTO_FINISHED_IMPORTS: u32 = LEVEL_10;
/// Ids that jump at every election, and past the removal horizon of a drive.
pub const ID_JUMPS: u32 = LEVEL_10;
/// The time that ends locks rises only in steps, and a jump of running clocks stops it.
pub const CLOCK_JUMPS: u32 = LEVEL_10;
/// Partitions store which readable objects lack shards, and whether their losses have a known cause.
pub const SHORT_ROWS: u32 = LEVEL_10;
/// A slot moves with the remains of its lost blobs. An older release would move it back.
pub const MOVING_REMAINS: u32 = LEVEL_10;
/// Notes on every drive and in every state folder of how far the metadata groups have come.
pub const REACHED_NOTES: u32 = LEVEL_10;
/// A fill fetches many shards of a source in one call.
pub const BATCHED_FILLS: u32 = LEVEL_10;
/// Descriptions of access keys. An older release would leave one behind when it removes the key.
pub const KEY_DESCRIPTIONS: u32 = LEVEL_10;
/// The root group stores when each access key was last used.
pub const KEY_USES: u32 = LEVEL_10;
/// Master keys that the Transit engine of Vault wraps. An older release would take their facts for a part of their names.
pub const TRANSIT_KEYS: u32 = LEVEL_10;
/// The row `settings` of the directory, which all nodes obey.
pub const CLUSTER_SETTINGS: u32 = crate::commands::LEVEL_11;
