//! Rate-limited logging of events that clients can cause at will: one line per kind every ten seconds, with a count.

use runtime::sync::Notify;
use runtime::time::{self, Instant};
use std::sync::Mutex;
use std::time::Duration;

/// At most one line of each kind in this time.
const INTERVAL: Duration = Duration::from_secs(10);
/// Most characters of a client's text in a line.
const TEXT_CHARACTERS_MAX: usize = 128;

/// The kinds of event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Signatures that are wrong, or of unknown access keys.
    Refused,
    /// Answers of 500 and above.
    Failed,
    /// TLS handshakes that did not complete.
    Handshake,
}

/// What happened since the last line of each kind.
#[derive(Default)]
pub(crate) struct Reports {
    refused: Mutex<Report>,
    failed: Mutex<Report>,
    handshake: Mutex<Report>,
    noted: Notify,
}

#[derive(Default)]
struct Report {
    count: u64,
    last: String,
    told: Option<Instant>,
}

impl Reports {
    /// It happened once more; `last` describes it.
    pub(crate) fn note(&self, kind: Kind, last: String) {
        {
            let mut report = self.of(kind);
            report.count += 1;
            report.last = last;
        }
        if self.tell_due().is_some() {
            self.noted.notify_one();
        }
    }

    /// Log the suppressed events when their interval ends. Runs for ever.
    pub(crate) async fn tell_late(&self) {
        loop {
            match self.tell_due() {
                Some(wait) => time::sleep(wait).await,
                None => self.noted.notified().await,
            }
        }
    }

    /// Log what is due. Returns the time until the next line, if one is pending.
    fn tell_due(&self) -> Option<Duration> {
        let mut next = None;
        for kind in [Kind::Refused, Kind::Failed, Kind::Handshake] {
            let mut report = self.of(kind);
            if report.count == 0 {
                continue;
            }
            let wait = report.told.map_or(Duration::ZERO, |told| INTERVAL.saturating_sub(time::since(told)));
            if !wait.is_zero() {
                next = Some(next.map_or(wait, |next: Duration| next.min(wait)));
                continue;
            }
            let (count, last) = (std::mem::take(&mut report.count), std::mem::take(&mut report.last));
            report.told = Some(time::now());
            match kind {
                Kind::Refused => tracing::warn!(count, "signatures refused; the last: {last}"),
                Kind::Failed => tracing::warn!(count, "requests failed; the last: {last}"),
                Kind::Handshake => tracing::warn!(count, "TLS handshakes failed; the last: {last}"),
            }
        }
        next
    }

    fn of(&self, kind: Kind) -> std::sync::MutexGuard<'_, Report> {
        let report = match kind {
            Kind::Refused => &self.refused,
            Kind::Failed => &self.failed,
            Kind::Handshake => &self.handshake,
        };
        report.lock().expect("nothing panics under this lock")
    }
}

/// A client's text for the log: quoted, so that it cannot pass for lines of ours, and not too long.
pub(crate) fn quoted(text: &str) -> String {
    let short: String = text.chars().take(TEXT_CHARACTERS_MAX).collect();
    format!("{short:?}")
}

/// The access key that a request says it is signed with, as the client wrote it.
pub(crate) fn claimed_key<'a>(authorization: &'a str, query: &'a str) -> &'a str {
    let in_query = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    let credential = authorization.split_once("Credential=").map(|(_, rest)| rest);
    let credential = credential.or_else(|| in_query("X-Amz-Credential")).or_else(|| in_query("AWSAccessKeyId")).unwrap_or_default();
    let end = ["/", "%2F", "%2f", ","].iter().filter_map(|end| credential.find(end)).min();
    &credential[..end.unwrap_or(credential.len())]
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn access_keys_are_found_where_clients_put_them() {
        let header = "AWS4-HMAC-SHA256 Credential=KEY/20260101/here/s3/aws4_request, SignedHeaders=host, Signature=0";
        assert_eq!(claimed_key(header, ""), "KEY");
        assert_eq!(claimed_key("", "a=b&X-Amz-Credential=KEY%2F20260101%2Fhere&c"), "KEY");
        assert_eq!(claimed_key("", "AWSAccessKeyId=KEY&Expires=1"), "KEY");
        assert_eq!(claimed_key("Basic x", "y"), "");
        assert_eq!(quoted("a\nWARN \"b\"\u{1b}[0m"), r#""a\nWARN \"b\"\u{1b}[0m""#);
    }

    #[test]
    fn a_burst_is_told_at_once_and_once_more() {
        let reports = Reports::default();
        for _ in 0..600 {
            reports.note(Kind::Refused, String::new());
        }
        assert_eq!(reports.of(Kind::Refused).count, 599);
        assert!(reports.tell_due().is_some_and(|wait| wait <= INTERVAL));
        reports.of(Kind::Refused).told = None;
        assert_eq!(reports.tell_due(), None);
        assert_eq!(reports.of(Kind::Refused).count, 0);
    }
}
