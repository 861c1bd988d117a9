#![doc = include_str!("../README.md")]

pub mod catch_up;
pub mod changes;
pub mod client;
pub mod clock;
pub mod commands;
pub mod directory;
mod error;
pub mod feature;
pub mod level;
pub mod live_map;
pub mod messages;
pub mod partitions;
pub mod policy;
mod reason;
pub mod root;
pub mod root_messages;
pub mod rows;
pub mod testing;
pub mod trust;
pub mod volume_table;

pub use catch_up::CatchUp;
pub use changes::Changes;
pub use client::Client;
pub use client::IDENTITY_AGE_MAX;
pub use client::account_edits::KeyChange;
pub use client::arriving_parts::ArrivingPart;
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
pub use messages::reachability::Reachability;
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
