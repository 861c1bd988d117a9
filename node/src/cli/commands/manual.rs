//! The commands under "Shell and manual": completions and reference pages, generated from the definition of the command line.

pub mod markdown;
pub mod reference;
