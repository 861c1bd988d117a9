//! The versions of a partition's commands and rows.

/// Command version 2 ([`consensus::StateMachine::version`]). It adds `DiscardUploads` and objects above 5 TiB. The conditions of
/// a deletion by version id apply to the current version, and a key's modification times do not go backwards.
pub(crate) const VERSION_2: u32 = 2;
/// Command version 3. It adds [`crate::Terms`], rows with extra facts, and the commands after `DiscardUploads`.
pub(crate) const VERSION_3: u32 = 3;
/// Command version 4. It adds storage classes, transitions, and the commands after `Rewrap`.
pub(crate) const VERSION_4: u32 = 4;
/// Command version 5. It adds ranks, replicas, replication tasks, holds, and the commands after `SeedUsage`.
pub(crate) const VERSION_5: u32 = 5;
/// The commands and rows of level 8.
pub(crate) const VERSION_6: u32 = 6;
/// The commands and rows of level 9. It adds [`crate::PartitionCommand`], and stores inline bodies in [pieces](crate::machine::pieces).
pub(crate) const VERSION_7: u32 = 7;
/// The commands and rows of level 10.
pub(crate) const VERSION_8: u32 = 8;
/// From this version on, `EndOverdue` looks at the parts of an upload, and a replication task records its causes. It adds the commands
/// after `Split`, and needs level 11.
pub(crate) const VERSION_9: u32 = 9;
