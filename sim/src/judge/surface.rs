//! Scans all slot files at the end: every record must be intact, and the shards of each blob must agree.

use super::drives::Drives;
use super::slots::{files, is_moved_remains, scan, verified};
use crate::violation::Violation;
use drive::file_name;
use drive::inspect::SlotView;
use protocol::layout::SlotAddress;
use protocol::{BlobId, DriveId, Home, VolumeId};
use runtime::disk::{self, Disk, Open};
use std::collections::{BTreeMap, BTreeSet};

/// Space is given back in whole blocks of this size.
const HOLE_BYTES: u64 = 4096;

/// What all shards of a blob must agree on.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Identity {
    home: Home,
    volume: VolumeId,
    bytes: u32,
    checksum: u64,
    shard_checksums: Vec<u64>,
}

/// Blobs as they were met.
#[derive(Default)]
struct VisitedBlobs(BTreeMap<BlobId, Identity>);

impl VisitedBlobs {
    /// Whether `blob` was met before as another one.
    fn differs(&mut self, blob: BlobId, identity: Identity) -> bool {
        *self.0.entry(blob).or_insert_with(|| identity.clone()) != identity
    }
}

/// Verify every slot file of every drive as it was written. What a drive shows instead is not looked at here; files that a
/// fault ever struck are left out, as the node may have mended, cut or sealed them after what it was shown.
pub(super) fn judge(drives: &Drives, struck: &BTreeSet<(DriveId, String)>) -> Vec<Violation> {
    let say = |text: String| Violation::new("slot-sound", text);
    let mut found = Vec::new();
    let mut met = VisitedBlobs::default();
    for (id, place) in drives.iter() {
        let disk = drives.durable(id);
        let label = drives.label(id);
        match files(disk.as_ref()) {
            Ok(slots) => {
                for at in slots {
                    if struck.contains(&(id, file_name(at))) {
                        continue;
                    }
                    // Damage that no rebuild can mend moves with its slot.
                    let inherits_damage = struck.iter().any(|(_, name)| *name == file_name(at));
                    let mut problems = judge_slot(disk.as_ref(), at, inherits_damage, &mut met).unwrap_or_else(|reason| vec![reason]);
                    // As the drive is now: what a loss of power would undo is done again by the next start.
                    if place.drive.gone().is_none() && !place.drive.has_failed() {
                        problems.extend(judge_dead(place.drive.inspect().as_ref(), at).unwrap_or_else(|reason| vec![reason]));
                    }
                    found.extend(problems.into_iter().map(|problem| say(format!("{label}: {}: {problem}", file_name(at)))));
                }
            }
            Err(error) => found.push(say(format!("{label}: {error}"))),
        }
    }
    found
}

/// What was deleted and still has its bytes.
fn judge_dead(disk: &dyn Disk, at: SlotAddress) -> Result<Vec<String>, String> {
    let file = match disk.open(&file_name(at), Open::Existing) {
        // It was removed, and its folder is not synced yet. The ledger judges whether it was needed.
        Err(disk::Error::NotFound { .. }) => return Ok(Vec::new()),
        opened => opened.map_err(|error| error.to_string())?,
    };
    let slot = SlotView::open(&*file).map_err(|error| error.to_string())??;
    let scan = scan(&*file, &slot).map_err(|error| error.to_string())?;
    // Nothing was written after these: their deletion may be under way.
    let under_way: BTreeSet<BlobId> =
        scan.records.iter().rev().take_while(|record| !record.dead.is_empty()).flat_map(|record| &record.dead).copied().collect();
    let is_dead = |blob: &BlobId| scan.dead.contains(blob) && !under_way.contains(blob);
    let mut found = Vec::new();
    for shard in scan.records.iter().filter_map(|record| record.shard.as_ref()).filter(|shard| is_dead(&shard.address.blob)) {
        let (from, to) = (shard.bytes.start.next_multiple_of(HOLE_BYTES), shard.bytes.end / HOLE_BYTES * HOLE_BYTES);
        if from >= to {
            continue;
        }
        let mut bytes = vec![0; usize::try_from(to - from).map_err(|error| error.to_string())?];
        file.read_at(from, &mut bytes).map_err(|error| error.to_string())?;
        if bytes.iter().any(|byte| *byte != 0) {
            found.push(format!("blob {} is deleted, and its bytes were not given back", shard.address.blob));
        }
    }
    Ok(found)
}

fn judge_slot(disk: &dyn Disk, at: SlotAddress, inherits_damage: bool, met: &mut VisitedBlobs) -> Result<Vec<String>, String> {
    let file = disk.open(&file_name(at), Open::Existing).map_err(|error| error.to_string())?;
    let slot = SlotView::open(&*file).map_err(|error| error.to_string())??;
    let mut found = Vec::new();
    if slot.at != at {
        found.push(format!("its header says that it is {}", slot.at));
    }
    if !slot.whole {
        found.push("a copy of its header is damaged".to_string());
    }
    let scan = scan(&*file, &slot).map_err(|error| error.to_string())?;
    // Beyond the horizon a write may be torn, if its process ended in the middle of it and nothing has opened the file since.
    let gaps = scan.gaps.iter().filter(|gap| gap.start < scan.horizon);
    found.extend(gaps.map(|gap| format!("bytes {} to {} are no record", gap.start, gap.end)));
    for shard in scan.living() {
        if shard.bytes.end <= scan.horizon
            && let Err(reason) = verified(&*file, shard)
            && !(inherits_damage && is_moved_remains(&*file, shard))
        {
            found.push(format!("blob {}: {reason}", shard.address.blob));
        }
        let header = &shard.header;
        let identity = Identity {
            home: header.home,
            volume: at.volume,
            bytes: header.blob_bytes,
            checksum: header.blob_checksum,
            shard_checksums: header.shard_checksums.clone(),
        };
        if met.differs(shard.address.blob, identity) {
            found.push(format!("blob {} was seen elsewhere as another one", shard.address.blob));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{BucketId, WriterId};
    use runtime::side::SimDrive;

    #[test]
    fn a_slot_whose_removal_is_under_way_keeps_no_deleted_bytes() {
        let at = drive::inspect::address_of("0000000000000004-00000000-02.slot").unwrap();
        assert_eq!(judge_dead(SimDrive::new("drive", 1 << 20).inspect().as_ref(), at), Ok(Vec::new()));
    }

    #[test]
    fn an_id_that_is_met_with_another_home_or_content_is_found() {
        let blob = BlobId { writer: WriterId(1), counter: 2 };
        let home = Home { bucket: BucketId(1), key_hash: 5 };
        let identity = Identity { home, volume: VolumeId(1), bytes: 9, checksum: 7, shard_checksums: vec![1, 2] };
        let mut met = VisitedBlobs::default();
        assert!(!met.differs(blob, identity.clone()));
        assert!(!met.differs(blob, identity.clone()));
        assert!(met.differs(blob, Identity { checksum: 8, ..identity.clone() }));
        assert!(met.differs(blob, Identity { home: Home { key_hash: 6, ..home }, ..identity }));
    }
}
