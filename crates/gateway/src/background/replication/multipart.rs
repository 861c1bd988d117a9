//! Sends a version that has parts, to a Keepstone with the same numbers and borders.
//!
//! Always holds:
//! - The task has the id of the remote's upload before any part is sent. So the next try, by any leader, sends only the parts that the
//!   remote does not list.
//! - An upload that has vanished at a plain remote after this leader's Complete is begun again only after a look at the key.

use super::body::OutgoingObject;
use super::borders::{self, OutgoingPart};
use super::destination::{STREAMS_MAX, check_echo, checked_id};
use super::doubts::given_up;
use super::fault::SendFault;
use super::headers;
use super::sender::REPLY_TIMEOUT;
use crate::body::digest;
use futures::TryStreamExt;
use futures::stream::FuturesUnordered;
use http::HeaderMap;
use md5::{Digest, Md5};
use metadata::replication::{RemoteUpload, TaskReport, TaskResult};
use protocol::record::PartRef;
use protocol::{UploadId, Version};
use remote::replica::ReplicaHeader;
use remote::{Part, Written};
use runtime::time::now;
use std::collections::BTreeMap;

/// The errors of a Complete that has certainly stored nothing. After any other, an hourly retry might add a copy each time.
const REFUSALS: [&str; 4] = ["EntityTooLarge", "EntityTooSmall", "InvalidPart", "InvalidPartOrder"];

/// An upload at the remote.
pub(super) struct OutgoingUpload<'a> {
    object: &'a OutgoingObject<'a>,
    pub remote: RemoteUpload,
    /// The parts that the remote had when it was resumed, by number.
    arrived: BTreeMap<u32, Part>,
}

/// What became of a task's upload.
pub(super) enum UploadState<'a> {
    Open(OutgoingUpload<'a>),
    /// A plain remote serves the version, though no answer to a Complete said so. With the answer to a HEAD.
    Completed(Written),
}

impl<'a> OutgoingUpload<'a> {
    /// Resume the task's upload, or else create one with `headers`.
    pub(super) async fn open(
        object: &'a OutgoingObject<'a>,
        mut headers: HeaderMap,
        replica: Option<&ReplicaHeader>,
    ) -> Result<UploadState<'a>, SendFault> {
        let (bucket, key, task) = (&object.destination.bucket, &object.source.key, &object.assignment.task);
        if let Some(remote) = task.upload.clone() {
            let (is_gone, fault) = match bucket.list_parts(key, &remote.id).await {
                Ok(parts) => {
                    object.sender.doubts.check_refused(object.destination, key, object.assignment).await?;
                    let arrived = parts.into_iter().map(|part| (part.number, part)).collect();
                    return Ok(UploadState::Open(OutgoingUpload { object, remote, arrived }));
                }
                Err(error) => (error.is_not_found(), SendFault::from(error)),
            };
            if !is_gone && matches!(fault, SendFault::Link(_)) {
                return Err(fault);
            }
            // It is gone, or this key may not list parts.
            _ = bucket.abort_upload(key, &remote.id).await;
            let (doubts, place) = (&object.sender.doubts, &object.assignment.place);
            // Without a Complete, a match would be the copy of an earlier version with the same content.
            let etag = doubts.expected_etag(place).filter(|_| replica.is_none());
            if let Some(etag) = &etag
                && let Some(found) = fetch_copy(object, etag, &headers).await?
            {
                return Ok(UploadState::Completed(found));
            }
            if replica.is_none() && (is_gone || etag.is_some()) {
                doubts.count(place, "its upload has vanished there")?;
            }
        }
        if let Some(checksum) = object.record.checksum.as_ref().filter(|checksum| replica.is_some() && checksum.kind != digest::DEFAULT) {
            headers::set(&mut headers, "x-amz-checksum-algorithm", digest::name(checksum.kind))?;
            headers::set(&mut headers, "x-amz-checksum-type", digest::checksum_type(checksum.composite).as_str())?;
        }
        let created = bucket.create_upload(key, headers).await?;
        check_echo(replica, &created.headers)?;
        let remote = RemoteUpload { id: checked_id(created.id)?, change: task.change };
        runtime::probe::waypoint("replication-upload-created").await;
        let result = TaskResult::UploadOpened(remote.id.clone());
        object.sender.report(TaskReport { place: object.assignment.place.clone(), change: task.change, result }).await?;
        Ok(UploadState::Open(OutgoingUpload { object, remote, arrived: BTreeMap::new() }))
    }

    /// Send the missing `parts` of the upload `local`, and complete with `headers`. An upload that cannot succeed any more is aborted.
    pub(super) async fn finish(&self, local: UploadId, parts: &[PartRef], headers: HeaderMap) -> Result<Written, SendFault> {
        let result = self.send_and_complete(local, parts, headers).await;
        let is_futile = match &result {
            Ok(_) | Err(SendFault::Link(_) | SendFault::Denied(_)) => false,
            Err(SendFault::Version(_)) => true,
            Err(SendFault::Local(_) | SendFault::Gone) => self.is_version_removed().await,
        };
        if is_futile && let Err(error) = self.object.destination.bucket.abort_upload(&self.object.source.key, &self.remote.id).await {
            tracing::debug!(%error, "an upload stays open at the remote");
        }
        result
    }

    async fn send_and_complete(&self, local: UploadId, parts: &[PartRef], headers: HeaderMap) -> Result<Written, SendFault> {
        let OutgoingObject { sender, destination, assignment, source, .. } = self.object;
        let (mut sending, mut sent) = (FuturesUnordered::new(), Vec::new());
        for part in if destination.is_plain() { borders::even(parts) } else { borders::original(parts) } {
            if sending.len() == runtime::shrinkable("replication-streams", STREAMS_MAX, 2) {
                sent.extend(sending.try_next().await?);
            }
            sending.push(self.send_part(local, part));
        }
        sent.extend(sending.try_collect::<Vec<Part>>().await?);
        sent.sort_by_key(|part| part.number);
        runtime::probe::waypoint("replication-before-complete").await;
        self.object.check_still_due().await?;
        sender.doubts.expect_etag(&assignment.place, etag_of(&sent));
        destination.bucket.complete_upload(&source.key, &self.remote.id, &sent, headers).await.map_err(|error| {
            sender.doubts.note_refusal(&assignment.place);
            let is_refused = error.code().is_some_and(|code| REFUSALS.contains(&code));
            match SendFault::from(error) {
                SendFault::Version(cause) if destination.is_plain() && !is_refused => given_up(&cause),
                fault => fault,
            }
        })
    }

    async fn send_part(&self, local: UploadId, part: OutgoingPart) -> Result<Part, SendFault> {
        let (object, number) = (self.object, u32::from(part.number));
        if let Some(arrived) = self.arrived.get(&number).filter(|arrived| arrived.size == part.bytes()) {
            return Ok(arrived.clone());
        }
        let _turn = object.turn(part.bytes()).await;
        object.check_still_due().await?;
        let (metadata, key) = (&object.sender.resources.cluster.metadata, &object.source.key);
        let digest = if part.is_original {
            let row = metadata.completed_parts(&object.source.bucket, key, local, part.number, 1, now() + REPLY_TIMEOUT).await?.pop();
            let row = row.filter(|row| row.number == part.number).ok_or(SendFault::Gone)?;
            object.digest(part.range.clone(), Some(&row.etag), row.checksum.as_ref()).await?
        } else {
            object.digest(part.range.clone(), None, None).await?
        };
        let sent = object.destination.bucket.upload_part(key, &self.remote.id, number, digest, object.body(part.range, false)).await;
        sent.map_err(|error| object.fault_of(error))
    }

    async fn is_version_removed(&self) -> bool {
        let OutgoingObject { sender, source, assignment, record, .. } = self.object;
        let id = assignment.extra.version_id(&assignment.version);
        let found = sender.resources.cluster.metadata.get_seen(&source.bucket, &source.key, Some(id), now() + REPLY_TIMEOUT).await;
        found.is_ok_and(|(found, _)| found.version.as_ref().map(Version::revision) != Some(record.revision))
    }
}

/// The current version at a plain remote, if it has this ETag, the object's size, and the metadata in `sent`.
async fn fetch_copy(object: &OutgoingObject<'_>, etag: &str, sent: &HeaderMap) -> Result<Option<Written>, SendFault> {
    let head = match object.destination.bucket.head_object(&object.source.key, None).await {
        Ok(head) => head,
        // A key that may not list gets 403 for an object that is missing.
        Err(error) if error.is_not_found() || error.status() == Some(403) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let is_copy = head.etag() == Some(etag) && head.length() == Some(object.record.bytes) && headers::has_metadata(&head.headers, sent);
    let version_id = head.version_id().map(str::to_owned);
    Ok(is_copy.then(|| Written { version_id, etag: Some(etag.to_owned()), headers: head.headers }))
}

/// The ETag that S3 gives an object of these parts.
fn etag_of(parts: &[Part]) -> String {
    let digests: Vec<u8> = parts.iter().flat_map(|part| hex::decode(&part.etag).unwrap_or_default()).collect();
    format!("{}-{}", hex::encode(Md5::digest(digests)), parts.len())
}
