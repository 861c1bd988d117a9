//! The root group while a mirror serves only reads. Pure.
//!
//! Always holds: it then takes no command whose loss a client would notice, and none that rewrites a slot. So the store can still go on
//! from the absent drive, unless the map or the partition table has changed.

use super::recoveries::COMMANDS_PER_MS;
use super::{COUNTERS, counters, map_changes};
use crate::MapEdit;
use crate::commands::Command;
use crate::root_messages::RootCommand;
use consensus::RowsMut;
use consensus::restore::restarted_counter;
use protocol::wire;

pub use crate::error::WRITES_PAUSED;

/// The tables of the directory that backups, the console's login and reports of losses need. The settings are among them, because
/// a paused mirror must accept `single_copy_writes` and a new root key. Nodes note those, so the other drive cannot lose them.
const OPEN_TABLES: [&str; 9] =
    ["backup/", "first-login/", "sign-out/", "diverged-replica/", "missed-restore/", "doubt/", "counted-orphans/", "settings/", "stated/"];

/// Whether reads, backups or the way back to two drives need `command`. One that is not listed here waits for the end of the pause.
pub fn passes_pause(command: &[u8]) -> bool {
    use Command::*;
    let Ok(command) = wire::decode(command) else {
        return matches!(
            RootCommand::decode(command),
            Some(
                // Reads wait for the base level, and changes of settings for level 11. If the store goes on from the absent drive, that
                // one rises in its turn.
                RootCommand::EnterTenthLevel
                    | RootCommand::EnterEleventhLevel
                    | RootCommand::NoteClockJump { .. }
                    | RootCommand::NoteClockStep { .. }
                    | RootCommand::NoteKeyUses { .. }
                    | RootCommand::ClaimInvitation { .. }
            )
        );
    };
    match command {
        OpenWriter | MarkTime { .. } | SealVolume { .. } => true,
        // After a failover, a partition that has taken part in a split serves nothing until it has its range.
        AdvanceSplit { .. } | MergePartitions(_) | EndGathering { .. } | ClaimRange { .. } => true,
        NoteMembers { .. } | FormerTold { .. } | ConfirmRecoveries { .. } => true,
        BeginReplace { .. } | FinishReplace { .. } | AbandonReplace { .. } => true,
        // Nodes send these by themselves. Only an operator may end the claim of the absent drive.
        EditMap { edit: MapEdit::Announce { .. } | MapEdit::Walked { .. }, .. } => false,
        LoseDrive { .. } | ReplaceDrive { .. } | EditMap { .. } | ResizeMap { .. } | Invite { .. } | JoinNode { .. } => true,
        Edit(writes) => writes.rows.keys().all(|key| OPEN_TABLES.iter().any(|table| key.starts_with(table))),
        _ => false,
    }
}

/// Amends staged rows, so that they repeat no number which the other drive gave out during the pause.
pub fn skip_paused_numbers(rows: &mut RowsMut<'_>, recovery_number: u64) {
    let mut counters = counters(rows);
    for (number, per_ms) in [(&mut counters.writer, 1), (&mut counters.revision, COMMANDS_PER_MS), (&mut counters.attempt, COMMANDS_PER_MS)]
    {
        *number = restarted_counter(*number, recovery_number, per_ms).unwrap_or(*number + super::SKIPPED);
    }
    // The other drive has applied the end of its log, which this one may lack. Its slot files and notes may name those ids.
    counters.volume += super::SKIPPED;
    counters.bucket += super::SKIPPED;
    super::partitions::skip_ids(rows);
    rows.put(COUNTERS, &wire::encode(&counters));
    map_changes::forget_all(rows);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::Writes;
    use crate::root::testing::Model;

    #[test]
    fn an_edit_passes_only_if_all_its_tables_are_open() {
        let passes = |keys: &[&str]| {
            passes_pause(&wire::encode(&Command::Edit(Writes {
                seen: 0,
                rows: keys.iter().map(|key| ((*key).to_owned(), None)).collect(),
            })))
        };
        assert!(passes(&["backup/1"]) && !passes(&["backup/1", "user/backup/"]));
    }

    #[test]
    fn a_paused_mirror_may_enter_the_base_level_and_that_of_the_settings() {
        assert!(passes_pause(&RootCommand::EnterTenthLevel.encode()));
        assert!(passes_pause(&RootCommand::EnterEleventhLevel.encode()));
    }

    #[test]
    fn the_other_drive_repeats_no_writer_id() {
        let [mut one, mut other] = [(); 2].map(|()| Model::founded(3, 2, 2));
        skip_paused_numbers(&mut other.0.rows_mut(), 1_800_000_000);
        assert_ne!(one.apply(Command::OpenWriter).result.unwrap(), other.apply(Command::OpenWriter).result.unwrap());
    }
}
