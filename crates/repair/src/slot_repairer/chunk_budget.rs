//! Bounds the memory of a node's fills. They work in *chunks*: blobs whose new shards are held in memory together.
//!
//! A fill can use two chunks, one to write and one to fetch, and a drive can have two fills.
//!
//! Always holds: a target drive has at most a quarter of the node's chunks, or two if that is more. So a slow one cannot take those of
//! all others.

use control::messages::leader::COMING_TO_DRIVE_MAX;
use protocol::DriveId;
use runtime::sync::{OwnedSemaphorePermit, Semaphore};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

const CHUNKS_OF_FILL: usize = 2;
const CHUNKS_OF_DRIVE_MAX: usize = CHUNKS_OF_FILL * COMING_TO_DRIVE_MAX;
/// A drive gets at most one in so many of the node's chunks.
const DRIVE_SHARE: usize = 4;
/// Enough for two fills on each of 64 drives.
const CHUNKS_MAX: usize = 256;
/// A node gets a chunk for so many bytes of its memory. With the shards that it is computed from, a chunk takes about a tenth of that.
const MEMORY_BYTES_PER_CHUNK: u64 = 256 << 20;
/// So many fills may run on any node, and one for each chunk on a larger one.
const FILLS_MIN: usize = 8;

/// The chunks that the fills of one node may hold.
pub(super) struct ChunkBudget {
    fills_max: usize,
    chunks_of_drive: usize,
    of_node: Arc<Semaphore>,
    /// Each drive that was a target since the start.
    of_drives: Mutex<BTreeMap<DriveId, Arc<Semaphore>>>,
}

/// The right to hold one chunk.
pub(super) type ChunkPermit = [OwnedSemaphorePermit; 2];

impl ChunkBudget {
    /// Within the memory of the machine and of the control group. A simulation knows neither.
    pub(super) fn of_process() -> ChunkBudget {
        ChunkBudget::within(runtime::process::memory_bytes().into_iter().chain(runtime::process::memory_limit_bytes()).min())
    }

    fn within(memory_bytes: Option<u64>) -> ChunkBudget {
        let chunks = memory_bytes.map_or(CHUNKS_MAX, |bytes| (bytes / MEMORY_BYTES_PER_CHUNK) as usize);
        let chunks = runtime::shrinkable("fill-memory", chunks.clamp(CHUNKS_OF_FILL, CHUNKS_MAX), CHUNKS_OF_FILL);
        let fills_max = chunks.max(FILLS_MIN);
        let chunks_of_drive = (chunks / DRIVE_SHARE).clamp(CHUNKS_OF_FILL, CHUNKS_OF_DRIVE_MAX);
        ChunkBudget { fills_max, chunks_of_drive, of_node: Arc::new(Semaphore::new(chunks)), of_drives: Mutex::default() }
    }

    /// How many fills may run at once. The root leader gives two to every drive, and each holds the lists and the catalog of its blobs:
    /// tens of MiB for a slot of small shards.
    pub(super) fn fills_max(&self) -> usize {
        self.fills_max
    }

    /// Wait for a chunk. A caller that has one must go on writing it meanwhile, or all fills could wait for each other.
    pub(super) async fn acquire(&self, target: DriveId) -> ChunkPermit {
        let of_drive = {
            let mut of_drives = self.of_drives.lock().expect("nothing panics under this lock");
            of_drives.entry(target).or_insert_with(|| Arc::new(Semaphore::new(self.chunks_of_drive))).clone()
        };
        // The drive's first: a fill that waits for its drive must hold nothing of the node's.
        let of_drive = of_drive.acquire_owned().await.expect("never closed");
        [of_drive, self.of_node.clone().acquire_owned().await.expect("never closed")]
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use futures::FutureExt;

    /// The chunks that so many `drives` get on a node with `mib` of memory.
    fn granted(mib: u64, drives: u64) -> usize {
        let budget = ChunkBudget::within(Some(mib << 20));
        let permits = Vec::from_iter((0..200).filter_map(|nth| budget.acquire(DriveId(nth % drives)).now_or_never()));
        permits.len()
    }

    #[test]
    fn each_drive_gets_four_chunks_as_far_as_the_memory_goes() {
        assert_eq!([128, 512, 2048, 65_536].map(|mib| granted(mib, 20)), [2, 2, 8, 80]);
    }

    #[test]
    fn one_drive_leaves_chunks_for_the_others_on_a_small_node() {
        assert_eq!([512, 1024, 2048, 4096, 65_536].map(|mib| granted(mib, 1)), [2, 2, 2, 4, 4]);
    }

    #[test]
    fn a_node_with_little_memory_does_not_fill_all_its_drives_at_once() {
        assert_eq!([512, 4096, 65_536].map(|mib: u64| ChunkBudget::within(Some(mib << 20)).fills_max()), [8, 16, 256]);
    }
}
