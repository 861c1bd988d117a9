//! Recoveries and restores of partitions that have split, or may have.

use super::*;
use crate::format::command_versions::VERSION_5;
use crate::format::keys;
use crate::machine::split::Ownership;
use crate::machine::staging::{MaybeSplitPartition, PartitionAmendment, SurvivingRange};

fn above(key: &str) -> Ownership {
    Ownership::new(Range::new(Some(at(key)), None), None)
}

fn amend(machine: &mut Machine, amendment: PartitionAmendment) {
    amendment.apply(&mut machine.rows.rows_mut(), 5).unwrap();
}

/// What `commands` in the log of `machine` are judged to leave. It must be what they do leave.
fn surviving(machine: &Machine, commands: &[SplitCommand]) -> SurvivingRange {
    let encoded: Vec<_> = commands.iter().map(|command| wire::encode(&Command::Split(command.clone())).into()).collect();
    let judged = SurvivingRange::after(machine.rows.rows().get(&[keys::RANGE]).as_deref(), &encoded).unwrap();
    let mut applied = machine.clone();
    encoded.iter().for_each(|command| _ = Partition.apply(&mut applied.rows.rows_mut(), command));
    assert_eq!(SurvivingRange::after(applied.rows.rows().get(&[keys::RANGE]).as_deref(), &[]), Ok(judged.clone()));
    judged
}

#[test]
fn a_recovered_survivor_that_missed_the_whole_split_takes_no_write_before_its_range_is_set() {
    for (version, refusal) in [(VERSION_6, Some(ReplyHead::Inactive)), (VERSION_5, None)] {
        let mut survivor = Machine::open_at(version);
        MaybeSplitPartition.after_recovery(&mut survivor.rows.rows_mut());
        MaybeSplitPartition.note_recovery(&mut survivor.rows.rows_mut(), 5);
        assert_eq!(survivor.tell::<crate::AppliedWrite>(&putting(BUCKET, "z", inline("x"))).err(), refusal);
    }
}

#[test]
fn a_survivor_is_judged_with_the_commands_in_its_log() {
    let mut parent = Machine::open_at(VERSION_6);
    assert_eq!(surviving(&parent, &[]), SurvivingRange::WHOLE);
    let (child, hash) = parent.fork(2, Median::uncounted(at("m")));
    let (handing, lower) = (SplitCommand::HandOver { child: GroupId(2), hash }, Range::new(None, Some(at("m"))));
    assert_eq!(surviving(&parent, std::slice::from_ref(&handing)).complete, Range::WHOLE);
    assert_eq!(surviving(&parent, &[handing, SplitCommand::Prune { range: lower.clone() }]).complete, lower);

    let is_inactive = |commands: &[SplitCommand]| surviving(&child, commands).is_inactive;
    assert!(is_inactive(&[]) && is_inactive(&[SplitCommand::Activate { hash: !hash }]));
    assert!(is_inactive(&[SplitCommand::Bar, SplitCommand::Activate { hash }]));
    assert!(!is_inactive(&[SplitCommand::Activate { hash }]) && !is_inactive(&[SplitCommand::Bar, SplitCommand::ActivateByTable]));
}

#[test]
fn a_survivor_shows_whether_it_has_gone_on_after_a_freeze() {
    let mut parent = Machine::open_at(VERSION_6);
    let ownership = Ownership::new(Range::new(None, Some(at("m"))), Some(child(2)));
    assert_eq!(surviving(&parent, &[SplitCommand::SetRange { recovery_number: 0, ownership }]).last_child, GroupId(2));
    let (_, hash) = parent.fork(2, Median::uncounted(at("m")));
    assert_eq!(surviving(&parent, &[]).last_child, protocol::ROOT);
    for decision in [SplitCommand::HandOver { child: GroupId(2), hash }, SplitCommand::Abandon { child: GroupId(2) }] {
        assert_eq!(surviving(&parent, &[decision]).last_child, GroupId(2));
    }
}

#[test]
fn a_partition_that_is_restored_empty_is_no_source_for_its_descendants() {
    let (mut empty, owned) = (Machine::open_at(VERSION_6), Ownership::new(Range::new(None, Some(at("m"))), Some(child(2))));
    empty.all_rows().iter().for_each(|(key, _)| empty.rows.rows_mut().remove(key));
    amend(&mut empty, PartitionAmendment::Range(owned.clone()));
    assert_eq!(empty.state().complete, owned.range);
}

#[test]
fn a_restore_is_confirmed_although_the_inherited_mark_names_a_bucket_that_was_pruned() {
    let (mut rows, earlier) = (Machine::open_at(VERSION_6), BucketId(BUCKET.0 - 1));
    rows.apply::<()>(&Command::OpenBucket { bucket: earlier, attempt: 1, share: WHOLE }).unwrap();
    amend(&mut rows, PartitionAmendment::Finish { deleted: vec![earlier], backup_ms: None });
    amend(&mut rows, PartitionAmendment::Range(above("m")));
    rows.prune();
    let steps = [(); 2].map(|()| rows.tell::<bool>(&Command::ConfirmRestore { recovery_number: 5 }));
    assert_eq!(steps, [Ok(Ok(false)), Ok(Ok(true))]);
}
