//! Keeps a recovered partition, and its later children, from putting their past over what a plain remote has got since.
//!
//! The recovered rows do not know what was sent after them. Ids and contents decide, because the two sides' clocks need not agree.
//! A Keepstone orders versions and tags itself.
//!
//! Always holds, for a version from before the recovery:
//! - It is sent only over a copy of itself or of an older version.
//! - Unless a resync has asked for it, it changes no metadata of its copy, and creates no key at a remote without versions.
//!   That holds on every link, also on one that is newer than the recovery.
//! - It changes the tags of its copy only if a resync has asked for that, or if a client has set them since the recovery.

use super::destination::{Destination, KeyVersion, VERSIONS_MAX};
use super::fault::SendFault;
use super::headers;
use super::sender::{LinkSender, REPLY_TIMEOUT};
use crate::buckets::reference;
use crate::replication::{DigestReader, RecoveredLink, ResyncMarks, link_row_name};
use control::feature;
use http::HeaderMap;
use keys::object_keys::ObjectName;
use metadata::replication::{Assignment, TaskCauses, VersionState};
use metadata::{ListedVersion, Lock, VersionQuery};
use protocol::{RankedId, Record, Version, VersionId};
use runtime::time::now;
use sha2::{Digest, Sha256};

/// Most versions of this side whose bytes are compared with those that the remote serves.
const READS_MAX: usize = 4;
/// How the stored reason of a task begins that fails for one of the next three.
pub(super) const RESTORED: &str = "it is from before a restore";
const MAY_BE_NEWER: &str = "the remote has another version of the key, which may be newer. \
    Write the key again with the content that should be current, or delete it";
const MAY_BE_AMENDED: &str = "its copy has other tags or metadata, which may be newer. \
    Set those that should hold, or send this side's with `keepstone replication resync`, once no backfill runs";
const MAY_BE_DELETED: &str = "the remote lacks the key, which may have been deleted since. \
    Delete it here too, or send it with `keepstone replication resync`, once no backfill runs";

/// A task of a version from before a recovery.
struct RestoredTask<'a> {
    sender: &'a LinkSender,
    destination: &'a Destination,
    key: &'a str,
    assignment: &'a Assignment,
    lock: Lock,
    link: RecoveredLink,
    /// `None` while the level is held at 10. The date of the tags and the [`ResyncMarks`] then stand in for them.
    causes: Option<TaskCauses>,
}

/// Fails with [`SendFault::Version`] if sending might hide, destroy or undo something newer. `lock` is the one that the task sends.
pub(super) async fn check(
    sender: &LinkSender,
    destination: &Destination,
    key: &str,
    assignment: &Assignment,
    lock: Lock,
) -> Result<(), SendFault> {
    let walks = &sender.resources.walks;
    if !destination.is_plain() || !walks.predates_recovery(sender.partition, &assignment.version, now() + REPLY_TIMEOUT).await? {
        return Ok(());
    }
    let links = walks.links(sender.partition, Some(sender.bucket.id), now() + REPLY_TIMEOUT).await?;
    let status = links.into_iter().find(|link| link.id == sender.link.id).ok_or(metadata::Error::StaleAttempt)?;
    let recovery_number = walks.last_recovery(sender.partition, now() + REPLY_TIMEOUT).await?.ok_or(metadata::Error::StaleAttempt)?;
    let link = RecoveredLink { partition: sender.partition, recovery_number, status };
    let causes = if sender.resources.cluster.control.level() >= feature::TASK_CAUSES {
        Some(walks.task_causes(sender.partition, link.status.link(), assignment.place.clone(), now() + REPLY_TIMEOUT).await?)
    } else {
        None
    };
    Box::pin(RestoredTask { sender, destination, key, assignment, lock, link, causes }.check()).await
}

impl RestoredTask<'_> {
    async fn check(&self) -> Result<(), SendFault> {
        let Assignment { task, version, extra, remote_version, .. } = self.assignment;
        let (has_body, record) = (task.body_since.is_some(), if let Version::Object(record) = version { Some(record) } else { None });
        if !has_body && remote_version.is_some() {
            return self.check_copy(record, remote_version.as_deref()).await;
        }
        let mut theirs = self.destination.fetch_versions(self.key).await?;
        let Some(current) = theirs.first().cloned() else {
            let may_be_deleted = has_body && record.is_some() && !self.destination.is_versioned();
            return if may_be_deleted && !self.is_asked_by_resync().await? { Err(refusal(MAY_BE_DELETED)) } else { Ok(()) };
        };
        let own = KeyVersion { id: remote_version.clone(), content: record.map(|record| (record.bytes, record.etag.clone())) };
        let own_id = VersionId::Ranked(extra.ranked_id(self.sender.bucket.id, version.revision()));
        // Tags and locks go only to the version itself.
        let (older_ids, older) = if has_body { self.fetch_older(own_id).await? } else { Default::default() };
        if !may_send(&own, &older, &theirs) {
            // With versions, the copy of an older one is known by its id.
            let mut candidates = vec![(own_id, &own)];
            candidates.extend(older_ids.into_iter().zip(&older).filter(|_| current.id.is_none()));
            candidates.retain(|(_, it)| it.bytes().is_some() && it.bytes() == current.bytes());
            candidates.truncate(READS_MAX);
            if let Some(original) = self.find_original(&current, candidates).await? {
                theirs[0].content.clone_from(&original.content);
            }
        }
        if !may_send(&own, &older, &theirs) {
            return Err(refusal(MAY_BE_NEWER));
        }
        let is_own_copy = theirs[0].content == own.content && (current.id.is_none() || older.iter().all(|it| it.id != current.id));
        self.check_copy(record.filter(|_| is_own_copy), current.id.as_deref()).await
    }

    /// Fails if the task would replace what the remote's version `id` has with something else of `record`.
    async fn check_copy(&self, record: Option<&Record>, id: Option<&str>) -> Result<(), SendFault> {
        let (Some(record), Destination { bucket, options, .. }) = (record, self.destination) else { return Ok(()) };
        let mut is_same = true;
        if self.assignment.task.body_since.is_some() {
            let sent = headers::of_object(self.assignment, record, Lock::default(), true, options)?;
            is_same = headers::has_metadata(&bucket.head_object(self.key, id).await?.headers, &sent);
        }
        if !options.no_tags && !self.has_new_tags() {
            match bucket.get_tags(self.key, id).await {
                Ok(tags) => is_same &= tags.len() == record.tags.len() && tags.iter().all(|tag| record.tags.contains(tag)),
                // The copy is gone, or the store has no tags at all.
                Err(error) if error.is_not_found() || error.status() == Some(501) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if is_same || self.is_asked_by_resync().await? {
            return Ok(());
        }
        // That undoes nothing, so it need not wait for the operator.
        self.destination.tighten_lock(self.key, id, self.lock).await?;
        Err(refusal(MAY_BE_AMENDED))
    }

    /// Whether `cause` is a change since the recovery. The causes were read after the assignment, so one may be too new for it.
    fn is_since_recovery(&self, cause: Option<u64>) -> bool {
        cause.is_some_and(|change| change <= self.assignment.task.change && !self.link.status.may_be_outdated(change))
    }

    /// Whether a client has set the tags since the recovery.
    fn has_new_tags(&self) -> bool {
        let Assignment { task, extra, .. } = self.assignment;
        if let Some(causes) = self.causes {
            return self.is_since_recovery(causes.tags);
        }
        // The date of the tags is from a gateway's clock, so the task must show a change since the recovery too.
        let is_amended = !self.link.status.may_be_outdated(task.change) && task.body_since != Some(task.change);
        // The number of a recovery is the second in which it was decided.
        let recovered_ms = self.link.recovery_number.saturating_add(1).saturating_mul(1000);
        is_amended && extra.tags_rank() >= RankedId::rank_at(recovered_ms)
    }

    /// Whether a resync has asked for the task since the recovery.
    async fn is_asked_by_resync(&self) -> Result<bool, SendFault> {
        if let Some(causes) = self.causes {
            return Ok(self.is_since_recovery(causes.resync));
        }
        let (status, change) = (&self.link.status, self.assignment.task.change);
        if status.may_be_outdated(change) {
            return Ok(false);
        }
        // A cached directory may lack the mark of a resync that has just begun, and a refused task is not retried.
        let directory = self.sender.resources.cluster.control.directory_now(now() + REPLY_TIMEOUT).await;
        let directory = directory.map_err(|error| SendFault::Local(error.to_string()))?;
        let marks = directory.get::<ResyncMarks>(&link_row_name(status.bucket, &status.remote));
        Ok(marks.is_some_and(|marks| marks.covers(&self.link, change)))
    }

    /// The candidate that has the bytes of `copy`. Parts that were cut anew, and encryption, give a copy another ETag.
    async fn find_original<'a>(
        &self,
        copy: &KeyVersion,
        candidates: Vec<(VersionId, &'a KeyVersion)>,
    ) -> Result<Option<&'a KeyVersion>, SendFault> {
        if candidates.is_empty() {
            return Ok(None);
        }
        let LinkSender { resources, bucket, .. } = self.sender;
        let _of_link = self.destination.stream(self.sender.rate.bytes_per_second()).await;
        let _of_node = resources.streams.acquire().await.expect("the semaphore is never closed");
        let mut response = self.destination.bucket.get_object(self.key, copy.id.as_deref(), HeaderMap::new()).await?;
        let (mut hash, mut bytes_left) = (Sha256::new(), copy.bytes());
        while let (Some(left), Some(chunk)) = (bytes_left, response.chunk().await?) {
            bytes_left = left.checked_sub(chunk.len() as u64);
            hash.update(chunk);
        }
        let theirs: [u8; 32] = hash.finalize().into();
        let reader = DigestReader::with_path(&resources.cluster, resources.read.clone());
        for (id, candidate) in candidates {
            let ours = reader.sha256(&reference(bucket), ObjectName { bucket: &bucket.name, key: self.key }, id).await;
            if ours.map_err(|why| SendFault::Version(format!("a version of its key cannot be read in this cluster: {why}")))?
                == Some(theirs)
            {
                return Ok(Some(candidate));
            }
        }
        Ok(None)
    }

    /// The versions below `own`, newest first, with their ids here.
    async fn fetch_older(&self, own: VersionId) -> Result<(Vec<VersionId>, Vec<KeyVersion>), SendFault> {
        let (resources, bucket, key) = (&self.sender.resources, reference(&self.sender.bucket), self.key);
        let query = VersionQuery { prefix: key.to_owned(), after_key: Some(key.to_owned()), max: VERSIONS_MAX, ..VersionQuery::default() };
        let (mut names, mut contents) = (Vec::new(), Vec::new());
        for entry in resources.cluster.metadata.list_versions_after(&bucket, query, Some(own), now() + REPLY_TIMEOUT).await?.entries {
            let Some((_, id, _)) = entry.version(bucket.id).filter(|(listed, ..)| *listed == key) else { continue };
            names.push((key.to_owned(), id));
            contents.push(if let ListedVersion::Object { bytes, etag, .. } = entry { Some((bytes, etag)) } else { None });
        }
        let states = resources.walks.version_states(&bucket, &self.link.status.remote, &names, now() + REPLY_TIMEOUT).await?;
        let id_in = |state| if let VersionState::Completed { remote_version } = state { remote_version } else { None };
        let older = states.into_iter().zip(contents).map(|(state, content)| KeyVersion { id: id_in(state), content }).collect();
        Ok((names.into_iter().map(|(_, id)| id).collect(), older))
    }
}

fn refusal(why: &str) -> SendFault {
    SendFault::Version(format!("{RESTORED}, and {why}"))
}

/// `theirs` begins with the remote's current version.
fn may_send(own: &KeyVersion, older: &[KeyVersion], theirs: &[KeyVersion]) -> bool {
    let Some((current, covered)) = theirs.split_first() else { return true };
    let is_older = |copy: &KeyVersion| older.iter().any(|it| if copy.id.is_some() { it.id == copy.id } else { it.content == copy.content });
    let has_parts = |it: &KeyVersion| it.content.as_ref().is_some_and(|(_, etag)| etag.contains('-'));
    let may_be_own = |copy: &KeyVersion| copy.content == own.content || (has_parts(own) && has_parts(copy) && copy.bytes() == own.bytes());
    // Its own copy below another version shows that the remote is past it.
    let is_covered = own.content.is_some() && covered.iter().any(|copy| may_be_own(copy) && !is_older(copy));
    current.content == own.content || (is_older(current) && !is_covered)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Words such as `id:etag`. Either half may be empty.
    fn versions(text: &str) -> Vec<KeyVersion> {
        let given = |half: &str| (!half.is_empty()).then(|| half.to_owned());
        let halves = text.split_whitespace().map(|word| word.split_once(':').unwrap());
        halves.map(|(id, etag)| KeyVersion { id: given(id), content: given(etag).map(|etag| (1, etag)) }).collect()
    }

    #[test]
    fn a_version_goes_only_over_its_own_copy_or_that_of_an_older_one() {
        for (own, older, theirs, is_sent) in [
            (":b", "1:a", "1:a", true),
            (":b", "1:a", "2:b 1:a", true),
            (":b", "1:a", "3:c 2:b 1:a", false),
            (":b", "1:a", "3:a 1:a", false),
            (":b", "1:a", "3: 1:a", false),
            (":b", "4:a", "4:a 3:a 2:b 1:a", false),
            (":b-2", "4:a", "4:a 2:c-2 1:a", false),
            (":a", "2:b 1:a", "2:b 1:a", true),
            (":", "1:a", "1:a", true),
            (":", "1:a", "3:c 2: 1:a", false),
            (":b", ":a", ":a", true),
            (":b", ":a", ":c", false),
        ] {
            assert_eq!(may_send(&versions(own)[0], &versions(older), &versions(theirs)), is_sent, "{own} after {older} over {theirs}");
        }
    }
}
