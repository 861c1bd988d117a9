//! The memory that a node takes where its configuration names none.

use protocol::limits::{GATEWAY_BYTES_MAX, METADATA_BYTES_MAX};

/// What a node needs of its limit besides the two budgets: for its code, connections, queues and drives.
const RESERVED_BYTES: u64 = 128 << 20;
/// Of both budgets together. With less, an upload would exceed its budget with a single blob.
const BUDGETS_BYTES_MIN: u64 = 48 << 20;
const BUDGETS_BYTES_MAX: u64 = (GATEWAY_BYTES_MAX + METADATA_BYTES_MAX) as u64;

/// The defaults of `[s3] bytes_max` and `[metadata] bytes_max`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DefaultMemory {
    /// From 24 to 192 MiB.
    pub body_bytes: usize,
    /// From 24 to 384 MiB.
    pub metadata_bytes: usize,
}

impl DefaultMemory {
    /// Within the present limit of this process's control group. A simulation has no limit.
    pub fn of_process() -> DefaultMemory {
        DefaultMemory::within(runtime::process::memory_limit_bytes().unwrap_or(u64::MAX))
    }

    /// A third is left for the allocator's slack and the page cache, which count against the limit too.
    fn within(limit_bytes: u64) -> DefaultMemory {
        let both = (limit_bytes.saturating_sub(RESERVED_BYTES) / 3 * 2).clamp(BUDGETS_BYTES_MIN, BUDGETS_BYTES_MAX);
        // A smaller cache only slows requests, while too little memory for bodies refuses them.
        let body_bytes = GATEWAY_BYTES_MAX.min(both as usize / 2);
        DefaultMemory { body_bytes, metadata_bytes: both as usize - body_bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_only_lowers_the_defaults_and_not_without_end() {
        let mib = [0, 256 << 20, 512 << 20, 1 << 30, u64::MAX]
            .map(DefaultMemory::within)
            .map(|it| (it.body_bytes >> 20, it.metadata_bytes >> 20));
        assert_eq!(mib, [(24, 24), (42, 42), (128, 128), (192, 384), (192, 384)]);
    }
}
