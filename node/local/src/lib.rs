#![doc = include_str!("../README.md")]

pub mod config;
pub mod discovery;
mod drive_size;
pub mod drives;
pub mod facts;
pub mod file_edits;
pub mod look_alikes;
pub mod map_follower;
pub mod memory;
pub mod notes;
pub mod plural;
pub mod progress_watch;
pub mod raft_groups;
pub mod report;
pub mod secrets;
pub mod settings;
pub mod settings_keeper;
pub mod split_figures;
pub mod state_folder;
pub mod stated_settings;
pub mod store_folders;
pub mod table_follower;
pub mod transit;
pub mod units;
