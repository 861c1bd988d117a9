//! Which slots of a volume hold a blob.

use protocol::SlotIndex;

/// The slots that hold a blob: one bit for each slot of the layout, and the top bit for a stray slot.
#[derive(Clone, Copy, Default)]
pub(crate) struct Holders(pub u64);

impl Holders {
    pub(crate) const STRAY: Holders = Holders(1 << 63);

    pub(crate) fn of(slot: SlotIndex) -> Holders {
        Holders(1 << slot.0)
    }

    /// How many of the layout.
    pub(crate) fn slots(self) -> usize {
        (self.0 & !Holders::STRAY.0).count_ones() as usize
    }

    pub(crate) fn has(self, slot: SlotIndex) -> bool {
        self.0 & Holders::of(slot).0 != 0
    }

    pub(crate) fn has_stray(self) -> bool {
        self.0 & Holders::STRAY.0 != 0
    }
}
