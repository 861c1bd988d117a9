//! The values of condition keys, read from a request when a policy asks for them.
//!
//! Always holds: a key has the value that the operation acts on. What an operation ignores cannot satisfy a condition.

use std::borrow::Cow;
use std::cell::Cell;

use access::{RequestKey, Values};
use http::{HeaderMap, Uri};
use protocol::lifecycle::DAY_MS;
use s3s::dto::{Timestamp, TimestampFormat};
use time::OffsetDateTime;

use crate::documents::tags;
use crate::gate::operation::Operation;
use crate::gate::query::Query;
use crate::gate::signing::{Mechanism, parse_amz_date};
use crate::request::facts::RequestFacts;
use crate::values::{conditions, lock};

const LOCK_MODE: &str = "x-amz-object-lock-mode";
const RETAIN_UNTIL: &str = "x-amz-object-lock-retain-until-date";
const LEGAL_HOLD: &str = "x-amz-object-lock-legal-hold";
/// Never kept beyond the operation's own input.
const CUSTOMER_KEYS: [&str; 2] = ["x-amz-server-side-encryption-customer-key", "x-amz-copy-source-server-side-encryption-customer-key"];
/// What CreateMultipartUpload says for the whole upload. Conditions on its parts and its completion are judged by these.
const OF_UPLOADS: [&str; 14] = [
    "x-amz-acl",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-storage-class",
    "x-amz-website-redirect-location",
    LOCK_MODE,
    RETAIN_UNTIL,
    LEGAL_HOLD,
];

/// A request as it arrived.
#[derive(Clone)]
pub(super) struct Head {
    pub facts: RequestFacts,
    pub query: Query,
    pub headers: HeaderMap,
    region: String,
    /// By this node's clock.
    arrived_ms: u64,
}

/// Values that are not in the head: they come from the request's document, its upload or the source of its copy.
#[derive(Debug, Default)]
pub(crate) struct LateValues {
    pub headers: Vec<(String, String)>,
    pub tags: Vec<(String, String)>,
    pub location: Option<String>,
}

impl LateValues {
    /// Of a document that sets a retention or a legal hold.
    pub(crate) fn of_lock(mode: Option<&str>, until: Option<&Timestamp>, hold: Option<&str>) -> LateValues {
        let until = until.map(|until| in_utc(until.clone().into()));
        let all = [(LOCK_MODE, mode), (RETAIN_UNTIL, until.as_deref()), (LEGAL_HOLD, hold)];
        let headers = all.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned()))).collect();
        LateValues { headers, ..LateValues::default() }
    }
}

impl Head {
    pub(super) fn new(facts: RequestFacts, uri: &Uri, mut headers: HeaderMap, region: &str) -> Head {
        facts.restated.restate(&mut headers);
        facts.restated.restore(&mut headers);
        for name in CUSTOMER_KEYS {
            headers.remove(name);
        }
        let query = Query::parse(uri.query()).expect("the gate has parsed it");
        Head { facts, query, headers, region: region.to_owned(), arrived_ms: runtime::time::wall_ms() }
    }

    /// An empty header asks for nothing, and counts as absent.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let mut values = self.headers.get_all(name).iter().filter_map(|value| std::str::from_utf8(value.as_bytes()).ok());
        values.find(|value| !value.is_empty())
    }

    /// The headers that an upload keeps for later decisions.
    pub(super) fn of_upload(&self) -> Vec<(String, String)> {
        OF_UPLOADS.into_iter().filter_map(|name| Some((name.to_owned(), self.header(name)?.to_owned()))).collect()
    }

    fn continues_upload(&self) -> bool {
        matches!(self.facts.operation, Operation::UploadPart | Operation::UploadPartCopy | Operation::CompleteMultipartUpload)
    }

    fn parameter(&self, name: &str) -> Option<Cow<'_, str>> {
        use Operation::{ListMultipartUploads, ListObjectVersions, ListObjects, ListObjectsV2};
        let value = self.query.get(name)?;
        match (self.facts.operation, name) {
            (ListObjects | ListObjectsV2 | ListObjectVersions, "max-keys") => value.parse::<i32>().ok().map(text),
            (ListObjects | ListObjectsV2 | ListObjectVersions | ListMultipartUploads, "prefix" | "delimiter") => Some(value.into()),
            _ => None,
        }
    }

    /// `s3:authType` and `s3:signatureversion`.
    fn signature(&self) -> Option<(&'static str, &'static str)> {
        self.facts.requester.get()?;
        match self.facts.mechanism {
            Mechanism::Anonymous => None,
            Mechanism::HeaderV4 => Some(("REST-HEADER", "AWS4-HMAC-SHA256")),
            Mechanism::QueryV4 => Some(("REST-QUERY-STRING", "AWS4-HMAC-SHA256")),
            Mechanism::QueryV2 => Some(("REST-QUERY-STRING", "AWS")),
            Mechanism::FormV4 => Some(("POST", "AWS4-HMAC-SHA256")),
            Mechanism::FormV2 => Some(("POST", "AWS")),
        }
    }

    fn signature_age_ms(&self) -> Option<u64> {
        self.facts.requester.get()?;
        let date = match self.facts.mechanism {
            Mechanism::HeaderV4 | Mechanism::FormV4 => self.header("x-amz-date"),
            Mechanism::QueryV4 => self.query.get("X-Amz-Date"),
            Mechanism::Anonymous | Mechanism::QueryV2 | Mechanism::FormV2 => None,
        };
        Some(self.arrived_ms.saturating_sub(parse_amz_date(date?)?))
    }
}

/// The values for one decision.
pub(super) struct RequestValues<'a> {
    pub head: &'a Head,
    pub version: Option<&'a str>,
    /// The decision is about a listing with this key as its prefix, and no other parameter.
    pub listed_key: Option<&'a str>,
    pub late: Option<&'a LateValues>,
    /// A policy asked for a late value before it was known. It was told that there is none.
    pub asked_too_early: Cell<bool>,
}

impl RequestValues<'_> {
    fn late(&self) -> Option<&LateValues> {
        self.asked_too_early.set(self.late.is_none());
        self.late
    }

    fn header(&self, name: &str) -> Option<&str> {
        let is_late = match self.head.facts.operation {
            Operation::PutObjectRetention | Operation::PutObjectLegalHold => [LOCK_MODE, RETAIN_UNTIL, LEGAL_HOLD].contains(&name),
            _ if conditions::OF_UPLOADS.contains(&name) => self.head.continues_upload() && self.head.header(name).is_none(),
            _ => self.head.continues_upload() && OF_UPLOADS.contains(&name),
        };
        if !is_late {
            return self.head.header(name);
        }
        self.late()?.headers.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    fn tags(&self) -> Vec<(String, String)> {
        if self.head.continues_upload() || matches!(self.head.facts.operation, Operation::PutObjectTagging | Operation::CopyObject) {
            return self.late().map(|late| late.tags.clone()).unwrap_or_default();
        }
        // The operation refuses a header that cannot be read.
        tags::of_header(self.head.header("x-amz-tagging")).unwrap_or_default()
    }

    /// A day that has begun counts.
    fn remaining_days(&self) -> Option<u64> {
        let until = OffsetDateTime::from(Timestamp::parse(TimestampFormat::DateTime, self.header(RETAIN_UNTIL)?).ok()?);
        let until_ms = u64::try_from(until.unix_timestamp()).unwrap_or(0).saturating_mul(1000);
        Some(until_ms.saturating_sub(self.head.arrived_ms).div_ceil(DAY_MS))
    }
}

impl Values for RequestValues<'_> {
    fn get(&self, key: &RequestKey) -> Vec<Cow<'_, str>> {
        let (head, facts) = (self.head, &self.head.facts);
        let value: Option<Cow<'_, str>> = match key {
            RequestKey::SourceIp => Some(text(facts.source)),
            RequestKey::SecureTransport => Some(text(facts.is_secure)),
            RequestKey::TlsVersion => facts.tls_version.map(Cow::from),
            RequestKey::EpochTime => Some(text(head.arrived_ms / 1000)),
            RequestKey::Region => Some(head.region.as_str().into()),
            RequestKey::Header("x-amz-acl") => self.header("x-amz-acl").map(|canned| canned.to_ascii_lowercase().into()),
            RequestKey::Header("x-amz-copy-source") => self.header("x-amz-copy-source").map(|source| plain_source(source).into()),
            // A policy demands this header to forbid overwriting, and a list of ETags would not.
            RequestKey::Header("if-none-match") => self.header("if-none-match").filter(|value| *value == "*").map(Cow::from),
            RequestKey::Header(name) => self.header(name).map(Cow::from),
            RequestKey::Query(name) if self.listed_key.is_some() => self.listed_key.filter(|_| *name == "prefix").map(Cow::from),
            RequestKey::Query("versionId") => self.version.map(Cow::from),
            RequestKey::Query(name) => head.parameter(name),
            RequestKey::AuthType => head.signature().map(|(kind, _)| kind.into()),
            RequestKey::SignatureVersion => head.signature().map(|(_, version)| version.into()),
            RequestKey::SignatureAgeMs => head.signature_age_ms().map(text),
            RequestKey::LocationConstraint if facts.operation == Operation::CreateBucket => {
                self.late().and_then(|late| late.location.as_deref()).map(Cow::from)
            }
            RequestKey::RequestTag(name) => self.tags().into_iter().find(|(key, _)| key == name).map(|(_, value)| value.into()),
            RequestKey::RequestTagKeys => return self.tags().into_iter().map(|(key, _)| key.into()).collect(),
            RequestKey::LockMode => self.header(LOCK_MODE).map(|mode| mode.to_ascii_uppercase().into()),
            RequestKey::LockRetainUntil => self.header(RETAIN_UNTIL).map(Cow::from),
            RequestKey::LockRemainingDays => self.remaining_days().map(text),
            RequestKey::LegalHold => self.header(LEGAL_HOLD).map(|status| status.to_ascii_uppercase().into()),
            RequestKey::ObjectCreation => match facts.operation {
                Operation::PutObject | Operation::CopyObject | Operation::CompleteMultipartUpload => Some(text(true)),
                Operation::CreateMultipartUpload | Operation::UploadPart | Operation::UploadPartCopy => Some(text(false)),
                _ => None,
            },
            RequestKey::LocationConstraint | RequestKey::Sts(_) => None,
        };
        value.into_iter().collect()
    }
}

/// s3s would write `Z` behind the local time of a date that has an offset.
fn in_utc(date: OffsetDateTime) -> String {
    lock::date_text(u64::try_from(date.unix_timestamp_nanos() / 1_000_000).unwrap_or(0))
}

/// `bucket/key`, decoded as the copy decodes it: no other spelling of a source escapes a Deny.
fn plain_source(header: &str) -> String {
    let spaced = header.rsplit_once("?versionId=").map_or(header, |(path, _)| path).replace('+', " ");
    let decoded = percent_encoding::percent_decode_str(&spaced).decode_utf8_lossy();
    decoded.trim_prefix('/').to_owned()
}

fn text<'a>(value: impl ToString) -> Cow<'a, str> {
    value.to_string().into()
}
