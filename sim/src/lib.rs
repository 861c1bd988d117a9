#![doc = include_str!("../README.md")]
#![cfg(madsim)]

mod callers;
pub mod calm;
mod canary;
mod chores;
pub mod clocks;
pub mod cluster;
mod companions;
mod confirmation;
pub mod domain_question;
mod driver;
mod epilogue;
pub mod fault_log;
pub mod first_buckets;
mod guarded;
mod identities;
pub mod judge;
mod late;
mod lifecycle;
mod loads;
mod margin;
pub mod nemesis;
mod next;
mod outage;
pub mod plan;
pub mod protection;
mod ranking;
mod read_back;
pub mod receiver;
pub mod rights;
pub mod run;
pub mod shaped_reads;
pub mod snapshots;
mod status_checks;
mod strike;
mod tap;
mod tenants;
pub mod timeline;

pub use driver::{KeyPattern, Writers, drill, main, main_of_drills};
use jepsen_like::violation;
pub use sim_base::log;
use sim_base::{armed, counters, exposure, fail_fast, inventory, root, subject};
