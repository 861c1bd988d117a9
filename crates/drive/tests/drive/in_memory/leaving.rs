//! Stray slots that a drive removes, and slots that it should have but lacks.

use super::memory_disk::{Draw, MemoryDisk};
use super::{blob, unpaced};
use bytes::Bytes;
use drive::{Drive, Refusal, Slot, file_name};
use protocol::layout::SlotAddress;
use protocol::{Epoch, Generation, Scheme, SlotIndex, VolumeId};
use runtime::process::block_on;
use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::Arc;

const SCHEME: Scheme = Scheme::Replicas { n: 1 };

fn at(volume: u64) -> SlotAddress {
    SlotAddress { volume: VolumeId(volume), generation: Generation(0), slot: SlotIndex(0) }
}

async fn append(slot: &Arc<Slot>, counter: u64) {
    let bytes = Bytes::from(Draw(counter).bytes(1000));
    let header = super::copy_header(counter, &bytes);
    slot.append(blob(counter), Epoch(1), header, bytes).await.unwrap();
}

/// A new drive with a slot of each of these volumes, and what it lies on.
async fn with_slots(volumes: &[u64]) -> (MemoryDisk, Arc<Drive>) {
    let disk = MemoryDisk::new();
    let drive = Arc::new(Drive::open(disk.disk()).unwrap());
    for volume in volumes {
        drive.create_slot(at(*volume), Epoch(1), SCHEME).await.unwrap();
    }
    (disk, drive)
}

fn judged(drive: &Drive, volume: u64) -> Option<Arc<Slot>> {
    drive.read_slots().into_iter().find(|(known, _)| *known == at(volume)).unwrap().1
}

#[expect(clippy::disallowed_methods, reason = "a test deletes without a cluster to ask")]
fn token() -> protocol::DeletionToken {
    protocol::DeletionToken::unchecked()
}

#[test]
fn a_slot_that_was_removed_is_never_made_again_for_a_late_request() {
    block_on(async {
        let (disk, mut drive) = with_slots(&[3, 5]).await;
        drive.remove_slot(token(), at(3), judged(&drive, 3), VolumeId(4)).await.unwrap();
        for life in 1..=2 {
            if life == 2 {
                drive = Arc::new(Drive::open(disk.after_power_cut(&mut Draw(1)).disk()).unwrap());
            }
            assert!(matches!(drive.slot(at(3)), Err(Refusal::NotFound)), "life {life}");
            for volume in [3, 4] {
                let late = drive.create_slot(at(volume), Epoch(1), SCHEME).await;
                assert_matches!(late, Err(Refusal::Invalid { .. }), "{volume} in life {life}");
            }
            // What is there is confirmed, and what is new is made.
            drive.create_slot(at(5), Epoch(1), SCHEME).await.unwrap();
            drive.create_slot(at(6), Epoch(1), SCHEME).await.unwrap();
        }
        // Filled from others it may come back.
        let filling = drive.begin_filling(at(3), Epoch(7), SCHEME).await.unwrap();
        filling.finish(BTreeSet::new(), unpaced).await.unwrap();
        assert_eq!(drive.slot(at(3)).unwrap().fence_state(), (Epoch(7), true));
    });
}

#[test]
fn a_slot_that_was_made_anew_since_it_was_judged_stays() {
    block_on(async {
        let (_, drive) = with_slots(&[3]).await;
        let judged = judged(&drive, 3);
        let filling = drive.begin_filling(at(3), Epoch(2), SCHEME).await.unwrap();
        filling.finish(BTreeSet::new(), unpaced).await.unwrap();
        for judged in [judged, None] {
            assert!(matches!(drive.remove_slot(token(), at(3), judged, VolumeId(9)).await, Err(Refusal::Invalid { .. })));
        }
        assert_eq!(drive.slot(at(3)).unwrap().fence_state(), (Epoch(2), true));
        // Nor does one go whose volume may be in the midst of being built.
        let present = self::judged(&drive, 3);
        assert!(matches!(drive.remove_slot(token(), at(3), present, VolumeId(2)).await, Err(Refusal::Invalid { .. })));
    });
}

#[test]
fn where_the_note_of_removed_slots_is_damaged_nothing_up_to_the_newest_slot_is_made() {
    block_on(async {
        let (disk, drive) = with_slots(&[3, 5]).await;
        drive.remove_slot(token(), at(3), judged(&drive, 3), VolumeId(3)).await.unwrap();
        drop(drive);
        disk.rot("slots-removed", 0);
        let drive = Arc::new(Drive::open(disk.after_kill().disk()).unwrap());
        assert!(matches!(drive.create_slot(at(4), Epoch(1), SCHEME).await, Err(Refusal::Invalid { .. })));
        drive.create_slot(at(6), Epoch(1), SCHEME).await.unwrap();
    });
}

#[test]
fn a_slot_that_lacks_what_it_must_have_is_damaged_until_that_is_deleted() {
    block_on(async {
        let (_, drive) = with_slots(&[1]).await;
        let slot = drive.slot(at(1)).unwrap();
        append(&slot, 1).await;
        append(&slot, 2).await;
        let whole = slot.digest();
        assert!(whole.intact && whole.shards == 2);
        assert_eq!(slot.ids(Some(blob(1))).await.unwrap(), [blob(2)]);
        assert_eq!(slot.lacks((0..4).map(blob).collect()).await.unwrap(), [blob(0), blob(3)]);
        assert_eq!(slot.read(blob(3), 0, 1).await.unwrap_err(), Refusal::NotFound);
        slot.note_lacking(&[blob(3)]);
        assert!(!slot.digest().intact && slot.digest().hash == whole.hash);
        assert!(matches!(slot.read(blob(3), 0, 1).await, Err(Refusal::Corrupt { .. })), "an absence counts only in a whole slot");
        assert_eq!(drive.damaged_slots(9).await, [at(1)]);
        slot.delete(vec![blob(3)]).await.unwrap();
        assert_eq!(drive.damaged_slots(9).await, []);
        assert_eq!(slot.digest(), whole);
    });
}

#[test]
fn a_slot_whose_file_is_gone_is_damaged_and_what_was_set_aside_goes_when_asked() {
    block_on(async {
        let (disk, drive) = with_slots(&[1]).await;
        drive.note_absent(at(2));
        assert_eq!(drive.take_absent().into_iter().collect::<Vec<_>>(), [at(2)]);
        assert!(drive.take_absent().is_empty());
        drive.miss_slot(at(2));
        drive.miss_slot(at(1));
        assert_eq!(drive.damaged_slots(9).await, [at(2)], "the one that is there is whole");
        assert!(matches!(drive.slot(at(2)), Err(Refusal::Corrupt { .. })));
        let aside = format!("{}.damaged", file_name(at(1)));
        disk.set_content(&aside, vec![1, 2, 3]);
        drive.remove_set_aside(at(1)).await.unwrap();
        drive.remove_set_aside(at(1)).await.unwrap();
        assert!(!disk.disk().list("slots").unwrap().iter().any(|entry| aside.ends_with(&entry.name)));
        drive.remove_slot(token(), at(2), None, VolumeId(2)).await.unwrap();
        assert!(matches!(drive.slot(at(2)), Err(Refusal::NotFound)));
    });
}
