//! Object lock as requests state it and replies show it. Pure. The partition decides what a lock allows.

use crate::error::details::{invalid_argument, malformed};
use control::BucketAccess;
use http::{HeaderMap, HeaderValue};
use metadata::{BucketLock, DefaultRetention, Lock, LockMode, Period, Retention};
use protocol::wire;
use s3s::dto::{self, Timestamp, TimestampFormat};
use s3s::{S3Result, s3_error};
use time::OffsetDateTime;

const MODE: &str = "x-amz-object-lock-mode";
const UNTIL: &str = "x-amz-object-lock-retain-until-date";
const HOLD: &str = "x-amz-object-lock-legal-hold";
/// The last millisecond of the year 9999. Later dates cannot be shown.
const UNTIL_MS_MAX: u64 = 253_402_300_799_999;
/// The longest default retention, as in S3.
const YEARS_MAX: u32 = 100;

/// The object lock of a bucket, if it is enabled.
pub(crate) fn of_bucket(access: &BucketAccess) -> S3Result<Option<BucketLock>> {
    let lock = access.lock.as_deref().map(wire::decode).transpose();
    lock.map_err(|error| s3_error!(InternalError, "The bucket's object lock configuration cannot be read: {error}"))
}

/// As the root group stores it.
pub(crate) fn encode(lock: BucketLock) -> Vec<u8> {
    wire::encode(&lock)
}

/// The document of PutObjectLockConfiguration.
pub(crate) fn of_configuration(document: Option<dto::ObjectLockConfiguration>) -> S3Result<BucketLock> {
    let document = document.ok_or_else(|| malformed("ObjectLockConfiguration is missing"))?;
    document
        .object_lock_enabled
        .filter(|enabled| enabled.as_str() == dto::ObjectLockEnabled::ENABLED)
        .ok_or_else(|| malformed("ObjectLockEnabled must be Enabled"))?;
    let Some(rule) = document.rule else { return Ok(BucketLock::default()) };
    let default = rule.default_retention.ok_or_else(|| malformed("the Rule needs DefaultRetention"))?;
    let mode = default.mode.and_then(|name| mode(name.as_str())).ok_or_else(|| malformed("Mode must be GOVERNANCE or COMPLIANCE"))?;
    let count = |name, stated: i32, max| match u32::try_from(stated).unwrap_or(0) {
        0 => Err(invalid_argument(name, &stated.to_string(), "Default retention period must be a positive integer value.")),
        count if count > max => Err(invalid_argument(name, &stated.to_string(), "Default retention period is too large.")),
        count => Ok(count),
    };
    let period = match (default.days, default.years) {
        (Some(days), None) => Period::Days(count("Days", days, 365 * YEARS_MAX)?),
        (None, Some(years)) => Period::Years(count("Years", years, YEARS_MAX)?),
        _ => return Err(malformed("DefaultRetention needs either Days or Years")),
    };
    Ok(BucketLock { default: Some(DefaultRetention { mode, period }) })
}

/// The inverse of [`of_configuration`].
pub(crate) fn configuration(lock: BucketLock) -> dto::ObjectLockConfiguration {
    let rule = lock.default.map(|default| {
        let (days, years) = match default.period {
            Period::Days(days) => (i32::try_from(days).ok(), None),
            Period::Years(years) => (None, i32::try_from(years).ok()),
        };
        let mode = Some(dto::ObjectLockRetentionMode::from_static(mode_name(default.mode)));
        dto::ObjectLockRule { default_retention: Some(dto::DefaultRetention { days, mode, years }) }
    });
    dto::ObjectLockConfiguration { object_lock_enabled: Some(dto::ObjectLockEnabled::from_static(dto::ObjectLockEnabled::ENABLED)), rule }
}

/// The lock that the headers of a write ask for, at `now_ms` of this node's clock. Fails with `InvalidArgument`.
pub(crate) fn of_headers(headers: &HeaderMap, now_ms: u64) -> S3Result<Lock> {
    let text = |name: &str| headers.get(name).filter(|value| !value.is_empty()).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let missing = |name| invalid_argument(name, "", format!("{UNTIL} and {MODE} must both be supplied"));
    let retention = match (text(MODE), text(UNTIL)) {
        (None, None) => None,
        (None, Some(_)) => return Err(missing(MODE)),
        (Some(_), None) => return Err(missing(UNTIL)),
        (Some(name), Some(date)) => {
            let mode = mode(&name).ok_or_else(|| invalid_argument(MODE, &name, "Unknown wormMode directive."))?;
            let until = Timestamp::parse(TimestampFormat::DateTime, &date);
            let until = until.map_err(|_| invalid_argument(UNTIL, &date, "The retain until date must be provided in ISO 8601 format"))?;
            Some(Retention { mode, until_ms: future_ms(UNTIL, until, now_ms)? })
        }
    };
    let unknown = |status: &str| invalid_argument(HOLD, status, "Legal Hold must be either of 'ON' or 'OFF'");
    let hold = text(HOLD).map(|status| hold(&status).ok_or_else(|| unknown(&status))).transpose()?;
    Ok(Lock { retention, hold })
}

/// A PutObject that asks for a lock must say what its body is: damage could not be deleted.
pub(crate) fn check_digest(lock: Lock, headers: &HeaderMap) -> S3Result<()> {
    let is_digest = |name: &str| {
        matches!(name, "content-md5" | "x-amz-trailer") || name.starts_with("x-amz-checksum-crc") || name.starts_with("x-amz-checksum-sha")
    };
    if lock == Lock::default() || headers.keys().any(|name| is_digest(name.as_str())) {
        return Ok(());
    }
    Err(s3_error!(
        InvalidRequest,
        "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters"
    ))
}

/// Whether the request asks to bypass Governance retention.
pub(crate) fn asks_bypass(headers: &HeaderMap) -> bool {
    headers.get("x-amz-bypass-governance-retention").is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"))
}

/// The document of PutObjectRetention. An empty one removes the retention.
pub(crate) fn of_retention(document: Option<dto::ObjectLockRetention>, now_ms: u64) -> S3Result<Option<Retention>> {
    let document = document.ok_or_else(|| malformed("Retention is missing"))?;
    match (document.mode, document.retain_until_date) {
        (None, None) => Ok(None),
        (Some(name), Some(until)) => {
            let mode = mode(name.as_str()).ok_or_else(|| malformed("Mode must be GOVERNANCE or COMPLIANCE"))?;
            Ok(Some(Retention { mode, until_ms: future_ms("RetainUntilDate", until, now_ms)? }))
        }
        _ => Err(malformed("Retention needs both Mode and RetainUntilDate, or neither")),
    }
}

/// The document of PutObjectLegalHold: whether the hold is to be on.
pub(crate) fn of_hold(document: Option<dto::ObjectLockLegalHold>) -> S3Result<bool> {
    document.and_then(|document| hold(document.status?.as_str())).ok_or_else(|| malformed("Status must be ON or OFF"))
}

/// What GET and HEAD show of a lock.
pub(crate) fn headers(lock: Lock) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if let Some(retention) = lock.retention {
        headers.insert(MODE, HeaderValue::from_static(mode_name(retention.mode)));
        headers.insert(UNTIL, HeaderValue::try_from(date_text(retention.until_ms)).expect("a date is ASCII"));
    }
    if let Some(on) = lock.hold {
        headers.insert(HOLD, HeaderValue::from_static(hold_name(on)));
    }
    headers
}

/// As S3 spells it.
pub(crate) fn mode_name(mode: LockMode) -> &'static str {
    match mode {
        LockMode::Governance => "GOVERNANCE",
        LockMode::Compliance => "COMPLIANCE",
    }
}

/// As S3 spells it.
pub(crate) fn hold_name(on: bool) -> &'static str {
    if on { "ON" } else { "OFF" }
}

/// With its milliseconds: a client that puts back what it read must not shorten the retention.
pub(crate) fn date(ms: u64) -> Timestamp {
    let nanos = i128::from(ms.min(UNTIL_MS_MAX)) * 1_000_000;
    OffsetDateTime::from_unix_timestamp_nanos(nanos).expect("between 1970 and 9999").into()
}

/// [`date`] in RFC 3339.
pub(crate) fn date_text(ms: u64) -> String {
    let mut text = Vec::new();
    date(ms).format(TimestampFormat::DateTime, &mut text).expect("memory takes a date between 1970 and 9999");
    String::from_utf8_lossy(&text).into_owned()
}

fn mode(name: &str) -> Option<LockMode> {
    [LockMode::Governance, LockMode::Compliance].into_iter().find(|mode| mode_name(*mode) == name)
}

fn hold(status: &str) -> Option<bool> {
    [true, false].into_iter().find(|on| hold_name(*on) == status)
}

fn future_ms(name: &'static str, until: Timestamp, now_ms: u64) -> S3Result<u64> {
    match u64::try_from(OffsetDateTime::from(until).unix_timestamp_nanos() / 1_000_000).unwrap_or(0) {
        ms if ms <= now_ms => Err(invalid_argument(name, &date_text(ms), "The retain until date must be in the future!")),
        ms if ms > UNTIL_MS_MAX => Err(invalid_argument(name, "", "The retain until date must be before the year 10000.")),
        ms => Ok(ms),
    }
}
