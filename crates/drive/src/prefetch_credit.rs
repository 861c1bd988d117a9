//! Lets a fill take shards from the page cache without a turn of their drive.
//!
//! A source reads each shard twice: ahead, from the drive, and then to send it. If the second read took a turn too, it would wait
//! behind the next prefetch and behind all other fills, while its target idles.
//!
//! Always holds: no more bytes of a slot are read out of turn than were prefetched in turns. So a fill stays paced even if the kernel
//! has dropped its pages.

use crate::STEP_BYTES_MAX;
use crate::entry::Entry;
use protocol::BlobId;
use std::sync::Mutex;

/// About as far as a fill reads ahead. An abandoned one leaves no more to the next.
const BYTES_MAX: usize = 4 * STEP_BYTES_MAX;

/// The bytes of a slot's shards that were prefetched, and not sent yet.
#[derive(Default)]
pub(crate) struct PrefetchCredit(Mutex<usize>);

impl PrefetchCredit {
    pub(crate) fn add(&self, shards: &[(BlobId, Entry)]) {
        let mut credit = self.0.lock().expect("nothing panics under this lock");
        *credit = (*credit + total_bytes(shards)).min(BYTES_MAX);
    }

    /// Use it up for `shards`. False if it did not cover them all.
    pub(crate) fn spend(&self, shards: &[(BlobId, Entry)]) -> bool {
        let mut credit = self.0.lock().expect("nothing panics under this lock");
        let left = credit.checked_sub(total_bytes(shards));
        *credit = left.unwrap_or(0);
        left.is_some()
    }
}

fn total_bytes(shards: &[(BlobId, Entry)]) -> usize {
    shards.iter().map(|(_, entry)| entry.shard_bytes as usize).sum()
}
