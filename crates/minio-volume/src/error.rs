//! Why something on a volume cannot be read. No text here holds a secret, and every name from a drive is escaped.

/// What is wrong. A [`Finding`] adds where.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    #[error("it cannot be read: {0}")]
    Io(String),
    #[error("it cannot be changed: {0}")]
    Unwritable(String),
    #[error("it does not exist")]
    Missing,
    #[error("it is damaged: {0}")]
    Damaged(&'static str),
    #[error("{what} exceeds the limit of {limit}")]
    TooLarge { what: &'static str, limit: usize },
    #[error("it has a format that this release does not know: {0:?}")]
    UnknownFormat(String),

    #[error("it has MinIO's old format `fs`: import from the running MinIO instead")]
    FsFormat,
    #[error("it has MinIO's object format from before June 2020: import from the running MinIO instead")]
    OldObjectFormat,
    #[error("its objects have moved to Keepstone, and MinIO's files are no longer complete")]
    Moved,
    #[error("none of the folders is a drive of MinIO")]
    NoDrives,
    #[error("it belongs to another MinIO than {0:?}: name the folders of only one")]
    ForeignDrive(String),
    #[error("it is the same drive as {0:?}: name only one of them")]
    DuplicateDrive(String),
    #[error("only {usable} of the {drives} drives of its erasure set are usable: name or mount the others")]
    TooFewDrives { usable: usize, drives: usize },
    #[error("MinIO had {listed} pools, but the folders hold {found}: name the folders of all pools")]
    MissingPool { found: usize, listed: usize },

    #[error("only {copies} drives have it, and {needed} must: bring back the drives that are missing or damaged")]
    NoQuorum { copies: usize, needed: usize },
    #[error("the drives disagree about its metadata: bring back the drives that are missing, or let MinIO heal it")]
    Disputed,
    #[error("only {intact} shards of block {block} of part {part} are intact, and {needed} must be")]
    TooFewShards { part: u32, block: u64, intact: usize, needed: usize },
    #[error("its bytes are in a remote tier: import from the running MinIO instead")]
    RemoteTier,

    #[error("MINIO_KMS_SECRET_KEY must be a name, a colon, and 32 bytes in base64")]
    MalformedMasterKey,
    #[error("it is encrypted under the key {0:?}: set MINIO_KMS_SECRET_KEY as MinIO had it")]
    NeedsMasterKey(String),
    #[error("MINIO_KMS_SECRET_KEY does not decrypt it. It needs the key {0:?}; if a key service has that, import from the running MinIO")]
    WrongMasterKey(String),
    #[error("it is encrypted under a key that only its client has (SSE-C)")]
    CustomerKey,
    #[error("it is damaged, or encrypted under the root password, as before April 2021: import from the running MinIO instead")]
    SealedUnderPassword,

    #[error("it is a symbolic link, and links are not followed")]
    Link,
    #[error("MinIO does not write such a file or folder")]
    ForeignFile,
    #[error("it holds shards, but no drive has their xl.meta")]
    OrphanedShards,
}

/// An error and its place.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{place:?}: {error}")]
pub struct Finding {
    /// The name of a drive, or a path that is the same on each drive, such as `BUCKET/KEY`.
    pub place: String,
    pub error: Error,
}

impl Error {
    pub(crate) fn at(self, place: impl Into<String>) -> Finding {
        Finding { place: place.into(), error: self }
    }

    /// For a write or a removal that has failed.
    pub fn unwritable(error: std::io::Error) -> Error {
        Error::Unwritable(error.to_string())
    }

    /// Keeps only the start of `name`, which a drive has supplied.
    pub(crate) fn unknown_format(name: &str) -> Error {
        Error::UnknownFormat(name.chars().take(64).collect())
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Error {
        // Only "not found" means absent. Otherwise an unreadable folder would look empty.
        if error.kind() == std::io::ErrorKind::NotFound { Error::Missing } else { Error::Io(error.to_string()) }
    }
}
