//! Headers and parameters that rows of the table permit, and the spelling of their values.
//!
//! Invariant: what is permitted is honoured, or asks for what happens anyway.

/// Which values a permitted header or parameter may have.
#[derive(Clone, Copy, Debug)]
pub enum Rule {
    /// Any: the operation honours it.
    Any,
    /// These alone: the operation honours them, or they ask for what happens anyway.
    Values(&'static [&'static str]),
}

/// A permitted header or parameter.
pub type PermittedField = (&'static str, Rule);

/// How a permitted value is spelt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Spelling {
    Same,
    /// In the table it is spelt so.
    Of(&'static str),
}

impl Rule {
    /// Whether the value is permitted, in whatever case it came: AWS's SDKs differ.
    pub fn spelling(self, value: &str) -> Option<Spelling> {
        let Rule::Values(values) = self else { return Some(Spelling::Same) };
        let known = values.iter().copied().find(|known| known.eq_ignore_ascii_case(value))?;
        Some(if known == value { Spelling::Same } else { Spelling::Of(known) })
    }
}

/// Standard headers that change what an operation does, refused on a change that does not honour them.
pub const CONDITIONAL: [&str; 5] = ["if-match", "if-none-match", "if-modified-since", "if-unmodified-since", "content-range"];

/// `x-amz-*` headers that every operation permits.
pub const EVERYWHERE: &[PermittedField] = &[
    ("x-amz-date", Rule::Any),
    ("x-amz-content-sha256", Rule::Any),
    ("x-amz-user-agent", Rule::Any),
    ("x-amz-security-token", Rule::Any),
    ("x-amz-expected-bucket-owner", Rule::Any),
    ("x-amz-api-version", Rule::Any),
    ("x-amz-request-payer", Rule::Any),
    // It is never ignored: an operation that it does not fit is refused once the signature is verified.
    (remote::replica::HEADER, Rule::Any),
];

/// Checksum algorithms, as their headers spell them.
pub const ALGORITHMS: &[&str] = &["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"];

/// Storage classes, as their header spells them.
pub const CLASSES: &[&str] =
    &["STANDARD", "REDUCED_REDUNDANCY", "STANDARD_IA", "INTELLIGENT_TIERING", "ONEZONE_IA", "GLACIER_IR", "GLACIER", "DEEP_ARCHIVE"];

pub(super) const READ_CONDITIONS: &[&str] = &["if-match", "if-none-match", "if-modified-since", "if-unmodified-since"];
pub(super) const WRITE_CONDITIONS: &[&str] = &["if-match", "if-none-match"];

pub(super) const ACL: PermittedField = ("x-amz-acl", Rule::Any);
/// Permitted wherever a row has `x-amz-acl`.
pub const GRANTS: &[PermittedField] = &[
    ("x-amz-grant-read", Rule::Any),
    ("x-amz-grant-write", Rule::Any),
    ("x-amz-grant-read-acp", Rule::Any),
    ("x-amz-grant-write-acp", Rule::Any),
    ("x-amz-grant-full-control", Rule::Any),
];
pub(super) const STORAGE_CLASS: PermittedField = ("x-amz-storage-class", Rule::Values(CLASSES));
pub(super) const TAGGING: PermittedField = ("x-amz-tagging", Rule::Any);
pub(super) const REDIRECT: PermittedField = ("x-amz-website-redirect-location", Rule::Any);
pub(super) const CHECKSUM_ALGORITHM: PermittedField = ("x-amz-checksum-algorithm", Rule::Values(ALGORITHMS));
pub(super) const CHECKSUM_MODE: PermittedField = ("x-amz-checksum-mode", Rule::Values(&["ENABLED"]));
pub(super) const CHECKSUM_TYPE: PermittedField = ("x-amz-checksum-type", Rule::Values(&["COMPOSITE", "FULL_OBJECT"]));
pub(super) const TRAILING_OFFER: PermittedField = ("x-amz-te", Rule::Values(&["append-md5"]));
pub(super) const DECODED_LENGTH: PermittedField = ("x-amz-decoded-content-length", Rule::Any);
pub(super) const ENCODING_TYPE: PermittedField = ("encoding-type", Rule::Values(&["url"]));
/// A list, which some SDKs send as several lines.
pub(super) const OBJECT_ATTRIBUTES: PermittedField = ("x-amz-object-attributes", Rule::Any);
pub(super) const ATTRIBUTES: &[PermittedField] = &[("x-amz-optional-object-attributes", Rule::Values(&["RestoreStatus"]))];
/// The lock of a new version.
pub(super) const LOCK: [PermittedField; 3] = [
    ("x-amz-object-lock-mode", Rule::Any),
    ("x-amz-object-lock-retain-until-date", Rule::Any),
    ("x-amz-object-lock-legal-hold", Rule::Any),
];
pub(super) const BYPASS: PermittedField = ("x-amz-bypass-governance-retention", Rule::Values(&["true", "false"]));
const TRANSITION_MINIMUM: PermittedField =
    ("x-amz-transition-default-minimum-object-size", Rule::Values(&["all_storage_classes_128K", "varies_by_storage_class"]));

/// What the body of an upload may be checked by.
pub(super) const DIGESTS: &[PermittedField] = &[
    DECODED_LENGTH,
    ("x-amz-trailer", Rule::Any),
    ("x-amz-sdk-checksum-algorithm", Rule::Values(ALGORITHMS)),
    ("x-amz-checksum-crc32", Rule::Any),
    ("x-amz-checksum-crc32c", Rule::Any),
    ("x-amz-checksum-crc64nvme", Rule::Any),
    ("x-amz-checksum-sha1", Rule::Any),
    ("x-amz-checksum-sha256", Rule::Any),
];

/// Of a lifecycle's document.
pub(super) const LIFECYCLE_HEADERS: &[PermittedField] =
    &[TRANSITION_MINIMUM, DIGESTS[0], DIGESTS[1], DIGESTS[2], DIGESTS[3], DIGESTS[4], DIGESTS[5], DIGESTS[6], DIGESTS[7]];

/// The root of the bucket's account can always replace the policy.
const KEEP_ACCESS: PermittedField = ("x-amz-confirm-remove-self-bucket-access", Rule::Values(&["false"]));
pub(super) const POLICY_HEADERS: &[PermittedField] =
    &[KEEP_ACCESS, DIGESTS[0], DIGESTS[1], DIGESTS[2], DIGESTS[3], DIGESTS[4], DIGESTS[5], DIGESTS[6], DIGESTS[7]];

/// Of a request that sets an ACL.
pub(super) const ACL_HEADERS: &[PermittedField] =
    &[ACL, DIGESTS[0], DIGESTS[1], DIGESTS[2], DIGESTS[3], DIGESTS[4], DIGESTS[5], DIGESTS[6], DIGESTS[7]];

/// With `true`, targets get no test event.
const SKIP_VALIDATION: PermittedField = ("x-amz-skip-destination-validation", Rule::Values(&["true", "false"]));
pub(super) const NOTIFICATION_HEADERS: &[PermittedField] =
    &[SKIP_VALIDATION, DIGESTS[0], DIGESTS[1], DIGESTS[2], DIGESTS[3], DIGESTS[4], DIGESTS[5], DIGESTS[6], DIGESTS[7]];

/// Of a document that names what to delete, or changes a retention.
pub(super) const DELETE_HEADERS: &[PermittedField] =
    &[BYPASS, DIGESTS[0], DIGESTS[1], DIGESTS[2], DIGESTS[3], DIGESTS[4], DIGESTS[5], DIGESTS[6], DIGESTS[7]];

pub(super) const PUT_HEADERS: &[PermittedField] = &[
    ACL,
    STORAGE_CLASS,
    TAGGING,
    REDIRECT,
    LOCK[0],
    LOCK[1],
    LOCK[2],
    DIGESTS[0],
    DIGESTS[1],
    DIGESTS[2],
    DIGESTS[3],
    DIGESTS[4],
    DIGESTS[5],
    DIGESTS[6],
    DIGESTS[7],
];

pub(super) const COPY_HEADERS: &[PermittedField] = &[
    ACL,
    STORAGE_CLASS,
    CHECKSUM_ALGORITHM,
    ("x-amz-copy-source", Rule::Any),
    ("x-amz-source-expected-bucket-owner", Rule::Any),
    ("x-amz-copy-source-if-match", Rule::Any),
    ("x-amz-copy-source-if-none-match", Rule::Any),
    ("x-amz-copy-source-if-modified-since", Rule::Any),
    ("x-amz-copy-source-if-unmodified-since", Rule::Any),
    ("x-amz-metadata-directive", Rule::Values(&["COPY", "REPLACE"])),
    TAGGING,
    REDIRECT,
    LOCK[0],
    LOCK[1],
    LOCK[2],
    ("x-amz-tagging-directive", Rule::Values(&["COPY", "REPLACE"])),
    // No object has annotations.
    ("x-amz-object-annotation-directive", Rule::Values(&["COPY", "EXCLUDE"])),
];

pub(super) const PART_COPY_HEADERS: &[PermittedField] = &[
    ("x-amz-copy-source", Rule::Any),
    ("x-amz-source-expected-bucket-owner", Rule::Any),
    ("x-amz-copy-source-range", Rule::Any),
    ("x-amz-copy-source-if-match", Rule::Any),
    ("x-amz-copy-source-if-none-match", Rule::Any),
    ("x-amz-copy-source-if-modified-since", Rule::Any),
    ("x-amz-copy-source-if-unmodified-since", Rule::Any),
];

/// On CompleteMultipartUpload the checksums are those of the object, not of the document.
pub(super) const COMPLETE_HEADERS: &[PermittedField] =
    &[DECODED_LENGTH, CHECKSUM_TYPE, ("x-amz-mp-object-size", Rule::Any), DIGESTS[3], DIGESTS[4], DIGESTS[5], DIGESTS[6], DIGESTS[7]];

pub(super) const VERSION: PermittedField = ("versionId", Rule::Any);

pub(super) const READ_PARAMETERS: &[PermittedField] = &[
    VERSION,
    ("partNumber", Rule::Any),
    ("response-cache-control", Rule::Any),
    ("response-content-disposition", Rule::Any),
    ("response-content-encoding", Rule::Any),
    ("response-content-language", Rule::Any),
    ("response-content-type", Rule::Any),
    ("response-expires", Rule::Any),
];

pub(super) const LIST_PARAMETERS: &[PermittedField] =
    &[("prefix", Rule::Any), ("delimiter", Rule::Any), ("marker", Rule::Any), ("max-keys", Rule::Any), ENCODING_TYPE];

pub(super) const LIST_V2_PARAMETERS: &[PermittedField] = &[
    ("prefix", Rule::Any),
    ("delimiter", Rule::Any),
    ("start-after", Rule::Any),
    ("continuation-token", Rule::Any),
    ("max-keys", Rule::Any),
    ("fetch-owner", Rule::Values(&["true", "false"])),
    ENCODING_TYPE,
];

pub(super) const LIST_VERSIONS_PARAMETERS: &[PermittedField] = &[
    ("prefix", Rule::Any),
    ("delimiter", Rule::Any),
    ("key-marker", Rule::Any),
    ("version-id-marker", Rule::Any),
    ("max-keys", Rule::Any),
    ENCODING_TYPE,
];

pub(super) const LIST_UPLOADS_PARAMETERS: &[PermittedField] = &[
    ("prefix", Rule::Any),
    ("delimiter", Rule::Any),
    ("key-marker", Rule::Any),
    ("upload-id-marker", Rule::Any),
    ("max-uploads", Rule::Any),
    ENCODING_TYPE,
];
