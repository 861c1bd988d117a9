//! The damaged shard of a blob that is beyond repair, when its slot is rebuilt in place.

use super::memory_disk::{Draw, MemoryDisk};
use super::{RECORDS_START, blob, copy_header, unpaced};
use drive::{Drive, Refusal, SlotFile, file_name};
use protocol::layout::SlotAddress;
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{Epoch, Generation, Scheme, SlotIndex, VolumeId};
use runtime::process::block_on;
use std::collections::BTreeSet;
use std::sync::Arc;

const AT: SlotAddress = SlotAddress { volume: VolumeId(7), generation: Generation(0), slot: SlotIndex(0) };
const SCHEME: Scheme = Scheme::Replicas { n: 1 };

#[test]
fn remains_serve_the_same_blocks_and_count_as_damage_that_needs_no_rebuild() {
    block_on(async {
        let (disk, name, bytes) = (MemoryDisk::new(), file_name(AT), Draw(1).bytes(3 * SHARD_BLOCK_BYTES + 9));
        let drive = Arc::new(Drive::open(disk.disk()).unwrap());
        drive.create_slot(AT, Epoch(1), SCHEME).await.unwrap();
        drive.slot(AT).unwrap().append(blob(1), Epoch(1), copy_header(1, &bytes), bytes.clone().into()).await.unwrap();
        let within_block = |index: u64| RECORDS_START + index * SHARD_BLOCK_BYTES as u64 + 5000;
        disk.rot(&name, within_block(0));
        // The disk knows an open file by its first name.
        disk.unreadable(&format!("{name}.new"), within_block(2) / 512);

        let (mut filling, lost) = (drive.begin_filling(AT, Epoch(2), SCHEME).await.unwrap(), BTreeSet::from([blob(1), blob(2)]));
        filling.keep_remains(&lost, || async {}).await.unwrap();
        filling.finish(lost, unpaced).await.unwrap();
        disk.readable();

        let slot = drive.slot(AT).unwrap();
        let restarted = SlotFile::open(&disk.copy().after_power_cut(&mut Draw(1)).disk(), AT).unwrap();
        for (block, index) in bytes.chunks(SHARD_BLOCK_BYTES).zip(0..) {
            for read in [slot.read(blob(1), index, 1).await, restarted.read(blob(1), index, 1)] {
                match index {
                    0 | 2 => assert!(matches!(read, Err(Refusal::Corrupt { .. })), "block {index}"),
                    _ => assert!(read.unwrap().bytes == block, "block {index}"),
                }
            }
        }
        assert_eq!(slot.lacks(vec![blob(2), blob(3)]).await, Ok(vec![blob(3)]));
        assert_eq!((slot.digest().intact, drive.damaged_slots(8).await), (false, Vec::new()));
        slot.delete(vec![blob(1)]).await.unwrap();
        assert_eq!((slot.digest().intact, slot.next_beyond_repair(None)), (true, Some(blob(2))));
        slot.note_repairable(blob(2));
        assert_eq!(drive.damaged_slots(8).await, [AT]);
    });
}
