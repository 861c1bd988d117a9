//! The unsynced part of a file: syncs, background write-back, and what survives a power cut.

use rand::RngExt;
use rand_chacha::ChaCha12Rng;

use super::{Content, HealedFault, LengthChange, PAGE_BYTES, PendingSync, SECTOR_BYTES, SECTORS_PER_PAGE};
use crate::side::fault::Fault;

/// How much of what was not synced survives a power cut.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Cut {
    /// Nothing.
    DropAll,
    /// Everything.
    KeepAll,
    /// Each sector and each change of a folder with this probability.
    Each(f64),
}

impl Cut {
    /// Drawn separately for each file and for the folders, so that complete losses are as common as torn writes.
    pub fn draw(random: &mut ChaCha12Rng) -> Cut {
        match random.random_range(0..4) {
            0 => Cut::DropAll,
            1 => Cut::KeepAll,
            2 => Cut::Each(0.5),
            _ => Cut::Each(random.random_range(0.0..1.0)),
        }
    }

    pub(in crate::side) fn tears(self) -> bool {
        matches!(self, Cut::Each(_))
    }

    pub(in crate::side) fn keeps(self, random: &mut ChaCha12Rng) -> bool {
        match self {
            Cut::DropAll => false,
            Cut::KeepAll => true,
            Cut::Each(probability) => random.random_bool(probability),
        }
    }
}

impl Content {
    /// Begin a sync: what was written until now is what it will make durable, and nothing that comes later.
    pub(crate) fn begin_sync(&mut self) -> PendingSync {
        self.begun += 1;
        let page = |number| self.pages.get(number).cloned().unwrap_or_default();
        let pages = self.before.iter().map(|(number, before)| (*number, page(number), before.sectors)).collect();
        PendingSync { number: self.begun, length: self.length, pages }
    }

    /// What a sync covers is durable, unless some of it was dropped meanwhile.
    pub(crate) fn end_sync(&mut self, syncing: PendingSync) -> Result<(), Fault> {
        if syncing.number <= self.dropped {
            return Err(Fault::Io { offset: 0, reason: "another sync failed, and dropped what this one was to make durable" });
        }
        if syncing.number < self.ended {
            // One that began later has ended before, and covers it.
            return Ok(());
        }
        self.ended = syncing.number;
        self.durable_length = syncing.length;
        self.resized.retain(|resized| resized.begun >= syncing.number);
        for (number, page, synced) in syncing.pages {
            let Some(before) = self.before.get_mut(&number) else { continue };
            let live = self.pages.get(&number).cloned().unwrap_or_default();
            if live.is(&page) {
                self.before.remove(&number);
                if let Some(page) = self.pages.get_mut(&number) {
                    page.settle();
                }
                continue;
            }
            // Written to again meanwhile.
            (before.between, before.written) = (None, None);
            let mut durable = before.page.take().unwrap_or_default();
            for sector in (0..SECTORS_PER_PAGE).filter(|sector| synced & 1 << sector != 0) {
                let within = (sector * SECTOR_BYTES) as usize..((sector + 1) * SECTOR_BYTES) as usize;
                durable.write(within.clone(), &page.bytes()[within.clone()]);
                if live.bytes()[within.clone()] == durable.bytes()[within] {
                    before.sectors &= !(1 << sector);
                }
            }
            before.page = Some(durable);
            if before.sectors == 0 {
                self.before.remove(&number);
            }
        }
        let before = &self.before;
        self.healed.retain(|sector, _| {
            before.get(&(sector / SECTORS_PER_PAGE)).is_some_and(|before| before.sectors & 1 << (sector % SECTORS_PER_PAGE) != 0)
        });
        Ok(())
    }

    /// Whether everything is durable.
    pub(crate) fn is_synced(&self) -> bool {
        self.before.is_empty() && self.resized.is_empty()
    }

    /// What was not synced is now kept or dropped, sector by sector; all that is left is durable.
    pub(crate) fn cut(&mut self, cut: Cut, random: &mut ChaCha12Rng) {
        let length = self.length_after(cut, random);
        self.resized.clear();
        let mut healed = std::mem::take(&mut self.healed);
        for (number, before) in std::mem::take(&mut self.before) {
            let mut page = self.pages.remove(&number);
            for sector in (0..SECTORS_PER_PAGE).filter(|sector| before.sectors & 1 << sector != 0) {
                let place = number * SECTORS_PER_PAGE + sector;
                // Beyond the present end the file was cut; if that is lost, the old bytes are back.
                if place * SECTOR_BYTES < self.length && cut.keeps(random) {
                    continue;
                }
                let within = (sector * SECTOR_BYTES) as usize..((sector + 1) * SECTOR_BYTES) as usize;
                let between = before.between.as_ref().filter(|(_, changed)| cut.tears() && changed & 1 << sector != 0);
                if let Some((between, _)) = between
                    && random.random()
                {
                    page.get_or_insert_default().write(within.clone(), &between.bytes()[within]);
                    continue;
                }
                let written = before.written.as_ref().filter(|(_, written)| written & 1 << sector != 0);
                match (written.map(|(page, _)| page).or(before.page.as_ref()), &mut page) {
                    (None, None) => {}
                    (None, Some(page)) => page.clear(within),
                    (Some(old), page) => page.get_or_insert_default().write(within.clone(), &old.bytes()[within]),
                }
                if written.is_none()
                    && let Some(HealedFault { shown, unreadable }) = healed.remove(&place)
                {
                    match shown {
                        Some(shown) => self.shown.insert(place, shown),
                        None => self.shown.remove(&place),
                    };
                    if unreadable {
                        self.unreadable.insert(place);
                    }
                }
            }
            if let Some(mut page) = page {
                page.settle();
                self.pages.insert(number, page);
            }
        }
        if !length.is_multiple_of(PAGE_BYTES)
            && let Some(page) = self.pages.get_mut(&(length / PAGE_BYTES))
        {
            page.clear((length % PAGE_BYTES) as usize..PAGE_BYTES as usize);
        }
        self.pages.split_off(&length.div_ceil(PAGE_BYTES));
        (self.length, self.durable_length) = (length, length);
        self.dropped = self.begun;
        self.forget_what_is_right();
    }

    /// The length that a loss of power leaves: one that the file had since the last one that is on the drive for certain.
    fn length_after(&self, cut: Cut, random: &mut ChaCha12Rng) -> u64 {
        let later = self.resized.iter().rposition(|resized| resized.written).map_or(0, |last| last + 1);
        let length_before = |index: usize| index.checked_sub(1).map_or(self.durable_length, |before| self.resized[before].length);
        let certain = length_before(later);
        match cut {
            Cut::DropAll => certain,
            Cut::KeepAll => self.length,
            Cut::Each(_) if later == self.resized.len() => certain,
            Cut::Each(_) => match random.random_range(0..3) {
                0 => certain,
                1 => self.length,
                _ => {
                    let last = random.random_range(later..self.resized.len());
                    let LengthChange { length, at_once, .. } = self.resized[last];
                    if at_once { length } else { random.random_range(length_before(last).min(length)..=length) }
                }
            },
        }
    }

    /// Write back some pages, and perhaps the inode, as a kernel does. The process cannot know this, so they do not count as durable. But a
    /// power cut now falls back to this content instead of the last synced one.
    pub(crate) fn write_back(&mut self, random: &mut ChaCha12Rng) {
        for (number, before) in &mut self.before {
            // One that was given back since is written no more.
            let Some(page) = self.pages.get(number).filter(|_| random.random()) else { continue };
            let sectors = (0..SECTORS_PER_PAGE).filter(|sector| (number * SECTORS_PER_PAGE + sector) * SECTOR_BYTES < self.length);
            let inside = sectors.fold(0, |inside, sector| inside | 1 << sector);
            (before.between, before.written) = (None, Some((page.clone(), before.sectors & inside)));
        }
        if let Some(last) = self.resized.last_mut() {
            last.written |= random.random::<bool>();
        }
    }
}
