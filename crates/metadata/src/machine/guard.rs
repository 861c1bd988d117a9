//! Checks the terms of a command before it is applied.
//!
//! Always holds: **No term is dropped.** A command that cannot store the extra facts or obey the guard that it brings is refused.

use protocol::{Version, VersionId};

use crate::error::malformed;
use crate::format::commands::Command;
use crate::format::rows::Read;
use crate::machine::{bucket, versions};
use crate::{Error, Extra, Guard, Preconditions, Terms};

/// Fails unless the terms fit the command, and its guard holds.
pub(crate) fn check(rows: &impl Read, terms: &Terms, command: &Command) -> Result<(), Error> {
    let makes_a_row =
        matches!(command, Command::Put { .. } | Command::CopyOntoItself { .. } | Command::CreateUpload { .. } | Command::PutPart { .. });
    if !makes_a_row && terms.extra != Extra::default() {
        return Err(malformed("this command takes no extra facts"));
    }
    if terms.extra.restored_until_ms.is_some() {
        return Err(malformed("a new row is not restored"));
    }
    if terms.extra.sent_checksum.is_some() && (terms.extra.has_class() || !matches!(command, Command::PutPart { .. })) {
        return Err(malformed("only a part keeps the checksum that came with it"));
    }
    if terms.extra.has_rank() {
        return Err(malformed("only the partition ranks a version"));
    }
    if terms.replica.is_some() && !takes_replica(command) {
        return Err(malformed("this command takes no replica, or none with conditions"));
    }
    let Some(guard) = &terms.guard else { return Ok(()) };
    let (bucket, key, version) = match command {
        Command::Put { bucket, key, .. } | Command::CopyOntoItself { bucket, key, .. } | Command::CompleteUpload { bucket, key, .. } => {
            (*bucket, key, None)
        }
        Command::Delete { bucket, key, version, .. }
        | Command::SetTags { bucket, key, version, .. }
        | Command::Restore { bucket, key, version, .. }
        | Command::SetAcl { bucket, key, version, .. }
        | Command::SetLock { bucket, key, version, .. } => (*bucket, key, *version),
        Command::MergeReplica { bucket, key, .. } => (
            *bucket,
            key,
            terms.replica.as_ref().map(|replica| if replica.is_null { VersionId::Null } else { VersionId::Ranked(replica.id) }),
        ),
        _ => return Err(malformed("this command takes no guard")),
    };
    bucket::writable(rows, bucket, key)?;
    let present = match versions::chosen(rows, bucket, key, version)? {
        Some((extra, Version::Object(record))) => Guard::of(&record, &extra),
        Some((_, Version::Marker(_))) | None => Guard::absent(),
    };
    if present == *guard { Ok(()) } else { Err(Error::Changed) }
}

fn takes_replica(command: &Command) -> bool {
    match command {
        Command::Put { conditions, .. } | Command::CompleteUpload { conditions, .. } | Command::Delete { conditions, .. } => {
            *conditions == Preconditions::default()
        }
        Command::MergeReplica { .. } => true,
        _ => false,
    }
}
