//! Gives a thread the small blocks that it has just freed, which are still in the processor's cache.
//!
//! mimalloc hands out all other free blocks of a page first. The cache misses of that took a tenth of the time of a small request.
//!
//! Always holds:
//! - A small block comes from the inner allocator with the layout of its [`SizeClass`], and goes back with it.
//! - A thread keeps at most [`CLASS_BYTES_MAX`] of each class, and nothing once it has ended.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ptr::NonNull;

/// The step between the sizes of the classes, and the alignment of their blocks.
const STEP_BYTES: usize = 16;
const CLASSES: usize = 64;
const CLASS_BYTES_MAX: usize = 4096;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct SizeClass(usize);

impl SizeClass {
    /// `None` if such blocks are not cached.
    #[inline(always)]
    pub(super) fn of(layout: Layout) -> Option<SizeClass> {
        let index = layout.size().wrapping_sub(1) / STEP_BYTES;
        (index < CLASSES && layout.align() <= STEP_BYTES).then_some(SizeClass(index))
    }

    #[inline(always)]
    pub(super) fn layout(self) -> Layout {
        // SAFETY: the alignment is a power of two, and the size is at most 1 KiB.
        unsafe { Layout::from_size_align_unchecked((self.0 + 1) * STEP_BYTES, STEP_BYTES) }
    }
}

/// The beginning of a cached block.
struct FreeBlock {
    next: Option<NonNull<FreeBlock>>,
}

struct FreeList {
    first: Cell<Option<NonNull<FreeBlock>>>,
    bytes: Cell<usize>,
}

pub(super) struct ThreadCache<A: GlobalAlloc> {
    inner: A,
    lists: [FreeList; CLASSES],
}

impl<A: GlobalAlloc> ThreadCache<A> {
    pub(super) const fn new(inner: A) -> Self {
        ThreadCache { inner, lists: [const { FreeList { first: Cell::new(None), bytes: Cell::new(0) } }; CLASSES] }
    }

    /// The block of `class` that was kept last.
    #[inline(always)]
    pub(super) fn take(&self, class: SizeClass) -> Option<*mut u8> {
        let list = &self.lists[class.0];
        let block = list.first.get()?;
        // SAFETY: `keep` wrote it, and the list has owned the block since.
        list.first.set(unsafe { block.read() }.next);
        list.bytes.set(list.bytes.get() - class.layout().size());
        Some(block.as_ptr().cast())
    }

    /// Takes `block` over, unless its list is full.
    ///
    /// # Safety
    /// The block came from the inner allocator with the layout of `class`, and is no longer used.
    #[inline(always)]
    pub(super) unsafe fn keep(&self, class: SizeClass, block: *mut u8) -> bool {
        let (list, block) = (&self.lists[class.0], block.cast::<FreeBlock>());
        let bytes = list.bytes.get() + class.layout().size();
        if bytes > CLASS_BYTES_MAX {
            return false;
        }
        // SAFETY: the smallest class has the size and alignment for a pointer.
        unsafe { block.write(FreeBlock { next: list.first.replace(NonNull::new(block)) }) };
        list.bytes.set(bytes);
        true
    }
}

impl<A: GlobalAlloc> Drop for ThreadCache<A> {
    fn drop(&mut self) {
        for class in (0..CLASSES).map(SizeClass) {
            while let Some(block) = self.take(class) {
                // SAFETY: the caller of `keep` has vouched for the block.
                unsafe { self.inner.dealloc(block, class.layout()) };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::alloc::System;

    /// Counts the bytes that are out.
    struct Counting<'a>(&'a Cell<usize>);

    // SAFETY: each call is passed on unchanged.
    unsafe impl GlobalAlloc for Counting<'_> {
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            self.0.set(self.0.get() + layout.size());
            // SAFETY: the caller's promises are passed on.
            unsafe { System.alloc(layout) }
        }

        unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
            self.0.set(self.0.get() - layout.size());
            // SAFETY: the caller's promises are passed on.
            unsafe { System.dealloc(block, layout) }
        }
    }

    #[test]
    fn a_class_has_the_size_and_alignment_that_were_asked_for() {
        for (bytes, align) in (0..1100).flat_map(|bytes| [1, 8, 16, 32].map(|align| (bytes, align))) {
            let given = SizeClass::of(Layout::from_size_align(bytes, align).unwrap()).map(SizeClass::layout);
            assert_eq!(given.is_some(), (1..=1024).contains(&bytes) && align <= 16);
            assert!(given.is_none_or(|given| (bytes..bytes + 16).contains(&given.size()) && given.align() >= align));
        }
    }

    #[test]
    fn the_newest_block_returns_first_few_are_kept_and_all_are_freed_in_the_end() {
        let out = Cell::new(0);
        let cache = ThreadCache::new(Counting(&out));
        for class in (0..CLASSES).map(SizeClass) {
            // SAFETY: each block has the layout of its class, and is freed only if the cache does not hold it.
            unsafe {
                let blocks = (0..300).map(|_| cache.inner.alloc(class.layout()));
                let (kept, refused): (Vec<_>, Vec<_>) = blocks.partition(|block| cache.keep(class, *block));
                assert_eq!(kept.len(), CLASS_BYTES_MAX / class.layout().size());
                assert!(std::iter::from_fn(|| cache.take(class)).eq(kept.iter().rev().copied()));
                assert!(kept.into_iter().all(|block| cache.keep(class, block)));
                refused.into_iter().for_each(|block| cache.inner.dealloc(block, class.layout()));
            }
        }
        drop(cache);
        assert_eq!(out.get(), 0);
    }
}
