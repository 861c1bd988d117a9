//! The problems of a cluster with advice: one line each, the worst first. A long list of similar problems is cut short.

use super::text::{lasting, size};
use super::{Overview, Root};
use crate::drives::HANGS;
use crate::health::report::{DriveReport, Report, StoppedReplica};
use crate::plural::count;
use placement::stand_in::StandIns;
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
        let mut lines = Vec::from_iter(self.mirror_troubles());
        if let Err(why) = &self.root {
            lines.push(format!(
                "the metadata has no majority online, so writes and many reads fail: bring back the nodes and drives listed below ({why})"
            ));
        }
        lines.extend(self.lost_objects());
        lines.extend(self.unconfirmed());
        let missed = self.root.iter().flat_map(|root| &root.missed_restores).map(|missed| {
            format!("{missed}: see `keepstone lost-objects list` and `keepstone lost-objects salvage`, then run `keepstone metadata-group confirm`")
        });
        lines.extend(some(missed.collect(), "such node"));
        lines.extend(self.lost_logs());
        if self.root.as_ref().is_ok_and(|root| root.standing.unconfirmed) {
            lines.push(
                "the root group was recovered or has taken over a backup's settings, so only the keys in the nodes' credentials files work: run `keepstone policy confirm`"
                    .to_owned(),
            );
        }
        let secrets = self
            .reports()
            .filter_map(|(node, report, _)| Some(format!("{}: {}", self.node_name(node), report.wrong_store_secret.as_ref()?)));
        lines.extend(some(secrets.collect(), "such node"));
        let keys = self.root.iter().flat_map(|root| &root.keys_of_lost_secrets).map(|key| {
            format!("objects that key {key} encrypted under the lost store secret cannot be read: `keepstone encryption-key retire {key}` lists them. Delete them, and run it again")
        });
        lines.extend(some(keys.collect(), "such key"));
        lines.extend(self.added_troubles.iter().cloned());
        let refusal = self.root.as_ref().ok().and_then(|root| root.write_scheme().err());
        lines.extend(refusal.map(|why| format!("writes are refused: {why}")));
        let away = self.away();
        let one_way = self.one_way_nodes();
        lines.extend(self.silent(&away.iter().copied().filter(|node| !one_way.contains_key(node)).collect()));
        lines.extend(some(one_way.into_values().collect(), "such node"));
        lines.extend(some(self.broken_links(), "such link"));
        let drive = |drive: DriveId| self.name(drive);
        let closed =
            self.closed().into_iter().filter(|(closed, _)| !self.is_of(*closed, &away)).map(|(closed, why)| self.away_drive(closed, &why));
        lines.extend(some(closed.collect(), "offline drive"));
        lines.extend(some(self.stopped(), "such replica"));
        let open = || self.reports().flat_map(|(_, report, _)| &report.drives).filter(|drive| drive.closed.is_none());
        lines.extend(some(open().filter_map(|drive| self.failing(drive)).collect(), "failing drive"));
        lines.extend(some(open().filter_map(|drive| self.scrubbing(drive)).collect(), "such drive"));
        lines.extend(some(open().filter_map(|drive| self.unread(drive)).collect(), "such drive"));
        lines.extend(some(self.uncompared(&[]), "such drive"));
        if let Ok(root) = &self.root {
            if root.volumes.lacking > 0 {
                lines.push(root.volumes.describe("volume", "drive"));
            }
            if root.groups.lacking > 0 {
                lines.push(root.groups.describe("metadata group", "replica"));
            } else if let Some(domain) =
                root.layout.holds_a_quorum(root.growth.for_replicas.as_ref().unwrap_or(&self.map)).filter(|_| root.short == 0)
            {
                lines.push(format!(
                    "a metadata group would have no majority without {domain}: keep it online until the replicas have spread out; see `keepstone metadata-group status`"
                ));
            }
            let silent = self.silent.iter().map(|group| {
                format!(
                    "metadata group {group} does not answer, so its objects cannot be read or written: bring back the nodes and drives listed here"
                )
            });
            lines.extend(some(silent.collect(), "such group"));
            lines.extend(root.splits.troubles(&self.silent));
            if root.uncounted {
                lines.push(
                    "the volumes could not all be counted in time, so problems may be missing here: run the command again".to_owned(),
                );
            }
            let left = root.leaving.iter().map(|(leaving, (volumes, replicas))| {
                let volumes = volumes.map_or_else(|| "an unknown number of volumes".to_owned(), |volumes| count(volumes, "volume"));
                let replicas = count(*replicas as u64, "metadata replica");
                format!("{}: {volumes} and {replicas} are still to be rebuilt", drive(*leaving))
            });
            lines.extend(some(left.collect(), "such drive"));
            lines.extend(self.rebuilt(root));
            let waits = root.waits.iter().map(|(why, volumes)| {
                format!("{} {} to be rebuilt: {why}", count(*volumes, "volume"), if *volumes == 1 { "waits" } else { "wait" })
            });
            lines.extend(some(waits.collect(), "such reason"));
            let damaged = root.damaged.iter().map(|(id, slots)| {
                format!("{}: {} with damaged parts will be rebuilt from the other drives", drive(*id), count(*slots, "slot"))
            });
            lines.extend(some(damaged.collect(), "damaged drive"));
        }
        let damaged = |(_, report, _): (NodeId, &Report, i64)| -> Vec<String> {
            let damaged = report.drives.iter().filter(|drive| drive.closed.is_none() && drive.damage > 0);
            damaged
                .map(|damaged| {
                    let (name, parts) = (drive(DriveId(damaged.drive)), count(damaged.damage, "damaged part"));
                    format!("{name} has {parts}, which will be rebuilt from the other drives; until then volumes may survive fewer losses than shown here")
                })
                .collect()
        };
        lines.extend(some(self.reports().flat_map(damaged).collect(), "damaged drive"));
        let full = |(_, report, _): (NodeId, &Report, i64)| -> Vec<String> {
            let full = report.drives.iter().filter(|drive| is_full(drive));
            full.map(|full| {
                format!(
                    "{} is full ({} free) and takes no new volumes: delete objects, or free space on its disk",
                    drive(DriveId(full.drive)),
                    size(full.free_bytes)
                )
            })
            .collect()
        };
        lines.extend(some(self.reports().flat_map(full).collect(), "full drive"));
        if let Ok(root) = &self.root {
            if root.health.volumes_at_risk > 0 {
                let volumes = count(root.health.volumes_at_risk, "volume");
                lines.push(format!(
                    "{volumes} may not survive the loss of a zone or node: the data is spread again once enough drives are available"
                ));
            }
            lines.extend(root.growth.troubles.iter().cloned());
            lines.extend(root.backups.troubles(open().any(is_full)));
            lines.extend(root.classes.trouble(self.stand_in_bytes(root).into_keys().filter_map(|scheme| scheme.parse().ok())));
            lines.extend(
                root.layout
                    .unwritable_classes(&Default::default())
                    .iter()
                    .map(|(class, why)| format!("writes to {class} are refused: {why}")),
            );
            if root.short > 0 {
                lines.push(format!(
                    "too few voters in {}: see `keepstone metadata-group status`",
                    count(root.short as u64, "metadata group")
                ));
            }
            if root.health.cluster_time_held {
                lines.push("the clocks of the nodes disagree, so expiry is paused: synchronize them".to_owned());
            }
        }
        let allowing = |stand_ins| self.reports().find(|(_, report, _)| report.stand_ins == Some(stand_ins)).map(|(node, ..)| node);
        if let (Some(strict), Some(lenient)) = (allowing(StandIns::FullParity), allowing(StandIns::Any)) {
            lines.push(format!(
                "`stand_ins` differs between nodes {strict} and {lenient}, so either value may apply: give all nodes the same cluster file, and restart them"
            ));
        }
        let wild = self.clocks().into_iter().filter(|(_, ahead)| ahead.unsigned_abs() > CLOCK_MS_MAX).map(|(node, ahead)| {
            let (off, way) = (lasting(std::time::Duration::from_millis(ahead.unsigned_abs())), if ahead > 0 { "ahead" } else { "behind" });
            let node = self.node_name(node);
            format!("the clock of {node} is {off} {way}: synchronize it; at 15 minutes the node rejects signed requests")
        });
        lines.extend(some(wild.collect(), "such clock"));
        lines.extend(some(self.link_troubles(), "replication problem"));
        lines.extend(some(self.job_troubles(), "such job"));
        lines
    }

    fn away_drive(&self, drive: DriveId, why: &str) -> String {
        let name = self.name(drive);
        if why == HANGS {
            return format!(
                "{name} hangs, so it counts as away until it answers: check its disk and the kernel's log. If the disk is dead, restart the machine with a new one and run {}",
                self.replace_command(drive)
            );
        }
        // Some reasons end with their own advice for an intact disk.
        let intact = if why.contains("start again") { "" } else { " If the disk is intact, fix the cause and restart its node." };
        format!("{name} is offline: {why}.{intact} If the disk is dead, swap it and run {}", self.replace_command(drive))
    }

    /// With the drive's folder, if a shell takes that as it is.
    fn replace_command(&self, drive: DriveId) -> String {
        let is_plain = |path: &&str| path.contains('/') && path.chars().all(|letter| letter.is_alphanumeric() || "/._-".contains(letter));
        let folder = self.reported(drive).map(|(_, report)| report.label.as_str()).filter(is_plain).unwrap_or("FOLDER");
        format!("`keepstone drive replace {folder} --drive {drive}` on its machine")
    }

    fn failing(&self, drive: &DriveReport) -> Option<String> {
        drive.is_failing().then(|| {
            let what = match &drive.write_error {
                Some(why) => format!("failed a test write ({why})"),
                None => format!("has not answered for {}", count(drive.stalled_s, "second")),
            };
            format!("{} {what}, so writes that need it may fail: check its disk and the kernel's log", self.name(DriveId(drive.drive)))
        })
    }

    fn scrubbing(&self, drive: &DriveReport) -> Option<String> {
        let scrub = drive.scrub.as_ref().filter(|scrub| scrub.after_damage)?;
        let (id, percent) = (DriveId(drive.drive), scrub.read_bytes.saturating_mul(100) / scrub.total_bytes.max(1));
        let obstacle = scrub.obstacle.as_ref().map(|why| format!(", held up by: {why}")).unwrap_or_default();
        Some(format!(
            "{} had damage, so all of it is being scrubbed ({percent} %{obstacle}); until then volumes may survive fewer losses than shown here. Follow it with `keepstone scrub --drive {id}`",
            self.name(id)
        ))
    }

    fn unread(&self, drive: &DriveReport) -> Option<String> {
        if drive.unread == 0 {
            return None;
        }
        let (name, slots) = (self.name(DriveId(drive.drive)), count(drive.unread, "slot"));
        Some(match &drive.unopenable_because {
            Some(why) => format!("{name} serves no shards from {slots}: {why}. Fix the cause and restart its node"),
            None => format!("{name} has {slots} still to be checked after its node's start: wait before you stop another node"),
        })
    }

    /// What waits for `keepstone metadata-group confirm`.
    fn unconfirmed(&self) -> Vec<String> {
        let recovered = self.root.iter().filter(|root| !root.recovered.is_empty()).map(|root| {
let groups = count(root.recovered.len() as u64, "metadata group");
format!("the recovery of {groups} is not confirmed, so deleted data keeps its space and lifecycle rules are paused: run `keepstone metadata-group confirm`")
});
        let held = self.reports().filter(|(_, report, _)| report.held_orphans > 0).map(|(node, report, _)| {
let blobs = count(report.held_orphans, "blob");
format!("node {node} found {blobs} that no object references, so metadata may be lost, and it deletes none: run `keepstone metadata-group confirm`")
});
        some(recovered.chain(held).collect(), "such node")
    }

    fn lost_logs(&self) -> Vec<String> {
        let advice = match &self.root {
            Ok(root) if root.groups.lacking == 0 && root.short == 0 => return Vec::new(),
            _ if !self.mirror_troubles().is_empty() => "If its folder raft/ was moved, stop its node and put the folder back",
            Ok(_) if self.silent.is_empty() => {
                "They are replaced within minutes, once any recovery is confirmed. If not, swap the disk and run `keepstone drive replace FOLDER`"
            }
            _ => {
                "If its folder raft/ was moved, stop its node and put the folder back. Otherwise start all nodes and run `keepstone metadata-group restore`. Do not wipe the drive"
            }
        };
        let drives = self.reports().flat_map(|(_, report, _)| &report.drives);
        let names = drives.filter(|drive| drive.closed.is_none() && drive.without_replicas).map(|drive| self.name(DriveId(drive.drive)));
        some(
            names.map(|name| format!("{name} has lost its Raft log, so its metadata replicas are out of service. {advice}")).collect(),
            "such drive",
        )
    }

    fn lost_objects(&self) -> Option<String> {
        let (number, some) = self.lost();
        if number == 0 {
            let (node, ..) = self.reports().find(|(_, report, _)| report.seeks_lost)?;
            return Some(format!(
                "objects may be unreadable, and node {node} is searching for them: `keepstone lost-objects list` lists them now"
            ));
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
        Some(format!(
            "{} cannot be read, as too few shards are on the drives in use: {named}{more}. Do not wipe a drive that is offline or was declared lost: \
             it may hold the rest. Bring such drives back{first}. {last}: \
             `keepstone lost-objects list` lists them all",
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
                    format!("replica {replica} of metadata group {group} (node {node}) is out of service: {reason}. Keep all other drives and nodes online until it is back")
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
                let named = |node: &NodeId| Some(format!("node {node} at {}", self.addresses.get(node)?));
                let named = some(nodes.iter().filter_map(named).collect(), "node").join(", ");
                lines.push(format!(
                    "zone {zone}: none of its {} nodes answers ({named}): start them, or check their machines and the network",
                    nodes.len()
                ));
            } else {
                let line =
                    |node: &NodeId| format!("{} does not answer: start it, or check its machine and the network", self.node_name(*node));
                lines.extend(silent.iter().map(line));
            }
        }
        some(lines, "such outage")
    }

    fn rebuilt(&self, root: &Root) -> Option<String> {
        if root.rebuilding == 0 {
            return None;
        }
        let (speed, lasts) = self.rebuilding();
        let waiting = root.slots_left() - root.rebuilding as u64;
        let wait = if waiting > 0 { format!(", {waiting} queued") } else { String::new() };
        let end = lasts.map(|lasts| format!("; {}/s, about {} left", size(speed), lasting(lasts))).unwrap_or_default();
        Some(format!(
            "{} {} being rebuilt{wait}{end}",
            count(root.rebuilding as u64, "slot"),
            if root.rebuilding == 1 { "is" } else { "are" }
        ))
    }

    fn is_of(&self, drive: DriveId, nodes: &BTreeSet<NodeId>) -> bool {
        self.map.drive(drive).is_some_and(|(node, _)| nodes.contains(&node.id))
    }

    /// `drive 20 (/disks/1 on node 2 at b1.example.com:7100, zone b)`. The only node of a cluster needs no name.
    pub(super) fn name(&self, drive: DriveId) -> String {
        let reported = self.reported(drive).map(|(node, report)| (node, &report.label));
        let mapped = self.map.drive(drive).map(|(node, known)| (node.id, &known.label));
        let Some((node, folder)) = reported.filter(|(_, label)| !label.is_empty()).or(mapped) else { return format!("drive {drive}") };
        match self.addresses.get(&node).zip(self.map.node(node)) {
            Some((_, known)) if self.map.nodes.len() == 1 => format!("drive {drive} ({folder}, zone {})", known.zone),
            Some((address, known)) => format!("drive {drive} ({folder} on node {node} at {address}, zone {})", known.zone),
            None => format!("drive {drive} ({folder} on node {node})"),
        }
    }
}

/// Whether a drive that is open takes no new slots for want of space.
pub(super) fn is_full(drive: &DriveReport) -> bool {
    drive.closed.is_none() && drive.total_bytes > 0 && !takes_slots(drive.free_bytes, drive.total_bytes)
}

/// The first of them, and how many more there are.
pub(super) fn some(mut lines: Vec<String>, what: &str) -> Vec<String> {
    if lines.len() > NAMED_MAX {
        let more = lines.split_off(NAMED_MAX - 1).len();
        lines.push(format!("and {}", count(more as u64, &format!("more {what}"))));
    }
    lines
}
