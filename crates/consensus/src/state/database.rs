//! redb as states use it: over a file with sums, and closed without a write.

use super::barrier::HeaderBarrier;
use super::{Error, catching};
use crate::sums::SummedStorage;
use redb::{CompactionError, CompactionMode, ReadableDatabase};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

/// A database that writes nothing when it is closed. Checkpoints and the log already hold everything. On closing, redb would make the
/// remaining commits durable, after a panic in a single phase; a power cut during that can leave no intact commit. Closing may also hit the
/// fault that stopped the replica, so panics are caught here.
pub(super) struct Database {
    /// Locked for writing only by a compaction.
    redb: Option<RwLock<redb::Database>>,
    compacting: Arc<AtomicBool>,
    closed: Arc<AtomicBool>,
}

impl Database {
    /// Open the database in `storage`, or make it if there is nothing yet.
    pub(super) fn new(storage: impl redb::StorageBackend, cache_bytes: usize) -> Result<Database, Error> {
        let closed = Arc::new(AtomicBool::new(false));
        let compacting = Arc::new(AtomicBool::new(false));
        let storage = HeaderBarrier::new(SummedStorage::new(storage, closed.clone()), compacting.clone());
        let database = redb::Builder::new().set_cache_size(cache_bytes).create_with_backend(storage)?;
        Ok(Database { redb: Some(RwLock::new(database)), compacting, closed })
    }

    pub(super) fn begin_read(&self) -> Result<redb::ReadTransaction, Error> {
        Ok(self.redb().read().map_err(poisoned)?.begin_read()?)
    }

    pub(super) fn begin_write(&self) -> Result<redb::WriteTransaction, Error> {
        Ok(self.redb().read().map_err(poisoned)?.begin_write()?)
    }

    /// Move pages to the front of the file and cut off its end. False, and nothing is done, while a transaction is open.
    pub(super) fn compact(&self) -> Result<bool, Error> {
        let mut redb = self.redb().write().map_err(poisoned)?;
        self.compacting.store(true, Ordering::Relaxed);
        // `Maximum` may first grow the file, and a compaction must work on a full drive.
        let is_done = match redb.compact(CompactionMode::Balanced) {
            Ok(_) => true,
            Err(CompactionError::TransactionInProgress) => false,
            Err(error) => return Err(error.into()),
        };
        self.compacting.store(false, Ordering::Relaxed);
        Ok(is_done)
    }

    fn redb(&self) -> &RwLock<redb::Database> {
        self.redb.as_ref().expect("it is there until it is dropped")
    }
}

fn poisoned<T>(_: PoisonError<T>) -> Error {
    Error::new("its compaction panicked")
}

impl Drop for Database {
    fn drop(&mut self) {
        self.closed.store(true, Ordering::Relaxed);
        let database = self.redb.take();
        let close = || {
            drop(database);
            Ok(())
        };
        if let Err(error) = catching(close) {
            tracing::warn!(%error, "a metadata database was not closed cleanly; it will be recovered from the log");
        }
    }
}
