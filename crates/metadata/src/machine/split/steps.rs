//! The steps that change a partition's range and phase.
//!
//! Always holds:
//! - **A position has at most one owner that serves it.** The parent gives it up before the child is activated.
//! - **Whatever ends a freeze bars its child.** So a child is only ever handed the rows of the one freeze that it was made of.
//! - A command never changes `low`. Only the first [`set_range`] after a recovery raises `high`, and never beyond the complete range.

use consensus::RowsMut;
use protocol::GroupId;

use super::counts::{self, Side};
use super::median::Median;
use crate::Error;
use crate::error::{malformed, stale};
use crate::format::keys;
use crate::format::range::Range;
use crate::format::rows::Read;
use crate::machine::ownership::{Child, FreezeStamp, Ownership, PruneStage, Pruning, SplitOutcome, SplitPhase, SplitState};
use crate::machine::{events, hold, jumps, recovery_mark, replication};

pub(crate) fn state(rows: &impl Read) -> Result<(SplitState, u64), Error> {
    Ok((SplitState::of(rows)?, recovery_mark::mark(rows)?.map_or(0, |(number, _)| number)))
}

pub(crate) fn freeze(rows: &mut RowsMut<'_>, child: Child, median: Median, recovery_number: u64) -> Result<FreezeStamp, Error> {
    let mut state = state_under(rows, recovery_number)?;
    match &state.phase {
        _ if state.awaits_range || child.group <= state.last_child => return stale(),
        SplitPhase::Frozen { child: frozen_for, copy, .. } if frozen_for.group == child.group => return Ok(*copy),
        SplitPhase::Serving if state.pruning.is_none() && rows.get(&[keys::RESTORE_MARK]).is_none() => {}
        _ => return Err(malformed("a partition splits only while it serves, is pruned, and has no unconfirmed restore")),
    }
    if child.voters.is_empty() || state.ownership.range.split_at(&median.at).is_none() {
        return Err(malformed("a split needs a child with voters, and a position inside the range"));
    }
    let copy = FreezeStamp { hash: rows.state_hash(), command_version: rows.version() };
    counts::note_lower(rows, median.at.bucket, median.lower);
    state.phase = SplitPhase::Frozen { child, at: median.at, copy };
    state.store(rows);
    Ok(copy)
}

/// Turn a copy of a parent's rows into those of its inactive child, and return the command version at which that starts. The result depends
/// on the rows alone. The caller must drop the parent's sessions: clients count their commands from 1 in each group.
///
/// Fails with [`Error::StaleAttempt`], and changes nothing, unless the rows are frozen for `child` with this `hash`.
pub fn convert(rows: &mut RowsMut<'_>, child: GroupId, hash: u64) -> Result<u32, Error> {
    let parent = SplitState::of(rows)?;
    let SplitPhase::Frozen { child: frozen_for, at, copy } = parent.phase else { return stale() };
    if parent.awaits_range || frozen_for.group != child || copy.hash != hash {
        return stale();
    }
    let ownership = Ownership::new(Range::new(Some(at), parent.ownership.range.high), parent.ownership.next);
    let mut state =
        SplitState { complete: parent.complete, phase: SplitPhase::Inactive { copy, is_barred: false }, ..SplitState::default() };
    counts::note_foreign(rows, Side::Lower)?;
    jumps::forget_deferred(rows, copy.command_version);
    forget_totals(rows)?;
    own(rows, &mut state, ownership)?;
    state.store(rows);
    Ok(copy.command_version)
}

pub(crate) fn hand_over(rows: &mut RowsMut<'_>, child: GroupId, hash: u64) -> Result<SplitOutcome, Error> {
    let mut state = SplitState::of(rows)?;
    if let Some(outcome) = decided(&state, child)? {
        return Ok(outcome);
    }
    let SplitPhase::Frozen { child: frozen_for, at, copy } = std::mem::replace(&mut state.phase, SplitPhase::Serving) else {
        return stale();
    };
    if frozen_for.group != child || copy.hash != hash {
        return stale();
    }
    let ownership = Ownership::new(Range::new(state.ownership.range.low.clone(), Some(at)), Some(frozen_for));
    counts::note_foreign(rows, Side::Upper)?;
    own(rows, &mut state, ownership)?;
    SplitState { last_child: child, outcome: Some(SplitOutcome::HandedOver), ..state }.store(rows);
    Ok(SplitOutcome::HandedOver)
}

/// It may come before the freeze, which it then prevents.
pub(crate) fn abandon(rows: &mut RowsMut<'_>, child: GroupId) -> Result<SplitOutcome, Error> {
    let state = SplitState::of(rows)?;
    if let Some(outcome) = decided(&state, child)? {
        return Ok(outcome);
    }
    match &state.phase {
        SplitPhase::Serving => {}
        SplitPhase::Frozen { child: frozen_for, .. } if frozen_for.group <= child => counts::forget(rows),
        SplitPhase::Frozen { .. } | SplitPhase::Inactive { .. } => return stale(),
    }
    SplitState { phase: SplitPhase::Serving, last_child: child, outcome: Some(SplitOutcome::Abandoned), ..state }.store(rows);
    Ok(SplitOutcome::Abandoned)
}

/// How the split to `child` has ended, if it has. Fails if the rows cannot tell: recovered ones may lack the true decision.
fn decided(state: &SplitState, child: GroupId) -> Result<Option<SplitOutcome>, Error> {
    match state.outcome {
        _ if state.awaits_range => stale(),
        _ if child > state.last_child => Ok(None),
        Some(outcome) if child == state.last_child => Ok(Some(outcome)),
        _ => stale(),
    }
}

/// `hash` is `None` if the partition table has decided.
pub(crate) fn activate(rows: &mut RowsMut<'_>, hash: Option<u64>) -> Result<(), Error> {
    let state = state_of_child(rows)?;
    if let SplitPhase::Inactive { copy, is_barred } = state.phase {
        if hash.is_some_and(|hash| is_barred || hash != copy.hash) {
            return stale();
        }
        SplitState { phase: SplitPhase::Serving, ..state }.store(rows);
    }
    Ok(())
}

pub(crate) fn bar(rows: &mut RowsMut<'_>) -> Result<bool, Error> {
    let state = state_of_child(rows)?;
    let SplitPhase::Inactive { copy, .. } = state.phase else { return Ok(true) };
    SplitState { phase: SplitPhase::Inactive { copy, is_barred: true }, ..state }.store(rows);
    Ok(false)
}

pub(crate) fn set_range(rows: &mut RowsMut<'_>, recovery_number: u64, ownership: Ownership) -> Result<(), Error> {
    let state = state_under(rows, recovery_number)?;
    let present = &state.ownership.range;
    if ownership.range.low != present.low {
        return Err(malformed("the lower end of a range never changes"));
    }
    if !state.awaits_range && !present.includes(&ownership.range) {
        return stale();
    }
    replace_range(rows, state, ownership)
}

/// Make staged rows those of the owner of `ownership`. They are its own or an ancestor's, and complete for its range.
pub(crate) fn adopt(rows: &mut RowsMut<'_>, ownership: Ownership) -> Result<(), Error> {
    let mut state = SplitState::of(rows)?;
    if ownership.range.low != state.ownership.range.low {
        forget_totals(rows)?;
    }
    if matches!(state.phase, SplitPhase::Inactive { .. }) {
        state.phase = SplitPhase::Serving;
    }
    replace_range(rows, state, ownership)
}

/// Let recovered rows serve no key until [`super::SplitCommand::SetRange`], even if they are older than their row `B`. A recovery does that
/// by itself only to rows that have one. Call it only where partitions may have split: an older release sets no range.
pub fn await_range(rows: &mut RowsMut<'_>) -> Result<(), Error> {
    SplitState::of(rows)?.await_range(rows);
    Ok(())
}

fn replace_range(rows: &mut RowsMut<'_>, mut state: SplitState, ownership: Ownership) -> Result<(), Error> {
    if ownership.range.is_empty() || ownership.range.high.is_some() != ownership.next.is_some() {
        return Err(malformed("a range holds some position, and has a next partition exactly if it has an upper end"));
    }
    if !state.complete.includes(&ownership.range) {
        return Err(malformed("rows of this range were pruned here"));
    }
    let is_changed = ownership.range != state.ownership.range;
    if let SplitPhase::Frozen { child, .. } = &state.phase {
        (state.last_child, state.outcome, state.phase) = (child.group, Some(SplitOutcome::Abandoned), SplitPhase::Serving);
        counts::forget(rows);
    }
    if is_changed {
        state.outcome = ownership.next.as_ref().filter(|next| next.group == state.last_child).map(|_| SplitOutcome::HandedOver);
        counts::forget(rows);
        own(rows, &mut state, ownership)?;
    } else {
        state.ownership = ownership;
    }
    SplitState { awaits_range: false, ..state }.store(rows);
    Ok(())
}

/// Take another range, and begin to prune anew.
fn own(rows: &impl Read, state: &mut SplitState, ownership: Ownership) -> Result<(), Error> {
    let pruning = Pruning { through: rows.counters()?.revision, stage: PruneStage::Tasks };
    state.pruning = (ownership.range != Range::WHOLE).then_some(pruning);
    state.ownership = ownership;
    Ok(())
}

/// Totals of the past stay with the parent, so that their sums over all partitions do not change.
fn forget_totals(rows: &mut RowsMut<'_>) -> Result<(), Error> {
    hold::forget_bytes(rows)?;
    events::queue::forget_dropped(rows)?;
    replication::forget_sent(rows)
}

fn state_under(rows: &impl Read, recovery_number: u64) -> Result<SplitState, Error> {
    let (state, present) = state(rows)?;
    if present == recovery_number { Ok(state) } else { stale() }
}

/// A replica that was created empty has no lower end, so it never passes for a child.
fn state_of_child(rows: &impl Read) -> Result<SplitState, Error> {
    Some(SplitState::of(rows)?).filter(|state| state.ownership.range.low.is_some()).ok_or_else(|| malformed("these rows are not a child's"))
}
