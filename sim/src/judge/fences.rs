//! Checks that a fence is durable before it is answered (I11), and that every intact list of a fenced volume has every referenced blob (I2,
//! I11). Lists are taken at the fence, so a missing blob became durable after it, or was never complete.

use super::acknowledged::MissingItem;
use super::drives::{self, Drives};
use super::ledger::Ledger;
use crate::violation::Violation;
use drive::file_name;
use drive::inspect::SlotView;
use protocol::layout::SlotAddress;
use protocol::{DriveId, Epoch, SlotIndex};
use repair::SealedVolume;
use runtime::disk::{Disk, Open};
use std::collections::BTreeSet;

/// At the moment of the answer: the header of each slot that was fenced, as a loss of power would leave it, says so.
pub(super) fn judge_headers(sealed: &SealedVolume, drives: &Drives) -> Vec<MissingItem> {
    let (volume, mut found) = (&sealed.volume, Vec::new());
    for ((index, place), list) in (0..).zip(&volume.slots).zip(&sealed.lists) {
        let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(index) };
        if list.is_ok()
            && let Err(reason) = header(drives.durable(place.drive).as_ref(), at, volume.epoch)
        {
            let (id, epoch, drive) = (volume.id, volume.epoch, drives.label(place.drive));
            let text = format!("I11: slot {index} of volume {id} on {drive} answered that it is fenced at epoch {epoch}, but {reason}");
            found.push(MissingItem::of(place.drive, "fence-durable", text));
        }
    }
    found
}

fn header(disk: &dyn Disk, at: SlotAddress, epoch: Epoch) -> Result<(), String> {
    let file = disk.open(&file_name(at), Open::Existing).map_err(|error| error.to_string())?;
    let slot = SlotView::open(&*file).map_err(|error| error.to_string())??;
    let fenced = slot.epoch > epoch || (slot.epoch == epoch && slot.sealed);
    fenced.ok_or_else(|| format!("its header is at epoch {}, sealed: {}", slot.epoch, slot.sealed))
}

/// What is wrong with `sealed`, the volumes that were sealed during the run. Lists of `touched` drives are left out:
/// faults took something from them, which need not have been noticed when they were listed.
pub(super) fn judge(sealed: &[SealedVolume], ledger: &Ledger, touched: &BTreeSet<DriveId>) -> Vec<Violation> {
    let mut found = Vec::new();
    for line in &ledger.0 {
        for (blob, written) in line.stripes.iter().map(|stripe| (stripe.blob, stripe.written)) {
            // What was written after a volume was reopened is in no list of before.
            let is_before = |sealed: &&SealedVolume| written.is_none_or(|written| written <= sealed.volume.epoch);
            for sealed in sealed.iter().filter(|sealed| sealed.volume.id == blob.volume).filter(is_before) {
                let lists = sealed.intact().filter(|(place, _)| !touched.contains(&place.drive));
                for (place, list) in lists {
                    if !list.shards.iter().any(|listed| listed.blob == blob.blob) {
                        let (volume, epoch) = (sealed.volume.id, sealed.volume.epoch);
                        let text = format!(
                            "I11: {} names blob {}, which {} did not list when volume {volume} was fenced at epoch {epoch}",
                            line.key,
                            blob.blob,
                            drives::name(place.drive)
                        );
                        found.push(Violation::new("fenced-list", text));
                    }
                }
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::super::ledger::{Line, Stripe};
    use super::super::shadow::Version;
    use super::*;
    use protocol::layout::ShardHeader;
    use protocol::{BlobId, BlobRef, BucketId, Epoch, Generation, Home, NodeId, SlotPlace, Volume, VolumeId, VolumeState, WriterId};
    use std::sync::Arc;

    fn list(blobs: &[BlobId]) -> storage::List {
        let header = ShardHeader {
            home: Home::of(BucketId(1), "k"),
            scheme: "rs(1,1)".parse().unwrap(),
            blob_bytes: 1,
            blob_checksum: 0,
            shard_checksums: vec![0, 0],
        };
        let shards = blobs.iter().map(|blob| storage::ListedShard { blob: *blob, header: header.clone() });
        storage::List { shards: shards.collect(), intact: true }
    }

    #[test]
    fn a_named_blob_that_an_intact_list_lacks_is_found() {
        let blob = BlobRef { volume: VolumeId(1), blob: BlobId { writer: WriterId(1), counter: 1 }, bytes: 1, checksum: 0 };
        let place = |drive| SlotPlace { node: NodeId(1), drive: DriveId(drive) };
        let volume = Arc::new(Volume {
            id: VolumeId(1),
            scheme: "rs(1,1)".parse().unwrap(),
            epoch: Epoch(2),
            generation: Generation(0),
            state: VolumeState::Sealed,
            slots: vec![place(1), place(2)],
            at_risk: false,
        });
        let sealed = |second| [SealedVolume { volume: volume.clone(), lists: vec![Ok(list(&[blob.blob])), Ok(second)] }];
        let ledger = Ledger(vec![Line {
            bucket: BucketId(1),
            key: "k".into(),
            version: Version { etag: String::new(), value: None, blobs: vec![blob] },
            stripes: vec![Stripe { blob, need: 1, shards: Vec::new(), written: Some(Epoch(1)) }],
            without_quorum: false,
            wrong: None,
        }]);
        assert_eq!(judge(&sealed(list(&[blob.blob])), &ledger, &BTreeSet::new()), Vec::new());
        assert_eq!(judge(&sealed(list(&[])), &ledger, &BTreeSet::new()).len(), 1);
        assert_eq!(judge(&sealed(list(&[])), &ledger, &BTreeSet::from([DriveId(2)])), Vec::new());
        let later = Ledger(
            ledger
                .0
                .iter()
                .cloned()
                .map(|mut line| {
                    line.stripes[0].written = Some(Epoch(3));
                    line
                })
                .collect(),
        );
        assert_eq!(judge(&sealed(list(&[])), &later, &BTreeSet::new()), Vec::new());
        let damaged = storage::List { intact: false, ..list(&[]) };
        assert_eq!(judge(&sealed(damaged), &ledger, &BTreeSet::new()), Vec::new());
    }
}
