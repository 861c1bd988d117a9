//! Digests of object bodies: the MD5 of the ETag and S3's five checksums, computed while bytes stream by, verified against what
//! the client sent, stored, and shown again.

use crate::error::details;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use crc_fast::CrcAlgorithm;
use erasure::{Md5, Polynomial};
use http::HeaderMap;
use protocol::{Checksum, ChecksumKind};
use s3s::dto::{ChecksumAlgorithm, ChecksumType};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};
use sha1::Sha1;
use sha2::{Digest as _, Sha256};

/// All kinds, in the order in which S3 shows them.
const KINDS: [ChecksumKind; 5] =
    [ChecksumKind::Crc32, ChecksumKind::Crc32C, ChecksumKind::Crc64Nvme, ChecksumKind::Sha1, ChecksumKind::Sha256];

/// What is computed and stored where a client asks for none.
pub(crate) const DEFAULT: ChecksumKind = ChecksumKind::Crc64Nvme;

/// The kind as S3 spells it in `x-amz-checksum-algorithm`.
pub(crate) fn name(kind: ChecksumKind) -> &'static str {
    match kind {
        ChecksumKind::Crc32 => ChecksumAlgorithm::CRC32,
        ChecksumKind::Crc32C => ChecksumAlgorithm::CRC32C,
        ChecksumKind::Crc64Nvme => ChecksumAlgorithm::CRC64NVME,
        ChecksumKind::Sha1 => ChecksumAlgorithm::SHA1,
        ChecksumKind::Sha256 => ChecksumAlgorithm::SHA256,
    }
}

/// The kind that S3 spells so.
pub(crate) fn kind(algorithm: &ChecksumAlgorithm) -> S3Result<ChecksumKind> {
    let named = KINDS.into_iter().find(|kind| name(*kind) == algorithm.as_str());
    named.ok_or_else(|| s3_error!(InvalidRequest, "The algorithm type you specified in x-amz-checksum- header is invalid."))
}

/// Header and trailer of the kind.
fn header(kind: ChecksumKind) -> &'static str {
    match kind {
        ChecksumKind::Crc32 => "x-amz-checksum-crc32",
        ChecksumKind::Crc32C => "x-amz-checksum-crc32c",
        ChecksumKind::Crc64Nvme => "x-amz-checksum-crc64nvme",
        ChecksumKind::Sha1 => "x-amz-checksum-sha1",
        ChecksumKind::Sha256 => "x-amz-checksum-sha256",
    }
}

/// Bytes of a value of the kind.
fn value_bytes(kind: ChecksumKind) -> usize {
    match kind {
        ChecksumKind::Crc32 | ChecksumKind::Crc32C => 4,
        ChecksumKind::Crc64Nvme => 8,
        ChecksumKind::Sha1 => 20,
        ChecksumKind::Sha256 => 32,
    }
}

fn crc(kind: ChecksumKind) -> Option<Polynomial> {
    match kind {
        ChecksumKind::Crc32 => Some(Polynomial::CRC32),
        ChecksumKind::Crc32C => Some(Polynomial::CRC32C),
        ChecksumKind::Crc64Nvme => Some(Polynomial::CRC64_NVME),
        ChecksumKind::Sha1 | ChecksumKind::Sha256 => None,
    }
}

/// Whether the checksum of a multipart object of this kind can be of the full object.
pub(crate) fn can_be_of_full_object(kind: ChecksumKind) -> bool {
    crc(kind).is_some()
}

/// Whether it can be of the parts' checksums.
pub(crate) fn can_be_composite(kind: ChecksumKind) -> bool {
    kind != ChecksumKind::Crc64Nvme
}

/// A value as a header or XML element carries it.
fn parse(kind: ChecksumKind, text: &str) -> S3Result<Vec<u8>> {
    match STANDARD.decode(text.trim()) {
        Ok(value) if value.len() == value_bytes(kind) => Ok(value),
        _ => Err(s3_error!(InvalidRequest, "Value for {} header is invalid.", header(kind))),
    }
}

/// One checksum under way.
pub(crate) enum Hasher {
    Crc(crc_fast::Digest),
    Crc64(u64),
    Sha1(Sha1),
    Sha256(Sha256),
}

impl Hasher {
    pub(crate) fn new(kind: ChecksumKind) -> Hasher {
        match kind {
            ChecksumKind::Crc32 => Hasher::Crc(crc_fast::Digest::new(CrcAlgorithm::Crc32IsoHdlc)),
            ChecksumKind::Crc32C => Hasher::Crc(crc_fast::Digest::new(CrcAlgorithm::Crc32Iscsi)),
            ChecksumKind::Crc64Nvme => Hasher::Crc64(0),
            ChecksumKind::Sha1 => Hasher::Sha1(Sha1::new()),
            ChecksumKind::Sha256 => Hasher::Sha256(Sha256::new()),
        }
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        match self {
            Hasher::Crc(digest) => digest.update(bytes),
            Hasher::Crc64(sum) => *sum = erasure::extend_checksum(*sum, bytes),
            Hasher::Sha1(digest) => digest.update(bytes),
            Hasher::Sha256(digest) => digest.update(bytes),
        }
    }

    pub(crate) fn finish(self, kind: ChecksumKind) -> Vec<u8> {
        match self {
            // CRCs are big endian; the narrow ones lie in the low bytes.
            Hasher::Crc(digest) => digest.finalize().to_be_bytes()[8 - value_bytes(kind)..].to_vec(),
            Hasher::Crc64(sum) => sum.to_be_bytes().to_vec(),
            Hasher::Sha1(digest) => digest.finalize().to_vec(),
            Hasher::Sha256(digest) => digest.finalize().to_vec(),
        }
    }
}

/// The checksum of `bytes`.
fn of(kind: ChecksumKind, bytes: &[u8]) -> Vec<u8> {
    let mut hasher = Hasher::new(kind);
    hasher.update(bytes);
    hasher.finish(kind)
}

/// What the client says that the body hashes to.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ExpectedDigests {
    content_md5: Option<[u8; 16]>,
    /// The one kind to compute, and store.
    kind: Option<ChecksumKind>,
    /// Its value, if it came in a header.
    value: Option<Vec<u8>>,
    /// Its value must come in a trailer.
    trailer: bool,
    /// Besides, compute [`DEFAULT`]: of a part, for the checksum of the object.
    beside: bool,
    /// The MD5 is not computed, but taken to be this.
    known_md5: Option<[u8; 16]>,
}

impl ExpectedDigests {
    /// From a request's `Content-MD5`, checksum headers and announced trailers. `algorithm` is what
    /// `x-amz-sdk-checksum-algorithm` names; `wanted` what an upload under way asks for.
    pub fn of_request(
        headers: &HeaderMap,
        algorithm: Option<&ChecksumAlgorithm>,
        wanted: Option<ChecksumKind>,
    ) -> S3Result<ExpectedDigests> {
        let mut expected = ExpectedDigests::default();
        if let Some(text) = headers.get("content-md5") {
            let md5 = text.to_str().ok().and_then(|text| STANDARD.decode(text.trim()).ok());
            let md5 = md5.and_then(|md5| <[u8; 16]>::try_from(md5).ok());
            expected.content_md5 = Some(md5.ok_or_else(|| s3_error!(InvalidDigest, "The Content-MD5 you specified was invalid."))?);
        }
        for kind in KINDS {
            if let Some(text) = headers.get(header(kind)) {
                let text = text.to_str().map_err(|_| s3_error!(InvalidRequest, "Value for {} header is invalid.", header(kind)))?;
                expected.set_kind(kind)?;
                expected.value = Some(parse(kind, text)?);
            }
        }
        for announced in headers.get_all("x-amz-trailer") {
            let announced = announced.to_str().map_err(|_| s3_error!(InvalidRequest, "The x-amz-trailer header is invalid."))?;
            for named in announced.split(',').map(|named| named.trim().to_ascii_lowercase()).filter(|named| !named.is_empty()) {
                let kind = KINDS.into_iter().find(|kind| header(*kind) == named);
                let kind =
                    kind.ok_or_else(|| s3_error!(InvalidRequest, "The value specified in the x-amz-trailer header is not supported"))?;
                expected.set_kind(kind)?;
                expected.trailer = true;
            }
        }
        if let Some(algorithm) = algorithm {
            let named = kind(algorithm)?;
            if expected.kind.is_some_and(|kind| kind != named) {
                return Err(s3_error!(InvalidRequest, "Value for x-amz-sdk-checksum-algorithm header is invalid."));
            }
            expected.kind = Some(named);
        }
        if let Some(wanted) = wanted {
            if let Some(sent) = expected.kind.filter(|sent| *sent != wanted) {
                let (wanted, sent) = (name(wanted).to_lowercase(), name(sent).to_lowercase());
                return Err(s3_error!(
                    InvalidRequest,
                    "Checksum Type mismatch occurred, expected checksum Type: {wanted}, actual checksum Type: {sent}"
                ));
            }
            expected.kind = Some(wanted);
        }
        Ok(expected)
    }

    /// Nothing is expected; the kind is computed.
    pub fn compute(kind: ChecksumKind) -> ExpectedDigests {
        ExpectedDigests { kind: Some(kind), ..ExpectedDigests::default() }
    }

    /// With a `known_md5`, none is computed. The caller must prove by a checksum that the body is the one that has this MD5.
    pub(crate) fn with_md5(self, known_md5: Option<[u8; 16]>) -> ExpectedDigests {
        ExpectedDigests { known_md5, ..self }
    }

    /// Where nothing is asked for, [`DEFAULT`] is computed.
    pub fn or_default(self) -> ExpectedDigests {
        ExpectedDigests { kind: self.kind.or(Some(DEFAULT)), ..self }
    }

    /// [`DEFAULT`] is computed whatever is asked for.
    pub fn and_default(self) -> ExpectedDigests {
        ExpectedDigests { beside: self.kind != Some(DEFAULT), ..self }
    }

    fn set_kind(&mut self, kind: ChecksumKind) -> S3Result<()> {
        if self.kind.is_some_and(|other| other != kind) {
            let text = "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.";
            return Err(s3_error!(InvalidRequest, "{text}"));
        }
        self.kind = Some(kind);
        Ok(())
    }
}

/// Digests of a body under way.
pub(crate) struct Digests {
    expected: ExpectedDigests,
    md5: Md5,
    checksum: Option<Hasher>,
    beside: Option<Hasher>,
}

/// Digests of a whole body that agree with all that was expected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerifiedDigests {
    /// MD5 in hex.
    pub etag: String,
    /// Of the whole body.
    pub checksum: Option<Checksum>,
    /// The same of kind [`DEFAULT`], if that was computed besides.
    pub beside: Option<Checksum>,
}

impl Digests {
    pub(crate) fn new(expected: ExpectedDigests) -> Digests {
        let checksum = expected.kind.map(Hasher::new);
        let beside = expected.beside.then(|| Hasher::new(DEFAULT));
        Digests { expected, md5: Md5::default(), checksum, beside }
    }

    /// The next bytes of the body.
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.update_md5(bytes);
        self.update_checksums(bytes);
    }

    pub(super) fn update_md5(&mut self, bytes: &[u8]) {
        if self.needs_md5() {
            self.md5.update(bytes);
        }
    }

    pub(super) fn needs_md5(&self) -> bool {
        self.expected.known_md5.is_none()
    }

    /// Take the MD5 of the whole body from elsewhere.
    pub(super) fn set_md5(&mut self, md5: Md5) {
        self.md5 = md5;
    }

    /// As [`update`](Self::update), without the MD5.
    pub(super) fn update_checksums(&mut self, bytes: &[u8]) {
        self.hashers().for_each(|hasher| hasher.update(bytes));
    }

    /// As [`update_checksums`](Self::update_checksums), for bytes that [`join_crc64`](Self::join_crc64) will cover.
    pub(super) fn update_checksums_except_crc64(&mut self, bytes: &[u8]) {
        self.hashers().filter(|hasher| !matches!(hasher, Hasher::Crc64(_))).for_each(|hasher| hasher.update(bytes));
    }

    /// The next `bytes` of the body have this CRC-64.
    pub(super) fn join_crc64(&mut self, checksum: u64, bytes: u64) {
        for hasher in self.hashers() {
            if let Hasher::Crc64(sum) = hasher {
                *sum = Polynomial::CRC64_NVME.join(*sum, checksum, bytes);
            }
        }
    }

    fn hashers(&mut self) -> impl Iterator<Item = &mut Hasher> {
        self.checksum.iter_mut().chain(&mut self.beside)
    }

    /// The body has ended, `trailers` came after it: compare.
    pub(crate) fn finish(self, trailers: Option<&HeaderMap>) -> S3Result<VerifiedDigests> {
        let computed_md5 = self.md5.finish();
        let md5 = self.expected.known_md5.unwrap_or(computed_md5);
        if let Some(expected) = self.expected.content_md5.filter(|expected| *expected != md5) {
            return Err(bad_md5(&expected, &md5));
        }
        let computed = match (self.checksum, self.expected.kind) {
            (Some(hasher), Some(kind)) => Some((kind, hasher.finish(kind))),
            _ => None,
        };
        let beside = self.beside.map(|hasher| Checksum { kind: DEFAULT, value: hasher.finish(DEFAULT), composite: false });
        let Some((kind, value)) = computed else {
            return Ok(VerifiedDigests { etag: hex::encode(md5), checksum: None, beside });
        };
        let trailer = trailers.and_then(|trailers| trailers.get(header(kind)));
        let trailer = match trailer {
            Some(text) => {
                let text =
                    text.to_str().map_err(|_| s3_error!(InvalidRequest, "Value for {} trailing header is invalid.", header(kind)))?;
                Some(parse(kind, text)?)
            }
            None if self.expected.trailer => {
                // The body ended, so it came whole, but without the promised proof.
                let mut error = S3Error::with_message(
                    S3ErrorCode::Custom("MalformedTrailerError".into()),
                    format!("The request announced the trailer {} and did not send it.", header(kind)),
                );
                error.set_status_code(http::StatusCode::BAD_REQUEST);
                return Err(error);
            }
            None => None,
        };
        for expected in [self.expected.value, trailer].into_iter().flatten() {
            if expected != value {
                return Err(bad_digest(kind));
            }
        }
        Ok(VerifiedDigests { etag: hex::encode(md5), checksum: Some(Checksum { kind, value, composite: false }), beside })
    }
}

/// The `Content-MD5` that the client sent is not the body's.
pub(crate) fn bad_md5(expected: &[u8], calculated: &[u8]) -> S3Error {
    let error = s3_error!(BadDigest, "The Content-MD5 you specified did not match what we received.");
    let (expected, calculated) = (STANDARD.encode(expected), STANDARD.encode(calculated));
    details::with(error, &[("ExpectedDigest", &expected), ("CalculatedDigest", &calculated)])
}

/// The value that the client sent is not the body's.
pub(crate) fn bad_digest(kind: ChecksumKind) -> S3Error {
    s3_error!(BadDigest, "The {} you specified did not match the calculated checksum.", name(kind))
}

/// The checksum of the parts' checksums.
pub(crate) fn composite<'a>(kind: ChecksumKind, parts: impl IntoIterator<Item = &'a [u8]>) -> Checksum {
    let joined: Vec<u8> = parts.into_iter().flatten().copied().collect();
    Checksum { kind, value: of(kind, &joined), composite: true }
}

/// The checksum of the full object from those of its parts, each with its length; none for SHA, which cannot be combined.
pub(crate) fn combined<'a>(kind: ChecksumKind, parts: impl IntoIterator<Item = (&'a [u8], u64)>) -> Option<Checksum> {
    let polynomial = crc(kind)?;
    let number = |value: &[u8]| value.iter().fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
    let whole = parts.into_iter().fold(0, |before, (value, bytes)| polynomial.join(before, number(value), bytes));
    Some(Checksum { kind, value: whole.to_be_bytes()[8 - value_bytes(kind)..].to_vec(), composite: false })
}

/// As S3 shows a checksum; a composite one names the number of its parts.
pub(crate) fn show(checksum: Option<&Checksum>, parts: usize) -> s3s::dto::Checksum {
    let mut shown = s3s::dto::Checksum::default();
    let Some(checksum) = checksum else { return shown };
    let text = STANDARD.encode(&checksum.value);
    let text = if checksum.composite { format!("{text}-{parts}") } else { text };
    match checksum.kind {
        ChecksumKind::Crc32 => shown.checksum_crc32 = Some(text),
        ChecksumKind::Crc32C => shown.checksum_crc32c = Some(text),
        ChecksumKind::Crc64Nvme => shown.checksum_crc64nvme = Some(text),
        ChecksumKind::Sha1 => shown.checksum_sha1 = Some(text),
        ChecksumKind::Sha256 => shown.checksum_sha256 = Some(text),
    }
    shown.checksum_type = Some(checksum_type(checksum.composite));
    shown
}

/// `COMPOSITE` or `FULL_OBJECT`.
pub(crate) fn checksum_type(composite: bool) -> ChecksumType {
    ChecksumType::from_static(if composite { ChecksumType::COMPOSITE } else { ChecksumType::FULL_OBJECT })
}

/// The checksum that a part of CompleteMultipartUpload, or the request itself, names: of at most one kind. A `-N` suffix, as
/// composite checksums are shown, must name `parts` if that is given.
pub(crate) fn named(values: [(ChecksumKind, Option<&str>); 5], parts: Option<usize>) -> S3Result<Option<Checksum>> {
    let mut found = None;
    for (kind, text) in values {
        let Some(text) = text else { continue };
        if found.is_some() {
            return Err(s3_error!(InvalidRequest, "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed."));
        }
        let (text, suffix) = match text.split_once('-') {
            Some((text, suffix)) => (text, Some(suffix)),
            None => (text, None),
        };
        if suffix.is_some_and(|suffix| parts.is_none_or(|parts| suffix != parts.to_string())) {
            return Err(s3_error!(InvalidRequest, "Value for {} header is invalid.", header(kind)));
        }
        found = Some(Checksum { kind, value: parse(kind, text)?, composite: suffix.is_some() });
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quickcheck::quickcheck;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let mut map = HeaderMap::new();
        for (name, value) in pairs {
            map.append(*name, value.parse().unwrap());
        }
        map
    }

    fn digested(expected: ExpectedDigests, body: &[u8], trailers: Option<&HeaderMap>) -> S3Result<VerifiedDigests> {
        let mut digests = Digests::new(expected);
        digests.update(body);
        digests.finish(trailers)
    }

    #[test]
    #[cfg(not(madsim))]
    #[ignore = "a measurement"]
    fn the_cost_of_the_default_checksum() {
        let body = vec![7; 64 << 20];
        let took = |expected: ExpectedDigests| {
            let begun = runtime::time::now();
            let mut digests = Digests::new(expected);
            body.chunks(64 << 10).for_each(|piece| digests.update(piece));
            assert!(digests.finish(None).is_ok());
            runtime::time::since(begun)
        };
        for _ in 0..5 {
            println!(
                "64 MiB: {:?} without, {:?} with {DEFAULT:?}",
                took(ExpectedDigests::default()),
                took(ExpectedDigests::default().or_default())
            );
        }
    }

    #[test]
    fn the_published_check_values_come_out() {
        let check = b"123456789";
        assert_eq!(of(ChecksumKind::Crc32, check), 0xCBF43926_u32.to_be_bytes());
        assert_eq!(of(ChecksumKind::Crc32C, check), 0xE3069283_u32.to_be_bytes());
        assert_eq!(of(ChecksumKind::Crc64Nvme, check), 0xAE8B14860A799888_u64.to_be_bytes());
        assert_eq!(hex::encode(of(ChecksumKind::Sha1, b"abc")), "a9993e364706816aba3e25717850c26c9cd0d89d");
        assert_eq!(digested(ExpectedDigests::default(), b"", None).unwrap().etag, "d41d8cd98f00b204e9800998ecf8427e");
    }

    #[test]
    fn a_right_value_in_header_or_trailer_passes_and_a_wrong_one_does_not() {
        for kind in KINDS {
            let right = STANDARD.encode(of(kind, b"body"));
            let wrong = STANDARD.encode(of(kind, b"other"));
            for (value, passes) in [(&right, true), (&wrong, false)] {
                let expected = ExpectedDigests::of_request(&headers(&[(header(kind), value)]), None, None).unwrap();
                assert_eq!(digested(expected, b"body", None).is_ok(), passes, "{kind:?} in a header");
                let expected = ExpectedDigests::of_request(&headers(&[("x-amz-trailer", header(kind))]), None, None).unwrap();
                let trailers = headers(&[(header(kind), value)]);
                let result = digested(expected, b"body", Some(&trailers));
                assert_eq!(result.is_ok(), passes, "{kind:?} in a trailer");
                if let Err(error) = result {
                    assert_eq!(error.code(), &S3ErrorCode::BadDigest);
                }
            }
        }
    }

    #[test]
    fn an_announced_trailer_that_does_not_come_is_refused() {
        let expected = ExpectedDigests::of_request(&headers(&[("x-amz-trailer", "x-amz-checksum-crc32")]), None, None).unwrap();
        assert!(digested(expected.clone(), b"body", None).is_err());
        assert!(digested(expected, b"body", Some(&HeaderMap::new())).is_err());
    }

    #[test]
    fn content_md5_is_verified() {
        let right = STANDARD.encode(<md5::Md5 as md5::Digest>::digest(b"body"));
        let expected = ExpectedDigests::of_request(&headers(&[("content-md5", &right)]), None, None).unwrap();
        assert!(digested(expected.clone(), b"body", None).is_ok());
        assert_eq!(digested(expected, b"bodz", None).unwrap_err().code(), &S3ErrorCode::BadDigest);
        let error = ExpectedDigests::of_request(&headers(&[("content-md5", "short")]), None, None).unwrap_err();
        assert_eq!(error.code(), &S3ErrorCode::InvalidDigest);
    }

    #[test]
    fn two_kinds_at_once_are_refused() {
        let two = headers(&[("x-amz-checksum-crc32", "AAAAAA=="), ("x-amz-checksum-crc32c", "AAAAAA==")]);
        assert!(ExpectedDigests::of_request(&two, None, None).is_err());
        let two = headers(&[("x-amz-checksum-crc32", "AAAAAA=="), ("x-amz-trailer", "x-amz-checksum-sha1")]);
        assert!(ExpectedDigests::of_request(&two, None, None).is_err());
        let one = headers(&[("x-amz-checksum-crc32", "AAAAAA==")]);
        assert!(ExpectedDigests::of_request(&one, None, Some(ChecksumKind::Sha1)).is_err());
        let algorithm = ChecksumAlgorithm::from_static(ChecksumAlgorithm::SHA256);
        assert!(ExpectedDigests::of_request(&one, Some(&algorithm), None).is_err());
    }

    #[test]
    fn what_nobody_asks_for_is_computed_and_what_is_sent_is_verified_beside_it() {
        let default = Some(Checksum { kind: DEFAULT, value: of(DEFAULT, b"body"), composite: false });
        let plain = digested(ExpectedDigests::default().or_default(), b"body", None).unwrap();
        assert_eq!((&plain.checksum, &plain.beside), (&default, &None));
        let unasked = digested(ExpectedDigests::default().and_default(), b"body", None).unwrap();
        assert_eq!((&unasked.checksum, &unasked.beside), (&None, &default));
        let right = STANDARD.encode(of(ChecksumKind::Crc32, b"body"));
        let sent = ExpectedDigests::of_request(&headers(&[("x-amz-checksum-crc32", &right)]), None, None).unwrap();
        assert_eq!(digested(sent.clone().or_default(), b"body", None).unwrap().checksum.unwrap().kind, ChecksumKind::Crc32);
        let both = digested(sent.clone().and_default(), b"body", None).unwrap();
        assert_eq!((both.checksum.unwrap().kind, both.beside), (ChecksumKind::Crc32, default));
        assert_eq!(digested(sent.and_default(), b"bodz", None).unwrap_err().code(), &S3ErrorCode::BadDigest);
    }

    #[test]
    fn values_of_a_wrong_length_are_refused() {
        for text in ["AAAA", "", "AAAAAAA=", "not base64"] {
            assert!(ExpectedDigests::of_request(&headers(&[("x-amz-checksum-crc32", text)]), None, None).is_err(), "{text}");
        }
    }

    #[test]
    fn a_composite_names_its_parts() {
        let parts = [of(ChecksumKind::Sha256, b"a"), of(ChecksumKind::Sha256, b"b")];
        let checksum = composite(ChecksumKind::Sha256, parts.iter().map(Vec::as_slice));
        let shown = show(Some(&checksum), 2);
        let text: &'static str = shown.checksum_sha256.unwrap().leak();
        assert!(text.ends_with("=-2"), "{text}");
        let values = |text: &'static str| {
            [
                (ChecksumKind::Crc32, None),
                (ChecksumKind::Crc32C, None),
                (ChecksumKind::Crc64Nvme, None),
                (ChecksumKind::Sha1, None),
                (ChecksumKind::Sha256, Some(text)),
            ]
        };
        assert_eq!(named(values(text), Some(2)).unwrap().unwrap().value, checksum.value);
        assert!(named(values(text), Some(3)).is_err());
        assert!(named(values(text), None).is_err());
    }

    quickcheck! {
        fn crcs_of_parts_combine_to_that_of_the_whole(parts: Vec<Vec<u8>>) -> bool {
            let whole: Vec<u8> = parts.iter().flatten().copied().collect();
            [ChecksumKind::Crc32, ChecksumKind::Crc32C, ChecksumKind::Crc64Nvme].into_iter().all(|kind| {
                let sums: Vec<(Vec<u8>, u64)> = parts.iter().map(|part| (of(kind, part), part.len() as u64)).collect();
                let combined = combined(kind, sums.iter().map(|(sum, bytes)| (sum.as_slice(), *bytes))).unwrap();
                combined.value == of(kind, &whole)
            })
        }

        fn any_cut_of_the_body_gives_the_same_digests(body: Vec<u8>, cut: usize) -> bool {
            let cut = if body.is_empty() { 0 } else { cut % body.len() };
            KINDS.into_iter().all(|kind| {
                let mut digests = Digests::new(ExpectedDigests::compute(kind));
                digests.update(&body[..cut]);
                digests.update(&body[cut..]);
                let whole = digested(ExpectedDigests::compute(kind), &body, None).unwrap();
                digests.finish(None).unwrap() == whole && whole.checksum.unwrap().value == of(kind, &body)
            })
        }
    }
}
