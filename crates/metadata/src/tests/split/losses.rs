//! The rows of lost objects and of their search, also across splits and restores.

use super::*;
use crate::format::command_versions::{VERSION_7, VERSION_8};
use crate::format::{keys, partition_messages};
use crate::machine::losses::LossCommand::{AdvanceSearch, BeginSearch, Clear, Explain, RequestSearch};
use crate::machine::losses::{self, LossCommand, LossPage};
use crate::machine::queued;
use crate::machine::short::{self, ShortCommand};
use crate::machine::staging::PartitionAmendment;
use crate::tests::golden::hex;
use crate::{PartitionCommand, PartitionQuery, PartitionReply, StoredPage, StoredPosition};

/// With an object of one blob under each key.
fn holding(keys: &[&str]) -> Machine {
    let mut machine = Machine::open_at(VERSION_7);
    for (key, counter) in keys.iter().zip(1..) {
        machine.put(key, record("e", Body::Blobs(vec![blob(counter, 10)]))).unwrap();
    }
    machine
}

impl Machine {
    fn send_loss(&mut self, command: LossCommand) -> Vec<u8> {
        let request = self.addressed(None, partition_messages::encode(&PartitionCommand::Loss(command)));
        Partition.apply(&mut self.rows.rows_mut(), &request)
    }

    fn change_losses(&mut self, command: LossCommand) -> bool {
        decoded::<PartitionReply>(&self.send_loss(command)).unwrap().unwrap() == PartitionReply::Changed(true)
    }

    fn losses(&self) -> LossPage {
        let request = self.addressed(None, partition_messages::encode(&PartitionQuery::Losses { from: Vec::new(), max: 9 }));
        let Ok(Ok(PartitionReply::Losses(page))) = decoded(&Partition.query(&self.rows.rows(), &request)) else { panic!("no page") };
        page
    }

    /// The key and the first lost part of each.
    fn lost(&self) -> Vec<String> {
        self.losses().entries.iter().map(|loss| format!("{}{}", loss.key, loss.at.part)).collect()
    }

    /// For each stored entry, the command that records its loss.
    fn proofs(&self) -> Vec<LossCommand> {
        let page: StoredPage = self.query(&Query::Stored { from: StoredPosition::default(), blobs_max: 99 });
        page.entries
            .into_iter()
            .map(|entry| LossCommand::Record { at: entry.at, blob: entry.blobs[0], drives: [DriveId(3)].into() })
            .collect()
    }

    fn lose_all(&mut self) {
        self.proofs().into_iter().for_each(|proof| _ = self.change_losses(proof));
    }

    fn begin_search(&mut self, cause: u64) {
        assert!(self.change_losses(BeginSearch { step: self.losses().step, cause }));
    }

    fn end_search(&mut self, is_partial: bool) {
        assert!(self.change_losses(AdvanceSearch { step: self.losses().step, next: None, is_partial }));
    }
}

#[test]
fn below_version_7_a_loss_gets_the_reply_of_an_older_release() {
    let mut machine = Machine::open_at(VERSION_6);
    assert_eq!(machine.send_loss(RequestSearch), Partition.apply(&mut machine.rows.rows_mut(), &[1, 127]));
    assert!(machine.family(keys::LOSS_SEARCH).is_empty());
}

#[test]
fn a_loss_is_recorded_only_while_its_blob_is_referenced() {
    let mut machine = holding(&["a", "b", "c"]);
    for (key, upload) in [("u", 1_u64), ("v", 2)] {
        machine.create_upload(key, upload.into()).unwrap();
        (1..=2)
            .for_each(|number| machine.put_part(key, upload.into(), part(number, 1, &[blob(10 * upload + u64::from(number), 9)])).unwrap());
    }
    let late = machine.proofs();
    machine.lose_all();
    assert_eq!(machine.lost(), ["a0", "b0", "c0", "u1", "v1"]);
    machine.delete("a").unwrap();
    machine.put("b", record("e", Body::Blobs(vec![blob(50, 10)]))).unwrap();
    machine.put_part("u", 1, part(1, 1, &[blob(51, 9)])).unwrap();
    machine.apply::<()>(&Command::AbortUpload { bucket: BUCKET, key: "v".into(), upload: UploadId(2) }).unwrap();
    assert!(!late.into_iter().any(|proof| machine.change_losses(proof)));
    assert!(machine.lost() == ["c0", "u2"] && !machine.losses().owes_search(0));
    machine.complete("u", 1, vec![named(2, 1)]).unwrap();
    assert!(machine.lost() == ["c0"] && machine.losses().owes_search(0));
}

#[test]
fn a_read_clears_no_loss_that_was_proved_again_since() {
    let mut machine = holding(&["a"]);
    let clearings = [(); 2].map(|()| {
        machine.lose_all();
        let loss = machine.losses().entries.remove(0);
        Clear { at: loss.at, proof: loss.proof }
    });
    assert_eq!(clearings.map(|clear| (machine.change_losses(clear), machine.losses().objects)), [(false, 1), (true, 0)]);
}

#[test]
fn only_a_whole_search_that_began_after_its_reason_settles_it() {
    let restore = |machine: &mut Machine| {
        PartitionAmendment::Finish { deleted: Vec::new(), backup_ms: None }.apply(&mut machine.rows.rows_mut(), 9).unwrap();
    };
    for case in 0..4 {
        let mut machine = holding(&["a"]);
        machine.lose_all();
        machine.begin_search(if case == 0 { 4 } else { 5 });
        let late = AdvanceSearch { step: machine.losses().step, next: None, is_partial: false };
        match case {
            1 => _ = machine.change_losses(RequestSearch),
            2 => restore(&mut machine),
            _ => {}
        }
        machine.end_search(case == 3);
        assert!(machine.losses().owes_search(5), "{case}");
        machine.begin_search(5);
        assert!(!machine.change_losses(late) && machine.losses().owes_search(5));
        machine.end_search(false);
        assert!(!machine.losses().owes_search(5) && machine.lost() == ["a0"]);
    }
}

#[test]
fn losses_beyond_the_limit_are_sought_again_when_half_are_gone() {
    let mut machine = holding(&["a", "b", "c"]);
    let state = |machine: &Machine| {
        let page = losses::page(&machine.rows.rows(), &[], 1, 2).unwrap();
        (page.objects, page.next.is_some(), page.has_overflowed, page.owes_search(0))
    };
    let search = |machine: &mut Machine| {
        machine.begin_search(0);
        machine.proofs().into_iter().for_each(|proof| _ = losses::apply(&mut machine.rows.rows_mut(), proof, 2).unwrap());
    };
    search(&mut machine);
    assert_eq!(state(&machine), (2, true, true, false));
    machine.delete("a").unwrap();
    assert_eq!(state(&machine), (1, false, true, true));
    search(&mut machine);
    machine.end_search(false);
    assert_eq!(state(&machine), (2, true, false, false));
}

#[test]
fn a_split_divides_the_losses_and_both_parts_go_on_searching() {
    let mut parent = holding(&["a", "m", "z"]);
    let late = parent.proofs();
    parent.begin_search(5);
    parent.lose_all();
    let mut frozen = parent.clone();
    frozen.fork(2, Median::uncounted(at("m")));
    assert_eq!(opened(&frozen.send_loss(RequestSearch)), Err(ReplyHead::Frozen));
    let child = parent.split_at("m");
    for (mut machine, own) in [(parent, &["a0", "m0"][..]), (child, &["z0"])] {
        assert!(!late.iter().any(|proof| machine.change_losses(proof.clone())));
        let before = machine.losses();
        assert!(machine.lost() == own && before.search_cursor(5).is_some());
        machine.prune();
        assert_eq!((machine.losses(), machine.family(keys::LOSSES).len()), (before, own.len()));
    }
}

#[test]
fn the_bytes_of_losses_stay_as_documented() {
    let same = |bytes: &[u8], fields: &str| assert_eq!(hex(bytes), fields.replace(' ', ""));
    let (mut machine, at) = (holding(&["a"]), || StoredPosition { row: vec![9], part: 2 });
    machine.begin_search(5);
    machine.lose_all();
    let key = b"O\0\0\0\0\0\0\0\x07a\0\0\xff\xff\xff\xff\xff\xff\xff\xfeo";
    same(&machine.rows.rows().get(key).unwrap(), "01 01 0100 0103");
    same(&machine.rows.rows().get(b"S").unwrap(), "01 01 05 00 010000 00 00 01");
    same(&machine.send_loss(RequestSearch), "01 01 00 0101");
    let reference = hex(&wire::encode(&blob(1, 10))[1..]);
    let commands = [
        (LossCommand::Record { at: at(), blob: blob(1, 10), drives: [DriveId(3)].into() }, &*format!("00 010902 {reference} 0103")),
        (Clear { at: at(), proof: 6 }, "01 010902 06"),
        (RequestSearch, "02"),
        (BeginSearch { step: 6, cause: 5 }, "03 06 05"),
        (AdvanceSearch { step: 6, next: Some(at()), is_partial: true }, "04 06 01010902 01"),
    ];
    for (command, fields) in commands {
        same(&partition_messages::encode(&PartitionCommand::Loss(command)), &format!("04 00 {fields}"));
    }
    same(&partition_messages::encode(&PartitionQuery::Losses { from: vec![9], max: 2 }), "04 00 0109 02");
    let entry = "14 6f0000000000000007610000fffffffffffffffe 00 07 0161 0103 01";
    same(&wire::encode(&PartitionReply::Losses(machine.losses())), &format!("01 02 01 00 01 {entry} 00 01 05 010000 01"));
}

#[test]
fn an_explanation_lasts_until_no_loss_is_known_or_sought() {
    let LossCommand::Record { at, .. } = holding(&["a"]).proofs().remove(0) else { panic!("no proof") };
    let is_open = |machine: &Machine, cause| losses::are_unexplained(&machine.rows.rows(), &at, cause).unwrap();
    for reason in ["none", "upgrade", "lost drive", "rot"] {
        let mut machine = holding(&["a"]);
        let cause = u64::from(reason == "lost drive");
        if reason == "upgrade" {
            machine.lose_all();
        }
        machine.rows.set_version(VERSION_8);
        machine.change_losses(if reason == "rot" { Explain { requests_search: true } } else { RequestSearch });
        assert_eq!(is_open(&machine, cause), reason == "none", "{reason}");
        machine.begin_search(cause);
        machine.lose_all();
        machine.end_search(false);
        assert_eq!(is_open(&machine, cause), reason == "none", "{reason}");
        assert_eq!(machine.rows.rows().get(b"S\x01").as_deref(), (reason == "none").then_some(&[1][..]));
        // The old loss explains no new one, and stays explained itself.
        machine.put("b", record("e", Body::Blobs(vec![blob(50, 10)]))).unwrap();
        let LossCommand::Record { at: new, .. } = machine.proofs().remove(1) else { panic!("no proof") };
        machine.change_losses(RequestSearch);
        machine.begin_search(cause);
        assert!(losses::are_unexplained(&machine.rows.rows(), &new, cause).unwrap(), "{reason}");
        assert_eq!(is_open(&machine, cause), reason == "none", "{reason}");
        assert_eq!(machine.rows.rows().get(b"S\x02").as_deref(), Some(&[1][..]));
        machine.end_search(false);
        machine.delete("a").unwrap();
        assert!(is_open(&machine, cause), "{reason}");
    }
}

#[test]
fn a_short_row_lists_only_referenced_blobs_and_a_search_stands_in_for_those_without_room() {
    let mut machine = holding(&["a", "b"]);
    for proof in machine.proofs() {
        let LossCommand::Record { at, blob, .. } = proof else { panic!("no proof") };
        short::apply(&mut machine.rows.rows_mut(), ShortCommand::Record { at, blobs: [blob.blob].into() }, 1).unwrap();
    }
    let page = |machine: &Machine| short::page(&machine.rows.rows(), &[]).unwrap();
    assert!(page(&machine).rows == 1 && page(&machine).entries[0].0.key == "a" && machine.losses().owes_search(0));
    let key = b"H\0\0\0\0\0\0\0\x07a\0\0\xff\xff\xff\xff\xff\xff\xff\xfeo\0\0";
    assert_eq!(machine.rows.rows().get(key).unwrap(), wire::encode(&vec![blob(1, 10).blob]));
    machine.delete("a").unwrap();
    let clear = ShortCommand::Clear { at: page(&machine).outdated.remove(0), blobs: [].into() };
    short::apply(&mut machine.rows.rows_mut(), clear, 1).unwrap();
    assert_eq!(page(&machine).rows, 0);
}

#[test]
fn the_whole_garbage_queue_is_listed_page_by_page() {
    let mut machine = holding(&["a", "kept"]);
    machine.create_upload("u", 1).unwrap();
    (1..=2).for_each(|number| machine.put_part("u", 1, part(number, 1, &[blob(10 + u64::from(number), 9)])).unwrap());
    machine.apply::<()>(&Command::AbortUpload { bucket: BUCKET, key: "u".into(), upload: UploadId(1) }).unwrap();
    machine.delete("a").unwrap();
    let page = |from| queued::page(&machine.rows.rows(), from, 1).unwrap();
    let pages = std::iter::successors(Some(page(StoredPosition::default())), |last| last.next.clone().map(page));
    assert_eq!(Vec::from_iter(pages.flat_map(|page| page.blobs).map(|(_, queued)| queued.blob.counter)), [11, 12, 1]);
}

#[test]
fn the_bytes_of_explanations_and_short_commands_stay_as_documented() {
    let at = || StoredPosition { row: vec![9], part: 2 };
    for (command, bytes) in [
        (PartitionCommand::Loss(Explain { requests_search: true }), "04000501"),
        (PartitionCommand::Short(ShortCommand::Record { at: at(), blobs: [].into() }), "04020001090200"),
        (PartitionCommand::Short(ShortCommand::Clear { at: at(), blobs: [].into() }), "04020101090200"),
    ] {
        assert_eq!(hex(&partition_messages::encode(&command)), bytes);
        assert_eq!(command.version(), VERSION_8);
    }
}
