//! Digests of all rows of a replica. Two replicas that applied the same entries have the same digest. The rolling hash covers only writes,
//! so it cannot show a row that was lost later.

use crate::log::Key;
use crate::milestone::{Milestone, MilestoneCheck};
use crate::state::{Error, FreePageBytes, FreePages, State, UnwrittenGrowth, catching};
use protocol::{DriveId, GroupId, ReplicaId};
use runtime::disk::{self, Disk};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

/// All rows of a replica in a number.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RowsDigest {
    pub group: GroupId,
    pub replica: ReplicaId,
    pub drive: DriveId,
    /// Index of the last entry that the rows are made of; 0 if they cannot be read.
    pub applied: u64,
    /// Number of rows and their CRC-64 (as snapshots count them), or why they cannot be read.
    pub digest: Result<(u64, u64), String>,
    /// What in the sessions contradicts itself, if anything does: a command was applied twice, or a reply is gone.
    pub session_contradiction: Option<String>,
}

/// The states of the replicas that run on this node, while they live.
#[derive(Default)]
pub(crate) struct States(Mutex<BTreeMap<Key, RegisteredState>>);

#[derive(Clone)]
struct RegisteredState {
    drive: DriveId,
    disk: Arc<dyn Disk>,
    state: Weak<State>,
    free_pages: Weak<Mutex<FreePages>>,
    unwritten: Weak<UnwrittenGrowth>,
}

impl States {
    /// The state that replica `key` has from now on.
    pub(crate) fn show(&self, key: Key, drive: DriveId, disk: &Arc<dyn Disk>, state: &Arc<State>) {
        let free_pages = Arc::downgrade(&state.free_pages);
        let unwritten = Arc::downgrade(&state.unwritten);
        let shown = RegisteredState { drive, disk: disk.clone(), state: Arc::downgrade(state), free_pages, unwritten };
        self.0.lock().expect("no holder panics").insert(key, shown);
    }

    /// Let go of the disk of `drive`.
    pub(crate) fn forget(&self, drive: DriveId) {
        self.0.lock().expect("no holder panics").retain(|_, registered| registered.drive != drive);
    }

    /// See [`Host::free_page_bytes`](crate::Host::free_page_bytes).
    pub(crate) fn free_page_bytes(&self) -> BTreeMap<DriveId, FreePageBytes> {
        let mut sums = BTreeMap::new();
        for registered in self.0.lock().expect("no holder panics").values() {
            if let Some(pages) = registered.free_pages.upgrade() {
                pages.lock().expect("no holder panics").add_to(sums.entry(registered.drive).or_default());
            }
        }
        sums
    }

    /// See [`Host::unwritten_bytes`](crate::Host::unwritten_bytes).
    pub(crate) fn unwritten_bytes(&self, drive: DriveId, device: Option<u64>) -> u64 {
        let states = self.0.lock().expect("no holder panics");
        let is_on_device = |registered: &RegisteredState| device.is_some() && registered.disk.device() == device;
        let sharing = states.values().filter(|registered| registered.drive == drive || is_on_device(registered));
        sharing.filter_map(|registered| registered.unwritten.upgrade()).map(|unwritten| unwritten.bytes()).sum()
    }

    /// What `measure` says of the state of `key`, on a thread of its drive. `None` if it is closed or cannot be read.
    pub(crate) async fn measure(&self, key: Key, measure: fn(&State) -> Result<u64, Error>) -> Option<u64> {
        let RegisteredState { disk, state, .. } = self.0.lock().expect("no holder panics").get(&key).cloned()?;
        disk::run(&disk, move || state.upgrade().and_then(|state| catching(|| measure(&state)).ok())).await
    }

    /// Compares `noted` with what replica `key` has applied. `None` if its state is closed.
    pub(crate) async fn check_milestones(&self, key: Key, mut noted: Vec<Milestone>) -> Option<MilestoneCheck> {
        let RegisteredState { disk, state, .. } = self.0.lock().expect("no holder panics").get(&key).cloned()?;
        let check = move || {
            let state = state.upgrade()?;
            // In this order: an apply changes the history first, so it has all signatures up to this index.
            let meta = state.meta();
            let history = state.history();
            let current = Milestone::new(meta.members.recovery_number(), meta.term, meta.applied, &history);
            noted.retain(|earlier| current.has_lost(&history, earlier));
            Some(MilestoneCheck { current, lost: noted })
        };
        // The last holder closes the state, and that may wait for the drive.
        disk::run_metadata(&disk, check).await
    }

    /// Read all rows of every replica that runs here: work for idle times.
    pub(crate) async fn digests(&self) -> Vec<RowsDigest> {
        let states = self.0.lock().expect("no holder panics").clone();
        let mut digests = Vec::new();
        for (key, RegisteredState { drive, disk, state, .. }) in states {
            let read = move || {
                let state = state.upgrade()?;
                Some(catching(|| {
                    let frozen = state.freeze()?;
                    Ok((frozen.meta.applied, frozen.digest()?, frozen.session_contradiction()?))
                }))
            };
            let Some(read) = disk::run(&disk, read).await else { continue };
            let (applied, digest, session_contradiction) = match read {
                Ok((applied, digest, contradiction)) => (applied, Ok(digest), contradiction),
                Err(error) => (0, Err(error.to_string()), None),
            };
            digests.push(RowsDigest { group: key.group, replica: key.replica, drive, applied, digest, session_contradiction });
        }
        digests
    }
}
