//! Snapshots: a follower fetches sorted rows, page by page, from a frozen view at its leader.
//!
//! Raft's message is only an offer. The follower fetches all rows into a new state file, and also the entries that the group commits
//! meanwhile ([`fetch()`]). It verifies the count and hash of the rows, applies the entries and makes all durable. Only then does Raft see
//! the message. So an installed snapshot is nearly current, however long the transfer took.

mod fetch;
mod tail;

pub(crate) use fetch::{Source, Target, fetch};

use crate::log::Key;
use crate::state::{FrozenRows, State};
use crate::wire::{Page, PageRequest, Proof, SnapshotOffer};
use bytes::{BufMut, BytesMut};
use protocol::wire::encode;
use runtime::disk::{self, Disk};
use runtime::rpc::Reply;
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

/// Most snapshots that a node holds frozen; each keeps old pages of its database from being reused.
const FROZEN_MAX: usize = 64;
struct HeldSnapshot {
    frozen: Arc<FrozenRows>,
    state: Weak<State>,
    /// Number of its rows, and the hash over them, when all were read.
    proof: Option<(u64, u64)>,
    disk: Arc<dyn Disk>,
    last_used: Instant,
    /// A damaged peer has its token. Raft does not know how far that peer has come.
    is_for_healing: bool,
}

impl HeldSnapshot {
    /// Ending a read takes a lock of redb's. Another reader may hold that while it waits for a writer, and so for the drive.
    fn release(self) {
        let HeldSnapshot { frozen, disk, .. } = self;
        disk.submit(disk::Lane::Work, Box::new(move || drop(frozen)));
    }
}

/// The snapshots that this node offers.
#[derive(Default)]
pub(crate) struct Offers {
    held: Mutex<BTreeMap<u64, HeldSnapshot>>,
}

impl Offers {
    /// Offer frozen rows of `state` under a new token. Their proof is owed, see [`prove`](Self::prove).
    pub(crate) fn add(&self, disk: Arc<dyn Disk>, state: &Arc<State>, frozen: Arc<FrozenRows>) -> SnapshotOffer {
        let token = runtime::entropy::u64();
        let meta = &frozen.meta;
        let offer = SnapshotOffer {
            index: meta.applied,
            term: meta.term,
            members: meta.members.clone(),
            token,
            state_hash: meta.state_hash,
            marks: meta.marks.clone(),
        };
        let one = HeldSnapshot { frozen, state: Arc::downgrade(state), proof: None, disk, last_used: time::now(), is_for_healing: false };
        self.held.lock().expect("no holder panics").insert(token, one);
        offer
    }

    /// The rows under `token` are so many and have this hash.
    pub(crate) fn prove(&self, token: u64, rows: u64, rows_hash: u64) {
        if let Some(one) = self.held.lock().expect("no holder panics").get_mut(&token) {
            one.proof = Some((rows, rows_hash));
        }
    }

    /// What the rows under `token` are proved by.
    pub(crate) fn proof(&self, token: u64) -> Proof {
        match self.held.lock().expect("no holder panics").get_mut(&token) {
            Some(one) => {
                one.last_used = time::now();
                one.proof.map_or(Proof::NotYet, |(rows, rows_hash)| Proof::Known { rows, rows_hash })
            }
            None => Proof::Gone,
        }
    }

    /// Whether another snapshot may be frozen. None is evicted to make room: its transfer would have to start again.
    pub(crate) fn has_room(&self) -> bool {
        self.held.lock().expect("no holder panics").len() < FROZEN_MAX
    }

    /// Release the snapshots that no peer has read within `idle`.
    pub(crate) fn expire(&self, idle: Duration) {
        let now = time::now();
        self.release_those(|one| now.saturating_duration_since(one.last_used) >= idle);
    }

    /// Keep the snapshot until it is idle, whatever Raft needs.
    pub(crate) fn keep_for_healing(&self, token: u64) {
        if let Some(one) = self.held.lock().expect("no holder panics").get_mut(&token) {
            one.is_for_healing = true;
        }
    }

    /// Raft needs none of a replica's snapshots any more. While one is held, the replica's file grows with each write.
    pub(crate) fn release_delivered(&self, key: Key) {
        self.release_those(|one| one.frozen.meta.key == key && !one.is_for_healing);
    }

    /// Release a replica's snapshots: its state will be reopened, and the old pages may be overwritten.
    pub(crate) fn forget(&self, key: Key) {
        self.release_those(|one| one.frozen.meta.key == key);
    }

    fn release_those(&self, is_chosen: impl Fn(&HeldSnapshot) -> bool) {
        let chosen: Vec<_> = self.held.lock().expect("no holder panics").extract_if(.., |_, one| is_chosen(one)).collect();
        chosen.into_iter().for_each(|(_, one)| one.release());
    }

    /// Let go of a snapshot that cannot be proved, or of which the replica stopped.
    pub(crate) fn withdraw(&self, token: u64) {
        let withdrawn = self.held.lock().expect("no holder panics").remove(&token);
        withdrawn.into_iter().for_each(HeldSnapshot::release);
    }

    /// Time since a peer last read the snapshot; `None` if it is gone.
    pub(crate) fn idle(&self, token: u64) -> Option<Duration> {
        let held = self.held.lock().expect("no holder panics");
        held.get(&token).map(|one| time::now().saturating_duration_since(one.last_used))
    }

    /// Serve one page.
    pub(crate) async fn serve(&self, request: PageRequest, bytes_max: usize) -> Reply {
        let found = {
            let mut held = self.held.lock().expect("no holder panics");
            held.get_mut(&request.token).map(|one| {
                one.last_used = time::now();
                (one.frozen.clone(), one.state.clone(), one.disk.clone())
            })
        };
        let gone = Reply { meta: encode(&Page::Gone).into(), body: Vec::new() };
        let Some((frozen, state, disk)) = found else { return gone };
        let read = move || {
            // Closing the state waits for this read, so a task that drops it meanwhile must not be its last owner.
            let _open = state.upgrade()?;
            frozen.page(request.table, request.after.as_deref(), bytes_max).ok()
        };
        let Some((rows, done)) = disk::run(&disk, read).await else { return gone };
        let mut body = BytesMut::new();
        for (key, value) in &rows {
            body.put_u32_le(u32::try_from(key.len()).expect("rows are bounded"));
            body.put_u32_le(u32::try_from(value.len()).expect("rows are bounded"));
            body.put_slice(key);
            body.put_slice(value);
        }
        let count = u32::try_from(rows.len()).expect("pages are bounded");
        Reply { meta: encode(&Page::Rows { count, done }).into(), body: vec![body.freeze()] }
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use crate::log::FOLDER;
    use crate::members::Members;
    use crate::state::Meta;
    use crate::{GroupSpec, ReplicaPlace};
    use protocol::{DriveId, GroupId, NodeId, ReplicaId};

    fn empty_state(folder: &tempfile::TempDir) -> (Arc<dyn Disk>, Key, Arc<State>) {
        let (disk, key) = (disk::open_folder(folder.path()).unwrap(), Key { group: GroupId(1), replica: ReplicaId(1) });
        let voters = vec![ReplicaPlace { replica: key.replica, node: NodeId(1), drive: DriveId(1) }];
        let members = Members::founding(&GroupSpec { group: key.group, voters });
        let meta = Meta { key, applied: 0, term: 0, members, state_hash: 0, marks: Vec::new() };
        disk.create_folder(FOLDER).unwrap();
        let state = State::create(&disk, &format!("{FOLDER}/state"), 1 << 20, 1, meta).unwrap();
        (disk, key, Arc::new(state))
    }

    #[test]
    fn a_page_is_read_only_by_an_owner_of_its_state() {
        let (folder, offers) = (tempfile::tempdir().unwrap(), Offers::default());
        let (disk, _, state) = empty_state(&folder);
        let token = offers.add(disk, &state, Arc::new(state.freeze().unwrap())).token;
        runtime::process::block_on(async move {
            let page = || offers.serve(PageRequest { token, table: 0, after: None }, 1);
            assert_eq!(page().await.meta, encode(&Page::Rows { count: 0, done: true }));
            let _still_open = Arc::into_inner(state).unwrap();
            assert_eq!(page().await.meta, encode(&Page::Gone));
        });
    }

    #[test]
    fn the_read_of_a_stopped_replica_ends_on_a_thread_of_its_drive() {
        let folder = tempfile::tempdir().unwrap();
        let (disk, key, state) = empty_state(&folder);
        let (offers, frozen) = (Offers::default(), Arc::new(state.freeze().unwrap()));
        let read = Arc::downgrade(&frozen);
        let token = offers.add(disk.clone(), &state, frozen).token;

        // More jobs than the drive has threads wait at the gate.
        let gate = Arc::new(Mutex::new(()));
        let _closed = gate.lock().unwrap();
        for _ in 0..64 {
            let gate = gate.clone();
            disk.submit(disk::Lane::Work, Box::new(move || drop(gate.lock())));
        }
        offers.forget(key);
        assert_eq!((offers.idle(token), read.strong_count()), (None, 1));
    }
}
