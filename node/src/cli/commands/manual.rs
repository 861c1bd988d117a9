//! The commands under "Shell and manual": completions and reference pages, generated from the definition of the command line.

pub(crate) mod markdown;
pub(crate) mod reference;
