//! Sends a version that has parts, with the same numbers and borders.
//!
//! Always holds: the task has the id of the remote's upload before any part is sent. So the next try, by any leader, sends only the parts
//! that the remote does not list.

use super::body::OutgoingObject;
use super::destination::{STREAMS_MAX, check_echo, checked_id};
use super::fault::SendFault;
use super::headers;
use super::sender::soon;
use crate::body::digest;
use futures::TryStreamExt;
use futures::stream::FuturesUnordered;
use http::HeaderMap;
use metadata::replication::{RemoteUpload, TaskReport, TaskResult};
use protocol::record::PartRef;
use protocol::{UploadId, Version};
use remote::replica::ReplicaHeader;
use remote::{Part, Written};
use std::collections::BTreeMap;

/// An upload at the remote.
pub(super) struct OutgoingUpload<'a> {
    object: &'a OutgoingObject<'a>,
    pub remote: RemoteUpload,
    /// The parts that the remote had when it was resumed, by number.
    arrived: BTreeMap<u32, Part>,
}

impl<'a> OutgoingUpload<'a> {
    /// Resume the task's upload, or else create one with `headers`.
    pub async fn open(
        object: &'a OutgoingObject<'a>,
        mut headers: HeaderMap,
        replica: Option<&ReplicaHeader>,
    ) -> Result<OutgoingUpload<'a>, SendFault> {
        let (bucket, key, task) = (&object.destination.bucket, &object.source.key, &object.assignment.task);
        if let Some(remote) = task.upload.clone() {
            match bucket.list_parts(key, &remote.id).await.map_err(|error| (error.is_not_found(), SendFault::from(error))) {
                Ok(parts) => return Ok(OutgoingUpload { object, remote, arrived: parts.into_iter().map(|it| (it.number, it)).collect() }),
                Err((false, fault @ SendFault::Link(_))) => return Err(fault),
                // It is gone, or this key may not list parts.
                Err(_) => _ = bucket.abort_upload(key, &remote.id).await,
            }
        }
        if let Some(checksum) = object.record.checksum.as_ref().filter(|checksum| replica.is_some() && checksum.kind != digest::DEFAULT) {
            headers::set(&mut headers, "x-amz-checksum-algorithm", digest::name(checksum.kind))?;
            headers::set(&mut headers, "x-amz-checksum-type", digest::checksum_type(checksum.composite).as_str())?;
        }
        let created = bucket.create_upload(key, headers).await?;
        check_echo(replica, &created.headers)?;
        let remote = RemoteUpload { id: checked_id(created.id)?, change: task.change };
        let result = TaskResult::UploadOpened(remote.id.clone());
        object.sender.report(TaskReport { place: object.assignment.place.clone(), change: task.change, result }).await?;
        Ok(OutgoingUpload { object, remote, arrived: BTreeMap::new() })
    }

    /// Send the missing `parts` of the upload `local`, and complete with `headers`. An upload that cannot succeed any more is aborted.
    pub async fn finish(&self, local: UploadId, parts: &[PartRef], headers: HeaderMap) -> Result<Written, SendFault> {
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
        let (mut sending, mut sent, mut start) = (FuturesUnordered::new(), Vec::new(), 0);
        for part in parts {
            if sending.len() == STREAMS_MAX {
                sent.extend(sending.try_next().await?);
            }
            sending.push(self.send_part(local, *part, start));
            start += part.bytes;
        }
        sent.extend(sending.try_collect::<Vec<Part>>().await?);
        sent.sort_by_key(|part| part.number);
        self.object.check_still_due().await?;
        Ok(self.object.destination.bucket.complete_upload(&self.object.source.key, &self.remote.id, &sent, headers).await?)
    }

    /// `start` is the part's place in the object.
    async fn send_part(&self, local: UploadId, part: PartRef, start: u64) -> Result<Part, SendFault> {
        let (object, number, range) = (self.object, u32::from(part.number), start..start + part.bytes);
        if let Some(arrived) = self.arrived.get(&number).filter(|arrived| arrived.size == part.bytes) {
            return Ok(arrived.clone());
        }
        let _turn = object.turn(part.bytes).await;
        object.check_still_due().await?;
        let (metadata, key) = (&object.sender.resources.cluster.metadata, &object.source.key);
        let row = metadata.completed_parts(&object.source.bucket, key, local, part.number, 1, soon()).await?.pop();
        let row = row.filter(|row| row.number == part.number).ok_or(SendFault::Gone)?;
        let digest = object.digest(range.clone(), Some(&row.etag), row.checksum.as_ref()).await?;
        let sent = object.destination.bucket.upload_part(key, &self.remote.id, number, digest, object.body(range, false)).await;
        sent.map_err(|error| object.fault_of(error))
    }

    async fn is_version_removed(&self) -> bool {
        let OutgoingObject { sender, source, assignment, record, .. } = self.object;
        let id = assignment.extra.version_id(&assignment.version);
        let found = sender.resources.cluster.metadata.get_seen(&source.bucket, &source.key, Some(id), soon()).await;
        found.is_ok_and(|(found, _)| found.version.as_ref().map(Version::revision) != Some(record.revision))
    }
}
