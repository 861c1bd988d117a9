//! The check of objects that cannot be read.

use super::Overview;
use super::judging::{Finding, NAMED_MAX};
use crate::health::check::Subject;
use crate::plural::count;
use protocol::DriveId;
use std::collections::BTreeSet;

impl Overview {
    pub(super) fn lost_objects(&self) -> Vec<Finding> {
        let (number, some) = self.lost();
        if number == 0 {
            let Some((node, ..)) = self.reports().find(|(_, report, _)| report.seeks_lost) else { return Vec::new() };
            let text =
                format!("objects may be unreadable, and node {node} is searching for them: `keepstone lost-objects list` lists them now");
            return vec![Finding::unknown(Subject::Cluster, text)];
        }
        let is_final = self.root.as_ref().is_ok_and(|root| root.recovered.is_empty() && root.missed_restores.is_empty());
        let last = match is_final {
            true => "If that does not help, upload the objects again or delete them",
            false => {
                "Do not delete them while the metadata is offline or waits for `keepstone metadata-group confirm`, which may find their data"
            }
        };
        // Versions of a key are objects of their own.
        let names: BTreeSet<String> = some.iter().map(|lost| format!("{}/{}", lost.bucket, lost.key)).collect();
        let named = names.iter().take(NAMED_MAX).cloned().collect::<Vec<_>>().join(", ");
        let more = if number > names.len().min(NAMED_MAX) as u64 { ", ..." } else { "" };
        let drives: BTreeSet<u64> = some.iter().flat_map(|lost| lost.drives.iter().copied()).collect();
        let drives: Vec<String> = drives.into_iter().take(NAMED_MAX).map(|id| self.name(DriveId(id))).collect();
        let first = if drives.is_empty() { String::new() } else { format!(", first {}", drives.join(", ")) };
        // Only drives of the present layouts are known by name. A former one may have kept shards that a move had to go without.
        let text = format!(
            "{} cannot be read, as too few shards are on the drives in use: {named}{more}. Do not wipe a drive that is offline or was declared lost: \
             it may hold the rest. Bring such drives back{first}. {last}: \
             `keepstone lost-objects list` lists them all",
            count(number, "object")
        );
        Finding::of_cluster([text])
    }
}
