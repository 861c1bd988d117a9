//! Carries out one task: reads it afresh with its version, sends what the remote lacks, and reports.
//!
//! Always holds:
//! - A report names the change whose tags and lock were really sent.
//! - A task without a body creates nothing at the remote.
//! - A plain remote never gets one of this cluster's version ids.

use super::body::OutgoingObject;
use super::destination::{Destination, NOT_ENCRYPTED, check_echo};
use super::doubts::{self, IN_DOUBT};
use super::fault::SendFault;
use super::headers;
use super::multipart::{OutgoingUpload, UploadState};
use super::restored::{self, RESTORED};
use super::sender::{LinkSender, REPLY_TIMEOUT};
use crate::buckets::reference;
use http::{HeaderMap, Method};
use metadata::replication::{Assignment, QueuedTask, TaskReport, TaskResult};
use metadata::{Lock, VersionSource};
use protocol::{Body, Record, Version};
use remote::Written;
use remote::replica::{ReplicaHeader, foreign_id_headers};
use runtime::probe::waypoint;
use runtime::time::{now, wall_ms};
use std::sync::atomic::Ordering;

/// How often a record is read whose blobs are gone, before its task fails. The mover may have replaced them.
const READS_MAX: u32 = 3;

/// What the link learns from a transfer that ended without a fault.
#[derive(Default)]
pub(super) struct TaskProgress {
    /// The remote took a write.
    pub is_acknowledged: bool,
    /// The key has another pending task.
    pub has_next: bool,
}

/// Returns once the result is committed. Fails only with [`SendFault::Link`] or [`SendFault::Local`].
/// `is_resumed`: an operator has resumed the link since the task took its position.
pub(super) async fn run(
    sender: &LinkSender,
    destination: &Destination,
    task: &QueuedTask,
    is_resumed: bool,
) -> Result<TaskProgress, SendFault> {
    let _turn = sender.resources.transfers.acquire().await.expect("the semaphore is never closed");
    let mut reads = 0;
    while let Some(assignment) = sender.resources.walks.assignment(sender.partition, sender.link, task, now() + REPLY_TIMEOUT).await? {
        reads += 1;
        let mut transfer = TaskTransfer::new(sender, destination, &task.key, &assignment);
        let sent = match &assignment.task.failure {
            Some((_, reason)) if awaits_operator(reason) && !is_resumed => Err(SendFault::Version(reason.clone())),
            _ => match transfer.send().await {
                Err(fault) => Err(transfer.bounded(fault).await),
                sent => sent,
            },
        };
        let result = match sent {
            Ok(result) => result,
            Err(SendFault::Gone) if reads < READS_MAX => continue,
            Err(fault @ (SendFault::Link(_) | SendFault::Local(_))) => return Err(fault),
            Err(fault) => {
                if matches!(fault, SendFault::Denied(_)) {
                    destination.probe().await?;
                }
                TaskResult::Failed { at_ms: wall_ms(), reason: fault.to_string() }
            }
        };
        let is_acknowledged = matches!(result, TaskResult::Completed(_));
        let change = if is_acknowledged { transfer.change } else { assignment.task.change };
        sender.doubts.forget(&assignment.place);
        waypoint("replication-sent").await;
        sender.report(TaskReport { place: assignment.place.clone(), change, result }).await?;
        return Ok(TaskProgress { is_acknowledged, has_next: assignment.has_next });
    }
    Ok(TaskProgress::default())
}

/// Whether each retry of a task that failed for this reason would leave another copy at the remote, or might read a whole one in vain.
fn awaits_operator(reason: &str) -> bool {
    [NOT_ENCRYPTED, IN_DOUBT, RESTORED].iter().any(|start| reason.starts_with(start))
}

struct TaskTransfer<'a> {
    sender: &'a LinkSender,
    destination: &'a Destination,
    key: &'a str,
    assignment: &'a Assignment,
    /// Exactly if the remote is a Keepstone.
    replica: Option<ReplicaHeader>,
    lock: Lock,
    /// The change that the remote has after a success.
    change: u64,
    /// The id of an imported version at its source, if the remote is to show it.
    foreign_id: Option<String>,
    /// The remote may have made a version that the next try would not find.
    may_have_stored: bool,
}

impl<'a> TaskTransfer<'a> {
    fn new(sender: &'a LinkSender, destination: &'a Destination, key: &'a str, assignment: &'a Assignment) -> TaskTransfer<'a> {
        let replica = (!destination.is_plain()).then(|| headers::replica(sender.bucket.id, assignment));
        // A legal hold is lifted on each side.
        let lock = Lock { hold: assignment.extra.lock.hold.filter(|is_on| *is_on), ..assignment.extra.lock };
        TaskTransfer {
            sender,
            destination,
            key,
            assignment,
            replica,
            lock,
            change: assignment.task.change,
            foreign_id: None,
            may_have_stored: false,
        }
    }

    /// `fault`, unless a repeat would add one copy too many to a plain remote.
    async fn bounded(&self, fault: SendFault) -> SendFault {
        match fault {
            _ if !self.may_have_stored || !self.destination.is_plain() => fault,
            SendFault::Version(reason) if awaits_operator(&reason) => SendFault::Version(reason),
            // These are retried hourly, and the count does not last that long.
            SendFault::Version(cause) | SendFault::Denied(cause) => doubts::given_up(&cause),
            _ => {
                let (doubts, place) = (&self.sender.doubts, &self.assignment.place);
                let Err(last) = doubts.count(place, &fault.to_string()) else { return fault };
                if !self.is_absent_at_remote().await {
                    return last;
                }
                doubts.forget(place);
                fault
            }
        }
    }

    /// Whether the remote shows that no try took effect, as when it answers probes and drops writes. That is a fault of the link.
    async fn is_absent_at_remote(&self) -> bool {
        match (self.destination.bucket.head_object(self.key, None).await, &self.assignment.version) {
            (Ok(head), Version::Object(record)) => head.length().is_some_and(|bytes| bytes != record.bytes),
            (Ok(_), Version::Marker(_)) => true,
            (Err(error), version) => error.is_not_found() && matches!(version, Version::Object(_)),
        }
    }

    async fn send(&mut self) -> Result<TaskResult, SendFault> {
        let Assignment { task, version, is_superseded, remote_version, .. } = self.assignment;
        // Without a version id, even tags would go to the newer version.
        if *is_superseded && (task.body_since.is_some() || remote_version.is_none()) {
            return Ok(TaskResult::Dropped);
        }
        if task.upload.is_none() {
            self.sender.doubts.check_refused(self.destination, self.key, self.assignment).await?;
        }
        self.leave_out_ended_retention().await?;
        self.destination.check_lock(self.lock).await?;
        restored::check(self.sender, self.destination, self.key, self.assignment, self.lock).await?;
        self.foreign_id = self.fetch_foreign_id().await?;
        let written = match version {
            Version::Object(record) if task.body_since.is_none() => return self.send_change(record).await,
            Version::Object(record) => self.send_object(record).await?,
            Version::Marker(_) => {
                let deleted = self.destination.bucket.delete_object(self.key, None, self.replica_headers()).await;
                deleted.inspect_err(|error| self.note_failed_write(error))?
            }
        };
        self.may_have_stored = true;
        // Some stores make no marker where there is nothing to hide, and keep no versions of an empty folder.
        let may_lack_id = match version {
            Version::Object(record) => record.bytes == 0 && self.key.ends_with('/'),
            Version::Marker(_) => true,
        };
        if may_lack_id && self.destination.is_plain() && written.version_id.is_none() {
            self.destination.probe().await?;
            if matches!(version, Version::Marker(_)) {
                self.destination.check_hidden(self.key).await?;
            }
            return Ok(TaskResult::Completed(None));
        }
        let remote_version = self.destination.check_answer(self.replica.as_ref(), &written)?;
        if self.destination.is_plain() && self.assignment.extra.encryption.is_some() {
            self.destination.check_encrypted_copy(self.key, &written).await?;
        }
        Ok(TaskResult::Completed(remote_version))
    }

    async fn fetch_foreign_id(&self) -> Result<Option<String>, SendFault> {
        let (LinkSender { resources, bucket, .. }, Assignment { task, version, extra, .. }) = (self.sender, self.assignment);
        if self.replica.is_none() || !extra.has_alias() || task.body_since.is_none() {
            return Ok(None);
        }
        let asked = vec![(self.key.to_owned(), extra.ranked_id(bucket.id, version.revision()))];
        Ok(resources.cluster.metadata.foreign_ids(&reference(bucket), asked, now() + REPLY_TIMEOUT).await?.into_values().next())
    }

    /// Stores refuse a date that is past. This node's clock alone does not decide that: a wrong one would strip the lock.
    async fn leave_out_ended_retention(&mut self) -> Result<(), SendFault> {
        if let Some(retention) = self.lock.retention.filter(|retention| retention.until_ms <= wall_ms()) {
            let clock_ms = self.sender.resources.cluster.control.majority_clock_ms(now() + REPLY_TIMEOUT).await;
            if !clock_ms.is_ok_and(|clock_ms| retention.until_ms <= clock_ms) {
                return Err(SendFault::Local("the cluster's clocks do not yet agree that the retention has ended".into()));
            }
            self.lock.retention = None;
        }
        Ok(())
    }

    async fn send_object(&mut self, record: &Record) -> Result<Written, SendFault> {
        let TaskTransfer { sender, destination, key, assignment, .. } = *self;
        let object = OutgoingObject::open(sender, destination, assignment, key, record).await?;
        let mut headers = headers::of_object(assignment, record, self.lock, destination.is_plain(), &destination.options)?;
        headers.extend(self.replica_headers());
        if let Body::Parts { upload: local, parts } = &record.body {
            let upload = match OutgoingUpload::open(&object, headers, self.replica.as_ref()).await? {
                UploadState::Open(upload) => upload,
                UploadState::Completed(found) => {
                    self.may_have_stored = true;
                    return self.adopt(record, found).await;
                }
            };
            if upload.remote.change != self.change {
                // The upload has older tags. They must lose against those that the rest of the task sends.
                self.change = upload.remote.change;
                self.replica.iter_mut().for_each(|replica| replica.tags_rank = 0);
            }
            let written = upload.finish(*local, parts, self.replica_headers()).await?;
            if destination.is_plain() {
                // Ceph 16 loses the lock and the tags of CreateMultipartUpload. Newer tags follow anyway.
                self.may_have_stored = true;
                destination.tighten_lock(key, written.version_id.as_deref(), self.lock).await?;
                if self.change == assignment.task.change {
                    destination.mend_lost_tags(key, written.version_id.as_deref(), &record.tags).await?;
                }
            }
            return Ok(written);
        }
        let turn = object.turn(record.bytes).await;
        let own_etag = (assignment.extra.source() == VersionSource::Client).then_some(record.etag.as_str());
        headers.extend(object.digest(0..record.bytes, own_etag, record.checksum.as_ref()).await?);
        let body = object.body(0..record.bytes, destination.is_plain() || turn.is_some());
        let written = destination.bucket.put_object(key, headers, body).await;
        if let (Err(error), true) = (&written, object.has_left.load(Ordering::Relaxed)) {
            self.note_failed_write(error);
        }
        written.map_err(|error| object.fault_of(error))
    }

    /// The remote has got all of it.
    fn note_failed_write(&mut self, error: &remote::Error) {
        self.may_have_stored = doubts::may_have_stored(error);
        if !self.may_have_stored {
            self.sender.doubts.note_refusal(&self.assignment.place);
        }
    }

    /// Give a copy that was found at a plain remote the present tags and lock. Its upload may have been created with others.
    async fn adopt(&self, record: &Record, found: Written) -> Result<Written, SendFault> {
        let (Destination { bucket, options, .. }, version) = (self.destination, found.version_id.as_deref());
        if !options.no_tags && (!record.tags.is_empty() || found.headers.contains_key("x-amz-tagging-count")) {
            bucket.put_tags(self.key, version, &record.tags, HeaderMap::new()).await?;
        }
        self.destination.tighten_lock(self.key, version, self.lock).await?;
        Ok(found)
    }

    /// Send tags and lock to the version that the remote has. If it has removed that, the task is dropped.
    async fn send_change(&self, record: &Record) -> Result<TaskResult, SendFault> {
        let mut headers = self.replica_headers();
        let version = match &self.replica {
            Some(replica) => {
                headers.extend(crate::values::lock::headers(self.lock));
                Some(replica.version_id())
            }
            None => self.assignment.remote_version.clone(),
        };
        let Destination { bucket, options, .. } = self.destination;
        let answer = match options.no_tags {
            false => bucket.put_tags(self.key, version.as_deref(), &record.tags, headers).await.map(|written| written.headers),
            true if self.lock == Lock::default() => return Ok(TaskResult::Completed(None)),
            // Only to learn whether the version is still there. The answer to a HEAD would have no error code.
            true => bucket
                .client()
                .send(bucket.request(Method::GET, self.key).query("legal-hold", "").version(version.as_deref()))
                .await
                .map(|_| HeaderMap::new()),
        };
        match answer {
            // The 404 of a proxy says nothing about the version.
            Err(error) if matches!(error.code(), Some("NoSuchVersion" | "NoSuchKey")) => return Ok(TaskResult::Dropped),
            Err(_) if options.no_tags => {}
            answer => check_echo(self.replica.as_ref(), &answer?)?,
        }
        if self.destination.is_plain() {
            self.destination.tighten_lock(self.key, version.as_deref(), self.lock).await?;
        }
        Ok(TaskResult::Completed(None))
    }

    fn replica_headers(&self) -> HeaderMap {
        let mut headers = self.replica.as_ref().map(ReplicaHeader::to_headers).unwrap_or_default();
        headers.extend(foreign_id_headers(self.foreign_id.as_deref()));
        headers
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_stored_reasons_of_released_versions_still_await_the_operator() {
        let reasons = [
            "it is encrypted, but the remote stored it without encryption",
            "the remote may have copies of it, but has confirmed none",
            "it is from before a restore",
        ];
        assert!(reasons.into_iter().all(super::awaits_operator));
    }
}
