//! Writes that bypass the page cache (`O_DIRECT`). The kernel then allocates, clears and writes back no pages, which is most of its work.
//!
//! Always holds:
//! - Only whole blocks are written this way, so no block has both a direct write and a dirty page.
//! - The bytes come from one huge page. A device takes that as one segment; scattered pages can be several times slower.
//! - A direct write is not durable by itself. A sync of the file, by any of its descriptors, makes it so.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

/// Offsets and lengths are multiples of this: the usual block of a file system, and a page. Other processors may have pages of 64 KiB.
const BLOCK_BYTES: u64 = if cfg!(target_arch = "x86_64") { 4 << 10 } else { 64 << 10 };
/// A huge page on x86-64, and on Arm with pages of 4 KiB.
const BUFFER_BYTES: usize = 2 << 20;
/// Most direct writes of a drive at once.
const BUFFERS_MAX: usize = 4;
/// Under a lower memory limit, a drive has one buffer.
const POOL_LIMIT_BYTES_MIN: u64 = 1 << 30;
/// No hard disk takes bytes faster, not even into its cache over SATA.
const QUICK_BYTES_PER_US: u128 = 600;

/// The whole blocks within `range`. Empty, and within `range`, if there are none.
pub(super) fn whole_blocks(range: Range<u64>) -> Range<u64> {
    let start = range.start.next_multiple_of(BLOCK_BYTES).min(range.end);
    start..(range.end / BLOCK_BYTES * BLOCK_BYTES).max(start)
}

/// The buffers of one drive, each made at its first use. Writes to a slow drive take turns with the first: a hard disk would seek
/// between them.
pub(super) struct BufferPool {
    buffers: Vec<Mutex<Option<Buffer>>>,
    /// By the last write.
    is_quick: AtomicBool,
}

impl BufferPool {
    pub(super) fn within(memory_limit_bytes: Option<u64>) -> BufferPool {
        let count = if memory_limit_bytes.is_some_and(|bytes| bytes < POOL_LIMIT_BYTES_MIN) { 1 } else { BUFFERS_MAX };
        BufferPool { buffers: (0..count).map(|_| Mutex::new(None)).collect(), is_quick: AtomicBool::new(false) }
    }

    /// As [`Buffer::write`]. `None` if the system has no memory for a buffer.
    pub(super) fn write(&self, file: &File, offset: u64, bytes: &[u8]) -> Option<io::Result<()>> {
        let mut buffer = self.try_take().unwrap_or_else(|| super::lock(&self.buffers[0]));
        if buffer.is_none() {
            *buffer = Buffer::new();
        }
        let begun = Instant::now();
        let written = buffer.as_mut()?.write(file, offset, bytes);
        self.is_quick.store(begun.elapsed().as_micros() * QUICK_BYTES_PER_US < bytes.len() as u128, Ordering::Relaxed);
        Some(written)
    }

    fn try_take(&self) -> Option<MutexGuard<'_, Option<Buffer>>> {
        let usable = if self.is_quick.load(Ordering::Relaxed) { BUFFERS_MAX } else { 1 };
        self.buffers.iter().take(usable).find_map(|buffer| buffer.try_lock().ok())
    }
}

/// Aligned memory through which the bytes of direct writes pass.
struct Buffer {
    /// Twice the size, so that it has an aligned part. The rest is never touched, and takes no memory.
    memory: *mut libc::c_void,
}

// SAFETY: it owns its mapping, and gives access to it only through `&mut self`.
unsafe impl Send for Buffer {}

impl Buffer {
    /// `None` if the system has no memory for it.
    fn new() -> Option<Buffer> {
        let (access, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
        // SAFETY: a new anonymous mapping touches no existing memory.
        let memory = unsafe { libc::mmap(std::ptr::null_mut(), 2 * BUFFER_BYTES, access, flags, -1, 0) };
        if memory == libc::MAP_FAILED {
            return None;
        }
        let mut buffer = Buffer { memory };
        take_huge_page(buffer.aligned());
        Some(buffer)
    }

    /// Write `bytes`, which are [`whole_blocks`] at `offset`, to a file that was opened with `O_DIRECT`.
    fn write(&mut self, file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
        for (piece, at) in bytes.chunks(BUFFER_BYTES).zip((offset..).step_by(BUFFER_BYTES)) {
            let aligned = &mut self.aligned()[..piece.len()];
            aligned.copy_from_slice(piece);
            file.write_all_at(aligned, at)?;
        }
        Ok(())
    }

    fn aligned(&mut self) -> &mut [u8] {
        // SAFETY: the mapping has this length, is initialised with zeros, and is borrowed with `self`.
        let all = unsafe { std::slice::from_raw_parts_mut(self.memory.cast::<u8>(), 2 * BUFFER_BYTES) };
        &mut all[self.memory.addr().next_multiple_of(BUFFER_BYTES) - self.memory.addr()..][..BUFFER_BYTES]
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        // SAFETY: this is the mapping that `new` made, and nothing borrows it any more.
        unsafe { libc::munmap(self.memory, 2 * BUFFER_BYTES) };
    }
}

/// Touch fresh `memory` first so that the system backs it with a huge page, if it has one. Only speed depends on that.
///
/// The allocator switches huge pages off for the whole process, to keep less memory resident. They are on for this one page fault.
fn take_huge_page(memory: &mut [u8]) {
    static SWITCH: Mutex<()> = Mutex::new(());
    const ZERO: libc::c_ulong = 0;
    let _alone = super::lock(&SWITCH);
    // SAFETY: `madvise` gets memory that we borrow, and this advice keeps its content. The calls of `prctl` take only numbers.
    unsafe {
        libc::madvise(memory.as_mut_ptr().cast(), memory.len(), libc::MADV_HUGEPAGE);
        let are_off = libc::prctl(libc::PR_GET_THP_DISABLE, ZERO, ZERO, ZERO, ZERO) == 1;
        if are_off {
            libc::prctl(libc::PR_SET_THP_DISABLE, ZERO, ZERO, ZERO, ZERO);
        }
        memory.as_mut_ptr().write_volatile(0);
        if are_off {
            libc::prctl(libc::PR_SET_THP_DISABLE, ZERO + 1, ZERO, ZERO, ZERO);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_quick_drive_with_memory_to_spare_takes_several_writes_at_once() {
        for (limit_bytes, is_quick, at_once) in [(None, true, 4), (None, false, 1), (Some(512 << 20), true, 1)] {
            let pool = BufferPool::within(limit_bytes);
            pool.is_quick.store(is_quick, Ordering::Relaxed);
            let taken: Vec<_> = std::iter::from_fn(|| pool.try_take()).collect();
            assert_eq!(taken.len(), at_once);
        }
    }
}
