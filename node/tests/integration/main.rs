//! Tests of the real binary. They are one test binary, so they are linked once.
//!
//! Tests run side by side, as threads or as processes. Each has its own temporary folder, and uses port 0 or `ports::reserve`.
//! That goes for metrics too: the default metrics port belongs to one test in `watched`.
#![cfg(not(madsim))]
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::unwrap_used, reason = "tests of real processes and files")]

mod accounts;
mod admin;
mod apply;
mod audit;
mod backups;
mod bucket_settings;
mod clocks;
mod command_line;
mod copies;
mod deploy;
mod drive_health;
mod edited;
mod endpoint;
mod events;
mod failover;
mod fences;
mod few_files;
mod files;
mod first_minutes;
mod from_minio;
mod frozen;
mod full;
mod identities;
mod import;
mod jobs;
mod joining;
mod keys;
mod kill;
mod losses;
mod machines;
mod mirror;
mod mover;
mod moves;
mod new_drives;
mod packaging;
mod ports;
mod process;
mod reach;
mod recover;
mod reencoding;
mod reference;
mod released;
mod replace;
mod restore;
mod roles;
mod s3;
mod secret_change;
mod secrets;
mod server;
mod shrinking;
mod sign_in;
mod slow_slots;
mod small_clusters;
mod space;
mod splits;
mod stopping;
mod takeover;
mod tenants;
mod three_zones;
mod tls;
mod transitions;
mod version_ids;
mod versions;
mod voters;
mod waiting;
mod watched;
mod webhook;
mod workloads;
mod zones;
