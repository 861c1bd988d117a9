//! The memory that a node takes where its configuration names none.

use protocol::limits::{GATEWAY_BYTES_MAX, METADATA_BYTES_MAX};

/// What a node needs of its limit besides the two budgets: for its code, connections, queues and drives.
const RESERVED_BYTES: u64 = 128 << 20;
/// Of both budgets together. With less, an upload would exceed its budget with a single blob.
const BUDGETS_BYTES_MIN: u64 = 48 << 20;
const BUDGETS_BYTES_USUAL: u64 = (GATEWAY_BYTES_MAX + METADATA_BYTES_MAX) as u64;
/// Bodies get this for each drive or core. Reads may take 12 MiB of it, which keeps three shards in flight.
const BODY_BYTES_EACH: usize = 32 << 20;
/// Each budget grows up to the memory divided by this. The page cache needs the rest.
const BODY_SHARE: usize = 8;
const METADATA_SHARE: usize = 16;
const CACHE_SHARE: usize = 16;
/// With less memory there is no cache of blobs. A machine of 4 GiB reports a little less than that.
const CACHE_MEMORY_BYTES_MIN: usize = 3584 << 20;

/// The defaults of `[s3] bytes_max`, `[s3] cache_bytes` and `[metadata] bytes_max`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DefaultMemory {
    /// 192 MiB on a small machine, and down to 24 MiB under a limit.
    pub body_bytes: usize,
    /// 384 MiB on a small machine, and down to 24 MiB under a limit.
    pub metadata_bytes: usize,
    /// For blobs that are read repeatedly. 0 on a small machine.
    pub cache_bytes: usize,
}

impl DefaultMemory {
    /// [`of_node`](Self::of_node) for a node with no more drives than cores.
    pub fn of_process() -> DefaultMemory {
        DefaultMemory::of_node(0)
    }

    /// For a node with so many drives on this machine, within the present limit of the process's control group. A simulation gets the
    /// values of a small machine.
    pub fn of_node(drives: usize) -> DefaultMemory {
        let limit_bytes = runtime::process::memory_limit_bytes().unwrap_or(u64::MAX);
        let memory_bytes = runtime::process::memory_bytes().unwrap_or(0).min(limit_bytes);
        DefaultMemory::within(limit_bytes).grown(drives.max(runtime::process::cores()), memory_bytes)
    }

    /// For a node that may use all of such a machine. Reads nothing of the host.
    pub fn of_machine(drives: usize, cores: usize, memory_bytes: u64) -> DefaultMemory {
        DefaultMemory::within(memory_bytes).grown(drives.max(cores), memory_bytes)
    }

    fn grown(self, drives_or_cores: usize, memory_bytes: u64) -> DefaultMemory {
        let memory_bytes = usize::try_from(memory_bytes).unwrap_or(usize::MAX);
        let body_bytes = BODY_BYTES_EACH.saturating_mul(drives_or_cores).min(memory_bytes / BODY_SHARE);
        let metadata_bytes = memory_bytes / METADATA_SHARE;
        let cache_bytes = if memory_bytes < CACHE_MEMORY_BYTES_MIN { 0 } else { memory_bytes / CACHE_SHARE };
        DefaultMemory { body_bytes: body_bytes.max(self.body_bytes), metadata_bytes: metadata_bytes.max(self.metadata_bytes), cache_bytes }
    }

    /// A third is left for the allocator's slack and the page cache, which count against the limit too.
    fn within(limit_bytes: u64) -> DefaultMemory {
        let both = (limit_bytes.saturating_sub(RESERVED_BYTES) / 3 * 2).clamp(BUDGETS_BYTES_MIN, BUDGETS_BYTES_USUAL);
        // A smaller cache only slows requests, while too little memory for bodies refuses them.
        let body_bytes = GATEWAY_BYTES_MAX.min(both as usize / 2);
        DefaultMemory { body_bytes, metadata_bytes: both as usize - body_bytes, cache_bytes: 0 }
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

    #[test]
    fn the_defaults_grow_with_drives_or_cores_as_far_as_memory_allows() {
        let mib = [(60, 32, 512 << 20), (6, 2, 4 << 30), (60, 32, 4 << 30), (6, 32, 64 << 30), (60, 32, 64 << 30)]
            .map(|(drives, cores, bytes)| DefaultMemory::of_machine(drives, cores, bytes))
            .map(|it| (it.body_bytes >> 20, it.metadata_bytes >> 20));
        assert_eq!(mib, [(128, 128), (192, 384), (512, 384), (1024, 4096), (1920, 4096)]);
        assert_eq!([3 << 30, 4 << 30, 64 << 30].map(|bytes| DefaultMemory::of_machine(6, 2, bytes).cache_bytes >> 20), [0, 256, 4096]);
    }
}
