//! Notices when one kind of request keeps failing at this gateway, whatever the cause.
//!
//! Most health checks ask one mechanism how it is, and so miss the faults that nobody has thought of. This looks at what clients get.
//! A *streak* is the failures of one kind of request since its last success. Only errors that are [the store's fault](crate::error::fault)
//! count. A streak is used instead of a share of failures, because an overloaded store still completes some requests.
//!
//! Always holds:
//! - A success ends the streak of its kind. Any other error neither ends nor extends it.
//! - While a kind has no streak, its success costs one atomic load.

use crate::error::fault;
use crate::gate::operation::Operation;
use runtime::time::{Instant, now};
use s3s::{S3Error, S3ErrorCode};
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// A streak is reported once it has this many failures, and its first and last are this far apart. Elections and restarts take less.
const FAILURES_MIN: u64 = 5;
const LASTED_MIN: Duration = Duration::from_secs(60);
/// A streak is recent for this long after its last failure. It is then remembered for an hour more.
const RECENT_FOR: Duration = Duration::from_secs(120);
const FORGOTTEN_AFTER: Duration = Duration::from_secs(RECENT_FOR.as_secs() + 3600);
/// The longest cause in a report. Some list many drives.
const CAUSE_CHARS_MAX: usize = 400;

/// Requests that need the same parts of the store. Kinds are counted apart, or the successes of one would hide the failures of another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKind {
    Reads,
    /// Apart from reads, because many clients send a HEAD before each GET.
    Heads,
    Listings,
    Deletions,
    /// Writes that need only the metadata.
    InlineWrites,
    BlobWrites,
    Copies,
}

/// The streaks of one gateway.
pub struct RequestOutcomes {
    inline_bytes_max: u64,
    /// In the order of [`RequestKind::ALL`].
    kinds: [KindOutcomes; RequestKind::ALL.len()],
}

#[derive(Default)]
struct KindOutcomes {
    /// Whether `streak` is set. It changes only under that lock.
    has_streak: AtomicBool,
    streak: Mutex<Option<Streak>>,
}

struct Streak {
    failures: u64,
    first: Instant,
    last: Instant,
    cause: String,
}

/// A kind of request that has kept failing at one gateway, and has not succeeded since.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct FailingRequests {
    /// For people, in the plural.
    pub kind: String,
    /// Whether these requests read objects.
    pub are_reads: bool,
    pub failures: u64,
    /// From the first failure to the last.
    pub lasted_s: u64,
    /// Since the last failure.
    pub quiet_s: u64,
    /// The last failure was less than two minutes ago.
    pub is_recent: bool,
    /// Of the last failure.
    pub cause: String,
}

impl RequestOutcomes {
    pub(crate) fn new(inline_bytes_max: usize) -> RequestOutcomes {
        RequestOutcomes { inline_bytes_max: inline_bytes_max as u64, kinds: Default::default() }
    }

    /// The kind of a request with a body of `body_bytes`. `None` if it is not counted: caches answer many requests to buckets.
    pub(crate) fn kind_of(&self, operation: Operation, body_bytes: u64) -> Option<RequestKind> {
        use Operation::*;
        Some(match operation {
            GetObject => RequestKind::Reads,
            HeadObject => RequestKind::Heads,
            ListObjects | ListObjectsV2 | ListObjectVersions => RequestKind::Listings,
            DeleteObject | DeleteObjects => RequestKind::Deletions,
            PutObject if body_bytes <= self.inline_bytes_max => RequestKind::InlineWrites,
            CreateMultipartUpload | CompleteMultipartUpload => RequestKind::InlineWrites,
            PutObject | UploadPart => RequestKind::BlobWrites,
            CopyObject | UploadPartCopy => RequestKind::Copies,
            _ => return None,
        })
    }

    /// A request has ended, with `error` or with success.
    pub(crate) fn note(&self, kind: RequestKind, error: Option<&S3Error>) {
        let outcomes = &self.kinds[kind as usize];
        if error.is_none_or(is_answer) {
            outcomes.end_streak();
        } else if let Some(cause) = error.and_then(fault::cause_of) {
            outcomes.extend_streak(cause, now());
        }
    }

    /// The streaks that are long enough to report.
    pub fn failing(&self) -> Vec<FailingRequests> {
        self.failing_at(now())
    }

    fn failing_at(&self, now: Instant) -> Vec<FailingRequests> {
        let each = RequestKind::ALL.into_iter().zip(&self.kinds);
        each.filter_map(|(kind, outcomes)| outcomes.streak().as_ref()?.report(kind, now)).collect()
    }
}

impl RequestKind {
    const ALL: [RequestKind; 7] = {
        use RequestKind::*;
        [Reads, Heads, Listings, Deletions, InlineWrites, BlobWrites, Copies]
    };

    fn name(self) -> &'static str {
        match self {
            RequestKind::Reads => "GETs",
            RequestKind::Heads => "HEADs",
            RequestKind::Listings => "listings",
            RequestKind::Deletions => "deletions",
            RequestKind::InlineWrites => "small writes",
            RequestKind::BlobWrites => "uploads",
            RequestKind::Copies => "copies",
        }
    }
}

impl KindOutcomes {
    fn end_streak(&self) {
        if self.has_streak.load(Ordering::Relaxed) {
            let mut streak = self.streak();
            *streak = None;
            self.has_streak.store(false, Ordering::Relaxed);
        }
    }

    fn extend_streak(&self, cause: &str, now: Instant) {
        let mut streak = self.streak();
        let former = streak.take().filter(|former| now < former.last + FORGOTTEN_AFTER);
        let (failures, first) = former.map_or((0, now), |former| (former.failures, former.first));
        *streak = Some(Streak { failures: failures + 1, first, last: now, cause: cause.chars().take(CAUSE_CHARS_MAX).collect() });
        self.has_streak.store(true, Ordering::Relaxed);
    }

    fn streak(&self) -> MutexGuard<'_, Option<Streak>> {
        self.streak.lock().expect("nothing panics under this lock")
    }
}

impl Streak {
    fn report(&self, kind: RequestKind, now: Instant) -> Option<FailingRequests> {
        let lasted = self.last.saturating_duration_since(self.first);
        let quiet = now.saturating_duration_since(self.last);
        (self.failures >= FAILURES_MIN && lasted >= LASTED_MIN && quiet < FORGOTTEN_AFTER).then(|| FailingRequests {
            kind: kind.name().to_owned(),
            are_reads: matches!(kind, RequestKind::Reads | RequestKind::Heads),
            failures: self.failures,
            lasted_s: lasted.as_secs(),
            quiet_s: quiet.as_secs(),
            is_recent: quiet < RECENT_FOR,
            cause: self.cause.clone(),
        })
    }
}

/// Whether `error` is the right answer of a working store. A client that only polls for a key gets no other.
fn is_answer(error: &S3Error) -> bool {
    use S3ErrorCode::*;
    matches!(error.code(), NoSuchKey | NoSuchVersion | NotModified | PreconditionFailed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error;

    /// Uploads fail at these seconds after `start`.
    fn failed_at(start: Instant, seconds: &[u64]) -> RequestOutcomes {
        let outcomes = RequestOutcomes::new(8 << 10);
        for second in seconds {
            let at = start + Duration::from_secs(*second);
            outcomes.kinds[RequestKind::BlobWrites as usize].extend_streak(&format!("at {second}"), at);
        }
        outcomes
    }

    #[test]
    fn five_failures_over_a_minute_are_recent_for_two_minutes_and_remembered_for_an_hour_more() {
        let start = now();
        let seen = |seconds: &[u64], at_s| failed_at(start, seconds).failing_at(start + Duration::from_secs(at_s)).pop();
        assert_eq!(seen(&[0, 20, 40, 60], 60), None);
        assert_eq!(seen(&[0, 1, 2, 3, 4, 59], 100), None);
        assert_eq!(seen(&[0, 1, 2, 3, 3723], 3723), None, "the first four are forgotten");
        let streak = [0, 1, 2, 3, 60];
        let report = seen(&streak, 70).unwrap();
        assert_eq!((report.kind.as_str(), report.failures, report.lasted_s, report.quiet_s), ("uploads", 5, 60, 10));
        assert_eq!(report.cause, "at 60");
        let is_recent = [179, 180, 3779, 3780].map(|at_s| seen(&streak, at_s).map(|report| report.is_recent));
        assert_eq!(is_recent, [Some(true), Some(false), Some(false), None]);
    }

    #[test]
    fn only_a_success_of_its_own_kind_ends_a_streak_and_only_a_fault_extends_it() {
        let start = now();
        let outcomes = failed_at(start, &[0, 1, 2, 3, 60]);
        let failures = || outcomes.failing_at(start + Duration::from_secs(61)).pop().map(|report| report.failures);
        let kind = |operation, bytes| outcomes.kind_of(operation, bytes).unwrap();
        outcomes.note(kind(Operation::PutObject, 8 << 10), None);
        outcomes.note(kind(Operation::CreateMultipartUpload, 0), None);
        outcomes.note(kind(Operation::UploadPart, 1), Some(&error::slow_down()));
        outcomes.note(kind(Operation::UploadPart, 1), Some(&error::access_denied()));
        assert_eq!(failures(), Some(5));
        outcomes.note(kind(Operation::PutObject, (8 << 10) + 1), None);
        assert_eq!(failures(), None);

        let has_streak = || outcomes.kinds[RequestKind::Reads as usize].streak().is_some();
        outcomes.note(kind(Operation::GetObject, 0), Some(&fault::store_fault(error::slow_down())));
        outcomes.note(kind(Operation::HeadObject, 0), None);
        assert!(has_streak());
        outcomes.note(kind(Operation::GetObject, 0), Some(&error::no_such_key()));
        assert!(!has_streak());
    }

    #[test]
    fn every_kind_has_its_own_place() {
        assert!(RequestKind::ALL.into_iter().enumerate().all(|(place, kind)| kind as usize == place));
    }
}
