//! The commands of the `keepstone` binary, one file each, and what they share.
//!
//! A command reads its flags and files, calls the library, and prints: results to stdout, remarks to stderr.

// Must come first: only the modules below it see its macros `out!`, `outln!` and `errln!`.
#[macro_use]
pub mod output;

pub mod access_key;
pub mod account;
pub mod adopt;
pub mod apply;
pub mod audit;
pub mod backup;
pub mod bootstrap;
pub mod bucket;
mod bucket_metrics;
pub mod bucket_restore;
pub mod clock;
pub mod console;
pub mod drive;
pub mod drive_add;
pub mod drive_failover;
pub mod drive_list;
pub mod encryption_key;
pub mod endpoint;
pub mod endpoint_rules;
pub mod export;
pub mod health;
pub mod import;
pub mod init;
pub mod join;
pub mod lost_objects;
pub mod mc;
pub mod metadata_group;
pub mod node;
pub mod oidc;
pub mod ok_to_stop;
pub mod operator;
pub mod partition;
pub mod plan;
pub mod policy;
pub mod quota;
pub mod rate_limit;
pub mod recover;
pub mod reference;
pub mod remotes;
pub mod replication;
pub mod reshape;
pub mod role;
pub mod scrub;
pub mod secret;
pub mod server;
pub mod settings;
pub mod sign_on;
pub mod status;
pub mod token;
pub mod trace;
pub mod transit;
pub mod up;
pub mod uploads;
pub mod usage;
pub mod user;
pub mod webhook;

mod admin_flags;
mod allocator;
mod author;
mod certificate;
pub mod class;
mod command_table;
mod data_folder;
pub mod default_config;
mod drain;
pub mod duration;
mod files;
mod first_login;
pub mod help;
mod journal;
mod label;
mod leniency;
mod level_hold;
mod list;
pub mod markdown;
mod maximum;
mod minio_arguments;
mod minio_drives;
mod mirror_flags;
mod node_folders;
mod preview;
pub mod process;
mod ready_made;
mod remote_flags;
mod run_as;
pub mod running;
mod secret_watch;
mod served;
pub mod serving;
mod setup;
mod size;
mod start_obstacles;
mod startup;
pub mod store_flags;
mod variables;
mod waiting;
mod wide_scheme;

use std::time::Duration;

/// Why a command failed. [`process::run`] prints it.
pub type Failure = Box<dyn std::error::Error>;

/// How long a command waits for the cluster to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// How long a command waits for the nodes to send the bootstrap record.
const FIND_WAIT: Duration = Duration::from_secs(2);
/// Within this many seconds every node applies a change of access keys or permissions.
const IN_FORCE_S: u64 = placement::IDENTITY_AGE_MAX.as_secs();
