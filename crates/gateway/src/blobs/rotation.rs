//! Which open volume takes the next blob. Volumes take turns, but small blobs that are under way together stay with one and share its syncs.

use std::sync::Arc;

/// Up to this size, a blob's syncs cost more than its bytes.
const SMALL_BYTES_MAX: usize = 128 << 10;
/// Most blobs that follow another to its volume.
const RUN_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Rotation {
    turn: usize,
    run: usize,
    /// Each small blob under way holds a clone.
    small_blobs: Arc<()>,
}

impl Rotation {
    /// Count a blob of `bytes` as under way until the result is dropped. A large one ends the run.
    pub(super) fn enter(&mut self, bytes: usize) -> Option<Arc<()>> {
        if bytes > SMALL_BYTES_MAX {
            self.run = RUN_MAX;
            return None;
        }
        Some(self.small_blobs.clone())
    }

    /// The number of the volume to take, modulo their count.
    pub(super) fn next_turn(&mut self) -> usize {
        let small_blobs = Arc::strong_count(&self.small_blobs) - 1;
        if small_blobs > 1 && self.run < RUN_MAX {
            self.run += 1;
        } else {
            (self.turn, self.run) = (self.turn.wrapping_add(1), 0);
        }
        self.turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_blobs_under_way_together_share_a_turn_and_not_for_ever() {
        let mut rotation = Rotation::default();
        let mut place = |bytes| (rotation.enter(bytes), rotation.next_turn());
        assert_eq!([1, 1].map(|bytes| place(bytes).1), [1, 2]);
        let together = [1, SMALL_BYTES_MAX, SMALL_BYTES_MAX + 1].map(&mut place);
        assert_eq!(together.each_ref().map(|(_, turn)| *turn), [3, 3, 4]);
        assert!((0..RUN_MAX).all(|_| place(1).1 == 4));
        assert_eq!(place(1).1, 5);
    }
}
