//! Turns Ctrl-C, SIGTERM and SIGHUP into a flag, so that a search can end its runs, clear up and say what it has found.

use std::ffi::c_int;
use std::sync::atomic::{AtomicBool, Ordering};

/// SIGHUP, SIGINT and SIGTERM. POSIX fixes their numbers.
const SIGNALS: [c_int; 3] = [1, 2, 15];
const SIG_IGN: usize = 1;

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

// Declared here, as this crate has no dependency that would slow its build.
unsafe extern "C" {
    fn signal(number: c_int, handler: usize) -> usize;
}

extern "C" fn note(_: c_int) {
    IS_INTERRUPTED.store(true, Ordering::SeqCst);
}

/// From now on those signals do not end this process. One that was ignored, as under `nohup`, stays ignored.
pub fn catch() {
    for number in SIGNALS {
        // SAFETY: the handler only stores into an atomic, which is allowed in a signal handler.
        unsafe {
            if signal(number, SIG_IGN) != SIG_IGN {
                signal(number, note as extern "C" fn(c_int) as usize);
            }
        }
    }
}

pub fn has_come() -> bool {
    IS_INTERRUPTED.load(Ordering::SeqCst)
}
