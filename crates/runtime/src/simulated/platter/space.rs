//! The space of a simulated drive: what files and snapshots take, and the limits on that.
//!
//! Always holds: `used_pages` is what all files take, plus `pinned_pages`.

use super::{File, Platter};
use crate::side::content::Content;
use crate::side::extents::{CopyOnWrite, Extents};
use crate::side::fault::Fault;
use crate::side::pages::PAGE_BYTES;

impl File {
    fn blocks(&self) -> u64 {
        self.extents.as_ref().map_or_else(|| self.content.blocks(), Extents::taken)
    }
}

/// The parts of a write of `bytes` at `offset`, each with the number of its page.
fn parts(offset: u64, bytes: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    let (first, rest) = bytes.split_at(bytes.len().min((PAGE_BYTES - offset % PAGE_BYTES) as usize));
    (offset / PAGE_BYTES..).zip(std::iter::once(first).chain(rest.chunks(PAGE_BYTES as usize)))
}

impl Platter {
    /// Bytes in all and bytes that are free, as the file system reports them. The quota does not show.
    pub(crate) fn space(&self) -> (u64, u64) {
        let free = self.shown_free_pages();
        let total = if self.copy_on_write == Some(CopyOnWrite::Zfs) { self.file_pages() + free } else { self.capacity_pages };
        (total * PAGE_BYTES, free * PAGE_BYTES)
    }

    /// What `file` says that it takes of the drive. `None` if it is gone.
    pub(crate) fn allocated_bytes(&self, file: u64) -> Option<u64> {
        let file = self.files.get(&file)?;
        Some(file.extents.as_ref().map_or_else(|| file.content.blocks(), Extents::reported) * PAGE_BYTES)
    }

    pub(crate) fn is_pinned(&self, file: u64) -> bool {
        self.files.get(&file).and_then(|file| file.extents.as_ref()).is_some_and(Extents::is_pinned)
    }

    /// The pages that files take, without those that only snapshots hold.
    pub(crate) fn file_pages(&self) -> u64 {
        self.used_pages - self.pinned_pages
    }

    pub(crate) fn pinned_pages(&self) -> u64 {
        self.pinned_pages
    }

    fn shown_free_pages(&self) -> u64 {
        self.capacity_pages.saturating_sub(self.used_pages).min(self.free_max.unwrap_or(u64::MAX))
    }

    fn free_pages(&self) -> u64 {
        self.shown_free_pages().min(self.quota_pages.map_or(u64::MAX, |quota| quota.saturating_sub(self.file_pages())))
    }

    pub(crate) fn copy_on_write(&self) -> Option<CopyOnWrite> {
        self.copy_on_write
    }

    pub(crate) fn set_copy_on_write(&mut self, kind: CopyOnWrite) {
        self.drop_snapshots();
        self.copy_on_write = Some(kind);
        for number in self.files.keys().copied().collect::<Vec<u64>>() {
            self.account(number, |file| file.extents.insert(Extents::new(kind)).follow(&file.content));
        }
    }

    pub(crate) fn has_snapshots(&self) -> bool {
        self.has_snapshots
    }

    /// Does nothing on a drive that overwrites in place.
    pub(crate) fn take_snapshot(&mut self) {
        self.set_snapshots(self.copy_on_write.is_some());
    }

    pub(crate) fn drop_snapshots(&mut self) {
        self.set_snapshots(false);
        let pinned = std::mem::take(&mut self.pinned_pages);
        self.give_pages(pinned);
    }

    fn set_snapshots(&mut self, exist: bool) {
        self.has_snapshots = exist;
        self.files.values_mut().filter_map(|file| file.extents.as_mut()).for_each(|extents| extents.set_in_snapshot(exist));
    }

    /// Whether a sync of `file` lacks space. With copy on write it needs a free block, to record where the new blocks are.
    pub(crate) fn lacks_room_to_sync(&self, file: u64) -> bool {
        let extents = self.files.get(&file).and_then(|file| file.extents.as_ref());
        extents.is_some_and(Extents::has_unsynced_blocks) && self.free_pages() == 0
    }

    /// Let `act` write `bytes`, or as many of them as there is room for.
    pub(super) fn write_as(&mut self, file: u64, offset: u64, bytes: &[u8], act: fn(&mut Content, u64, &[u8])) -> Result<(), Fault> {
        if bytes.is_empty() {
            return Ok(());
        }
        self.file(file).writes += 1;
        let free = usize::try_from(self.free_pages()).unwrap_or(usize::MAX);
        let File { content, extents, .. } = self.file(file);
        let needed: Vec<u64> = match extents {
            Some(extents) => parts(offset, bytes).filter(|(page, part)| extents.needs_block(*page, part)).map(|(page, _)| page).collect(),
            None => content.unpaid(offset..offset + bytes.len() as u64).collect(),
        };
        let fitting = needed.get(free).map_or(bytes, |page| &bytes[..(page * PAGE_BYTES).saturating_sub(offset) as usize]);
        if !fitting.is_empty() {
            act(content, offset, fitting);
            if let Some(extents) = extents {
                parts(offset, fitting).for_each(|(page, part)| extents.write(page, part));
                let pinned = extents.take_pinned();
                self.pinned_pages += pinned;
            }
            self.take_pages(needed.len().min(free) as u64);
        }
        if fitting.len() < bytes.len() { Err(Fault::Full) } else { Ok(()) }
    }

    pub(crate) fn allocate(&mut self, file: u64, bytes: u64) -> Result<(), Fault> {
        let free = self.free_pages();
        let content = &self.files[&file].content;
        if bytes > 0 && content.unpaid(0..bytes).count() as u64 > free {
            return Err(Fault::Full);
        }
        self.recount(file, |content| content.allocate(bytes));
        Ok(())
    }

    /// Change a file, and what is used of the drive with it.
    pub(super) fn recount(&mut self, file: u64, change: impl FnOnce(&mut Content)) {
        self.account(file, |File { content, extents, .. }| {
            change(content);
            extents.iter_mut().for_each(|extents| extents.follow(content));
        });
    }

    /// The writes to `file` are durable or lost, so the blocks that they replaced are free.
    pub(super) fn free_superseded(&mut self, file: u64) {
        if self.copy_on_write.is_some() {
            self.account(file, |file| file.extents.iter_mut().for_each(Extents::settle));
        }
    }

    /// Drop `file`, and free what no snapshot holds of it.
    pub(super) fn forget(&mut self, file: u64) {
        self.free_superseded(file);
        self.recount(file, |content| *content = Content::default());
        self.files.remove(&file);
    }

    fn account(&mut self, file: u64, change: impl FnOnce(&mut File)) {
        let file = self.file(file);
        let before = file.blocks();
        change(file);
        let pinned = file.extents.as_mut().map_or(0, Extents::take_pinned);
        let after = file.blocks() + pinned;
        self.pinned_pages += pinned;
        if after > before {
            self.take_pages(after - before);
        } else {
            self.give_pages(before - after);
        }
    }

    fn take_pages(&mut self, pages: u64) {
        self.used_pages += pages;
        if let Some(free) = &mut self.free_max {
            *free = free.saturating_sub(pages);
        }
    }

    fn give_pages(&mut self, pages: u64) {
        self.used_pages -= pages;
        if let Some(free) = &mut self.free_max {
            *free += pages;
        }
    }
}
