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
use std::sync::Mutex;

/// Offsets and lengths are multiples of this: the usual block of a file system, and a page. Other processors may have pages of 64 KiB.
const BLOCK_BYTES: u64 = if cfg!(target_arch = "x86_64") { 4 << 10 } else { 64 << 10 };
/// A huge page on x86-64, and on Arm with pages of 4 KiB.
const BUFFER_BYTES: usize = 2 << 20;

/// The whole blocks within `range`. Empty, and within `range`, if there are none.
pub(super) fn whole_blocks(range: Range<u64>) -> Range<u64> {
    let start = range.start.next_multiple_of(BLOCK_BYTES).min(range.end);
    start..(range.end / BLOCK_BYTES * BLOCK_BYTES).max(start)
}

/// Aligned memory through which the bytes of direct writes pass.
pub(super) struct Buffer {
    /// Twice the size, so that it has an aligned part. The rest is never touched, and takes no memory.
    memory: *mut libc::c_void,
}

// SAFETY: it owns its mapping, and gives access to it only through `&mut self`.
unsafe impl Send for Buffer {}

impl Buffer {
    /// `None` if the system has no memory for it.
    pub fn new() -> Option<Buffer> {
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
    pub fn write(&mut self, file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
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
