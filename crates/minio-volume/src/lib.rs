#![doc = include_str!("../README.md")]

mod checksum;
mod container;
mod dare;
mod drives;
mod error;
mod folder;
mod hand_over;
mod key;
mod key_files;
mod listing;
mod master_key;
mod message_pack;
mod moved;
mod object;
mod quorum;
mod reader;
mod record;
mod settings;
#[cfg(test)]
mod tests;
mod volume;
mod walk;

pub use checksum::{Checksum, ChecksumAlgorithm};
pub use drives::{DriveReport, DriveState, SetReport};
pub use error::{Error, Finding};
pub use folder::{DriveFile, DriveFolder, EntryKind, RealFolder, WritableFolder};
pub use hand_over::hand_over;
pub use key::{Content, Key, Version};
pub use key_files::{DriveFiles, KeyFiles};
pub use master_key::MasterKey;
pub use moved::{is_moved, mark_moved};
pub use object::{Encryption, Object, Part};
pub use reader::ObjectReader;
pub use record::VersionId;
pub use settings::{BucketSettings, IamFile, IamKind};
pub use volume::Volume;
pub use walk::KeyWalk;
