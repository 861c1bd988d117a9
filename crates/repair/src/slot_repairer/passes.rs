//! A pass compares all slots of a drive with the others of their volumes. A mount starts one, and so do a doubt and the operator's scrub.
//!
//! Always holds: a drive is doubted from its mount until a whole pass has ended. A slot that lacks shards brings doubt on all drives of its
//! node, because an old copy or a second process has seldom missed just one.

use super::SlotRepairer;
use protocol::DriveId;
use protocol::layout::SlotAddress;
use runtime::sync::watch;
use runtime::time::{Instant, now, since, timeout};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::Drive;

/// An obstacle is reported once a pass has not got on for this long.
const STUCK_AFTER: Duration = Duration::from_secs(10);

/// The present or last pass over a drive.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ComparisonProgress {
    /// About how many slots are still to be compared; 0 once the pass has ended.
    pub slots_left: u64,
    /// Until the pass ends, the drive may lack shards without knowing it.
    pub is_doubted: bool,
    /// Slots that were found to lack shards since the mount or the last scrub's start. They may be rebuilt by now.
    pub lacking_slots: u64,
    /// Why the pass does not get on. It keeps trying.
    pub obstacle: Option<String>,
}

/// The passes of a node's drives. Only the start of one wakes the receivers.
pub(super) struct Passes(watch::Sender<BTreeMap<DriveId, Pass>>);

#[derive(Default)]
struct Pass {
    /// The mount that it belongs to.
    drive: Weak<Drive>,
    number: u64,
    slots_left: u64,
    is_doubted: bool,
    lacking: BTreeSet<SlotAddress>,
    /// Since when it has failed, and why.
    obstacle: Option<(Instant, String)>,
}

impl Pass {
    fn begin(&mut self, is_doubted: bool) {
        self.number += 1;
        self.slots_left = self.drive.upgrade().map_or(0, |drive| drive.usage().slots).max(1);
        (self.is_doubted, self.obstacle) = (self.is_doubted || is_doubted, None);
    }
}

impl Default for Passes {
    fn default() -> Passes {
        Passes(watch::channel(BTreeMap::new()).0)
    }
}

impl Passes {
    /// The number of the drive's present pass, and whether that has not ended.
    pub(super) fn present(&self, id: DriveId, drive: &Arc<Drive>) -> (u64, bool) {
        self.of_mount(id, drive, |pass| (pass.number, pass.slots_left > 0))
    }

    /// Takes the outcome of a turn of pass `number`. The pass ends if no slot is `left`.
    pub(super) fn note_turn(&self, id: DriveId, number: u64, left: u64, got_on: bool, obstacle: Option<String>) {
        self.edit(|passes| {
            let Some(pass) = passes.get_mut(&id).filter(|pass| pass.number == number) else { return };
            let former = pass.obstacle.take().filter(|_| !got_on && left > 0);
            let began = former.as_ref().map_or_else(now, |(began, _)| *began);
            pass.obstacle = obstacle.filter(|_| left > 0).map(|why| (began, why)).or(former);
            (pass.slots_left, pass.is_doubted) = (left, pass.is_doubted && left > 0);
        });
    }

    /// Counts a slot that lacks shards. A new one starts a pass on each drive that is not doubted already.
    pub(super) fn note_lacking(&self, id: DriveId, at: SlotAddress) {
        self.0.send_if_modified(|passes| {
            let is_news = passes.get_mut(&id).is_some_and(|pass| pass.lacking.insert(at) && !pass.is_doubted);
            passes.values_mut().filter(|pass| is_news && !pass.is_doubted).for_each(|pass| pass.begin(true));
            is_news
        });
    }

    /// Waits for `pause`, or until a pass after `number` begins.
    pub(super) async fn pause(&self, id: DriveId, number: u64, pause: Duration) {
        let mut passes = self.0.subscribe();
        let next = async { passes.wait_for(|passes| passes.get(&id).is_some_and(|pass| pass.number != number)).await.is_ok() };
        let _ = timeout(pause, next).await;
    }

    fn of_mount<T>(&self, id: DriveId, drive: &Arc<Drive>, work: impl FnOnce(&mut Pass) -> T) -> T {
        self.edit(|passes| {
            let pass = passes.entry(id).or_default();
            if !pass.drive.ptr_eq(&Arc::downgrade(drive)) {
                *pass = Pass { drive: Arc::downgrade(drive), number: pass.number, ..Pass::default() };
                pass.begin(true);
            }
            work(pass)
        })
    }

    fn edit<T>(&self, work: impl FnOnce(&mut BTreeMap<DriveId, Pass>) -> T) -> T {
        let mut outcome = None;
        self.0.send_if_modified(|passes| {
            outcome = Some(work(passes));
            false
        });
        outcome.expect("the closure has run")
    }
}

impl SlotRepairer {
    /// Has all slots of all drives compared again, as after a mount.
    pub fn doubt_drives(&self) {
        self.passes.0.send_modify(|passes| passes.values_mut().for_each(|pass| pass.begin(true)));
    }

    /// Has all slots of an open drive compared again, without doubting it.
    pub fn compare_again(&self, id: DriveId) {
        self.passes.0.send_modify(|passes| {
            if let Some(pass) = passes.get_mut(&id) {
                pass.lacking.clear();
                pass.begin(false);
            }
        });
    }

    /// The passes of the open drives.
    pub fn comparisons(&self) -> Vec<(DriveId, ComparisonProgress)> {
        let progress = |pass: &mut Pass| ComparisonProgress {
            slots_left: pass.slots_left,
            is_doubted: pass.is_doubted,
            lacking_slots: pass.lacking.len() as u64,
            obstacle: pass.obstacle.clone().filter(|(began, _)| since(*began) >= STUCK_AFTER).map(|(_, why)| why),
        };
        self.server.open_drives().into_iter().map(|(id, drive)| (id, self.passes.of_mount(id, &drive, progress))).collect()
    }
}
