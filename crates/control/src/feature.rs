//! Feature gates: the [cluster level](crate::level) from which each feature may be used. Features up to the
//! [base level](crate::level::BASE_LEVEL) need none, because every store rises to it before it serves.
//!
//! During a rolling upgrade, a node must not store or send what an older node would misread. So a feature of a later level gets a constant
//! here: `control.require_level_of(feature::NAME, deadline)` waits for it, and `control.level() >= feature::NAME` tests for it.
//! The client's level is cached: it may lag, but never runs ahead. A state machine compares the level in its own rows instead, so that
//! all replicas decide alike.
//!
//! Always holds: a released constant keeps its value.

/// The level of the cluster's settings and of the audit stream.
pub const LEVEL_11: u32 = 11;

/// A replication task records whether a change of tags or a resync has asked for it.
pub const TASK_CAUSES: u32 = LEVEL_11;
/// A partition gets the name of a new bucket with the command that opens it.
pub const NAMED_OPENING: u32 = LEVEL_11;
/// The row `minio-conversion` of the directory. An older node would serve a store whose conversion is not finished.
pub const MINIO_CONVERSION: u32 = LEVEL_11;
/// The row `settings` of the directory, which all nodes obey.
pub const CLUSTER_SETTINGS: u32 = LEVEL_11;
/// The rows `key-terms` of the directory. An older node would give such a key all the rights of its parent.
pub const SERVICE_ACCOUNTS: u32 = LEVEL_11;
/// The command `ReplaceSecret`.
pub const REPLACED_SECRETS: u32 = LEVEL_11;
/// MinIO's admin API, and the rows `minio-policy`. An older node would change a policy and leave its original text standing.
pub const MINIO_ADMIN: u32 = LEVEL_11;

/// The row of a part keeps the checksum that its client sent.
pub const SENT_CHECKSUMS: u32 = LEVEL_11;

/// The rows `audit-target` of the directory. An older node would post none of its audit records to them.
pub const AUDIT_WEBHOOKS: u32 = LEVEL_11;

/// A copy of an object onto itself keeps its blobs.
pub const SELF_COPIES: u32 = LEVEL_11;
