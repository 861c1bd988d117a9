//! The commands under "Back up, replicate and recover": keep copies elsewhere, and bring a damaged store back.

pub mod backup;
pub mod clock;
pub mod lost_objects;
pub mod metadata_group;
pub mod recover;
pub mod remotes;
pub mod replication;
