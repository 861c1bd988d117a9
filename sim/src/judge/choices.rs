//! Checks that the root leader places no replica or slot on a drive that it must know is down. A wrong choice is retried, so it would
//! otherwise show only as a delay.

use super::drives::{Drives, Harm};
use crate::cluster::Cluster;
use crate::violation::Violation;
use consensus::ReplicaStatus;
use node::inspect::ChosenDrive;
use protocol::{DriveId, ROOT, ReplicaId};
use runtime::time::{Instant, now};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A leader that led for so long knows of every drive that was away all the while: it suspects a node after 15 s.
const KNOWN_AFTER: Duration = Duration::from_secs(30);

/// What was seen so far.
#[derive(Default)]
pub struct Choices {
    /// Since when a drive is away, and how often its machine had started then. A life between two looks is enough for a heartbeat.
    away: BTreeMap<DriveId, (Instant, Option<u64>)>,
    /// The root group's leader, its term, and since when it leads.
    leader: Option<((u64, ReplicaId), Instant)>,
    judged: BTreeSet<u64>,
}

impl Choices {
    /// Take in how drives and leaders are, and judge what was `chosen` since the last call.
    pub fn judge(
        &mut self,
        chosen: Vec<ChosenDrive>,
        cluster: &Cluster,
        drives: &Drives,
        harm: &Harm,
        status: &[ReplicaStatus],
    ) -> Vec<Violation> {
        let out: BTreeSet<DriveId> = harm.outs().collect();
        let starts = |drive: DriveId| drives.get(drive).map(|place| cluster.starts(place.machine));
        self.away.retain(|drive, (_, then)| out.contains(drive) && *then == starts(*drive));
        out.into_iter().for_each(|drive| _ = self.away.entry(drive).or_insert_with(|| (now(), starts(drive))));
        let leaders = status.iter().filter(|replica| replica.group == ROOT && replica.leader == Some(replica.replica));
        let leader = leaders.map(|replica| (replica.term, replica.replica)).max();
        if leader != self.leader.map(|(leader, _)| leader) {
            self.leader = leader.map(|leader| (leader, now()));
        }
        let since = |from: Instant| now().saturating_duration_since(from);
        let knows = self.leader.is_some_and(|(_, from)| since(from) >= KNOWN_AFTER);
        let mut found = Vec::new();
        for ChosenDrive { attempt, what, drive } in chosen {
            let is_new = self.judged.insert(attempt);
            if let Some(away) = self.away.get(&drive).map(|(from, _)| since(*from)).filter(|away| is_new && knows && *away >= KNOWN_AFTER) {
                let text = format!("{} was chosen for {what}, and is away for {} s", drives.label(drive), away.as_secs());
                found.push(Violation::new("chosen-drive-lives", text));
            }
        }
        found
    }
}
