//! Serves the slots of this node's drives over RPC.
//!
//! Recovering every slot file after a start can take long. So a drive is served as soon as its slots are listed, and they are recovered in
//! the background. A request for a slot that is still *unread* has that slot recovered first.
//!
//! A drive may fail, hang or be unmounted while the others work. So a request stops waiting when its drive stalls, and a background task
//! closes drives whose path no longer leads to the folder that was opened.
//!
//! Always holds:
//! - A closed, refused or unknown drive answers [`Error::Drive`] with its name.
//! - No work begins after the caller's deadline.
//! - Blocks are verified on this node before they are sent, unless the caller verifies their whole blob or shard.

use crate::drive_pace::{DrivePace, DriveTurn};
use crate::messages::{
    self, Append, CreateSlot, Delete, Digest, Fence, HeaderQuery, Page, Positions, PresenceQuery, PresenceReply, Read, ReadReply, Reopen,
    SlotQuery, decode_request, encode,
};
use crate::{Error, FullScrubs, Kind, Pace};
use bytes::Bytes;
use drive::{Drive, Slot, Verifier};
use futures::FutureExt;
use protocol::layout::SlotAddress;
use protocol::{BlobId, DriveId, Epoch, Scheme};
use runtime::disk::{self, Disk};
use runtime::jobs::{Job, JobPace, Jobs};
use runtime::rpc::{Reply, Request, Rpc};
use runtime::task::{self, Task};
use runtime::time;
use std::collections::BTreeMap;
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

/// How often a drive's path is compared with what is open.
const VERIFY_INTERVAL: Duration = Duration::from_secs(1);

/// The slots of this node's drives, served over RPC (service 1). Dropping it ends the watch over the drives' paths.
pub struct Server {
    drives: Arc<Drives>,
    pace: Arc<Pace>,
    full_scrubs: Arc<FullScrubs>,
    pub(crate) jobs: Jobs,
    _watch: Task<()>,
}

/// The longest that a shard request waits for a slot's recovery. The refusal tells the caller to try other slots or to ask again, and that
/// the drive is not to blame.
const READY_WAIT: Duration = Duration::from_millis(300);

/// The longest wait for a drive's list of damaged slots. Making the list reads suspect shards again.
const DAMAGED_WAIT: Duration = Duration::from_secs(30);

#[derive(Default)]
struct Drives(RwLock<BTreeMap<DriveId, DriveEntry>>);

enum DriveEntry {
    Open {
        drive: Arc<Drive>,
        pace: DrivePace,
        /// Reads its slots and keeps their indexes, for as long as it is served.
        _reading: Task<()>,
    },
    /// Refused, or closed: nothing of it is held any more, so that its folder can be opened again.
    Gone { label: String, reason: String },
}

/// State of one drive, for status pages and heartbeats.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct DriveStatus {
    /// Its id in the cluster map.
    pub drive: DriveId,
    /// Its name in messages.
    pub label: String,
    /// Why it is closed, if it is.
    pub closed: Option<String>,
    /// The number of slots. This and the counts below are 0 once a closed drive has been released.
    pub slots: u64,
    /// The number of shards in the slots that have been read.
    pub shards: u64,
    /// Bytes of those shards, without headers.
    pub bytes: u64,
    /// Damaged ranges that recovery found, and slots that cannot be used.
    pub damage: u64,
}

impl Server {
    /// List the slots of `drives` (mounted by the caller, their identity checked) and register with `rpc`. The slots are read from now on,
    /// which may take long. A drive that fails is left out and reported.
    #[runtime::boxed]
    pub async fn open(rpc: &Rpc, drives: Vec<(DriveId, Arc<dyn Disk>)>) -> (Server, Vec<(DriveId, drive::Error)>) {
        let pace = Pace::new();
        let server = Server {
            drives: Arc::default(),
            pace: pace.clone(),
            full_scrubs: Arc::default(),
            jobs: rpc.jobs().clone(),
            // A placeholder: `add_drive` needs a server, and the watch starts once the drives are added.
            _watch: task::spawn(std::future::ready(())),
        };
        let opened = futures::future::join_all(drives.into_iter().map(|(drive, disk)| {
            let server = &server;
            let label = disk.label().to_string();
            async move { (drive, label, server.add_drive(drive, disk).await) }
        }))
        .await;
        let mut failed = Vec::new();
        for (drive, label, outcome) in opened {
            if let Err(error) = outcome {
                server.refuse_drive(drive, label, error.to_string());
                failed.push((drive, error));
            }
        }
        // Register only now, or an early request would be told that its drive is not mounted.
        let served_drives = server.drives.clone();
        let node_pace = pace.clone();
        rpc.register(
            messages::SERVICE,
            Arc::new(move |request| {
                let served_drives = served_drives.clone();
                let node_pace = node_pace.clone();
                async move { served_drives.serve(request, &node_pace).await }.boxed()
            }),
        );
        let watch = task::spawn(watch(server.drives.clone(), server.jobs.job("check-folders")));
        (Server { _watch: watch, ..server }, failed)
    }

    /// Serve a drive, mounted by the caller, from now on: one that came back while the node runs. Replaces a drive of
    /// the same id, which is closed. The same folder can be opened again only when the last request that used it has
    /// ended, shortly after [`Server::status`] shows it closed with no slots: try again until then.
    #[runtime::boxed]
    pub async fn add_drive(&self, id: DriveId, disk: Arc<dyn Disk>) -> Result<(), drive::Error> {
        let opening = disk.clone();
        let opened = disk::run(&disk, move || Drive::open(opening)).await?;
        let drive = Arc::new(opened);
        let reading = drive.clone();
        let _reading = task::spawn(self.jobs.job("index-slots").keep(move || {
            let drive = reading.clone();
            futures::future::join3(drive.clone().recover_slots(), drive.clone().keep_indexes(), drive.expire_partial_files()).map(drop)
        }));
        let former = self.drives.write().insert(id, DriveEntry::Open { drive, pace: DrivePace::default(), _reading });
        if let Some(DriveEntry::Open { drive: former, .. }) = former {
            former.disk().close("another folder took its place");
        }
        Ok(())
    }

    /// Record that a configured drive was refused. Requests for it fail with its name and the reason.
    pub fn refuse_drive(&self, drive: DriveId, label: String, reason: String) {
        let former = self.drives.write().insert(drive, DriveEntry::Gone { label, reason });
        if let Some(DriveEntry::Open { drive: former, .. }) = former {
            former.disk().close("it was refused");
        }
    }

    /// Begin to fill the slot `at` on `drive` with about `bytes`; see [`drive::Filling`]. [`Error::Drive`] unless the drive is open on this
    /// node.
    pub async fn begin_filling(
        &self,
        drive: DriveId,
        at: SlotAddress,
        epoch: Epoch,
        scheme: Scheme,
        bytes: u64,
    ) -> Result<drive::Filling, Error> {
        Ok(self.drives.drive(drive)?.begin_filling(at, epoch, scheme).await?.expecting(bytes).await?)
    }

    /// [`Drive::resume_filling`] on a drive of this node, paced. The caller reserves the room.
    #[runtime::boxed]
    pub async fn resume_filling(&self, drive: DriveId, at: SlotAddress, epoch: Epoch, scheme: Scheme) -> Result<drive::Filling, Error> {
        Ok(self.drives.drive(drive)?.resume_filling(at, epoch, scheme, || self.fill_turn(drive)).await?)
    }

    /// Wait until a piece of a fill may read or write `drive`, for 5 s at most. Also returns about how many bytes it should take.
    /// What it does must not wait for another turn.
    pub async fn fill_turn(&self, drive: DriveId) -> (DriveTurn, usize) {
        self.drives.fill_turn(drive, &self.pace).await
    }

    /// Slots that need a rebuild, at most `max` per drive. New damage asks for a full scrub of its drive.
    #[runtime::boxed]
    pub async fn damaged_slots(&self, max: usize) -> Vec<(DriveId, SlotAddress)> {
        let of_drive = async |(id, drive): (DriveId, Arc<Drive>)| {
            // One that hangs is left out.
            let found = time::timeout(DAMAGED_WAIT, drive.damaged_slots(max)).await.unwrap_or_default();
            self.full_scrubs.note_damaged(id, &drive, &found);
            found.into_iter().map(|at| (id, at)).collect::<Vec<_>>()
        };
        futures::future::join_all(self.drives.open().into_iter().map(of_drive)).await.concat()
    }

    /// [`Drive::index_tails`] on all drives, for at most `wait`.
    #[runtime::boxed]
    pub async fn index_tails(&self, wait: Duration) {
        let each = self.drives.open().into_iter().map(|(_, drive)| async move { drive.index_tails().await });
        if time::timeout(wait, futures::future::join_all(each)).await.is_err() {
            tracing::info!("not all slots were indexed in time; the next start reads more");
        }
    }

    /// Drives that are open.
    pub fn open_drives(&self) -> Vec<(DriveId, Arc<Drive>)> {
        self.drives.open()
    }

    /// Bytes of the admission budgets held by running appends and reads, over all open drives.
    pub fn held_bytes(&self) -> usize {
        self.drives.open().iter().map(|(_, drive)| drive.held_bytes()).sum()
    }

    /// Where background work on this node waits for its turn. Fills use [`fill_turn`](Self::fill_turn).
    pub fn pace(&self) -> &Arc<Pace> {
        &self.pace
    }

    /// The full scrubs of this node's drives. The caller [runs](FullScrubs::run) them.
    pub fn full_scrubs(&self) -> &Arc<FullScrubs> {
        &self.full_scrubs
    }

    /// The state of every drive, including closed and refused ones, in order of id.
    pub fn status(&self) -> Vec<DriveStatus> {
        self.drives.status()
    }

    /// Slots of all drives that were not read yet, or cannot be at present.
    pub fn unread_slots(&self) -> u64 {
        self.drives.open().iter().map(|(_, drive)| drive.usage().unread).sum()
    }
}

/// Close drives whose path shows something else than what is open, and let go of drives that are closed.
async fn watch(drives: Arc<Drives>, job: Job) {
    let parts = job.clone();
    // A task for each drive, so that one that hangs holds up no other.
    let round = async move |checks: &mut BTreeMap<DriveId, Task<()>>| {
        checks.retain(|_, check| !check.is_finished());
        for (id, drive) in drives.open() {
            checks.entry(id).or_insert_with(|| parts.spawn_part(verify(drives.clone(), id, drive)));
        }
        Ok(())
    };
    job.repeat(JobPace::every(VERIFY_INTERVAL), round).await;
}

async fn verify(drives: Arc<Drives>, id: DriveId, drive: Arc<Drive>) {
    let disk = drive.disk().clone();
    if disk.closed().is_none() {
        // Its outcome shows in `closed`.
        let _ = disk::run(drive.disk(), move || disk.verify()).await;
    }
    drives.release_if_closed(id, &drive);
}

impl Drives {
    async fn serve(&self, request: Request, pace: &Arc<Pace>) -> Reply {
        let begun = time::now();
        // Background reads yield to clients' requests.
        let _turn = match request.method {
            messages::READ_TO_REPAIR => Some(pace.turn().await),
            _ => None,
        };
        let (meta, body) = match request.method {
            messages::CREATE_SLOT | messages::CREATE_SLOT_IN_MARGIN => (encode(&self.create_slot(&request).await), Bytes::new()),
            messages::APPEND | messages::BACKGROUND_APPEND => {
                let appended = self.append(&request).await;
                if appended.is_ok() && request.method == messages::APPEND {
                    pace.note(Kind::Append, begun);
                }
                (encode(&appended), Bytes::new())
            }
            messages::READ | messages::READ_TO_REPAIR | messages::BACKGROUND_READ => match self.read_blocks(&request).await {
                Ok((meta, body)) => {
                    if request.method == messages::READ {
                        pace.note(Kind::Read, begun);
                    }
                    (meta, body)
                }
                Err(error) => (encode(&Err::<ReadReply, _>(error)), Bytes::new()),
            },
            messages::READ_BATCH => match self.read_batch(&request, pace).boxed().await {
                Ok(shards) => return messages::encode_batch(shards),
                Err(error) => (encode(&Err::<(), _>(error)), Bytes::new()),
            },
            messages::FENCE => (encode(&self.fence(&request).await), Bytes::new()),
            messages::POSITIONS => (encode(&self.positions(&request).await), Bytes::new()),
            messages::HEADERS => (encode(&self.headers(&request, pace).boxed().await), Bytes::new()),
            messages::REOPEN => (encode(&self.reopen(&request).await), Bytes::new()),
            messages::DELETE => (encode(&self.delete(&request).await), Bytes::new()),
            messages::DIGEST => (encode(&self.digest(&request).await), Bytes::new()),
            messages::SIZE => (encode(&self.size(&request).await), Bytes::new()),
            messages::IDS => (encode(&self.ids(&request).await), Bytes::new()),
            messages::HELD => (encode(&self.held(&request).await), Bytes::new()),
            messages::SLOTS => (encode(&self.summaries(&request)), Bytes::new()),
            messages::STATUS => (encode(&Ok::<_, Error>(self.status())), Bytes::new()),
            other => (encode(&Err::<(), _>(Error::Invalid { detail: format!("no method {:#06x}", other.0) })), Bytes::new()),
        };
        Reply { meta, body: if body.is_empty() { Vec::new() } else { vec![body] } }
    }

    async fn create_slot(&self, request: &Request) -> Result<(), Error> {
        let CreateSlot { drive, at, scheme } = decode_request(&request.meta)?;
        let drive = self.drive(drive)?;
        let epoch = Epoch(request.epoch);
        if request.method == messages::CREATE_SLOT_IN_MARGIN {
            return run_until_deadline(request, drive.disk(), drive.create_slot_in_margin(at, epoch, scheme)).await;
        }
        run_until_deadline(request, drive.disk(), drive.create_slot(at, epoch, scheme)).await
    }

    async fn append(&self, request: &Request) -> Result<(), Error> {
        let Append { drive, shard, header } = decode_request(&request.meta)?;
        let slot = self.slot(request, drive, shard.at, READY_WAIT).await?;
        run_until_deadline(request, slot.disk(), slot.append(shard.blob, Epoch(request.epoch), header, request.body.clone())).await
    }

    /// The meta and the body of the reply.
    async fn read_blocks(&self, request: &Request) -> Result<(Bytes, Bytes), Error> {
        let Read { drive, shard, first, count } = decode_request(&request.meta)?;
        let has_flag = |flag: u8| request.body.first().is_some_and(|flags| flags & flag != 0);
        let verifier = if has_flag(messages::CALLER_VERIFIES) { Verifier::Caller } else { Verifier::Drive };
        let read = match self.slot(request, drive, shard.at, READY_WAIT).await {
            Ok(slot) if has_flag(messages::WANTS_TIME) => {
                let timed = run_until_deadline(request, slot.disk(), slot.read_timed(verifier, shard.blob, first, count)).await;
                timed.map(|(blocks, blocked)| (blocks, Some(u32::try_from(blocked.as_micros()).unwrap_or(u32::MAX))))
            }
            Ok(slot) => run_until_deadline(request, slot.disk(), slot.read_for(verifier, shard.blob, first, count))
                .await
                .map(|blocks| (blocks, None)),
            Err(error) => Err(error),
        };
        // A rebuild also asks for blobs that were never complete. Other callers have a record that references the blob.
        if matches!(read, Err(Error::NotFound)) && request.method != messages::READ_TO_REPAIR {
            self.drive(drive)?.note_absent(shard.at);
        }
        let (drive::Blocks { header, checksums, bytes }, blocked_us) = read?;
        let reply = ReadReply { header, checksums };
        let meta = match blocked_us {
            Some(blocked_us) => encode(&Ok::<_, Error>((reply, blocked_us))),
            None => encode(&Ok::<_, Error>(reply)),
        };
        Ok((meta, bytes))
    }

    async fn fence(&self, request: &Request) -> Result<Page, Error> {
        let Fence { drive, at, after } = decode_request(&request.meta)?;
        let slot = self.slot(request, drive, at, Duration::MAX).await?;
        let epoch = Epoch(request.epoch);
        run_until_deadline(request, slot.disk(), slot.fence(epoch)).await?;
        // List only behind the fence, so that no shard can be acknowledged that the list lacks.
        run_until_deadline(request, slot.disk(), slot.list(epoch, after)).await.map(Page::from)
    }

    async fn positions(&self, request: &Request) -> Result<Positions, Error> {
        let Fence { drive, at, after } = decode_request(&request.meta)?;
        let slot = self.slot(request, drive, at, Duration::MAX).await?;
        let epoch = Epoch(request.epoch);
        run_until_deadline(request, slot.disk(), slot.fence(epoch)).await?;
        let drive::Positions { records, intact, next } = run_until_deadline(request, slot.disk(), slot.positions(epoch, after)).await?;
        Ok(Positions { records, intact, next })
    }

    async fn headers(&self, request: &Request, pace: &Arc<Pace>) -> Result<Page, Error> {
        let HeaderQuery { drive, at, blobs, prefetch } = decode_request(&request.meta)?;
        if blobs.len() > messages::SOUGHT_MAX {
            return Err(Error::Invalid { detail: format!("{} blobs, at most {}", blobs.len(), messages::SOUGHT_MAX) });
        }
        let slot = self.slot(request, drive, at, Duration::MAX).await?;
        let blobs = blobs.into_iter().collect();
        let turn = || self.fill_turn(drive, pace);
        run_until_deadline(request, slot.disk(), slot.headers(Epoch(request.epoch), blobs, prefetch, turn)).await.map(Page::from)
    }

    async fn read_batch(&self, request: &Request, pace: &Pace) -> Result<Vec<(BlobId, Bytes)>, Error> {
        let messages::BatchQuery { drive, at, blobs } = decode_request(&request.meta)?;
        if blobs.len() > messages::SOUGHT_MAX {
            return Err(Error::Invalid { detail: format!("{} blobs, at most {}", blobs.len(), messages::SOUGHT_MAX) });
        }
        let slot = self.slot(request, drive, at, READY_WAIT).await?;
        let turn = || self.fill_turn(drive, pace);
        run_until_deadline(request, slot.disk(), slot.read_shards(blobs.into_iter().collect(), messages::BATCH_BYTES_MAX, turn)).await
    }

    async fn fill_turn(&self, id: DriveId, node_pace: &Pace) -> (DriveTurn, usize) {
        let (drive, pace) = match self.read().get(&id) {
            Some(DriveEntry::Open { drive, pace, .. }) => (drive.clone(), pace.clone()),
            // The piece fails by itself, with the reason.
            Some(DriveEntry::Gone { .. }) | None => return DriveTurn::out_of_turn(),
        };
        pace.turn(&drive, node_pace).await
    }

    async fn delete(&self, request: &Request) -> Result<(), Error> {
        let Delete { drive, at, blobs } = decode_request(&request.meta)?;
        if blobs.len() > messages::DELETED_MAX {
            return Err(Error::Invalid { detail: format!("{} blobs, at most {}", blobs.len(), messages::DELETED_MAX) });
        }
        let slot = self.slot(request, drive, at, Duration::MAX).await?;
        run_until_deadline(request, slot.disk(), slot.delete(blobs)).await
    }

    /// The caller knows the volume's layout, so a slot that is not here may be lost.
    async fn digest(&self, request: &Request) -> Result<Digest, Error> {
        let SlotQuery { drive, at, after: _ } = decode_request(&request.meta)?;
        match self.slot(request, drive, at, Duration::MAX).await {
            Ok(slot) => Ok(slot.digest().into()),
            Err(error) => {
                if error == Error::NotFound {
                    self.drive(drive)?.note_absent(at);
                }
                Err(error)
            }
        }
    }

    async fn size(&self, request: &Request) -> Result<u64, Error> {
        let SlotQuery { drive, at, after: _ } = decode_request(&request.meta)?;
        let (shards, bytes) = self.slot(request, drive, at, Duration::MAX).await?.usage();
        Ok(bytes + shards * drive::SECTOR_BYTES as u64)
    }

    async fn ids(&self, request: &Request) -> Result<Vec<BlobId>, Error> {
        let SlotQuery { drive, at, after } = decode_request(&request.meta)?;
        let slot = self.slot(request, drive, at, Duration::MAX).await?;
        run_until_deadline(request, slot.disk(), slot.ids(after)).await
    }

    async fn held(&self, request: &Request) -> Result<PresenceReply, Error> {
        let PresenceQuery { drive, at, blobs, must_be } = decode_request(&request.meta)?;
        if blobs.len() > messages::SOUGHT_MAX {
            return Err(Error::Invalid { detail: format!("{} blobs, at most {}", blobs.len(), messages::SOUGHT_MAX) });
        }
        let slot = self.slot(request, drive, at, Duration::MAX).await?;
        let absent = run_until_deadline(request, slot.disk(), slot.without(blobs)).await?;
        if must_be {
            // An absent shard may have been deleted, or be beyond repair. Only the others call for a rebuild.
            let lacking = run_until_deadline(request, slot.disk(), slot.lacks(absent.clone())).await?;
            slot.note_lacking(&lacking);
        }
        Ok(PresenceReply { absent, intact: slot.digest().intact })
    }

    fn summaries(&self, request: &Request) -> Result<Vec<messages::SlotSummary>, Error> {
        let (drive, after): (DriveId, Option<SlotAddress>) = decode_request(&request.meta)?;
        let drive = self.drive(drive)?;
        // The caller would take a slot that a partial list omits for absent.
        if drive.usage().unread > 0 {
            return Err(Error::NotReady { detail: format!("{}: its slots are being read", drive.disk().label()) });
        }
        let slots = drive.read_slots().into_iter().filter_map(|(at, slot)| slot.filter(|_| Some(at) > after));
        let summary = |slot: Arc<Slot>| messages::SlotSummary {
            at: slot.address(),
            scheme: slot.scheme(),
            epoch: slot.fence_state().0,
            shards: slot.usage().0,
        };
        Ok(slots.take(runtime::shrinkable("summary-page", messages::SUMMARIES_MAX, 2)).map(summary).collect())
    }

    async fn reopen(&self, request: &Request) -> Result<(), Error> {
        let Reopen { drive, at } = decode_request(&request.meta)?;
        let slot = self.slot(request, drive, at, Duration::MAX).await?;
        run_until_deadline(request, slot.disk(), slot.reopen(Epoch(request.epoch))).await
    }

    fn status(&self) -> Vec<DriveStatus> {
        let state = |(&drive, known): (&DriveId, &DriveEntry)| match known {
            DriveEntry::Open { drive: open, .. } => {
                let drive::DriveUsage { slots, unread: _, shards, bytes, damage } = open.usage();
                let label = open.disk().label().to_string();
                let closed = open.disk().closed();
                DriveStatus { drive, label, closed, slots, shards, bytes, damage }
            }
            DriveEntry::Gone { label, reason } => {
                let label = label.clone();
                let closed = Some(reason.clone());
                DriveStatus { drive, label, closed, slots: 0, shards: 0, bytes: 0, damage: 0 }
            }
        };
        self.read().iter().map(state).collect()
    }

    fn open(&self) -> Vec<(DriveId, Arc<Drive>)> {
        let open = |(&id, known): (&DriveId, &DriveEntry)| match known {
            DriveEntry::Open { drive, .. } => Some((id, drive.clone())),
            DriveEntry::Gone { .. } => None,
        };
        self.read().iter().filter_map(open).collect()
    }

    /// Its files and its lock are released with the last request that still uses it.
    fn release_if_closed(&self, id: DriveId, drive: &Arc<Drive>) {
        let Some(reason) = drive.disk().closed() else { return };
        let label = drive.disk().label().to_string();
        let mut drives = self.write();
        // The drive may have been added again during its check. That newer entry must stay.
        if drives.get(&id).is_some_and(|known| matches!(known, DriveEntry::Open { drive: present, .. } if Arc::ptr_eq(present, drive))) {
            tracing::error!(drive = label, reason, "drive closed; its shards are unavailable. `keepstone status` says what to do");
            drives.insert(id, DriveEntry::Gone { label, reason });
        }
    }

    /// The slot for a request. An unread slot is recovered now, with a bounded wait. A recovery that has begun finishes even after a
    /// timeout.
    async fn slot(&self, request: &Request, drive: DriveId, at: SlotAddress, wait: Duration) -> Result<Arc<Slot>, Error> {
        let drive = self.drive(drive)?;
        match drive.slot(at) {
            Err(drive::Refusal::NotReady { .. }) => {}
            known => return Ok(known?),
        }
        let time_left = request.deadline.saturating_duration_since(time::now());
        match time::timeout(time_left.min(wait), disk::unless_stalled(drive.disk(), drive.recovered_slot(at)).boxed()).await {
            Ok(Some(slot)) => Ok(slot?),
            Ok(None) => Err(stalled(drive.disk())),
            Err(_) => {
                runtime::probe!("slot not ready in time");
                Err(Error::NotReady { detail: format!("{}: the slot is being read", drive.disk().label()) })
            }
        }
    }

    fn drive(&self, id: DriveId) -> Result<Arc<Drive>, Error> {
        let gone = |label: &str, reason: &str| Err(Error::Drive { detail: format!("{label}: {reason}") });
        match self.read().get(&id) {
            Some(DriveEntry::Open { drive, .. }) => match drive.disk().closed() {
                None => Ok(drive.clone()),
                Some(reason) => gone(drive.disk().label(), &reason),
            },
            Some(DriveEntry::Gone { label, reason }) => gone(label, reason),
            None => Err(Error::Drive { detail: format!("drive {id} is not mounted here") }),
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, BTreeMap<DriveId, DriveEntry>> {
        self.0.read().expect("nothing panics under this lock")
    }

    fn write(&self) -> RwLockWriteGuard<'_, BTreeMap<DriveId, DriveEntry>> {
        self.0.write().expect("nothing panics under this lock")
    }
}

/// Do `work` until the request's deadline, or until `disk` has stalled. What has begun may still be done later: its outcome is unknown.
async fn run_until_deadline<T>(
    request: &Request,
    disk: &Arc<dyn Disk>,
    work: impl Future<Output = Result<T, drive::Refusal>>,
) -> Result<T, Error> {
    // Nothing has begun, so this is a definite refusal and not an unknown outcome.
    if request.deadline <= time::now() {
        return Err(Error::Busy);
    }
    match time::timeout_at(request.deadline, disk::unless_stalled(disk, std::pin::pin!(work))).await {
        Ok(Some(outcome)) => Ok(outcome?),
        Ok(None) => Err(stalled(disk)),
        Err(_) => Err(Error::Unknown { detail: "the drive did not answer before the deadline".to_string() }),
    }
}

fn stalled(disk: &Arc<dyn Disk>) -> Error {
    Error::Unknown { detail: format!("{}: the drive stands still", disk.label()) }
}
