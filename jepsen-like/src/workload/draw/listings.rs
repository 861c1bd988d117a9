//! Listings, and what changes while they are made.

use super::Drawing;
use crate::workload::step::{KeyAddress, PlannedAction, PlannedList, WIDE_FROM, key_name};

impl Drawing<'_> {
    pub(super) fn listing_among_writes(&mut self) -> PlannedAction {
        let at = self.place();
        if self.is_wide() {
            // Full of keys that stay: what a page leaves out must have stood.
            return match self.draws.below(20) {
                0..=4 => self.list_folders(),
                5 => self.list(0),
                6 => PlannedAction::Delete(at),
                _ => PlannedAction::Put { at, bytes: self.bytes() },
            };
        }
        match self.draws.below(20) {
            0..=5 => self.list(0),
            6..=11 => PlannedAction::Put { at, bytes: self.bytes() },
            12..=15 => PlannedAction::Delete(at),
            16 => self.delete_many(),
            _ => PlannedAction::Get(at),
        }
    }

    fn delete_many(&mut self) -> PlannedAction {
        let count = self.draws.between(1, 8);
        let places: std::collections::BTreeSet<KeyAddress> = (0..count).map(|_| self.place()).collect();
        PlannedAction::DeleteMany(places.into_iter().collect())
    }

    fn is_wide(&self) -> bool {
        self.workload.keys > WIDE_FROM as usize
    }

    /// The folders of a wide bucket, in pages of which each partition alone could fill most.
    fn list_folders(&mut self) -> PlannedAction {
        PlannedAction::List(PlannedList {
            bucket: 0,
            first_version: self.draws.once_in(3),
            prefix: if self.draws.once_in(2) { "d".to_owned() } else { String::new() },
            delimiter: "/".to_owned(),
            after: None,
            keys_max: [17, 20, 24][self.draws.one_of(3)],
        })
    }

    /// Of any prefix that keys have, in small pages as in large ones.
    pub(super) fn list(&mut self, bucket: u32) -> PlannedAction {
        let named = key_name(self.key());
        let cuts: Vec<usize> = named.char_indices().map(|(at, _)| at).collect();
        let cut = if self.draws.once_in(3) { 0 } else { cuts[self.draws.one_of(cuts.len())] };
        let after = self.draws.once_in(3).then(|| key_name(self.key()));
        let (first_version, delimited) = (self.draws.once_in(3), self.draws.once_in(2));
        PlannedAction::List(PlannedList {
            bucket,
            first_version,
            prefix: named[..cut].to_owned(),
            delimiter: if delimited { ["/", "/", "0", "b/"][self.draws.one_of(4)].to_owned() } else { String::new() },
            after,
            keys_max: [1, 2, 3, 5, 8, 13, 1000][self.draws.one_of(7)],
        })
    }
}
