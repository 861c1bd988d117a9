#![doc = include_str!("../README.md")]

mod policy;
pub mod service;
mod soft_state;

pub use service::{Service, ServiceOptions, StartCopy};
pub use soft_state::copy_hold::CopyHold;
pub use soft_state::rebuild_delays::RebuildDelays;
pub use soft_state::{liveness, open_volumes};
