//! The bytes of one file, twice: as written, and as last synced. Both share the pages that did not change.

use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, LazyLock};

/// The unit of space.
pub(super) const PAGE_BYTES: u64 = 4096;
/// The unit that a power cut does not tear.
pub(super) const SECTOR_BYTES: u64 = 512;

type Page = Arc<[u8; PAGE_BYTES as usize]>;
static ZEROS: LazyLock<Page> = LazyLock::new(|| Arc::new([0; PAGE_BYTES as usize]));

/// The numbers of the units that `bytes` touches.
fn units(bytes: &Range<u64>, unit: u64) -> Range<u64> {
    if bytes.is_empty() { 0..0 } else { bytes.start / unit..bytes.end.div_ceil(unit) }
}

/// The part of page `number` that lies in `bytes`, which must touch it.
fn within(number: u64, bytes: &Range<u64>) -> Range<usize> {
    let start = number * PAGE_BYTES;
    bytes.start.saturating_sub(start) as usize..(bytes.end - start).min(PAGE_BYTES) as usize
}

/// A missing page is a hole. All beyond the length is zero.
#[derive(Clone, Default)]
struct Version {
    length: u64,
    pages: BTreeMap<u64, Page>,
}

impl Version {
    fn read(&self, bytes: Range<u64>) -> Vec<u8> {
        let mut read = Vec::with_capacity(bytes.end.saturating_sub(bytes.start) as usize);
        for number in units(&bytes, PAGE_BYTES) {
            read.extend_from_slice(&self.pages.get(&number).unwrap_or(&ZEROS)[within(number, &bytes)]);
        }
        read
    }

    fn write(&mut self, offset: u64, mut data: &[u8]) {
        let bytes = offset..offset + data.len() as u64;
        for number in units(&bytes, PAGE_BYTES) {
            let part = within(number, &bytes);
            let (head, rest) = data.split_at(part.len());
            let page = self.pages.entry(number).or_insert_with(|| ZEROS.clone());
            if page[part.clone()] != *head {
                Arc::make_mut(page)[part].copy_from_slice(head);
            }
            data = rest;
        }
    }

    /// Returns the pages that changed.
    fn punch(&mut self, bytes: Range<u64>) -> Vec<u64> {
        let numbers: Vec<u64> = self.pages.range(units(&bytes, PAGE_BYTES)).map(|(number, _)| *number).collect();
        for number in &numbers {
            let part = within(*number, &bytes);
            if part.len() as u64 == PAGE_BYTES {
                self.pages.remove(number);
            } else {
                self.write(number * PAGE_BYTES + part.start as u64, &ZEROS[part]);
            }
        }
        numbers
    }

    /// Returns the pages that changed.
    fn resize(&mut self, length: u64) -> Vec<u64> {
        self.length = length;
        self.punch(length..u64::MAX)
    }
}

/// A file's content. Offsets and lengths are in bytes.
#[derive(Clone, Default)]
pub(super) struct Content {
    written: Version,
    durable: Version,
    /// Pages in which the two may differ.
    dirty: BTreeSet<u64>,
    /// The shortest length that was set since the last sync.
    shortest: Option<u64>,
    /// By sector number.
    unreadable: BTreeSet<u64>,
}

impl Content {
    /// The length as written.
    pub(super) fn length(&self) -> u64 {
        self.written.length
    }

    /// The pages that take space.
    pub(super) fn pages(&self) -> u64 {
        self.written.pages.len() as u64
    }

    /// Whether a power cut could change it.
    pub(super) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty() || self.written.length != self.durable.length
    }

    /// Up to `count` bytes, or `None` if a sector is unreadable.
    pub(super) fn read(&self, offset: u64, count: u64) -> Option<Vec<u8>> {
        let bytes = offset..(offset + count).min(self.length());
        self.unreadable.range(units(&bytes, SECTOR_BYTES)).next().is_none().then(|| self.written.read(bytes))
    }

    /// How many of `bytes` can be written with `free` more pages.
    pub(super) fn fitting(&self, bytes: Range<u64>, free: u64) -> u64 {
        let refused = units(&bytes, PAGE_BYTES).filter(|number| !self.written.pages.contains_key(number)).nth(free as usize);
        refused.map_or(bytes.end, |number| number * PAGE_BYTES).saturating_sub(bytes.start)
    }

    /// Write `data`, which is not empty. Its sectors become readable.
    pub(super) fn write(&mut self, offset: u64, data: &[u8]) {
        let bytes = offset..offset + data.len() as u64;
        self.written.write(offset, data);
        self.written.length = self.length().max(bytes.end);
        self.dirty.extend(units(&bytes, PAGE_BYTES));
        self.mend(&bytes);
    }

    /// Truncate, or extend by a hole.
    pub(super) fn resize(&mut self, length: u64) {
        self.dirty.extend(self.written.resize(length));
        self.shortest = Some(self.shortest.map_or(length, |shortest| shortest.min(length)));
        self.mend(&(length..u64::MAX));
    }

    /// Take space for `bytes`, and grow to their end.
    pub(super) fn allocate(&mut self, bytes: Range<u64>) {
        if bytes.end > self.length() {
            self.resize(bytes.end);
        }
        for number in units(&bytes, PAGE_BYTES) {
            self.written.pages.entry(number).or_insert_with(|| {
                self.dirty.insert(number);
                ZEROS.clone()
            });
        }
    }

    /// Make `bytes` zero and free their whole pages.
    pub(super) fn punch(&mut self, bytes: Range<u64>) {
        self.mend(&bytes);
        self.dirty.extend(self.written.punch(bytes));
    }

    fn mend(&mut self, bytes: &Range<u64>) {
        self.unreadable.retain(|sector| !units(bytes, SECTOR_BYTES).contains(sector));
    }

    /// Make bytes and length durable.
    pub(super) fn sync(&mut self) {
        for number in std::mem::take(&mut self.dirty) {
            match self.written.pages.get(&number) {
                Some(page) => self.durable.pages.insert(number, page.clone()),
                None => self.durable.pages.remove(&number),
            };
        }
        self.durable.length = self.length();
        self.shortest = None;
    }

    /// Keep each unsynced sector, and the unsynced length, with the probability `share`. Then all is durable.
    pub(super) fn tear(&mut self, share: f64, random: &mut impl RngExt) {
        if share >= 1.0 || !self.is_dirty() {
            return self.sync();
        }
        let (old, new) = (self.durable.length, self.length());
        let shortest = self.shortest.take();
        let untruncated = shortest.unwrap_or(old).min(old);
        // A truncation happens wholly or not at all. If not, nothing beyond it changes.
        let (length, changes_end) = if random.random_bool(share) {
            self.durable.resize(untruncated);
            let is_between = shortest.is_none() && random.random();
            let length = if is_between { (random.random_range(old..=new) / SECTOR_BYTES * SECTOR_BYTES).max(old) } else { new };
            (length, length)
        } else {
            (old, untruncated)
        };
        for number in std::mem::take(&mut self.dirty) {
            for start in (number * PAGE_BYTES..changes_end.min((number + 1) * PAGE_BYTES)).step_by(SECTOR_BYTES as usize) {
                if random.random_bool(share) {
                    self.durable.write(start, &self.written.read(start..changes_end.min(start + SECTOR_BYTES)));
                }
            }
        }
        self.durable.length = length;
        self.written = self.durable.clone();
    }

    /// The offsets of the sectors that are not zero.
    pub(super) fn used_sectors(&self) -> impl Iterator<Item = u64> {
        self.written.pages.iter().filter(|(_, page)| !Arc::ptr_eq(page, &ZEROS)).flat_map(|(number, page)| {
            let sectors = page.chunks(SECTOR_BYTES as usize).zip(0..).filter(|(bytes, _)| **bytes != ZEROS[..bytes.len()]);
            sectors.map(move |(_, index)| number * PAGE_BYTES + index * SECTOR_BYTES)
        })
    }

    /// Flip the bits of `mask` in one byte, so that no power cut undoes it.
    pub(super) fn flip(&mut self, offset: u64, mask: u8) {
        for version in [&mut self.written, &mut self.durable].into_iter().filter(|version| offset < version.length) {
            version.write(offset, &[version.read(offset..offset + 1)[0] ^ mask]);
        }
    }

    /// Make the sector at `offset` unreadable until it is changed.
    pub(super) fn spoil(&mut self, offset: u64) {
        self.unreadable.insert(offset / SECTOR_BYTES);
    }
}
