//! Decides which versions of a key exist, when the drives of a set disagree.
//!
//! A drive that was away for a while is *stale*: it lacks later versions, and keeps deleted ones and earlier tags or locks. A *silent*
//! drive is missing or unreadable, and might have said anything. MinIO acknowledges a change only when more than half of a set has it.
//!
//! Always holds, while at most half of the set is silent:
//! - A version counts only if at least half of the set, and enough drives to decode it, have it.
//! - A version is dropped only if the drives that answered prove that it is stale. If they cannot, it is returned with an error.

use crate::error::Error;
use crate::record::{Record, VersionId};
use std::collections::BTreeMap;

/// Collects the records of one key from the drives of one set. `S` is what a drive adds to its record: the place of its shard.
pub(crate) struct Election<S> {
    writes: BTreeMap<(VersionId, u64), Vec<Write<S>>>,
}

/// The copies that stem from one PUT or DELETE.
struct Write<S> {
    /// Tags and locks change in place, so the copies may differ in them. Each variant has the number of its drives.
    variants: Vec<(Record, usize)>,
    shards: Vec<S>,
    last_drive: usize,
    position: usize,
}

/// A version that exists, or may exist.
pub(crate) struct Elected<S> {
    pub record: Record,
    /// Its position in the file of the first drive that has it.
    pub position: usize,
    pub shards: Result<Vec<S>, Error>,
}

impl<S> Election<S> {
    pub(crate) fn new() -> Election<S> {
        Election { writes: BTreeMap::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// The caller adds all records of one drive before those of the next.
    pub(crate) fn add(&mut self, drive: usize, position: usize, record: Record, shard: S) {
        let rivals = self.writes.entry((record.id, record.modified_ns)).or_default();
        // A drive has one vote, however often its file repeats a version.
        if rivals.iter().any(|write| write.last_drive == drive) {
            return;
        }
        let Some(write) = rivals.iter_mut().find(|write| write.variants[0].0.layout == record.layout) else {
            return rivals.push(Write { variants: vec![(record, 1)], shards: vec![shard], last_drive: drive, position });
        };
        write.last_drive = drive;
        write.shards.push(shard);
        match write.variants.iter_mut().find(|(known, _)| *known == record) {
            Some((_, drives)) => *drives += 1,
            None => write.variants.push((record, 1)),
        }
    }

    /// Returns the versions in no order, and how many were dropped as stale. Several may have one id: see [`Elected::outranks`].
    pub(crate) fn finish(self, width: usize, silent: usize) -> (Vec<Elected<S>>, usize) {
        let majority = width / 2 + 1;
        let mut elected = Vec::new();
        let mut doubtful = Vec::new();
        let mut stale = 0;
        for mut write in self.writes.into_values().flatten() {
            write.variants.sort_by_key(|(_, drives)| *drives);
            let (record, agreeing) = write.variants.pop().expect("a write has a record");
            let runner_up = write.variants.last().map_or(0, |(_, drives)| *drives);
            let copies = write.shards.len();
            let needed = quorum(&record, width);
            let version = |shards| Elected { record, position: write.position, shards };
            if copies >= needed {
                let is_agreed = agreeing >= needed.min(majority) && agreeing > runner_up;
                elected.push(version(if is_agreed { Ok(write.shards) } else { Err(Error::Disputed) }));
            } else if copies + silent >= needed.min(majority) {
                // A deletion would have reached a majority, so this may be a version that has lost too many drives.
                doubtful.push(version(Err(Error::NoQuorum { copies, needed })));
            } else {
                stale += 1;
            }
        }
        // A drive has one record for an id. So if half of them have one write of it, no other write of it can have a majority.
        let settled = Vec::from_iter(elected.iter().map(|version| version.record.id));
        stale += doubtful.extract_if(.., |version| settled.binary_search(&version.record.id).is_ok()).count();
        elected.append(&mut doubtful);
        (elected, stale)
    }
}

impl<S> Elected<S> {
    /// Whether it replaces `other`, which has the same id. The null version is overwritten, and MinIO copies versions between pools.
    pub(crate) fn outranks(&self, other: &Elected<S>) -> bool {
        (self.record.modified_ns, self.shards.is_ok()) > (other.record.modified_ns, other.shards.is_ok())
    }
}

fn quorum(record: &Record, width: usize) -> usize {
    let with_bytes = record.layout.as_ref().filter(|layout| layout.parts.iter().any(|part| part.stored_bytes > 0));
    with_bytes.map_or(0, |layout| layout.code.data).max(width.div_ceil(2))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Layout, StoredPart};
    use erasure::Code;

    /// One letter for each drive: `-` lacks the version, `?` is silent, `a` and `b` have it with different tags, and `o` has an older
    /// write of its id. Returns the letters of the versions that remain.
    fn elect(data: usize, drives: &str) -> Vec<Result<char, Error>> {
        let mut election = Election::new();
        for (drive, letter) in drives.bytes().enumerate().filter(|(_, letter)| letter.is_ascii_lowercase()) {
            let parts = vec![StoredPart { number: 1, stored_bytes: 1, plain_bytes: None }];
            let code = Code { data, parity: drives.len() - data };
            let layout = Layout { folder: String::new(), code, block_bytes: 1, distribution: Vec::new(), parts };
            let user = BTreeMap::from([(String::new(), vec![letter])]);
            let modified_ns = u64::from(letter != b'o');
            let record = Record { id: VersionId::NULL, modified_ns, layout: Some(layout), system: BTreeMap::new(), user };
            election.add(drive, 0, record.clone(), ());
            election.add(drive, 1, record, ());
        }
        let (elected, _) = election.finish(drives.len(), drives.matches('?').count());
        elected.into_iter().map(|version| version.shards.map(|_| char::from(version.record.user[""][0]))).collect()
    }

    #[test]
    fn a_version_is_dropped_only_if_the_drives_prove_it_stale() {
        let lost = |copies, needed| vec![Err(Error::NoQuorum { copies, needed })];
        assert_eq!(elect(2, "aa??"), [Ok('a')]);
        assert_eq!(elect(2, "a---"), []);
        assert_eq!(elect(1, "a---"), [], "a drive cannot lower the quorum");
        assert_eq!(elect(2, "a--?"), lost(1, 2));
        assert_eq!(elect(6, "aaaaa---"), lost(5, 6));
        assert_eq!(elect(6, "aaaa----"), []);
        assert_eq!(elect(2, "oaa?"), [Ok('a')]);
        assert_eq!(elect(2, "aoo?"), [Ok('o')]);
    }

    #[test]
    fn tags_and_locks_need_a_clear_vote() {
        assert_eq!(elect(2, "abb?"), [Ok('b')]);
        assert_eq!(elect(6, "abbbbb??"), [Ok('b')]);
        for drives in ["ab??", "aabb"] {
            assert_eq!(elect(2, drives), [Err(Error::Disputed)]);
        }
    }

    quickcheck::quickcheck! {
        /// MinIO has acknowledged `b`, so only drives within the parity, and fewer than half, have missed it.
        fn an_acknowledged_write_is_returned_or_named(width: u8, parity: u8, missed: Vec<u8>, silent: Vec<u8>) -> bool {
            let width = usize::from(width % 16) + 1;
            let parity = usize::from(parity) % (width / 2 + 1);
            let mut drives = vec!['b'; width];
            for at in missed.iter().take(parity.min((width - 1) / 2)) {
                drives[usize::from(*at) % width] = ['-', 'a', 'o'][usize::from(*at) % 3];
            }
            for at in silent.iter().take(width / 2) {
                drives[usize::from(*at) % width] = '?';
            }
            let found = elect(width - parity, &String::from_iter(drives));
            found == [Ok('b')] || (!found.is_empty() && found.iter().all(Result::is_err))
        }
    }
}
