//! The settings of glibc's allocator, which in a node holds the database pages. Other C libraries keep their defaults.
//!
//! glibc serves threads from several *arenas*, each with its own lock. What a burst leaves free in one does not serve the others, and a
//! bound on memory is worth nothing if glibc keeps as much again. So a small machine gets few arenas, which return free memory early.
//!
//! An arena is a chain of *heaps* of 64 MiB. By default a heap grows page by page, and each step is a call of `mprotect` that locks the
//! whole address space: several for each PUT, while the metadata cache fills. A machine with memory to spare avoids those calls.

use libc::c_int;

/// Buffers of at least this many bytes are given back to the system when they are freed. Fixed, because glibc would
/// otherwise raise it to the size of the largest buffer freed so far, and from then on keep such buffers in its heaps.
const MMAP_THRESHOLD_BYTES: c_int = 4 << 20;
/// Free bytes at the end of a heap that are kept for the next allocation.
const TRIM_THRESHOLD_BYTES: c_int = 8 << 20;
/// With less memory, a machine or a control group is small.
const LARGE_MEMORY_BYTES: u64 = 4 << 30;
/// Of a small machine, and the least of any. By default there are eight for each core.
const ARENAS_MIN: usize = 4;
const ARENAS_MAX: usize = 16;
/// Nearly a whole heap. Untouched pages of it take no memory.
///
/// Outside the main arena, glibc pads only a new heap, and extends it page by page from there. So a smaller pad would help little. It
/// unmaps an empty heap only if the one before it has the pad free, so with all 64 MiB it would never return any. With this pad, an arena
/// keeps up to two heaps that it would otherwise have returned.
const TOP_PAD_BYTES: c_int = (64 << 20) - (128 << 10);

/// Call it before threads start: glibc reads the number of arenas only once. `memory_bytes` is what the process may use.
pub(super) fn configure(cores: usize, memory_bytes: u64) {
    for (parameter, value) in parameters(cores, memory_bytes) {
        // SAFETY: mallopt takes two numbers and locks for itself.
        let taken = unsafe { libc::mallopt(parameter, value) };
        debug_assert_eq!(taken, 1, "parameter {parameter} of the allocator is not {value}");
    }
}

/// The arguments of `mallopt`.
fn parameters(cores: usize, memory_bytes: u64) -> Vec<(c_int, c_int)> {
    let memory_gib = usize::try_from(memory_bytes >> 30).unwrap_or(usize::MAX);
    let arenas = c_int::try_from((cores / 2).min(memory_gib).clamp(ARENAS_MIN, ARENAS_MAX)).expect("it is at most ARENAS_MAX");
    let mut parameters =
        vec![(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES), (libc::M_TRIM_THRESHOLD, TRIM_THRESHOLD_BYTES), (libc::M_ARENA_MAX, arenas)];
    if memory_bytes >= LARGE_MEMORY_BYTES {
        parameters.push((libc::M_TOP_PAD, TOP_PAD_BYTES));
    }
    parameters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_machine_gets_a_pad_and_more_arenas() {
        let settings = |(cores, mib): (usize, u64)| {
            let value = |name| parameters(cores, mib << 20).into_iter().find(|(parameter, _)| *parameter == name).map(|(_, value)| value);
            (value(libc::M_ARENA_MAX).unwrap(), value(libc::M_TOP_PAD).is_some())
        };
        assert_eq!([(64, 0), (64, 512), (64, 4095)].map(settings), [(4, false); 3]);
        assert_eq!([(2, 4096), (64, 6144), (20, 65_536), (64, 65_536)].map(settings), [(4, true), (6, true), (10, true), (16, true)]);
    }
}
