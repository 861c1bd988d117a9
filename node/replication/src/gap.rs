//! What a verification is asked, and what it finds. A *gap* is one way in which a client does not see the same on both sides of a link.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a verification does beyond comparing versions, headers, tags and locks.
#[derive(Clone, Copy, Default, Debug)]
pub struct VerifyOptions {
    /// Read every version on both sides.
    pub bytes: bool,
    /// Expect the remote to have also the versions that came by replication.
    pub replicas: bool,
    /// Queue what differs, to be sent again.
    pub resync: bool,
}

/// The counts of one verification. The first four add up to the bucket's versions and delete markers.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize)]
pub struct VerifyTotals {
    pub same: u64,
    pub different: u64,
    /// Still to be sent, or changed during the comparison.
    pub pending: u64,
    /// Not to be sent: no enabled rule selects them, they are replicas, or one side's lifecycle explains their absence.
    pub excluded: u64,
    /// Those of `different` that were queued.
    pub queued: u64,
    /// Keys with a gap that is neither accepted, nor queued, nor failed. `keepstone status` reports these.
    pub differing_keys: u64,
    /// Those of `differing_keys` that only reading showed: their bytes differ or cannot be read.
    pub differing_by_bytes: u64,
    /// Keys that the remote serves, and that have no version here.
    pub keys_only_at_remote: u64,
}

/// The result of a verification that reached the end. The names of its fields are those of `--json`.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize)]
pub struct LinkVerdict {
    pub totals: VerifyTotals,
    /// Versions and keys that one side has expired or deleted by id, and versions whose tags the remote is not to get.
    pub deliberate: u64,
    /// Those of [`VerifyTotals::excluded`] that a plain remote got and no longer has. They are older ones, which it cannot take again.
    pub older_missing: u64,
    /// Gaps of the kinds that the caller accepted.
    pub accepted: u64,
    /// The other gaps, except those that a resync has queued. A client sees the same on both sides if there is none.
    pub open: BTreeMap<GapKind, u64>,
}

/// One gap. The names of its fields are those of `--json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Gap {
    pub key: String,
    /// As S3 clients of this cluster know it. For [`GapKind::OnlyAtRemote`], as those of the remote do.
    pub version_id: String,
    /// It is its key's current version.
    pub current: bool,
    pub kind: GapKind,
    /// Details, such as why it cannot be read.
    pub reason: Option<String>,
    /// It does not fail the verification: it is deliberate, or the caller accepted its kind.
    pub accepted: bool,
}

/// How a version differs. The order of variants is a disk format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum GapKind {
    /// It was sent, and the remote no longer has it
    Missing,
    /// It came by replication, and the remote lacks it
    MissingReplica,
    /// It could not be sent
    Failed,
    /// The remote has it with other content
    Differs,
    /// It is current here, and the remote serves something else
    NotCurrent,
    /// One side did not give its bytes, tags or lock
    Unreadable,
    /// It is queued, or changed during the comparison
    Pending,
    /// A rule selects it now, but none did when it was written
    Unsent,
    /// The remote has it with other tags
    Tags,
    /// The remote lacks its retention or legal hold
    WeakerLock,
    /// The remote has a retention or legal hold that it lacks here
    StrongerLock,
    /// The remote serves it, but leaves it out of listings or renames it there
    Unlisted,
    /// The remote serves a key that has no version here, and no deletion or expiry explains that
    OnlyAtRemote,
    /// Deliberate: the remote still serves a newer version that was deleted here by id
    #[value(skip)]
    RolledBack,
    /// Deliberate: it is current here, and the remote's lifecycle has expired it
    #[value(skip)]
    ExpiredAtRemote,
}

impl GapKind {
    /// Such a gap is named, but fails no verification.
    pub fn is_deliberate(self) -> bool {
        matches!(self, GapKind::RolledBack | GapKind::ExpiredAtRemote)
    }

    /// What closes such gaps in `bucket`.
    pub fn remedy(self, bucket: &str) -> String {
        let command = |verb: &str| format!("`keepstone replication {verb} {bucket}`");
        let (resync, refill) = (command("resync"), "run `keepstone replication resync --replicas` in the remote's cluster");
        match self {
            GapKind::Missing | GapKind::Unsent | GapKind::WeakerLock => format!("run {resync}, with --replicas for replicas"),
            GapKind::MissingReplica => format!("run {}", command("resync --replicas")),
            GapKind::Failed => format!("see {}", command("failed")),
            GapKind::Differs => format!("if this side is right, run {resync}; on a Keepstone, first delete the copy by id"),
            GapKind::NotCurrent | GapKind::RolledBack | GapKind::ExpiredAtRemote => {
                format!("if this side is right, write the key again here. If the remote is, copy the object from there, or {refill}")
            }
            GapKind::Unreadable => "each line says why; the remote's key must be allowed to read versions and tags".to_owned(),
            GapKind::Pending => format!("run {}, and verify again", command("wait")),
            GapKind::Tags => format!("run {resync}, with --replicas for replicas. If the remote's tags are the later ones, {refill}"),
            GapKind::StrongerLock => format!("set the lock here or lift it there, or {refill}"),
            GapKind::Unlisted => "no listing or import finds these at the remote: give them other keys, or use another store".to_owned(),
            GapKind::OnlyAtRemote => format!("copy these keys from the remote or delete them there, or {refill}"),
        }
    }
}

/// As `--accept` and `--json` name it.
impl std::fmt::Display for GapKind {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(serde_json::json!(self).as_str().unwrap_or_default())
    }
}
