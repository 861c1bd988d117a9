//! Changes of the staged rows of a partition that is being restored or recovered. No replica runs on them yet.

use bytes::Bytes;
use consensus::restore::restarted_counter;
use consensus::{Election, Rows, RowsMut, StateMachine};
use protocol::{BucketId, GroupId, ROOT, wire};
use serde::{Deserialize, Serialize};

use crate::error::{UNKNOWN_COMMAND, malformed};
use crate::format::command_versions::VERSION_6;
use crate::format::commands::{self, Command, Reply};
use crate::format::keys;
use crate::format::range::Range;
use crate::format::rows::{Read, decode};
use crate::machine::ownership::{Ownership, SplitPhase, SplitState};
use crate::machine::recovery_mark::REVISIONS_PER_MS;
use crate::machine::split::SplitCommand;
use crate::machine::unconfirmed_restore::{self, RestoreMark};
use crate::machine::{admission, split};
use crate::{Error, Partition};

/// One such change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PartitionAmendment {
    /// Commands whose reply is `()`. Those of an older attempt than the rows have obeyed are skipped, and so are those for foreign buckets.
    Settings(Vec<Command>),
    /// Comes last, and once. The fields are those of [`RestoreMark`].
    Finish { deleted: Vec<BucketId>, backup_ms: Option<u64> },
    /// Comes first. The rows are the partition's own or an ancestor's, and are refused unless they are complete for this range.
    Range(Ownership),
}

impl PartitionAmendment {
    /// After an error the rows must be discarded.
    pub fn apply(self, rows: &mut RowsMut<'_>, recovery_number: u64) -> Result<(), Error> {
        match self {
            PartitionAmendment::Settings(commands) => commands.iter().try_for_each(|command| {
                let (mut command, encoded) = (command.clone(), wire::encode(command));
                if command.version(&encoded) > rows.version().max(1) {
                    return Err(malformed(UNKNOWN_COMMAND));
                }
                if admission::confine(&SplitState::of(rows)?.ownership.range, &mut command).is_err() {
                    return Ok(());
                }
                let reply: Reply<()> =
                    wire::decode(&Partition::apply_command(rows, Default::default(), command)).map_err(|_| malformed("not a setting"))?;
                reply.result.or_else(|error| if error == Error::StaleAttempt { Ok(()) } else { Err(error) })
            }),
            PartitionAmendment::Finish { deleted, backup_ms } => {
                crate::machine::replication::pause_after_recovery(rows)?;
                restart_revisions(rows, recovery_number)?;
                unconfirmed_restore::begin(rows, RestoreMark { recovery_number, backup_ms, deleted })
            }
            PartitionAmendment::Range(ownership) => {
                let (is_empty, range) = (rows.first(&[], &[u8::MAX]).is_none(), ownership.range.clone());
                split::steps::adopt(rows, ownership)?;
                // Rows that begin empty must not pass for a copy of their descendants' rows.
                if is_empty { split::prune::step(rows, &range).map(drop) } else { Ok(()) }
            }
        }
    }
}

/// What a copy of a partition's rows can be used for. The order of fields is a format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SurvivingRange {
    /// The positions of which no row was pruned.
    pub complete: Range,
    /// They are a child's that was never activated.
    pub is_inactive: bool,
    /// The highest child whose split has ended in them, or that they name as their neighbour. The root group's id stands for none.
    pub last_child: GroupId,
}

impl SurvivingRange {
    /// Of rows that never split.
    pub const WHOLE: SurvivingRange = SurvivingRange { complete: Range::WHOLE, is_inactive: false, last_child: ROOT };

    pub fn new(complete: Range, is_inactive: bool) -> SurvivingRange {
        SurvivingRange { complete, is_inactive, last_child: ROOT }
    }

    /// Of rows that have `row` under the key [`keys::RANGE`], once `commands` are applied. If one of them would be refused, `complete` may
    /// come out too narrow and `last_child` too high, but never the opposite.
    pub fn after(row: Option<&[u8]>, commands: &[Bytes]) -> Result<SurvivingRange, Error> {
        let SplitState { mut complete, mut phase, last_child, ownership, .. } =
            row.map(|row| decode(&[keys::RANGE], row)).transpose()?.unwrap_or_default();
        let neighbour = |ownership: Ownership| ownership.next.map_or(ROOT, |next| next.group);
        let mut last_child = last_child.max(neighbour(ownership));
        for command in commands {
            let Some((_, Command::Split(command))) = commands::decode(command) else { continue };
            match (command, &mut phase) {
                (SplitCommand::Prune { range }, _) => complete = complete.intersection(&range),
                (SplitCommand::HandOver { child, .. } | SplitCommand::Abandon { child }, _) => last_child = last_child.max(child),
                (SplitCommand::SetRange { ownership, .. }, _) => last_child = last_child.max(neighbour(ownership)),
                (SplitCommand::Bar, SplitPhase::Inactive { is_barred, .. }) => *is_barred = true,
                (SplitCommand::Activate { hash }, SplitPhase::Inactive { copy, is_barred: false }) if hash == copy.hash => {
                    phase = SplitPhase::Serving;
                }
                (SplitCommand::ActivateByTable, _) => phase = SplitPhase::Serving,
                _ => {}
            }
        }
        Ok(SurvivingRange { complete, is_inactive: matches!(phase, SplitPhase::Inactive { .. }), last_child })
    }
}

/// The state machine for a [group recovery](consensus::group_recovery) in a store that may have split. The survivor may have missed the
/// whole split, so its rows [await their range](split::await_range) even if they show none. Nothing splits below command version 6.
pub struct MaybeSplitPartition;

impl StateMachine for MaybeSplitPartition {
    fn version(&self) -> u32 {
        Partition.version()
    }

    fn note_election(&self, rows: &mut RowsMut<'_>, election: Election) {
        Partition.note_election(rows, election);
    }

    fn keeps_history(&self, version: u32) -> bool {
        Partition.keeps_history(version)
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        Partition.apply(rows, command)
    }

    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        Partition.after_recovery(rows);
    }

    fn note_recovery(&self, rows: &mut RowsMut<'_>, recovery_number: u64) {
        Partition.note_recovery(rows, recovery_number);
        if rows.version() >= VERSION_6 {
            split::await_range(rows).expect("the range decodes, as every command reads it");
        }
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        Partition.query(rows, query)
    }
}

/// Lets later revisions show that they follow the recovery. Rows that have lost no command need no other change.
pub fn restart_revisions(rows: &mut RowsMut<'_>, recovery_number: u64) -> Result<(), Error> {
    let restarted = restarted_counter(rows.counters()?.revision.0, recovery_number, REVISIONS_PER_MS);
    Partition.after_recovery(rows);
    crate::machine::recovery_mark::note(rows, recovery_number)?;
    let revision = restarted.map_or(rows.counters()?.revision, protocol::Revision);
    crate::machine::recovery_mark::continue_at(rows, revision)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::rows::Share;
    use crate::machine::bucket;
    use crate::{AppliedWrite, BucketLock, BucketName, Protection};
    use consensus::rows::MemoryRows;
    use protocol::{VersionId, Versioning};

    const BUCKET: BucketId = BucketId(7);

    fn delete(rows: &mut RowsMut<'_>, version: Option<VersionId>) -> Result<AppliedWrite, Error> {
        let command = Command::Delete { bucket: BUCKET, key: "k".into(), version, conditions: Default::default(), modified_ms: 1 };
        wire::decode::<Reply<AppliedWrite>>(&Partition.apply(rows, &wire::encode(&command))).unwrap().result
    }

    /// With a locked bucket of 300 markers, and the id of the last.
    fn restored(deleted: Vec<BucketId>) -> (MemoryRows, Option<VersionId>) {
        let (mut rows, bucket, attempt) = (MemoryRows::default(), BUCKET, 1);
        rows.set_version(Partition.version());
        let settings = vec![
            Command::OpenBucket { bucket, attempt, share: Share { index: 0, of: 1 } },
            Command::NameBucket { bucket, name: BucketName { name: "n".into(), owner: "o".into(), created_ms: 5 } },
            Command::SetVersioning { bucket, attempt, versioning: Versioning::Enabled },
            Command::SetProtection { bucket, attempt, protection: Protection { lock: Some(BucketLock::default()), must_encrypt: false } },
        ];
        PartitionAmendment::Settings(settings).apply(&mut rows.rows_mut(), 9).unwrap();
        let last = (0..300).fold(None, |_, _| delete(&mut rows.rows_mut(), None).unwrap().version);
        PartitionAmendment::Finish { deleted, backup_ms: Some(3) }.apply(&mut rows.rows_mut(), 9).unwrap();
        (rows, last)
    }

    #[test]
    fn revisions_rise_through_a_restore_a_recovery_and_a_restore_of_older_rows() {
        let (mut first, mut second) = (MemoryRows::default(), MemoryRows::default());
        for (rows, number) in [(&mut first, 1_800_000_000), (&mut second, 1_800_000_002)] {
            PartitionAmendment::Finish { deleted: Vec::new(), backup_ms: None }.apply(&mut rows.rows_mut(), number).unwrap();
        }
        let restored = first.rows().counters().unwrap().revision.0;
        Partition.after_recovery(&mut first.rows_mut());
        Partition.note_recovery(&mut first.rows_mut(), 1_800_000_001);
        let [recovered, again] = [first, second].map(|rows| rows.rows().counters().unwrap().revision.0);
        assert!(restored + 1_000_000 < recovered && recovered + 1_000_000 < again);
    }

    #[test]
    fn a_locked_bucket_refuses_deletions_by_id_until_this_very_restore_is_confirmed() {
        let (mut rows, version) = restored(Vec::new());
        let rows = &mut rows.rows_mut();
        assert_eq!(unconfirmed_restore::confirm(rows, 8), Err(Error::StaleAttempt));
        assert_eq!(delete(rows, version), Err(Error::Locked));
        assert_eq!(unconfirmed_restore::confirm(rows, 9), Ok(true));
        assert!(delete(rows, version).unwrap().revision.0 > 9_000_000);
    }

    #[test]
    fn a_deleted_bucket_keeps_its_rows_until_the_confirmation_and_the_bytes_stay_as_documented() {
        let (mut rows, _) = restored(vec![BUCKET]);
        let rows = &mut rows.rows_mut();
        assert_eq!(rows.get(b"U").unwrap()[..], [1, 9, 1, 3, 1, 7]);
        assert_eq!(rows.get(b"N\0\0\0\0\0\0\0\x07").unwrap()[..], [1, 1, b'n', 1, b'o', 5]);
        assert!(delete(rows, None) == Err(Error::NotOpen) && !bucket::is_empty(rows, BUCKET));
        assert_eq!([(); 3].map(|()| unconfirmed_restore::confirm(rows, 9).unwrap()), [false, false, true]);
        assert!(delete(rows, None) == Err(Error::NotOpen) && bucket::is_empty(rows, BUCKET) && rows.get(&keys::name(BUCKET)).is_none());
    }
}
