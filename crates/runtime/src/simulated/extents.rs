//! Which blocks of the drive a file refers to, on a file system with *copy on write*.
//!
//! Such a file system never overwrites a synced block. It writes a new one, and frees the old one at the next sync. A *snapshot* refers
//! to all blocks of its moment, and *pins* those that their files give up later. This file counts blocks, and holds no bytes.
//!
//! Always holds: every block that a file gives up is either free or counted once by [`Extents::take_pinned`].

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

use super::content::Content;

/// A kind of file system that copies on write.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CopyOnWrite {
    /// An allocated block takes one write in place, unless a snapshot refers to it. The drive's size is fixed.
    Btrfs,
    /// Allocating only checks the free space, and zeros take none. A file's count of blocks leaves out what is not synced. The drive's
    /// size is what its files take plus what is free, so it moves with snapshots and neighbours.
    Zfs,
}

#[derive(Clone)]
pub(super) struct Extents {
    kind: CopyOnWrite,
    /// By the number of the page.
    blocks: BTreeMap<u64, Block>,
    /// The pages that were written since the last sync.
    unsynced: BTreeSet<u64>,
    /// The old blocks of those, which the next sync frees.
    superseded: u64,
    newly_pinned: u64,
    precedes_snapshot: bool,
}

#[derive(Clone, Copy)]
struct Block {
    /// If false, it is only allocated.
    is_written: bool,
    is_in_snapshot: bool,
}

impl Extents {
    pub(super) fn new(kind: CopyOnWrite) -> Extents {
        Extents { kind, blocks: BTreeMap::new(), unsynced: BTreeSet::new(), superseded: 0, newly_pinned: 0, precedes_snapshot: false }
    }

    /// The blocks that the file takes of the drive.
    pub(super) fn taken(&self) -> u64 {
        self.blocks.len() as u64 + self.superseded
    }

    /// The blocks that the file says it takes.
    pub(super) fn reported(&self) -> u64 {
        let late = if self.kind == CopyOnWrite::Zfs { self.unsynced.len() } else { 0 };
        (self.blocks.len() - late) as u64
    }

    /// What the file system tells of snapshots. ZFS tells only whether one is newer than the file.
    pub(super) fn is_pinned(&self) -> bool {
        self.precedes_snapshot && (self.kind == CopyOnWrite::Zfs || self.blocks.values().any(|block| block.is_in_snapshot))
    }

    pub(super) fn has_unsynced_blocks(&self) -> bool {
        !self.unsynced.is_empty()
    }

    /// Whether writing `bytes` into `page` takes a free block.
    pub(super) fn needs_block(&self, page: u64, bytes: &[u8]) -> bool {
        let is_reusable = |block: &Block| !block.is_in_snapshot && (!block.is_written || self.unsynced.contains(&page));
        !self.stays_hole(page, bytes) && !self.blocks.get(&page).is_some_and(is_reusable)
    }

    fn stays_hole(&self, page: u64, bytes: &[u8]) -> bool {
        self.kind == CopyOnWrite::Zfs && !self.blocks.contains_key(&page) && bytes.iter().all(|byte| *byte == 0)
    }

    /// Count a write of `bytes` into `page`.
    pub(super) fn write(&mut self, page: u64, bytes: &[u8]) {
        if self.stays_hole(page, bytes) {
            return;
        }
        let was_synced = self.unsynced.insert(page);
        match self.blocks.insert(page, Block { is_written: true, is_in_snapshot: false }) {
            Some(old) if old.is_in_snapshot => self.newly_pinned += 1,
            Some(old) if old.is_written && was_synced => self.superseded += 1,
            _ => {}
        }
    }

    /// What was written is durable or lost now, so one of the two blocks of each page is free.
    pub(super) fn settle(&mut self) {
        self.unsynced.clear();
        self.superseded = 0;
    }

    /// Refer to the blocks that `content` needs, after it was changed by anything but a write.
    pub(super) fn follow(&mut self, content: &Content) {
        let mut old = std::mem::take(&mut self.blocks);
        let is_compressed = self.kind == CopyOnWrite::Zfs;
        let allocated = content.reserved_pages().filter(|_| !is_compressed).map(|page| (page, false));
        let written = content.written_pages().filter(|(_, is_zeros)| !(is_compressed && *is_zeros)).map(|(page, _)| (page, true));
        for (page, is_written) in written.chain(allocated) {
            self.blocks.entry(page).or_insert_with(|| old.remove(&page).unwrap_or(Block { is_written, is_in_snapshot: false }));
        }
        self.newly_pinned += old.values().filter(|block| block.is_in_snapshot).count() as u64;
        self.unsynced.retain(|page| self.blocks.contains_key(page));
    }

    /// A snapshot was taken, or all were removed.
    pub(super) fn set_in_snapshot(&mut self, is_in_snapshot: bool) {
        self.precedes_snapshot = is_in_snapshot;
        self.blocks.values_mut().for_each(|block| block.is_in_snapshot = is_in_snapshot);
    }

    /// The blocks that only snapshots have come to hold since the last call.
    pub(super) fn take_pinned(&mut self) -> u64 {
        std::mem::take(&mut self.newly_pinned)
    }
}
