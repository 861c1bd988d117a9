//! Breaks the usage of a bucket down by *folder*: the part of a key from a given prefix up to the next slash.
//!
//! Partitions count only by bucket, so this lists every version under the prefix. Keys come in order, so a folder's sum is complete when
//! the next folder begins, and only the largest are kept.
//!
//! Always holds:
//! - Memory does not grow with the number of keys or folders.
//! - Each listed version counts in exactly one part of the result. If a page cannot be read, there is no result.

use super::tenants::of_lookup;
use super::{Error, Operator};
use metadata::{BucketRef, ListedVersion, VersionQuery};
use protocol::{VersionId, WriterId};
use runtime::time::now;
use serde::Serialize;
use std::ops::AddAssign;
use std::time::Duration;

const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
const FOLDERS_MAX: usize = 100;

/// What lies under a prefix. The names of its fields are those of `--json`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct PrefixUsage {
    pub prefix: String,
    pub total: VersionCounts,
    /// The 100 with the most bytes, the largest first.
    pub folders: Vec<FolderUsage>,
    /// The number of the other folders, and what they hold together.
    pub other_folders: u64,
    pub in_other_folders: VersionCounts,
    /// The keys without a slash behind the prefix.
    pub in_no_folder: VersionCounts,
}

/// One folder, with all folders below it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct FolderUsage {
    /// From the start of the key. It ends with a slash.
    pub prefix: String,
    #[serde(flatten)]
    pub counts: VersionCounts,
}

/// As the same fields of [`Usage`](node_health::usage::Usage), but without unfinished uploads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct VersionCounts {
    pub bytes: u64,
    pub objects: u64,
    pub noncurrent_objects: u64,
    pub noncurrent_bytes: u64,
    pub delete_markers: u64,
}

/// A [`PrefixUsage`] in the making.
struct FolderTally {
    usage: PrefixUsage,
    /// The last folder that was seen, which may have more keys.
    open: Option<FolderUsage>,
}

impl Operator {
    /// Lists all versions of `bucket` under `prefix`, whichever account owns it, and calls `progress` with the total after each page.
    /// It is no snapshot: a write during the scan may or may not count. [`Error::NotFound`] for a missing bucket.
    #[runtime::boxed]
    pub async fn prefix_usage(
        &self,
        bucket: &str,
        prefix: &str,
        progress: &mut (dyn FnMut(VersionCounts) + Send),
    ) -> Result<PrefixUsage, Error> {
        self.learn_groups(now() + REPLY_TIMEOUT).await?;
        let found = self.control.bucket_now(bucket, now() + REPLY_TIMEOUT).await.map_err(of_lookup)?;
        let reference = BucketRef { id: found.id, partitions: found.partitions.clone() };
        // Reads need no session.
        let metadata = metadata::Client::new(self.groups.clone(), WriterId(0));
        let mut tally = FolderTally::new(prefix);
        let mut last: Option<(String, VersionId)> = None;
        loop {
            let (after_key, after) = last.take().unzip();
            let query = VersionQuery { prefix: prefix.to_owned(), after_key, max: u32::MAX, ..VersionQuery::default() };
            let page = metadata.list_versions_after(&reference, query, after, now() + REPLY_TIMEOUT).await;
            let page = page.map_err(|error| Error::Incomplete(format!("cannot list bucket {bucket}: {error}")))?;
            for entry in &page.entries {
                let (key, _, facts) = entry.version(reference.id).expect("a listing without a delimiter has no common prefix");
                tally.add(key, VersionCounts::of(entry));
                last = Some((key.to_owned(), VersionId::Ranked(facts.id)));
            }
            if !page.truncated {
                return Ok(tally.finish());
            }
            progress(tally.usage.total);
        }
    }
}

impl FolderTally {
    fn new(prefix: &str) -> FolderTally {
        FolderTally { usage: PrefixUsage { prefix: prefix.to_owned(), ..PrefixUsage::default() }, open: None }
    }

    /// Keys must begin with the prefix, and come in their order.
    fn add(&mut self, key: &str, counts: VersionCounts) {
        self.usage.total += counts;
        let prefix = &self.usage.prefix;
        let Some(slash) = key.strip_prefix(prefix.as_str()).and_then(|rest| rest.find('/')) else {
            self.usage.in_no_folder += counts;
            return;
        };
        let folder = &key[..=prefix.len() + slash];
        if self.open.as_ref().is_some_and(|open| open.prefix != folder) {
            self.close_folder();
        }
        self.open.get_or_insert_with(|| FolderUsage { prefix: folder.to_owned(), counts: VersionCounts::default() }).counts += counts;
    }

    fn finish(mut self) -> PrefixUsage {
        self.close_folder();
        self.usage
    }

    fn close_folder(&mut self) {
        let Some(closed) = self.open.take() else { return };
        let PrefixUsage { folders, other_folders, in_other_folders, .. } = &mut self.usage;
        let place = folders.partition_point(|kept| kept.counts.bytes >= closed.counts.bytes);
        folders.insert(place, closed);
        if folders.len() > FOLDERS_MAX
            && let Some(smallest) = folders.pop()
        {
            *other_folders += 1;
            *in_other_folders += smallest.counts;
        }
    }
}

impl VersionCounts {
    fn of(entry: &ListedVersion) -> VersionCounts {
        let none = VersionCounts::default();
        match *entry {
            ListedVersion::Object { bytes, latest: true, .. } => VersionCounts { bytes, objects: 1, ..none },
            ListedVersion::Object { bytes, .. } => {
                VersionCounts { bytes, objects: 1, noncurrent_objects: 1, noncurrent_bytes: bytes, ..none }
            }
            ListedVersion::Marker { .. } | ListedVersion::RankedMarker { .. } => VersionCounts { delete_markers: 1, ..none },
            ListedVersion::Prefix(_) => none,
        }
    }
}

impl AddAssign for VersionCounts {
    fn add_assign(&mut self, other: VersionCounts) {
        self.bytes += other.bytes;
        self.objects += other.objects;
        self.noncurrent_objects += other.noncurrent_objects;
        self.noncurrent_bytes += other.noncurrent_bytes;
        self.delete_markers += other.delete_markers;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cmp::Reverse;
    use std::collections::BTreeMap;

    /// Each drawn pair is a name and a size. The name gets two keys in a folder and one beside it, among 150 folders of their own.
    fn agrees_with_a_map(drawn: Vec<(u8, u8)>) -> bool {
        let mut keys = Vec::from_iter((0..150).map(|number| (format!("é-{number}x/"), 1 + number)));
        for (name, bytes) in drawn {
            keys.extend(["", "/a", "/b/c"].map(|rest| (format!("é-{name}{rest}"), u64::from(bytes))));
        }
        keys.sort();
        let mut tally = FolderTally::new("é-");
        let mut sums: BTreeMap<Option<String>, u64> = BTreeMap::new();
        for (key, bytes) in &keys {
            tally.add(key, VersionCounts { bytes: *bytes, ..VersionCounts::default() });
            assert!(tally.usage.folders.len() <= FOLDERS_MAX);
            *sums.entry(key.split_once('/').map(|(folder, _)| format!("{folder}/"))).or_default() += bytes;
        }
        let usage = tally.finish();
        let in_no_folder = sums.remove(&None).unwrap_or(0);
        let mut largest = Vec::from_iter(sums.into_iter().map(|(folder, bytes)| (folder.unwrap(), bytes)));
        largest.sort_by_key(|(_, bytes)| Reverse(*bytes));
        let others = largest.split_off(FOLDERS_MAX);
        let sum = |all: &[(String, u64)]| all.iter().map(|(_, bytes)| bytes).sum::<u64>();
        usage.folders.into_iter().map(|folder| (folder.prefix, folder.counts.bytes)).eq(largest)
            && (usage.other_folders, usage.in_other_folders.bytes) == (others.len() as u64, sum(&others))
            && (usage.in_no_folder.bytes, usage.total.bytes) == (in_no_folder, sum(&keys))
    }

    #[test]
    fn the_largest_folders_are_kept_and_every_key_counts_once() {
        quickcheck::quickcheck(agrees_with_a_map as fn(Vec<(u8, u8)>) -> bool);
    }
}
