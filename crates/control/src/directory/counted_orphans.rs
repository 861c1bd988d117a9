//! The orphan blobs that the last confirmation gave up. Audits may delete them beyond their usual limits.
//!
//! A bare number would also cover the orphans of the next loss. So the row names them, by a range of counters for each writer. It needs no
//! expiry, and can have none: a volume may be reopened before its audit, and then stay open for months.
//!
//! Always holds: it covers no blob that was written after the count. A new [doubt](crate::Doubt) removes it.

use super::{Directory, Edit, Row};
use protocol::{BlobId, WriterId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

const NAME: &str = "last";
/// So many fit into a row. The orphans of older writers are left to the next confirmation.
const WRITERS_MAX: usize = 4000;

/// A row of level 10. The order of its fields is a disk format.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CountedOrphans {
    blobs: u64,
    /// The lowest and the highest.
    counters: BTreeMap<WriterId, (u64, u64)>,
}

impl Row for CountedOrphans {
    const TABLE: &'static str = "counted-orphans";
    const ROWS_MAX: usize = 1;
}

impl CountedOrphans {
    /// The stored row, or one that covers nothing.
    pub fn of(directory: &Directory) -> Arc<CountedOrphans> {
        directory.get(NAME).unwrap_or_default()
    }

    /// Counts one more.
    pub fn add(&mut self, blob: BlobId) {
        self.blobs += 1;
        let (lowest, highest) = self.counters.entry(blob.writer).or_insert((blob.counter, blob.counter));
        *lowest = blob.counter.min(*lowest);
        *highest = blob.counter.max(*highest);
        if self.counters.len() > WRITERS_MAX {
            self.counters.pop_first();
        }
    }

    /// How many were counted. The ranges also span referenced blobs, so more orphans than this within them show another loss.
    pub fn blobs(&self) -> u64 {
        self.blobs
    }

    /// Whether `blob` lies in its writer's range.
    pub fn covers(&self, blob: BlobId) -> bool {
        self.counters.get(&blob.writer).is_some_and(|(lowest, highest)| (*lowest..=*highest).contains(&blob.counter))
    }

    /// Replaces the stored row.
    pub fn store(&self, directory: &Directory, edit: &mut Edit) {
        edit.put_unless_default(directory, NAME, self);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_the_row_stay_as_documented() {
        let mut row = CountedOrphans::default();
        for counter in [9, 300, 5] {
            row.add(BlobId { writer: WriterId(7), counter });
        }
        assert_eq!(protocol::wire::encode(&row), [1, 3, 1, 7, 5, 0xac, 2]);
    }
}
