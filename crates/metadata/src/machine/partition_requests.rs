//! Routes each [`PartitionCommand`] and [`PartitionQuery`] to the file that implements it.
//!
//! The partition's phase has admitted the request. A command that reads keys must do so through [`OwnedRows`].

use consensus::{Rows, RowsMut};

use crate::Error;
use crate::format::partition_messages::{PartitionCommand, PartitionQuery, PartitionReply};
use crate::machine::owned::OwnedRows;
use crate::machine::{ages, jumps, lifecycle, losses, queued, recovery_mark, short};

pub(crate) fn apply(rows: &mut RowsMut<'_>, command: PartitionCommand) -> Result<PartitionReply, Error> {
    match command {
        PartitionCommand::Loss(command) => losses::apply(rows, command, losses::ROWS_MAX).map(PartitionReply::Changed),
        PartitionCommand::Short(command) => short::apply(rows, command, losses::ROWS_MAX).map(|()| PartitionReply::Done),
        PartitionCommand::ForgetTimes { acceptance, kept_ms_max, after } => {
            lifecycle::forget_times(rows, acceptance, kept_ms_max, after).map(PartitionReply::LastBucket)
        }
    }
}

pub(crate) fn answer(rows: &OwnedRows<'_, Rows<'_>>, query: PartitionQuery) -> Result<PartitionReply, Error> {
    match query {
        PartitionQuery::Losses { from, max } => losses::page(rows, &from, max, losses::ROWS_MAX).map(PartitionReply::Losses),
        PartitionQuery::Short { from } => short::page(rows, &from).map(PartitionReply::Short),
        PartitionQuery::Unexplained { at, cause } => losses::are_unexplained(rows, &at, cause).map(PartitionReply::Unexplained),
        PartitionQuery::Queued { from } => queued::page(rows, from, queued::PAGE_WORK).map(PartitionReply::Queued),
        PartitionQuery::RecoveredAt => recovery_mark::recovered_at(rows).map(PartitionReply::RecoveredAt),
        PartitionQuery::HasSkipped(revision) => jumps::has_skipped(rows, revision).map(PartitionReply::HasSkipped),
        PartitionQuery::Acceptance => Ok(PartitionReply::Acceptance(ages::acceptance(rows)?.0)),
    }
}
