//! Panics: one that a task or connection survives is a bug all the same.

use crate::violation::Violation;
use runtime::side;
use std::sync::{Mutex, PoisonError};

/// Each with the simulated time.
static PANICS: Mutex<Vec<(u64, String)>> = Mutex::new(Vec::new());

/// Keep every panic from now on.
pub fn watch_panics() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let one = (side::elapsed_ns(), panic.to_string().replace('\n', " "));
        crate::fail_fast::offer(&[Violation::panic(&one.1)]);
        PANICS.lock().unwrap_or_else(PoisonError::into_inner).push(one);
        print(panic);
    }));
}

/// Those since the last call.
pub fn take_panics() -> Vec<Violation> {
    let panics = std::mem::take(&mut *PANICS.lock().unwrap_or_else(PoisonError::into_inner));
    panics.iter().map(|(ns, panic)| Violation { found_ns: Some(*ns), ..Violation::panic(panic) }).collect()
}
