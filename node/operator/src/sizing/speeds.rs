//! How drives and links slow a rebuild.

use serde::Serialize;

/// Drives of this size and more are taken for hard disks.
const HARD_DISK_BYTES_MIN: u64 = 2_000_000_000_000;
/// A rebuild onto one hard disk beside light clients: its rate with large shards, and what each shard costs besides.
/// See `docs/operating/sizing.md`.
const HARD_DISK_BYTES_PER_S: f64 = (30 << 20) as f64;
const HARD_DISK_SHARD_S: f64 = 0.000_15;
/// Records lie in scattered pages of 4 KiB, and each costs a seek of 8 ms.
const HARD_DISK_RECORD_BYTES_PER_S: f64 = 4096.0 / 0.008;
/// What Ethernet, TCP and TLS leave of a link's rate.
const PAYLOAD_SHARE: f64 = 0.94;

/// What the drives of a plan are.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum DriveKind {
    Hdd,
    Ssd,
}

impl DriveKind {
    /// Hard disks from 2 TB on. A wrong guess there only makes a plan too cautious.
    pub fn usual_for(drive_bytes: u64) -> DriveKind {
        if drive_bytes >= HARD_DISK_BYTES_MIN { DriveKind::Hdd } else { DriveKind::Ssd }
    }
}

/// What can keep a node below [its rebuild rate](super::Assumptions::rebuild_bytes_per_s). `None` sets no limit.
#[derive(Clone, Copy, Default, Debug, Serialize)]
pub struct Speeds {
    pub drive_kind: Option<DriveKind>,
    /// Of each node, in each direction. At least a million.
    pub link_bits_per_s: Option<u64>,
}

impl Speeds {
    pub(super) fn has_hard_disks(&self) -> bool {
        self.drive_kind == Some(DriveKind::Hdd)
    }

    /// What one of `nodes` can receive.
    pub(super) fn link_bytes_per_s(&self, nodes: u64) -> f64 {
        self.link_bits_per_s.filter(|_| nodes > 1).map_or(f64::INFINITY, |bits| bits as f64 / 8.0 * PAYLOAD_SHARE)
    }

    /// What one drive can take in shards of `shard_bytes`.
    pub(super) fn drive_bytes_per_s(&self, shard_bytes: f64) -> f64 {
        if self.has_hard_disks() { 1.0 / (1.0 / HARD_DISK_BYTES_PER_S + HARD_DISK_SHARD_S / shard_bytes) } else { f64::INFINITY }
    }

    /// What the copy of a metadata replica spends on seeks to `record_bytes`.
    pub(super) fn seeking_s(&self, record_bytes: f64) -> f64 {
        if self.has_hard_disks() { record_bytes / HARD_DISK_RECORD_BYTES_PER_S } else { 0.0 }
    }
}
