//! Bounds the memory of a node's fills. They work in *chunks*: blobs whose new shards are held in memory together.
//!
//! Always holds: a target drive has at most two chunks, one to write and one to fetch. So a slow one cannot take those of all others.

use protocol::DriveId;
use runtime::sync::{OwnedSemaphorePermit, Semaphore};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

const CHUNKS_OF_DRIVE: usize = 2;
/// Enough for 128 drives.
const CHUNKS_MAX: usize = 256;
/// A node gets a chunk for so many bytes of its memory. With the shards that it is computed from, a chunk takes about a tenth of that.
const MEMORY_BYTES_PER_CHUNK: u64 = 256 << 20;
/// So many fills may run on any node, and one for each chunk on a larger one.
const FILLS_MIN: usize = 8;

/// The chunks that the fills of one node may hold.
pub(super) struct ChunkBudget {
    fills: Arc<Semaphore>,
    of_node: Arc<Semaphore>,
    /// Each drive that was a target since the start.
    of_drives: Mutex<BTreeMap<DriveId, Arc<Semaphore>>>,
}

/// The right to hold one chunk.
pub(super) type ChunkPermit = [OwnedSemaphorePermit; 2];

impl ChunkBudget {
    /// Within the memory of the machine and of the control group. A simulation knows neither.
    pub fn of_process() -> ChunkBudget {
        ChunkBudget::within(runtime::process::memory_bytes().into_iter().chain(runtime::process::memory_limit_bytes()).min())
    }

    fn within(memory_bytes: Option<u64>) -> ChunkBudget {
        let chunks = memory_bytes.map_or(CHUNKS_MAX, |bytes| (bytes / MEMORY_BYTES_PER_CHUNK) as usize);
        let chunks = runtime::shrinkable("fill-memory", chunks.clamp(CHUNKS_OF_DRIVE, CHUNKS_MAX), CHUNKS_OF_DRIVE);
        let fills = Arc::new(Semaphore::new(chunks.max(FILLS_MIN)));
        ChunkBudget { fills, of_node: Arc::new(Semaphore::new(chunks)), of_drives: Mutex::default() }
    }

    /// Wait until a fill may begin. The root leader gives one to every drive, and each holds the lists and the catalog of its blobs:
    /// tens of MiB for a slot of small shards.
    pub async fn admit_fill(&self) -> OwnedSemaphorePermit {
        self.fills.clone().acquire_owned().await.expect("never closed")
    }

    /// Wait for a chunk. A caller that has one must go on writing it meanwhile, or all fills could wait for each other.
    pub async fn acquire(&self, target: DriveId) -> ChunkPermit {
        let of_drive = {
            let mut of_drives = self.of_drives.lock().expect("nothing panics under this lock");
            of_drives.entry(target).or_insert_with(|| Arc::new(Semaphore::new(CHUNKS_OF_DRIVE))).clone()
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

    #[test]
    fn each_drive_gets_two_chunks_as_far_as_the_memory_goes() {
        let granted = [128, 512, 2048, 65_536].map(|mib: u64| {
            let budget = ChunkBudget::within(Some(mib << 20));
            let permits = Vec::from_iter((0..100).filter_map(|nth| budget.acquire(DriveId(nth % 20)).now_or_never()));
            permits.len()
        });
        assert_eq!(granted, [2, 2, 8, 40]);
    }

    #[test]
    fn a_node_with_little_memory_does_not_fill_all_its_drives_at_once() {
        let admitted = [512, 4096, 65_536].map(|mib: u64| {
            let budget = ChunkBudget::within(Some(mib << 20));
            let permits = Vec::from_iter((0..60).filter_map(|_| budget.admit_fill().now_or_never()));
            permits.len()
        });
        assert_eq!(admitted, [8, 16, 60]);
    }
}
