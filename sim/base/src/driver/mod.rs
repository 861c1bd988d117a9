//! The part of the driver that runs one seed in this process. Unlike the rest of this crate, it may use files, processes and real clocks.

pub mod defects;
pub mod drill;
pub mod heap;
pub mod outcome;
pub mod process;
pub mod reproduce;
pub mod source;
