//! Exchanges blobs of a version or a part for copies in other volumes.
//!
//! Always holds:
//! - The command carries no record. It replaces a reference only if the row still holds it, so it undoes no write.
//! - It follows a body that a copy onto itself has given to a new row. Otherwise frequent copies could keep a drain from ending.
//! - Nothing else of the row changes: not its revision, lock or envelope, nor the borders of its blobs. There is no event.
//! - The old blobs enter the garbage queue under a new revision. So they outlast the reads that began before the exchange.

use consensus::RowsMut;
use protocol::{BlobRef, Body, BucketId, Home, UploadId, Version};

use crate::error::malformed;
use crate::format::command_versions::VERSION_9;
use crate::format::keys;
use crate::format::rows::{GarbageContent, PartRow, Read, UploadRow, decode, extra_of, next_revision, write_with};
use crate::machine::{blob, bucket, garbage, stored, tiers};
use crate::{Error, Rebind};

/// Most swaps of one command.
const SWAPS_MAX: usize = 64;

pub(crate) fn apply(rows: &mut RowsMut<'_>, rebind: &Rebind) -> Result<(), Error> {
    let Rebind { at, class, swaps } = rebind;
    let is_copy = |(old, new): &(BlobRef, BlobRef)| (old.bytes, old.checksum) == (new.bytes, new.checksum);
    if !(1..=SWAPS_MAX).contains(&swaps.len()) || !swaps.iter().all(is_copy) {
        return Err(malformed("1 to 64 blobs are exchanged for copies of the same length and checksum"));
    }
    let (Some(&family @ (keys::OBJECTS | keys::UPLOADS)), Some(bucket), Some((key, _))) =
        (at.row.first(), keys::bucket_in(&at.row), keys::split(&at.row))
    else {
        return Err(malformed("only versions and uploads have blobs"));
    };
    bucket::writable(rows, bucket, &key)?;
    let owner = (bucket, key.as_str());
    let at = if rows.version() >= VERSION_9 { stored::followed(rows, at)? } else { at.clone() };
    let value = rows.get(&at.row).ok_or(Error::Changed)?;
    let extra = extra_of(&at.row, &value)?;
    if extra.class != *class && tiers::cold_class(rows, &at.row)? != Some(*class) {
        return Err(Error::Changed);
    }
    if family == keys::UPLOADS {
        return swap_in_part(rows, owner, decode::<UploadRow>(&at.row, &value)?.upload.id, rebind);
    }
    let mut record = decode::<Version>(&at.row, &value)?.record().ok_or(Error::Changed)?;
    // A part that Complete left out still has a row, but it belongs to the garbage queue.
    if let Body::Parts { upload, parts } = &record.body
        && parts.iter().any(|part| part.number == at.part)
    {
        return swap_in_part(rows, owner, *upload, rebind);
    }
    swap(rows, owner, &mut record.body, swaps)?;
    write_with(rows, &at.row, &extra, &Version::Object(record));
    Ok(())
}

fn swap_in_part(rows: &mut RowsMut<'_>, owner: (BucketId, &str), upload: UploadId, rebind: &Rebind) -> Result<(), Error> {
    let key = keys::part(upload, rebind.at.part);
    let (extra, mut row) = rows.row_with::<PartRow>(&key)?.ok_or(Error::Changed)?;
    swap(rows, owner, &mut row.part.body, &rebind.swaps)?;
    write_with(rows, &key, &extra, &row);
    Ok(())
}

/// On success the caller must store `body`.
fn swap(rows: &mut RowsMut<'_>, owner: (BucketId, &str), body: &mut Body, swaps: &[(BlobRef, BlobRef)]) -> Result<(), Error> {
    let Body::Blobs(blobs) = body else { return Err(Error::Changed) };
    let places = swaps.iter().map(|(old, _)| blobs.iter().position(|held| held == old).ok_or(Error::Changed));
    let places: Vec<usize> = places.collect::<Result<_, _>>()?;
    if std::collections::BTreeSet::from_iter(&places).len() < places.len() {
        return Err(malformed("a blob is named twice"));
    }
    let (old, new): (Vec<_>, Vec<_>) = swaps.iter().copied().unzip();
    blob::check_new(rows, &new)?;

    let revision = next_revision(rows)?;
    places.into_iter().zip(&new).for_each(|(place, copy)| blobs[place] = *copy);
    blob::name(rows, Home::of(owner.0, owner.1), &new);
    garbage::queue(rows, revision, garbage::REPLACED, owner, GarbageContent::Blobs(old));
    Ok(())
}
