//! The integration tests of the gateway. They are one binary, so that they are linked once.
#![cfg(not(madsim))]
#![allow(clippy::unwrap_used, reason = "tests")]

mod abandoned;
mod answers;
mod attributes;
mod cache;
mod classes;
mod cluster;
mod copier;
mod deadlines;
mod dispatch;
mod edge;
mod encryption;
mod errors;
mod expiration;
mod fidelity;
mod forms;
mod huge;
mod links;
mod lock;
mod operations;
mod permissions;
mod quotas;
mod settings;
mod slow_clients;
mod stack;
mod transit;
mod unset;
mod websites;
mod wide;
mod worker;
