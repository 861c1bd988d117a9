//! The commands under "Back up, replicate and recover": keep copies elsewhere, and bring a damaged store back.

pub(crate) mod backup;
pub(crate) mod clock;
pub(crate) mod lost_objects;
pub(crate) mod metadata_group;
pub(crate) mod recover;
pub(crate) mod remotes;
pub(crate) mod replication;
