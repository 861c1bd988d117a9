#![doc = include_str!("../README.md")]

pub mod class;
pub mod cluster;
pub mod deletion;
pub mod encryption;
pub mod ids;
pub mod layout;
pub mod lifecycle;
pub mod limits;
pub mod lineages;
pub mod rank;
pub mod record;
pub mod wire;

pub use class::ClassName;
pub use cluster::{ClusterMap, Drive, DriveState, Node, Zone};
pub use deletion::DeletionToken;
pub use ids::*;
pub use layout::{Scheme, SlotPlace, Volume, VolumeState};
pub use lifecycle::Lifecycle;
pub use lineages::Lineages;
pub use rank::RankedId;
pub use record::{BlobRef, Body, Checksum, ChecksumKind, Marker, Record, Version, VersionId, Versioning};
