//! Splitting a partition at a position. The parent keeps the lower part. Its child begins as a copy of all its rows, and takes the upper.
//!
//! | step | in | effect |
//! |---|---|---|
//! | [`Walks::median`](crate::Walks::median) | parent | finds the position |
//! | [`SplitCommand::Freeze`] | parent | its rows stop changing |
//! | [`convert`] | each copy | the rows become those of an inactive child |
//! | [`SplitCommand::HandOver`] or [`SplitCommand::Abandon`] | parent | the decision; the first one that is applied wins |
//! | [`SplitCommand::Activate`] | child | it begins to serve |
//! | [`SplitCommand::Prune`] | both | foreign rows go |
//!
//! Every command is safe to repeat, and is served in every phase.

pub(crate) mod counts;
pub(crate) mod median;
pub(crate) mod messages;
pub(crate) mod prune;
pub(crate) mod steps;

pub use crate::machine::admission::{position_of_command, position_of_query};
pub use crate::machine::ownership::{Child, FreezeStamp, Ownership, Pruning, SplitOutcome, SplitPhase, SplitState};
pub use counts::BucketCounts;
pub use median::{Median, MedianCursor};
pub use messages::{SplitCommand, SplitQuery};
pub use steps::{await_range, convert};
