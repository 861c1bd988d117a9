//! Which slots of a volume hold a blob.

use protocol::SlotIndex;

/// The slots that hold a blob: one bit for each slot of the layout, and the top bit for a stray slot.
#[derive(Clone, Copy, Default)]
pub(crate) struct Holders(pub u64);

impl Holders {
    pub const STRAY: Holders = Holders(1 << 63);

    pub fn of(slot: SlotIndex) -> Holders {
        Holders(1 << slot.0)
    }

    /// How many of the layout.
    pub fn slots(self) -> usize {
        (self.0 & !Holders::STRAY.0).count_ones() as usize
    }

    pub fn has(self, slot: SlotIndex) -> bool {
        self.0 & Holders::of(slot).0 != 0
    }

    pub fn has_stray(self) -> bool {
        self.0 & Holders::STRAY.0 != 0
    }
}
