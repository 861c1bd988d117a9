//! What the partitions say of a followed key or blob: its versions, its garbage, and the backups that hold that.

use super::is_about;
use super::story::Story;
use crate::judge::drives::Drives;
use crate::judge::keyless::blobs_in;
use crate::judge::logs::Logs;
use crate::judge::shadow::{ShadowReplica, ShadowWrite};
use crate::judge::usage::scan;
use crate::subject::Subject;
use consensus::ReplicaStatus;
use jepsen_like::history::Operation;
use metadata::hold::Holds;
use metadata::keys;
use metadata::rows::{GarbageRow, decode};
use protocol::{BlobId, BucketId, GroupId, Revision};
use runtime::side;
use std::collections::{BTreeMap, BTreeSet};

/// A write by its group, and the index and revision that it got there.
type WriteId = (GroupId, u64, Revision);

#[derive(Default)]
pub(super) struct FollowedRows {
    writes: BTreeMap<WriteId, SeenWrite>,
    /// Blobs in garbage queues, each with the backups that hold it.
    garbage: BTreeMap<BlobId, Vec<u64>>,
}

struct SeenWrite {
    /// `BUCKET/KEY`.
    path: String,
    owner: GroupId,
    blobs: Vec<BlobId>,
    has_row: bool,
}

impl FollowedRows {
    /// Whether a request belongs in the story: for a blob, while a version has it.
    pub(super) fn concerns(&self, subject: &Subject, Operation { bucket, key, .. }: &Operation) -> bool {
        match subject {
            Subject::Key(followed) => key == followed,
            Subject::Group(_) => false,
            Subject::Blob(blob) => {
                self.writes.values().any(|one| one.has_row && one.blobs.contains(blob) && one.path == format!("{bucket}/{key}"))
            }
        }
    }

    pub(super) fn look(&mut self, subject: &Subject, drives: &Drives, status: &[ReplicaStatus], logs: &Logs, story: &mut Story) {
        let mut tell = |verb, what| story.add(side::elapsed_ns(), verb, what, None);
        let mut before = std::mem::take(&mut self.writes);
        let mut removed = Vec::new();
        for (shadow, key, write) in logs.partitions().flat_map(|shadow| shadow.writes().map(move |(key, write)| (shadow, key, write))) {
            let (id, owner) = ((write.group, write.index, write.revision), shadow.group);
            let blobs = || write.version.iter().flat_map(|version| &version.blobs).map(|blob| blob.blob);
            let is_followed = match subject {
                Subject::Key(followed) => key == followed,
                Subject::Group(_) => false,
                Subject::Blob(followed) => before.contains_key(&id) || blobs().any(|blob| blob == *followed),
            };
            if !is_followed || !shadow.owns(write.bucket, key) || self.writes.contains_key(&id) {
                continue;
            }
            let (blobs, has_row): (Vec<BlobId>, _) = (blobs().collect(), shadow.rows().rows().get(&write.row).is_some());
            let was = before.remove(&id).unwrap_or_else(|| {
                let path = format!("{}/{key}", bucket_name(write.bucket, logs));
                tell(
                    "committed",
                    format!("{path} revision {}: {}; {}", write.revision, content(write, &blobs), entry(write, status, drives)),
                );
                SeenWrite { path, owner, blobs: blobs.clone(), has_row: has_row || write.version.is_some() }
            });
            let name = || format!("{} revision {}", was.path, write.revision);
            if was.blobs != blobs {
                tell("moved", format!("{} has blobs {} instead of {}", name(), listed(&blobs), listed(&was.blobs)));
            }
            if has_row && was.owner != owner {
                tell("moved", format!("{} belongs to group {owner} instead of {}", name(), was.owner));
            }
            match (was.has_row, has_row) {
                (true, false) => removed.push(format!("{} is replaced, deleted or expired", name())),
                (false, true) => tell("restored", format!("{} exists again", name())),
                _ => {}
            }
            self.writes.insert(id, SeenWrite { owner, blobs, has_row, ..was });
        }
        // After the write that replaces them.
        removed.into_iter().for_each(|what| tell("removed", what));
        for ((.., revision), was) in before {
            tell("undone", format!("{} revision {revision} is in the history of no partition", was.path));
        }
        self.look_at_garbage(subject, logs, story);
    }

    fn look_at_garbage(&mut self, subject: &Subject, logs: &Logs, story: &mut Story) {
        let mut tell = |verb, what, blob| story.add(side::elapsed_ns(), verb, what, Some(format!("blob {blob}")));
        let (mut before, mut seen) = (std::mem::take(&mut self.garbage), BTreeSet::new());
        for shadow in logs.partitions() {
            for (blob, backups) in garbage(subject, shadow).into_iter().filter(|(blob, _)| seen.insert(*blob)) {
                let was = before.remove(&blob);
                if was.is_none() {
                    tell("queued", format!("as garbage in group {}", shadow.group), blob);
                }
                match was.unwrap_or_default() {
                    same if same == backups => {}
                    was if backups.is_empty() => tell("released", format!("by backups {}", listed(&was)), blob),
                    _ => tell("held", format!("for backups {}", listed(&backups)), blob),
                }
                self.garbage.insert(blob, backups);
            }
        }
        before.into_keys().for_each(|blob| tell("dequeued", "from the garbage".to_owned(), blob));
    }
}

/// The followed blobs in a partition's queue, each with the backups that hold it.
fn garbage(subject: &Subject, shadow: &ShadowReplica) -> Vec<(BlobId, Vec<u64>)> {
    let (rows, mut found) = (shadow.rows(), Vec::new());
    let holds: Holds = rows.rows().get(&[keys::HOLDS]).and_then(|value| decode(&[keys::HOLDS], &value).ok()).unwrap_or_default();
    for (row, _, GarbageRow { home, condemned }) in scan(rows, keys::family(keys::GARBAGE)) {
        let queued = keys::garbage_of(&row).map(|id| id.revision);
        let backups = || holds.iter().filter(|(_, hold)| Some(hold.revision) < queued).map(|(backup, _)| *backup).collect();
        found.extend(blobs_in(rows, condemned).into_iter().filter(|blob| is_about(subject, *blob, home)).map(|blob| (blob, backups())));
    }
    found
}

fn bucket_name(id: BucketId, logs: &Logs) -> String {
    let bucket = node_server::inspect::buckets(logs.root().rows()).into_iter().find(|bucket| bucket.id == id);
    bucket.map_or_else(|| format!("bucket {id}"), |bucket| bucket.name)
}

fn content(write: &ShadowWrite, blobs: &[BlobId]) -> String {
    let Some(version) = &write.version else { return "a delete".to_owned() };
    let value = version.value.as_ref().map_or_else(|| format!("ETag {}", version.etag), |value| format!("value {value}"));
    if blobs.is_empty() { format!("{value}, inline") } else { format!("{value} in blobs {}", listed(blobs)) }
}

/// Where the write is logged, and its leader if that still leads.
fn entry(ShadowWrite { group, index, term, .. }: &ShadowWrite, status: &[ReplicaStatus], drives: &Drives) -> String {
    let leader = status.iter().find(|one| (one.group, one.term, one.leader) == (*group, *term, Some(one.replica)));
    let leader = leader.map(|leader| format!(", led from {}", drives.label(leader.drive))).unwrap_or_default();
    format!("entry {index} of group {group} in term {term}{leader}")
}

fn listed(things: &[impl ToString]) -> String {
    things.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
