//! What the drives hold durably of a followed key or blob, and where the root group says that its volumes are.

use super::is_about;
use super::story::Story;
use crate::judge::drives::{Drives, Harm, OutageCause};
use crate::judge::logs::Logs;
use crate::judge::slots;
use crate::subject::Subject;
use drive::file_name;
use drive::inspect::{RecordView, ShardView, SlotView};
use protocol::layout::SlotAddress;
use protocol::{BlobId, DriveId, Epoch, VolumeId};
use runtime::disk::{Disk, Open};
use runtime::side::{self, Corruption};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct FollowedShards {
    files: BTreeMap<(DriveId, SlotAddress), SlotFile>,
    shards: BTreeMap<(BlobId, SlotAddress, DriveId), Standing>,
    /// The epoch under which each blob was written. A rebuilt shard has a later one.
    written: BTreeMap<BlobId, Epoch>,
    /// Drives with living shards that are out of reach.
    away: BTreeSet<DriveId>,
    /// The drives of the volumes with living shards.
    layouts: BTreeMap<VolumeId, Vec<DriveId>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    Intact(Epoch),
    Struck(Corruption),
    Deleted,
}

/// The followed shards in a file, as far as it was read.
#[derive(Default)]
struct SlotFile {
    epoch: Option<Epoch>,
    last: Option<RecordView>,
    shards: BTreeMap<BlobId, ShardView>,
    dead: BTreeSet<BlobId>,
}

impl SlotFile {
    /// Reads what was appended, or all of a file that was cut or replaced. `None` if it is no slot file.
    fn read_on(mut self, subject: &Subject, disk: &dyn Disk, at: SlotAddress) -> Option<SlotFile> {
        let file = disk.open(&file_name(at), Open::Existing).ok()?;
        let slot = SlotView::open(&*file).ok()?.ok()?;
        let stands =
            |last: &RecordView| self.epoch == Some(slot.epoch) && slot.record(&*file, last.offset).ok().flatten().as_ref() == Some(last);
        self.last = self.last.take().filter(stands);
        let from = self.last.as_ref().map_or(SlotView::RECORDS_START, |last| last.offset + last.bytes);
        let mut scan = slots::scan_from(&*file, &slot, from).ok()?;
        if self.last.is_none() {
            // The record of a deleted shard may have gone with its bytes.
            self.shards.retain(|blob, _| scan.dead.contains(blob));
            self.dead.clear();
        }
        let shards = scan.records.iter().filter_map(|record| record.shard.as_ref());
        let followed = shards.filter(|shard| is_about(subject, shard.address.blob, shard.header.home));
        self.shards.extend(followed.map(|shard| (shard.address.blob, shard.clone())));
        self.dead.append(&mut scan.dead);
        Some(SlotFile { epoch: Some(slot.epoch), last: scan.records.pop().or(self.last), ..self })
    }
}

impl FollowedShards {
    pub(super) fn look(&mut self, subject: &Subject, drives: &Drives, harm: &Harm, logs: &Logs, story: &mut Story) {
        let now = self.read(subject, drives, harm);
        let mut before = std::mem::replace(&mut self.shards, now);
        let mut tell = |(blob, at, drive): (BlobId, SlotAddress, DriveId), verb, how: &str| {
            let place = format!("shard {} on {}", at.slot.0, drives.label(drive));
            story.add(side::elapsed_ns(), verb, format!("blob {blob} in volume {}{how}", at.volume), Some(place));
        };
        for (shard, standing) in &self.shards {
            match (before.remove(shard), *standing) {
                (was, is) if was == Some(is) => {}
                (_, Standing::Deleted) => tell(*shard, "collected", ""),
                (_, Standing::Struck(wrong)) => tell(*shard, "struck", &format!(" ({wrong:?})")),
                (Some(Standing::Deleted), Standing::Intact(_)) => tell(*shard, "risen", ", without its tombstone"),
                (was, Standing::Intact(epoch)) => {
                    let is_first = was.is_none() && epoch <= *self.written.entry(shard.0).or_insert(epoch);
                    tell(*shard, if is_first { "written" } else { "rebuilt" }, &format!(", epoch {}", epoch.0));
                }
            }
        }
        for (shard @ (_, at, drive), _) in before.into_iter().filter(|(_, was)| *was != Standing::Deleted) {
            tell(shard, "gone", if self.files.contains_key(&(drive, at)) { ", from its slot file" } else { ", with its slot file" });
        }
        self.look_at_drives(drives, harm, story);
        self.look_at_volumes(drives, logs, story);
    }

    fn read(&mut self, subject: &Subject, drives: &Drives, harm: &Harm) -> BTreeMap<(BlobId, SlotAddress, DriveId), Standing> {
        let (mut files, mut shards) = (std::mem::take(&mut self.files), BTreeMap::new());
        for (drive, _) in drives.iter() {
            let disk = drives.durable(drive);
            for at in slots::files(disk.as_ref()).unwrap_or_default() {
                let Some(file) = files.remove(&(drive, at)).unwrap_or_default().read_on(subject, disk.as_ref(), at) else { continue };
                let standing = |shard: &ShardView| match harm.mark(drive, &file_name(at), &shard.checked()) {
                    _ if file.dead.contains(&shard.address.blob) => Standing::Deleted,
                    Some(mark) => Standing::Struck(mark.wrong),
                    None => Standing::Intact(shard.epoch),
                };
                shards.extend(file.shards.iter().map(|(blob, shard)| ((*blob, at, drive), standing(shard))));
                self.files.insert((drive, at), file);
            }
        }
        shards
    }

    fn living(&self) -> impl Iterator<Item = (VolumeId, DriveId)> {
        self.shards.iter().filter(|(_, standing)| **standing != Standing::Deleted).map(|((_, at, drive), _)| (at.volume, *drive))
    }

    fn look_at_drives(&mut self, drives: &Drives, harm: &Harm, story: &mut Story) {
        for drive in self.living().map(|(_, drive)| drive).collect::<BTreeSet<_>>() {
            let (verb, what) = match harm.out(drive) {
                None if self.away.remove(&drive) => ("back", "within reach"),
                Some(OutageCause::Drive) if self.away.insert(drive) => ("struck", "the drive has failed or is closed"),
                Some(_) if self.away.insert(drive) => ("struck", "the machine is down"),
                _ => continue,
            };
            story.add(side::elapsed_ns(), verb, what.to_owned(), Some(drives.label(drive)));
        }
    }

    fn look_at_volumes(&mut self, drives: &Drives, logs: &Logs, story: &mut Story) {
        let mut before = std::mem::take(&mut self.layouts);
        for id in self.living().map(|(volume, _)| volume).collect::<BTreeSet<_>>() {
            let was = before.remove(&id).unwrap_or_default();
            let slots = node_server::inspect::volume(logs.root().rows(), id).into_iter().flat_map(|volume| volume.slots);
            let layout: Vec<DriveId> = slots.map(|place| place.drive).collect();
            if layout.is_empty() && !was.is_empty() {
                story.add(side::elapsed_ns(), "removed", format!("volume {id}, from the root group"), None);
            }
            for (slot, (from, to)) in was.iter().zip(&layout).enumerate().filter(|(_, (from, to))| from != to) {
                let place = format!("slot {slot} from {} to {}", drives.label(*from), drives.label(*to));
                story.add(side::elapsed_ns(), "moved", format!("volume {id}"), Some(place));
            }
            self.layouts.insert(id, layout);
        }
    }
}
