//! Advice to the kernel that saves seeks. Only speed depends on it, so failures are ignored.

use super::descriptors::Descriptor;
use rustix::fs::Advice;
use rustix::ioctl::{Getter, Opcode, Setter, ioctl, opcode};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::sync::atomic::Ordering;

/// The kernel takes a read of this size for the start of a stream, and reads as much again behind it.
const EXACT_BYTES_MIN: usize = 512 << 10;

/// `struct fsxattr` of ioctl_xfs_fsgetxattr(2).
#[repr(C)]
struct Attributes {
    flags: u32,
    extent_bytes: u32,
    others: [u32; 5],
}

const GET_ATTRIBUTES: Opcode = opcode::read::<Attributes>(b'X', 31);
const SET_ATTRIBUTES: Opcode = opcode::write::<Attributes>(b'X', 32);
const FS_XFLAG_EXTSIZE: u32 = 0x800;

/// Give an empty file on XFS an extent size hint, unless it has inherited one. Without it, each direct write gets an extent of its own.
pub(super) fn set_extent_bytes(file: &File, extent_bytes: u32) {
    // SAFETY: both requests take a `struct fsxattr`, and the first fills all of it.
    unsafe {
        if let Ok(found @ Attributes { extent_bytes: 0, .. }) = ioctl(file, Getter::<GET_ATTRIBUTES, Attributes>::new()) {
            let wanted = Attributes { flags: found.flags | FS_XFLAG_EXTSIZE, extent_bytes, ..found };
            let _ = ioctl(file, Setter::<SET_ATTRIBUTES, Attributes>::new(wanted));
        }
    }
}

/// Start to write the dirty pages before `end`. This neither waits nor consumes an error: the next sync reports that.
pub(super) fn start_writeback(file: &File, end: u64) {
    // SAFETY: it takes only numbers, and the descriptor is open.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, end.cast_signed(), libc::SYNC_FILE_RANGE_WRITE) };
}

/// Switch read-ahead off before a large read, and on before a small one. Concurrent reads of a file share the setting.
pub(super) fn prepare_read(open: &Descriptor, bytes: usize) {
    let is_exact = bytes >= EXACT_BYTES_MIN;
    if open.reads_exactly.swap(is_exact, Ordering::Relaxed) != is_exact {
        let _ = rustix::fs::fadvise(&open.file, 0, None, if is_exact { Advice::Random } else { Advice::Normal });
    }
}
