//! redb as states use it: over a file with sums, and closed without a write.

use super::barrier::HeaderBarrier;
use super::{Error, catching};
use crate::read_waits::{ReadTimer, TimedStorage};
use crate::sums::SummedStorage;
use redb::{CompactionError, CompactionMode, ReadTransaction, ReadableDatabase, StorageBackend};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

/// A database that can be opened anew while it is shared.
pub(super) struct Database {
    /// Locked for writing only to compact or reopen it. An error if the latter failed.
    instance: RwLock<Result<Instance, Error>>,
    cache_bytes: AtomicUsize,
    pins: Arc<()>,
    pub read_timer: Arc<ReadTimer>,
}

/// An open redb that writes nothing when it is closed. Checkpoints and the log already hold everything. On closing, redb would make the
/// remaining commits durable, after a panic in a single phase; a power cut during that can leave no intact commit. Closing may also hit the
/// fault that stopped the replica, so panics are caught here.
struct Instance {
    /// `None` only while it is dropped.
    redb: Option<redb::Database>,
    compacting: Arc<AtomicBool>,
    closed: Arc<AtomicBool>,
}

/// A read transaction for which a compaction or a reopening waits. Tables that outlive it need a [pin](Database::pin).
pub(super) struct ShortRead<'a> {
    transaction: ReadTransaction,
    _instance: RwLockReadGuard<'a, Result<Instance, Error>>,
}

impl std::ops::Deref for ShortRead<'_> {
    type Target = ReadTransaction;

    fn deref(&self) -> &ReadTransaction {
        &self.transaction
    }
}

impl Database {
    /// Open the database in `storage`, or make it if there is nothing yet.
    pub(super) fn new(storage: impl StorageBackend, cache_bytes: usize) -> Result<Database, Error> {
        let read_timer = Arc::new(ReadTimer::default());
        let storage = TimedStorage { inner: storage, timer: read_timer.clone() };
        let instance = RwLock::new(Ok(Instance::open(storage, cache_bytes)?));
        let pins = runtime::counter::token("snapshots that keep a state from being reopened");
        Ok(Database { instance, cache_bytes: AtomicUsize::new(cache_bytes), pins, read_timer })
    }

    pub(super) fn begin_read(&self) -> Result<ShortRead<'_>, Error> {
        let instance = self.instance.read().map_err(poisoned)?;
        let transaction = instance.as_ref().map_err(Error::clone)?.redb().begin_read()?;
        Ok(ShortRead { transaction, _instance: instance })
    }

    pub(super) fn begin_write(&self) -> Result<redb::WriteTransaction, Error> {
        let instance = self.instance.read().map_err(poisoned)?;
        Ok(instance.as_ref().map_err(Error::clone)?.redb().begin_write()?)
    }

    /// The database is not reopened while the result lives. Take it during a [`ShortRead`].
    pub(super) fn pin(&self) -> Arc<()> {
        self.pins.clone()
    }

    pub(super) fn is_pinned(&self) -> bool {
        Arc::strong_count(&self.pins) > 1
    }

    pub(super) fn cache_bytes(&self) -> usize {
        self.cache_bytes.load(Ordering::Relaxed)
    }

    /// Close the database and open its last durable commit in `storage`, unless it is pinned. No reader sees that commit before `verify`
    /// has accepted it. After an error, every transaction fails with that error.
    pub(super) fn reopen(
        &self,
        storage: impl StorageBackend,
        cache_bytes: usize,
        verify: impl FnOnce(&ReadTransaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut instance = self.instance.write().map_err(poisoned)?;
        if self.is_pinned() {
            return Ok(());
        }
        // The old one closes first: two must never share a file.
        *instance = Err(Error::new("it is closed"));
        *instance = catching(|| {
            let opened = Instance::open(TimedStorage { inner: storage, timer: self.read_timer.clone() }, cache_bytes)?;
            let transaction = opened.redb().begin_read()?;
            verify(&transaction)?;
            Ok(opened)
        });
        self.cache_bytes.store(cache_bytes, Ordering::Relaxed);
        instance.as_ref().map(|_| ()).map_err(Error::clone)
    }

    /// Move pages to the front of the file and cut off its end. False, and nothing is done, while a table is open.
    pub(super) fn compact(&self) -> Result<bool, Error> {
        let mut instance = self.instance.write().map_err(poisoned)?;
        let instance = instance.as_mut().map_err(|error| error.clone())?;
        instance.compacting.store(true, Ordering::Relaxed);
        // `Maximum` may first grow the file, and a compaction must work on a full drive.
        let is_done = match instance.redb.as_mut().expect("it is there until it is dropped").compact(CompactionMode::Balanced) {
            Ok(_) => true,
            Err(CompactionError::TransactionInProgress) => false,
            Err(error) => return Err(error.into()),
        };
        instance.compacting.store(false, Ordering::Relaxed);
        Ok(is_done)
    }
}

fn poisoned<T>(_: PoisonError<T>) -> Error {
    Error::new("its compaction panicked")
}

impl Instance {
    fn open(storage: impl StorageBackend, cache_bytes: usize) -> Result<Instance, Error> {
        let closed = Arc::new(AtomicBool::new(false));
        let compacting = Arc::new(AtomicBool::new(false));
        let storage = HeaderBarrier::new(SummedStorage::new(storage, closed.clone()), compacting.clone());
        let cache_bytes = runtime::shrinkable("scarce-state-cache", cache_bytes, 16 << 10);
        let database = redb::Builder::new().set_cache_size(cache_bytes).create_with_backend(storage)?;
        Ok(Instance { redb: Some(database), compacting, closed })
    }

    fn redb(&self) -> &redb::Database {
        self.redb.as_ref().expect("it is there until it is dropped")
    }
}

impl Drop for Instance {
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
