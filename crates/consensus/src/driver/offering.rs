//! Offering a snapshot. The rows are frozen and offered at once; their count and hash follow. Entries committed meanwhile are kept, within
//! bounds, and served to the peers that fetch the snapshot.

use super::{Driver, FinishedJob};
use crate::log::Key;
use crate::settings::Settings;
use crate::state::{Error, FrozenRows, State, catching};
use crate::switchboard::Switchboard;
use crate::wire::{SnapshotOffer, Tail, TailRequest, split_entries};
use protocol::wire::encode;
use runtime::disk::{self, Disk};
use runtime::rpc::Reply;
use runtime::sync::oneshot;
use runtime::time::{self, Instant};
use std::sync::Arc;

/// Bytes of entries in one answer, about.
const ANSWER_BYTES: usize = 1 << 20;

/// Rows that are offered and not proved yet.
pub(super) struct OfferedSnapshot {
    offer: SnapshotOffer,
    frozen: Arc<FrozenRows>,
    /// Held while the rows are read: reopening the state would overwrite their pages.
    state: Arc<State>,
}

/// Hold the rows of `state` as they are, and offer them.
pub(super) async fn freeze(key: Key, state: Arc<State>, shared: Arc<Switchboard>, disk: Arc<dyn Disk>) -> FinishedJob {
    let held = disk.clone();
    let freeze = move || {
        let frozen = Arc::new(state.freeze()?);
        let offer = shared.offers.add(held, &state, frozen.clone());
        Ok(OfferedSnapshot { offer, frozen, state })
    };
    FinishedJob::Frozen { key, result: disk::run(&disk, move || catching(freeze)).await }
}

impl Driver {
    fn freeze_ended(&mut self) {
        self.running.freezes -= 1;
        self.long_job_ended();
    }

    /// Rows are held: they are offered, and read for their proof.
    pub(super) fn frozen(&mut self, key: Key, result: Result<OfferedSnapshot, Error>) {
        let Some(replica) = self.replicas.get_mut(&key) else {
            // It stopped meanwhile, and what it offered is not to be read any more.
            if let Ok(OfferedSnapshot { offer, .. }) = result {
                self.shared.offers.withdraw(offer.token);
            }
            return self.freeze_ended();
        };
        let frozen = match result {
            Ok(frozen) => frozen,
            Err(error) => {
                replica.offers.freezing = false;
                self.freeze_ended();
                return self.stop_of(key, &error);
            }
        };
        replica.raw.mut_store().offer = Some(frozen.offer.clone());
        replica.offers.offered_at = Some(time::now());
        let disk = self.disk.clone();
        self.jobs.push(Box::pin(async move {
            // The job owns the state. If this task were cancelled and closed it, that would wait for the job's read of the drive.
            let prove = move || {
                let result = catching(|| frozen.frozen.digest());
                (frozen, result)
            };
            let (frozen, result) = disk::run(&disk, prove).await;
            FinishedJob::Proved { key, frozen, result }
        }));
    }

    /// The rows were read.
    pub(super) fn proved(&mut self, key: Key, frozen: &OfferedSnapshot, result: Result<(u64, u64), Error>) {
        self.freeze_ended();
        if let Some(replica) = self.replicas.get_mut(&key) {
            replica.offers.freezing = false;
        }
        match result {
            Ok((rows, rows_hash)) => self.shared.offers.prove(frozen.offer.token, rows, rows_hash),
            Err(error) => {
                self.shared.offers.withdraw(frozen.offer.token);
                if self.replicas.get(&key).is_some_and(|replica| Arc::ptr_eq(&replica.state, &frozen.state)) {
                    self.stop_of(key, &error);
                }
            }
        }
    }

    /// Another replica fetches a snapshot of this one, and wants what follows `asked.after`. What it has is not kept for it any more.
    pub(super) fn serve_tail(&mut self, key: Key, asked: TailRequest, waiter: oneshot::Sender<Reply>) {
        let mut body = Vec::new();
        let tail = match self.replicas.get_mut(&key) {
            Some(replica) if asked.after >= replica.raw.store().start.index => {
                let mut bytes = 0;
                let store = replica.raw.store();
                // Use the store's commit index. Raft's may already refer to replacing entries that have not reached the store.
                let entries = (asked.after + 1..=store.hard.commit).map_while(|index| store.entry(index)).take_while(|entry| {
                    let more = bytes < runtime::shrinkable("snapshot-tail-page", ANSWER_BYTES, 4 << 10);
                    bytes += entry.data.len() + size_of_val(*entry);
                    more
                });
                let entries = split_entries(entries, &mut body);
                replica.offers.note_fetch(asked.from, asked.after, time::now());
                Tail::Entries(entries)
            }
            _ => Tail::Gone,
        };
        let _ = waiter.send(Reply { meta: encode(&tail).into(), body });
    }

    /// Bytes of entries that one replica may keep for peers that fetch its snapshot.
    pub(super) fn kept_bytes(&self, now: Instant) -> usize {
        let Settings { log_memory_bytes, .. } = self.shared.settings;
        let count = self.replicas.values().filter(|replica| replica.kept_from(now).is_some()).count();
        log_memory_bytes / 2 / count.max(1)
    }
}
