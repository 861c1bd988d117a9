//! The client's methods for multipart uploads.

use protocol::record::Headers;
use protocol::{Body, ChecksumKind, UploadId, WriterId};
use runtime::time::Instant;
use std::sync::atomic::Ordering;

use super::{ASK_WAIT, Client, CommandOutcome, Wait, capped, check_partitions, enough, owner_of};
use crate::client::borders::ListedKeys;
use crate::client::merge;
use crate::format::commands::{Command, Page, Query, UploadLine};
use crate::{BucketRef, CompletedUpload, Completion, Error, Part, Terms, Upload, UploadPage, UploadQuery};

impl Client {
    /// Begin a multipart upload.
    #[allow(clippy::too_many_arguments)]
    #[runtime::boxed]
    pub async fn create_upload(
        &self,
        bucket: &BucketRef,
        key: &str,
        headers: Headers,
        tags: Vec<(String, String)>,
        checksum: Option<(ChecksumKind, bool)>,
        created_ms: u64,
        deadline: Instant,
    ) -> Result<UploadId, Error> {
        let owner = owner_of(bucket, key)?;
        let number = self.counters.uploads.fetch_add(1, Ordering::Relaxed) + 1;
        let upload = new_upload(created_ms, self.counters.writer, number);
        runtime::probe::never_twice("upload", &[self.counters.writer.0, number]);
        let command = Command::CreateUpload { bucket: bucket.id, key: key.to_string(), upload, headers, tags, checksum, created_ms };
        let () = self.command(owner, &command, deadline).await?;
        Ok(upload)
    }

    /// The upload, if it is under way.
    #[runtime::boxed]
    pub async fn upload(&self, bucket: &BucketRef, key: &str, upload: UploadId, deadline: Instant) -> Result<Upload, Error> {
        let owner = owner_of(bucket, key)?;
        self.asked(owner, Query::Upload { bucket: bucket.id, key: key.to_string(), upload }, deadline).await
    }

    /// Commit a part with its own extra facts; one with the same number is replaced and its blobs queued as garbage.
    #[runtime::boxed]
    pub async fn put_part(&self, bucket: &BucketRef, key: &str, upload: UploadId, part: Part, deadline: Instant) -> Result<(), Error> {
        let owner = owner_of(bucket, key)?;
        let client = self.with(Terms { extra: part.extra.clone(), ..Terms::default() });
        client.command(owner, &Command::PutPart { bucket: bucket.id, key: key.to_string(), upload, part }, deadline).await
    }

    /// A client that returns parts with empty bodies. A thousand parts can have millions of blobs, of which it holds one reply at most.
    pub fn without_part_bodies(&self) -> Client {
        Client { drops_part_bodies: true, ..self.clone() }
    }

    pub(super) fn kept_of(&self, parts: Vec<Part>) -> impl Iterator<Item = Part> {
        parts.into_iter().map(|part| if self.drops_part_bodies { Part { body: Body::Blobs(Vec::new()), ..part } } else { part })
    }

    /// Parts of an upload under way with `number > after`, in order, at most `max`, and whether there are more.
    #[runtime::boxed]
    pub async fn list_parts(
        &self,
        bucket: &BucketRef,
        key: &str,
        upload: UploadId,
        after: u16,
        max: u32,
        deadline: Instant,
    ) -> Result<(Upload, Vec<Part>, bool), Error> {
        let owner = owner_of(bucket, key)?;
        let mut parts: Vec<Part> = Vec::new();
        loop {
            let left = max.saturating_sub(u32::try_from(parts.len()).unwrap_or(u32::MAX));
            let after = parts.last().map_or(after, |last| last.number);
            let query = Query::ListParts { bucket: bucket.id, key: key.to_string(), upload, after, max: left };
            let (begun, page): (Upload, Page<Part>) = self.asked(owner, query, deadline).await?;
            parts.extend(self.kept_of(page.entries));
            if !page.truncated || parts.len() >= max as usize {
                return Ok((begun, parts, page.truncated));
            }
        }
    }

    /// Make the listed parts a version of the key, in one command. Other parts are queued as garbage.
    ///
    /// A repeated Complete with the same parts returns the same record. That holds while it is among the partition's last 1000 results, or
    /// its object is the newest version. So after an unknown outcome the command is sent again if the upload has ended.
    ///
    /// The gateway computes the object's checksum. The partition checks only its kind and length, and compares the checksums of the listed
    /// parts.
    pub async fn complete_upload(
        &self,
        bucket: &BucketRef,
        key: &str,
        upload: UploadId,
        completion: Completion,
        wait: impl Into<Wait>,
    ) -> CommandOutcome<CompletedUpload> {
        let wait = wait.into();
        let owner = match owner_of(bucket, key) {
            Ok(owner) => owner,
            Err(error) => return CommandOutcome::without_answer(error),
        };
        let Completion { parts, conditions, checksum, modified_ms } = completion;
        let name = key.to_string();
        let command = Command::CompleteUpload { bucket: bucket.id, key: name, upload, parts, conditions, checksum, modified_ms };
        let seen = self.command_seen(owner, &command, wait).await;
        // The reply to one of thousands of parts is too large to be kept for a second try.
        if wait.settled > wait.deadline
            && matches!(seen.result, Err(Error::Unknown(_)))
            && self.upload(bucket, key, upload, runtime::time::now() + ASK_WAIT).await == Err(Error::NoSuchUpload)
        {
            let again = self.command_seen(owner, &command, (runtime::time::now() + ASK_WAIT).into()).await;
            // Any other failure says nothing about the first try.
            if matches!(again.result, Ok(_) | Err(Error::NoSuchUpload)) {
                return again;
            }
        }
        seen
    }

    /// Abort: the parts are queued as garbage. [`Error::NoSuchUpload`] if there is none.
    #[runtime::boxed]
    pub async fn abort_upload(&self, bucket: &BucketRef, key: &str, upload: UploadId, deadline: Instant) -> Result<(), Error> {
        let owner = owner_of(bucket, key)?;
        self.command(owner, &Command::AbortUpload { bucket: bucket.id, key: key.to_string(), upload }, deadline).await
    }

    /// Uploads under way, merged from the bucket's partitions.
    #[runtime::boxed]
    pub async fn list_uploads(&self, bucket: &BucketRef, query: UploadQuery, deadline: Instant) -> Result<UploadPage, Error> {
        let max = capped(query.max);
        check_partitions(bucket)?;
        let (prefix, delimiter, after) = (&query.prefix, query.delimiter.as_deref(), query.after_key.as_deref());
        let listed = ListedKeys { bucket: bucket.id, prefix, delimiter, after, passed: None, may_end_empty: false };
        let fetch = |index: usize, first: String, position: merge::Position, count| {
            let mut query = UploadQuery { max: count, ..query.clone() };
            if let Some((name, place)) = position.after {
                query.after_key = Some(name);
                query.after_upload = place.map(UploadId);
            }
            self.fetch_lines(bucket, index, first, Query::ListUploads { bucket: bucket.id, query }, deadline)
        };
        let page = listed.page(bucket.partitions.len(), max, enough(deadline), fetch).await?;
        let mut merged = UploadPage { truncated: page.truncated, ..UploadPage::default() };
        for line in page.entries {
            match line {
                UploadLine::Upload(upload) => merged.uploads.push(upload),
                UploadLine::Prefix(prefix) => merged.prefixes.push(prefix),
            }
        }
        Ok(merged)
    }
}

/// The id of a new upload. Uploads of one key are listed in id order, so the start time comes first. The first hex digit is a letter,
/// because some clients parse an all-digit id as a number. Ids of the first release began with the writer.
fn new_upload(created_ms: u64, writer: WriterId, number: u64) -> UploadId {
    let field = |value: u64, bits: u32| u128::from(value & ((1 << bits) - 1));
    // A writer does not begin 2^32 uploads within a millisecond.
    UploadId(0xa << 124 | field(created_ms, 44) << 80 | field(writer.0, 48) << 32 | field(number, 32))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_uploads_begin_with_a_letter_and_rise_with_their_beginning() {
        let ids = [(5, 9, 1), (5, 9, 2), (6, 1, 3), (1 << 43, 1 << 47, 1 << 31)];
        let ids = ids.map(|(created_ms, writer, number)| new_upload(created_ms, WriterId(writer), number));
        assert!(ids.is_sorted(), "{ids:x?}");
        assert!(ids.iter().all(|id| format!("{:032x}", id.0).starts_with('a')));
        let of_the_first_release = UploadId(u128::from(u64::MAX >> 4) << 64 | u128::from(u64::MAX));
        assert!(of_the_first_release < ids[0]);
        assert_ne!(new_upload(5, WriterId(9), 1), new_upload(5, WriterId(1), 9));
    }
}
