//! [`KeyBatches`]: divides a request about many keys among their owners.
//!
//! Always holds: a key is done only when a reply's range holds it. A partition passes over the foreign keys of a batch, and those are sent again.

use protocol::GroupId;

use crate::client::routes::Target;
use crate::format::range::{Position, Range};

/// The keys of one lineage that are not done yet.
pub(crate) struct KeyBatches {
    lineage: GroupId,
    /// Sorted, each with its index in the caller's list.
    keys: Vec<(Position, usize)>,
    done: usize,
    batch_max: usize,
}

impl KeyBatches {
    pub(crate) fn new(lineage: GroupId, mut keys: Vec<(Position, usize)>, batch_max: usize) -> KeyBatches {
        keys.sort();
        KeyBatches { lineage, keys, done: 0, batch_max }
    }

    /// Where to send the next batch, and the indexes of its keys. `None`: all are done.
    pub(crate) fn next_batch(&self) -> Option<(Target<'_>, Vec<usize>)> {
        let (first, _) = self.batch().first()?;
        let owner = Target::Owner { lineage: self.lineage, bucket: first.bucket, key: &first.key };
        Some((owner, self.batch().iter().map(|(_, index)| *index).collect()))
    }

    /// That batch was answered for `range`. Its first key is done, because only its owner answers.
    pub(crate) fn advance(&mut self, range: &Range) {
        self.done += self.batch().iter().take_while(|(at, _)| range.contains(at.bucket, &at.key)).count().max(1);
    }

    fn batch(&self) -> &[(Position, usize)] {
        &self.keys[self.done..self.keys.len().min(self.done + self.batch_max)]
    }
}
