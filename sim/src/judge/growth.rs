//! Finds slow leaks: a cluster must keep no more state in the last third of a run than in the first. References to a replaced drive must
//! soon be gone too.

use super::drives::Drives;
use super::logs::Logs;
use crate::cluster::Cluster;
use crate::violation::Violation;
use drive::inspect::address_of;
use jepsen_like::scenario::Scenario;
use protocol::DriveId;
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::time::Duration;

/// Between two counts.
const COUNT_EVERY: Duration = Duration::from_secs(5);
/// Fewer counts in a third say nothing.
const COUNTS_MIN: usize = 10;

/// Writers need at least so many volumes without a node that is down. They serve again in its later outages.
const OPEN_MIN: usize = 4;

/// What is counted, and by how much it may differ beside half of what there was: a few of something come and go.
const KINDS: [(&str, u64); 7] = [
    ("volumes", 4),
    ("slots on drives", 24),
    ("unfinished and other files beside slots", 6),
    ("segments of logs", 12),
    ("bytes of log entries in memory", 4 << 20),
    ("replicas that nodes know", 4),
    ("drives that nodes know", 3),
];

/// What was counted so far.
#[derive(Default)]
pub(super) struct Growth {
    began: Option<Instant>,
    next: Option<Instant>,
    counts: Vec<[u64; KINDS.len()]>,
    /// A node that is down, and the number of volumes before that.
    outage: Option<(usize, usize)>,
    /// Volumes that were needed because a node was down, by node. They and their slots are not counted.
    made_for_outages: BTreeMap<usize, usize>,
    /// Since when each drive is known to be lost.
    lost: BTreeMap<DriveId, Instant>,
    /// Of them, those that were told to be in use yet.
    told: Vec<DriveId>,
}

impl Growth {
    /// Look at what `scenario` promises, as often as it may be; what is wrong already.
    pub(super) fn watch(&mut self, scenario: &Scenario, cluster: &Cluster, drives: &Drives, logs: &Logs) -> Vec<Violation> {
        if scenario.expect.nothing_grows {
            self.note_outage(cluster, logs);
            self.note(cluster, drives, logs, scenario.until());
        }
        scenario.expect.mended_within.map_or(Vec::new(), |within| self.unmended(logs, drives, within))
    }

    fn note_outage(&mut self, cluster: &Cluster, logs: &Logs) {
        let volumes = || node_server::inspect::volumes(logs.root().rows()).len();
        match self.outage {
            None => self.outage = cluster.machines.iter().position(|machine| machine.is_dead()).map(|node| (node, volumes())),
            Some((node, before)) if !cluster.machines[node].is_dead() => {
                let drives: usize = cluster.bootstrap.map.nodes.iter().map(|node| node.drives.len()).sum();
                let kept_open = OPEN_MIN.max((2 * drives).div_ceil(cluster.bootstrap.scheme.total()));
                let made = self.made_for_outages.entry(node).or_default();
                *made = (*made + volumes().saturating_sub(before)).min(kept_open);
                self.outage = None;
            }
            Some(_) => {}
        }
    }

    /// Count if it is time, until `until` after the first count: what comes then is no life of the cluster, but the end of a run.
    fn note(&mut self, cluster: &Cluster, drives: &Drives, logs: &Logs, until: Duration) {
        let now = time::now();
        let began = *self.began.get_or_insert(now);
        if self.next.is_some_and(|next| now < next) || now.saturating_duration_since(began) > until {
            return;
        }
        self.next = Some(now + COUNT_EVERY);
        // A new drive may need a new volume in order to take writes.
        let made_for_drives = node_server::inspect::lost_drives(logs.root().rows()).len();
        // A retired volume with an orphan stays until the audit, which comes later than most runs end.
        let retired = node_server::inspect::retired_volumes(logs.root().rows()).len();
        self.counts.push(count(cluster, drives, logs, self.made_for_outages.values().sum::<usize>() + made_for_drives + retired));
    }

    /// What there is more of in the last third than in the first.
    pub(super) fn judge(&self) -> Vec<Violation> {
        let third = self.counts.len() / 3;
        if third < COUNTS_MIN {
            return Vec::new();
        }
        let usual = |counts: &[[u64; KINDS.len()]], kind: usize| {
            let mut all: Vec<u64> = counts.iter().map(|count| count[kind]).collect();
            all.sort_unstable();
            all[all.len() / 2]
        };
        let mut found = Vec::new();
        for (kind, (name, slack)) in KINDS.iter().enumerate() {
            let (first, last) = (usual(&self.counts[..third], kind), usual(&self.counts[self.counts.len() - third..], kind));
            if last > first + first / 2 + slack {
                let text = format!("{name}: {first} in the first third of the run, {last} in the last, and no more is alive");
                found.push(Violation::new("nothing-grows", text));
            }
        }
        found
    }

    /// Drives that were lost longer than `within` ago, and that a volume or a group has yet.
    fn unmended(&mut self, logs: &Logs, drives: &Drives, within: Duration) -> Vec<Violation> {
        let now = time::now();
        for drive in node_server::inspect::lost_drives(logs.root().rows()) {
            self.lost.entry(drive).or_insert(now);
        }
        let is_late = |(drive, since): &(&DriveId, &Instant)| now.saturating_duration_since(**since) > within && !self.told.contains(drive);
        let late: Vec<DriveId> = self.lost.iter().filter(is_late).map(|(drive, _)| *drive).collect();
        if late.is_empty() {
            return Vec::new();
        }
        let (volumes, mut found) = (node_server::inspect::volumes(logs.root().rows()), Vec::new());
        for drive in late {
            self.told.push(drive);
            let of_volumes = volumes.iter().filter(|volume| volume.slots.iter().any(|slot| slot.drive == drive)).count();
            let of_groups = logs.groups().filter(|group| logs.voters(*group).any(|voter| voter == drive)).count();
            if of_volumes + of_groups > 0 {
                let (label, seconds) = (drives.label(drive), within.as_secs());
                let text = format!("{label} was lost {seconds} s ago, and {of_volumes} volumes and {of_groups} groups have it yet");
                found.push(Violation::new("mended-in-time", text));
            }
        }
        found
    }
}

fn count(cluster: &Cluster, drives: &Drives, logs: &Logs, excused_volumes: usize) -> [u64; KINDS.len()] {
    let files = |folder: &str, is_counted: fn(&str) -> bool| {
        let on = |drive| drives.durable(drive).list(folder).unwrap_or_default().iter().filter(|file| is_counted(&file.name)).count();
        drives.iter().map(|(drive, _)| on(drive)).sum::<usize>()
    };
    let running = (0..cluster.machines.len()).filter(|index| !cluster.machines[*index].is_dead());
    let nodes: Vec<_> = running.filter_map(|index| cluster.node(index)).collect();
    let counts = [
        node_server::inspect::volumes(logs.root().rows()).len().saturating_sub(excused_volumes),
        files("slots", |name| address_of(name).is_some()).saturating_sub(excused_volumes * cluster.bootstrap.scheme.total()),
        // Each slot has an index once it was sealed.
        files("slots", |name| address_of(name).is_none() && !name.ends_with(".index")),
        files("raft", |name| name.starts_with("log-")),
        nodes.iter().map(|node| node.host().entries_held().entries).sum(),
        nodes.iter().map(|node| node.host().status().len()).sum(),
        nodes.iter().map(|node| node.storage().status().len()).sum(),
    ];
    counts.map(|count| count as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_grows_with_time_is_told_and_what_comes_and_goes_is_not() {
        let growth = |volumes: fn(u64) -> u64| Growth {
            counts: (0..90).map(|at| [volumes(at), 60, 0, 12, 0, 10, 12]).collect(),
            ..Growth::default()
        };
        assert!(growth(|_| 6).judge().is_empty());
        assert!(growth(|at| if at % 5 == 0 { 60 } else { 6 }).judge().is_empty());
        assert_eq!(growth(|at| 6 + at / 6).judge().len(), 1);
        let short = Growth { counts: (0..20).map(|at| [at, 0, 0, 0, 0, 0, 0]).collect(), ..Growth::default() };
        assert!(short.judge().is_empty());
    }
}
