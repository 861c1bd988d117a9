use super::*;

#[test]
fn kinds_of_work_that_keep_failing_take_turns() {
    use WorkKind::{InPlace, LastCopies, Move};
    let mut healing = RebuildState::default();
    healing.damaged.insert(NodeId(1), vec![(DriveId(1), VolumeId(1), SlotIndex(0))]);
    let mut turns = |volume| {
        [1, 2, 3, 4].map(|attempt| {
            let first = healing.goes_first(volume);
            healing.note_failure(volume, attempt, false);
            first
        })
    };
    assert_eq!(turns(VolumeId(1)), [LastCopies, Move, InPlace, LastCopies]);
    assert_eq!(turns(VolumeId(2)), [LastCopies, Move, LastCopies, Move], "it has no damaged slot");
}

#[test]
fn a_target_that_refused_is_remembered_through_later_failures_until_the_backoff_ends() {
    let (volume, to) = (VolumeId(1), SlotPlace { node: NodeId(1), drive: DriveId(7) });
    let work = Work { volume, epoch: Epoch(2), attempt: 1, plan: Plan::Move { slot: SlotIndex(0), to, at_risk: false } };
    let mut healing = RebuildState { works: WorkList::new(&[work]), ..RebuildState::default() };
    healing.note_failure(volume, 1, true);
    healing.note_failure(volume, 2, false);
    assert_eq!([volume, VolumeId(2)].map(|volume| healing.refused_by(volume)), [Some(to.drive), None]);
    healing.try_again(volume);
    assert_eq!(healing.refused_by(volume), None);
}

#[test]
fn the_backoff_doubles_up_to_an_hour_and_a_full_table_forgets_only_those_that_have_ended() {
    let (mut healing, first) = (RebuildState::default(), VolumeId(1));
    for failures in 0..40 {
        let (before, pause) = (now(), Duration::from_secs((10 << failures).min(3600)));
        healing.note_failure(first, 0, false);
        assert!((before + pause..=now() + pause).contains(&healing.pauses[&first].until), "after {failures} failures");
    }
    let crowd = || (2..).map(VolumeId).take(REMEMBERED_MAX + 8);
    crowd().for_each(|volume| healing.note_failure(volume, 0, false));
    assert!(!crowd().any(|volume| healing.is_free(volume)));
    crowd().for_each(|volume| healing.pauses.get_mut(&volume).unwrap().until = now());
    healing.note_failure(VolumeId(0), 0, false);
    assert_eq!(Vec::from_iter(healing.pauses.into_keys()), [VolumeId(0), first]);
}

#[test]
fn a_full_table_of_blocked_volumes_still_updates_their_reasons() {
    let mut healing = RebuildState::default();
    (1..).take(REMEMBERED_MAX + 8).for_each(|id| healing.note_wait(VolumeId(id), "old"));
    healing.note_wait(VolumeId(1), "new");
    assert_eq!((healing.waits().len(), &*healing.waits()[0].1), (REMEMBERED_MAX, "new"));
}

fn work_onto(drive: u64, volume: u64) -> Work {
    let to = SlotPlace { node: NodeId(1), drive: DriveId(drive) };
    Work { volume: VolumeId(volume), epoch: Epoch(2), attempt: volume, plan: Plan::Move { slot: SlotIndex(0), to, at_risk: false } }
}

#[test]
fn every_drive_of_a_wide_node_takes_two_rebuilds() {
    let node = NodeId(1);
    let mut healing = RebuildState::default();
    healing.repairers.insert(node, RepairerReport { asked: now(), reading: Duration::ZERO, defers_deletions: false });
    for volume in 0..120 {
        let drive = volume % 60;
        assert!(healing.takes(node, DriveId(drive)), "volume {volume}");
        healing.works.insert(work_onto(drive, volume));
        assert_eq!(healing.takes(node, DriveId(drive)), volume < 60, "after volume {volume}");
    }
}

#[test]
fn a_node_is_told_of_urgent_works_first_and_of_one_for_each_drive_before_a_second() {
    let works = [(1, 1), (2, 2), (2, 3), (3, 4), (4, 5), (4, 6), (5, 7)].map(|(drive, volume)| work_onto(drive, volume));
    let mut healing = RebuildState { works: WorkList::new(&works), ..RebuildState::default() };
    // Volume 1 is not due, as in a drain, and volume 7 has last copies.
    for (volume, spare) in [(2, 1), (3, 1), (4, 1), (5, 1), (6, 0)] {
        healing.survey.queue(spare, VolumeId(volume));
    }
    let told = healing.works_in_order(NodeId(1), || [VolumeId(7)].into());
    assert_eq!(Vec::from_iter(told.iter().map(|work| work.volume.0)), [7, 6, 2, 4, 3, 5, 1]);
}
