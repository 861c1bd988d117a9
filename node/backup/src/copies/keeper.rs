//! Keeps the metadata copies on one node's drives: it obeys orders, serves the files, and gives their space back to a full drive.
//!
//! Always holds: one task changes the folders, and does one thing at a time. It leaves a copy that is ahead to [another](super::watch).
//! A drive that hangs ends the work on it.

use super::comparison::is_marked;
use super::{DriveCopy, HAD_COPY, aged, gives_way, summarise};
use crate::copy_folder::COPY_FOLDER;
use crate::copy_messages::{CopyRequest, LISTED_MARK, LISTING_FAILED, Manifests, Order, PIECE_BYTES, SERVICE, Work};
use crate::name::FileName;
use crate::{Backup, BackupClient, BackupId, Error, REPLY_TIMEOUT, Store};
use consensus::LogMeter;
use control::DeletionDeferral;
use futures::FutureExt;
use node_local::drives::{DriveTable, times};
use node_local::facts::NodeFacts;
use protocol::limits::takes_slots;
use protocol::{ClusterId, DriveId, wire};
use runtime::disk::{self, Disk, Open};
use runtime::rpc::{Reply, Request};
use runtime::sync::watch;
use runtime::time::{Instant, now, since, sleep, timeout, timeout_at, wall_ms};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How often the keeper polls the drives' state, which is in memory. A request also waits this long for its order.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Between two listings of a folder that has files.
const LIST_EVERY: Duration = Duration::from_secs(30);
/// A drive keeps its copy until it has been low for this long, because collecting the garbage that the copy holds may free enough. That
/// takes a round of the collector, a count, and another round. On a full drive the hold yields without a count, and writes are waiting.
const LOW_FOR: Duration = Duration::from_secs(60);
const FULL_FOR: Duration = Duration::from_secs(18);
/// Ended orders whose outcomes can still be fetched.
const OUTCOMES_MAX: usize = 16;

pub struct CopyKeeper {
    pub(super) client: BackupClient,
    pub(super) cluster: ClusterId,
    pub(super) drive_table: Arc<DriveTable>,
    log_meter: Arc<LogMeter>,
    pub(super) state: watch::Sender<KeeperState>,
}

#[derive(Default)]
pub(super) struct KeeperState {
    order: Option<Order>,
    outcomes: Vec<(Order, Result<(), String>)>,
    folders: BTreeMap<DriveId, Folder>,
    /// The last copy of each drive that was read through: when it was current, or `None` if it is damaged.
    verified: BTreeMap<DriveId, (BackupId, Option<u64>)>,
    /// The last copy that was renewed on each drive, and what the [`LogMeter`] showed before it was begun.
    log_marks: BTreeMap<DriveId, (BackupId, u64)>,
    /// Drives on which an order has failed, perhaps because their copies are ahead. They are compared at once.
    pub(super) suspects: BTreeSet<DriveId>,
    /// Why the last round that this node led has failed.
    failure: Option<String>,
    /// Held while a drive may have a copy that is not compared: only that copy may reference some blobs.
    deferral: Option<DeletionDeferral>,
}

struct Folder {
    listed: Instant,
    is_empty: bool,
    /// What its files take, also if they are no usable copy. 0 if they cannot be listed, so that a passing error deletes nothing.
    bytes: u64,
    copy: Option<DriveCopy>,
    /// Its drive has the mark [`HAD_COPY`].
    had_copy: bool,
    /// It was found empty, or not ahead of any group, since its drive was opened.
    is_cleared: bool,
    /// The same, or the root group has its rows.
    is_compared: bool,
}

impl KeeperState {
    fn is_compared(&self, drive: DriveId) -> bool {
        self.folders.get(&drive).is_some_and(|folder| folder.is_compared)
    }
}

impl CopyKeeper {
    /// Registers the service. It holds `deferral` until the copies on the open drives are compared.
    pub fn start(
        client: BackupClient,
        cluster: ClusterId,
        drive_table: Arc<DriveTable>,
        log_meter: Arc<LogMeter>,
        deferral: DeletionDeferral,
    ) -> Arc<CopyKeeper> {
        let state = KeeperState { deferral: Some(deferral), ..KeeperState::default() };
        let keeper = Arc::new(CopyKeeper { client, cluster, drive_table, log_meter, state: watch::channel(state).0 });
        // Weak: the registry must not keep itself alive.
        let weak = Arc::downgrade(&keeper);
        let serve = move |request: Request| {
            let asked = weak.upgrade().zip(wire::decode::<CopyRequest>(&request.meta).ok());
            let answering = async move {
                let Some((keeper, asked)) = asked else { return Reply::default() };
                let body = timeout_at(request.deadline, keeper.answer(asked)).await.unwrap_or_default();
                Reply { body: vec![body.into()], ..Reply::default() }
            };
            answering.boxed()
        };
        keeper.client.rpc.register(SERVICE, Arc::new(serve));
        keeper
    }

    /// For each open drive with files of a copy: that copy, unless it is incomplete or damaged.
    pub(super) fn copies(&self) -> BTreeMap<u64, Option<DriveCopy>> {
        let (open, state) = (self.drive_table.drives(), self.state.borrow());
        let used = state.folders.iter().filter(|(drive, folder)| open.contains(drive) && !folder.is_empty);
        used.map(|(drive, folder)| (drive.0, folder.copy.as_ref().map(|copy| aged(copy, wall_ms())))).collect()
    }

    /// Sets what the node reports about copies.
    pub fn add_facts(&self, facts: &mut NodeFacts) {
        let copies = self.copies();
        let open = self.drive_table.drives();
        let state = self.state.borrow();
        let uncleared = state.folders.iter().filter(|(drive, folder)| !folder.is_cleared && copies.contains_key(&drive.0));
        facts.uncleared_copies = Some(uncleared.map(|(drive, _)| *drive).collect());
        facts.copy_failures = Some(Vec::from_iter(state.failure.clone()));
        facts.metadata_copies = Some(copies);
        facts.had_copy = Some(state.folders.values().any(|folder| folder.had_copy));
        facts.is_listing_copies = Some(open.iter().any(|drive| !state.folders.contains_key(drive)));
    }

    /// Whether the Raft log of a group's only voter is about to pass a copy on this node. It could then not be replayed on that copy.
    pub(super) fn is_log_passing_a_copy(&self) -> bool {
        self.copies().into_iter().any(|(drive, copy)| copy.is_some() && self.is_log_passing(DriveId(drive)))
    }

    fn is_log_passing(&self, drive: DriveId) -> bool {
        self.log_meter.is_about_to_pass(self.state.borrow().log_marks.get(&drive).map_or(0, |(_, written_bytes)| *written_bytes))
    }

    pub(super) fn is_cleared(&self, drive: DriveId) -> bool {
        self.state.borrow().folders.get(&drive).is_some_and(|folder| folder.is_cleared)
    }

    pub(super) fn note_cleared(&self, drive: DriveId, is_cleared: bool) {
        self.state.send_modify(|state| _ = state.folders.entry(drive).and_modify(|folder| folder.is_cleared = is_cleared));
    }

    pub(super) fn note_compared(&self, drive: DriveId, is_cleared: bool) {
        self.note_cleared(drive, is_cleared);
        self.state.send_modify(|state| _ = state.folders.entry(drive).and_modify(|folder| folder.is_compared = true));
    }

    /// Defers deletions exactly while a drive that works may have a copy that is not compared.
    pub(super) fn defer_until_compared(&self) {
        let mut working = self.drive_table.last_health(&BTreeSet::new());
        working.retain(|health| health.closed.is_none());
        self.state.send_if_modified(|state| {
            if working.iter().all(|health| state.is_compared(health.drive)) {
                state.deferral = None;
            } else if state.deferral.is_none() {
                state.deferral = Some(self.client.control.defer_deletions());
            }
            false
        });
    }

    pub(super) fn note_failure(&self, failure: Option<String>) {
        self.state.send_modify(|state| state.failure = failure);
    }

    /// Never ends.
    pub async fn run(self: Arc<Self>) {
        // An order that is still here has caused a panic.
        self.end_order(Err("its node failed: see the log".to_owned()));
        let mut states = self.state.subscribe();
        let mut low_since = BTreeMap::new();
        loop {
            self.look_at_drives(&mut low_since).await;
            let ordered = timeout(POLL_INTERVAL, async { states.wait_for(|state| state.order.is_some()).await.ok()?.order }).await;
            if let Ok(Some(Order { drive, work, .. })) = ordered {
                self.end_order(self.carry_out(drive, work).await);
            }
        }
    }

    fn end_order(&self, outcome: Result<(), String>) {
        self.state.send_modify(|state| {
            state.outcomes.extend(state.order.take().map(|order| (order, outcome)));
            state.outcomes.drain(..state.outcomes.len().saturating_sub(OUTCOMES_MAX));
        });
    }

    /// `low_since` has the drives that are low, and from when that counts.
    async fn look_at_drives(&self, low_since: &mut BTreeMap<DriveId, Instant>) {
        for health in self.drive_table.last_health(&BTreeSet::new()) {
            let drive = health.drive;
            let known = self.state.borrow().folders.get(&drive).map(|folder| (folder.is_empty, since(folder.listed)));
            let bytes = self.state.borrow().folders.get(&drive).map_or(0, |folder| folder.bytes);
            let has_files = health.closed.is_none() && known.is_some_and(|(is_empty, _)| !is_empty);
            let patience = if takes_slots(health.free_bytes, health.total_bytes) { LOW_FOR } else { FULL_FOR };
            let disk = self.drive_table.open_disks().remove(&drive);
            let is_at_hidden_limit = disk.is_some_and(|disk| disk.limit().is_some_and(|limit| limit.cause().is_some()));
            if !(has_files && gives_way(health.free_bytes, health.total_bytes, bytes, is_at_hidden_limit)) {
                low_since.remove(&drive);
            } else if now() >= *low_since.entry(drive).or_insert_with(now) + patience {
                match self.carry_out(drive, Work::Delete).await {
                    Ok(()) => tracing::warn!(%drive, "deleted the metadata copy of a drive that is short of space"),
                    Err(error) => tracing::debug!(%drive, error, "the metadata copy stays on a drive that runs low"),
                }
                low_since.insert(drive, now());
                continue;
            }
            match known {
                _ if health.closed.is_some() => self.state.send_modify(|state| _ = state.folders.remove(&drive)),
                Some((is_empty, age)) if is_empty || age < LIST_EVERY => {}
                _ => self.list(drive).await,
            }
        }
    }

    async fn carry_out(&self, drive: DriveId, work: Work) -> Result<(), String> {
        if !self.state.borrow().folders.contains_key(&drive) {
            self.list(drive).await;
        }
        let written_bytes = self.log_meter.written_bytes();
        let note = |id, current_ms| {
            self.state.send_modify(|state| {
                state.verified.insert(drive, (id, current_ms));
                // A copy that is only found unchanged still ends at the same entries.
                if state.log_marks.get(&drive).is_none_or(|(marked, _)| *marked != id) {
                    state.log_marks.insert(drive, (id, written_bytes));
                }
            });
        };
        let working = |disk| async move {
            // Only the first comparison would notice that a failover has left a part of the copy behind.
            let mut states = self.state.subscribe();
            if timeout(REPLY_TIMEOUT, states.wait_for(|state| state.is_compared(drive))).await.is_err() {
                return Err(Error::Refused("its metadata copy is not yet compared with the store: try again".to_owned()));
            }
            match work {
                Work::Renew { clock_ms } => {
                    self.client.renew_copy(&self.drive_table, disk, clock_ms, self.is_log_passing(drive), &note).await
                }
                Work::Delete => {
                    self.client.check_not_ahead(&self.drive_table, &disk, self.cluster, None).await?;
                    self.client.delete_copies(&Store::of_drive(disk), self.cluster, None).await
                }
            }
        };
        let outcome = self.on_drive(drive, working).await;
        if outcome.is_err() {
            self.state.send_modify(|state| _ = state.suspects.insert(drive));
        }
        self.list(drive).await;
        outcome
    }

    pub(super) async fn list(&self, drive: DriveId) {
        let files = self.on_drive(drive, |disk| self.list_files(disk)).await;
        let is_empty = files.as_ref().is_ok_and(BTreeMap::is_empty);
        let bytes = files.as_ref().map_or(0, |files| files.values().sum());
        let found = match files {
            Ok(files) => self.on_drive(drive, |disk| self.read_newest(drive, disk, files)).await,
            Err(error) => Err(error),
        };
        let copy = found.inspect_err(|error| tracing::debug!(error, "no usable metadata copy")).unwrap_or(None);
        let had_copy = self.mark(drive, copy.is_some()).await;
        self.state.send_modify(|state| {
            let is_cleared = is_empty || state.folders.get(&drive).is_some_and(|folder| folder.is_cleared);
            let is_compared = is_empty || state.folders.get(&drive).is_some_and(|folder| folder.is_compared);
            state.folders.insert(drive, Folder { listed: now(), is_empty, bytes, copy, had_copy, is_cleared, is_compared });
        });
    }

    /// Gives a drive that has a copy the mark [`HAD_COPY`], and returns whether the drive has that mark. After a failure, the next listing
    /// tries again.
    async fn mark(&self, drive: DriveId, has_copy: bool) -> bool {
        if self.state.borrow().folders.get(&drive).is_some_and(|folder| folder.had_copy) {
            return true;
        }
        let marking = |disk| async move {
            if HAD_COPY.read(&disk).await.intact().is_some() {
                return Ok(true);
            }
            if has_copy { HAD_COPY.keep(&disk, ()).await.map(|()| true) } else { Ok(false) }
        };
        self.on_drive(drive, marking).await == Ok(true)
    }

    /// The newest copy among a drive's `files`, if it has all its bytes.
    async fn read_newest(&self, drive: DriveId, disk: Arc<dyn Disk>, files: BTreeMap<FileName, u64>) -> Result<Option<DriveCopy>, Error> {
        let Some(name) = files.keys().rfind(|name| name.segment.is_none()).copied() else { return Ok(None) };
        let copy = Backup::read(&Store::of_drive(disk), self.client.keys.clone(), name).await?;
        let bytes: u64 = files.iter().filter(|(file, _)| file.id == name.id && file.segment.is_some()).map(|(_, bytes)| bytes).sum();
        let verified = self.state.borrow().verified.get(&drive).copied().filter(|(id, _)| *id == name.id);
        let current_ms = verified.map_or(Some(copy.manifest.started_ms), |(_, current_ms)| current_ms);
        Ok(current_ms.filter(|_| bytes >= copy.manifest.bytes()).map(|ms| summarise(drive, &copy.manifest, ms)))
    }

    /// With their lengths.
    async fn list_files(&self, disk: Arc<dyn Disk>) -> Result<BTreeMap<FileName, u64>, Error> {
        let entries = disk::run(&disk.clone(), move || disk.list(COPY_FOLDER)).await.map_err(|error| Error::Refused(error.to_string()))?;
        let named = entries.into_iter().filter_map(|entry| Some((FileName::parse(&entry.name)?, entry.bytes)));
        Ok(named.filter(|(name, _)| name.cluster == self.cluster).collect())
    }

    /// Runs `work` for as long as the drive is open and does not hang.
    pub(super) async fn on_drive<T, E: ToString, F: Future<Output = Result<T, E>>>(
        &self,
        drive: DriveId,
        work: impl FnOnce(Arc<dyn Disk>) -> F,
    ) -> Result<T, String> {
        let disk = self.drive_table.open_disks().remove(&drive).ok_or("the drive is closed")?;
        let failing = async {
            while disk.closed().is_none() && !times(&disk).is_hung() {
                sleep(POLL_INTERVAL).await;
            }
        };
        runtime::select! {
            () = failing => Err("the drive is closed, or hangs".to_owned()),
            outcome = work(disk.clone()) => outcome.map_err(|error| error.to_string()),
        }
    }

    async fn answer(&self, request: CopyRequest) -> Vec<u8> {
        match request {
            CopyRequest::List => wire::encode(&Ok::<_, String>(self.list_manifests().await)),
            CopyRequest::Read { drive, name, offset } => wire::encode(&self.on_drive(drive, |disk| read_piece(disk, name, offset)).await),
            CopyRequest::Obey(order) => wire::encode(&timeout(POLL_INTERVAL, self.obey(order)).await.unwrap_or(Ok(false))),
        }
    }

    async fn list_manifests(&self) -> Manifests {
        let mut found = Manifests::new();
        for drive in self.drive_table.drives() {
            let files = match self.on_drive(drive, |disk| async move { Ok::<_, Error>(self.list_files(disk).await) }).await {
                Ok(Ok(files)) => files,
                Ok(Err(_)) => {
                    found.insert(drive, vec![LISTING_FAILED.to_owned()]);
                    continue;
                }
                // A plan names a drive that is closed or hangs anyway.
                Err(_) => continue,
            };
            files.keys().filter(|name| name.segment.is_none()).for_each(|name| found.entry(drive).or_default().push(name.to_string()));
            if let Some(names) = found.get_mut(&drive)
                && self.on_drive(drive, |disk| async move { Ok::<_, Error>(is_marked(&disk).await) }).await == Ok(true)
            {
                names.push(LISTED_MARK.to_owned());
            }
        }
        found
    }

    async fn obey(&self, order: Order) -> Result<bool, String> {
        let (mut states, mut outcome) = (self.state.subscribe(), None);
        loop {
            self.state.send_if_modified(|state| {
                outcome = state.outcomes.iter().find(|(ended, _)| *ended == order).map(|(_, outcome)| outcome.clone());
                let begins = outcome.is_none() && state.order.is_none();
                state.order = state.order.or(begins.then_some(order));
                begins
            });
            if let Some(outcome) = outcome {
                return outcome.map(|()| true);
            }
            states.changed().await.expect("the sender is held here");
        }
    }
}

async fn read_piece(disk: Arc<dyn Disk>, name: String, offset: u64) -> Result<(Vec<u8>, bool), String> {
    let (name, own) = (FileName::parse(&name).ok_or("no file of a copy has such a name")?, disk.clone());
    let read = move || {
        let file = own.open(&format!("{COPY_FOLDER}/{name}"), Open::Existing)?;
        let left = file.len()?.saturating_sub(offset);
        let mut piece = vec![0; left.min(runtime::shrinkable("backup-segment", PIECE_BYTES, 512) as u64) as usize];
        let is_last = piece.len() as u64 == left;
        file.read_at(offset, &mut piece).map(|()| (piece, is_last))
    };
    disk::run(&disk, read).await.map_err(|error| error.to_string())
}
