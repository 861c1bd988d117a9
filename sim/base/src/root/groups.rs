//! The model's groups and drives: replacements of voters, what recoveries leave, the children of splits, lost drives and their
//! successors.

use super::{Ids, Outcome, ask, refused, shows, spread};
use consensus::rows::MemoryRows;
use consensus::{Members, ReplicaPlace};
use control::commands::{Command, Query, Reply};
use control::partitions::{ChildRow, ChildState};
use control::{Bootstrap, Error, Group, Holds, LiveMap, MapDrive, Membership, NewDrive, PartitionTable, Replacement};
use protocol::{Drive, DriveId, DriveState, GroupId, NodeId, ROOT, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// Most groups in an answer.
const PAGE_MAX: u32 = 256;
/// Replica ids that lost commands may have given out.
const SKIPPED_IDS: u64 = 1 << 16;
/// The first ordinal of a new drive.
const FIRST_ORDINAL: u16 = 1 << 15;

#[derive(Clone, Default, PartialEq)]
pub struct GroupRows {
    pub rows: BTreeMap<GroupId, Group>,
    lost: BTreeSet<DriveId>,
    pub new: BTreeMap<DriveId, NewDrive>,
    ordinals: u16,
    /// A replica may enter on the drive of the one that leaves.
    pub replaces_in_place: bool,
    /// The drives of the stored map, and the next ordinal of each node. They are learnt from the replies to its edits.
    drives: BTreeMap<DriveId, MapDrive>,
    next: BTreeMap<NodeId, u16>,
    /// It is learnt from the rows.
    table: PartitionTable,
}

impl GroupRows {
    /// The groups of a new cluster. Their voters are taken from `rows`, if they are spread well.
    pub fn founded(founded: &Bootstrap, rows: &MemoryRows) -> Result<GroupRows, String> {
        let mut groups = GroupRows::default();
        for group in [ROOT].iter().chain(founded.partitions.without_children()).copied() {
            let Ok(Reply::Groups(page)) = ask(rows, &Query::Groups { from: group, max: 1 }) else {
                return Err("no groups are shown".into());
            };
            let voters = page.first().map(|row| row.voters.clone()).unwrap_or_default();
            spread::founders(&founded.map, &voters).map_err(|wrong| format!("group {group} is founded so that {wrong}"))?;
            let last = voters.iter().map(|voter| voter.replica).max().unwrap_or(ReplicaId(0));
            let wanted = voters.len() as u8;
            let row = Group { group, voters, last, replacing: None, ended: 0, wanted, era: 0, doubtful: false, former: Vec::new() };
            groups.rows.insert(group, row);
        }
        Ok(groups)
    }

    /// The map was edited. No drive may vanish or return, and none may be removed under a replica.
    pub fn follow(&mut self, map: &LiveMap) -> Result<(), String> {
        for (id, was) in &self.drives {
            let is_used = || self.rows.values().any(|row| row.drives().any(|drive| drive == *id));
            match (was.state == Membership::Removed, map.drives.get(id).map(|drive| drive.state == Membership::Removed)) {
                (_, None) | (true, Some(false)) => return Err(format!("{was} has vanished from the map, or is back in it")),
                (false, Some(true)) if is_used() => return Err(format!("{was} is removed with a replica on it")),
                _ => {}
            }
        }
        self.drives.clone_from(&map.drives);
        self.next = map.nodes.values().map(|node| (node.id, node.next_ordinal)).collect();
        self.lost.extend(map.lost());
        self.rows.values_mut().for_each(|row| row.wanted = row.wanted.max(map.head.voters));
        Ok(())
    }

    /// `command` has left this partition table. Its rows only advance, and a child has a group row until it is abandoned.
    pub fn follow_table(&mut self, command: &Command, table: PartitionTable) -> Result<(), String> {
        let is_merge = matches!(command, Command::MergePartitions(_));
        for was in self.table.rows() {
            let goes_on = |row: &ChildRow| row.state >= was.state && row.low == was.low && (was.state.is_open() || is_merge);
            if table.row(was.child).is_none_or(|row| row != was && !goes_on(row)) {
                return Err(format!("{was:?} has become {:?}", table.row(was.child)));
            }
        }
        for row in table.rows() {
            if row.state == ChildState::Abandoned {
                self.rows.remove(&row.child);
            } else if self.table.row(row.child).is_none() {
                let child = self.new_child(row, is_merge)?;
                self.rows.insert(row.child, child);
            }
        }
        self.table = table;
        Ok(())
    }

    /// The first voters of a new child take the next replica ids of its parent. One that comes back from a node's copy is doubtful.
    fn new_child(&mut self, row: &ChildRow, is_merge: bool) -> Result<Group, String> {
        let (group, voters, mut wanted) = (row.child, row.voters(), self.rows[&ROOT].wanted);
        let mut last = voters.iter().map(|voter| voter.replica).max().unwrap_or(ReplicaId(0));
        if is_merge {
            last.0 += SKIPPED_IDS;
        } else {
            let is_newest = self.rows.keys().chain(self.table.rows().map(|row| &row.child)).all(|known| *known < group);
            let parent =
                self.rows.get_mut(&row.parent).filter(|_| is_newest).ok_or_else(|| format!("{row:?} has no parent, or an old id"))?;
            if !voters.iter().map(|voter| voter.replica.0).eq((parent.last.0 + 1..).take(parent.wanted.into())) {
                return Err(format!("{row:?} does not take the next ids of {parent:?}"));
            }
            (parent.last, wanted) = (last, parent.wanted);
        }
        Ok(Group { group, voters, last, replacing: None, ended: 0, wanted, era: 0, doubtful: is_merge, former: Vec::new() })
    }

    /// Lost commands may have given out ids, and exchanged voters.
    pub fn recovered(&mut self) {
        self.ordinals += 1024;
        self.next.values_mut().for_each(|next| *next = next.saturating_add(1024));
        for row in self.rows.values_mut() {
            row.last.0 += SKIPPED_IDS;
            row.doubtful = true;
        }
    }

    /// Whether queries show groups and drives as they are here.
    pub fn shows(&self, rows: &MemoryRows) -> Result<(), String> {
        let shown = || self.rows.values().filter(|row| self.table.row(row.group).is_none_or(|child| !child.state.is_open()));
        let groups = shown().take(PAGE_MAX as usize).cloned().collect();
        shows(rows, &Query::Groups { from: ROOT, max: PAGE_MAX }, &Ok(Reply::Groups(groups)))?;
        let second = shown().skip(1).take(2).cloned().collect();
        shows(rows, &Query::Groups { from: GroupId(ROOT.0 + 1), max: 2 }, &Ok(Reply::Groups(second)))?;
        shows(rows, &Query::LostDrives, &Ok(Reply::Drives(self.lost.iter().copied().collect())))?;
        shows(rows, &Query::NewDrives, &Ok(Reply::NewDrives(self.new.values().cloned().collect())))
    }

    /// Apply `command` and return its reply; `None` if it is about no group or drive.
    pub(super) fn predict(&mut self, command: &Command, founded: &Bootstrap, ids: &mut Ids, said: &Outcome) -> Option<Outcome> {
        Some(match *command {
            Command::LoseDrive { drive } => self.find(founded, drive).ok_or_else(refused).map(|_| {
                self.lost.insert(drive);
                self.drives.entry(drive).and_modify(|row| row.lost = true);
                Reply::Done
            }),
            Command::ReplaceDrive { drive } => self.replace_drive(founded, drive),
            Command::BeginReplace { group, leaves, node, drive } => {
                let takes = self.drives.get(&drive).is_none_or(|row| row.state == Membership::In && row.holds != Holds::Shards);
                let fits = takes && !self.lost.contains(&drive) && self.find(founded, drive).is_some_and(|(on, _)| on == node);
                let blocks = |voter: &ReplicaPlace| voter.drive == drive && !(self.replaces_in_place && Some(voter.replica) == leaves);
                let fits = fits && self.rows.get(&group).is_some_and(|row| !row.voters.iter().any(blocks));
                self.change(group, |row| begin(row, leaves, (node, drive), fits, || ids.next_attempt(said)))
            }
            Command::BeginDismiss { group, leaves } => self.change(group, |row| dismiss(row, leaves, || ids.next_attempt(said))),
            Command::FinishReplace { group, attempt } => self.change(group, |row| end(row, attempt, true)),
            Command::AbandonReplace { group, attempt } => self.change(group, |row| end(row, attempt, false)),
            Command::NoteMembers { ref members } => self.change(members.group, |row| note(row, members)),
            Command::FormerTold { group, replica } => self.change(group, |row| {
                let at = row.former.iter().position(|place| place.replica == replica);
                _ = at.map(|at| row.former.remove(at));
                Ok(())
            }),
            _ => return None,
        })
    }

    fn change(&mut self, group: GroupId, change: impl FnOnce(&mut Group) -> Result<(), Error>) -> Outcome {
        let row = self.rows.get_mut(&group).ok_or_else(refused)?;
        change(row)?;
        Ok(Reply::Group(row.clone()))
    }

    fn find(&self, founded: &Bootstrap, id: DriveId) -> Option<(NodeId, Drive)> {
        if let Some(row) = self.drives.get(&id) {
            let drive = Drive { id, state: DriveState::In, weight: row.weight, label: row.label.clone() };
            return (row.lost || row.state != Membership::Removed).then_some((row.node, drive));
        }
        let first = founded.map.nodes.iter().flat_map(|node| node.drives.iter().map(|drive| (node.id, drive)));
        let mut all = first.chain(self.new.values().map(|new| (new.node, &new.drive)));
        all.find(|(_, drive)| drive.id == id).map(|(node, drive)| (node, drive.clone()))
    }

    fn replace_drive(&mut self, founded: &Bootstrap, replaces: DriveId) -> Outcome {
        if let Some(known) = self.new.values().find(|new| new.replaces == replaces) {
            return Ok(Reply::NewDrive(known.clone()));
        }
        let (node, former) = self.find(founded, replaces).filter(|_| self.lost.contains(&replaces)).ok_or_else(refused)?;
        let ordinal = FIRST_ORDINAL.checked_add(self.ordinals).ok_or_else(refused)?.max(self.next.get(&node).copied().unwrap_or(0));
        let id = DriveId::at_bootstrap(node, ordinal);
        if let Some(old) = self.drives.get(&replaces).cloned() {
            self.next.insert(node, ordinal.checked_add(1).filter(|_| old.state != Membership::Removed).ok_or_else(refused)?);
            self.drives.insert(id, MapDrive { id, uuid: None, lost: false, ..old.clone() });
            self.drives.insert(replaces, MapDrive { state: Membership::Removed, ..old });
        }
        self.ordinals += 1;
        let new = NewDrive { node, drive: Drive { id, state: DriveState::In, ..former }, replaces };
        self.new.insert(id, new.clone());
        Ok(Reply::NewDrive(new))
    }
}

fn begin(
    row: &mut Group,
    leaves: Option<ReplicaId>,
    to: (NodeId, DriveId),
    fits: bool,
    attempt: impl FnOnce() -> u64,
) -> Result<(), Error> {
    if let Some(begun) = row.replacing {
        return if (begun.leaves, (begun.enters.node, begun.enters.drive)) == (leaves, to) { Ok(()) } else { Err(refused()) };
    }
    let has_place = match leaves {
        Some(leaves) => row.voters.iter().any(|voter| voter.replica == leaves),
        None => row.voters.len() < usize::from(row.wanted),
    };
    if !fits || !has_place {
        return Err(refused());
    }
    row.last.0 += 1;
    row.replacing = Some(Replacement { attempt: attempt(), leaves, enters: ReplicaPlace { replica: row.last, node: to.0, drive: to.1 } });
    Ok(())
}

fn dismiss(row: &mut Group, leaves: ReplicaId, attempt: impl FnOnce() -> u64) -> Result<(), Error> {
    if let Some(begun) = row.replacing {
        return if (begun.leaves, begun.enters.replica) == (Some(leaves), leaves) { Ok(()) } else { Err(refused()) };
    }
    let enters = *row.voters.iter().find(|voter| voter.replica == leaves).ok_or_else(refused)?;
    if row.doubtful || row.voters.len() <= usize::from(row.wanted) {
        return Err(refused());
    }
    row.last.0 += 1;
    row.replacing = Some(Replacement { attempt: attempt(), leaves: Some(leaves), enters });
    Ok(())
}

fn end(row: &mut Group, attempt: u64, has_entered: bool) -> Result<(), Error> {
    let Some(Replacement { leaves, enters, .. }) = row.replacing.take_if(|begun| begun.attempt == attempt) else {
        return if attempt > 0 && attempt == row.ended { Ok(()) } else { Err(Error::StaleAttempt) };
    };
    row.ended = attempt;
    match row.voters.iter().position(|voter| Some(voter.replica) == leaves) {
        Some(at) if has_entered && leaves == Some(enters.replica) => _ = row.voters.remove(at),
        Some(at) if has_entered => row.voters[at] = enters,
        None if has_entered && leaves.is_none() => row.voters.push(enters),
        _ => {}
    }
    Ok(())
}

/// A report counts if it is of a later recovery, or clears the doubt about the present one.
fn note(row: &mut Group, members: &Members) -> Result<(), Error> {
    let era = members.version >> 32;
    let is_later = era > row.era;
    if era < row.era || !(is_later || row.doubtful) {
        return Ok(());
    }
    if members.voters.is_empty() {
        return Err(refused());
    }
    let lists = [&members.voters, &members.outgoing, &members.learners, &members.parting];
    let belongs = |id: ReplicaId| lists.iter().any(|list| list.iter().any(|place| place.replica == id));
    let is_gone = |id: ReplicaId| id <= members.last && !belongs(id);
    let is_over = |begun: &mut Replacement| {
        let votes = members.voters.iter().any(|voter| voter.replica == begun.enters.replica);
        is_later || is_gone(begun.enters.replica) || (votes && begun.leaves.is_none_or(is_gone))
    };
    let over = row.replacing.take_if(is_over);
    row.ended = over.map_or(row.ended, |over| over.attempt);
    if is_later {
        row.former.extend(over.map(|over| over.enters).iter().chain(&row.voters));
    }
    row.former.retain(|place| !belongs(place.replica));
    row.voters.clone_from(&members.voters);
    row.last.0 = row.last.0.clamp(members.last.0, members.last.0 + (1 << 19));
    (row.era, row.doubtful) = (era, is_later);
    Ok(())
}
