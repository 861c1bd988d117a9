//! Cluster time, which decides expiry. The leader proposes the clock readings of all root voters in one command. The state machine takes
//! their median.
//!
//! Always holds:
//!
//! - Cluster time goes back only by an operator's acceptance. Each mark but the first advances it by at most [`STEP_MS_MAX`].
//! - **Doubt stops time.** From version 11 it stands still while there is a [`ClockDoubt`].
//! - From version 12, both also hold for the rise of [`ClockStatus::reached_ms`], the time that ends locks.
//! - It moves only while a majority of the voters report clocks within [`AGREE_MS`] of each other, and never past all of those.
//! - So a minority of wrong or silent clocks can neither speed it up nor slow it down. If more are wrong, it stops unless they agree.
//!
//! Delayed readings do no harm, because cluster time is a lower bound.

use super::{Verdict, counters, decode_row, rule_levels, tables};
use crate::Error;
use crate::clock::{BEHIND_MS_MAX, ClockAcceptance, ClockDoubt, ClockStatus};
use crate::commands::{Reply, VERSION_11, VERSION_12};
use crate::root_messages::RootReply;
use bytes::Bytes;
use consensus::RowsMut;
use protocol::limits::SUSPECT_AFTER;
use protocol::{ReplicaId, wire};
use runtime::probe;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

const TIME: &[u8] = b"time";
const CLOCK: &[u8] = b"clock";
/// What the clocks would have shown when they jumped, for as long as that jump stops time.
const JUMP: &[u8] = b"clock-jump";
/// The [steps of the clocks](super::clock_steps) that end no lock yet.
pub(super) const STEPS: &[u8] = b"clock-steps";

/// How often the leader advances cluster time, counted in its own ticks.
pub const MARK_EVERY: Duration = Duration::from_secs(10);

/// Largest advance of one mark: thirty times [`MARK_EVERY`]. It limits the harm when most clocks are wrong together. After
/// a month of downtime, cluster time catches up in a day, unless the leader can confirm the gap and proposes marks without a pause.
pub const STEP_MS_MAX: u64 = crate::clock::STEP_MS_MAX;

/// Largest difference between clocks that agree: a minute, plus the greatest age of a reading.
pub const AGREE_MS: u64 = 60_000 + SUSPECT_AFTER.as_millis() as u64;

/// Most voters that a mark may name.
const VOTERS_MAX: usize = 64;

/// What is known of the clocks beside cluster time. The order of fields is a disk format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct ClockRow {
    /// Below cluster time: [`ClockStatus::reached_ms`]. Above: the accepted clocks, until cluster time has caught up.
    pub clocks_ms: Option<u64>,
    pub acceptance: Option<ClockAcceptance>,
}

/// Whether the row `key` changes by the mere passing of time.
pub fn is_ticking(key: &[u8]) -> bool {
    key == TIME || key == STEPS || key == super::COUNTERS
}

/// Take in what the voters' clocks showed; `None` for one that was not heard.
pub(super) fn mark(
    rows: &mut RowsMut<'_>,
    clocks: &[(ReplicaId, Option<u64>)],
    has_deadlines: fn(&RowsMut<'_>) -> bool,
) -> Result<Verdict, Error> {
    let voters: BTreeSet<ReplicaId> = clocks.iter().map(|(voter, _)| *voter).collect();
    if clocks.is_empty() || clocks.len() > VOTERS_MAX || voters.len() != clocks.len() {
        return Err(Error::Malformed("a mark of time names each voter once, and at most 64".into()));
    }
    let known = now_ms(rows.get(TIME));
    let shown: Vec<Option<u64>> = clocks.iter().map(|(_, shown)| *shown).collect();
    if !agree(&shown) {
        probe!("placement: cluster time was held as no majority of the clocks agrees");
        return Ok(Verdict::Unchanged(Reply::Time { now_ms: known }));
    }
    // The median is among the agreeing clocks: any majority of adjacent values includes the middle one.
    let shown = median(shown.into_iter().map(Option::unwrap_or_default).collect());
    let mut held = Verdict::Unchanged(Reply::Time { now_ms: known });
    if rows.version() >= VERSION_11 {
        let status = judge(rows, shown, has_deadlines);
        if follow_clocks(rows, &status, shown, has_deadlines) {
            held = Verdict::Changed(Reply::Time { now_ms: known });
        }
        if status.doubt.is_some() {
            return Ok(held);
        }
    }
    let next = if known == 0 { shown } else { shown.min(known.saturating_add(STEP_MS_MAX)) };
    if next < shown {
        probe!("placement: cluster time catches up in steps");
    }
    if next <= known {
        probe!("placement: cluster time was held");
        return Ok(held);
    }
    rows.put(TIME, &wire::encode(&next));
    Ok(Verdict::Changed(Reply::Time { now_ms: next }))
}

/// The status that a command acts on, by the rules of its version.
pub(super) fn judge(rows: &RowsMut<'_>, shown: u64, has_deadlines: fn(&RowsMut<'_>) -> bool) -> ClockStatus {
    let status = status(|key| rows.get(key), Some(shown));
    let status = if rows.version() >= VERSION_12 { status } else { status.by_cluster_time() };
    status.judged(jumped_from_ms(|key| rows.get(key)), || has_deadlines(rows))
}

/// Store that the clocks have jumped ahead, so that a restart does not make it look like downtime. The next mark judges it.
pub(super) fn note_jump(rows: &mut RowsMut<'_>, from_ms: u64) -> Verdict<RootReply> {
    if rows.get(JUMP).is_some() {
        return Verdict::Unchanged(RootReply::Done);
    }
    rows.put(JUMP, &wire::encode(&from_ms));
    Verdict::Changed(RootReply::Done)
}

pub(super) fn jumped_from_ms(get: impl Fn(&[u8]) -> Option<Bytes>) -> Option<u64> {
    decode_row(get(JUMP))
}

/// Bring the [`ClockRow`] up to date, and forget a jump that stops nothing. Returns whether a row changed.
fn follow_clocks(rows: &mut RowsMut<'_>, status: &ClockStatus, shown: u64, has_deadlines: fn(&RowsMut<'_>) -> bool) -> bool {
    let step = |from_ms: u64| shown.min(from_ms.saturating_add(STEP_MS_MAX));
    let jump = jumped_from_ms(|key| rows.get(key));
    let is_stopped = status.doubt == Some(ClockDoubt::BeforeFloor) || (status.leap(jump).is_some() && has_deadlines(rows));
    let lags = status.reached_ms < status.cluster_ms;
    let clocks_ms = match status.doubt {
        Some(_) if lags && is_stopped => Some(status.reached_ms),
        Some(ClockDoubt::Ahead) => Some(step(status.reached_ms)),
        Some(_) => status.accepted_ms,
        // The clocks are back at cluster time. They may be the wrong ones that made it, so locks taken since must not end at once.
        None if lags => (status.reached_ms.saturating_add(STEP_MS_MAX) < step(status.cluster_ms).max(status.cluster_ms))
            .then(|| step(status.reached_ms)),
        // In steps like cluster time, so that an acceptance covers no later jump. It falls with the clocks, and then covers less.
        None => status.accepted_ms.map(step).filter(|accepted_ms| *accepted_ms > step(status.cluster_ms)),
    };
    let mut row = ClockRow { clocks_ms, acceptance: status.acceptance };
    // From this step on, a new lifecycle stops no time and brings no acceptance. It must not find the ages of clocks that were slow.
    let ends_long_gap = (BEHIND_MS_MAX + 1..=BEHIND_MS_MAX + STEP_MS_MAX).contains(&shown.saturating_sub(status.cluster_ms));
    if ends_long_gap
        && status.doubt.is_none()
        && status.accepted_ms.is_none()
        && tables::standing(rows).level >= rule_levels::CLOCK_ACCEPTANCE
    {
        row.acceptance = Some(ClockAcceptance::new(counters(rows).revision + 1, row.acceptance, 0));
    }
    let is_changed = row != decode_row(rows.get(CLOCK)).unwrap_or_default();
    if is_changed {
        rows.put(CLOCK, &wire::encode(&row));
    }
    let ends_jump = jump.is_some() && !is_stopped;
    if ends_jump {
        rows.remove(JUMP);
    }
    is_changed || ends_jump
}

/// What the rows say, beside `clocks_ms`. It is not judged yet.
pub(super) fn status(get: impl Fn(&[u8]) -> Option<Bytes>, clocks_ms: Option<u64>) -> ClockStatus {
    let (cluster_ms, row) = (now_ms(get(TIME)), decode_row::<ClockRow>(get(CLOCK)).unwrap_or_default());
    let accepted_ms = row.clocks_ms.filter(|accepted_ms| *accepted_ms > cluster_ms);
    ClockStatus {
        cluster_ms,
        reached_ms: cluster_ms.min(row.clocks_ms.unwrap_or(cluster_ms)),
        clocks_ms,
        doubt: None,
        accepted_ms,
        acceptance: row.acceptance,
    }
}

/// The best guess at the present, for what removes no data: cluster time, unless that is ahead of the clocks or behind accepted ones.
pub(super) fn present_ms(get: impl Fn(&[u8]) -> Option<Bytes>) -> u64 {
    decode_row::<ClockRow>(get(CLOCK)).and_then(|row| row.clocks_ms).unwrap_or_else(|| now_ms(get(TIME)))
}

/// Store the result of an acceptance.
pub(super) fn set(rows: &mut RowsMut<'_>, now_ms: u64, row: &ClockRow) {
    rows.put(TIME, &wire::encode(&now_ms));
    rows.put(CLOCK, &wire::encode(row));
}

/// The median of the voters' clocks, if a majority of them agrees.
pub fn agreed_ms(clocks: &[(ReplicaId, Option<u64>)]) -> Option<u64> {
    let shown: Vec<Option<u64>> = clocks.iter().map(|(_, shown)| *shown).collect();
    agree(&shown).then(|| median(shown.into_iter().map(Option::unwrap_or_default).collect()))
}

/// Whether what a majority of the voters' clocks showed lies within [`AGREE_MS`]; `None` for one that was not heard.
pub fn agree(shown: &[Option<u64>]) -> bool {
    let mut heard: Vec<u64> = shown.iter().flatten().copied().collect();
    heard.sort_unstable();
    let majority = shown.len() / 2 + 1;
    heard.windows(majority).any(|some| some[majority - 1] - some[0] <= AGREE_MS)
}

/// Cluster time in this row; 0 before the first mark.
pub(super) fn now_ms(row: Option<Bytes>) -> u64 {
    decode_row(row).unwrap_or(0)
}

/// The key of its row.
pub(super) fn row() -> &'static [u8] {
    TIME
}

/// The one in the middle; of an even number the lower one, which leaves a minority on either side of it, too.
pub fn median(mut shown: Vec<u64>) -> u64 {
    shown.sort_unstable();
    shown[(shown.len() - 1) / 2]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{Command, Query};
    use crate::root::testing::Model;
    use quickcheck::quickcheck;

    /// An hour of 2023, in milliseconds.
    const START: u64 = 1_700_000_000_000;

    fn mark(model: &mut Model, clocks: &[Option<u64>]) -> u64 {
        let clocks = clocks.iter().zip(1..).map(|(shown, voter)| (ReplicaId(voter), *shown)).collect();
        match model.apply(Command::MarkTime { clocks }).result {
            Ok(Reply::Time { now_ms }) => now_ms,
            other => panic!("{other:?}"),
        }
    }

    fn at(model: &Model) -> u64 {
        match model.query(Query::Time).result {
            Ok(Reply::Time { now_ms }) => now_ms,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_minority_of_wild_clocks_neither_hastens_nor_delays() {
        let mut model = Model::founded(3, 1, 2);
        assert_eq!(at(&model), 0);
        assert_eq!(mark(&mut model, &[Some(START + 5), Some(START), Some(u64::MAX)]), START + 5);
        assert_eq!(mark(&mut model, &[Some(START + 9), Some(0), Some(START + 7)]), START + 7);
        assert_eq!(mark(&mut model, &[Some(START + 20), Some(0), None, Some(START + 30), Some(START + 10)]), START + 10);
        assert_eq!(at(&model), START + 10);
    }

    #[test]
    fn it_is_held_while_no_majority_is_heard_or_agrees() {
        let mut model = Model::founded(3, 1, 2);
        assert_eq!(mark(&mut model, &[Some(START), None, None]), 0);
        mark(&mut model, &[Some(START), Some(START), None]);
        let revision = model.query(Query::Time).revision;
        assert_eq!(mark(&mut model, &[Some(START + 9), None, None]), START);
        assert_eq!(mark(&mut model, &[Some(START + 9), Some(START + 9), None, None]), START, "two of four are no majority");
        assert_eq!(mark(&mut model, &[Some(START - 9), Some(START - 9), Some(START - 9)]), START, "never back");
        assert_eq!(model.query(Query::Time).revision, revision);
    }

    #[test]
    fn it_is_held_while_the_clocks_of_no_majority_agree() {
        const YEAR: u64 = 365 * 24 * 3600 * 1000;
        let mut model = Model::founded(3, 1, 2);
        assert_eq!(mark(&mut model, &[Some(START), Some(START + YEAR), Some(START + 9 * YEAR)]), 0, "not even at first");
        mark(&mut model, &[Some(START); 3]);
        let apart = |later: u64| [Some(START + later), Some(START + YEAR + later), Some(START + 9 * YEAR + later)];
        for later in [10_000, 20_000] {
            assert_eq!(mark(&mut model, &apart(later)), START, "the one in the middle is as wild as the others");
        }
        assert_eq!(mark(&mut model, &[Some(START + 30_000), Some(START + YEAR), None]), START, "and one of two is no majority");
        // As soon as two of three agree it goes on with them.
        let agreeing = [Some(START + 40_000), Some(START + 9 * YEAR), Some(START + 40_000 + AGREE_MS)];
        assert_eq!(mark(&mut model, &agreeing), START + 40_000 + AGREE_MS);
        let mut model = Model::founded(3, 1, 2);
        mark(&mut model, &[Some(START); 3]);
        assert_eq!(mark(&mut model, &[Some(START + 9), Some(START + 10 + AGREE_MS), None]), START, "a little further apart is too far");
        // Two of four are no majority, though they agree.
        assert_eq!(mark(&mut model, &[Some(START + 9), Some(START + 9), Some(START + YEAR), Some(START + 2 * YEAR)]), START);
    }

    #[test]
    fn it_catches_up_in_steps() {
        let mut model = Model::founded(3, 1, 2);
        mark(&mut model, &[Some(START); 3]);
        let day = START + 24 * 3600 * 1000;
        assert_eq!(mark(&mut model, &[Some(day); 3]), START + STEP_MS_MAX);
        for _ in 0..24 * 12 {
            mark(&mut model, &[Some(day); 3]);
        }
        assert_eq!(at(&model), day);
    }

    #[test]
    fn a_mark_that_names_nobody_or_somebody_twice_is_refused() {
        let mut model = Model::founded(3, 1, 2);
        for voters in [vec![], vec![1, 2, 1], (1..=65).collect()] {
            let clocks = voters.into_iter().map(|voter| (ReplicaId(voter), Some(START))).collect();
            assert!(matches!(model.apply(Command::MarkTime { clocks }).result, Err(Error::Malformed(_))));
        }
        assert_eq!(at(&model), 0);
    }

    #[test]
    fn a_mark_is_routine_also_for_the_machine_of_a_node() {
        let machine = crate::Changes::default().fed_by(std::sync::Arc::new(crate::Root));
        let commands = [Command::MarkTime { clocks: vec![(ReplicaId(1), Some(START))] }, Command::OpenWriter];
        assert_eq!(commands.map(|command| machine.is_routine(&wire::encode(&command))), [true, false]);
    }

    #[test]
    fn the_bytes_of_the_row_stay_as_documented() {
        assert_eq!(wire::encode(&300u64), [1, 0xac, 2]);
    }

    /// Marks: what the right clocks show, which agree, and the wild ones, each with whether it is heard.
    type Marks = Vec<(Vec<u16>, Vec<(u64, bool)>)>;

    quickcheck! {
        fn cluster_time_lies_among_the_right_clocks_and_never_goes_back(marks: Marks) -> bool {
            let mut model = Model::founded(3, 1, 2);
            let mut before = 0;
            // Most any right clock showed so far, and least that the last ones did.
            let mut most = 0;
            marks.into_iter().filter(|(right, _)| !right.is_empty()).all(|(right, mut wild)| {
                let right: Vec<u64> = right.into_iter().take(20).map(|late| START + u64::from(late)).collect();
                wild.truncate(right.len() - 1);
                let clocks: Vec<Option<u64>> =
                    right.iter().copied().map(Some).chain(wild.into_iter().map(|(shown, heard)| heard.then_some(shown))).collect();
                let now = mark(&mut model, &clocks);
                most = most.max(*right.iter().max().unwrap());
                let sound = now >= before && now >= *right.iter().min().unwrap() && now <= most;
                before = now;
                sound
            })
        }
    }
}
