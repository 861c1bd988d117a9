//! What groups must tidy up, although no client would notice: files, memory, and the root group's records of their members.

use super::Judge;
use super::drives::Harm;
use crate::fault_log::FaultLog;
use crate::plan::{Plan, may_stay_full, restarts_groups};
use crate::violation::Violation;
use consensus::ReplicaPlace;
use control::commands::{Query, Reply};
use jepsen_like::scenario::{Fault, Strikes};
use protocol::{GroupId, ROOT, ReplicaId};
use runtime::side;
use runtime::time::{self, Instant};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A snapshot is fetched in this time, or given up.
const FILES_GO_WITHIN: Duration = Duration::from_secs(90);
/// A replacement is finished in this time, or abandoned for another one.
const RECORDED_WITHIN: Duration = Duration::from_secs(240);
/// No voter is replaced for its absence before a minute has passed.
const NONE_REPLACED_NS: u64 = 59_000_000_000;
/// Faults of nodes that change what is on their drives.
const OF_REPLICAS: [Fault; 2] = [Fault::LastBatchRot, Fault::ConfigurationEdited];

/// Whether groups can do all their work once the faults are healed.
fn can_work(plan: &Plan) -> bool {
    plan.faults.iter().all(|planned| !planned.beyond) && !may_stay_full(plan)
}

/// Whether no fault touches a drive or what it holds.
fn spares_drives(plan: &Plan) -> bool {
    let harms = |fault: Fault| OF_REPLICAS.contains(&fault) || fault.strikes() == Strikes::Drives;
    can_work(plan) && !restarts_groups(plan) && !plan.faults.iter().any(|planned| harms(planned.fault))
}

/// Wait until nothing is `wrong` that was so at every look.
async fn ends(check: &str, deadline: Instant, wrong: impl Fn() -> BTreeSet<String>) -> Vec<Violation> {
    let mut left = wrong();
    while !left.is_empty() && time::now() < deadline {
        time::sleep(Duration::from_millis(200)).await;
        left = &left & &wrong();
    }
    left.into_iter().map(|text| Violation::new(check, text)).collect()
}

impl Judge {
    /// The clients are done. Ask before the calm, whose restarts would tidy up.
    pub async fn is_tidy(&self, plan: &Plan, deeds: &FaultLog) -> Vec<Violation> {
        if !can_work(plan) {
            return Vec::new();
        }
        let mut found = crate::counters::judge().await;
        // What a full drive or a recovery leaves behind may stay until the next start.
        if !restarts_groups(plan) && plan.faults.iter().all(|planned| planned.fault != Fault::DriveFull) {
            found.extend(ends("no-files-left-behind", time::now() + FILES_GO_WITHIN, || self.needless_files(deeds)).await);
        }
        if spares_drives(plan) && side::elapsed_ns() < NONE_REPLACED_NS && !self.advanced().is_reshaped() {
            let state = self.advanced();
            let (mut founded, table) = (state.logs.first_voters(), super::splits::table(&state.logs));
            // The groups of two drives get their second voter after the start.
            founded.retain(|spec| spec.voters.len() >= state.logs.members(spec.group).voters.len());
            let changed = founded.iter().filter(|spec| {
                let learners = table.rows().filter(|row| row.parent == spec.group).flat_map(|row| &row.learners);
                spec.voters.iter().chain(learners).all(|known| known.replica < state.logs.members(spec.group).last)
            });
            let text = |group: GroupId| format!("group {group} got a new replica, and no drive was harmed or away for a minute");
            found.extend(changed.map(|spec| Violation::new("replaced-for-a-reason", text(spec.group))));
        }
        found
    }

    /// Files of replicas that left, and second states and tails of those that run.
    fn needless_files(&self, deeds: &FaultLog) -> BTreeSet<String> {
        let (status, state, drives) = (self.status(), self.advanced(), self.drives());
        let struck = deeds.damaged.iter().chain(&deeds.rotten_states).chain(&deeds.exchanged);
        let struck: BTreeSet<usize> = struck.map(|place| place.node).collect();
        let harm = Harm::now(&drives, &self.cluster);
        let mut found = BTreeSet::new();
        for (drive, place) in drives.iter().filter(|(drive, place)| !struck.contains(&place.machine) && harm.out(*drive).is_none()) {
            let mut files: BTreeMap<(GroupId, ReplicaId), Vec<String>> = BTreeMap::new();
            for file in place.drive.inspect().list("raft").unwrap_or_default() {
                if let Some(key) = replica_of(&file.name) {
                    files.entry(key).or_default().push(file.name);
                }
            }
            for ((group, replica), names) in files {
                let runs = status.iter().any(|one| (one.group, one.replica) == (group, replica) && one.trouble.is_none());
                let has_left = state.logs.log(group, replica, drive).is_some_and(|log| log.removed);
                if has_left || (runs && names.iter().filter(|name| name.ends_with(".redb") || name.ends_with(".tail")).count() > 1) {
                    found.insert(format!("{} keeps {names:?}", drives.label(drive)));
                }
            }
        }
        found
    }

    /// The run is over: the root group's rows and all replicas come to know the members that the logs give, and no learner is left.
    pub async fn members_are_recorded(&self, plan: &Plan) -> Vec<Violation> {
        if !can_work(plan) {
            return Vec::new();
        }
        // After a recovery the root leader tries only once to remove learners that no row explains.
        let knows_learners = !restarts_groups(plan);
        let wrong = || {
            let (status, state, mut found) = (self.status(), self.advanced(), BTreeSet::new());
            let Ok(Reply::Groups(rows)) = crate::root::ask(state.logs.root().rows(), &Query::Groups { from: ROOT, max: u32::MAX }) else {
                return found;
            };
            let ids =
                |places: &[ReplicaPlace]| places.iter().map(|place| (place.replica, place.node, place.drive)).collect::<BTreeSet<_>>();
            for row in rows.iter().filter(|_| state.logs.sees_all()) {
                if !state.logs.groups().any(|group| group == row.group) {
                    found.insert(format!("group {} is recorded, and owns no key", row.group));
                    continue;
                }
                let (group, members) = (row.group, state.logs.members(row.group));
                let mut running = status.iter().filter(|one| one.group == group && one.trouble.is_none() && members.is_voter(one.replica));
                let claims = [
                    ("is recorded with other voters", row.replacing.is_none() && ids(&row.voters) != ids(&members.voters)),
                    (
                        "keeps a learner that nothing is to make a voter",
                        knows_learners && row.replacing.is_none() && !members.learners.is_empty(),
                    ),
                    (
                        "is recorded with a replacement that it has made",
                        row.replacing.is_some_and(|begun| members.is_voter(begun.enters.replica)),
                    ),
                    ("is recorded as doubtful, or without its recovery", row.doubtful || row.era != members.version >> 32),
                    ("has a voter that knows other members", running.any(|one| one.members.as_ref() != Some(members))),
                ];
                found.extend(claims.into_iter().filter(|(_, is_so)| *is_so).map(|(what, _)| format!("group {group} {what}")));
            }
            found
        };
        ends("members-as-recorded", time::now() + RECORDED_WITHIN, wrong).await
    }
}

/// The replica whose state, tail or manifest has this name.
pub(super) fn replica_of(name: &str) -> Option<(GroupId, ReplicaId)> {
    let (group, rest) = name.strip_prefix('g')?.split_once("-r")?;
    Some((GroupId(group.parse().ok()?), ReplicaId(rest.split(['-', '.']).next()?.parse().ok()?)))
}
