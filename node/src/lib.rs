#![doc = include_str!("../README.md")]

pub mod addition;
pub mod config;
pub mod discovery;
pub mod drives;
pub mod file_edits;
mod fingerprint;
pub mod founding;
mod founding_note;
pub mod inspect;
pub mod joining;
mod level_note;
mod look_alikes;
mod map_follower;
pub mod map_note;
mod metrics;
pub mod node;
pub mod operator;
pub mod overview;
pub mod plural;
pub mod raft_groups;
pub mod recover;
pub mod replacement;
pub mod report;
pub mod secrets;
mod serving;
pub mod settings;
mod spare_watch;
pub mod status;
pub mod survey;
mod text_notes;
pub mod tolerance;

pub use crate::node::Node;
pub use crate::serving::HeldBytes;
pub use crate::settings::Settings;
pub use repair::SealedVolume;
pub use storage::{List, ListedShard};
