//! What a link knows of a version beyond its task and outcome, from command version 6 on. The order of fields is a disk format.
//!
//! Always holds: a note is removed with its version and with its link, so there are never more notes than versions. What a plain link
//! remembers of keys without versions has a fixed bound, and forgets the oldest first.

use consensus::RowsMut;
use protocol::{BucketId, RankedId, key_hash};
use serde::{Deserialize, Serialize};

use super::rows::{Link, Outcome, VersionPlace, first_keys, row_key};
use crate::Error;
use crate::format::command_versions::VERSION_6;
use crate::format::keys;
use crate::format::rows::{Read, write};

/// Most removed versions that one note names.
const REMOVED_MAX: usize = 8;
/// Most hashes in each of a link's 65,536 rows of removals.
const HASHES_MAX: usize = 16;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct VersionNote {
    /// The remote has it, and its tags or lock changed while no enabled rule covered it.
    pub has_missed_change: bool,
    /// The newest of the removed versions that lay directly above it. The remote may still serve one of them.
    pub removed: Vec<RemovedVersion>,
}

/// A version that was deleted by its id, or has expired.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RemovedVersion {
    place: VersionPlace,
    /// The id that a plain remote gave it.
    pub remote_version: Option<String>,
}

impl RemovedVersion {
    /// Whether it had this id, which is also its id at another Keepstone.
    pub fn had_id(&self, key: &str, id: RankedId) -> bool {
        self.place == VersionPlace::of(&keys::version(BucketId(0), key, id))
    }
}

impl Link {
    pub(super) fn note(&self, rows: &impl Read, place: &VersionPlace) -> Result<VersionNote, Error> {
        Ok(rows.row(&self.id.row(keys::LINK_NOTES, place))?.unwrap_or_default())
    }

    pub(super) fn has_notes(&self, rows: &impl Read) -> bool {
        !first_keys(rows, &self.id.rows(keys::LINK_NOTES), 1).is_empty()
    }

    /// Does nothing below command version 6.
    pub(super) fn change_note(
        &self,
        rows: &mut RowsMut<'_>,
        place: &VersionPlace,
        change: impl FnOnce(&mut VersionNote),
    ) -> Result<(), Error> {
        let (before, row) = (self.note(rows, place)?, self.id.row(keys::LINK_NOTES, place));
        let mut note = before.clone();
        change(&mut note);
        if note == before || rows.version() < VERSION_6 {
            return Ok(());
        }
        if note == VersionNote::default() {
            rows.remove(&row);
        } else {
            write(rows, &row, &note);
        }
        Ok(())
    }

    /// The version at `place` was just removed, and still has its outcome. The next older one remembers it, or else the link.
    pub(super) fn note_removal(&self, rows: &mut RowsMut<'_>, bucket: BucketId, place: &VersionPlace) -> Result<(), Error> {
        let mut removed = Vec::new();
        self.change_note(rows, place, |note| removed = std::mem::take(note).removed)?;
        let (key, outcome) = (place.key()?, self.outcome(rows, place)?);
        if let Some(Outcome::Completed(remote_version)) = outcome {
            removed.push(RemovedVersion { place: place.clone(), remote_version });
        } else if !self.is_plain {
            removed.push(RemovedVersion { place: place.clone(), remote_version: None });
        }
        let older = keys::next(&place.object_row(bucket))..keys::versions(bucket, &key).end;
        if let Some(next) = first_keys(rows, &older, 1).pop() {
            return self.change_note(rows, &VersionPlace::of(&next), |note| {
                note.removed.extend(removed);
                note.removed.sort_by(|a, b| a.place.cmp(&b.place));
                note.removed.truncate(REMOVED_MAX);
            });
        }
        // A Keepstone itself says which of its versions are replicas.
        if let Some(newest) = removed.first().filter(|_| self.is_plain && rows.version() >= VERSION_6) {
            let (row, hash) = self.removal(&key, newest.remote_version.as_deref());
            let mut hashes: Vec<u64> = rows.row(&row)?.unwrap_or_default();
            hashes.insert(0, hash);
            hashes.truncate(HASHES_MAX);
            write(rows, &row, &hashes);
        }
        Ok(())
    }

    /// Whether a plain link remembers the removal of the version of `key` that the remote has under this id.
    pub(super) fn was_removed(&self, rows: &impl Read, key: &str, remote_version: Option<&str>) -> Result<bool, Error> {
        let (row, hash) = self.removal(key, remote_version);
        Ok(rows.row::<Vec<u64>>(&row)?.is_some_and(|hashes| hashes.contains(&hash)))
    }

    /// The key of a removal's row, and its hash.
    fn removal(&self, key: &str, remote_version: Option<&str>) -> (Vec<u8>, u64) {
        let hash = key_hash(BucketId(0), &format!("{key}\0{}", remote_version.unwrap_or_default()));
        (row_key(keys::LINK_REMOVALS, self.id.0, &hash.to_be_bytes()[..2]), hash)
    }
}
