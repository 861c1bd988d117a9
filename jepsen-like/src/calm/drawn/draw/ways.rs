//! All combinations of read options. Random draws would reach few of them.

use super::super::ask::{Ask, Read, RequestKind};
use super::super::model::Bucket;
use super::{Drawer, NOBODYS_ETAG};

/// Objects of a bucket that are read so.
const OBJECTS: usize = 2;
/// A longer object is asked for by HEAD alone.
const READ_BYTES_MAX: u64 = 256 << 10;

impl Drawer {
    /// Reads of some objects of `bucket`: by GET and HEAD, each with every range and with a part, with and without checksums. Every other one names the version,
    /// and of some the range counts for another object only.
    pub(crate) fn ways(&mut self, bucket: &Bucket) -> Vec<Ask> {
        let long = |key: &&String| bucket.current(key).is_some_and(|object| object.bytes() > 2);
        let mut keys: Vec<&String> = bucket.keys.keys().filter(long).collect();
        let mut all = Vec::new();
        for _ in 0..OBJECTS.min(keys.len()) {
            let key = keys.swap_remove(self.draws.one_of(keys.len()));
            let Some((version, bytes)) = bucket.shown(key, &None).and_then(|version| Some((version, version.object.as_ref()?.bytes())))
            else {
                continue;
            };
            let id = Some(bucket.id(key, version)).filter(|id| !id.is_empty());
            let ranges = [
                (None, None),
                (None, Some(1)),
                (Some(format!("bytes=0-{}", bytes / 2)), None),
                (Some(format!("bytes=0-{}", bytes - 1)), None),
                (Some("bytes=0-".to_owned()), None),
                (Some("bytes=1-".to_owned()), None),
                (Some(format!("bytes=-{}", bytes - 1)), None),
            ];
            for (range, part) in ranges {
                for (head, checksums) in [(false, true), (true, true), (false, false), (true, false)] {
                    if !head && bytes > READ_BYTES_MAX {
                        continue;
                    }
                    let version = id.clone().filter(|_| self.draws.once_in(2));
                    let if_range = range.as_ref().filter(|_| self.draws.once_in(6)).map(|_| NOBODYS_ETAG.to_owned());
                    let read = Read { head, version, range: range.clone(), if_range, part, checksums, ..Read::default() };
                    all.push(Ask { bucket: bucket.name.clone(), key: key.clone(), what: RequestKind::Read(read) });
                }
            }
        }
        all
    }
}
