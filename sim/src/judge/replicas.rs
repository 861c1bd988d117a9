//! I9: replicas that applied the same index hold the same bytes. Also checks that a fault explains every damaged replica, and that the
//! replica is soon repaired or replaced.

use super::drives::{self, Drives, Harm, OutageCause};
use super::refoundings::RecoveredGroup;
use crate::cluster::Cluster;
use crate::violation::Violation;
use consensus::{GroupSpec, Members, ReplicaPlace, RowsDigest};
use protocol::{DriveId, GroupId, ReplicaId};
use runtime::time;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Simulated time after the last fault in which the replicas of a group must have applied the same.
const SETTLE_MAX: Duration = Duration::from_secs(60);

/// The same until each group has all its voters: those on closed drives are replaced after a minute.
const FULL_MAX: Duration = Duration::from_secs(240);

/// The members of each group by the logs, and the drives that the root group calls lost.
pub(super) struct GroupPlacement {
    /// The groups as they began.
    pub founded: Vec<GroupSpec>,
    pub groups: Vec<(GroupId, Members)>,
    pub lost: BTreeSet<DriveId>,
    /// Drives whose replicas have lost nothing but states: their groups give them others, and they keep their ids.
    pub heal: BTreeSet<DriveId>,
    /// Groups that were recovered.
    pub anew: BTreeMap<GroupId, RecoveredGroup>,
    /// Each group must have its full number of voters, and all must run.
    pub full: bool,
    /// That number, if the root group stores a map.
    pub voters: Option<usize>,
    /// Changes of the map are a reason to move any voter.
    pub is_reshaped: bool,
}

impl GroupPlacement {
    /// Replicas that were replaced although they only had to be healed.
    fn replaced_without_need(&self) -> Vec<Violation> {
        let stays = |group: GroupId, replica: ReplicaId| {
            let members = self.groups.iter().find(|(known, _)| *known == group).map(|(_, members)| members);
            members.is_none_or(|members| members.has_vote(replica))
        };
        let founders = self.founded.iter().flat_map(|spec| spec.voters.iter().map(|voter| (spec.group, voter)));
        // A recovery gives every voter of its group a new id.
        let founders = founders.filter(|(group, voter)| !self.is_former(*group, voter.replica));
        let gone = founders.filter(|(group, voter)| !self.is_reshaped && self.heal.contains(&voter.drive) && !stays(*group, voter.replica));
        let text = |(group, voter): (GroupId, &ReplicaPlace)| {
            format!("replica {} of group {group} was replaced, and only its state had rotted", voter.replica)
        };
        gone.map(|gone| Violation::new("heals-as-itself", text(gone))).collect()
    }

    /// Whether the replica predates its group's recovery.
    fn is_former(&self, group: GroupId, replica: ReplicaId) -> bool {
        self.anew.get(&group).is_some_and(|anew| replica < anew.first)
    }

    /// What groups lack of their full number of voters that run, where that is expected.
    fn lacking(&self, running: &BTreeMap<u64, Vec<Replica>>) -> Vec<String> {
        let mut lacking = Vec::new();
        for spec in self.founded.iter().filter(|_| self.full) {
            let Some((group, members)) = self.groups.iter().find(|(known, _)| *known == spec.group) else { continue };
            let runs =
                |voter: &&ReplicaPlace| running.get(&group.0).is_some_and(|all| all.iter().any(|one| one.replica == voter.replica.0));
            let voters = members.voters.iter().filter(runs).count();
            let wanted = self.voters.unwrap_or(spec.voters.len());
            if voters < wanted {
                lacking.push(format!("group {group} has {voters} voters that run, of {wanted}: {}", named(&members.voters)));
            }
        }
        lacking
    }

    /// What is left to do of replacing replicas on lost drives.
    fn unreplaced(&self, drives: &Drives) -> Vec<String> {
        let mut left = Vec::new();
        for (group, members) in &self.groups {
            let is_free = |drive: &DriveId| !self.lost.contains(drive) && members.all().all(|at| at.drive != *drive);
            let free: Vec<DriveId> = drives.iter().map(|(drive, _)| drive).filter(is_free).collect();
            // By a swap, or by an old copy of the drive that one has replaced.
            let are_displaced = || !free.is_empty() && free.iter().all(|drive| !drives.is_in_place(*drive));
            let lost = members.voters.iter().filter(|voter| self.lost.contains(&voter.drive) && !are_displaced());
            left.extend(
                lost.map(|voter| format!("replica {} of group {group} is on a lost drive, and is not replaced yet", voter.replica)),
            );
            if !members.is_settled() {
                let Members { voters, outgoing, learners, parting, .. } = members;
                let stand = [("voters", voters), ("voters before", outgoing), ("learners", learners), ("parting", parting)];
                let stand = stand.into_iter().filter(|(_, places)| !places.is_empty());
                let stand: Vec<String> = stand.map(|(what, places)| format!("{what}: {}", named(places))).collect();
                left.push(format!("an exchange of voters of group {group} does not come to its end; {}", stand.join("; ")));
            }
        }
        left
    }
}

/// A replica that runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Replica {
    applied: u64,
    state_hash: u64,
    replica: u64,
}

/// Replicas with their drives, for people.
fn named(places: &[ReplicaPlace]) -> String {
    let names: Vec<String> = places.iter().map(|place| format!("replica {} on {}", place.replica, drives::name(place.drive))).collect();
    names.join(", ")
}

/// What each replica has applied, for people.
fn listed(replicas: &[Replica]) -> String {
    let one = |replica: &Replica| format!("{} applied {} with state {:x}", replica.replica, replica.applied, replica.state_hash);
    replicas.iter().map(one).collect::<Vec<_>>().join(", ")
}

/// The groups of which some replica is behind another one.
fn behind(groups: &BTreeMap<u64, Vec<Replica>>) -> String {
    let apart = groups.iter().filter(|(_, replicas)| replicas.iter().any(|replica| replica.applied != replicas[0].applied));
    apart.map(|(group, replicas)| format!("of group {group} {}", listed(replicas))).collect::<Vec<_>>().join("; ")
}

/// A digest of rows, for people.
fn counted(digest: &Result<(u64, u64), String>) -> String {
    digest.as_ref().map_or_else(String::clone, |(rows, checksum)| format!("{rows} rows with checksum {checksum:016x}"))
}

/// Wait until the running replicas of each group have applied the same, then compare their state hashes. `touched`: drives
/// that a fault struck.
pub(super) async fn compare(
    cluster: &Cluster,
    drives: &Drives,
    touched: &BTreeSet<DriveId>,
    placed: impl Fn() -> GroupPlacement,
) -> Vec<Violation> {
    let (begun, mut is_replacing, mut delay) = (time::now(), false, Duration::ZERO);
    loop {
        let placed = placed();
        let (groups, mut unsettled, mut found) = gather(cluster, drives, touched, &placed);
        // The last replacement may have begun just now, and its learner's drive may be closed too.
        is_replacing |= placed.groups.iter().any(|(_, members)| !members.learners.is_empty());
        delay = delay.max(delay_for_silence(cluster, drives, &placed));
        let deadline = begun + delay + if placed.full || is_replacing { FULL_MAX } else { SETTLE_MAX };
        found.extend(differing(&groups));
        found.extend(placed.replaced_without_need());
        let lacking = placed.unreplaced(drives).into_iter().chain(placed.lacking(&groups));
        unsettled.extend(lacking.map(|text| Violation::new("replica-healed", text)));
        let settled =
            unsettled.is_empty() && groups.values().all(|replicas| replicas.iter().all(|replica| replica.applied == replicas[0].applied));
        if settled || !found.is_empty() {
            return found;
        }
        if time::now() >= deadline && !unsettled.is_empty() {
            return unsettled;
        }
        if time::now() >= deadline {
            let text = format!("replicas do not catch up within {} s: {}", SETTLE_MAX.as_secs(), behind(&groups));
            return vec![Violation::new("replicas-catch-up", text)];
        }
        time::sleep(Duration::from_millis(100)).await;
    }
}

/// How long the root leader waits before it replaces the voters of nodes that cannot start for lack of drives. Such a node reports no
/// closed drive: it is silent. Zero if there is no such voter, or if none has to be replaced.
fn delay_for_silence(cluster: &Cluster, drives: &Drives, placed: &GroupPlacement) -> Duration {
    let voters = placed.groups.iter().flat_map(|(_, members)| &members.voters).map(|voter| voter.drive);
    let is_silent = |drive: &DriveId| drives.get(*drive).is_some_and(|place| cluster.has_ended_without_drives(place.machine));
    let silent: Vec<DriveId> = voters.filter(|drive| !placed.lost.contains(drive)).filter(is_silent).collect();
    if !placed.full || silent.is_empty() {
        return Duration::ZERO;
    }
    let (harm, after) = (Harm::now(drives, cluster), cluster.rebuild_after());
    if silent.iter().any(|drive| harm.out(*drive) == Some(OutageCause::Zone)) { after.zone } else { after.drive }
}

/// Compare the rows themselves: the hash above is one of writes, and cannot tell that a row was lost.
pub(super) async fn compare_rows(cluster: &Cluster, touched: &BTreeSet<DriveId>) -> Vec<Violation> {
    let mut found = Vec::new();
    let mut met: BTreeMap<(GroupId, u64), RowsDigest> = BTreeMap::new();
    for (index, machine) in cluster.machines.iter().enumerate().filter(|(_, machine)| !machine.is_dead()) {
        let Some(node) = cluster.node(index) else { continue };
        for digest in machine.spawn(async move { node.host().digests().await }).await {
            let RowsDigest { group, replica, drive, applied, .. } = digest;
            if let Some(contradiction) = &digest.session_contradiction {
                let text = format!("I11: sessions of replica {replica} of group {group}: {contradiction}");
                found.push(Violation::new("sessions-sound", text));
            }
            match &digest.digest {
                Err(_) if touched.contains(&drive) => {}
                Err(reason) => {
                    let text = format!("the rows of replica {replica} of group {group} cannot be read: {reason}");
                    found.push(Violation::new("replica-rows", text));
                }
                Ok(rows) => {
                    let other = met.entry((group, applied)).or_insert_with(|| digest.clone());
                    if other.digest.as_ref() != Ok(rows) {
                        let text = format!(
                            "I9: replicas {} and {replica} of group {group} applied {applied} and hold other rows: {}, {}",
                            other.replica,
                            counted(&other.digest),
                            counted(&digest.digest)
                        );
                        found.push(Violation::new("replica-rows", text));
                    }
                }
            }
        }
    }
    found
}

/// The replicas that run by group, what has to come to be otherwise soon, and those that do not run and should.
type GatheredReplicas = (BTreeMap<u64, Vec<Replica>>, Vec<Violation>, Vec<Violation>);

fn gather(cluster: &Cluster, drives: &Drives, touched: &BTreeSet<DriveId>, placed: &GroupPlacement) -> GatheredReplicas {
    let harm = Harm::now(drives, cluster);
    let refused: BTreeSet<DriveId> = cluster.refused().into_keys().filter_map(|place| drives.at(place).next()).collect();
    let explained = |drive: DriveId| touched.contains(&drive) || harm.out(drive).is_some();
    let mut groups: BTreeMap<u64, Vec<Replica>> = BTreeMap::new();
    let (mut unsettled, mut found) = (Vec::new(), Vec::new());
    let healed = |text: String| Violation::new("replica-healed", text);
    let (mut seen, mut spent) = (BTreeSet::new(), Vec::new());
    for node in (0..cluster.machines.len()).filter_map(|index| cluster.node(index)) {
        for status in node.host().status() {
            seen.insert((status.group, status.replica));
            let (replica, group, drive) = (status.replica, status.group, drives.label(status.drive));
            if placed.is_former(group, replica) {
                if !status.to_be_replaced {
                    let text = format!("replica {replica} of group {group} on {drive} was not told that it is of before");
                    unsettled.push(Violation::new("former-set-aside", text));
                }
                continue;
            }
            if let Some(reason) = status.healed.filter(|_| !explained(status.drive)) {
                let text = format!("replica {replica} of group {group} had been damaged on {drive}, which no fault explains: {reason}");
                found.push(Violation::new("replica-stopped", text));
            }
            match &status.trouble {
                None => groups.entry(status.group.0).or_default().push(Replica {
                    applied: status.applied,
                    state_hash: status.state_hash,
                    replica: status.replica.0,
                }),
                Some(reason) if explained(status.drive) => {
                    if !status.to_be_replaced && harm.out(status.drive).is_none() {
                        unsettled.push(healed(format!("replica {replica} of group {group} on {drive} is still damaged: {reason}")));
                    }
                    if status.to_be_replaced && placed.heal.contains(&status.drive) {
                        let text =
                            format!("replica {replica} of group {group} on {drive} lost its state alone, and is not healed: {reason}");
                        found.push(Violation::new("heals-as-itself", text));
                    } else if status.to_be_replaced {
                        spent.push((status.group, status.replica, format!("replica {replica} of group {group} on {drive}: {reason}")));
                    }
                }
                Some(reason) => {
                    let text = format!("replica {replica} of group {group} stopped on {drive}, which no fault explains: {reason}");
                    found.push(Violation::new("replica-stopped", text));
                }
            }
        }
    }
    for (group, replica, text) in spent {
        let Some((_, members)) = placed.groups.iter().find(|(known, _)| *known == group) else { continue };
        let running = groups.get(&group.0).map_or(0, Vec::len);
        let free = drives.iter().any(|(drive, _)| {
            let taken = members.all().any(|place| place.drive == drive) || placed.lost.contains(&drive);
            !taken && !explained(drive) && !refused.contains(&drive)
        });
        // It can be where the group has a majority without it, and a drive is left.
        if members.is_voter(replica) && running > members.voters.len() / 2 && free {
            unsettled.push(healed(format!("not replaced yet: {text}")));
        }
    }
    for (group, members) in &placed.groups {
        for voter in members.voters.iter().filter(|voter| !seen.contains(&(*group, voter.replica)) && !explained(voter.drive)) {
            let text = format!("replica {} of group {group} is not there, which no fault explains", voter.replica);
            found.push(Violation::new("replica-missing", text));
        }
    }
    for (group, former) in placed.anew.iter().flat_map(|(group, anew)| anew.former.iter().map(move |former| (*group, former))) {
        if !seen.contains(&(group, former.replica)) && !explained(former.drive) {
            let text = format!("replica {} of group {group} of before is not there, and was to keep what it has", former.replica);
            unsettled.push(Violation::new("former-kept", text));
        }
    }
    (groups, unsettled, found)
}

fn differing(groups: &BTreeMap<u64, Vec<Replica>>) -> Vec<Violation> {
    let differ = |replicas: &[Replica]| {
        replicas.iter().any(|one| replicas.iter().any(|other| one.applied == other.applied && one.state_hash != other.state_hash))
    };
    groups
        .iter()
        .filter(|(_, replicas)| differ(replicas))
        .map(|(group, replicas)| Violation::new("replicas-agree", format!("I9: replicas of group {group} differ: {}", listed(replicas))))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_are_compared_where_they_applied_the_same() {
        let judge = |hashes: &[(u64, u64)]| {
            let replicas = hashes.iter().zip(1..).map(|((applied, state_hash), replica)| Replica {
                applied: *applied,
                state_hash: *state_hash,
                replica,
            });
            differing(&BTreeMap::from([(1, replicas.collect())])).len()
        };
        assert_eq!(judge(&[(5, 1), (5, 1), (6, 2)]), 0);
        assert_eq!(judge(&[(5, 1), (6, 2), (5, 3)]), 1);
    }
}
