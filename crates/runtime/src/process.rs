//! The process of a production node: its executor, its limits and its signals.

pub use crate::side::process::{
    block_on, cores, extend_start, forbid_core_dumps, memory_bytes, memory_limit_bytes, notify_ready, open_files_max, raise_open_files,
    resident_bytes, stop_requested,
};
