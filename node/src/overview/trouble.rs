//! The problems of a cluster with advice: one line each, the worst first. A long list of similar problems is cut short.

use super::text::{count, lasting, size};
use super::{Overview, Root};
use crate::report::{DriveReport, Report, StoppedReplica};
use protocol::limits::takes_slots;
use protocol::{DriveId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Lines of one kind.
const NAMED_MAX: usize = 8;
/// A clock further than this from the median is reported. At 15 minutes, its gateway refuses all clients.
const CLOCK_MS_MAX: u64 = 60_000;

impl Overview {
    /// None: all is well.
    pub(super) fn troubles(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if let Err(why) = &self.root {
            lines.push(format!(
                "the metadata has no majority that answers, so nothing can be written, and little read: bring back what is named below ({why})"
            ));
        }
        lines.extend(self.lost_objects());
        if self.root.as_ref().is_ok_and(|root| root.standing.unconfirmed) {
            lines.push("the root group was recovered, so only the nodes' own keys are served: run `keepstone policy confirm`".to_owned());
        }
        let secrets = self.reports().filter_map(|(node, report, _)| Some(format!("node {node}: {}", report.wrong_store_secret.as_ref()?)));
        lines.extend(some(secrets.collect(), "such node"));
        let away = self.away();
        lines.extend(self.silent(&away));
        let drive = |drive: DriveId| self.name(drive);
        let closed = self.closed().into_iter().filter(|(closed, _)| !self.is_of(*closed, &away)).map(|(closed, why)| {
            let name = drive(closed);
            format!("{name} is closed: {why}. Bring it back and start its node, or swap the disk and run `keepstone drive replace FOLDER`")
        });
        lines.extend(some(closed.collect(), "closed drive"));
        lines.extend(some(self.stopped(), "such replica"));
        if let Ok(root) = &self.root {
            if root.volumes.lacking > 0 {
                lines.push(root.volumes.describe("volume", "drive"));
            }
            if root.groups.lacking > 0 {
                lines.push(root.groups.describe("metadata group", "replica"));
            }
            let silent = self.silent.iter().map(|group| {
                format!(
                    "metadata group {group} does not answer, so its objects can be neither read nor written: bring back what is named here"
                )
            });
            lines.extend(some(silent.collect(), "such group"));
            if root.uncounted {
                lines.push("the volumes could not all be counted in time, and those that were not may be worse: ask again".to_owned());
            }
            let left = root.leaving.iter().map(|(leaving, (volumes, replicas))| {
                let volumes = volumes.map_or_else(|| "volumes not counted yet".to_owned(), |volumes| count(volumes, "volume"));
                let replicas = count(*replicas as u64, "metadata replica");
                format!("of {}: {volumes} and {replicas} are not whole elsewhere yet", drive(*leaving))
            });
            lines.extend(some(left.collect(), "such drive"));
            lines.extend(self.rebuilt(root));
            let waits = root.waits.iter().map(|(why, volumes)| {
                format!("{} {} to be rebuilt: {why}", count(*volumes, "volume"), if *volumes == 1 { "waits" } else { "wait" })
            });
            lines.extend(some(waits.collect(), "such reason"));
            if root.damaged > 0 {
                lines.push(format!("{} with damaged parts, to be made anew from the other drives", count(root.damaged, "slot")));
            }
        }
        let damaged = |(_, report, _): (NodeId, &Report, i64)| -> Vec<String> {
            let damaged = report.drives.iter().filter(|drive| drive.closed.is_none() && drive.damage > 0);
            damaged
                .map(|damaged| {
                    let (name, parts) = (drive(DriveId(damaged.drive)), count(damaged.damage, "damaged part"));
                    format!("{name} has {parts}, to be made anew from the other drives; until then volumes may survive fewer losses than is said here")
                })
                .collect()
        };
        lines.extend(some(self.reports().flat_map(damaged).collect(), "drive with damaged parts"));
        let full = |(_, report, _): (NodeId, &Report, i64)| -> Vec<String> {
            let full = report.drives.iter().filter(|drive| is_full(drive));
            full.map(|full| {
                format!("{} is full ({} free): delete objects, or make room on its disk", drive(DriveId(full.drive)), size(full.free_bytes))
            })
            .collect()
        };
        lines.extend(some(self.reports().flat_map(full).collect(), "full drive"));
        if let Ok(root) = &self.root {
            if root.health.volumes_at_risk > 0 {
                let volumes = root.health.volumes_at_risk;
                lines.push(format!(
                    "{volumes} volumes may not survive the loss of a zone or node: they are spread again when there are drives for it"
                ));
            }
            if root.short > 0 {
                lines.push(format!("{} metadata groups have too few voters: see `keepstone group status`", root.short));
            }
            if root.health.cluster_time_held {
                lines.push("the clocks of the nodes disagree, and nothing expires: set them right".to_owned());
            }
        }
        let wild = self.clocks().into_iter().filter(|(_, ahead)| ahead.unsigned_abs() > CLOCK_MS_MAX).map(|(node, ahead)| {
            let (off, way) = (lasting(std::time::Duration::from_millis(ahead.unsigned_abs())), if ahead > 0 { "ahead" } else { "behind" });
            format!("the clock of node {node} is {off} {way}: set it right; with a quarter of an hour it serves nobody")
        });
        lines.extend(some(wild.collect(), "such clock"));
        lines
    }

    fn lost_objects(&self) -> Option<String> {
        let (number, some) = self.lost();
        if number == 0 {
            return None;
        }
        // Versions of a key are objects of their own.
        let names: BTreeSet<String> = some.iter().map(|lost| format!("{}/{}", lost.bucket, lost.key)).collect();
        let named = names.iter().take(NAMED_MAX).cloned().collect::<Vec<_>>().join(", ");
        let more = if number > names.len().min(NAMED_MAX) as u64 { ", ..." } else { "" };
        let drives: BTreeSet<u64> = some.iter().flat_map(|lost| lost.drives.iter().copied()).collect();
        let drives: Vec<String> = drives.into_iter().take(NAMED_MAX).map(|id| self.name(DriveId(id))).collect();
        let first = if drives.is_empty() { String::new() } else { format!(", first {}", drives.join(", ")) };
        // Only drives of the present layouts are known by name. A former one may have kept shards that a move had to go without.
        Some(format!(
            "{} cannot be read, as too few shards are on the drives in use: {named}{more}. Wipe no drive that is away or was declared lost: \
             it may hold the rest. Bring such drives back{first}. If that does not help, write the objects anew",
            count(number, "object")
        ))
    }

    /// Stopped metadata replicas on working drives. Replaced ones are left out if the root group answers.
    fn stopped(&self) -> Vec<String> {
        let is_missed = |replica: &&StoppedReplica| self.root.as_ref().map_or(true, |root| root.stopped.contains(&replica.id()));
        let of_node = |(node, report, _): (NodeId, &Report, i64)| -> Vec<String> {
            let missed = report.stopped_replicas.iter().filter(is_missed);
            missed
                .map(|StoppedReplica { group, replica, reason }| {
                    format!("replica {replica} of metadata group {group} (node {node}) does not serve: {reason}. Take no other drive or node away until it does")
                })
                .collect()
        };
        self.reports().flat_map(of_node).collect()
    }

    /// Closed drives with their reasons. Those declared lost are left out if the root group answers.
    pub(super) fn closed(&self) -> Vec<(DriveId, String)> {
        if let Ok(root) = &self.root {
            return root.health.closed_drives.clone();
        }
        let drives = self.reports().flat_map(|(_, report, _)| &report.drives);
        drives.filter_map(|drive| Some((DriveId(drive.drive), drive.closed.clone()?))).collect()
    }

    /// Nodes that do not answer; a zone of which none does is one line.
    fn silent(&self, away: &BTreeSet<NodeId>) -> Vec<String> {
        let mut zones: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
        self.map.nodes.iter().for_each(|node| zones.entry(&node.zone).or_default().push(node.id));
        let mut lines = Vec::new();
        for (zone, nodes) in zones {
            let silent: Vec<NodeId> = nodes.iter().copied().filter(|node| away.contains(node)).collect();
            if silent.len() == nodes.len() && nodes.len() > 1 {
                lines.push(format!(
                    "zone {zone}: none of its {} nodes answers: start them, or bring back their machines or network",
                    nodes.len()
                ));
            } else {
                lines.extend(
                    silent.iter().map(|node| format!("node {node} (zone {zone}) does not answer: start it, or bring its machine back")),
                );
            }
        }
        some(lines, "silent node or zone")
    }

    fn rebuilt(&self, root: &Root) -> Option<String> {
        if root.rebuilding == 0 {
            return None;
        }
        let (speed, lasts) = self.rebuilding();
        let waiting = root.slots_left() - root.rebuilding as u64;
        let wait = if waiting > 0 { format!(", {waiting} wait") } else { String::new() };
        let end = lasts.map(|lasts| format!("; {} a second, about {} more", size(speed), lasting(lasts))).unwrap_or_default();
        Some(format!(
            "{} {} being rebuilt{wait}{end}",
            count(root.rebuilding as u64, "slot"),
            if root.rebuilding == 1 { "is" } else { "are" }
        ))
    }

    fn is_of(&self, drive: DriveId, nodes: &BTreeSet<NodeId>) -> bool {
        self.map.drive(drive).is_some_and(|(node, _)| nodes.contains(&node.id))
    }

    fn name(&self, drive: DriveId) -> String {
        let known = self.map.drive(drive);
        known.map_or_else(|| format!("drive {drive}"), |(node, known)| format!("drive {drive} ({}, zone {})", known.label, node.zone))
    }
}

/// Whether a drive that is open takes no new slots for want of space.
pub(super) fn is_full(drive: &DriveReport) -> bool {
    drive.closed.is_none() && drive.total_bytes > 0 && !takes_slots(drive.free_bytes, drive.total_bytes)
}

/// The first of them, and how many more there are.
fn some(mut lines: Vec<String>, what: &str) -> Vec<String> {
    if lines.len() > NAMED_MAX {
        let more = lines.split_off(NAMED_MAX - 1).len();
        lines.push(format!("and {}", count(more as u64, &format!("more {what}"))));
    }
    lines
}
