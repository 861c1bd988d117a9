//! Lists every blob of the garbage queue, to tell garbage from live blobs and to salvage former contents.
//!
//! Unlike the collector's listing, it includes held entries, foreign ones, and all parts of an upload. So it permits no deletion.

use protocol::{BlobRef, Home};
use serde::{Deserialize, Serialize};

use crate::format::keys;
use crate::format::rows::{GarbageContent, GarbageRow, PartRow, Read, decode, decode_garbage};
use crate::machine::garbage;
use crate::{Error, StoredPosition, blobs_of};

/// A page ends once it has looked at so many rows and blobs.
pub(crate) const PAGE_WORK: usize = 2048;

/// A step of a walk over the queue. The order of fields is a format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct QueuedPage {
    /// Each with the bucket and key hash that it was written for.
    pub blobs: Vec<(Home, BlobRef)>,
    /// Where the next step begins, if there may be more.
    pub next: Option<StoredPosition>,
}

pub(crate) fn page(rows: &impl Read, from: StoredPosition, work_max: usize) -> Result<QueuedPage, Error> {
    let all = keys::family(keys::GARBAGE);
    let mut at = StoredPosition { row: from.row.clamp(all.start, all.end.clone()), part: from.part };
    let mut blobs = Vec::new();
    let mut steps = 0;
    while let Some((key, value)) = rows.first_in(&at.row, &all.end) {
        if steps + blobs.len() >= work_max {
            return Ok(QueuedPage { blobs, next: Some(at) });
        }
        steps += 1;
        let (_, row) = decode_garbage::<GarbageRow>(&key, &value)?;
        // The entry of the cursor may have been collected since.
        let (some, next_part) = step(rows, row.condemned, if *key == *at.row { at.part } else { 0 })?;
        blobs.extend(some.into_iter().map(|blob| (row.home, blob)));
        at = match next_part {
            Some(part) => StoredPosition { row: key.to_vec(), part },
            None => StoredPosition { row: keys::next(&key), part: 0 },
        };
    }
    Ok(QueuedPage { blobs, next: None })
}

/// The blobs of `content`, or of its first part from `first` on, and the part number at which to go on.
fn step(rows: &impl Read, content: GarbageContent, first: u16) -> Result<(Vec<BlobRef>, Option<u16>), Error> {
    let row: Option<PartRow> = match content {
        GarbageContent::Blobs(blobs) => return Ok((blobs, None)),
        GarbageContent::Upload(upload) => {
            let parts = keys::parts(upload, first);
            rows.first_in(&parts.start, &parts.end).map(|(key, value)| decode(&key, &value)).transpose()?
        }
        GarbageContent::Unnamed(upload) => {
            let mut numbers = garbage::unnamed(rows, upload)?.into_iter().filter(|number| *number >= first);
            numbers.find_map(|number| rows.row(&keys::part(upload, number)).transpose()).transpose()?
        }
    };
    Ok(row.map(|row| (blobs_of(&row.part.body).to_vec(), row.part.number.checked_add(1))).unwrap_or_default())
}
