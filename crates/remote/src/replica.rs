//! The header by which one Keepstone writes a version into another, and the probe that precedes it. `docs/internals/formats/replica.md`
//! lists the requests.
//!
//! Always holds: a receiver refuses a field that it does not know, and a sender counts a request as done only if the answer echoes the
//! header. So no store drops a fact unnoticed.

use crate::{Bucket, Error};
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// The header's name, in requests and answers.
pub const HEADER: &str = crate::bucket::REPLICA_HEADER;
/// Its value in a GetBucketVersioning that asks for a [`ProbeAnswer`].
pub const PROBE: &str = "probe";
/// Beside [`HEADER`] with `alias`: the id whose hash is the name. Clients then see that id. Releases below level 8 ignore it.
pub const FOREIGN_ID: &str = "x-keepstone-foreign-id";
/// The longest id of another store that requests may give, and that clients are shown.
pub const FOREIGN_ID_BYTES_MAX: usize = 128;
/// Longest ETag that is kept.
pub const ETAG_BYTES_MAX: usize = 128;
/// How far the time of a version may be ahead of the receiver's clocks.
pub const REPLICA_LEAD_MS_MAX: u64 = 24 * 60 * 60 * 1000;

/// The S3 error codes that only requests with the header get.
pub mod codes {
    /// 403: the bucket takes no replicas from this access key.
    pub const NOT_ACCEPTED: &str = "ReplicaNotAccepted";
    /// 409: another version has this id or this place.
    pub const CONFLICT: &str = "ReplicaConflict";
    /// 400: the version is dated over a day after the receiver's clocks.
    pub const AHEAD: &str = "ReplicaAheadOfTime";
}

/// What a version keeps in every cluster, beyond what S3's own headers say.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct ReplicaHeader {
    /// The first half of its id.
    pub name: u64,
    /// The second half: its place in the order of versions.
    pub rank: u64,
    /// Milliseconds since 1970.
    pub modified_ms: u64,
    /// Of an object: 1 to [`ETAG_BYTES_MAX`] visible ASCII characters, without quotes.
    pub etag: Option<String>,
    /// The rank of the last change of its tags; 0 if there was none.
    pub tags_rank: u64,
    /// It comes from an import, so the receiver treats it as its own and replicates it.
    pub import: bool,
    /// Only with `import`: it is its key's null version.
    pub null: bool,
    /// `name` is the hash of its id in the store that it was imported from, and requests may use that id.
    pub alias: bool,
}

/// What a Keepstone says about a bucket that might receive replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProbeAnswer {
    /// The id of its cluster.
    pub cluster: u128,
    /// Its incarnation. A bucket that is deleted and created again has another.
    pub bucket: u64,
    /// It takes replicas from the access key that asked.
    pub accepted: bool,
    /// It has versions of its own from before it was ranked.
    pub has_old_rows: bool,
    /// Object lock is enabled.
    pub has_lock: bool,
}

/// Names the field of a header that cannot be read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the field `{0}` of {HEADER} is missing, repeated, unknown or invalid")]
pub struct InvalidField(String);

/// Ask whether `bucket` belongs to a Keepstone that can receive replicas. `None`: it is a plain S3 bucket.
pub async fn probe(bucket: &Bucket) -> Result<Option<ProbeAnswer>, Error> {
    let response = bucket.client().send(bucket.request(Method::GET, "").query("versioning", "").headers(headers_of(PROBE))).await?;
    response.header(HEADER).map(ProbeAnswer::from_str).transpose().map_err(|error| Error::Malformed(error.to_string()))
}

/// Whether a request can name a version by this id of another store.
pub fn is_foreign_id(text: &str) -> bool {
    (1..=FOREIGN_ID_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic()) && text != "null"
}

/// The header [`FOREIGN_ID`], if `foreign_id` is one that clients can be shown.
pub fn foreign_id_headers(foreign_id: Option<&str>) -> HeaderMap {
    let value = foreign_id.filter(|text| is_foreign_id(text)).and_then(|text| HeaderValue::from_str(text).ok());
    HeaderMap::from_iter(value.map(|value| (HeaderName::from_static(FOREIGN_ID), value)))
}

impl ReplicaHeader {
    /// The id by which requests name the version.
    pub fn version_id(&self) -> String {
        if self.null { "null".to_owned() } else { format!("{:016x}{:016x}", self.name, self.rank) }
    }

    /// This header alone.
    pub fn to_headers(&self) -> HeaderMap {
        headers_of(&self.to_string())
    }

    /// Whether the receiver confirms that it acted on this header.
    pub fn is_echoed(&self, answer: &HeaderMap) -> bool {
        answer.get(HEADER).is_some_and(|echo| *echo == self.to_string())
    }
}

impl fmt::Display for ReplicaHeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "name={:x}&rank={:x}&modified={:x}&tags={:x}", self.name, self.rank, self.modified_ms, self.tags_rank)?;
        let flag = |is_set: bool| is_set.then_some("1");
        let optional =
            [("etag", self.etag.as_deref()), ("import", flag(self.import)), ("null", flag(self.null)), ("alias", flag(self.alias))];
        optional.into_iter().try_for_each(|(name, value)| value.map_or(Ok(()), |value| write!(f, "&{name}={}", crate::encode(value))))
    }
}

impl FromStr for ReplicaHeader {
    type Err = InvalidField;

    fn from_str(text: &str) -> Result<ReplicaHeader, InvalidField> {
        let mut fields = HeaderFields::parse(text)?;
        let import = fields.flag("import")?;
        let is_etag = |etag: &str| etag.len() <= ETAG_BYTES_MAX && etag.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'"');
        let header = ReplicaHeader {
            name: fields.number("name")?,
            rank: fields.number("rank")?,
            modified_ms: fields.number("modified")?,
            etag: fields.text("etag", is_etag)?,
            tags_rank: fields.number("tags")?,
            import,
            null: import && fields.flag("null")?,
            alias: fields.flag("alias")?,
        };
        fields.0.keys().next().map_or(Ok(header), |unknown| Err(invalid(unknown)))
    }
}

impl ProbeAnswer {
    /// The header that carries it.
    pub fn to_headers(self) -> HeaderMap {
        headers_of(&self.to_string())
    }
}

impl fmt::Display for ProbeAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [accepted, old, lock] = [self.accepted, self.has_old_rows, self.has_lock].map(u8::from);
        write!(f, "cluster={:x}&bucket={:x}&accepted={accepted}&old={old}&lock={lock}", self.cluster, self.bucket)
    }
}

/// Later releases may say more, so unknown fields are skipped.
impl FromStr for ProbeAnswer {
    type Err = InvalidField;

    fn from_str(text: &str) -> Result<ProbeAnswer, InvalidField> {
        let mut fields = HeaderFields::parse(text)?;
        Ok(ProbeAnswer {
            cluster: fields.number("cluster")?,
            bucket: fields.number("bucket")?,
            accepted: fields.flag("accepted")?,
            has_old_rows: fields.flag("old")?,
            has_lock: fields.flag("lock")?,
        })
    }
}

/// The fields that were not read yet, by name.
struct HeaderFields<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> HeaderFields<'a> {
    fn parse(text: &'a str) -> Result<HeaderFields<'a>, InvalidField> {
        let mut fields = BTreeMap::new();
        for field in text.split('&') {
            let (name, value) = field.split_once('=').unwrap_or((field, ""));
            if value.is_empty() || fields.insert(name, value).is_some() {
                return Err(invalid(name));
            }
        }
        Ok(HeaderFields(fields))
    }

    fn number<T: TryFrom<u128>>(&mut self, name: &str) -> Result<T, InvalidField> {
        self.0.remove(name).and_then(|hex| u128::from_str_radix(hex, 16).ok()?.try_into().ok()).ok_or_else(|| invalid(name))
    }

    fn flag(&mut self, name: &str) -> Result<bool, InvalidField> {
        Ok(self.text(name, |value| matches!(value, "0" | "1"))?.is_some_and(|value| value == "1"))
    }

    fn text(&mut self, name: &str, is_valid: impl Fn(&str) -> bool) -> Result<Option<String>, InvalidField> {
        let Some(encoded) = self.0.remove(name) else { return Ok(None) };
        let text = percent_decode_str(encoded).decode_utf8().ok().filter(|text| is_valid(text)).ok_or_else(|| invalid(name))?;
        Ok(Some(text.into_owned()))
    }
}

fn invalid(name: &str) -> InvalidField {
    InvalidField(name.chars().take(32).collect())
}

fn headers_of(value: &str) -> HeaderMap {
    HeaderMap::from_iter([(HeaderName::from_static(HEADER), HeaderValue::try_from(value).expect("all texts are percent-encoded"))])
}

#[cfg(test)]
mod tests {
    use super::*;
    use quickcheck::quickcheck;

    const MARKER: &str = "name=a&rank=b&modified=c&tags=0";

    #[test]
    fn the_texts_stay_as_documented() {
        let marker = ReplicaHeader { name: 10, rank: 11, modified_ms: 12, ..ReplicaHeader::default() };
        assert_eq!(marker.to_string(), MARKER);
        let imported = ReplicaHeader { etag: Some("e&2".into()), import: true, null: true, alias: true, ..marker };
        assert_eq!(imported.to_string(), format!("{MARKER}&etag=e%262&import=1&null=1&alias=1"));
        assert!(
            imported.is_echoed(&imported.to_headers())
                && !imported.is_echoed(&headers_of(MARKER))
                && !imported.is_echoed(&HeaderMap::new())
        );
        let answer = ProbeAnswer { cluster: 255, bucket: 2, accepted: true, has_old_rows: false, has_lock: true };
        assert_eq!(answer.to_string(), "cluster=ff&bucket=2&accepted=1&old=0&lock=1");
        assert_eq!(format!("{answer}&later=1").parse(), Ok(answer));
    }

    #[test]
    fn a_field_that_would_be_dropped_or_misread_is_refused() {
        for field in ["later=1", "rank=b", "null=1", "alias=a", "import=yes", "etag=", "etag=%22", "etag=%0A", "etag=%FF"] {
            assert_eq!(format!("{MARKER}&{field}").parse::<ReplicaHeader>(), Err(invalid(field.split_once('=').unwrap().0)));
        }
        assert_eq!(MARKER.replace("=b", "=10000000000000000").parse::<ReplicaHeader>(), Err(invalid("rank")));
    }

    quickcheck! {
        fn a_header_comes_back(numbers: (u64, u64, u64, u64), null: bool, alias: bool) -> bool {
            let (name, rank, modified_ms, tags_rank) = numbers;
            let header = ReplicaHeader { name, rank, modified_ms, etag: None, tags_rank, import: true, null, alias };
            header.to_headers()[HEADER].to_str().unwrap().parse() == Ok(header)
        }
    }
}
