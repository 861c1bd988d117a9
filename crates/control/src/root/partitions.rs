//! How the root group stores the [partition table](crate::partitions), and the commands that change it.
//!
//! Always holds:
//! - A group id is never reused, not even after a recovery, and the ids of children rise.
//! - **A child has a group row from the beginning of its split until it is abandoned.** So no drive of a future voter is removed.
//! - A recovered root group may have forgotten splits. Until it has gathered the nodes' copies, it begins none, grants no range, and
//!   abandons a split only on the word of the parent's log.

use super::map_rows::Scan;
use super::{Verdict, decode_row, groups, map, numbered, rule_levels, tables, time};
use crate::Error;
use crate::commands::Reply;
use crate::partitions::{Border, ChildRow, ChildState, PartitionTable, RangeClaim, SplitEvidence, TableCursor, TablePage, partitions_max};
use consensus::{Members, Rows, RowsMut};
use protocol::{DriveId, GroupId, Lineages, wire};
use serde::{Deserialize, Serialize};

const HEAD: &[u8] = b"partitions";
const CHILDREN: &[u8] = b"partition/child/";
const CLAIMS: &[u8] = b"partition/claims/";
/// The span of both.
const ENTRIES: (&[u8], &[u8]) = (b"partition/", b"partition0");

/// No split begins once the table has so many rows, abandoned ones included.
pub const CHILDREN_MAX: usize = 16_384;
/// Most entries of one page or merge. With the longest keys they take about 300 KiB.
pub(crate) const ENTRIES_MAX: usize = 256;
/// The least number of group ids that a recovery skips, whatever its clock shows.
const SKIPPED_IDS: u64 = 1 << 12;

/// Absent until the first split or recovery.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct TableHead {
    /// The end of the table.
    cursor: TableCursor,
    /// No group id up to this one is given out.
    last_id: u64,
    is_gathering: bool,
}

/// Each is stored with the sequence number of its last write.
#[derive(Serialize, Deserialize)]
enum TableEntry {
    Child(ChildRow),
    /// All claims of one partition.
    Claims(Vec<RangeClaim>),
}

/// Store a child of `parent` as copying, with voters on `drives`. While a split of `parent` is open, that one is the answer.
pub(super) fn begin(
    rows: &mut RowsMut<'_>,
    parent: GroupId,
    recovery_number: u64,
    low: Border,
    drives: &[DriveId],
) -> Result<Verdict, Error> {
    let level = tables::standing(rows).level;
    if level < rule_levels::PARTITION_SPLITS {
        return Err(Error::Refused("no partition splits before level 8".into()));
    }
    let (head, before) = (gathered_head(rows)?, stored(rows));
    if let Some(open) = before.open_split(parent) {
        return Ok(Verdict::Unchanged(Reply::Child(open.clone())));
    }
    let founders = map::stored(rows)?.partitions;
    check_partition(&founders, &before, parent)?;
    // Such rows have come back from before a recovery.
    let is_outdated = before.claims_of(parent).iter().any(|claim| claim.recovery_number > recovery_number);
    if is_outdated || Some(&low) <= before.low(parent) || before.next(parent).is_some_and(|next| low >= next.low) {
        return Err(Error::StaleAttempt);
    }
    if founders.len() + before.active().count() + before.open().count() >= partitions_max(level) || before.rows().count() >= CHILDREN_MAX {
        return Err(Error::Refused("the partition table is full".into()));
    }
    if let Some(busy) = before.open().flat_map(|row| &row.learners).find(|place| drives.contains(&place.drive)) {
        return Err(Error::Refused(format!("drive {} takes part in another split", busy.drive)));
    }
    let child = GroupId(founders.without_children().iter().map(|founder| founder.0).fold(head.last_id, u64::max) + 1);
    let learners = groups::found_child(rows, parent, child, drives)?;
    let mut row = ChildRow::new(child, parent, before.lineage(parent), low, learners, recovery_number);
    row.begun_ms = time::now_ms(rows.get(time::row()));
    merge_into(rows, &before, &[row.clone()].into_iter().collect());
    Ok(Verdict::Changed(Reply::Child(row)))
}

pub(super) fn advance(rows: &mut RowsMut<'_>, child: GroupId, evidence: SplitEvidence) -> Result<Verdict, Error> {
    let before = stored(rows);
    let mut after = before.clone();
    if before.row(child).is_none() || matches!(evidence, SplitEvidence::ParentRecovered { .. } | SplitEvidence::ChildBarred { .. }) {
        gathered_head(rows)?;
    }
    after.advance(child, evidence)?;
    let reply = Reply::Child(after.row(child).expect("it was just advanced").clone());
    Ok(if merge_into(rows, &before, &after) { Verdict::Changed(reply) } else { Verdict::Unchanged(reply) })
}

/// Record that `partition` is about to serve up to `high`. [`Error::StaleAttempt`] if the table knows better, or may yet.
pub(super) fn claim(rows: &mut RowsMut<'_>, partition: GroupId, recovery_number: u64, high: Option<Border>) -> Result<Verdict, Error> {
    gathered_head(rows)?;
    let before = stored(rows);
    check_partition(&map::stored(rows)?.partitions, &before, partition)?;
    let is_too_wide = before.next(partition).is_some_and(|next| high.as_ref().is_none_or(|high| *high > next.low));
    if is_too_wide || before.open_split(partition).is_some() {
        return Err(Error::StaleAttempt);
    }
    let claim = PartitionTable::of(Vec::new(), vec![RangeClaim { partition, recovery_number, high }]);
    Ok(done(merge_into(rows, &before, &claim)))
}

/// Take in a copy of the table, or a part of one.
pub(super) fn merge(rows: &mut RowsMut<'_>, copy: &PartitionTable) -> Result<Verdict, Error> {
    let founders = map::stored(rows)?.partitions;
    let is_sound = |row: &ChildRow| {
        let has_new_id = row.child > row.parent && !founders.contains(&row.child) && row.child.0 < u64::MAX / 2;
        has_new_id && founders.contains(&row.lineage) && Members::founding(&row.spec()).is_sound()
    };
    if let Some(row) = copy.rows().find(|row| !is_sound(row)) {
        return Err(Error::Refused(format!("group {} cannot be a child in this cluster", row.child)));
    }
    let before = stored(rows);
    Ok(done(merge_into(rows, &before, copy)))
}

/// All nodes that answer have given their copies to the root group, since its recovery under this number.
pub(super) fn end_gathering(rows: &mut RowsMut<'_>, recovery_number: u64) -> Verdict {
    let head = head(rows);
    let ends = head.is_gathering && head.cursor.recovery_number == recovery_number;
    if ends {
        rows.put(HEAD, &wire::encode(&TableHead { is_gathering: false, ..head }));
    }
    done(ends)
}

/// The root group was recovered. Ids continue at the time in milliseconds, so two recoveries of the same rows give different ones.
pub(super) fn doubt(rows: &mut RowsMut<'_>, recovery_number: u64) {
    let head = head(rows);
    let last_id = (head.last_id + SKIPPED_IDS).max(recovery_number.min(u32::MAX.into()) * 1000);
    rows.put(HEAD, &wire::encode(&TableHead { cursor: TableCursor { recovery_number, ..head.cursor }, last_id, is_gathering: true }));
}

/// Leaves out the ids of the children that a few forgotten commands may have begun.
pub(super) fn skip_ids(rows: &mut RowsMut<'_>) {
    let head = head(rows);
    rows.put(HEAD, &wire::encode(&TableHead { last_id: head.last_id + SKIPPED_IDS, ..head }));
}

/// The whole table, as `rows` of a root group have it.
pub fn table(rows: &Rows<'_>) -> PartitionTable {
    table_of(entries(&|from, to, visit| rows.scan(from, to, visit)))
}

/// The oldest writes after `cursor`.
pub(super) fn query(rows: &Rows<'_>, cursor: TableCursor) -> Reply {
    let TableHead { cursor: end, is_gathering, .. } = decode_row(rows.get(HEAD)).unwrap_or_default();
    let starts_anew = cursor.recovery_number != end.recovery_number || cursor.sequence > end.sequence;
    let after = if starts_anew { 0 } else { cursor.sequence };
    let mut changed = if after < end.sequence { entries(&|from, to, visit| rows.scan(from, to, visit)) } else { Vec::new() };
    changed.retain(|(sequence, _)| *sequence > after);
    changed.sort_by_key(|(sequence, _)| *sequence);
    let count = runtime::shrinkable("group-page", ENTRIES_MAX, 2);
    let more = changed.len() > count;
    let through = if more { TableCursor { sequence: changed[count - 1].0, ..end } } else { end };
    changed.truncate(count);
    Reply::Partitions(TablePage { starts_anew, changed: table_of(changed), through, more, is_gathering })
}

/// Whether `group` is the child of a split that has no outcome.
pub(super) fn is_future(rows: &Rows<'_>, group: GroupId) -> bool {
    matches!(decode_row::<(u64, TableEntry)>(rows.get(&numbered(CHILDREN, group.0))), Some((_, TableEntry::Child(row))) if row.state.is_open())
}

/// Store what `news` changes in the table, and keep the group rows in step. True if it changes anything.
fn merge_into(rows: &mut RowsMut<'_>, before: &PartitionTable, news: &PartitionTable) -> bool {
    let (mut head, mut after) = (head(rows), before.clone());
    if !after.merge(news) {
        return false;
    }
    let mut write = |rows: &mut RowsMut<'_>, key: Vec<u8>, entry: TableEntry| {
        head.cursor.sequence += 1;
        rows.put(&key, &wire::encode(&(head.cursor.sequence, entry)));
    };
    for claims in after.claims().chunk_by(|one, other| one.partition == other.partition) {
        if claims != before.claims_of(claims[0].partition) {
            write(rows, numbered(CLAIMS, claims[0].partition.0), TableEntry::Claims(claims.to_vec()));
        }
    }
    for row in after.rows().filter(|row| before.row(row.child) != Some(*row)) {
        write(rows, numbered(CHILDREN, row.child.0), TableEntry::Child(row.clone()));
        if row.state == ChildState::Abandoned { groups::forget(rows, row.child) } else { groups::recall(rows, row.spec()) }
    }
    head.last_id = after.rows().map(|row| row.child.0).fold(head.last_id, u64::max);
    rows.put(HEAD, &wire::encode(&head));
    true
}

fn check_partition(founders: &Lineages, table: &PartitionTable, group: GroupId) -> Result<(), Error> {
    let is_active = table.row(group).is_some_and(|row| row.state == ChildState::Active);
    if is_active || founders.contains(&group) { Ok(()) } else { Err(Error::Refused(format!("group {group} is not an active partition"))) }
}

fn head(rows: &RowsMut<'_>) -> TableHead {
    decode_row(rows.get(HEAD)).unwrap_or_default()
}

fn gathered_head(rows: &RowsMut<'_>) -> Result<TableHead, Error> {
    let waits = || Error::Unavailable("the recovered root group is gathering the partition tables of the nodes".into());
    Some(head(rows)).filter(|head| !head.is_gathering).ok_or_else(waits)
}

fn stored(rows: &RowsMut<'_>) -> PartitionTable {
    table_of(entries(&|from, to, visit| rows.scan(from, to, visit)))
}

fn entries(scan: Scan) -> Vec<(u64, TableEntry)> {
    let mut all = Vec::new();
    scan(ENTRIES.0, ENTRIES.1, &mut |_, value| {
        all.push(wire::decode(value).expect("rows of the root group are written by this state machine"));
        true
    });
    all
}

fn table_of(entries: Vec<(u64, TableEntry)>) -> PartitionTable {
    let (mut children, mut claims) = (Vec::new(), Vec::new());
    for (_, entry) in entries {
        match entry {
            TableEntry::Child(row) => children.push(row),
            TableEntry::Claims(own) => claims.extend(own),
        }
    }
    PartitionTable::of(children, claims)
}

fn done(is_changed: bool) -> Verdict {
    if is_changed { Verdict::Changed(Reply::Done) } else { Verdict::Unchanged(Reply::Done) }
}

#[cfg(test)]
mod tests;
