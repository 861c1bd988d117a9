//! A drive whose existing slot files block on opening until a gate is opened, as if each took very long to read.

use runtime::disk::intercept::{self, Interceptor};
use runtime::disk::{Disk, Open, open_folder};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

#[derive(Clone, Default)]
pub(crate) struct Gate(Arc<(Mutex<bool>, Condvar)>);

impl Gate {
    pub(crate) fn open(&self) {
        *self.0.0.lock().unwrap() = true;
        self.0.1.notify_all();
    }
}

impl Interceptor for Gate {
    fn after_open(&self, name: &str, how: Open) {
        if name.starts_with("slots/") && how == Open::Existing {
            let closed = self.0.0.lock().unwrap();
            drop(self.0.1.wait_while(closed, |open| !*open).unwrap());
        }
    }
}

/// The drive in `folder`, as soon as its previous user has released it.
#[allow(clippy::disallowed_methods, reason = "it waits for a real lock of a real folder")]
pub(crate) fn open_gated(folder: &Path, gate: &Gate) -> Arc<dyn Disk> {
    let begun = Instant::now();
    loop {
        match open_folder(folder) {
            Ok(disk) => return intercept::wrap(disk, Arc::new(gate.clone())),
            Err(error) => assert!(begun.elapsed() < Duration::from_secs(30), "{error}"),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}
