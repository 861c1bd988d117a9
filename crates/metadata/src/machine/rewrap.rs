//! Finds the object keys that are wrapped under former generations of a master key, and exchanges their envelopes.
//!
//! Always holds:
//! - An envelope is replaced only if the row still holds the very one that was read. So a late or repeated command changes nothing.
//! - Nothing else of the row changes. Clients see no difference, so no revision is given out.
//! - A walk meets uploads before objects. An upload that completes meanwhile is met as an object.

use consensus::RowsMut;
use protocol::encryption::{Envelope, MasterKey, WrappedKey};
use protocol::{BucketId, Version};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::error::malformed;
use crate::format::keys;
use crate::format::rows::{Read, UploadRow, extra_of, unreadable, write_with};

/// Most entries of a page, and of a command.
const ENTRIES_MAX: usize = 64;
/// Most rows that one page looks at.
const ROWS_MAX: usize = 1024;

/// A version or upload under a former generation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FormerEnvelope {
    pub row: Vec<u8>,
    pub bucket: BucketId,
    pub key: String,
    pub envelope: Envelope,
}

/// A step of a walk. It may be empty although the walk goes on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EnvelopePage {
    pub entries: Vec<FormerEnvelope>,
    /// The row to go on from; `None` at the end.
    pub next: Option<Vec<u8>>,
}

/// Give `row` the envelope `new`, if its object key is still wrapped as `old`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Rewrap {
    pub row: Vec<u8>,
    pub old: WrappedKey,
    pub new: Envelope,
}

/// The rows from `from` on whose master key has the name of `current`, but is another generation. An empty `from` begins the walk.
pub(crate) fn list(rows: &impl Read, current: &MasterKey, from: &[u8]) -> Result<EnvelopePage, Error> {
    let (from, family, next) = match from.first() {
        Some(&keys::OBJECTS) => (from, keys::OBJECTS, None),
        Some(&keys::UPLOADS) => (from, keys::UPLOADS, Some(vec![keys::OBJECTS])),
        None => (&[keys::UPLOADS][..], keys::UPLOADS, Some(vec![keys::OBJECTS])),
        Some(_) => return Err(malformed("the walk goes over uploads and objects")),
    };
    let (mut page, mut seen, mut failed) = (EnvelopePage { entries: Vec::new(), next }, 0, None);
    rows.visit(from, &keys::family(family).end, &mut |row, value| {
        if seen == runtime::shrinkable("rewrap-rows", ROWS_MAX, 20)
            || page.entries.len() == runtime::shrinkable("rewrap-page", ENTRIES_MAX, 2)
        {
            page.next = Some(row.to_vec());
            return false;
        }
        seen += 1;
        match former(row, value, current) {
            Ok(entry) => page.entries.extend(entry),
            Err(error) => failed = Some(error),
        }
        failed.is_none()
    });
    failed.map_or(Ok(page), Err)
}

fn former(row: &[u8], value: &[u8], current: &MasterKey) -> Result<Option<FormerEnvelope>, Error> {
    let is_former = |master: &MasterKey| master.key_name() == current.key_name() && master != current;
    let Some(envelope) = extra_of(row, value)?.encryption.filter(|envelope| envelope.form.master().is_some_and(is_former)) else {
        return Ok(None);
    };
    let (bucket, (key, _)) = keys::bucket_in(row).zip(keys::split(row)).ok_or_else(|| unreadable(row, "its key is no key"))?;
    Ok(Some(FormerEnvelope { row: row.to_vec(), bucket, key, envelope: *envelope }))
}

/// Exchange the envelopes that are still the old ones, and count them.
pub(crate) fn apply(rows: &mut RowsMut<'_>, changes: Vec<Rewrap>) -> Result<u32, Error> {
    if changes.len() > ENTRIES_MAX {
        return Err(malformed("too many envelopes at once"));
    }
    let exchanged = changes.into_iter().map(|change| match change.row.first() {
        Some(&keys::OBJECTS) => exchange::<Version>(rows, change),
        Some(&keys::UPLOADS) => exchange::<UploadRow>(rows, change),
        _ => false,
    });
    Ok(exchanged.map(u32::from).sum())
}

/// A row that does not decode stays as it is; the next walk reports it.
fn exchange<T: Serialize + DeserializeOwned>(rows: &mut RowsMut<'_>, change: Rewrap) -> bool {
    let Ok(Some((mut extra, value))) = rows.row_with::<T>(&change.row) else { return false };
    let Some(envelope) = extra.encryption.as_deref_mut().filter(|envelope| envelope.object_key == change.old) else { return false };
    *envelope = change.new;
    write_with(rows, &change.row, &extra, &value);
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Extra;
    use crate::tests::{BUCKET, inline, record};
    use consensus::rows::MemoryRows;
    use protocol::Revision;
    use protocol::encryption::{Fingerprint, Form};

    fn envelope(name: &str, generation: u8) -> Envelope {
        let wrapped = WrappedKey { salt: [generation; 16], ..WrappedKey::default() };
        Envelope {
            form: Form::S3 { master: MasterKey { name: name.into(), fingerprint: Fingerprint([0; 8]), wrapped } },
            object_key: wrapped,
        }
    }

    #[test]
    fn a_walk_exchanges_former_generations_of_one_key_once_and_keeps_the_records() {
        let mut memory = MemoryRows::default();
        let version = Version::Object(record("etag", inline("bytes")));
        let kinds = [None, Some(envelope("a", 1)), Some(envelope("a", 2)), Some(envelope("b", 1)), Some(envelope("a:transit:text", 3))];
        for (number, kind) in (0..400).zip(kinds.iter().cycle()) {
            let extra = Extra { encryption: kind.clone().map(Box::new), ..Extra::default() };
            write_with(&mut memory.rows_mut(), &keys::object(BUCKET, "key", Revision(number)), &extra, &version);
        }
        let new = envelope("a", 2);
        for expected in [160, 0] {
            let (mut at, mut exchanged) = (Some(Vec::new()), 0);
            while let Some(from) = at {
                let page = list(&memory.rows(), new.form.master().unwrap(), &from).unwrap();
                let change = |entry: FormerEnvelope| Rewrap { row: entry.row, old: entry.envelope.object_key, new: new.clone() };
                let changes: Vec<_> = page.entries.into_iter().map(change).collect();
                exchanged += apply(&mut memory.rows_mut(), changes.clone()).unwrap();
                assert_eq!(apply(&mut memory.rows_mut(), changes), Ok(0));
                at = page.next;
            }
            assert_eq!(exchanged, expected);
        }
        let (extra, kept) = memory.rows().row_with::<Version>(&keys::object(BUCKET, "key", Revision(1))).unwrap().unwrap();
        assert_eq!((extra.encryption, kept), (Some(Box::new(new)), version));
    }
}
