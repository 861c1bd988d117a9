//! Commands and queries of a split. The order of fields and variants is a format.

use protocol::{BucketId, GroupId};
use serde::{Deserialize, Serialize};

use super::median::{Median, MedianCursor};
use crate::format::range::Range;
use crate::machine::ownership::{Child, Ownership};

/// What changes a partition's range or phase. The comments name the reply.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SplitCommand {
    /// Stop changing the rows, so that `child` can be made of them. `recovery_number` is the one that [`SplitQuery::State`] gave when
    /// the split began. [`super::FreezeStamp`]
    Freeze { child: Child, median: Box<Median>, recovery_number: u64 },
    /// Give the upper part to the child that was made of the rows with this hash, unless its split has ended. [`super::SplitOutcome`]
    HandOver { child: GroupId, hash: u64 },
    /// Keep the range and bar the child, unless its split has ended. [`super::SplitOutcome`]
    Abandon { child: GroupId },
    /// To a child: its parent has handed over the rows with this hash. Refused once it is barred. `()`
    Activate { hash: u64 },
    /// To a child: the partition table shows it as active. `()`
    ActivateByTable,
    /// To a child: refuse [`SplitCommand::Activate`] from now on. Whether it is active already: `bool`
    Bar,
    /// Own what the partition table says. It widens a range only once after a recovery, and only over complete rows. `()`
    SetRange { recovery_number: u64, ownership: Ownership },
    /// Remove some foreign rows. The sender has seen that all other positions have owners that answer, while the partition owned
    /// `range`. Whether none is left: `bool`
    Prune { range: Range },
}

/// What can be asked in every phase. The comments name the reply.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SplitQuery {
    /// Row `B`, and the number of the last recovery that the rows show, or 0. `(SplitState, u64)`
    State,
    /// One step of the walk for the median.
    Measure(Box<MedianCursor>),
    /// [`Query::Catalog`](crate::format::commands::Query::Catalog) for staged rows, which no client with envelopes reads.
    Catalog { from: BucketId },
}
