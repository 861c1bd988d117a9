//! The open volumes that this gateway writes one class to. They come from the root group. The gateway creates the slots of a new
//! volume, and reopens those of a sealed one.
//!
//! Always holds: a volume is used only after all its slots were durably created or reopened. A cached layout may be stale, but the slots'
//! epochs fence it. A volume is dropped once it is known to be sealed.

mod inline_pace;
mod margin;
mod widening;

use super::distance::Surroundings;
use super::rotation::{OPEN_MIN, Rotation, WriteLoads, is_large};
use super::suspects::{SUSPICION, Suspects};
use crate::Cluster;
use control::messages::relocation::Relocation;
use control::{LiveMap, Membership};
use erasure::Code;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use protocol::layout::SlotAddress;
use protocol::{ClassName, DriveId, Epoch, Scheme, SlotIndex, SlotPlace, Volume, VolumeId, VolumeState};
use runtime::probe::waypoint;
use runtime::rpc::Class;
use runtime::rpc::flow::{STALLED_AFTER, TICK, Target, WORK_MAX, lag_after};
use runtime::task::Task;
use runtime::time::Instant;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

/// A layout is fetched again after this long.
const FRESH: Duration = Duration::from_secs(30);
/// How long one answer of the root counts for "the store is not full", and for "no volume avoids the suspects".
const ANSWER_COUNTS: Duration = Duration::from_secs(1);
/// No new slot lags before this.
const BUILD_LAG_LEAST: Duration = Duration::from_millis(1200);
/// New volumes tried in one go.
const BUILDS_MAX: usize = 3;
/// Pause before the root is asked again for a volume that was changing.
const CHANGE_PAUSE: Duration = Duration::from_millis(250);
/// Interval between attempts to have another volume open.
const SPREAD_EVERY: Duration = Duration::from_secs(5);

/// The volumes of one class. The root leader decides whether those are the volumes of STANDARD.
pub struct Volumes {
    class: ClassName,
    cluster: Cluster,
    suspects: Arc<Suspects>,
    state: Mutex<State>,
    pub(super) loads: WriteLoads,
    /// Held while the root is asked: one question at a time.
    asking: runtime::sync::Mutex<()>,
    /// The same for inline objects, which must not wait for a build.
    asking_for_room: runtime::sync::Mutex<()>,
}

/// Has every class.
pub(crate) type ClassVolumes = std::collections::BTreeMap<ClassName, Arc<Volumes>>;

#[derive(Default)]
struct State {
    open: Vec<OpenVolume>,
    /// [`Volumes::open_max`] for the newest volume.
    open_max: usize,
    rotation: Rotation,
    /// Until then the root's answer counts that no volume avoids the suspects.
    unavoidable_until: Option<Instant>,
    writable_until: Option<Instant>,
    inline_pace: inline_pace::InlinePace,
    spread_at: Option<Instant>,
    /// Opens a volume that no blob waits for.
    opening: Option<Task<()>>,
    /// See [`Volumes::widen`].
    widening: Option<Task<()>>,
    /// The slots of the latest build, while they are being opened.
    building: Weak<Vec<SlotPlace>>,
}

struct OpenVolume {
    volume: Arc<Volume>,
    since: Instant,
}

/// Whether the new slots of a volume may lie in the [`margin`] of full drives.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SlotRoom {
    Ordinary,
    Margin,
}

/// Volumes and drives that the caller has tried and wants to avoid.
#[derive(Clone, Default, Debug)]
pub struct FailedTargets {
    pub drives: Vec<DriveId>,
    pub volumes: Vec<(VolumeId, Epoch)>,
}

/// Where one blob may go.
#[derive(Clone, Copy)]
pub struct Destination<'a> {
    pub volumes: &'a Arc<Volumes>,
    /// For the mover: which volumes are targets, and the drives to spare. A client's blob takes what the root leader offers.
    pub limits: Option<(&'a Relocation, &'a [DriveId])>,
}

impl Destination<'_> {
    /// [`Volumes::pick`] within the limits.
    pub async fn pick(self, blob_bytes: usize, mut failed: FailedTargets, deadline: Instant) -> Result<Arc<Volume>, Error> {
        failed.drives.extend(self.limits.map_or(&[][..], |(_, avoid)| avoid));
        let volume = self.volumes.pick(blob_bytes, &failed, deadline).await?;
        if self.limits.is_some_and(|(relocation, _)| !relocation.is_target(&volume, self.volumes.class)) {
            self.volumes.forget(volume.id);
            return Err(Error::CannotPlace { scheme: volume.scheme, missing: format!("it falls short of {}", self.volumes.class) });
        }
        if is_large(blob_bytes) {
            self.volumes.widen();
        }
        Ok(volume)
    }
}

/// Why there is no volume.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// What the root says is missing, for people.
    #[error("no volume of {scheme} can be placed: {missing}")]
    CannotPlace { scheme: Scheme, missing: String },
    /// Slots of every new volume that was tried could not be created.
    #[error("no new volume could be built: {0}")]
    Build(String),
    #[error("the root group refused a volume: {0}")]
    Refused(String),
    #[error("the volume is being reconfigured")]
    Changing,
    #[error(transparent)]
    Placement(control::Error),
}

impl From<control::Error> for Error {
    fn from(error: control::Error) -> Error {
        match error {
            control::Error::CannotPlace { scheme, missing } => Error::CannotPlace { scheme, missing },
            // Mostly a volume was sealed, or a drive declared lost, between the choice and its entry. The client is not at fault.
            control::Error::Refused(why) => Error::Refused(why),
            other => Error::Placement(other),
        }
    }
}

impl Volumes {
    /// Those of STANDARD.
    pub fn new(cluster: Cluster, suspects: Arc<Suspects>) -> Arc<Volumes> {
        Volumes::of_each_class(&cluster, &suspects)[&ClassName::Standard].clone()
    }

    pub fn of_each_class(cluster: &Cluster, suspects: &Arc<Suspects>) -> ClassVolumes {
        let of = |class| {
            let (cluster, suspects) = (cluster.clone(), suspects.clone());
            (
                class,
                Arc::new(Volumes {
                    class,
                    cluster,
                    suspects,
                    state: Mutex::default(),
                    loads: WriteLoads::default(),
                    asking: Default::default(),
                    asking_for_room: Default::default(),
                }),
            )
        };
        ClassName::ALL.map(of).into()
    }

    pub fn class(&self) -> ClassName {
        self.class
    }

    /// The client that appends to these volumes.
    pub fn storage(&self) -> &storage::Client {
        &self.cluster.storage
    }

    /// Count a blob of `bytes` as under way until the result is dropped: see [`Rotation`].
    pub(super) fn enter_blob(&self, bytes: usize) -> Arc<()> {
        self.state().rotation.enter(bytes)
    }

    /// An open volume for a blob of `blob_bytes`, with nothing of `failed`, and without suspects if there is one.
    pub async fn pick(self: &Arc<Self>, blob_bytes: usize, failed: &FailedTargets, deadline: Instant) -> Result<Arc<Volume>, Error> {
        if let Some(volume) = self.choose(blob_bytes, failed, true) {
            self.spread();
            return Ok(volume);
        }
        let busy = |_| Error::Placement(control::Error::Busy);
        let _asking = runtime::time::timeout_at(deadline, self.asking.lock()).await.map_err(busy)?;
        // Another blob may have asked meanwhile.
        if let Some(volume) = self.choose(blob_bytes, failed, true) {
            return Ok(volume);
        }
        let mut avoid = self.suspected_drives(deadline).await;
        let has_suspects = !avoid.is_empty();
        avoid.extend(&failed.drives);
        let unavoidable = self.state().unavoidable_until.is_some_and(|until| until > runtime::time::now());
        if has_suspects && !unavoidable {
            match self.obtain(&avoid, failed, deadline).await {
                Err(Error::CannotPlace { .. }) => self.state().unavoidable_until = Some(runtime::time::now() + ANSWER_COUNTS),
                other => return other,
            }
        }
        if let Some(volume) = self.choose(blob_bytes, failed, false) {
            return Ok(volume);
        }
        runtime::select! {
            obtained = self.obtain(&failed.drives, failed, deadline) => obtained,
            // A build on a frozen node would use up the time that is left once the root leader allows a stand-in.
            volume = Box::pin(self.obtain_stand_in(has_suspects.then_some(&avoid[..]), failed, deadline)) => Ok(volume),
        }
    }

    /// Asks again and again for a volume without the drives `avoid`. Never returns if there are none.
    async fn obtain_stand_in(&self, avoid: Option<&[DriveId]>, failed: &FailedTargets, deadline: Instant) -> Arc<Volume> {
        let Some(avoid) = avoid else { return std::future::pending().await };
        loop {
            runtime::time::sleep(CHANGE_PAUSE).await;
            if let Ok(volume) = self.obtain(avoid, failed, deadline).await {
                return volume;
            }
        }
    }

    /// Whether an inline object may be stored, by an answer of the root group at most about a second old. It needs no volume, so missing
    /// drives do not matter. A full store refuses it: metadata must not take the space that deletions need.
    pub async fn writable(self: &Arc<Self>, deadline: Instant) -> Result<(), Error> {
        let counts = |state: &State| state.writable_until.is_some_and(|until| until > runtime::time::now());
        if counts(&self.state()) {
            return Ok(());
        }
        let busy = |_| Error::Placement(control::Error::Busy);
        let _asking = runtime::time::timeout_at(deadline, self.asking_for_room.lock()).await.map_err(busy)?;
        if counts(&self.state()) {
            return Ok(());
        }
        match self.cluster.control.volume_unless_busy(deadline).await {
            Ok(volume) if volume.state == VolumeState::Building => self.open_in_background(Some(volume)),
            // The root leader has found drives with room, and has no volume on them yet.
            Ok(_) | Err(control::Error::Busy | control::Error::Refused(_)) => {}
            Err(control::Error::CannotPlace { missing, .. }) if !control::policy::scheme_choice::names_a_full_drive(&missing) => {}
            Err(error) => return Err(error.into()),
        }
        self.state().writable_until = Some(runtime::time::now() + ANSWER_COUNTS);
        Ok(())
    }

    /// Whether slots are being opened, and none of them is stalled.
    pub(super) fn is_building(&self) -> bool {
        let building = self.state().building.upgrade();
        building.is_some_and(|slots| !slots.iter().any(|place| self.storage().rpc().is_stalled(control_target(*place))))
    }

    /// The volume refused a shard as sealed, full or under another epoch: ask for its layout again before using it.
    pub fn forget(&self, volume: VolumeId) {
        let mut state = self.state();
        state.open.retain(|open| open.volume.id != volume);
        state.writable_until = None;
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while holding it")
    }

    /// One of the open volumes.
    fn choose(&self, blob_bytes: usize, failed: &FailedTargets, avoid_suspects: bool) -> Option<Arc<Volume>> {
        let now = runtime::time::now();
        let mut state = self.state();
        let control = &self.cluster.control;
        state.open.retain(|open| open.since + FRESH > now && !control.is_outdated(&open.volume));
        let turn = state.rotation.next_turn();
        let fits = |volume: &Volume| {
            let drive_fits =
                |place: &SlotPlace| !failed.drives.contains(&place.drive) && (!avoid_suspects || !self.suspects.suspected(*place));
            !failed.volumes.contains(&(volume.id, volume.epoch)) && volume.slots.iter().all(drive_fits)
        };
        let fit: Vec<&OpenVolume> = state.open.iter().filter(|open| fits(&open.volume)).collect();
        let chosen = self.loads.choose(&fit, |open| &open.volume.slots[..], blob_bytes, turn)?;
        Some(chosen.volume.clone())
    }

    /// All drives that are suspected, those of suspected nodes included.
    async fn suspected_drives(&self, deadline: Instant) -> Vec<DriveId> {
        let (mut drives, nodes) = self.suspects.present();
        if !nodes.is_empty()
            && let Ok(map) = self.cluster.control.map(deadline).await
        {
            drives.extend(nodes.iter().filter_map(|node| map.node(*node)).flat_map(|node| node.drives.iter().map(|drive| drive.id)));
        }
        drives.sort_unstable();
        drives.dedup();
        drives
    }

    /// Ask the root for a volume that avoids these drives; build it if it is new.
    async fn obtain(&self, avoid: &[DriveId], failed: &FailedTargets, deadline: Instant) -> Result<Arc<Volume>, Error> {
        let mut avoid = avoid.to_vec();
        let mut problem = Error::Changing;
        for _ in 0..BUILDS_MAX {
            let mut volume = self.cluster.control.volume_of_class(self.class, &avoid, deadline).await?;
            if failed.volumes.contains(&(volume.id, volume.epoch)) {
                volume = self.cluster.control.refresh_volume(volume.id, deadline).await?;
            }
            match volume.state {
                VolumeState::Open if !failed.volumes.contains(&(volume.id, volume.epoch)) => {
                    self.keep(volume.clone());
                    return Ok(volume);
                }
                VolumeState::Open | VolumeState::Sealed => return Err(Error::Changing),
                VolumeState::Building => match self.build(&volume, SlotRoom::Ordinary, deadline).await {
                    Ok(volume) => {
                        self.keep(volume.clone());
                        return Ok(volume);
                    }
                    Err((broken, error)) => {
                        runtime::probe!("volume-build-failed");
                        avoid.extend(broken);
                        problem = error;
                    }
                },
            }
            if runtime::time::now() >= deadline {
                break;
            }
        }
        Err(problem)
    }

    /// Add `volume`. It replaces the oldest, unless large blobs need both.
    fn keep(&self, volume: Arc<Volume>) {
        let open_max = self.open_max(volume.scheme);
        let mut state = self.state();
        let kept = state.open.len().max(state.rotation.large_blobs()).clamp(OPEN_MIN, open_max);
        state.open_max = open_max;
        state.open.retain(|open| open.volume.id != volume.id);
        state.open.push(OpenVolume { volume, since: runtime::time::now() });
        if state.open.len() > kept {
            state.open.remove(0);
        }
    }

    /// Create every slot of a new volume, or reopen those of one that was sealed, then tell the root that it may open. Fails with the drives that would not.
    async fn build(&self, volume: &Volume, room: SlotRoom, deadline: Instant) -> Result<Arc<Volume>, (Vec<DriveId>, Error)> {
        waypoint("gateway-volume-before-slots").await;
        // The calls outlast the build, so that running out of time is never taken for their failure.
        let failures = runtime::time::timeout_at(deadline, self.open_slots(volume, room, deadline + TICK)).await;
        let Some(failures) = failures.ok().filter(|_| runtime::time::now() < deadline) else {
            return Err((Vec::new(), Error::Placement(control::Error::Busy)));
        };
        let (mut broken, mut reasons) = (Vec::new(), Vec::new());
        for (index, error) in failures {
            let place = volume.slots[index];
            tracing::warn!(volume = %volume.id, slot = index, node = %place.node, drive = %place.drive, %error, "cannot open a slot");
            self.blame(volume, index, place, &error);
            broken.push(place.drive);
            reasons.push(format!("drive {} of node {}: {error}", place.drive, place.node));
        }
        if !broken.is_empty() {
            return Err((broken, Error::Build(reasons.join("; "))));
        }
        waypoint("gateway-volume-before-opening").await;
        let control = &self.cluster.control;
        let opened = if is_new(volume) {
            control.volume_built(volume.id, deadline).await
        } else {
            runtime::probe!("volume-reopened");
            control.volume_reopened(volume.id, volume.epoch, deadline).await
        };
        opened.map_err(|error| (Vec::new(), error.into()))
    }

    /// Returns the slots that failed or stalled, and those that lag while other drives could take their place.
    async fn open_slots(&self, volume: &Volume, room: SlotRoom, deadline: Instant) -> Vec<(usize, storage::Error)> {
        let (slots, begun) = (Arc::new(volume.slots.clone()), runtime::time::now());
        self.state().building = Arc::downgrade(&slots);
        let mut silent: Vec<usize> = (0..slots.len()).collect();
        let mut opening: FuturesUnordered<_> =
            (0..slots.len()).map(|index| async move { (index, self.open_slot(volume, index, room, deadline).await) }).collect();
        let mut failures = Vec::new();
        loop {
            let places: Vec<SlotPlace> = silent.iter().map(|index| slots[*index]).collect();
            let may_lag = places.len() <= volume.scheme.parity() && Surroundings::of(&self.cluster).has_spares(&places, &slots);
            let limit = if may_lag { begun + lag_after(runtime::time::since(begun), BUILD_LAG_LEAST) } else { deadline };
            let Ok(Some((index, result))) = runtime::time::timeout_at(limit, opening.next()).await else { break };
            silent.retain(|other| *other != index);
            failures.extend(result.err().map(|error| (index, error)));
        }
        failures.extend(silent.into_iter().map(|index| (index, storage::Error::Unknown { detail: "it lags behind the others".into() })));
        failures
    }

    async fn open_slot(&self, volume: &Volume, index: usize, room: SlotRoom, deadline: Instant) -> Result<(), storage::Error> {
        let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: slot_index(index) };
        let (storage, place) = (&self.cluster.storage, volume.slots[index]);
        let opening = async {
            loop {
                let result = match is_new(volume) {
                    true if room == SlotRoom::Margin => {
                        storage.create_slot_in_margin(place, at, volume.epoch, volume.scheme, deadline).await
                    }
                    true => storage.create_slot(place, at, volume.epoch, volume.scheme, deadline).await,
                    // A missing slot has lost its shards, so it is never recreated here.
                    false => storage.reopen(place, at, volume.epoch, deadline).await,
                };
                if let Some(horizon) = result.as_ref().err().and_then(storage::Error::removal_horizon) {
                    // A root group that was set back may be far below it. If this fails, the next volume's refusal repeats it.
                    let _ = self.cluster.control.skip_volumes(horizon, deadline).await;
                }
                if result != Err(storage::Error::Busy) {
                    return result;
                }
                runtime::time::sleep(TICK).await;
            }
        };
        match storage.rpc().unless_stalled(control_target(place), STALLED_AFTER, opening).await {
            // The slot's epoch is ahead of the volume's, because the root group lost commands. Sealing the volume again lets it catch up.
            Some(Err(storage::Error::StaleEpoch { slot })) if !is_new(volume) => Err(storage::Error::Sealed { slot }),
            Some(result) => result,
            None => Err(storage::Error::Unknown { detail: "the drive or its node is stalled".into() }),
        }
    }

    /// A slot failed a write: suspect it, and tell the root what it must know.
    pub fn blame(&self, volume: &Volume, index: usize, place: SlotPlace, error: &storage::Error) {
        use storage::Error::*;
        let report = |why: &str| self.cluster.control.report_slot_at(volume.id, Some(volume.epoch), slot_index(index), why);
        match error {
            Unreachable { .. } => {
                self.suspects.suspect_node(place.node, SUSPICION);
                self.cluster.control.report_unreachable(place.node);
                self.state().writable_until = None;
            }
            Unknown { .. } => self.suspects.suspect_drive(place.drive, SUSPICION),
            Busy => {}
            Drive { .. } => {
                self.suspects.suspect_drive(place.drive, SUSPICION);
                report(control::messages::leader::DRIVE_AWAY);
                self.forget(volume.id);
            }
            Sealed { .. } | Full => {
                report(if matches!(error, Full) { control::messages::leader::FULL } else { "sealed" });
                self.forget(volume.id);
            }
            NotFound | Corrupt { .. } => {
                report("slot missing or damaged");
                self.forget(volume.id);
            }
            // The slot is still loading after a restart. Another volume takes the blob, and the drive is fine.
            NotReady { .. } => self.forget(volume.id),
            // The slot's epoch is ahead of our layout. Either the layout is stale, or the root group lost commands. In the latter case the
            // volume must be sealed, as this slot takes no more shards.
            StaleEpoch { slot } if *slot > volume.epoch => {
                report("sealed");
                self.forget(volume.id);
            }
            StaleEpoch { .. } | Invalid { .. } => self.forget(volume.id),
        }
    }

    /// Now and then, open another volume in the background.
    fn spread(self: &Arc<Self>) {
        let now = runtime::time::now();
        let mut state = self.state();
        if state.open.len() >= OPEN_MIN || state.spread_at.is_some_and(|at| at > now) {
            return;
        }
        state.spread_at = Some(now + SPREAD_EVERY);
        drop(state);
        self.open_in_background(None);
    }

    /// Build the volume that was `offered`, or ask for one. Does nothing while the last such task runs: the root offers it again.
    fn open_in_background(self: &Arc<Self>, offered: Option<Arc<Volume>>) {
        let (mut state, volumes) = (self.state(), Arc::downgrade(self));
        if state.opening.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        state.opening = Some(runtime::task::spawn(async move {
            let Some(volumes) = volumes.upgrade() else { return };
            let deadline = runtime::time::now() + WORK_MAX;
            let Ok(_asking) = runtime::time::timeout_at(deadline, volumes.asking.lock()).await else { return };
            let opened = match offered {
                // It was built while this task waited.
                Some(volume) if volumes.cluster.control.is_outdated(&volume) => Ok(()),
                Some(volume) => volumes
                    .build(&volume, SlotRoom::Ordinary, deadline)
                    .await
                    .map(|volume| volumes.keep(volume))
                    .map_err(|(_, error)| error),
                None => volumes.obtain(&volumes.suspected_drives(deadline).await, &FailedTargets::default(), deadline).await.map(drop),
            };
            if let Err(error) = opened {
                tracing::debug!(%error, "no further volume");
            }
        }));
    }
}

fn control_target(place: SlotPlace) -> Target {
    Target::drive(place.node, Class::Control, place.drive)
}

/// Whether a volume that is Building was never sealed: none of its slots has anything.
fn is_new(volume: &Volume) -> bool {
    volume.epoch == control::root::volumes::FIRST
}

/// A slot's number. Volumes have at most [`protocol::limits::SLOTS_MAX`] slots.
pub(crate) fn slot_index(index: usize) -> SlotIndex {
    SlotIndex(u8::try_from(index).expect("a volume has at most 32 slots"))
}

/// Drives by label and node, for error messages.
pub(crate) fn drive_names(map: Option<&LiveMap>, places: &[SlotPlace]) -> String {
    let name = |place: &SlotPlace| match map.and_then(|map| map.nodes.get(&place.node).zip(map.drives.get(&place.drive))) {
        // Its label now means another disk.
        Some((node, drive)) if drive.state == Membership::Removed => format!("the former drive {} of node {}", drive.id, node.id),
        Some((node, drive)) => format!("{} (node {}, zone {})", drive.label, node.id, node.zone),
        None => format!("drive {} of node {}", place.drive, place.node),
    };
    if places.is_empty() { "the root group".to_string() } else { places.iter().map(name).collect::<Vec<_>>().join(", ") }
}

/// The code of a scheme.
pub(crate) fn code_of(scheme: Scheme) -> Code {
    Code { data: scheme.data(), parity: scheme.parity() }
}
