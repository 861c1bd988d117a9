//! What the tasks of one pass over one bucket share.

use super::ImportOptions;
use super::gap::{AcceptedGaps, ImportGap};
use super::obstacle::{Attempt, ImportObstacle};
use super::report::{BucketReport, FindingKind, ImportEvent, ImportFinding, Observer};
use super::source::SourceBucket;
use remote::Entry;
use runtime::sync::{Semaphore, SemaphorePermit};
use runtime::time::{Instant, now};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

/// A body above this size counts as [`LARGE_WEIGHT`] transfers, because the gateway buffers whole blobs of it.
const SMALL_BYTES_MAX: u64 = 1 << 20;
const LARGE_WEIGHT: u16 = 4;

/// A pass over an export has no `source`: each of its versions is a file of its own.
pub(super) struct BucketPass<S = SourceBucket> {
    pub options: ImportOptions,
    pub source: S,
    pub destination: remote::Bucket,
    /// Those of the destination, by name. A dry run sends it no request that would show a missing one.
    pub encryption_keys: BTreeSet<String>,
    pub log: Arc<PassLog>,
    /// The copy is followed by a comparison of every version.
    pub compares: bool,
    pub accepted: AcceptedGaps,
    /// Has `options.parallel` permits.
    pub transfers: Semaphore,
}

/// The counts and findings of a pass, and what it leaves behind if it is interrupted.
pub(super) struct PassLog {
    pub observer: Observer,
    began: Instant,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub report: BucketReport,
    /// The keys of unfinished uploads, by upload id.
    pub uploads: BTreeMap<String, String>,
    done_once: BTreeSet<&'static str>,
}

impl<S> BucketPass<S> {
    /// Reports a finding, or only remarks on it if the operator has accepted its kind.
    pub(super) fn gap(&self, gap: ImportGap, key: Option<&str>, reason: &str) {
        self.log.gap(&self.accepted, gap, key, reason);
    }

    /// Waits until a transfer of so many bytes may begin.
    pub(super) async fn admit(&self, bytes: u64) -> SemaphorePermit<'_> {
        let weight = if bytes > SMALL_BYTES_MAX { LARGE_WEIGHT.min(self.options.parallel.get()) } else { 1 };
        self.transfers.acquire_many(weight.into()).await.expect("it is never closed")
    }
}

impl PassLog {
    pub(super) fn new(bucket: &str, observer: Observer) -> PassLog {
        let report = BucketReport { bucket: bucket.to_owned(), ..BucketReport::default() };
        PassLog { observer, began: now(), state: Mutex::new(State { report, ..State::default() }) }
    }

    /// One that only counts.
    pub(super) fn silent(bucket: &str) -> PassLog {
        PassLog::new(bucket, Arc::new(|_: ImportEvent<'_>| {}))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }

    pub(super) fn report(&self) -> BucketReport {
        BucketReport { elapsed_ms: now().saturating_duration_since(self.began).as_millis() as u64, ..self.state().report.clone() }
    }

    /// True only for the first call with this `topic`.
    pub(super) fn is_first(&self, topic: &'static str) -> bool {
        self.state().done_once.insert(topic)
    }

    /// Reports a failure that concerns only this key or version. Returns any other.
    pub(super) fn settle(&self, key: &str, version: Option<&str>, result: Attempt<()>) -> Attempt<()> {
        match result {
            Err(obstacle) if !obstacle.ends_pass() => {
                self.note_obstacle(Some(key), version, &obstacle);
                Ok(())
            }
            other => other,
        }
    }

    pub(super) fn note_obstacle(&self, key: Option<&str>, version: Option<&str>, obstacle: &ImportObstacle) {
        self.note(if obstacle.is_permanent() { FindingKind::LeftOut } else { FindingKind::Failed }, key, version, &obstacle.to_string());
    }

    /// See [`BucketPass::gap`].
    pub(super) fn gap(&self, accepted: &AcceptedGaps, gap: ImportGap, key: Option<&str>, reason: &str) {
        if accepted.contains(gap) {
            let (bucket, key) = (self.report().bucket.escape_debug().to_string(), key.map_or(String::new(), |key| format!(" {key:?}")));
            return accepted.remark(&format!("accepted as {gap}: {bucket}{key}: {reason}"));
        }
        let kind = if matches!(gap, ImportGap::WrittenHere | ImportGap::Settings) { FindingKind::LeftOut } else { FindingKind::Failed };
        self.note(kind, key, None, &format!("{reason}. To go on without this check, give --accept {gap}"));
    }

    /// Reports what is left out of a version, or of the bucket.
    pub(super) fn leave_out(&self, of: Option<&Entry>, reason: &str) {
        self.note(FindingKind::LeftOut, of.map(|entry| entry.key.as_str()), of.and_then(|entry| entry.version_id.as_deref()), reason);
    }

    pub(super) fn note(&self, kind: FindingKind, key: Option<&str>, version: Option<&str>, reason: &str) {
        let report = &mut self.state().report;
        match kind {
            FindingKind::LeftOut => report.left_out += 1,
            FindingKind::Failed => report.failed += 1,
            FindingKind::Deleted => report.deleted += 1,
        }
        let (bucket, key, version) = (report.bucket.clone(), key.map(str::to_owned), version.map(str::to_owned));
        (self.observer)(ImportEvent::Finding(&ImportFinding { kind, bucket, key, version, reason: reason.to_owned() }));
    }
}
