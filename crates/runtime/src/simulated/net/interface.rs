//! [`InterfaceQueue`]: one direction of a machine's network interface, whose bandwidth all its links share.

use super::link::transfer_nanos;

/// A segment up to this size uses bandwidth, but does not wait behind others. That stands for fair queueing between connections.
const PACKET_BYTES: usize = 1500;

/// Unlimited by default.
#[derive(Default)]
pub(super) struct InterfaceQueue {
    pub bytes_per_second: Option<u64>,
    /// Everything that was queued has passed by this time.
    free_at: u64,
}

impl InterfaceQueue {
    /// Queues a segment; returns the nanoseconds until it has passed.
    pub(super) fn delay(&mut self, now: u64, bytes: usize) -> u64 {
        let Some(rate) = self.bytes_per_second else { return 0 };
        let own = transfer_nanos(bytes, rate);
        self.free_at = self.free_at.max(now) + own;
        if bytes <= PACKET_BYTES { own } else { self.free_at - now }
    }
}
