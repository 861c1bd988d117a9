//! Ports for tests that must know a port before the server starts.
//!
//! Always holds: no two running tests have the same port, whether they are threads or processes. A file lock guards each block of ports.

use std::cell::RefCell;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;

/// All blocks lie below 32768, where the ports that the kernel hands out begin.
const FIRST_PORT: u16 = 21_000;
const BLOCKS: u16 = 500;
const BLOCK_PORTS: u16 = 10;

thread_local! {
    /// The locks of the test that runs on this thread.
    static LOCKS: RefCell<Vec<File>> = const { RefCell::new(Vec::new()) };
}

/// Reserves ten consecutive free ports until the calling thread ends, and returns the first.
pub(crate) fn reserve() -> u16 {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("ports");
    fs::create_dir_all(&folder).unwrap();
    // A random start avoids the ports of a test that just ended, and those of tests in another checkout.
    let start = u16::try_from(runtime::entropy::u64() % u64::from(BLOCKS)).unwrap();
    for block in (start..BLOCKS).chain(0..start) {
        let first = FIRST_PORT + block * BLOCK_PORTS;
        let lock = File::create(folder.join(first.to_string())).unwrap();
        if lock.try_lock().is_ok() && (first..first + BLOCK_PORTS).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok()) {
            LOCKS.with_borrow_mut(|locks| locks.push(lock));
            return first;
        }
    }
    panic!("all {BLOCKS} blocks of ports are in use");
}

#[test]
fn a_reserved_block_is_not_given_out_again() {
    let blocks: std::collections::BTreeSet<u16> = (0..100).map(|_| reserve()).collect();
    assert_eq!(blocks.len(), 100);
}
