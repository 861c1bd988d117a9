//! The work that one decision may still do. A tenant writes both the patterns and the text, whose product has no useful bound.
//!
//! Ordinary policies stay far below the limit, because a long text is not searched for words that it cannot hold.

use std::cell::{Cell, RefCell};

/// In bytes looked at.
const WORK_MAX: usize = 2 << 20;
/// What a step costs besides its bytes.
pub(crate) const STEP_WORK: usize = 16;
/// To search a shorter text costs less than to index it.
const INDEXED_BYTES_MIN: usize = 64;
/// A test for equality passes this many bytes in the time that a search takes for one.
const COMPARED_BYTES: usize = 64;
const HASH_BITS: u32 = 14;

/// What is left of [`WORK_MAX`].
pub(crate) struct Budget {
    left: Cell<usize>,
    /// The long text that was searched last, and a bit for each of its [`trigrams`].
    index: RefCell<(String, Vec<u64>)>,
}

impl Budget {
    pub(crate) fn full() -> Budget {
        Budget { left: Cell::new(WORK_MAX), index: RefCell::default() }
    }

    /// Pays for one step over `bytes`. `None` from the first step that is too much.
    pub(crate) fn spend(&self, bytes: usize) -> Option<()> {
        self.left.set(self.left.get().saturating_sub(bytes + STEP_WORK));
        (!self.is_used_up()).then_some(())
    }

    pub(crate) fn is_used_up(&self) -> bool {
        self.left.get() == 0
    }

    /// False only if `text` lacks `word`. `None` if the work is used up.
    pub(crate) fn may_contain(&self, text: &str, word: &str) -> Option<bool> {
        if text.len() < INDEXED_BYTES_MIN {
            return Some(true);
        }
        self.spend(word.len() + text.len() / COMPARED_BYTES)?;
        let (indexed, bits) = &mut *self.index.borrow_mut();
        if indexed != text {
            self.spend(text.len())?;
            (*indexed, *bits) = (text.to_owned(), vec![0; (1 << HASH_BITS) / 64]);
            trigrams(text).for_each(|hash| bits[hash / 64] |= 1 << (hash % 64));
        }
        Some(trigrams(word).all(|hash| bits[hash / 64] & (1 << (hash % 64)) != 0))
    }
}

/// A hash of every three bytes in a row.
fn trigrams(text: &str) -> impl Iterator<Item = usize> {
    let hash = |three: &[u8]| u32::from_le_bytes([three[0], three[1], three[2], 0]).wrapping_mul(0x9e37_79b1) >> (u32::BITS - HASH_BITS);
    text.as_bytes().windows(3).map(move |three| hash(three) as usize)
}
