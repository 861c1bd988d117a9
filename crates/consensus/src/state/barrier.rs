//! A write barrier before redb's header, which makes its one-phase commits safe.
//!
//! `Database::compact` commits in one phase: pages and header share one sync. After a power cut redb would read the pages to see whether
//! they arrived, and one that did not fails its block checksum (see `sums`), so the state would not open.
//!
//! Always holds while the barrier is on: a header is written only when all other writes before its sync are durable.

use redb::{BackendError, StorageBackend};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

#[derive(Debug)]
pub(super) struct HeaderBarrier<B> {
    inner: B,
    is_on: Arc<AtomicBool>,
    /// The header that waits for the next sync. redb reads its header only when it opens.
    header: Mutex<Option<Vec<u8>>>,
}

impl<B> HeaderBarrier<B> {
    pub(super) fn new(inner: B, is_on: Arc<AtomicBool>) -> HeaderBarrier<B> {
        HeaderBarrier { inner, is_on, header: Mutex::default() }
    }
}

impl<B: StorageBackend> StorageBackend for HeaderBarrier<B> {
    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if offset != 0 || !self.is_on.load(Ordering::Relaxed) {
            return self.inner.write(offset, data);
        }
        *self.header.lock().expect("nothing panics under this lock") = Some(data.to_vec());
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let header = self.header.lock().expect("nothing panics under this lock").take();
        if let Some(header) = header {
            self.inner.sync_data()?;
            self.inner.write(0, &header)?;
        }
        self.inner.sync_data()
    }

    fn len(&self) -> Result<u64, BackendError> {
        self.inner.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.inner.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.inner.set_len(len)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.inner.close()
    }
}
