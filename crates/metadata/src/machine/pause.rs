//! Which commands a partition takes while a mirror serves only reads. Pure.

use crate::PartitionCommand;
use crate::format::commands::{self, Command};
use crate::format::envelope::{self, RequestHead};
use crate::machine::replication::ReplicationCommand::{Backfill, Report, Sweep, Update};

/// Whether `request` changes no object or setting, and frees no blob. A command that is not listed here waits for the end of the pause.
pub fn passes_pause(request: &[u8]) -> bool {
    let Some((_, encoded)) = envelope::open::<RequestHead>(request) else { return false };
    let Some((_, command)) = commands::decode_named(encoded) else {
        return matches!(crate::format::partition_messages::decode(encoded), Some(PartitionCommand::Loss(_)));
    };
    matches!(
        command,
        // Events, remote copies and backups still leave the store.
        Command::RemoveEvents { .. }
            | Command::Replication(Backfill { .. } | Report { .. } | Update { .. } | Sweep)
            | Command::Hold(_)
            // Some keys cannot be read until an open split ends.
            | Command::Split(_)
            | Command::MarkAge { .. }
            | Command::NoteReads { .. }
            | Command::NameBucket { .. }
            | Command::SeedUsage { .. }
            | Command::SeedWeights { .. }
    )
}
