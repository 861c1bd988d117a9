//! Checks that an object unreadable under its volumes' layouts is soon restored from shards on other drives, even during faults. It reads
//! the raw drives, as clients may not request the object.

use super::ledger::Ledger;
use crate::violation::Violation;
use protocol::BucketId;
use runtime::time::{Instant, now};
use std::collections::BTreeMap;
use std::time::Duration;

/// Between two looks: each reads all shards.
const LOOK: Duration = Duration::from_secs(2);

/// What could not be read at the last look, since when, and whether that was told.
#[derive(Default)]
pub(super) struct Unreadable {
    looked: Option<Instant>,
    since: BTreeMap<(BucketId, String, String), (Instant, bool)>,
}

impl Unreadable {
    /// Whether it is time for another look.
    pub(super) fn is_due(&self) -> bool {
        self.looked.is_none_or(|looked| now().saturating_duration_since(looked) >= LOOK)
    }

    /// Take in how all versions stand now. Those that lack shards for longer than `most` are told once.
    pub(super) fn judge(&mut self, ledger: &Ledger, most: Duration) -> Vec<Violation> {
        self.looked = Some(now());
        let short = ledger.0.iter().filter(|line| line.stripes.iter().any(|stripe| stripe.spare().is_none()));
        let mut since = BTreeMap::new();
        let mut found = Vec::new();
        for line in short {
            let name = (line.bucket, line.key.clone(), line.version.etag.clone());
            let (from, told) = self.since.get(&name).copied().unwrap_or_else(|| (now(), false));
            let lasted = now().saturating_duration_since(from);
            if lasted > most && !told {
                let text = format!("I1: {} cannot be read for {} s: {}", line.key, lasted.as_secs(), line.loss());
                found.push(Violation::new("readable-soon", text));
            }
            since.insert(name, (from, lasted > most));
        }
        self.since = since;
        found
    }
}
