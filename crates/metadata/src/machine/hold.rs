//! Holds: they keep the blobs that a backup of the partition references.
//!
//! Always holds: garbage that was queued after the oldest hold is not listed, so no collector writes its tombstones. It stays in the blob
//! index, so audits and rebuilds keep it too. Older garbage needs no hold, because no rows from after the hold reference it.

use consensus::RowsMut;
use protocol::{Revision, UploadId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use crate::Error;
use crate::error::malformed;
use crate::format::keys;
use crate::format::rows::{PartHead, Read, decode, decode_head, write};

const HOLDS_MAX: usize = 256;
const KEY: &[u8] = &[keys::HOLDS];

/// What a partition keeps for one backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hold {
    /// The last revision before the hold.
    pub revision: Revision,
    /// From this cluster time on, the root leader releases it.
    pub until_ms: u64,
    /// Object bytes that became garbage since, without parity.
    pub bytes: u64,
}

/// The row of holds, by the number of their backup. It is absent while there are none.
pub type Holds = BTreeMap<u64, Hold>;

/// Each is safe to repeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum HoldChange {
    /// If the backup has a hold, that one stays.
    Place {
        backup: u64,
        until_ms: u64,
    },
    Release {
        backup: u64,
    },
}

pub(crate) fn apply(rows: &mut RowsMut<'_>, change: HoldChange) -> Result<(), Error> {
    let (mut holds, revision) = (list(rows)?, rows.counters()?.revision);
    match change {
        HoldChange::Place { backup, until_ms } => _ = holds.entry(backup).or_insert(Hold { revision, until_ms, bytes: 0 }),
        HoldChange::Release { backup } => _ = holds.remove(&backup),
    }
    match holds.len() {
        0 => rows.remove(KEY),
        1..=HOLDS_MAX => write(rows, KEY, &holds),
        _ => return Err(malformed("a partition has at most 256 holds")),
    }
    Ok(())
}

pub(crate) fn list(rows: &impl Read) -> Result<Holds, Error> {
    Ok(rows.row(KEY)?.unwrap_or_default())
}

/// The first revision whose garbage is held, if there is a hold.
pub(crate) fn first_held(rows: &impl Read) -> Result<Option<Revision>, Error> {
    Ok(list(rows)?.values().map(|hold| Revision(hold.revision.0 + 1)).min())
}

/// So many object bytes become garbage.
pub(crate) fn count(rows: &mut RowsMut<'_>, bytes: u64) {
    let mut holds = list(rows).expect("a command that meets an unreadable row stops the replica");
    if !holds.is_empty() {
        holds.values_mut().for_each(|hold| hold.bytes = hold.bytes.saturating_add(bytes));
        write(rows, KEY, &holds);
    }
}

/// The rows become a child's. What was held so far counts for the parent.
pub(crate) fn forget_bytes(rows: &mut RowsMut<'_>) -> Result<(), Error> {
    let mut holds = list(rows)?;
    if !holds.is_empty() {
        holds.values_mut().for_each(|hold| hold.bytes = 0);
        write(rows, KEY, &holds);
    }
    Ok(())
}

/// These parts become garbage.
pub(crate) fn count_parts(rows: &mut RowsMut<'_>, upload: UploadId, numbers: &[u16]) -> Result<(), Error> {
    if first_held(rows)?.is_some() {
        let of_part = |number: &u16| {
            let key = keys::part(upload, *number);
            rows.bytes(&key).map_or(Ok(0), |value| Ok(decode_head::<PartHead<'_>>(&key, &value)?.bytes))
        };
        let bytes = numbers.iter().map(of_part).sum::<Result<u64, Error>>()?;
        count(rows, bytes);
    }
    Ok(())
}

/// The holds among some of a partition's exported rows, if their row is one of them.
pub fn among(rows: &[(bytes::Bytes, bytes::Bytes)]) -> Option<Holds> {
    decode(KEY, &rows.iter().find(|(key, _)| key == KEY)?.1).ok()
}
