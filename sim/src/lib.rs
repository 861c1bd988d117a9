#![doc = include_str!("../README.md")]
#![cfg(madsim)]

mod bugs;
mod callers;
mod calm;
mod canary;
mod cluster;
mod command;
mod companions;
mod confirmation;
mod defects;
mod diff;
mod drills;
mod durability;
mod first_buckets;
mod guarded;
mod heap;
mod identities;
mod inventory;
mod judge;
mod late;
mod leaks;
mod lifecycle;
mod log;
mod margin;
mod nemesis;
mod next;
mod once;
mod outcome;
mod plan;
mod processes;
mod progress;
mod protection;
mod receiver;
mod report;
mod reproduce;
mod rights;
mod root;
mod run;
mod scenarios;
mod shrink;
mod status_checks;
mod sweep;
mod timeline;
mod which;

pub use command::main;
use jepsen_like::violation;
