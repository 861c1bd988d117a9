#![doc = include_str!("../README.md")]

mod catch_up;
pub mod client;
pub mod clock;
pub mod commands;
mod compat;
pub mod directory;
mod error;
pub mod feature;
pub mod level;
pub mod live_map;
mod messages;
pub mod partitions;
mod policy;
mod reason;
pub mod root;
pub mod root_messages;
mod rows;
pub mod service;
mod soft_state;
pub mod trust;

pub use catch_up::CatchUp;
pub use client::Client;
pub use client::IDENTITY_AGE_MAX;
pub use client::account_edits::KeyChange;
pub use client::doubts::DeletionDeferral;
pub use client::key_uses::LastUses;
pub use directory::accounts::{Account, Holder};
pub use directory::counted_orphans::CountedOrphans;
pub use directory::diverged::DivergedReplica;
pub use directory::doubts::Doubt;
pub use directory::key_description::KeyDescription;
pub use directory::key_ring::RingKey;
pub use directory::missed_restores::MissedRestoreRow;
pub use directory::transit::TransitEngine;
pub use directory::unreadable::{AcknowledgedLoss, KeyObstacle};
pub use directory::upload_expiry::UploadExpiry;
pub use directory::{Directory, Edit, Row};
pub use error::Error;
pub use live_map::{
    ClassDefinition, DriveFacts, Holds, Invitation, LiveMap, MapDrive, MapEdit, MapHead, MapNode, Membership, Newcomer, StorageClass,
};
pub use messages::heartbeat::{DriveHealth, Health, Heartbeat, REFOUNDED_MAX, TO_BE_REPLACED_MAX};
pub use messages::leader::{DriveRoom, FillFailure, LastCopy, NO_ROOM, RoomySlot, WastefulSlot};
pub use partitions::PartitionTable;
pub use policy::allocator::Allocator;
pub use policy::durability::{Durability, default_scheme, describe, durability};
pub use policy::replicas::{place_replicas, replacement};
pub use reason::Reason;
pub use root::Root;
pub use root::drives::current_map;
pub use rows::bucket_access::{AccessPart, BucketAccess, BucketView, refusals};
pub use rows::key_use::{KeyUse, SignedApi};
pub use rows::{Bootstrap, Bucket, BucketLifecycle, BucketState, Group, Identity, NewDrive, Plan, Replacement, SALT_BYTES, Tags, Work};
pub use service::{Service, ServiceOptions};
pub use soft_state::changes::Changes;
pub use soft_state::copy_hold::CopyHold;
pub use soft_state::reach::Reachability;
pub use soft_state::rebuild_delays::RebuildDelays;

// These modules are public at the root of the crate, whichever folder holds them.
pub use directory::{accounts, backups, iam, imported_keys, roles, tenants};
pub use messages::{movement, relocation, tally};
pub use policy::{allocator, durability, replicas, scheme_choice, stand_in};
pub use rows::{recoveries, replication};
pub use soft_state::{changes, liveness, open_volumes};

/// The former name of [`liveness`].
pub use liveness as watch;
