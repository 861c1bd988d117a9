//! Tells S3's query parameters from a client's own, such as a link's recipient or purpose. S3 ignores the latter, though the signature
//! covers them. Names are case-sensitive, as in S3.

/// Subresources that S3 has or had. Ignoring one would turn the request into another operation.
const OF_S3: [&str; 50] = [
    "abac",
    "accelerate",
    "acl",
    "analytics",
    "annotation",
    "annotations",
    "append",
    "attributes",
    "cors",
    "default-storage-class",
    "delete",
    "encryption",
    "event-hold",
    "intelligent-tiering",
    "inventory",
    "legal-hold",
    "lifecycle",
    "list-type",
    "location",
    "logging",
    "metadataAnnotationTable",
    "metadataConfiguration",
    "metadataInventoryTable",
    "metadataJournalTable",
    "metadataTable",
    "metrics",
    "notification",
    "object-lock",
    "ownershipControls",
    "partNumber",
    "policy",
    "policyStatus",
    "publicAccessBlock",
    "renameObject",
    "replication",
    "requestPayment",
    "restore",
    "retention",
    "select",
    "select-type",
    "session",
    "storageClass",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

/// What shapes listings and the answers to reads. To other operations it means nothing, and S3 ignores it there.
const OF_ANSWERS: [&str; 23] = [
    "bucket-region",
    "continuation-token",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "key-marker",
    "marker",
    "max-buckets",
    "max-directory-buckets",
    "max-keys",
    "max-parts",
    "max-uploads",
    "part-number-marker",
    "prefix",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "start-after",
    "upload-id-marker",
    "version-id-marker",
];

/// What belongs to signatures and SDKs.
const OF_SIGNERS: [&str; 4] = ["AWSAccessKeyId", "Expires", "Signature", "x-id"];

/// Whether S3 knows no parameter of this name.
pub(crate) fn is_own(name: &str) -> bool {
    !is_amazon(name) && !OF_S3.iter().chain(&OF_ANSWERS).chain(&OF_SIGNERS).any(|known| *known == name)
}

/// Whether the name begins with `x-amz-`, in any case.
pub(crate) fn is_amazon(name: &str) -> bool {
    name.get(..6).is_some_and(|prefix| prefix.eq_ignore_ascii_case("x-amz-"))
}

/// Whether the parameter selects an operation, or the version or part that it acts on.
pub(crate) fn is_subresource(name: &str) -> bool {
    OF_S3.contains(&name)
}

/// Whether a parameter means nothing to an operation that does not have it.
pub(crate) fn is_idle(name: &str) -> bool {
    OF_ANSWERS.contains(&name)
}
