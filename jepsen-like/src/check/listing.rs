//! Listings while others write: each page must read every key of its range within its own time.
//!
//! The range of a page goes from where it was asked to begin to its last entry, or to the end of the bucket if it is
//! not truncated. A listing is no snapshot: each key of the range is read at a moment of its own between the beginning
//! and the end of the page. A key that is shown may have stood at some moment of that time; one that is not shown may
//! have been absent; a common prefix that is shown may have had a key. Pages that continue one another leave no gap and
//! do not overlap, so that no key that stood throughout is skipped or repeated. A truncated page without entries has read some
//! keys and does not say how many: what stands behind it and is not shown was read by it or by the page that goes on.

use std::collections::BTreeMap;

use super::Violation;
use super::range::{Cover, Range, entry, ranges};
use super::register::{Effect, Registers, Step, registers, versioned};
use crate::history::{History, Value};

/// Check every page of every listing of `history`.
pub fn listings(history: &History) -> Vec<Violation> {
    let (ranges, mut violations) = ranges(history);
    let registers = registers(history, &[]);
    // Of those the model of versions says what may be shown.
    let versioned = versioned(history);
    for range in ranges.iter().filter(|range| !versioned.contains(range.operation.bucket.as_str())) {
        judge_keys(range, &registers, &mut violations);
    }
    violations
}

fn judge_keys(range: &Range<'_>, registers: &Registers<'_>, violations: &mut Vec<Violation>) {
    let bucket = range.operation.bucket.as_str();
    let time = Time { begun: range.operation.begun, ended: range.operation.ended.unwrap_or(u64::MAX) };
    let mut say = |key: &str, reason: &str| {
        let reason = format!("{reason} (page of listing {} from {} to {})", range.list.listing, time.begun, time.ended);
        violations.push(Violation::Listing { key: key.to_owned(), reason });
    };
    // Whether some key of it may have stood.
    let mut prefixes: BTreeMap<&str, bool> = range.page.prefixes.iter().map(|prefix| (prefix.as_str(), false)).collect();
    for listed in &range.page.keys {
        if !registers.contains_key(&(bucket, listed.key.as_str())) {
            say(&listed.key, "listed, but nobody ever wrote it");
        }
    }
    for ((_, key), steps) in registers.range((bucket, "")..).take_while(|((of, _), _)| *of == bucket) {
        match range.cover(key) {
            Cover::Shown(value) if !may_stand(steps, value, time) => match value {
                Some(_) if may_stand(steps, None, time) => say(key, "listed with the ETag of a value that it did not hold then"),
                _ => say(key, "listed, although it did not exist then"),
            },
            Cover::NotShown if !may_be_absent(steps, Time { begun: range.begun(key), ..time }) => {
                say(key, "not listed, although it existed all the time")
            }
            Cover::UnderPrefix => {
                let entry = entry(range.list, key).expect("covered");
                prefixes.entry(entry).and_modify(|stands| *stands |= may_stand(steps, None, time));
            }
            Cover::Outside => {
                // The rest of a prefix within which the page begins.
                if let Some(entry) = entry(range.list, key).filter(|entry| range.is_open_to_doubt(entry)) {
                    prefixes.entry(entry).and_modify(|stands| *stands |= may_stand(steps, None, time));
                }
            }
            _ => {}
        }
    }
    for (prefix, _) in prefixes.into_iter().filter(|(_, stands)| !stands) {
        say(prefix, "a common prefix is listed, although no key stood under it then");
    }
}

/// Between the beginning and the end of a page.
#[derive(Clone, Copy)]
pub(super) struct Time {
    pub begun: u64,
    pub ended: u64,
}

/// Whether the key may have existed at some moment of `time`, with `value` if one is given.
pub(super) fn may_stand(steps: &[Step<'_>], value: Option<Value>, time: Time) -> bool {
    steps.iter().filter(|step| step.begun < time.ended).any(|write| {
        let writes = match &write.effect {
            Effect::Write(written) | Effect::WriteIf(_, written) => value.is_none_or(|value| value == *written),
            Effect::WriteOneOf(values) => value.is_none_or(|value| values.contains(&value)),
            _ => false,
        };
        // Ended for certain before the page began, by a change that wholly followed it.
        let over = |change: &Step<'_>| {
            let ends_it =
                matches!(change.effect, Effect::Remove | Effect::RemoveIf(_)) || (value.is_some() && change.effect.writes().is_some());
            ends_it && change.begun > write.end() && change.end() < time.begun
        };
        writes && !steps.iter().any(over)
    })
}

/// Whether the key may have been absent at some moment of `time`.
fn may_be_absent(steps: &[Step<'_>], time: Time) -> bool {
    // It certainly stood from then on, unless it was deleted later.
    let stands_since = |deleted: u64| {
        let writes = |step: &Step<'_>| matches!(step.effect, Effect::Write(_) | Effect::WriteIf(..) | Effect::WriteOneOf(_));
        steps.iter().any(|step| writes(step) && step.begun >= deleted && step.end() < time.begun)
    };
    let removed = steps.iter().filter(|step| matches!(step.effect, Effect::Remove | Effect::RemoveIf(_)) && step.begun < time.ended);
    // A delete without an end may be the last of all.
    !stands_since(0) || removed.into_iter().any(|delete| delete.ended.is_none_or(|ended| !stands_since(ended)))
}
