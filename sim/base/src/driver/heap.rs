//! The simulator's allocator. A run makes ten million allocations, mostly small and on one thread, and a general allocator takes a seventh
//! of its time. This one keeps a free list for each size.
//!
//! Invariants: a piece belongs to one thread's list or to the code that took it; pieces lie between [`START`] and its end, and nothing else does.
//! They are never given back to the system: the process ends with its run. Threads that run no simulation have the system's heap.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ptr;

/// Where pieces lie: far from all that the system places. The same in every process, as everything that a run could see.
const START: usize = 0x1000_0000_0000;
/// Address space; memory is taken as it is touched.
const BYTES: usize = 64 << 30;
/// Pieces beyond this are the system's.
const PIECE_BYTES_MAX: usize = 1 << 20;
/// All pieces are multiples of it, and lie at such.
const ALIGN: usize = 16;
/// Up to here there is a class for each multiple of [`ALIGN`], beyond it four for each power of two.
const FINE_BYTES_MAX: usize = 1 << 10;
const FINE: usize = FINE_BYTES_MAX / ALIGN;
const CLASSES: usize = FINE + 4 * (PIECE_BYTES_MAX.ilog2() - FINE_BYTES_MAX.ilog2()) as usize;

#[global_allocator]
static HEAP: Heap = Heap;

struct Heap;

/// What a thread has to give.
struct Pieces {
    /// Of each class the piece that was given back last. It begins with the address of the one before.
    free: [Cell<*mut u8>; CLASSES],
    /// Nothing was taken yet from here on.
    untouched: Cell<*mut u8>,
    left: Cell<usize>,
}

thread_local! {
    // Nothing to drop, so that it can be asked until the thread is no more.
    static PIECES: Pieces = const {
        Pieces { free: [const { Cell::new(ptr::null_mut()) }; CLASSES], untouched: Cell::new(ptr::null_mut()), left: Cell::new(0) }
    };
}

/// The present thread runs the simulation of this process. Where the system does not give the address space, its heap serves on.
pub fn begin() {
    let (access, kind) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
    let kind = kind | libc::MAP_NORESERVE | libc::MAP_FIXED_NOREPLACE;
    // SAFETY: asks for new memory, and for none that is in use.
    let start = unsafe { libc::mmap(ptr::without_provenance_mut(START), BYTES, access, kind, -1, 0) };
    if start.addr() != START {
        return;
    }
    // SAFETY: the range is ours. This is advice: whether it is taken makes no difference but to speed.
    unsafe { libc::madvise(start, BYTES, libc::MADV_HUGEPAGE) };
    PIECES.with(|pieces| {
        pieces.untouched.set(start.cast());
        pieces.left.set(BYTES);
    });
}

/// Number and size of the class that `bytes` belong to.
#[inline(always)]
fn class(bytes: usize) -> (usize, usize) {
    if bytes <= FINE_BYTES_MAX {
        let units = bytes.div_ceil(ALIGN).max(1);
        return (units - 1, units * ALIGN);
    }
    let last = bytes - 1;
    let power = last.ilog2();
    let quarter = (last >> (power - 2)) & 3;
    (FINE + 4 * (power - FINE_BYTES_MAX.ilog2()) as usize + quarter, (5 + quarter) << (power - 2))
}

#[inline(always)]
fn is_piece(address: *mut u8) -> bool {
    address.addr().wrapping_sub(START) < BYTES
}

impl Pieces {
    /// A piece of a class, or null if there is none.
    #[inline(always)]
    fn take(&self, (class, bytes): (usize, usize)) -> *mut u8 {
        let first = self.free[class].get();
        if !first.is_null() {
            // SAFETY: it is in the list, so it has no other owner, and it begins with the next one's address.
            self.free[class].set(unsafe { first.cast::<*mut u8>().read() });
            return first;
        }
        if self.left.get() < bytes {
            return ptr::null_mut();
        }
        self.left.set(self.left.get() - bytes);
        self.untouched.replace(self.untouched.get().wrapping_add(bytes))
    }

    /// # Safety
    /// `piece` is one of this class, and its owner gives it away.
    #[inline(always)]
    unsafe fn give(&self, (class, _): (usize, usize), piece: *mut u8) {
        // SAFETY: the caller gives it away, and all pieces have room for an address, and lie so that one can be there.
        unsafe { piece.cast::<*mut u8>().write(self.free[class].get()) };
        self.free[class].set(piece);
    }
}

// SAFETY: a piece is in one list or with one owner, as big as its class and at a multiple of `ALIGN`; all else is the system's.
unsafe impl GlobalAlloc for Heap {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.size() <= PIECE_BYTES_MAX && layout.align() <= ALIGN {
            let piece = PIECES.with(|pieces| pieces.take(class(layout.size())));
            if !piece.is_null() {
                return piece;
            }
        }
        // SAFETY: passed on as it came.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, address: *mut u8, layout: Layout) {
        if is_piece(address) {
            // SAFETY: its owner gives it away, and the layout with which it was taken tells its class.
            return PIECES.with(|pieces| unsafe { pieces.give(class(layout.size()), address) });
        }
        // SAFETY: not a piece, so the system gave it.
        unsafe { System.dealloc(address, layout) }
    }

    unsafe fn realloc(&self, address: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        if !is_piece(address) {
            // SAFETY: not a piece, so the system gave it.
            return unsafe { System.realloc(address, layout, bytes) };
        }
        if bytes <= PIECE_BYTES_MAX && class(bytes) == class(layout.size()) {
            return address;
        }
        // SAFETY: the caller says that `bytes` make a sound layout; both places are at least as long as what is copied, and apart.
        unsafe {
            let target = self.alloc(Layout::from_size_align_unchecked(bytes, layout.align()));
            if !target.is_null() {
                ptr::copy_nonoverlapping(address, target, layout.size().min(bytes));
                self.dealloc(address, layout);
            }
            target
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_size_fits_into_its_class_and_wastes_a_fifth_at_most() {
        let mut before = 0;
        for bytes in 1..=PIECE_BYTES_MAX {
            let (number, size) = class(bytes);
            assert!(number < CLASSES && (number == before || number == before + 1), "{bytes}");
            assert!(size >= bytes && size.is_multiple_of(ALIGN) && (bytes <= FINE_BYTES_MAX || size - bytes <= size / 5), "{bytes}");
            before = number;
        }
        assert_eq!(before, CLASSES - 1);
    }

    #[test]
    fn what_is_held_is_kept_while_other_pieces_come_and_go() {
        #[allow(clippy::disallowed_methods, reason = "a thread as that of a simulation")]
        let simulating = std::thread::spawn(|| {
            begin();
            let mut held: Vec<Vec<usize>> = Vec::new();
            for number in 0..20_000 {
                held.push((0..number % 300).map(|at| number + at).collect());
                if number % 3 == 0 {
                    held.swap_remove(number / 7 % held.len());
                }
            }
            assert!(held.iter().any(|some| is_piece(some.as_ptr().cast_mut().cast())));
            held
        });
        // Its pieces outlive it, and may be grown and dropped elsewhere.
        for mut some in simulating.join().unwrap() {
            some.push(0);
            let first = some[0];
            assert!(some[..some.len() - 1].iter().enumerate().all(|(at, number)| *number == first + at));
        }
    }
}
