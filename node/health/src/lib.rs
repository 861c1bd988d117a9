#![doc = include_str!("../README.md")]

pub mod cause;
pub mod check;
pub mod diverged;
pub mod mirror;
pub mod missed_restores;
pub mod overview;
pub mod partition_list;
pub mod state_watch;
pub mod survival;
pub mod tolerance;
pub mod unwritable;
pub mod usage;
