#![doc = include_str!("../README.md")]
#![cfg(madsim)]

mod armed;
mod callers;
pub mod calm;
mod canary;
mod chores;
pub mod clocks;
pub mod cluster;
mod companions;
mod confirmation;
mod driver;
mod exposure;
mod fail_fast;
pub mod first_buckets;
mod guarded;
mod identities;
pub mod inventory;
pub mod judge;
mod late;
mod lifecycle;
mod loads;
pub mod log;
mod margin;
pub mod nemesis;
mod next;
pub mod plan;
pub mod protection;
mod ranking;
pub mod receiver;
mod releases;
pub mod rights;
pub mod root;
pub mod run;
pub mod snapshots;
mod status_checks;
mod strike;
mod subject;
mod tap;
mod tenants;
pub mod timeline;

pub use driver::{KeyPattern, Writers, drill, main, main_of_drills};
use jepsen_like::violation;
