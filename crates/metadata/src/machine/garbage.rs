//! The garbage queue: what commands replaced, in revision order, until it is collected.
//!
//! Always holds:
//! - **Replaced means queued.** The command that replaces something also queues it: blobs by id, an upload by reference whatever its size.
//!   So the blob index holds exactly the blobs of records, of parts and of this queue.
//! - No record and no part of an active upload references a queued blob, or ever will.
//! - Collection runs in bounded steps, however large the upload was. One command removes a step's part rows and index rows, and with the
//!   last step the entry.
//! - **Garbage follows its key.** Only the key's owner lists blobs for deletion, because only its holds and restores decide whether they
//!   are needed. An entry without a key, in a bucket that a split has divided, is listed without its blobs. The audit deletes them once
//!   no partition references them.

use consensus::RowsMut;
use protocol::{BlobRef, BucketId, Home, Revision, UploadId};
use runtime::probe;

use crate::error::UNPRUNED;
use crate::format::command_versions::VERSION_6;
use crate::format::range::Range;
use crate::format::rows::{GarbageContent, GarbageRow, PartRow, REPLY_BYTES, Read, decode, decode_garbage, unreadable};
use crate::format::{keys, prefixed};
use crate::machine::ownership::SplitState;
use crate::machine::{blob, hold};
use crate::{Error, Garbage, GarbageId, blobs_of};

/// Ordinal of the version that a command replaced, or of the upload that it gave up.
pub(crate) const REPLACED: u8 = 0;
/// Ordinal of the parts that Complete did not name.
pub(crate) const UNNAMED: u8 = 1;

/// Most parts in one step.
const STEP_PARTS_MAX: usize = 256;
/// A step ends with the part that reaches this many blobs.
const STEP_BLOBS: usize = 4096;
/// Most entries in one answer.
const ENTRIES_MAX: u32 = 256;

/// Whose an entry is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Claim {
    Own,
    Foreign,
    /// It has no key, and the partition owns only a part of its bucket.
    Doubtful,
}

fn step_blobs() -> usize {
    runtime::shrinkable("garbage-blobs", STEP_BLOBS, 3)
}

/// Queue what the command of `revision` replaced. The caller [counts](hold::count) the bytes of parts.
pub(crate) fn queue(rows: &mut RowsMut<'_>, revision: Revision, ordinal: u8, (bucket, key): (BucketId, &str), condemned: GarbageContent) {
    if let GarbageContent::Blobs(blobs) = &condemned {
        hold::count(rows, blobs.iter().map(|blob| u64::from(blob.bytes)).sum());
    }
    let (kept_key, row) = ((rows.version() >= VERSION_6).then_some(key), GarbageRow { home: Home::of(bucket, key), condemned });
    rows.put(&keys::garbage(GarbageId { revision, ordinal }), &prefixed::encode(&kept_key, &row));
}

/// The next step of each entry behind `after`, as many as make one answer. [Held](hold) and foreign entries are left out.
pub(crate) fn list(rows: &impl Read, after: Option<GarbageId>, max: u32) -> Result<Vec<Garbage>, Error> {
    let max = max.min(ENTRIES_MAX) as usize;
    let range = keys::family(keys::GARBAGE);
    let from = after.map_or(range.start, |after| keys::successor(&keys::garbage(after)));
    let end = hold::first_held(rows)?.map_or(range.end, |revision| keys::garbage(GarbageId { revision, ordinal: 0 })).max(from.clone());
    let owned = SplitState::of(rows)?.ownership.range;
    let mut entries = Vec::new();
    let mut failed = None;
    let mut bytes = 0;
    rows.visit(&from, &end, &mut |key, value| {
        if entries.len() >= max || bytes >= REPLY_BYTES {
            // An empty answer would say that the queue has ended.
            failed = (entries.is_empty() && max > 0).then(|| Error::Unavailable(format!("the partition {UNPRUNED}")));
            return false;
        }
        bytes += value.len();
        match read_entry(&owned, key, value) {
            Ok((_, _, Claim::Foreign)) => {}
            Ok(entry) => entries.push(entry),
            Err(error) => failed = Some(error),
        }
        failed.is_none()
    });
    if let Some(error) = failed {
        return Err(error);
    }
    let mut steps = Vec::with_capacity(entries.len());
    let mut blobs = 0;
    for (id, row, claim) in entries {
        let step = next_step(rows, &row.condemned, u16::MAX)?;
        blobs += step.blobs.len();
        let listed = if claim == Claim::Own { step.blobs } else { Vec::new() };
        steps.push(Garbage { id, home: row.home, blobs: listed, through: step.through, more: step.more });
        if blobs >= step_blobs() {
            break;
        }
    }
    Ok(steps)
}

fn read_entry(owned: &Range, key: &[u8], value: &[u8]) -> Result<(GarbageId, GarbageRow, Claim), Error> {
    let id = keys::garbage_of(key).ok_or_else(|| unreadable(key, "no such key"))?;
    let (object_key, row) = decode_garbage::<GarbageRow>(key, value)?;
    let is_own = match object_key {
        Some(object_key) => owned.contains(row.home.bucket, &object_key),
        None if owned.divides(row.home.bucket) => return Ok((id, row, Claim::Doubtful)),
        None => owned.overlaps(&Range::of_bucket(row.home.bucket)),
    };
    Ok((id, row, if is_own { Claim::Own } else { Claim::Foreign }))
}

/// Forget the blobs of an entry's step, and the entry if that was its last one. An entry that is not there is finished.
pub(crate) fn collect(rows: &mut RowsMut<'_>, entry: GarbageId, through: u16) -> Result<bool, Error> {
    let key = keys::garbage(entry);
    let Some(row) = rows.row::<GarbageRow>(&key)? else { return Ok(true) };
    let (_, has_more) = forget_step(rows, &row.condemned, through)?;
    if has_more {
        probe!("garbage-entry-took-several-steps");
        return Ok(false);
    }
    rows.remove(&key);
    Ok(true)
}

/// Look at the first entry from the row `at` on, up to revision `through`, and forget one step of it if it is foreign. Returns where to go
/// on and how many rows that took, or `None` at the end.
pub(crate) fn prune_one(rows: &mut RowsMut<'_>, owned: &Range, through: Revision, at: &[u8]) -> Result<Option<(Vec<u8>, usize)>, Error> {
    let end = keys::next(&keys::garbage(GarbageId { revision: through, ordinal: u8::MAX }));
    let Some((key, value)) = rows.first(at, &end) else { return Ok(None) };
    let (_, row, Claim::Foreign) = read_entry(owned, &key, &value)? else { return Ok(Some((keys::next(&key), 1))) };
    let (removed, has_more) = forget_step(rows, &row.condemned, u16::MAX)?;
    if !has_more {
        rows.remove(&key);
    }
    Ok(Some((key.to_vec(), 1 + removed)))
}

/// Remove the part rows and index rows of the first step of `content`. Returns how many those were, and whether more is left.
pub(crate) fn forget_step(rows: &mut RowsMut<'_>, content: &GarbageContent, through: u16) -> Result<(usize, bool), Error> {
    let step = next_step(rows, content, through)?;
    blob::forget(rows, &step.blobs);
    if let GarbageContent::Upload(upload) | GarbageContent::Unnamed(upload) = content {
        for number in &step.numbers {
            rows.remove(&keys::part(*upload, *number));
        }
    }
    if let GarbageContent::Unnamed(upload) = content
        && !step.more
    {
        rows.remove(&keys::unnamed(*upload));
    }
    Ok((step.blobs.len() + step.numbers.len(), step.more))
}

/// Numbers of the parts that a completed upload did not name and that may still have rows.
pub(crate) fn unnamed(rows: &impl Read, upload: UploadId) -> Result<Vec<u16>, Error> {
    Ok(rows.row(&keys::unnamed(upload))?.unwrap_or_default())
}

/// A bounded first piece of what an entry still holds.
struct Step {
    blobs: Vec<BlobRef>,
    numbers: Vec<u16>,
    /// The last part of the step; 0 if there are no parts.
    through: u16,
    more: bool,
}

/// At most the parts up to `through`.
fn next_step(rows: &impl Read, condemned: &GarbageContent, through: u16) -> Result<Step, Error> {
    let (upload, chosen) = match condemned {
        GarbageContent::Blobs(blobs) => return Ok(Step { blobs: blobs.clone(), numbers: Vec::new(), through: 0, more: false }),
        GarbageContent::Upload(upload) => (*upload, None),
        GarbageContent::Unnamed(upload) => (*upload, Some(unnamed(rows, *upload)?)),
    };
    let mut step = Step { blobs: Vec::new(), numbers: Vec::new(), through: 0, more: false };
    let mut take = |key: &[u8], value: &[u8]| -> Result<bool, Error> {
        let row: PartRow = decode(key, value)?;
        let full = step.numbers.len() >= runtime::shrinkable("garbage-parts", STEP_PARTS_MAX, 1) || step.blobs.len() >= step_blobs();
        if full || row.part.number > through {
            step.more = true;
            return Ok(false);
        }
        step.blobs.extend_from_slice(blobs_of(&row.part.body));
        step.numbers.push(row.part.number);
        step.through = row.part.number;
        Ok(true)
    };
    match chosen {
        None => {
            let range = keys::parts(upload, 0);
            let mut result = Ok(true);
            rows.visit(&range.start, &range.end, &mut |key, value| {
                result = take(key, value);
                matches!(result, Ok(true))
            });
            result?;
        }
        Some(numbers) => {
            for number in numbers {
                let key = keys::part(upload, number);
                if let Some(value) = rows.bytes(&key)
                    && !take(&key, &value)?
                {
                    break;
                }
            }
        }
    }
    Ok(step)
}
