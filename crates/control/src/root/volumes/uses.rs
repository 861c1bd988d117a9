//! The classes of volumes, their retirement and their removal.
//!
//! Always holds: a volume's class is written with the volume. A retired volume is sealed. A removed id stays known as removed, so that
//! its files can be told from those of a volume that a recovery forgot.

use super::{PAGE_MAX, PREFIX, find_mut, index, works};
use crate::Error;
use crate::commands::Reply;
use crate::messages::relocation::{Retirement, UsePage, UseSummary, VolumeUse};
use crate::root::{Counters, Verdict, decode_row, map_rows, numbered};
use consensus::{Rows, RowsMut};
use protocol::{ClassName, Epoch, Scheme, SlotPlace, VolumeId, VolumeState, wire};
use serde::de::DeserializeOwned;

const USES: &[u8] = b"volume-use/";
const SUMMARY: &[u8] = b"volume-uses";
/// Followed by the last id of a range. The value is its first.
const REMOVED: &[u8] = b"removed/";

pub(crate) fn create(
    rows: &mut RowsMut<'_>,
    counters: &mut Counters,
    class: ClassName,
    scheme: Scheme,
    slots: Vec<SlotPlace>,
    at_risk: bool,
) -> Result<Verdict, Error> {
    if !map_rows::head(rows).is_some_and(|head| head.classes.contains_key(&class)) {
        return Err(Error::Refused(format!("{class} has no volumes of its own")));
    }
    let verdict = super::create(rows, counters, scheme, slots, at_risk)?;
    rows.put(&numbered(USES, counters.volume), &wire::encode(&VolumeUse { class, retired: None }));
    Ok(verdict)
}

pub(crate) fn retire(
    rows: &mut RowsMut<'_>,
    counters: &Counters,
    redefined: u64,
    volumes: &[(VolumeId, Epoch, Option<Retirement>)],
) -> Result<Verdict, Error> {
    let is_sealed_at = |id, epoch| find_mut(rows, id).is_some_and(|volume| volume.state == VolumeState::Sealed && volume.epoch == epoch);
    if map_rows::head(rows).is_none_or(|head| head.redefined != redefined)
        || !volumes.iter().all(|(id, epoch, _)| is_sealed_at(*id, *epoch))
    {
        return Err(Error::StaleAttempt);
    }
    let mut verdict = Verdict::Unchanged(Reply::Done);
    for &(id, _, retired) in volumes {
        let before = of(rows, id);
        let after = VolumeUse { retired, ..before };
        if after != before {
            store(rows, counters, id, after);
            verdict = Verdict::Changed(Reply::Done);
        }
        if after.urgency() != before.urgency() {
            raise_generation(rows, counters);
        }
    }
    Ok(verdict)
}

/// Idempotent. The epoch proves that the volume took no blob and got no other slot since the proposer looked at it.
pub(crate) fn remove(rows: &mut RowsMut<'_>, counters: &mut Counters, id: VolumeId, epoch: Epoch) -> Result<Verdict, Error> {
    let Some(volume) = find_mut(rows, id) else {
        return if is_removed(rows, id) { Ok(Verdict::Unchanged(Reply::Done)) } else { Err(Error::NoSuchVolume) };
    };
    if of(rows, id).retired.is_none() || volume.epoch != epoch || works::is_worked_on(rows, id) {
        return Err(Error::Refused(format!("volume {id} is worked on, or not retired at epoch {epoch}")));
    }
    counters.volumes_sealed -= 1;
    counters.volumes_at_risk -= u64::from(volume.at_risk);
    index::forget(rows, &volume);
    rows.remove(&numbered(PREFIX, id.0));
    store(rows, counters, id, VolumeUse::default());
    let below = numbered(REMOVED, id.0.saturating_sub(1));
    let first: VolumeId = decode_row(rows.get(&below)).inspect(|_| rows.remove(&below)).unwrap_or(id);
    let last = next_range(rows, id).filter(|(above, _)| above.0 == id.0 + 1).map_or(id, |(_, last)| last);
    rows.put(&numbered(REMOVED, last.0), &wire::encode(&first));
    Ok(Verdict::Changed(Reply::Done))
}

/// Make all movers count again.
pub(crate) fn raise_generation(rows: &mut RowsMut<'_>, counters: &Counters) {
    summarize(rows, counters, |summary| summary.generation = summary.changed);
}

pub(super) fn of(rows: &RowsMut<'_>, id: VolumeId) -> VolumeUse {
    decode_row(rows.get(&numbered(USES, id.0))).unwrap_or_default()
}

pub(super) fn is_removed(rows: &RowsMut<'_>, id: VolumeId) -> bool {
    next_range(rows, id).is_some_and(|(first, _)| first <= id)
}

/// The first range that ends at `id` or later.
fn next_range(rows: &RowsMut<'_>, id: VolumeId) -> Option<(VolumeId, VolumeId)> {
    let (key, first) = rows.first(&numbered(REMOVED, id.0), &numbered(REMOVED, u64::MAX))?;
    Some((decode(&first), index::volume_in(&key)))
}

pub(super) fn store(rows: &mut RowsMut<'_>, counters: &Counters, id: VolumeId, used: VolumeUse) {
    let [before, after] = [of(rows, id), used].map(|used| u64::from(used.urgency().is_some()));
    summarize(rows, counters, |summary| summary.emptying = summary.emptying + after - before);
    match used == VolumeUse::default() {
        true => rows.remove(&numbered(USES, id.0)),
        false => rows.put(&numbered(USES, id.0), &wire::encode(&used)),
    }
}

fn summarize(rows: &mut RowsMut<'_>, counters: &Counters, change: impl FnOnce(&mut UseSummary)) {
    // A revision, because a count could repeat after a group recovery.
    let mut summary = UseSummary { changed: counters.revision + 1, ..decode_row(rows.get(SUMMARY)).unwrap_or_default() };
    change(&mut summary);
    rows.put(SUMMARY, &wire::encode(&summary));
}

pub(super) fn query_class(rows: &Rows<'_>, id: VolumeId) -> Option<ClassName> {
    decode_row(rows.get(&numbered(USES, id.0))).map(|used: VolumeUse| used.class)
}

pub(crate) fn query(rows: &Rows<'_>, counters: &Counters, after: VolumeId, max: u32) -> Reply {
    let summary = decode_row(rows.get(SUMMARY)).unwrap_or_default();
    Reply::VolumeUses(UsePage { summary, created: counters.volume, uses: page(rows, USES, after, max).into_iter().collect() })
}

pub(crate) fn query_removed(rows: &Rows<'_>, after: VolumeId) -> Reply {
    Reply::RemovedVolumes(page(rows, REMOVED, after, PAGE_MAX).into_iter().map(|(last, first)| (first, last)).collect())
}

fn page<T: DeserializeOwned>(rows: &Rows<'_>, prefix: &[u8], after: VolumeId, max: u32) -> Vec<(VolumeId, T)> {
    let mut page = Vec::new();
    rows.scan(&numbered(prefix, after.0.saturating_add(1)), &numbered(prefix, u64::MAX), &mut |key, value| {
        page.push((index::volume_in(key), decode(value)));
        page.len() < max.min(PAGE_MAX) as usize
    });
    page
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> T {
    wire::decode(value).expect("rows of the root group are written by this state machine")
}
