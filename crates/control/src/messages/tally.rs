//! Counts volumes by their readable slots, so that `status` need not fetch them all. The caller says what can be read. Pure.
//!
//! Always holds: a drive that the request does not name cannot be read. Volumes in their first build are empty, and are left out.

use crate::messages::relocation::Retirement;
use crate::volume_table::{VolumeRow, VolumeTable};
use protocol::{DriveId, Scheme, SlotIndex, Volume, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What the caller knows of drives and slots.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct TallyRequest {
    pub drives: BTreeMap<DriveId, ReadableDrive>,
    /// Slots that cannot be read, and whether each is damaged. Those that are in no layout are ignored.
    pub unreadable: BTreeMap<VolumeId, BTreeMap<(SlotIndex, DriveId), bool>>,
    /// Runs of retired volumes: by the last id, the first and the reason.
    pub retired: BTreeMap<VolumeId, (VolumeId, Retirement)>,
    /// Volumes to list in [`VolumeTally::lacking`].
    pub watched: BTreeSet<VolumeId>,
}

/// A drive that serves reads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ReadableDrive {
    /// Numbers for its zone, its rack, its node and itself. `None` if it is out of service: it then helps no volume to survive a loss.
    pub domains: Option<[u16; 4]>,
    /// It counts towards [`KindCount::reliable_min`].
    pub is_reliable: bool,
}

/// The count of all volumes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VolumeTally {
    pub kinds: BTreeMap<VolumeKind, KindCount>,
    /// The number of damaged slots of each drive that has any.
    pub damaged: BTreeMap<DriveId, u64>,
    /// The watched volumes with a slot that cannot be read.
    pub lacking: Vec<VolumeId>,
}

/// What volumes that are counted together have in common.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct VolumeKind {
    pub readable_slots: usize,
    pub scheme: Scheme,
    pub retired: Option<Retirement>,
}

/// The volumes of one kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KindCount {
    pub volumes: u64,
    /// The first position in [`ReadableDrive::domains`] at which all survive the loss of any one domain; 4 if there is none.
    pub survived: usize,
    /// The fewest readable slots that one has on reliable drives.
    pub reliable_min: usize,
}

impl TallyRequest {
    /// The root leader's answer if the cluster has these volumes.
    pub fn count(&self, volumes: &[Volume]) -> VolumeTally {
        let mut table = VolumeTable::default();
        table.load(volumes);
        let mut counter = VolumeCounter::new(self, &table);
        table.rows.iter().for_each(|(id, row)| counter.add(*id, row));
        counter.tally
    }
}

/// A tally that is being taken.
pub struct VolumeCounter<'a> {
    pub tally: VolumeTally,
    request: &'a TallyRequest,
    /// Both by the table's drive numbers.
    ids: &'a [DriveId],
    drives: Vec<Option<ReadableDrive>>,
    /// Buffers for one volume: the domains of its readable slots, and their count by domain number.
    placed: Vec<[u16; 4]>,
    counts: Vec<u8>,
}

impl<'a> VolumeCounter<'a> {
    pub fn new(request: &'a TallyRequest, table: &'a VolumeTable) -> VolumeCounter<'a> {
        let drives = table.drives.iter().map(|drive| request.drives.get(drive).copied()).collect();
        VolumeCounter {
            tally: VolumeTally::default(),
            request,
            ids: &table.drives,
            drives,
            placed: Vec::new(),
            counts: vec![0; 1 << u16::BITS],
        }
    }

    pub fn add(&mut self, id: VolumeId, row: &VolumeRow) {
        if row.is_new {
            return;
        }
        let (unreadable, mut readable_slots, mut reliable) = (self.request.unreadable.get(&id), 0, 0);
        self.placed.clear();
        for (number, slot) in row.drives().zip(0..) {
            match (unreadable.and_then(|slots| slots.get(&(SlotIndex(slot), self.ids[number]))), self.drives[number]) {
                (Some(true), _) => *self.tally.damaged.entry(self.ids[number]).or_default() += 1,
                (Some(false), _) | (None, None) => {}
                (None, Some(drive)) => {
                    readable_slots += 1;
                    reliable += usize::from(drive.is_reliable);
                    self.placed.extend(drive.domains);
                }
            }
        }
        if readable_slots < row.drives().len() && self.request.watched.contains(&id) {
            self.tally.lacking.push(id);
        }
        let retired = self.request.retired.range(id..).next().and_then(|(_, (first, why))| (*first <= id).then_some(*why));
        let kind = VolumeKind { readable_slots, scheme: row.scheme, retired };
        let count = self.tally.kinds.entry(kind).or_insert(KindCount { volumes: 0, survived: 0, reliable_min: reliable });
        (count.volumes, count.reliable_min) = (count.volumes + 1, count.reliable_min.min(reliable));
        // Domains nest, so a volume that survives one kind survives the narrower ones.
        while count.survived < 4 {
            let domains = || self.placed.iter().map(|domains| usize::from(domains[count.survived]));
            domains().for_each(|domain| self.counts[domain] += 1);
            let most = domains().map(|domain| std::mem::take(&mut self.counts[domain])).max().unwrap_or(0);
            if self.placed.len() - usize::from(most) >= row.scheme.data() {
                break;
            }
            count.survived += 1;
        }
    }
}
