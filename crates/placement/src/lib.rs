#![doc = include_str!("../README.md")]

pub mod allocator;
mod cache;
pub mod changes;
pub mod client;
pub mod commands;
pub mod durability;
mod error;
mod heartbeat;
mod leader;
mod move_choice;
pub mod open_volumes;
pub mod replicas;
pub mod root;
mod rows;
pub mod scheme_choice;
pub mod service;
pub mod watch;

pub use allocator::Allocator;
pub use changes::Changes;
pub use client::Client;
pub use client::IDENTITY_AGE_MAX;
pub use durability::{Durability, default_scheme, describe, durability};
pub use error::Error;
pub use heartbeat::{DriveHealth, Health, Heartbeat, REFOUNDED_MAX, TO_BE_REPLACED_MAX};
pub use leader::{DriveRoom, FillFailure, LastCopy, NO_ROOM, RoomySlot};
pub use replicas::{place_replicas, replacement};
pub use root::Root;
pub use root::drives::current_map;
pub use rows::{Bootstrap, Bucket, BucketLifecycle, BucketState, Group, Identity, NewDrive, Plan, Replacement, SALT_BYTES, Tags, Work};
pub use service::Service;
