//! A state's file behind an ordered queue, so that redb's only writer need not wait for the syncs of a checkpoint.
//!
//! While the queue is open, writes, syncs and changes of the length join it and return, and reads look there first. A *flush* carries them
//! out. A sync or a change of the length is a *barrier*, and the writes before it are its *batch*. Writes that follow the checkpoint must
//! queue too: redb believes it durable, and reuses the pages of the checkpoint before.
//!
//! Always holds: no write crosses a barrier. So a crash leaves a file that it could also leave without the queue, and so does dropping the
//! queue. After a failed flush the queue stays open: readers still see every write, and the replica must stop.
//!
//! Calls block on the drive, but never under the lock. They address whole blocks or the whole header, as those of `sums` do.

use crate::backend::Backend;
use crate::budget::{Budget, QueuedBlock};
use redb::{BackendError, StorageBackend};
use runtime::disk::DiskFile;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

const BLOCK_BYTES: usize = crate::sums::BLOCK_BYTES as usize;
/// Neighbouring blocks go out in one write of up to this size.
const WRITE_BYTES_MAX: usize = 4 * BLOCK_BYTES;
/// A batch is synced after so many writes, so that a sync of the log waits behind no more seeks than these.
const SLICE_WRITES: usize = 64;

/// Clones share the file and the queue.
#[derive(Clone)]
pub(super) struct WriteQueue {
    file: Arc<Backend>,
    /// `None` while it is closed.
    pending: Arc<Mutex<Option<PendingWrites>>>,
}

struct PendingWrites {
    budget: Arc<Budget>,
    /// The oldest first. Only a flush changes them.
    sealed: VecDeque<WriteBatch>,
    /// Takes new writes, and has no barrier yet.
    newest: WriteBatch,
}

#[derive(Default)]
struct WriteBatch {
    /// By offset.
    blocks: BTreeMap<u64, QueuedBlock>,
    barrier: Option<Barrier>,
}

#[derive(Clone, Copy)]
enum Barrier {
    Sync,
    Length { old: u64, new: u64 },
}

impl WriteQueue {
    /// A closed queue: every call goes to `file`.
    pub(super) fn new(file: Arc<dyn DiskFile>) -> WriteQueue {
        WriteQueue { file: Arc::new(Backend(file)), pending: Arc::default() }
    }

    /// Queue all changes until a flush finds no more. Their memory counts against `budget`.
    pub(super) fn open(&self, budget: Arc<Budget>) {
        self.pending().get_or_insert(PendingWrites { budget, sealed: VecDeque::new(), newest: WriteBatch::default() });
    }

    pub(super) fn is_open(&self) -> bool {
        self.pending().is_some()
    }

    /// Carry out all that is queued now, and close the queue unless more has come meanwhile. One flush may run at a time.
    pub(super) fn flush(&self) -> Result<(), BackendError> {
        if !self.seal(None) {
            return Ok(());
        }
        let batches = self.with_sealed(|sealed| sealed.len());
        for _ in 0..batches {
            self.flush_oldest()?;
        }
        self.pending().take_if(|pending| pending.sealed.is_empty() && pending.newest.blocks.is_empty());
        Ok(())
    }

    /// Blocks and barriers leave the queue only when the file has them. Otherwise a reader could find them in neither.
    fn flush_oldest(&self) -> Result<(), BackendError> {
        let barrier = self.with_sealed(|sealed| sealed[0].barrier);
        let mut unsynced_writes = 0;
        while let Some((offset, bytes)) = self.with_sealed(|sealed| sealed[0].first_run()) {
            if unsynced_writes == SLICE_WRITES && barrier.is_some() {
                self.file.sync_data()?;
                unsynced_writes = 0;
            }
            self.file.write(offset, &bytes)?;
            unsynced_writes += 1;
            self.with_sealed(|sealed| sealed[0].remove(offset, bytes.len()));
        }
        match barrier {
            Some(Barrier::Sync) => self.file.sync_data()?,
            Some(Barrier::Length { new, .. }) => self.file.set_len(new)?,
            None => {}
        }
        self.with_sealed(VecDeque::pop_front);
        Ok(())
    }

    /// End the newest batch with `barrier`. False if the queue is closed.
    fn seal(&self, barrier: Option<Barrier>) -> bool {
        let mut pending = self.pending();
        let Some(pending) = pending.as_mut() else { return false };
        let blocks = std::mem::take(&mut pending.newest.blocks);
        pending.sealed.push_back(WriteBatch { blocks, barrier });
        true
    }

    fn with_sealed<T>(&self, work: impl FnOnce(&mut VecDeque<WriteBatch>) -> T) -> T {
        work(&mut self.pending().as_mut().expect("only the flush closes the queue").sealed)
    }

    fn pending(&self) -> MutexGuard<'_, Option<PendingWrites>> {
        self.pending.lock().expect("nothing panics under this lock")
    }
}

impl StorageBackend for WriteQueue {
    fn len(&self) -> Result<u64, BackendError> {
        let queued = self.pending().as_ref().and_then(PendingWrites::last_length);
        queued.map_or_else(|| self.file.len(), Ok)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let mut are_queued = Vec::new();
        if let Some(pending) = self.pending().as_ref() {
            are_queued.extend(block_offsets(offset).zip(out.chunks_mut(BLOCK_BYTES)).map(|(at, block)| pending.read_block(at, block)));
        }
        if !are_queued.contains(&true) {
            return self.file.read(offset, out);
        }
        for ((at, block), is_queued) in block_offsets(offset).zip(out.chunks_mut(BLOCK_BYTES)).zip(are_queued) {
            if !is_queued {
                self.file.read(at, block)?;
            }
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let is_queued = self.pending().as_mut().is_some_and(|pending| pending.take_write(offset, data));
        if is_queued { Ok(()) } else { self.file.write(offset, data) }
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let is_queued = self.is_open() && self.seal(Some(Barrier::Length { old: self.len()?, new: len }));
        if is_queued { Ok(()) } else { self.file.set_len(len) }
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        if self.seal(Some(Barrier::Sync)) { Ok(()) } else { self.file.sync_data() }
    }
}

impl std::fmt::Debug for WriteQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("WriteQueue(..)")
    }
}

impl PendingWrites {
    /// False if the caller is to write it to the file.
    fn take_write(&mut self, offset: u64, data: &[u8]) -> bool {
        // A checkpoint may bring half a cache. Its pages come before its first barrier, so the kernel can hold those that do not fit.
        if self.sealed.is_empty() && !self.budget.has_room_for_checkpoint() {
            self.newest.remove(offset, data.len());
            return false;
        }
        let batch = &mut self.newest;
        for (at, block) in block_offsets(offset).zip(data.chunks(BLOCK_BYTES)) {
            batch.blocks.insert(at, self.budget.queue_block(block));
        }
        true
    }

    /// False if nothing in the queue changes the block at `offset`.
    fn read_block(&self, offset: u64, out: &mut [u8]) -> bool {
        for batch in std::iter::once(&self.newest).chain(self.sealed.iter().rev()) {
            // The file may not be that long yet, or still have what was cut off.
            if matches!(batch.barrier, Some(Barrier::Length { old, new }) if offset >= old.min(new)) {
                out.fill(0);
                return true;
            }
            if let Some(block) = batch.blocks.get(&offset) {
                out.copy_from_slice(block.bytes());
                return true;
            }
        }
        false
    }

    fn last_length(&self) -> Option<u64> {
        self.sealed.iter().rev().find_map(|batch| match batch.barrier? {
            Barrier::Length { new, .. } => Some(new),
            Barrier::Sync => None,
        })
    }
}

impl WriteBatch {
    /// The offset and the bytes of the next write.
    fn first_run(&self) -> Option<(u64, Vec<u8>)> {
        let offset = *self.blocks.keys().next()?;
        let mut bytes = Vec::with_capacity(WRITE_BYTES_MAX);
        while bytes.len() < WRITE_BYTES_MAX
            && let Some(block) = self.blocks.get(&(offset + bytes.len() as u64))
        {
            bytes.extend_from_slice(block.bytes());
        }
        Some((offset, bytes))
    }

    fn remove(&mut self, offset: u64, bytes: usize) {
        for at in block_offsets(offset).take(bytes.div_ceil(BLOCK_BYTES)) {
            self.blocks.remove(&at);
        }
    }
}

fn block_offsets(first: u64) -> impl Iterator<Item = u64> {
    (first..).step_by(BLOCK_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::tests::MemoryDisk;
    use crate::state::State;
    use crate::state::tests::{KEY, NAME, empty_state};
    use runtime::disk::intercept::{Call, CallKind, Interceptor, wrap};
    use runtime::disk::{self, Disk, Open};

    enum FileChange {
        Write(usize, Vec<u8>),
        Length(usize),
        Sync,
    }

    impl FileChange {
        fn make(&self, file: &mut Vec<u8>) {
            match self {
                FileChange::Write(offset, bytes) => file[*offset..][..bytes.len()].copy_from_slice(bytes),
                FileChange::Length(bytes) => file.resize(*bytes, 0),
                FileChange::Sync => {}
            }
        }
    }

    #[derive(Default)]
    struct FileChanges(Mutex<Vec<FileChange>>);

    impl Interceptor for FileChanges {
        fn before(&self, call: Call<'_>) -> disk::Result<()> {
            let change = match (call.kind, call.payload) {
                (CallKind::Write, Some(bytes)) => FileChange::Write(call.bytes.start as usize, bytes.to_vec()),
                (CallKind::Write, None) => FileChange::Length(call.bytes.start as usize),
                (CallKind::Sync, _) => FileChange::Sync,
                _ => return Ok(()),
            };
            self.0.lock().unwrap().push(change);
            Ok(())
        }
    }

    /// Overwrites the first `rows`, and returns the digest of all.
    fn write_rows(state: &State, rows: u8, byte: u8) -> (u64, u64) {
        state.fill(0, &Vec::from_iter((0..rows).map(|row| (vec![row].into(), vec![byte; 7000].into())))).unwrap();
        state.freeze().unwrap().digest().unwrap()
    }

    fn digest_of(file: &[u8]) -> (u64, u64) {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::default());
        disk.open(NAME, Open::New).unwrap().write_at(0, file).unwrap();
        let state = State::open(&disk, NAME, 1 << 20, 1024, KEY, 1).unwrap();
        state.freeze().unwrap().digest().unwrap()
    }

    #[test]
    fn a_power_cut_at_any_write_or_sync_of_a_checkpoint_leaves_it_or_the_one_before() {
        for has_memory in [true, false] {
            let memory = Arc::new(MemoryDisk::default());
            let recorded = Arc::new(FileChanges::default());
            let state = empty_state(wrap(memory.clone(), recorded.clone()), 1 << 20);
            let old = write_rows(&state, 20, 1);
            state.checkpoint().unwrap();
            let mut durable = memory.bytes(NAME);
            recorded.0.lock().unwrap().clear();

            let budget = Budget::new(0);
            let mut entries = budget.share();
            entries.set(if has_memory { 0 } else { 8 << 20 });
            let new = write_rows(&state, 20, 2);
            let before = memory.bytes(NAME);
            state.begin_checkpoint(Some(budget.clone())).unwrap();
            // Without a cache to speak of, later rows overwrite the old checkpoint's pages at once. They also make the file grow.
            state.resize_cache(64 << 10).unwrap();
            write_rows(&state, 20, 3);
            let latest = write_rows(&state, 150, 4);
            assert!(state.queue.len().unwrap() > before.len() as u64);
            assert_eq!(memory.bytes(NAME) == before, has_memory);
            assert_eq!(budget.are_write_queues_full(), !has_memory);
            assert!(state.flush_queue().unwrap() && !budget.are_write_queues_full());
            assert_eq!(state.freeze().unwrap().digest().unwrap(), latest);

            let mut written = durable.clone();
            for (number, change) in recorded.0.lock().unwrap().iter().enumerate() {
                change.make(&mut written);
                if matches!(change, FileChange::Sync) {
                    durable.clone_from(&written);
                }
                // Of the unsynced changes all survive, or only the last.
                let mut torn = durable.clone();
                change.make(&mut torn);
                assert!([&written, &torn].iter().all(|file| [old, new].contains(&digest_of(file))), "change {number}");
            }
            assert_eq!(digest_of(&durable), new);
        }
    }

    #[test]
    fn reads_see_queued_writes_and_lengths_also_after_a_failed_flush() {
        const BLOCK: u64 = BLOCK_BYTES as u64;
        let disk = MemoryDisk::default();
        let queue = WriteQueue::new(disk.open(NAME, Open::New).unwrap());
        let blocks = || {
            let mut bytes = vec![9; queue.len().unwrap() as usize];
            queue.read(0, &mut bytes).unwrap();
            Vec::from_iter(bytes.into_iter().step_by(BLOCK_BYTES))
        };
        queue.write(0, &[1; 3 * BLOCK_BYTES]).unwrap();
        queue.open(Budget::new(0));
        queue.write(BLOCK, &[2; 2 * BLOCK_BYTES]).unwrap();
        queue.set_len(2 * BLOCK).unwrap();
        queue.set_len(5 * BLOCK).unwrap();
        queue.write(3 * BLOCK, &[3; BLOCK_BYTES]).unwrap();
        assert_eq!(blocks(), [1, 2, 0, 3, 0]);
        disk.set_left(0);
        assert!(queue.flush().is_err() && queue.is_open());
        assert_eq!(blocks(), [1, 2, 0, 3, 0]);
    }
}
