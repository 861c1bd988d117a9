//! Keeps a running node in step with the live map: its peers, its notes, its drives, and its own rows.
//!
//! Always holds:
//! - A note is replaced only by a newer one that has this node's rows. Rows that the root group lacks are first put back.
//! - A node takes no founding mark from a peer whose map knows its drives under other uuids.

use crate::discovery::{self, AddressBook, Caller, NoteReply};
use crate::drive_size::is_resized;
use crate::drives::{DriveTable, REMOVED, times};
use crate::notes::fence_note::{FENCES, Fences, LastRestore};
use crate::notes::map_note::MapNote;
use crate::notes::versioned_writes::VersionedWrites;
use crate::split_figures::SplitFigures;
use crate::state_folder::{NoteFolder, StateFolder};
use crate::table_follower::TableFollower;
use control::{Bootstrap, DriveFacts, LiveMap, MapDrive, MapEdit, Membership, PartitionTable};
use futures::FutureExt;
use futures::future::join_all;
use protocol::{DriveId, NodeId, ROOT, wire};
use runtime::disk::{Disk, FileSystem};
use runtime::rpc::{Reply, Request, Rpc};
use runtime::sync::watch;
use runtime::time::{now, sleep, timeout};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How often this node's drives and rows are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Between two questions to peers. Their notes lead to a root group that moved while this node was cut off.
const ASK_EVERY: Duration = Duration::from_secs(5);
const PEERS_ASKED: usize = 2;
/// The longest wait for a peer, a drive or the root group.
const WAIT: Duration = Duration::from_secs(3);
/// The longest wait for a drive to store the fences.
const FENCE_WAIT: Duration = Duration::from_secs(30);
/// After this time a new node serves without the drives that it could not add.
const ADDITION_WAIT: Duration = Duration::from_secs(30);

/// A node's one view of the map.
pub struct MapFollower {
    pub founding: Bootstrap,
    /// The addresses in the node's files, completed from the bootstrap record.
    pub addresses: AddressBook,
    /// See [`Settings::rpc_listen`](crate::settings::Settings::rpc_listen).
    pub rpc_listen: Option<SocketAddr>,
    /// See [`Settings::zone`](crate::settings::Settings::zone).
    pub zone: Option<String>,
    /// See [`Settings::folder_count`](crate::settings::Settings::folder_count).
    pub folder_count: Option<Arc<dyn Fn() -> usize + Send + Sync>>,
    /// See [`Settings::device_of`](crate::settings::Settings::device_of).
    pub device_of: Option<fn(&str) -> Option<u64>>,
    pub state_folder: Arc<StateFolder>,
    pub rpc: Rpc,
    pub control: control::Client,
    pub groups: consensus::Client,
    pub host: Weak<consensus::Host>,
    pub storage: Weak<storage::Server>,
    pub drive_table: Arc<DriveTable>,
    /// The drives that were mounted at the start.
    pub identities: Vec<drive::Identity>,
    /// `None` until the cluster stores a map.
    pub note: watch::Sender<Option<Arc<MapNote>>>,
    /// The last version that was offered to all drives and the state folder, and is durable on at least one.
    pub written: watch::Sender<u64>,
    /// What each drive has taken since the start.
    pub written_fences: futures::lock::Mutex<BTreeMap<DriveId, Fences>>,
    pub last_restore: LastRestore,
    pub table_follower: Arc<TableFollower>,
    pub splits: Arc<SplitFigures>,
    /// A failover holds the lock from its first durable step to its last.
    pub mirror: futures::lock::Mutex<crate::notes::mirror_note::MirrorNote>,
}

impl MapFollower {
    /// Never returns.
    pub async fn run(self: Arc<Self>) {
        let callers = serve_note(&self.rpc, self.addresses.clone(), self.note.subscribe(), Arc::downgrade(&self));
        futures::join!(self.follow_root(), self.follow_peers(callers), self.keep_notes(), self.keep_rows(), self.table_follower.run());
    }

    pub fn note(&self) -> Option<Arc<MapNote>> {
        self.note.borrow().clone()
    }

    /// The partition table as this node knows it, without the root group.
    pub fn table(&self) -> Arc<PartitionTable> {
        self.table_follower.table()
    }

    /// See [`TableFollower::adopt`].
    pub async fn adopt_table(&self, table: &PartitionTable) -> bool {
        self.table_follower.adopt(table).await
    }

    /// The drives and the state folder, as far as they are open.
    pub(crate) fn note_folders(&self) -> BTreeMap<NoteFolder, Arc<dyn Disk>> {
        let drives = self.drive_table.open().into_iter().map(|(drive, disk)| (NoteFolder::Drive(drive), disk));
        drives.chain(self.state_folder.if_open()).collect()
    }

    /// Where other machines reach this node, if they can.
    pub fn own_address(&self) -> Option<String> {
        own_address(self.rpc.node(), &self.addresses, self.note().as_deref())
    }

    /// Takes `map` if it is newer than the note. False if it lacks rows of this node that could not be put back.
    pub async fn adopt(&self, map: &LiveMap) -> bool {
        let known = self.note();
        if map.head.mark.is_none() || known.as_ref().is_some_and(|known| known.map.head.version >= map.head.version) {
            return true;
        }
        let mut note = MapNote { founding: self.founding.clone(), map: map.clone() };
        self.addresses.apply(&self.rpc, Some(&note));
        if let Some(edit) = known.and_then(|known| known.readmission(self.rpc.node(), map)) {
            match self.control.edit_map(None, edit, now() + WAIT).await {
                Ok(map) => note.map = LiveMap::clone(&map),
                Err(error) => {
                    tracing::warn!(%error, "the root group does not know this node or one of its drives; trying to enter again");
                    return false;
                }
            }
        }
        if self.note.send_if_modified(|known| replace_older(known, note)) {
            self.addresses.apply(&self.rpc, self.note().as_deref());
        }
        true
    }

    /// Stops the replicas behind `fences`, and writes all fences to the drives that lack them. False if a drive has not taken them.
    pub async fn raise_fences(&self, fences: Fences) -> bool {
        self.host.upgrade().into_iter().for_each(|host| host.raise_fences(fences.clone()));
        let mut written = self.written_fences.lock().await;
        let Some(all) = self.host.upgrade().map(|host| host.fences()) else { return false };
        let mut due = self.drive_table.open();
        // A drive that hangs counts as absent. It gets the fences once it answers.
        due.retain(|(id, disk)| !all.is_empty() && written.get(id) != Some(&all) && !times(disk).is_hung());
        let outcomes = join_all(due.iter().map(|(_, disk)| timeout(FENCE_WAIT, FENCES.keep(disk, all.clone())))).await;
        for ((id, disk), outcome) in due.iter().zip(outcomes) {
            match outcome {
                Ok(Ok(())) => _ = written.insert(*id, all.clone()),
                _ => tracing::warn!(drive = disk.label(), "cannot write the note `fences` yet: check the drive"),
            }
        }
        due.iter().all(|(id, _)| written.get(id) == Some(&all))
    }

    /// Waits until the root group lists this node. Garbage collection waits only for the reads of listed nodes.
    pub async fn until_listed(&self) {
        loop {
            match self.control.live_map_now(now() + WAIT).await {
                Ok(map) if map.nodes.contains_key(&self.rpc.node()) => return,
                Ok(map) => _ = self.adopt(&map).await,
                Err(error) => tracing::warn!(%error, "waiting for the root group"),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits a while for the drives in `folders`. The operator's next command may count on the drives of a node that is ready.
    pub async fn until_added(&self, folders: &[String]) {
        let is_open = |folder: &String| self.drive_table.open().iter().any(|(_, disk)| disk.label() == folder);
        let end = now() + ADDITION_WAIT;
        while now() < end && !folders.iter().all(is_open) {
            sleep(POLL_INTERVAL / 10).await;
        }
    }

    /// Takes a gateway that has stopped serving out of the map. Its next start puts it back.
    pub async fn leave(&self) {
        let node = self.rpc.node();
        let is_gateway = |note: Arc<MapNote>| !note.is_removed(node) && note.map.drives.values().all(|drive| drive.node != node);
        if self.note().is_some_and(is_gateway)
            && let Err(error) = self.control.edit_map(None, MapEdit::Leave { node }, now() + WAIT).await
        {
            tracing::warn!(%error, "this gateway stays in the map; if it stops for good, run `keepstone node remove {node}`");
        }
    }

    async fn follow_root(&self) {
        let mut updates = self.control.map_updates();
        loop {
            let latest = updates.borrow_and_update().clone();
            match latest {
                Some(map) if !self.adopt(&map).await => sleep(POLL_INTERVAL).await,
                _ => updates.changed().await.expect("the client that feeds it is held here"),
            }
        }
    }

    async fn follow_peers(&self, callers: Callers) {
        // Peers may have told of fences at the start.
        self.raise_fences(Fences::new()).await;
        if let Some((note, own)) = self.note().zip(self.host.upgrade().map(|host| host.fences())) {
            // Of two nodes that started together, neither was listening when the other asked.
            let peers = discovery::sample(&self.rpc.known_peers());
            self.raise_fences(discovery::exchange_fences(&self.rpc, &peers, &note, &own, now() + WAIT).await).await;
        }
        // Otherwise nodes that start together would all ask the same peers at once.
        let mut next = usize::try_from(self.rpc.node().0).unwrap_or(0);
        loop {
            if self.note().is_some_and(|note| note.has_grown()) && self.control.known_map().is_none() {
                // The founding voters may all have left. This asks every node.
                let _ = self.groups.members(ROOT, now() + WAIT).await;
            }
            sleep(ASK_EVERY).await;
            let peers = self.rpc.known_peers();
            next = (next + PEERS_ASKED) % peers.len().max(1);
            let mut asked: Vec<NodeId> = peers.iter().cycle().skip(next).take(PEERS_ASKED.min(peers.len())).copied().collect();
            let known = self.note();
            // Peers that answer make a caller's help needless.
            let caller = callers.send_replace(None).filter(|_| asked.is_empty() || asked.iter().any(|peer| !self.rpc.is_reachable(*peer)));
            // Peers refuse a node that was removed, or that has no mark yet. A peer on a new machine has none either.
            let is_accepted = caller.is_none() && asked.iter().all(|peer| self.rpc.is_reachable(*peer));
            let rpc = if is_accepted { self.rpc.clone() } else { self.rpc.as_operator_to_unmarked() };
            if let Some(Caller { node, address }) = caller {
                rpc.introduce_at(node, &address);
                asked.push(node);
            }
            let own = self.own_address().map(|address| Caller { node: self.rpc.node(), address });
            let replies = discovery::ask_as(&rpc, own, &asked, known.as_ref().map_or(0, |note| note.map.head.version), now() + WAIT).await;
            let (newer, fences) = discovery::newest_with_fences(replies, known.as_deref());
            self.raise_fences(fences).await;
            if let Some(note) = newer
                && note.founding.is_same_as(&self.founding)
                && !note.disowns(&self.identities)
            {
                self.adopt(&note.map).await;
            }
        }
    }

    /// Writes each new note, and lets go of the drives that it lists as emptied and removed.
    async fn keep_notes(&self) {
        let mut notes = self.note.subscribe();
        let mut writes = VersionedWrites::new();
        loop {
            let note = notes.borrow_and_update().clone();
            if let Some(note) = note {
                let version = note.map.head.version;
                let write = |(id, disk): (NoteFolder, Arc<dyn Disk>)| {
                    let note = note.clone();
                    (id, async move { note.keep(&disk).await }.boxed())
                };
                let due = self.note_folders().into_iter().map(write).collect();
                let is_durable = writes.round(version, due, WAIT).await;
                let removed = note.map.drives.values().filter(|drive| drive.state == Membership::Removed && !drive.lost);
                removed.filter(|drive| drive.node == self.rpc.node()).for_each(|drive| self.release(drive));
                if is_durable {
                    self.written.send_replace(version);
                }
            }
            let _ = timeout(POLL_INTERVAL, notes.changed()).await;
        }
    }

    /// Closes all files of a drive, so that its disk can be unmounted. It can be repeated.
    fn release(&self, drive: &MapDrive) {
        self.drive_table.release(drive.id);
        if let Some((host, storage)) = self.host.upgrade().zip(self.storage.upgrade()) {
            host.release_drive(drive.id);
            storage.refuse_drive(drive.id, drive.label.clone(), REMOVED.to_owned());
        }
    }

    /// Tells the root group this node's zone, address and drives, whenever the open drives change or the cluster first grows.
    async fn keep_rows(&self) {
        let (mut notes, mut told) = (self.note.subscribe(), None);
        loop {
            let note = notes.borrow_and_update().clone();
            if let Some(note) = note {
                // A recovery of the root group may undo an announcement.
                let unsized_drives = note.map.drives_of(self.rpc.node()).filter(|drive| drive.bytes == 0).count();
                let state = Some((self.drive_table.drives(), note.has_grown(), note.map.head.reshaped > 0, unsized_drives));
                // A copy of the node has other folders.
                if told != state && !self.rpc.stands_aside() {
                    match self.announce(&note, note.has_grown()).await {
                        Ok(()) => told = state,
                        Err(error @ control::Error::Refused(_)) => {
                            tracing::warn!(%error, "the root group does not take this node's zone, address or drives");
                            told = state;
                        }
                        Err(error) => tracing::debug!(%error, "this node's rows are not updated yet"),
                    }
                }
            }
            let _ = timeout(POLL_INTERVAL, notes.changed()).await;
        }
    }

    /// A founder's address enters the map only `with_address`: until a node joins, the cluster files decide it.
    pub async fn announce(&self, note: &MapNote, with_address: bool) -> Result<(), control::Error> {
        let node = self.rpc.node();
        let Some(row) = note.map.nodes.get(&node).filter(|row| !row.removed) else { return Ok(()) };
        if let Some(zone) = self.zone.clone().filter(|zone| *zone != row.zone) {
            if note.has_grown() {
                tracing::warn!("this node stays in zone {}; to change that, run `keepstone node set {node} --zone {zone}`", row.zone);
            } else {
                self.control.edit_map(None, MapEdit::SetNode { node, address: None, zone: Some(zone), rack: None }, now() + WAIT).await?;
            }
        }
        let mut drives = Vec::new();
        for (drive, disk) in self.drive_table.open() {
            let Some(row) = note.map.drives.get(&drive).filter(|row| row.state != Membership::Removed) else { continue };
            let uuid = self.identities.iter().find(|identity| identity.drive == drive).map(|identity| identity.uuid);
            let mut bytes = self.share_of(&disk).await.unwrap_or(row.bytes);
            if !is_resized(disk.file_system(), row.bytes, bytes) || (row.bytes > 0 && self.may_end_a_claim(note).await) {
                bytes = row.bytes;
            }
            // Only the map can name the folders of a node that is dead.
            let label = disk.label().to_owned();
            if bytes != row.bytes || label != row.label || (row.uuid.is_none() && uuid.is_some()) {
                drives.push(DriveFacts { drive, uuid, label, bytes });
            }
        }
        let address = self.own_address().filter(|_| with_address && row.address.is_none());
        if address.is_some() || !drives.is_empty() {
            self.control.announce(node, address, drives, now() + WAIT).await?;
        }
        Ok(())
    }

    /// Whether a new version of the map could end the claim of a mirror's other drive. No size is worth that. Besides, a drive that
    /// fails only seems to leave its share of a file system to the others.
    async fn may_end_a_claim(&self, note: &MapNote) -> bool {
        // A drive that has just returned answers, but the pause, and with it the claim, lasts until the replicas are compared.
        note.map.head.voters == 2 && (self.control.are_writes_paused() || !self.do_all_drives_answer(note).await)
    }

    async fn do_all_drives_answer(&self, note: &MapNote) -> bool {
        let open = self.drive_table.open_disks();
        let rows = note.map.drives_of(self.rpc.node()).filter(|row| row.state != Membership::Removed && !row.lost);
        for drive in Vec::from_iter(rows.map(|row| row.id)) {
            let Some(disk) = open.get(&drive).filter(|disk| disk.closed().is_none()) else { return false };
            if self.file_system(disk).await.is_none() {
                return false;
            }
        }
        true
    }

    /// The bytes of the file system of `disk`, divided among this node's drives on it. `None` if it does not answer.
    pub async fn share_of(&self, disk: &Arc<dyn Disk>) -> Option<u64> {
        let (bytes, device) = self.file_system(disk).await?;
        let others: Vec<_> = self.drive_table.disks().into_iter().filter(|other| device.is_some() && !Arc::ptr_eq(other, disk)).collect();
        let found = join_all(others.iter().map(|other| self.file_system(other))).await;
        // Subvolumes have devices of their own, and each tells the size of all. A ZFS dataset does not: it may tell its quota.
        let is_in_pool = |other: &Arc<dyn Disk>| disk.file_system() == Some(FileSystem::Btrfs) && other.device() == disk.device();
        let sharing = others.iter().zip(found).filter(|(other, found)| found.is_some_and(|(_, its)| its == device || is_in_pool(other)));
        Some(bytes / (1 + sharing.count() as u64))
    }

    /// Its bytes, and its device if that is known. `None` if it does not answer.
    pub async fn file_system(&self, disk: &Arc<dyn Disk>) -> Option<(u64, Option<u64>)> {
        let (asked, device_of) = (disk.clone(), self.device_of);
        let ask = move || {
            // A hidden limit comes and goes. The map must not change with it.
            let space = asked.limit().map_or_else(|| asked.space(), |limit| limit.shown_space()).ok()?;
            Some((space.total, device_of.and_then(|device_of| device_of(asked.label()))))
        };
        timeout(WAIT, runtime::disk::run(disk, ask)).await.ok()?
    }
}

fn replace_older(known: &mut Option<Arc<MapNote>>, note: MapNote) -> bool {
    let is_newer = known.as_ref().is_none_or(|known| known.map.head.version < note.map.head.version);
    if is_newer {
        *known = Some(Arc::new(note));
    }
    is_newer
}

fn own_address(node: NodeId, addresses: &AddressBook, note: Option<&MapNote>) -> Option<String> {
    addresses.address(node, note).filter(|address| runtime::net::check_address(address).is_ok())
}

/// The last node with a newer note that has asked for this node's.
pub type Callers = watch::Sender<Option<Caller>>;

/// Answers requests for the note, and exchanges fences while `follower` exists.
pub fn serve_note(rpc: &Rpc, addresses: AddressBook, notes: watch::Receiver<Option<Arc<MapNote>>>, follower: Weak<MapFollower>) -> Callers {
    let (node, callers) = (rpc.node(), Callers::new(None));
    let noted = callers.clone();
    let serve = move |request: Request| {
        let (known, note) = (wire::decode::<u64>(&request.meta).unwrap_or(u64::MAX), notes.borrow().clone());
        if let Some(caller) = Caller::ahead_of(&request, note.as_deref()) {
            noted.send_replace(Some(caller));
        }
        let address = own_address(node, &addresses, note.as_deref());
        let follower = follower.upgrade();
        let own = follower.as_ref().and_then(|follower| follower.host.upgrade()).map(|host| host.fences()).unwrap_or_default();
        let is_news = |told: &Fences| told.iter().any(|(group, number)| own.get(group) < Some(number));
        let told = follower.zip(discovery::fences_in(&request, note.as_deref()).filter(is_news));
        let fences = note.as_ref().and_then(|note| note.map.head.mark).zip(Some(own).filter(|own| !own.is_empty()));
        let meta = fences.as_ref().map(wire::encode).unwrap_or_default().into();
        let note = note.as_deref().filter(|note| note.map.head.version > known).cloned();
        let reply = Reply { meta, body: vec![wire::encode(&NoteReply { note, address, fences }).into()] };
        async move {
            if let Some((follower, told)) = told {
                follower.raise_fences(told).await;
            }
            reply
        }
        .boxed()
    };
    rpc.register(discovery::SERVICE, Arc::new(serve));
    callers
}
