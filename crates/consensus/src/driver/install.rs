//! Taking a snapshot: its rows are fetched before Raft sees the offer, and the log is reset after the manifest was renamed.

use super::{Driver, FinishedJob};
use crate::log::Key;
use crate::manifest::state_name;
use crate::replica::{FetchedSnapshot, PendingReady, Replica, SnapshotSwitch};
use crate::reserved::{InUse, ReservedDisk};
use crate::snapshot::{self, Source, Target};
use crate::state::{Error, Meta, State};
use crate::wire::{Note, SnapshotOffer};
use protocol::ReplicaId;
use raft::eraftpb::Message;
use runtime::disk;

/// Snapshots that a drive fetches at once: each fills a database, and keeps a thread of the drive while it becomes durable.
const FETCHES_MAX: usize = 1;

impl Driver {
    /// Whether another snapshot may be fetched, by one that runs or by one that is being healed.
    pub(super) fn may_fetch(&self) -> bool {
        self.running.fetches < FETCHES_MAX
    }

    /// No snapshot and no stopped replica waits for a job that is not under way.
    pub(super) fn assert_jobs_are_known(&self) {
        let fetching = self.replicas.values().filter(|replica| replica.incoming.fetching.is_some()).count();
        let freezing = self.replicas.values().filter(|replica| replica.offers.freezing).count();
        let healing = self.stopped.values().filter(|stopped| stopped.healing.busy).count();
        let (fetches, freezes) = (self.running.fetches, self.running.freezes);
        assert!(fetching <= fetches && fetches <= FETCHES_MAX, "each fetch is counted, and began within the limit");
        assert!(freezing <= freezes, "each freeze is counted");
        assert!((fetches + freezes).max(healing) <= self.jobs.len(), "what is counted as under way has a job");
    }

    /// An offer came in: fetch the rows before Raft sees it.
    pub(super) fn fetch(&mut self, key: Key, message: Message) {
        let may_fetch = self.may_fetch();
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        let Ok(offer) = protocol::wire::decode::<SnapshotOffer>(&message.get_snapshot().data) else { return };
        let stale = offer.index <= replica.raw.raft.raft_log.committed || message.term < replica.raw.raft.term;
        let busy = replica.incoming.is_under_way();
        let from = replica.node_of(ReplicaId(message.from));
        if stale && !busy {
            // Raft answers by itself where it stands, and takes nothing that it has.
            let _ = replica.raw.step(message);
            self.dirty.insert(key);
            return;
        }
        let Some(from) = from else { return };
        if busy || !may_fetch {
            if message.term >= replica.raw.raft.term {
                replica.incoming.turned_down = Some((ReplicaId(message.from), from));
            }
            if busy {
                self.send_note(from, Note::SnapshotBusy { group: key.group, to: ReplicaId(message.from), from: key.replica });
            }
            return;
        }
        runtime::probe!("consensus-snapshot-fetched");
        let file = replica.next_file;
        replica.incoming.fetching = Some(file);
        replica.incoming.turned_down = None;
        replica.next_file += 1;
        self.running.fetches += 1;
        let source = Source { node: from, replica: ReplicaId(message.from) };
        let (disk, in_use) = ReservedDisk::for_fetched(self.reserve.clone());
        let target = Target { disk, key, file, machine: replica.machine.clone() };
        let (rpc, settings) = (self.shared.rpc.clone(), self.shared.state_settings());
        self.jobs.push(Box::pin(async move {
            let result = snapshot::fetch(rpc, source, offer, target, settings).await;
            FinishedJob::Fetched { key, message: Box::new(message), file, in_use, result }
        }));
    }

    /// If the drive is free, one leader that was turned down may offer again. One a tick: the others would only be turned down again.
    pub(super) fn invite_waiting_leader(&mut self) {
        if !self.may_fetch() {
            return;
        }
        let waiting = self.replicas.values_mut().find_map(|replica| Some((replica.key, replica.incoming.take_waiting_leader()?)));
        if let Some((key, (to, node))) = waiting {
            self.send_note(node, Note::SnapshotFailed { group: key.group, to, from: key.replica });
        }
    }

    pub(super) fn fetched(&mut self, key: Key, mut message: Message, file: u64, in_use: InUse, result: Result<State, Error>) {
        self.running.fetches -= 1;
        // The replica may have stopped and restarted meanwhile, and be fetching another snapshot.
        let Some(replica) = self.replicas.get_mut(&key).filter(|replica| replica.incoming.fetching == Some(file)) else {
            return self.remove_file(state_name(key, file), result.ok());
        };
        replica.incoming.fetching = None;
        match result {
            Ok(state) => {
                replica.bring_up_to_date(&mut message, state.meta());
                replica.incoming.fetched = Some(FetchedSnapshot { state, file, in_use });
                let _ = replica.raw.step(message);
                // Raft takes it in this very turn, or never.
                self.ready(key);
                self.dirty.insert(key);
            }
            Err(error) if error.is_newer() => {
                self.remove_file(state_name(key, file), None);
                return self.stop_of(key, &error);
            }
            Err(error) => {
                tracing::warn!(replica = %key, %error, "cannot fetch a snapshot; the replica lags until a retry succeeds");
                let to = ReplicaId(message.from);
                if let Some(node) = replica.node_of(to) {
                    self.send_note(node, Note::SnapshotFailed { group: key.group, to, from: key.replica });
                }
                self.remove_file(state_name(key, file), None);
                return;
            }
        }
        let leftover = self.replicas.get_mut(&key).and_then(|replica| replica.incoming.fetched.take());
        if let Some(fetched) = leftover {
            runtime::probe!("consensus-snapshot-not-taken");
            self.remove_file(state_name(key, fetched.file), Some(fetched.state));
        }
    }

    pub(super) fn remove_file(&mut self, name: String, state: Option<State>) {
        let disk = self.disk.clone();
        self.jobs.push(Box::pin(async move {
            let run = disk.clone();
            disk::run(&run, move || {
                drop(state);
                // What stays behind is removed when the replica is opened next.
                let _ = disk.remove(&name);
            })
            .await;
            FinishedJob::Removed
        }));
    }

    /// The manifest names the new state durably: now, and not before, the log is reset.
    pub(super) fn switched(&mut self, key: Key, result: Result<(), runtime::disk::Error>) {
        // The replica may have left its group while its manifest was written.
        self.remove_late_files(key);
        if let Err(error) = result {
            self.stop_of(key, &error.into());
            // Whether it stopped now or while the manifest was written: this was the job that it is held for.
            return self.job_ended(key);
        }
        let Some(replica) = self.replicas.get_mut(&key) else { return self.job_ended(key) };
        let Some(switching) = replica.incoming.switching.take() else { return };
        let SnapshotSwitch { number, start, hard, entries, messages, .. } = switching;
        replica.job = false;
        replica.applied = start.index;
        replica.durable = start.index;
        replica.checkpoint.applied_bytes = 0;
        replica.checkpoint.dirty_since = None;
        replica.forget_rest();
        let record = self.batch.record_of(key);
        record.entries.clear();
        record.start = Some(start);
        record.reset = true;
        record.hard = hard.or(record.hard);
        self.batch.append(key, entries);
        self.batch.urgent = true;
        replica.waiting.push_back(PendingReady { number, batch: self.batch.number, messages, snapshot: Some(start.index) });
        replica.proposals.answer_applied(Vec::new(), 0);
        self.dirty.insert(key);
    }
}

impl Replica {
    /// Update the offer in `message` to the fetched state, which may be newer. If the term has advanced, attribute it to the present
    /// leader. That is safe: committed entries stay committed, and the answer only states how far this replica is.
    fn bring_up_to_date(&self, message: &mut Message, meta: Meta) {
        let Meta { applied: index, term, members, state_hash, marks, .. } = meta;
        message.set_snapshot(SnapshotOffer { index, term, members, token: 0, state_hash, marks }.to_raft());
        // A log never holds an entry of a later term than its replica's.
        let later = self.raw.raft.term.max(term);
        if message.term < later {
            runtime::probe!("consensus-snapshot-taken-in-a-later-term");
            message.term = later;
            // If no leader is known, keep the sender. Raft treats it as leader until the real one sends a message.
            let leader = self.leader().filter(|leader| later == self.raw.raft.term && *leader != self.key.replica);
            message.from = leader.map_or(message.from, |leader| leader.0);
        }
    }
}
