//! What an import tells its caller: findings as they arise, and counts.

use serde::Serialize;
use std::fmt;

/// Receives events from any task of the import. It must return soon.
pub type Observer = std::sync::Arc<dyn Fn(ImportEvent<'_>) + Send + Sync>;

/// What an [`Observer`] receives.
#[derive(Clone, Copy, Debug)]
pub enum ImportEvent<'a> {
    Finding(&'a ImportFinding),
    /// The counts so far, every few seconds.
    Progress(&'a BucketReport),
    /// The final counts of a bucket.
    Done(&'a BucketReport),
}

/// Something in which this store will differ from the source.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ImportFinding {
    pub kind: FindingKind,
    pub bucket: String,
    /// `None` if it concerns the whole bucket.
    pub key: Option<String>,
    /// The id at the source; of a version that the source no longer has, the id here.
    pub version: Option<String>,
    pub reason: String,
}

/// How grave a finding is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// An import cannot bring it. The import can still be finished.
    LeftOut,
    /// Another pass or the operator can correct it. It keeps the import from being finished.
    Failed,
    /// An imported version that the source no longer has, and that is removed here. This is no fault.
    Deleted,
}

/// One pass over one bucket. Numbers count versions and delete markers. In a dry run they say what would be done.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize)]
pub struct BucketReport {
    pub bucket: String,
    pub copied: u64,
    pub copied_bytes: u64,
    /// An earlier pass has copied them.
    pub present: u64,
    /// Their tags or locks were brought up to date.
    pub updated: u64,
    /// Compared with the source: their attributes, and with `verify` their bytes.
    pub compared: u64,
    /// Imported earlier, but no longer at the source. They include `deleted`.
    pub gone_from_source: u64,
    pub deleted: u64,
    /// Numbers of findings.
    pub left_out: u64,
    pub failed: u64,
    /// This pass or an earlier one has finished the import.
    pub finished: bool,
    pub elapsed_ms: u64,
}

impl fmt::Display for ImportFinding {
    /// One line. Text from the source cannot control a terminal.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            FindingKind::LeftOut => "left out",
            FindingKind::Failed => "failed",
            FindingKind::Deleted => "delete",
        };
        write!(f, "{kind}: {}", self.bucket.escape_debug())?;
        self.key.iter().try_for_each(|key| write!(f, " {key:?}"))?;
        self.version.iter().try_for_each(|version| write!(f, " version {}", version.escape_debug()))?;
        write!(f, ": {}", self.reason.replace(char::is_control, " "))
    }
}
