//! Checks that the shared Raft log of a quiet drive stays within its segment limit. An idle replica that pinned an old segment would let
//! the log fill the drive.

use super::drives::{Drives, Harm};
use crate::cluster::Cluster;
use crate::violation::Violation;
use protocol::DriveId;
use runtime::time;
use std::collections::BTreeSet;
use std::time::Duration;

/// A checkpoint is waited for, and more than one if several replicas keep old segments.
const WITHIN: Duration = Duration::from_secs(60);
/// Between two looks.
const PAUSE: Duration = Duration::from_millis(250);

/// The clients are gone: whether the log of each drive is as short as it should be at some moment from now on. `touched`: drives that
/// a fault struck; what is rotten may be kept.
pub(super) async fn judge(cluster: &Cluster, drives: &Drives, touched: &BTreeSet<DriveId>) -> Vec<Violation> {
    let max = consensus::Settings::default().segments_max;
    let deadline = time::now() + WITHIN;
    let mut left: Vec<DriveId> = drives.iter().map(|(drive, _)| drive).filter(|drive| !touched.contains(drive)).collect();
    loop {
        let harm = Harm::now(drives, cluster);
        left.retain(|drive| harm.out(*drive).is_none() && segments(drives, *drive) > max);
        if left.is_empty() {
            return Vec::new();
        }
        if time::now() >= deadline {
            let text =
                |drive: DriveId| format!("nothing is written, and {} keeps {} segments", drives.label(drive), segments(drives, drive));
            return left.into_iter().map(|drive| Violation::new("log-is-cut", text(drive))).collect();
        }
        time::sleep(PAUSE).await;
    }
}

/// Segments of the log that lie durably on the drive.
fn segments(drives: &Drives, drive: DriveId) -> usize {
    let files = drives.durable(drive).list("raft").unwrap_or_default();
    files.iter().filter(|file| file.name.starts_with("log-")).count()
}
