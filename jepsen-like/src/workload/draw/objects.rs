//! Objects: written, read and deleted one by one, politely or not.

use super::Drawing;
use crate::workload::step::{KeyAddress, PlannedAction, RangeStart, Rudeness};

impl Drawing<'_> {
    pub(super) fn object(&mut self) -> PlannedAction {
        let at = self.place();
        match self.draws.below(26) {
            0..=7 => self.reading(at),
            8..=9 => PlannedAction::GetRange { at, from_end: self.draws.once_in(2), bytes: self.bytes() },
            10..=11 => PlannedAction::Head(at),
            12..=13 => PlannedAction::Delete(at),
            14 => PlannedAction::DeleteIfMatches(at),
            15..=17 => PlannedAction::PutIfAbsent { at, bytes: self.bytes() },
            18..=20 => PlannedAction::PutIfMatches { at, bytes: self.bytes() },
            _ => PlannedAction::Put { at, bytes: self.bytes() },
        }
    }

    /// How browsers, caches and transfer tools read an object.
    pub(super) fn reading(&mut self, at: KeyAddress) -> PlannedAction {
        match self.draws.below(16) {
            0..=8 => PlannedAction::Get(at),
            9..=12 => self.closed_range(at),
            13..=14 => PlannedAction::Revalidate(at),
            _ => {
                // Two to eight ranges of the largest objects, fewer of others.
                let range_bytes = *self.workload.object_bytes.end() / self.draws.between(2, 8) + 1;
                PlannedAction::Download { at, range_bytes, lanes: u8::try_from(self.draws.between(2, 4)).expect("few lanes") }
            }
        }
    }

    fn closed_range(&mut self, at: KeyAddress) -> PlannedAction {
        let first = match self.draws.below(8) {
            0 => RangeStart::LastByte,
            1 => RangeStart::End,
            2 => RangeStart::PerMille(0),
            _ => RangeStart::PerMille(u16::try_from(self.draws.below(1000)).expect("below 1000")),
        };
        let bytes = if self.draws.once_in(6) { 1 } else { self.bytes().max(1) };
        PlannedAction::GetClosed { at, first, bytes }
    }

    pub(super) fn overload(&mut self) -> PlannedAction {
        let at = self.place();
        match self.draws.below(10) {
            0..=3 => self.reading(at),
            4 => PlannedAction::Delete(at),
            _ => {
                PlannedAction::Put { at, bytes: self.draws.between(*self.workload.object_bytes.start(), *self.workload.object_bytes.end()) }
            }
        }
    }

    pub(super) fn rude(&mut self) -> PlannedAction {
        let at = self.place();
        match self.draws.below(10) {
            0..=1 => PlannedAction::Get(at),
            2 => PlannedAction::Put { at, bytes: self.bytes() },
            3 => PlannedAction::Delete(at),
            _ => {
                let manner = Rudeness::ALL[self.draws.one_of(Rudeness::ALL.len())];
                // Something must be there to be sent wrongly.
                PlannedAction::Rude { manner, at, bytes: self.telling_bytes() }
            }
        }
    }
}
