//! Bytes of the rows, commands and envelopes of a split. If a test here fails, the format changed.

use super::*;
use crate::format::command_versions::VERSION_5;
use crate::format::keys;
use crate::format::rows::{GarbageRow, decode};
use crate::machine::ownership::PruneStage;
use crate::machine::split::{Ownership, await_range};
use crate::tests::golden::hex;

fn row(machine: &Machine, key: &[u8]) -> String {
    hex(&machine.rows.rows().get(key).unwrap())
}

/// Without the spaces that separate its fields.
fn bytes(fields: &str) -> String {
    fields.replace(' ', "")
}

#[test]
fn the_rows_of_a_split() {
    let mut parent = Machine::open_at(VERSION_6);
    parent.put("z", record("e", inline("xyz"))).unwrap();
    let (child, hash) = parent.fork(2, Median::uncounted(at("m")));
    let hash_bytes = hex(&wire::encode(&hash)[1..]);
    assert_eq!(row(&parent, b"B"), bytes(&format!("01 0000 00 0000 01 0201010101 07016d {hash_bytes} 06 00 00 00 00")));
    assert_eq!(row(&parent, b"B\0"), bytes("01 07 0000 00 0000 00 00 00 00 00 0000 0000"));
    assert_eq!(row(&child, b"B"), bytes(&format!("01 0107016d00 00 0000 02 {hash_bytes} 06 00 00 00 00 01 01 00")));

    parent.step::<SplitOutcome>(SplitCommand::HandOver { child: GroupId(2), hash }).unwrap();
    assert_eq!(row(&parent, b"B"), bytes("01 000107016d 010201010101 0000 00 00 02 0100 01 01 00"));
    assert_eq!(row(&parent, b"B\0"), bytes("01 07 0103 00 0000 00 00 00 01 00 0000 0000"));
    parent.prune();
    assert_eq!(row(&parent, b"B"), bytes("01 000107016d 010201010101 000107016d 00 00 02 0100 00"));
}

#[test]
fn the_rows_of_an_abandoned_split_and_of_a_recovered_child() {
    let mut parent = Machine::open_at(VERSION_6);
    parent.put("z", record("e", inline("xyz"))).unwrap();
    let (mut child, hash) = parent.fork(2, Median::uncounted(at("m")));
    parent.step::<SplitOutcome>(SplitCommand::Abandon { child: GroupId(2) }).unwrap();
    assert_eq!(row(&parent, b"B"), bytes("01 0000 00 0000 00 00 02 0101 00"));

    let hash_bytes = hex(&wire::encode(&hash)[1..]);
    await_range(&mut child.rows.rows_mut()).unwrap();
    assert_eq!(row(&child, b"B"), bytes(&format!("01 0107016d00 00 0000 02 {hash_bytes} 06 01 01 00 00 01 01 00")));
}

#[test]
fn the_stages_of_pruning() {
    let stages = [PruneStage::Tasks, PruneStage::Events(vec![9]), PruneStage::Garbage(vec![9]), PruneStage::Keys, PruneStage::Buckets];
    assert_eq!(stages.map(|stage| hex(&wire::encode(&stage))), ["0100", "01010109", "01020109", "0103", "0104"]);
}

#[test]
fn the_commands_of_a_split() {
    let commands = [
        (freezing(2, Median::uncounted(at("m"))), "00 0201010101 07016d 0000 00 0000 00 00 00 00 00 0000 0000 00"),
        (SplitCommand::HandOver { child: GroupId(2), hash: 9 }, "01 02 09"),
        (SplitCommand::Abandon { child: GroupId(2) }, "02 02"),
        (SplitCommand::Activate { hash: 9 }, "03 09"),
        (SplitCommand::ActivateByTable, "04"),
        (SplitCommand::Bar, "05"),
        (SplitCommand::SetRange { recovery_number: 5, ownership: Ownership::WHOLE }, "06 05 0000 00"),
        (SplitCommand::Prune { range: Range::new(Some(at("m")), None) }, "07 0107016d 00"),
    ];
    for (command, fields) in commands {
        assert_eq!(hex(&wire::encode(&Command::Split(command))), bytes(&format!("01 25 {fields}")));
    }
}

#[test]
fn envelopes() {
    assert_eq!(hex(&envelope::wrap(&RequestHead { position: Some(at("m")) }, &[1, 9])), bytes("03 0107016d 0109"));
    let heads = [ReplyHead::Served(None), ReplyHead::Moved(Ownership::WHOLE), ReplyHead::Frozen, ReplyHead::Inactive, ReplyHead::Unpruned];
    assert_eq!(heads.map(|head| hex(&envelope::wrap(&head, &[]))), ["030000", "0301000000", "0302", "0303", "0304"]);
}

#[test]
fn a_partition_that_never_split_stores_nothing_new_but_the_keys_of_its_garbage() {
    let [before, after] = [VERSION_5, VERSION_6].map(|version| {
        let mut machine = Machine::open_at(version);
        machine.put("k", record("e", Body::Blobs(vec![blob(1, 9)]))).unwrap();
        machine.delete("k").unwrap();
        assert!(machine.family(keys::RANGE).is_empty());
        let key = machine.family(keys::GARBAGE).remove(0);
        (row(&machine, &key), decode::<GarbageRow>(&key, &machine.rows.rows().get(&key).unwrap()).unwrap())
    });
    assert_eq!(after, (bytes(&format!("02 01016b {}", &before.0[2..])), before.1));
}
