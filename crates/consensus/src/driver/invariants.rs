//! What holds between two turns of a driver. A count or a flag that is left behind would silently block checkpoints, snapshots or commands
//! until the node restarts.

use super::Driver;
use super::order::{FREEZES_MAX, LONG_JOBS_MAX};

impl Driver {
    /// Cheap enough for every turn.
    pub(super) fn assert_jobs_are_counted(&self) {
        let (long, freezes) = (self.running.long, self.running.freezes);
        assert!(long <= LONG_JOBS_MAX && freezes <= FREEZES_MAX.min(long), "{long} long jobs run, and {freezes} of them are freezes");
        let counted = long + self.running.fetches + usize::from(self.log.is_none());
        assert!(counted <= self.jobs.len(), "{counted} jobs are counted, and {} run", self.jobs.len());
    }

    /// It looks at every replica, so it is called once a tick.
    pub(super) fn assert_replicas_are_in_order(&self) {
        let busy = self.replicas.values().filter(|replica| replica.is_state_busy()).count();
        let freezing = self.replicas.values().filter(|replica| replica.offers.freezing).count();
        assert!(busy <= self.jobs.len() && freezing <= self.running.freezes, "a replica waits for a job that has ended");
        // Raft is not asked for its entries during a switch to a snapshot.
        for replica in self.replicas.values().filter(|replica| replica.incoming.switching.is_none()) {
            let key = replica.key;
            assert!(replica.raw.store().is_counted_exactly(), "{key}: a turn leaves only its entries in its share of memory");
            let is_timed = replica.checkpoint.dirty_since.is_some() || replica.checkpoint.flushes > 0;
            assert!(is_timed || replica.applied <= replica.durable, "{key}: a state that is not durable has a time for its checkpoint");
        }
    }
}
