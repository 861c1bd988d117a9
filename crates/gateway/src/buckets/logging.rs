//! Where a bucket's access logs go, and what their objects are called.

use access::AccountId;
use control::BucketView;
use protocol::{BucketId, wire};
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::macros::format_description;

/// A bucket's logging, as it is stored in its access row.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Logging {
    pub target: String,
    /// The incarnation that the caller was allowed to write to. A later bucket of that name gets no logs.
    pub target_id: BucketId,
    pub prefix: String,
    pub format: KeyFormat,
}

/// S3's `TargetObjectKeyFormat`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) enum KeyFormat {
    /// As `Simple`, but not shown.
    Unstated,
    Simple,
    ByEventTime,
    ByDeliveryTime,
}

/// The log of one bucket.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Log {
    pub bucket: String,
    pub owner: AccountId,
    pub logging: Logging,
}

/// One object of a log. It is named before its first line is spooled, so that storing it twice makes one object.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct LogObject {
    pub owner: AccountId,
    pub bucket: String,
    pub bucket_id: BucketId,
    pub key: String,
}

impl Log {
    /// `None` if the bucket is not logged.
    pub(crate) fn of(view: &BucketView) -> Option<Log> {
        let logging = wire::decode(view.access.logging.as_deref()?).ok()?;
        Some(Log { bucket: view.bucket.name.clone(), owner: view.owner(), logging })
    }

    /// A new object, for lines of one day from `begun` on.
    pub(crate) fn object(&self, region: &str, begun: OffsetDateTime) -> LogObject {
        let Log { bucket, owner, logging: Logging { target, target_id, prefix, format } } = self;
        let at = if *format == KeyFormat::ByEventTime { begun.replace_time(time::Time::MIDNIGHT) } else { begun };
        let folders = match format {
            KeyFormat::Unstated | KeyFormat::Simple => String::new(),
            KeyFormat::ByEventTime | KeyFormat::ByDeliveryTime => {
                format!("{owner}/{region}/{bucket}/{}/", at.format(format_description!("[year]/[month]/[day]")).unwrap_or_default())
            }
        };
        let time = at.format(format_description!("[year]-[month]-[day]-[hour]-[minute]-[second]")).unwrap_or_default();
        let key = format!("{prefix}{folders}{time}-{:016X}", runtime::entropy::u64());
        LogObject { owner: *owner, bucket: target.clone(), bucket_id: *target_id, key }
    }
}

/// This node's wall clock.
pub(crate) fn wall_time() -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(runtime::time::wall_ms()) * 1_000_000).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

// A key ends in random digits, and a simulation build has no entropy outside a simulation.
#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn each_format_has_its_keys_and_its_stored_bytes() {
        for (format, stored, start) in [
            (KeyFormat::Unstated, "01017405017000", "p2026-03-04-05-06-07-"),
            (KeyFormat::Simple, "01017405017001", "p2026-03-04-05-06-07-"),
            (KeyFormat::ByEventTime, "01017405017002", "p000000000001/r/b/2026/03/04/2026-03-04-00-00-00-"),
            (KeyFormat::ByDeliveryTime, "01017405017003", "p000000000001/r/b/2026/03/04/2026-03-04-05-06-07-"),
        ] {
            let logging = Logging { target: "t".into(), target_id: BucketId(5), prefix: "p".into(), format };
            assert_eq!(hex::encode(wire::encode(&logging)), stored);
            let log = Log { bucket: "b".into(), owner: AccountId::FIRST, logging };
            let key = log.object("r", time::macros::datetime!(2026-03-04 05:06:07 UTC)).key;
            assert_eq!(key.strip_prefix(start).map(str::len), Some(16), "{key}");
        }
    }
}
