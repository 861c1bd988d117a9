//! The voters of each group, and the replacement in progress.
//!
//! A group decides its own membership. These rows record what was requested, so that the next root leader requests exactly the same. They
//! also record the outcome, for finding groups and choosing drives.
//!
//! Always holds:
//!
//! - A group has one replacement at a time, under an attempt that is never reused. Only that attempt can finish or abandon it.
//! - A replica id is never reused, even if its replica never joined.
//! - No two replicas of a group share a drive, unless one replaces the other. A lost drive gets none.

use super::{Counters, Verdict, decode_row, drives, map, numbered, rule_levels, tables};
use crate::commands::{Reply, VERSION_6};
use crate::rows::{Group, Replacement};
use crate::{Bootstrap, Error, MapDrive, place_replicas};
use consensus::members::ID_STEP_MAX;
use consensus::{GroupSpec, Members, ReplicaPlace, Rows, RowsMut};
use protocol::{DriveId, DriveState, GroupId, NodeId, ROOT, ReplicaId, wire};

const PREFIX: &[u8] = b"group/";
const PREFIX_END: &[u8] = b"group0";

/// Replica ids that each group skips when the root group is recovered. A group refuses ids more than [`ID_STEP_MAX`] beyond its last one.
const SKIPPED_IDS: u64 = 1 << 16;

/// Most groups in one answer.
pub const PAGE_MAX: u32 = 256;

/// Store all groups with their bootstrap voters.
pub(super) fn found(rows: &mut RowsMut<'_>, bootstrap: &Bootstrap) {
    let mut groups = vec![ROOT];
    groups.extend(bootstrap.partitions.without_children());
    for spec in place_replicas(&bootstrap.map, &groups) {
        store(rows, &Group::founded(spec));
    }
}

/// Store the row of a child with first voters on `drives`, and return them. They begin as learners of `parent`, so they take its next ids.
pub(super) fn found_child(rows: &mut RowsMut<'_>, parent: GroupId, child: GroupId, drives: &[DriveId]) -> Result<Vec<ReplicaPlace>, Error> {
    let mut parent = find(rows, parent)?;
    if parent.replacing.is_some() || parent.doubtful || parent.is_short() || drives.len() != usize::from(parent.wanted) {
        return Err(Error::Refused(format!("the voters of group {} are changing", parent.group)));
    }
    let mut row = Group { wanted: parent.wanted, ..Group::founded(GroupSpec { group: child, voters: Vec::new() }) };
    for &drive in drives {
        let known = drives::known(rows, drive, MapDrive::takes_replicas);
        let (node, _) = known.ok_or_else(|| Error::Refused(format!("drive {drive} is not known")))?;
        check(rows, &row, None, node, drive).map_err(Error::Refused)?;
        parent.last.0 += 1;
        row.voters.push(ReplicaPlace { replica: parent.last, node, drive });
    }
    row.last = parent.last;
    store(rows, &parent);
    store(rows, &row);
    Ok(row.voters)
}

/// Give a child that has no row a doubtful one. Lost commands may have used replica ids and exchanged its first voters.
pub(super) fn recall(rows: &mut RowsMut<'_>, spec: GroupSpec) {
    if let (Err(_), Ok(root)) = (find(rows, spec.group), find(rows, ROOT)) {
        let row = Group::founded(spec);
        store(rows, &Group { last: ReplicaId(row.last.0.saturating_add(SKIPPED_IDS)), wanted: root.wanted, doubtful: true, ..row });
    }
}

/// Remove the row of an abandoned child.
pub(super) fn forget(rows: &mut RowsMut<'_>, child: GroupId) {
    rows.remove(&numbered(PREFIX, child.0));
}

/// Begin to replace the voter `leaves` with a new replica on `drive`, or to add a voter to a group that is short of one. Idempotent.
pub(super) fn begin_replace(
    rows: &mut RowsMut<'_>,
    counters: &mut Counters,
    group: GroupId,
    leaves: Option<ReplicaId>,
    node: NodeId,
    drive: DriveId,
) -> Result<Verdict, Error> {
    let mut row = find(rows, group)?;
    if let Some(replacing) = row.replacing {
        let same = replacing.leaves == leaves && (replacing.enters.node, replacing.enters.drive) == (node, drive);
        let other = || Error::Refused(format!("replica {} of group {group} is about to enter already", replacing.enters.replica));
        return if same { Ok(Verdict::Unchanged(Reply::Group(row))) } else { Err(other()) };
    }
    match leaves {
        Some(leaves) if row.voters.iter().all(|voter| voter.replica != leaves) => {
            return Err(Error::Refused(format!("replica {leaves} is no voter of group {group}")));
        }
        None if !row.is_short() => return Err(Error::Refused(format!("group {group} has {} voters already", row.voters.len()))),
        _ => {}
    }
    check(rows, &row, leaves, node, drive).map_err(Error::Refused)?;
    counters.attempt += 1;
    row.last = ReplicaId(row.last.0 + 1);
    let enters = ReplicaPlace { replica: row.last, node, drive };
    row.replacing = Some(Replacement { attempt: counters.attempt, leaves, enters });
    store(rows, &row);
    Ok(Verdict::Changed(Reply::Group(row)))
}

/// Begin to dismiss the voter `leaves` of a group that has too many. The next replica id is the ticket of that change. Idempotent.
pub(super) fn begin_dismiss(rows: &mut RowsMut<'_>, counters: &mut Counters, group: GroupId, leaves: ReplicaId) -> Result<Verdict, Error> {
    let mut row = find(rows, group)?;
    if row.replacing.is_some_and(|replacing| replacing.is_dismissal() && replacing.leaves == Some(leaves)) {
        return Ok(Verdict::Unchanged(Reply::Group(row)));
    }
    let may_shrink =
        row.is_oversized() && row.replacing.is_none() && !row.doubtful && tables::standing(rows).level >= rule_levels::VOTER_RESIZING;
    let Some(enters) = row.voters.iter().copied().find(|voter| may_shrink && voter.replica == leaves) else {
        return Err(Error::Refused(format!("group {group} cannot do without replica {leaves} now")));
    };
    counters.attempt += 1;
    row.last = ReplicaId(row.last.0 + 1);
    row.replacing = Some(Replacement { attempt: counters.attempt, leaves: Some(leaves), enters });
    store(rows, &row);
    Ok(Verdict::Changed(Reply::Group(row)))
}

/// The group itself has made the exchange.
pub(super) fn finish_replace(rows: &mut RowsMut<'_>, group: GroupId, attempt: u64) -> Result<Verdict, Error> {
    end_replace(rows, group, attempt, |row, replacing| match replacing.leaves {
        None => row.voters.push(replacing.enters),
        Some(leaves) if replacing.is_dismissal() => row.voters.retain(|voter| voter.replica != leaves),
        Some(leaves) => row.voters.iter_mut().filter(|voter| voter.replica == leaves).for_each(|voter| *voter = replacing.enters),
    })
}

/// The group itself will never make the exchange: it has refused the replica that was to enter, for good.
pub(super) fn abandon_replace(rows: &mut RowsMut<'_>, group: GroupId, attempt: u64) -> Result<Verdict, Error> {
    end_replace(rows, group, attempt, |_, _| {})
}

fn end_replace(rows: &mut RowsMut<'_>, group: GroupId, attempt: u64, end: impl FnOnce(&mut Group, Replacement)) -> Result<Verdict, Error> {
    let mut row = find(rows, group)?;
    match row.replacing {
        Some(replacing) if replacing.attempt == attempt => {
            end(&mut row, replacing);
            row.replacing = None;
            row.ended = attempt;
            store(rows, &row);
            Ok(Verdict::Changed(Reply::Group(row)))
        }
        _ if row.ended == attempt && attempt > 0 => Ok(Verdict::Unchanged(Reply::Group(row))),
        _ => Err(Error::StaleAttempt),
    }
}

/// Record the members of a group that was recovered or whose row is doubtful. After a recovery, its earlier voters and any entering replica
/// become former replicas.
pub(super) fn note_members(rows: &mut RowsMut<'_>, members: &Members) -> Result<Verdict, Error> {
    let mut row = find(rows, members.group)?;
    let anew = members.recovery_number() > row.era;
    let cleared = row.doubtful && members.recovery_number() == row.era;
    if !(anew || cleared) {
        return Ok(Verdict::Unchanged(Reply::Group(row)));
    }
    if !members.is_sound() {
        return Err(Error::Refused(format!("this cannot be a configuration of group {}", members.group)));
    }
    if anew {
        if let Some(Replacement { attempt, enters, .. }) = row.replacing.take() {
            row.ended = attempt;
            row.former.push(enters);
        }
        row.former.append(&mut row.voters);
    } else if let Some(Replacement { attempt, enters, leaves }) = row.replacing
        && (members.is_gone(enters.replica) || members.is_voter(enters.replica) && leaves.is_none_or(|leaves| members.is_gone(leaves)))
    {
        // It came to its end, one way or the other.
        row.ended = attempt;
        row.replacing = None;
    }
    row.former.retain(|place| members.place(place.replica).is_none());
    row.voters.clone_from(&members.voters);
    // Skipping ids must not take them beyond what the group accepts.
    row.last = row.last.clamp(members.last, ReplicaId(members.last.0 + ID_STEP_MAX / 2));
    // One node's report may be outdated: the group itself is asked next.
    (row.era, row.doubtful) = (members.recovery_number(), anew);
    store(rows, &row);
    Ok(Verdict::Changed(Reply::Group(row)))
}

/// A former replica was notified of the group recovery.
pub(super) fn former_told(rows: &mut RowsMut<'_>, group: GroupId, replica: ReplicaId) -> Result<Verdict, Error> {
    let mut row = find(rows, group)?;
    let Some(at) = row.former.iter().position(|place| place.replica == replica) else { return Ok(Verdict::Unchanged(Reply::Group(row))) };
    row.former.remove(at);
    store(rows, &row);
    Ok(Verdict::Changed(Reply::Group(row)))
}

/// The root group was recovered. Lost commands may have used replica ids and exchanged voters.
pub(super) fn doubt(rows: &mut RowsMut<'_>) {
    for mut row in all(rows) {
        row.last.0 += SKIPPED_IDS;
        row.doubtful = true;
        store(rows, &row);
    }
}

/// Every group is to have at least so many voters.
pub(super) fn want(rows: &mut RowsMut<'_>, wanted: u8) {
    all(rows).into_iter().filter(|row| row.wanted < wanted).for_each(|row| store(rows, &Group { wanted, ..row }));
}

/// Every group is to have so many voters, also if that is fewer than before.
pub(super) fn want_exactly(rows: &mut RowsMut<'_>, wanted: u8) {
    all(rows).into_iter().filter(|row| row.wanted != wanted).for_each(|row| store(rows, &Group { wanted, ..row }));
}

pub(super) fn all(rows: &RowsMut<'_>) -> Vec<Group> {
    let mut groups = Vec::new();
    rows.scan(PREFIX, PREFIX_END, &mut |_, value| {
        groups.push(wire::decode::<Group>(value).expect("rows of the root group are written by this state machine"));
        true
    });
    groups
}

/// Groups with ids from `from` on, at most `max` and [`PAGE_MAX`]. Future ones are left out: they cannot be asked or repaired yet.
pub(super) fn query_page(rows: &Rows<'_>, from: GroupId, max: u32, is_future: impl Fn(GroupId) -> bool) -> Reply {
    let mut groups = Vec::new();
    let max = max.min(PAGE_MAX) as usize;
    rows.scan(&numbered(PREFIX, from.0), PREFIX_END, &mut |_, value| {
        let row = wire::decode::<Group>(value).expect("rows of the root group are written by this state machine");
        groups.extend(Some(row).filter(|row| !is_future(row.group)));
        groups.len() < max
    });
    Reply::Groups(groups)
}

/// The leader chose from its soft state. Check the choice against the rows.
fn check(rows: &RowsMut<'_>, row: &Group, leaves: Option<ReplicaId>, node: NodeId, drive: DriveId) -> Result<(), String> {
    map::check_founded(rows).map_err(|error| error.to_string())?;
    let Some((on, known)) = drives::known(rows, drive, MapDrive::takes_replicas) else { return Err(format!("drive {drive} is not known")) };
    if on != node {
        return Err(format!("drive {drive} is on node {on}, not {node}"));
    }
    if known.state != DriveState::In || drives::is_lost(rows, drive) {
        return Err(format!("drive {drive} ({}) is out or lost", known.label));
    }
    let is_in_place = rows.version() >= VERSION_6 && row.voters.iter().any(|voter| Some(voter.replica) == leaves && voter.drive == drive);
    if !is_in_place && row.drives().any(|other| other == drive) {
        return Err(format!("group {} has a replica on drive {drive} ({}) already", row.group, known.label));
    }
    Ok(())
}

pub(crate) fn find(rows: &RowsMut<'_>, group: GroupId) -> Result<Group, Error> {
    decode_row(rows.get(&numbered(PREFIX, group.0))).ok_or_else(|| Error::Refused(format!("group {group} is not known")))
}

fn store(rows: &mut RowsMut<'_>, group: &Group) {
    rows.put(&numbered(PREFIX, group.group.0), &wire::encode(group));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{Command, Query};
    use crate::root::testing::Model;
    use consensus::{Change, StateMachine};

    fn groups(model: &Model) -> Vec<Group> {
        match model.query(Query::Groups { from: ROOT, max: PAGE_MAX }).result {
            Ok(Reply::Groups(groups)) => groups,
            other => panic!("{other:?}"),
        }
    }

    fn group_of(result: Result<Reply, Error>) -> Group {
        match result {
            Ok(Reply::Group(group)) => group,
            other => panic!("{other:?}"),
        }
    }

    /// A drive on which group 1 has no replica, and its node.
    fn free(model: &Model, row: &Group) -> (NodeId, DriveId) {
        let Ok(Reply::Bootstrap(Some(bootstrap))) = model.query(Query::Bootstrap).result else { panic!("not founded") };
        let all = bootstrap.map.nodes.iter().flat_map(|node| node.drives.iter().map(|drive| (node.id, drive.id)));
        let mut free = all.filter(|(_, drive)| row.drives().all(|used| used != *drive));
        free.next_back().unwrap()
    }

    #[test]
    fn all_groups_begin_with_the_voters_that_every_node_computes() {
        let model = Model::founded(3, 2, 2);
        let groups = groups(&model);
        assert_eq!(groups.len(), 9);
        let ids: Vec<GroupId> = groups.iter().map(|row| row.group).collect();
        let Ok(Reply::Bootstrap(Some(bootstrap))) = model.query(Query::Bootstrap).result else { panic!("not founded") };
        let computed = place_replicas(&bootstrap.map, &ids);
        assert!(groups.iter().zip(computed).all(|(row, spec)| row.voters == spec.voters && row.replacing.is_none()));
    }

    #[test]
    fn a_replacement_is_begun_once_finished_once_and_stale_attempts_change_nothing() {
        let mut model = Model::founded(3, 2, 2);
        let before = groups(&model)[1].clone();
        let (group, leaves) = (before.group, before.voters[2].replica);
        let (node, drive) = free(&model, &before);
        let begin = Command::BeginReplace { group, leaves: Some(leaves), node, drive };
        let begun = group_of(model.apply(begin.clone()).result);
        let replacing = begun.replacing.unwrap();
        assert_eq!((replacing.enters.replica.0, replacing.leaves), (before.last.0 + 1, Some(leaves)));
        assert_eq!(group_of(model.apply(begin).result), begun, "the same again is what was begun");
        let other = Command::BeginReplace { group, leaves: Some(before.voters[0].replica), node, drive };
        assert!(matches!(model.apply(other).result, Err(Error::Refused(_))), "one at a time");
        let attempt = replacing.attempt;
        let stale = model.apply(Command::FinishReplace { group, attempt: attempt + 1 });
        assert_eq!(stale.result, Err(Error::StaleAttempt));
        let finished = group_of(model.apply(Command::FinishReplace { group, attempt }).result);
        assert_eq!(finished.voters[2], replacing.enters);
        assert_eq!(finished.voters.len(), before.voters.len());
        let revision = model.query(Query::LostDrives).revision;
        assert_eq!(group_of(model.apply(Command::FinishReplace { group, attempt }).result), finished);
        assert_eq!(group_of(model.apply(Command::AbandonReplace { group, attempt }).result), finished, "a late one undoes nothing");
        assert_eq!(model.query(Query::LostDrives).revision, revision);
    }

    #[test]
    fn an_abandoned_replacement_burns_its_replica_id() {
        let mut model = Model::founded(3, 2, 2);
        let before = groups(&model)[1].clone();
        let (group, leaves) = (before.group, before.voters[0].replica);
        let (node, drive) = free(&model, &before);
        let begin = Command::BeginReplace { group, leaves: Some(leaves), node, drive };
        let first = group_of(model.apply(begin.clone()).result).replacing.unwrap();
        let abandoned = group_of(model.apply(Command::AbandonReplace { group, attempt: first.attempt }).result);
        assert_eq!((&abandoned.voters, abandoned.replacing), (&before.voters, None));
        let second = group_of(model.apply(begin).result).replacing.unwrap();
        assert!(second.enters.replica > first.enters.replica && second.attempt > first.attempt);
        let late = model.apply(Command::FinishReplace { group, attempt: first.attempt });
        assert_eq!(group_of(late.result).voters, before.voters, "a late finish of what was abandoned exchanges nobody");
    }

    #[test]
    fn a_lost_drive_and_one_that_is_in_use_are_given_no_replica() {
        let mut model = Model::founded(3, 2, 2);
        let row = groups(&model)[1].clone();
        let (node, drive) = free(&model, &row);
        model.apply(Command::LoseDrive { drive }).result.unwrap();
        let once = model.query(Query::LostDrives);
        assert_eq!(once.result, Ok(Reply::Drives(vec![drive])));
        model.apply(Command::LoseDrive { drive }).result.unwrap();
        assert_eq!(model.query(Query::LostDrives), once, "said twice, it is lost once");
        assert!(model.apply(Command::LoseDrive { drive: DriveId(99) }).result.is_err());
        let leaves = row.voters[0].replica;
        let begin = |node, drive| Command::BeginReplace { group: row.group, leaves: Some(leaves), node, drive };
        let used = row.voters[1];
        for (node, drive) in [(node, drive), (used.node, used.drive), (NodeId(99), drive), (node, DriveId(99))] {
            assert!(matches!(model.apply(begin(node, drive)).result, Err(Error::Refused(_))), "{node} {drive}");
        }
    }

    #[test]
    fn a_group_that_was_founded_anew_has_its_voters_and_room_for_others_and_is_noted_once() {
        let mut model = Model::founded(3, 2, 2);
        let before = groups(&model)[1].clone();
        let (group, leaves) = (before.group, before.voters[2].replica);
        let (node, drive) = free(&model, &before);
        let begin = |leaves, (node, drive)| Command::BeginReplace { group, leaves, node, drive };
        assert!(model.apply(begin(None, (node, drive))).result.is_err(), "it has all its voters");
        let begun = group_of(model.apply(begin(Some(leaves), (node, drive))).result).replacing.unwrap();
        let known = Members::founding(&GroupSpec { group, voters: before.voters.clone() });
        let survivor = before.voters[1];
        let members = known.recovered(survivor.node, survivor.drive, 1, 5).unwrap();
        assert!(model.apply(Command::NoteMembers { members: Members { voters: Vec::new(), ..members.clone() } }).result.is_err());
        assert_eq!(group_of(model.apply(Command::NoteMembers { members: known.clone() }).result).era, 0, "it is what it was");
        let noted = group_of(model.apply(Command::NoteMembers { members: members.clone() }).result);
        assert_eq!((noted.era, &noted.voters, noted.last), (1, &members.voters, members.last));
        assert_eq!(noted.former.len(), 6, "all of before, and who was about to enter");
        assert!(noted.is_short() && noted.replacing.is_none() && noted.doubtful, "one node said so");
        let noted = group_of(model.apply(Command::NoteMembers { members: members.clone() }).result);
        assert!(!noted.doubtful, "the group said so");
        let revision = model.query(Query::LostDrives).revision;
        assert_eq!(group_of(model.apply(Command::NoteMembers { members }).result), noted);
        assert_eq!(model.query(Query::LostDrives).revision, revision, "said twice, it is noted once");
        assert_eq!(
            group_of(model.apply(Command::FinishReplace { group, attempt: begun.attempt }).result),
            noted,
            "a late one does nothing"
        );
        // Another voter enters beside it.
        let place = free(&model, &noted);
        let entering = group_of(model.apply(begin(None, place)).result).replacing.unwrap();
        assert_eq!((entering.leaves, entering.enters.replica.0), (None, noted.last.0 + 1));
        let finished = group_of(model.apply(Command::FinishReplace { group, attempt: entering.attempt }).result);
        assert_eq!(finished.voters, [noted.voters[0], entering.enters]);
        // The replica that returned was notified.
        let told = Command::FormerTold { group, replica: leaves };
        let left = group_of(model.apply(told.clone()).result);
        assert_eq!(left.former.len(), 5);
        assert_eq!(group_of(model.apply(told).result), left);
        // An operator who did not know that recovered it again from another survivor. The later recovery wins, whichever is reported first.
        let other = before.voters[0];
        let later = known.recovered(other.node, other.drive, 9, 600).unwrap();
        let noted = group_of(model.apply(Command::NoteMembers { members: later.clone() }).result);
        assert_eq!((noted.era, &noted.voters), (9, &later.voters));
        assert!(noted.former.contains(&finished.voters[0]) && noted.former.contains(&entering.enters));
    }

    #[test]
    fn a_doubtful_row_becomes_what_the_group_says_and_an_exchange_that_nobody_remembers_is_in_it() {
        let mut model = Model::founded(3, 2, 2);
        let before = groups(&model)[1].clone();
        let (group, leaves) = (before.group, before.voters[2].replica);
        let (node, drive) = free(&model, &before);
        let mut members = Members::founding(&GroupSpec { group, voters: before.voters.clone() });
        let enters = ReplicaPlace { replica: ReplicaId(before.last.0 + 3), node, drive };
        for step in [Change::AddLearner(enters), Change::Exchange { enters: enters.replica, leaves }, Change::Leave, Change::Release] {
            members.take(step).unwrap();
        }
        let note = Command::NoteMembers { members: members.clone() };
        assert_eq!(group_of(model.apply(note.clone()).result), before, "what is not doubtful is not overruled");
        crate::root::Root.after_recovery(&mut model.0.rows_mut());
        assert!(groups(&model).iter().all(|row| row.doubtful));
        let noted = group_of(model.apply(note).result);
        assert_eq!((&noted.voters, noted.doubtful, noted.era), (&members.voters, false, 0));
        assert!(noted.former.is_empty() && noted.last > members.last);
    }

    #[test]
    fn a_root_group_that_was_founded_anew_gives_no_id_out_a_second_time() {
        let mut model = Model::founded(3, 2, 2);
        model.apply(Command::OpenWriter).result.unwrap();
        let (before, revision) = (groups(&model), model.query(Query::LostDrives).revision);
        crate::root::Root.after_recovery(&mut model.0.rows_mut());
        assert!(
            groups(&model).iter().zip(&before).all(|(now, before)| now.last.0 >= before.last.0 + (1 << 16) && now.voters == before.voters)
        );
        assert!(model.query(Query::LostDrives).revision > revision + (1 << 31), "caches count by it");
        match model.apply(Command::OpenWriter).result {
            Ok(Reply::Writer(writer)) => assert!(writer.0 > 1 << 31, "{writer}"),
            other => panic!("{other:?}"),
        }
        let row = groups(&model)[1].clone();
        let (node, drive) = free(&model, &row);
        let begin = Command::BeginReplace { group: row.group, leaves: Some(row.voters[0].replica), node, drive };
        assert!(group_of(model.apply(begin).result).replacing.unwrap().attempt > 1 << 31);
    }

    #[test]
    fn the_bytes_of_a_group_row_stay_as_documented() {
        let place = |replica| ReplicaPlace { replica: ReplicaId(replica), node: NodeId(2), drive: DriveId(300) };
        let replacing = Some(Replacement { attempt: 7, leaves: Some(ReplicaId(1)), enters: place(4) });
        let former = vec![place(3)];
        let row = Group {
            group: GroupId(5),
            voters: vec![place(1)],
            last: ReplicaId(4),
            replacing,
            ended: 6,
            wanted: 5,
            era: 1,
            doubtful: true,
            former,
        };
        assert_eq!(wire::encode(&row), [1, 5, 1, 1, 2, 0xac, 2, 4, 1, 7, 1, 1, 4, 2, 0xac, 2, 6, 5, 1, 1, 1, 3, 2, 0xac, 2]);
    }
}
