//! The allocator of the binary: mimalloc, except for blocks of the size of database pages.
//!
//! mimalloc is faster for small blocks, and reuses the buffers of blobs where glibc has the kernel clear new pages for each. But a cached
//! database page is a few bytes above a power of two, and mimalloc rounds that up by a quarter. Such pages are most of a node's memory, so
//! they go to the system's allocator, which wastes nothing on them.
//!
//! Always holds: the layout of a block alone decides its [`Source`]. Rust gives the same layout back when it frees or resizes the block.

mod thread_cache;

use std::alloc::{GlobalAlloc, Layout, System};

use mimalloc::MiMalloc;
use thread_cache::{SizeClass, ThreadCache};

#[global_allocator]
static ALLOCATOR: BySize = BySize;

thread_local! {
    // `GlobalAlloc` documents that thread-local storage never calls the global allocator.
    static CACHE: ThreadCache<MiMalloc> = const { ThreadCache::new(MiMalloc) };
}

struct BySize;

enum Source {
    /// mimalloc, through [`CACHE`] unless the thread is ending.
    Cache(SizeClass),
    /// The block may be a database page.
    System,
    MiMalloc,
}

impl Source {
    #[inline(always)]
    fn of(layout: Layout) -> Source {
        match SizeClass::of(layout) {
            Some(class) => Source::Cache(class),
            None if (4 << 10..64 << 10).contains(&layout.size()) => Source::System,
            None => Source::MiMalloc,
        }
    }
}

// SAFETY: each block is made, resized and freed by one and the same allocator, with the layout that the caller has vouched for or with
// that of its class.
unsafe impl GlobalAlloc for BySize {
    #[inline(always)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are passed on.
        unsafe {
            match Source::of(layout) {
                Source::Cache(class) => match CACHE.try_with(|cache| cache.take(class)) {
                    Ok(Some(block)) => block,
                    _ => MiMalloc.alloc(class.layout()),
                },
                Source::System => System.alloc(layout),
                Source::MiMalloc => MiMalloc.alloc(layout),
            }
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are passed on.
        unsafe {
            match Source::of(layout) {
                Source::Cache(class) => MiMalloc.alloc_zeroed(class.layout()),
                Source::System => System.alloc_zeroed(layout),
                Source::MiMalloc => MiMalloc.alloc_zeroed(layout),
            }
        }
    }

    #[inline(always)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the block has this layout, so it came from that source.
        unsafe {
            match Source::of(layout) {
                Source::Cache(class) if CACHE.try_with(|cache| cache.keep(class, block)) == Ok(true) => {}
                Source::Cache(class) => MiMalloc.dealloc(block, class.layout()),
                Source::System => System.dealloc(block, layout),
                Source::MiMalloc => MiMalloc.dealloc(block, layout),
            }
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: the caller promises that `bytes` makes a layout with this alignment. A block that changes its source is copied, as far
        // as both blocks reach, and freed only if there is a new one.
        unsafe {
            let resized = Layout::from_size_align_unchecked(bytes, layout.align());
            match (Source::of(layout), Source::of(resized)) {
                (Source::Cache(from), Source::Cache(to)) if from == to => block,
                (Source::System, Source::System) => System.realloc(block, layout, bytes),
                (Source::MiMalloc, Source::MiMalloc) => MiMalloc.realloc(block, layout, bytes),
                _ => {
                    let moved = self.alloc(resized);
                    if !moved.is_null() {
                        moved.copy_from_nonoverlapping(block, layout.size().min(bytes));
                        self.dealloc(block, layout);
                    }
                    moved
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_block_keeps_its_bytes_when_it_grows_or_shrinks_across_the_borders() {
        const SIZES: [usize; 11] = [1, 16, 17, 1024, 1025, 4095, 4096, 8208, 65_535, 65_536, 1 << 20];
        let bytes = |count: usize| (0..=250).cycle().take(count).collect::<Vec<u8>>();
        for (from, to) in SIZES.into_iter().flat_map(|from| SIZES.map(|to| (from, to))) {
            let mut block = bytes(from);
            block.shrink_to_fit();
            block.truncate(to);
            block.reserve_exact(to - block.len());
            block.shrink_to(to);
            assert!(block.capacity() == to && block == bytes(from.min(to)), "{from} to {to}");
        }
    }
}
