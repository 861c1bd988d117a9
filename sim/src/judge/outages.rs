//! Service while faults last: no key is refused, or not answered, for longer than its scenario says.

use crate::violation::Violation;
use jepsen_like::history::{History, Operation, Outcome};
use std::collections::BTreeMap;
use std::time::Duration;

/// So few failures in a row may be chance.
const FAILURES_MIN: usize = 3;

/// Spans of each key in which nothing succeeded for longer than `most`.
pub(super) fn judge(history: &History, most: Duration) -> Vec<Violation> {
    let mut keys: BTreeMap<(&str, &str), Vec<&Operation>> = BTreeMap::new();
    for operation in history.operations.iter().filter(|operation| !operation.key.is_empty() && operation.ended_us.is_some()) {
        keys.entry((&operation.bucket, &operation.key)).or_default().push(operation);
    }
    let most = u64::try_from(most.as_micros()).expect("less than a year");
    let mut found = Vec::new();
    for ((bucket, key), mut operations) in keys {
        operations.sort_by_key(|operation| operation.ended_us);
        // Since when nothing succeeds, and how often it did not.
        let mut silent: Option<(u64, usize)> = None;
        let (mut longest, mut served_us) = ((0, 0), 0);
        for operation in operations {
            match &operation.outcome {
                Outcome::Unknown(_) | Outcome::NotDone(_) => {
                    let (since, count) = silent.unwrap_or((operation.begun_us.max(served_us), 0));
                    silent = Some((since, count + 1));
                    let lasted = operation.ended_us.unwrap_or(since).saturating_sub(since);
                    longest = if count + 1 >= FAILURES_MIN { longest.max((lasted, since)) } else { longest };
                }
                _ => (silent, served_us) = (None, operation.ended_us.unwrap_or(0)),
            }
        }
        if longest.0 > most {
            let (lasted, since) = (longest.0 as f64 / 1e6, longest.1 as f64 / 1e6);
            found.push(Violation::new("served-meanwhile", format!("{bucket}/{key} was not served for {lasted:.1} s from {since:.1} s on")));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use jepsen_like::history::{Action, ObservedObject};

    fn operation(begun_s: u64, outcome: Outcome) -> Operation {
        let line = r#"{"client":0,"bucket":"b","key":"k","action":"get","begun":0,"begun_us":0,"ended":1,"ended_us":0,"outcome":"done","revision":null}"#;
        let blank = History::from_lines(line).unwrap().operations.remove(0);
        Operation { action: Action::Get, begun_us: begun_s * 1_000_000, ended_us: Some(begun_s * 1_000_000 + 500_000), outcome, ..blank }
    }

    #[test]
    fn a_key_may_fail_for_a_while_but_no_longer() {
        let history = |good_at: Option<u64>| {
            let outcome = |second| {
                if Some(second) == good_at { Outcome::Read(ObservedObject::Absent) } else { Outcome::Unknown("503 SlowDown".to_owned()) }
            };
            History { operations: (0..20).map(|second| operation(second, outcome(second))).collect() }
        };
        let most = Duration::from_secs(12);
        assert_eq!(judge(&history(None), most).len(), 1);
        assert_eq!(judge(&history(Some(10)), most).len(), 0);
        assert_eq!(judge(&history(Some(2)), most).len(), 1);
        // One that hung while others were served counts from the last of those on.
        let mut overlapping = history(Some(10));
        overlapping.operations[11].begun_us = 0;
        assert_eq!(judge(&overlapping, most).len(), 0);
    }
}
