//! The checks of single drives.

use super::Overview;
use super::judging::Finding;
use crate::cause::CauseKind;
use node_local::drives::ClosedReason;
use node_local::facts::FileCopies;
use node_local::plural::count;
use node_local::report::{DriveReport, ReportAnswer};
use node_local::units::size;
use protocol::DriveId;
use protocol::limits::takes_slots;
use std::collections::BTreeSet;

/// No drive is slow below this time for a sync. A sound hard disk needs a tenth of it.
const SLOW_SYNC_US_MIN: u64 = 250_000;
/// A slow drive takes at least so many times as long as the others.
const SLOW_FACTOR: u64 = 10;
/// Applies that wait for reads this much of the time are near the limit of a hard disk, which must also write their pages.
const READ_WAIT_PERCENT_MIN: u64 = 25;

impl Overview {
    /// Without the root group, the map may list drives that were replaced since.
    pub(super) fn unreported_drives(&self) -> Vec<Finding> {
        let Ok(root) = &self.root else { return Vec::new() };
        let is_away = |id: &DriveId| root.declared_lost.contains(id) || root.health.closed_drives.iter().any(|(closed, _)| closed == id);
        let mut missing = Vec::new();
        for node in &self.map.nodes {
            if let Some(ReportAnswer::Said(report, _)) = self.nodes.get(&node.id) {
                missing.extend(node.drives.iter().map(|drive| drive.id).filter(|id| report.drives.iter().all(|one| one.drive != id.0)));
            }
        }
        let advice = "run the command again, then check the node's list of drives";
        let finding = |id: DriveId| Finding::unknown(id, format!("{} is missing from its node's report: {advice}", self.name(id)));
        missing.into_iter().filter(|id| !is_away(id)).map(finding).collect()
    }

    /// Those of a node that is away are left to that node's line.
    pub(super) fn offline_drives(&self) -> Vec<Finding> {
        let away = self.away();
        let closed = self.closed().into_iter().filter(|(drive, _)| self.map.drive(*drive).is_none_or(|(node, _)| !away.contains(&node.id)));
        closed.map(|(drive, why)| Finding::failed(drive, self.away_drive(drive, &why))).collect()
    }

    /// Closed drives with their reasons. Those declared lost are left out if the root group answers.
    pub fn closed(&self) -> Vec<(DriveId, String)> {
        let drives = self.reports().flat_map(|(_, report, _)| &report.drives);
        let reported = drives.filter_map(|drive| Some((DriveId(drive.drive), drive.closed.clone()?)));
        let Ok(root) = &self.root else { return reported.collect() };
        // The leader knows only what heartbeats have told it since its election.
        let known: BTreeSet<&DriveId> = root.health.closed_drives.iter().map(|(drive, _)| drive).chain(&root.declared_lost).collect();
        let news = reported.filter(|(drive, _)| !known.contains(drive) && self.map.drive(*drive).is_some());
        root.health.closed_drives.iter().cloned().chain(news).collect()
    }

    fn away_drive(&self, drive: DriveId, why: &str) -> String {
        let name = self.name(drive);
        let reason = ClosedReason::decode(why);
        let replace = "run `keepstone recover` on its machine";
        if reason == Some(ClosedReason::Hangs) {
            return format!(
                "{name} hangs, so it counts as away until it answers: check its disk and the kernel's log. If the disk is dead, restart the machine with a new one and {replace}"
            );
        }
        if reason == Some(ClosedReason::WaitsForSpace) {
            return format!("{name} is offline: {why}. {}", CauseKind::DriveFull.remedy());
        }
        // Some reasons end with their own advice for an intact disk.
        let intact =
            if reason == Some(ClosedReason::NeedsRestart) { String::new() } else { format!(" {}.", CauseKind::of_drive(why).remedy()) };
        format!("{name} is offline: {why}.{intact} If the disk is dead, swap it and {replace}")
    }

    pub(super) fn failing(&self, drive: &DriveReport) -> Option<Finding> {
        drive.is_failing().then(|| {
            let what = match &drive.write_error {
                Some(why) => format!("failed a test write ({why}) and is still in use"),
                None => format!("has not answered for {}", count(drive.stalled_s, "second")),
            };
            let name = self.name(DriveId(drive.drive));
            Finding::failed(drive, format!("{name} {what}, so writes that need it may fail: check its disk and the kernel's log"))
        })
    }

    /// Compares the drive's best recent sync with the usual one of its peers. A busy machine slows all its drives, so the peers are those
    /// of its own node, if it has any.
    pub(super) fn slow(&self, drive: &DriveReport) -> Option<Finding> {
        let mut nodes = self.facts().filter_map(|(_, facts)| facts.least_sync_us.as_ref());
        let of_node = nodes.find(|drives| drives.contains_key(&drive.drive))?;
        let least_us = of_node.get(&drive.drive).copied().filter(|us| *us >= SLOW_SYNC_US_MIN)?;
        let is_peer = |other: &&DriveReport| other.drive != drive.drive && (of_node.len() == 1 || of_node.contains_key(&other.drive));
        let mut peers_us: Vec<u64> = self.open_drives().filter(is_peer).filter_map(|other| other.sync_us).collect();
        peers_us.sort_unstable();
        let usual_us = peers_us.get(peers_us.len() / 2).filter(|us| **us <= least_us / SLOW_FACTOR)?;
        let name = self.name(DriveId(drive.drive));
        let times = format!("its syncs take {} ms or more, those of other drives {} ms", least_us / 1000, usual_us.div_ceil(1000));
        Some(Finding::failed(
            drive,
            format!("{name} is slow, and delays the writes that need it: {times}. Check its disk, and what else uses it"),
        ))
    }

    pub(super) fn uncached_metadata(&self, drive: &DriveReport) -> Option<Finding> {
        let mut waits = self.facts().filter_map(|(_, facts)| facts.read_wait_percents.as_ref()).flatten();
        let (id, percent) = waits.find(|(id, percent)| id.0 == drive.drive && *percent >= READ_WAIT_PERCENT_MIN)?;
        let name = self.name(*id);
        let text = format!("{name} delays writes: they wait {percent} % of the time for it to read metadata. Keep the metadata on SSDs");
        Some(Finding::failed(drive, text))
    }

    /// `None` unless a node of `keepstone server` answers.
    pub(super) fn file_copies(&self) -> Option<FileCopies> {
        self.facts().filter_map(|(_, facts)| facts.file_copies).find(|copies| copies.folders > 0)
    }

    pub(super) fn missing_secret_copy(&self, drive: &DriveReport) -> Option<Finding> {
        let why = self.facts().find_map(|(_, facts)| facts.missing_secret_copies.as_ref()?.get(&drive.drive))?;
        let name = self.name(DriveId(drive.drive));
        let effect = "so keys or encrypted objects may be lost with the other disks";
        Some(match why {
            Some(why) => Finding::failed(drive, format!("{name} lacks a copy of the store's files, {effect}: {why}")),
            None => Finding::unknown(drive, format!("{name} was not checked for its copy of the store secret yet: ask again")),
        })
    }

    pub(super) fn scrubbing(&self, drive: &DriveReport) -> Option<Finding> {
        let scrub = drive.scrub.as_ref().filter(|scrub| scrub.after_damage)?;
        let (id, percent) = (DriveId(drive.drive), scrub.read_bytes.saturating_mul(100) / scrub.total_bytes.max(1));
        let obstacle = scrub.obstacle.as_ref().map(|why| format!(", held up by: {why}")).unwrap_or_default();
        let text = format!(
            "{} had damage, so all of it is being scrubbed ({percent} %{obstacle}); until then volumes may survive fewer losses than shown here. Follow it with `keepstone scrub --drive {id}`",
            self.name(id)
        );
        Some(Finding::failed(drive, text))
    }

    pub(super) fn unread(&self, drive: &DriveReport) -> Option<Finding> {
        if drive.unread == 0 {
            return None;
        }
        let (name, slots) = (self.name(DriveId(drive.drive)), count(drive.unread, "slot"));
        Some(match &drive.unopenable_because {
            Some(why) => Finding::failed(drive, format!("{name} serves no shards from {slots}: {why}. Fix the cause and restart its node")),
            None => Finding::unknown(
                drive,
                format!("{name} has {slots} still to be checked after its node's start: wait before you stop another node"),
            ),
        })
    }

    pub(super) fn damaged(&self, drive: &DriveReport) -> Option<Finding> {
        (drive.damage > 0).then(|| {
            let (name, parts) = (self.name(DriveId(drive.drive)), count(drive.damage, "damaged part"));
            let effect = "until then volumes may survive fewer losses than shown here";
            Finding::failed(drive, format!("{name} has {parts}, which will be rebuilt from the other drives; {effect}"))
        })
    }

    pub(super) fn full(&self, drive: &DriveReport) -> Option<Finding> {
        is_full(drive).then(|| {
            let (name, free) = (self.name(DriveId(drive.drive)), size(drive.free_bytes));
            let first = match self.has_dead_data(DriveId(drive.drive)) {
                true => "first see what the status lists as returning or held",
                false => "delete objects",
            };
            let lacks_inodes = self.facts().find_map(|(_, facts)| facts.hidden_limits.as_ref()?.get(&drive.drive));
            let text = match lacks_inodes {
                None => format!("{name} is full ({free} free) and takes no new volumes: {first}, or free space on its disk"),
                Some(true) => format!("{name} is full, because its file system has run out of inodes: delete other files there (`df -i`)"),
                Some(false) => format!(
                    "{name} is full ({free} free): its file system refuses data although `df` shows room, as at a quota or on a full disk of a pool. Raise that limit, or {first}"
                ),
            };
            Finding::failed(drive, text)
        })
    }

    pub(super) fn sizeless(&self, drive: &DriveReport) -> Option<Finding> {
        let name = (drive.total_bytes == 0).then(|| self.name(DriveId(drive.drive)))?;
        Some(Finding::unknown(drive, format!("{name} does not tell its free space, so it may fill up unnoticed")))
    }

    pub(super) fn open_drives(&self) -> impl Iterator<Item = &DriveReport> {
        self.reports().flat_map(|(_, report, _)| &report.drives).filter(|drive| drive.closed.is_none())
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
