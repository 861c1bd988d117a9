//! What a survey and a conversion tell their caller while they run.

use super::finding::VolumeFinding;
use node_local::plural::count;
use node_local::units::{lasting, size};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// A version takes about as long as this many bytes do. Without it, the estimate would take small objects for free.
const VERSION_WEIGHT_BYTES: f64 = (256 << 10) as f64;

/// Receives events from any task. It must return soon.
pub type VolumeObserver = Arc<dyn Fn(VolumeEvent<'_>) + Send + Sync>;

/// What a [`VolumeObserver`] receives.
#[derive(Clone, Copy, Debug)]
pub enum VolumeEvent<'a> {
    Finding(&'a VolumeFinding),
    /// Every few seconds.
    Progress(&'a VolumeProgress),
}

/// Versions include delete markers, and bytes are plain. A survey knows no totals.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumeProgress {
    pub stage: VolumeStage,
    pub versions: u64,
    pub bytes: u64,
    pub versions_total: u64,
    pub bytes_total: u64,
    /// An estimate.
    pub left: Option<Duration>,
}

/// What is making progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VolumeStage {
    Survey,
    Copy,
}

impl VolumeProgress {
    /// Estimates from the speed since `earlier`. What an earlier start has copied says nothing about that speed.
    pub(super) fn estimated(self, earlier: &VolumeProgress, elapsed: Duration) -> VolumeProgress {
        let work = |versions: u64, bytes: u64| versions as f64 * VERSION_WEIGHT_BYTES + bytes as f64;
        let done = work(self.versions.saturating_sub(earlier.versions), self.bytes.saturating_sub(earlier.bytes));
        let rest = work(self.versions_total.saturating_sub(self.versions), self.bytes_total.saturating_sub(self.bytes));
        VolumeProgress { left: Duration::try_from_secs_f64(elapsed.as_secs_f64() * rest / done).ok(), ..self }
    }
}

impl fmt::Display for VolumeProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = size(self.bytes);
        if self.stage == VolumeStage::Survey {
            return write!(f, "read the metadata of {} ({bytes}) on MinIO's drives", count(self.versions, "version"));
        }
        write!(f, "copied {} of {}, {bytes} of {}", self.versions, count(self.versions_total, "version"), size(self.bytes_total))?;
        self.left.iter().try_for_each(|left| write!(f, "; about {} left", lasting(*left)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_counts_only_the_work_of_this_start() {
        let at =
            |versions| VolumeProgress { stage: VolumeStage::Copy, versions, bytes: 0, versions_total: 1000, bytes_total: 0, left: None };
        assert_eq!(at(600).estimated(&at(500), Duration::from_secs(10)).left, Some(Duration::from_secs(40)));
        assert_eq!(at(500).estimated(&at(500), Duration::from_secs(10)).left, None);
    }
}
