//! Keeps a state's page cache at its share of the node's budget, which falls as the node gains replicas.
//!
//! redb fixes the size of its cache when it opens. So a state is opened anew, right after a checkpoint.
//!
//! Always holds: no reader notices that, except by a short wait.

use super::{Error, State, meta_in};

impl State {
    /// Whether the cache should and can be set to `share_bytes` now. Does not block.
    pub(crate) fn should_resize_cache(&self, share_bytes: usize) -> bool {
        let bytes = self.database.cache_bytes();
        // A resize empties the cache. So it grows only by much, and not whenever a replica leaves the node.
        (bytes > share_bytes || bytes <= share_bytes / 2) && !self.database.is_pinned()
    }

    /// Continue with an empty cache of `bytes`, unless rows are frozen. Nothing may have been applied since the last checkpoint.
    pub(crate) fn resize_cache(&self, bytes: usize) -> Result<(), Error> {
        let applied = self.meta().applied;
        self.database.reopen(self.queue.clone(), bytes, |transaction| {
            // A drive that has lost the header's write shows the checkpoint before, with valid checksums.
            let found = meta_in(transaction)?.applied;
            if found != applied {
                return Err(Error::new(format!("its file holds entries up to {found} after a checkpoint at {applied}")));
            }
            runtime::probe!("consensus-cache-resized");
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::Settings;
    use crate::log::tests::MemoryDisk;
    use crate::state::Meta;
    use crate::state::tests::{NAME, empty_state};
    use std::sync::Arc;

    #[test]
    fn a_cache_follows_its_share_in_few_steps_and_keeps_the_rows() {
        const BUDGET_BYTES: usize = 256 << 20;
        let founded = Settings { cache_bytes: BUDGET_BYTES, ..Settings::default() }.shared_by(5, 1);
        let state = empty_state(Arc::new(MemoryDisk::default()), founded.cache_bytes);
        let mut resizes = 0;
        for replicas in (5..100).chain((5..100).rev()) {
            let share_bytes = founded.clone().with_caches_in(BUDGET_BYTES, replicas).cache_bytes;
            if state.should_resize_cache(share_bytes) {
                state.fill(0, &[(vec![resizes].into(), "row".into())]).unwrap();
                state.checkpoint().unwrap();
                state.resize_cache(share_bytes).unwrap();
                resizes += 1_u8;
            }
            assert!((BUDGET_BYTES / 3..=BUDGET_BYTES).contains(&(state.database.cache_bytes() * replicas)), "{replicas} replicas");
        }
        assert!(resizes < 20, "{resizes}");
        assert_eq!(state.row_count().unwrap(), u64::from(resizes));
    }

    #[test]
    fn a_resize_spares_frozen_rows_and_shows_no_older_checkpoint() {
        let disk = Arc::new(MemoryDisk::default());
        let state = empty_state(disk.clone(), 2 << 20);
        let older = disk.bytes(NAME);
        state.fill(0, &[("key".into(), "row".into())]).unwrap();
        state.checkpoint_as(Meta { applied: 1, ..state.meta() }).unwrap();
        let frozen = state.freeze().unwrap();
        assert!(!state.should_resize_cache(1 << 20));
        state.resize_cache(1 << 20).unwrap();
        assert_eq!(frozen.digest().unwrap().0, 1);
        drop(frozen);
        assert!(state.should_resize_cache(1 << 20));
        disk.set(NAME, older);
        assert!(state.resize_cache(1 << 20).is_err());
        assert!(state.row_count().is_err());
    }
}
