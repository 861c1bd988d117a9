//! [`Walk`] goes through the versions of each partition.
//!
//! Always holds: each stretch of keys comes from the best source that can read it. One that none can read is reported, and stepped over.

use super::bodies::BodyQueue;
use super::sources::Sources;
use super::{ExportProgress, ExportRequest, ExportedVersion};
use consensus::Rows;
use metadata::contents::{self, StoredVersion, VersionPage};
use metadata::keys;
use protocol::{BucketId, GroupId};
use std::collections::{BTreeMap, BTreeSet};

/// A row key behind all versions.
const END: &[u8] = &[keys::OBJECTS + 1];
/// After so many damaged stretches in a partition, a source that fails is given up. Each has it opened again a few times.
const STRETCHES_MAX: usize = 1000;

pub(super) struct Walk<'a> {
    pub request: &'a ExportRequest,
    pub sources: Sources,
    pub bodies: BodyQueue<'a>,
    pub names: BTreeMap<BucketId, String>,
    /// The last bucket of each name. Stale rows may still have an earlier one.
    pub newest: BTreeMap<String, BucketId>,
    /// The buckets that were asked for, and that no rows have named so far.
    pub unmet: BTreeSet<String>,
    pub progress: &'a ExportProgress,
}

/// How far the walk of one partition has come.
struct Cursor<'a> {
    group: GroupId,
    /// Its name in the progress.
    step: &'a str,
    /// A row key; empty at first.
    through: Vec<u8>,
    objects: u64,
    uploads: u64,
}

enum WalkError {
    Destination(String),
    /// The source does not open.
    Source(String),
    /// It cannot be read just behind the cursor.
    Stretch(String),
}

impl Walk<'_> {
    /// Fails only if the destination does.
    pub(super) async fn partition(&mut self, group: GroupId, step: &str) -> Result<(), String> {
        let mut cursor = Cursor { group, step, through: Vec::new(), objects: 0, uploads: 0 };
        // Sources, each with the row key up to which it is damaged.
        let mut damaged: Vec<(usize, Vec<u8>)> = Vec::new();
        while cursor.through.as_slice() < END {
            let (failed, ends): (Vec<_>, Vec<_>) = damaged.iter().filter(|(_, end)| *end > cursor.through).cloned().unzip();
            let last = ends.into_iter().min().unwrap_or_else(|| END.to_vec());
            let Some(source) = self.sources.choose(group, &failed) else {
                self.step_over(&mut cursor, last);
                continue;
            };
            let (why, end) = match self.walk_source(source, &mut cursor, &last).await {
                Ok(()) => continue,
                Err(WalkError::Destination(why)) => return Err(why),
                Err(WalkError::Stretch(why)) if damaged.len() < STRETCHES_MAX => (why, self.end_of_damage(source, &cursor.through).await),
                Err(WalkError::Stretch(why) | WalkError::Source(why)) => (why, None),
            };
            self.progress.remark(format!("{} cannot be read in full: {why}", self.sources.label(source)));
            self.sources.add_logs(group).await;
            damaged.push((source, end.unwrap_or_else(|| END.to_vec())));
        }
        self.progress.count(|report| report.uploads += cursor.uploads);
        Ok(())
    }

    async fn walk_source(&mut self, source: usize, cursor: &mut Cursor<'_>, last: &[u8]) -> Result<(), WalkError> {
        self.progress.begin(format!("{}: reading {}", cursor.step, self.sources.label(source)));
        let mut rows = self.sources.open(source).await.map_err(WalkError::Source)?;
        let holdings = rows.read(contents::holdings).await.map_err(WalkError::Source)?;
        let (range, mut doubt) = self.sources.judge(cursor.group, source, &holdings);
        let may_have_moved = doubt.is_some() || self.sources.may_lack_moves(source);
        cursor.uploads = holdings.uploads;
        while cursor.through.as_slice() < last {
            let (page, range, last) = (VersionPage::after(cursor.through.clone()), range.clone(), last.to_vec());
            let (page, outcome) = rows.read_into(page, move |rows, page| page.fill(rows, &range, &last)).await;
            if page.through != cursor.through {
                self.progress.count(|report| report.doubts.extend(doubt.take()));
            }
            if outcome.is_err() && !page.versions.is_empty() {
                // Rows that have failed once would not give the parts.
                drop(rows);
                rows = self.sources.open(source).await.map_err(WalkError::Source)?;
            }
            for stored in page.versions {
                let version = self.describe(&stored);
                self.progress.count(|report| report.newest_ms = report.newest_ms.max(Some(version.modified_ms)));
                cursor.objects += u64::from(!version.is_delete_marker);
                self.progress.begin(format!("{}, object {} of {}", cursor.step, cursor.objects, holdings.objects.max(cursor.objects)));
                if !self.takes(&version) {
                    continue;
                }
                if self.request.all_versions || (stored.is_current && !version.is_delete_marker) {
                    self.bodies.push(version, stored, &rows, may_have_moved).await.map_err(WalkError::Destination)?;
                } else if !version.is_delete_marker {
                    self.progress.count(|report| report.older_versions += 1);
                }
            }
            cursor.through = page.through;
            outcome.map_err(WalkError::Stretch)?;
        }
        Ok(())
    }

    /// The first readable row of a version behind `after`. Rows that have failed once are unusable, so each step opens them anew.
    async fn end_of_damage(&mut self, source: usize, after: &[u8]) -> Option<Vec<u8>> {
        let (after, next) = (after.to_vec(), keys::next(after));
        // Come nearer from the far side: what follows ever longer prefixes, and at last the very next row.
        let approach = move |rows: &Rows<'_>, end: &mut Vec<u8>| {
            for from in (1..after.len()).map(|bytes| keys::successor(&after[..bytes])).chain([keys::next(&after)]) {
                *end = rows.first(&from, END).map_or_else(|| END.to_vec(), |(row, _)| row.to_vec());
            }
            Ok(())
        };
        let back_up = move |rows: &Rows<'_>, end: &mut Vec<u8>| {
            // A lower bound within the damage would fail at once.
            while let Some((row, _)) = rows.last(&[], end).filter(|(row, _)| **row >= *next) {
                *end = row.to_vec();
            }
            Ok(())
        };
        let near = self.sources.open(source).await.ok()?.read_into(END.to_vec(), approach).await.0;
        Some(self.sources.open(source).await.ok()?.read_into(near, back_up).await.0)
    }

    fn step_over(&self, cursor: &mut Cursor<'_>, last: Vec<u8>) {
        let border = |words: &str, row: &[u8]| {
            let (bucket, (key, _)) = keys::bucket_in(row).zip(keys::split(row))?;
            Some(format!(" {words} {key:?} in bucket {}", self.names.get(&bucket).cloned().unwrap_or_else(|| bucket.to_string())))
        };
        let stretch: String = border("after", &cursor.through).into_iter().chain(border("up to", &last)).collect();
        let remedy = if self.request.store_secret.is_some() { "--backup" } else { "--store-secret-file, which a metadata copy needs" };
        let group = cursor.group;
        self.progress
            .doubt(format!("partition {group} has no readable metadata{stretch}: those objects are missing. Add more drives, or {remedy}"));
        cursor.through = last;
    }

    fn takes(&mut self, version: &ExportedVersion) -> bool {
        let ExportRequest { buckets, prefixes, .. } = self.request;
        let takes_key = prefixes.is_empty() || prefixes.iter().any(|prefix| version.key.starts_with(prefix));
        let Some(name) = &version.bucket else {
            if takes_key && !buckets.is_empty() {
                self.progress.doubt("objects were left out whose bucket has lost its name: export them without --bucket".into());
            }
            return takes_key && buckets.is_empty();
        };
        self.unmet.remove(name);
        takes_key && self.request.takes_bucket(name)
    }

    fn describe(&self, stored: &StoredVersion) -> ExportedVersion {
        let name = stored.bucket_name.as_ref().or(self.names.get(&stored.bucket));
        // The root group may be of another branch than a replica that was asked for.
        let is_replaced =
            self.request.replica.is_none() && name.and_then(|name| self.newest.get(name)).is_some_and(|newest| *newest > stored.bucket);
        ExportedVersion::of(stored, name.cloned(), stored.is_current && !is_replaced)
    }
}
