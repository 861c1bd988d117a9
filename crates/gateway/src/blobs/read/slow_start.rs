//! A response that began with whole blobs would make its first byte wait for one, and waste two if its client leaves, as a player does at
//! each seek. So its first bytes are fetched in *steps*, each verified by the checksums of its blocks.
//!
//! Always holds:
//! - The last step of a blob that is sent whole leaves only if all steps together match the checksum in its record.
//! - After a mismatch that blob is fetched whole. Only then can the wrong shard be found, and replaced by parity.

use super::extents::cut;
use super::{Error, ReadPath};
use crate::blobs::distance::Surroundings;
use bytes::Bytes;
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobId, BlobRef};
use runtime::rpc::flow::STALL_MAX;
use runtime::time::now;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard};

/// So much of a response is fetched in steps.
const START_BYTES: u64 = 8 << 20;
/// A step has as many whole stripes as fit into this, and at least one.
const STEP_BYTES: usize = 1 << 20;
const MISMATCHES_MAX: usize = 64;

/// The steps of one response. The default takes none.
#[derive(Default)]
pub(super) struct SlowStart {
    /// Place in the object from which no step begins.
    end: u64,
    /// The client may well leave, so steps are worth their seeks even on slow drives.
    is_open_range: bool,
    running: Mutex<Option<RunningChecksum>>,
}

/// Of the first `bytes` of a blob, as they are stored.
struct RunningChecksum {
    blob: BlobId,
    bytes: usize,
    checksum: u64,
}

/// The latest blobs whose blocks passed, but failed the checksum of the blob or the tag of an encrypted chunk.
#[derive(Default)]
pub(super) struct MismatchedBlobs(Mutex<VecDeque<BlobId>>);

impl SlowStart {
    /// For `range` of an object. `is_open_range`: it was asked for as `bytes=N-`.
    pub(super) fn new(range: Range<u64>, is_open_range: bool) -> SlowStart {
        // Parallel downloads ask for ranges of one blob, and take them whole.
        let has_steps = is_open_range || range.end - range.start > START_BYTES;
        SlowStart { end: if has_steps { range.start + START_BYTES } else { 0 }, is_open_range, running: Mutex::default() }
    }

    /// Whether a fetch of `bytes`, from the place `at` in the object, may have to be shortened.
    pub(super) fn covers(&self, at: u64, bytes: usize) -> bool {
        at < self.end && bytes > STEP_BYTES
    }

    /// The block of `blob` before which a step from the block `first` ends. `None` if the blob is not to be fetched in steps.
    pub(super) async fn step_end(&self, path: &ReadPath, blob: &BlobRef, first: usize) -> Result<Option<usize>, Error> {
        if lock(&path.mismatched.0).contains(&blob.blob) {
            return Ok(None);
        }
        let layout = path.cluster.control.volume(blob.volume, now() + STALL_MAX).await.map_err(Error::Placement)?;
        let has_steps = self.is_open_range || path.loads.are_quick(&layout, &Surroundings::of(&path.cluster));
        // A step that ended within a stripe would have the next one read that again.
        let data = layout.scheme.data();
        let stripes = (STEP_BYTES / SHARD_BLOCK_BYTES / data).max(1);
        Ok(has_steps.then_some((first / data + stripes) * data))
    }

    /// The first step of `blob` comes next, and the response has all of that blob.
    pub(super) fn begin_checksum(&self, blob: BlobId) {
        *lock(&self.running) = Some(RunningChecksum { blob, bytes: 0, checksum: 0 });
    }

    /// Whether steps of `blob` have begun, so that the rest of it must pass [`SlowStart::verify`] too.
    pub(super) fn is_checking(&self, blob: BlobId) -> bool {
        lock(&self.running).as_ref().is_some_and(|running| running.blob == blob)
    }

    /// Add the `pieces` in `range` of `blob` to its checksum, if one was begun. [`Error::Damaged`] if they complete a wrong one.
    pub(super) fn verify(&self, blob: &BlobRef, range: Range<usize>, pieces: &[Bytes], mismatched: &MismatchedBlobs) -> Result<(), Error> {
        let mut running = lock(&self.running);
        let Some(running) = running.as_mut().filter(|running| running.blob == blob.blob && range.contains(&running.bytes)) else {
            return Ok(());
        };
        // Fetches overlap if a slow client has lost its buffer, or if one has ended within an encrypted chunk.
        for piece in cut(pieces.to_vec(), running.bytes - range.start..range.len()) {
            running.checksum = erasure::extend_checksum(running.checksum, &piece);
        }
        running.bytes = range.end;
        if running.bytes < blob.bytes as usize || running.checksum == blob.checksum {
            return Ok(());
        }
        tracing::warn!(volume = %blob.volume, blob = ?blob.blob, "a blob fails its checksum; the response is cut, and a retry reads it whole");
        mismatched.note(blob.blob);
        Err(Error::Damaged)
    }
}

impl MismatchedBlobs {
    pub(super) fn note(&self, blob: BlobId) {
        let mut blobs = lock(&self.0);
        blobs.retain(|other| *other != blob);
        blobs.push_front(blob);
        blobs.truncate(MISMATCHES_MAX);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics under this lock")
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{VolumeId, WriterId};

    #[test]
    fn only_open_ranges_and_long_responses_begin_with_steps() {
        let covers = |bytes: u64, is_open_range, at: u64| SlowStart::new(5..5 + bytes, is_open_range).covers(5 + at, 2 * STEP_BYTES);
        assert!(covers(START_BYTES, true, 0) && covers(2 * START_BYTES, false, START_BYTES - 1));
        assert!(!covers(START_BYTES, false, 0) && !covers(2 * START_BYTES, true, START_BYTES));
    }

    #[test]
    fn steps_that_overlap_or_repeat_count_once() {
        let bytes = Bytes::from_static(b"0123456789");
        let id = BlobId { writer: WriterId(1), counter: 1 };
        for flipped in [0, 1] {
            let blob = BlobRef { volume: VolumeId(1), blob: id, bytes: 10, checksum: erasure::checksum(&bytes) ^ flipped };
            let start = SlowStart::default();
            start.begin_checksum(id);
            let passes = |step: Range<usize>| start.verify(&blob, step.clone(), &[bytes.slice(step)], &MismatchedBlobs::default()).is_ok();
            assert_eq!([0..4, 1..3, 3..7, 7..10].map(passes), [true, true, true, flipped == 0]);
        }
    }
}
