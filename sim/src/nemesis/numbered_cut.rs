//! [`NumberedCut`]: a `power-cut-mid-write` at a given operation, in place of a drawn one. With it a drill tries each operation in turn.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

static CUT: OnceLock<NumberedCut> = OnceLock::new();

/// It holds for the rest of the process, which has one run.
pub struct NumberedCut {
    /// What each struck drive completes before the cut.
    pub(super) operations: u64,
    /// The target "the node there" means the node so many places further.
    pub(super) nodes_further: usize,
    pub(super) has_struck: AtomicBool,
}

impl NumberedCut {
    /// Call it before the run. Panics if it is called twice.
    pub fn set(operations: u64, nodes_further: usize) -> &'static NumberedCut {
        assert!(CUT.get().is_none(), "a process has one run");
        CUT.get_or_init(|| NumberedCut { operations, nodes_further, has_struck: AtomicBool::new(false) })
    }

    /// Whether a drive has lost power at that operation.
    pub fn has_struck(&self) -> bool {
        self.has_struck.load(Ordering::Relaxed)
    }

    pub(super) fn get() -> Option<&'static NumberedCut> {
        CUT.get()
    }
}
