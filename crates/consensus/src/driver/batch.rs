//! The batch that a driver gathers while the log writes the previous one.

use crate::log::{Key, Record};
use raft::eraftpb::Entry;
use std::collections::BTreeMap;

pub(super) struct NextBatch {
    pub number: u64,
    pub records: BTreeMap<Key, Record>,
    /// Whole logs of stopped replicas. They are written before `records`.
    pub forward: Vec<Record>,
    /// Approximate bytes of entries added to `records`.
    pub bytes: usize,
    /// Something waits for this batch: write it as soon as the log is free.
    pub urgent: bool,
    /// It holds a new term or vote.
    pub votes: bool,
}

impl NextBatch {
    pub(super) fn first() -> NextBatch {
        NextBatch { number: 1, records: BTreeMap::new(), forward: Vec::new(), bytes: 0, urgent: false, votes: false }
    }

    pub(super) fn record_of(&mut self, key: Key) -> &mut Record {
        self.records.entry(key).or_insert_with(|| Record { key, ..Record::default() })
    }

    /// Add entries to the record of a replica. They replace its entries from their first index on.
    pub(super) fn append(&mut self, key: Key, entries: Vec<Entry>) {
        self.bytes += entries.iter().map(|entry| entry.data.len() + 16).sum::<usize>();
        let record = self.record_of(key);
        if let Some(first) = entries.first() {
            record.entries.retain(|entry| entry.index < first.index);
        }
        record.entries.extend(entries);
    }

    /// Take the record of a replica out of the batch; an empty one if it has none.
    pub(super) fn withdraw(&mut self, key: Key) -> Record {
        let record = self.records.remove(&key).unwrap_or_default();
        self.bytes = self.bytes.saturating_sub(record.bytes());
        record
    }

    /// Drop all records: the log cannot be written any more.
    pub(super) fn clear(&mut self) {
        self.records.clear();
        self.forward.clear();
        self.bytes = 0;
        self.urgent = false;
    }
}
