//! What lesser moves need to know about repair, in order to stay out of its way.

use super::{COMING_TO_DRIVE_MAX, COMING_TO_NODE_MAX, LOOK, RebuildState};
use crate::move_choice::{NextMove, Targets};
use crate::rows::Work;
use crate::service::State;
use protocol::{ClusterMap, DriveId, Volume, VolumeId};
use runtime::time::{now, since};
use std::collections::BTreeSet;

impl State {
    /// As [`targets`](Self::targets), with half the places of each drive and node kept for repair.
    pub fn lesser_targets(&self, map: &ClusterMap, gone: &BTreeSet<DriveId>) -> Targets {
        let mut targets = self.targets(map, gone);
        for node in &map.nodes {
            let coming = node.drives.iter().map(|drive| (drive.id, targets.coming.get(&drive.id).copied().unwrap_or(0)));
            let is_busy = coming.clone().map(|(_, count)| count).sum::<usize>() >= COMING_TO_NODE_MAX / 2;
            targets.busy.extend(coming.filter(|(_, count)| is_busy || *count >= COMING_TO_DRIVE_MAX / 2).map(|(drive, _)| drive));
        }
        targets
    }
}

impl RebuildState {
    pub fn works(&self) -> &[Work] {
        self.works.as_deref().unwrap_or_default()
    }

    /// Whether the volume is queued for a rebuild, or to be spread.
    pub fn is_due(&self, volume: VolumeId) -> bool {
        self.survey.due.iter().any(|(_, due)| *due == volume)
    }

    pub fn note_choice(&mut self, next: NextMove) {
        if next != NextMove::Nothing {
            self.progressed = Some(now());
        }
    }

    /// Whether due volumes are being given targets, or wait for busy ones. Those that have no target hold up nothing.
    pub fn is_waiting_for_targets(&self) -> bool {
        self.progressed.is_some_and(|at| since(at) < 3 * LOOK)
    }

    /// The drives on which a slot of the volume's layout was reported damaged.
    pub fn damaged_drives(&self, volume: &Volume) -> impl Iterator<Item = DriveId> {
        let reports = self.damaged.values().flatten().filter(|(_, damaged, _)| *damaged == volume.id);
        reports.filter_map(|(drive, _, slot)| Some(volume.slots.get(usize::from(slot.0))?.drive).filter(|placed| placed == drive))
    }

    /// Why the last work on the volume failed, while its backoff lasts.
    pub fn last_failure(&self, volume: VolumeId) -> Option<&str> {
        let backs_off = self.pauses.get(&volume).is_some_and(|backoff| now() < backoff.until);
        backs_off.then(|| self.waits.get(&volume).map_or("see the root leader's log", String::as_str))
    }

    /// Queue the volume if it is at risk or has a slot on a drive that is gone.
    pub fn queue(&mut self, volume: &Volume) {
        self.survey.take(volume);
    }

    /// The map has changed: a volume that had no target may have one now.
    pub fn survey_soon(&mut self) {
        self.survey.begins = None;
    }

    /// The work on the volume was abandoned without having failed.
    pub fn note_abandoned(&mut self, volume: &Volume) {
        self.works.iter_mut().for_each(|works| works.retain(|work| work.volume != volume.id));
        self.queue(volume);
    }
}
