//! The trial of voters that must be replaced (`docs/internals/placement.md`, "Replacing Raft replicas"). Five partitions really run, one more than
//! the leader handles at a time. Their nodes only say that something is wrong.

use super::stage::{Setup, Stage, done, soon, wait};
use super::succession::hand_over;
use crate::{Verdict, demand, same};
use consensus::ReplicaPlace;
use consensus::members::Change;
use control::Group;
use control::commands::Command;
use protocol::{DriveId, NodeId, ReplicaId};
use rand::RngExt;
use runtime::time;
use std::time::Duration;

pub(super) const SETUP: Setup = Setup { shape: (3, 1, 1, 3), partitions: 5, ..Setup::USUAL };
/// One drive is free for each group.
pub(super) const ROOT_SETUP: Setup = Setup { shape: (3, 1, 2, 1), root_voters: 0, partitions: 1, ..Setup::USUAL };
/// A few passes of the leader and an exchange, in seconds.
const REPLACED_S: u64 = 20;
/// How often the leader checks the spread of voters.
const SPREAD_S: u64 = 60;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Cause {
    BeyondRepair,
    LogDamaged,
    Lost,
    Closed,
    ZoneWasFull,
    TargetFails,
}

pub(super) async fn run(stage: &mut Stage) -> Verdict {
    stage.settle().await?;
    let quick = [Cause::BeyondRepair, Cause::LogDamaged, Cause::Lost][stage.random.random_range(0..3)];
    let slow = [Cause::Closed, Cause::ZoneWasFull, Cause::TargetFails][stage.random.random_range(0..3)];
    if stage.random.random() {
        root_is_recovered(stage).await?;
    }
    for cause in [slow, quick] {
        replace(stage, cause).await.map_err(|text| format!("{cause:?}: {text}"))?;
    }
    Ok(())
}

/// The recovery has lost the command that began a replacement. Each group is asked for its members, and the learner goes.
async fn root_is_recovered(stage: &Stage) -> Verdict {
    let before = done(stage.control.groups(soon()).await)?;
    let (row, places) = (&before[0], stage.reports().drives.clone());
    let free = places.iter().find(|place| row.drives().all(|drive| drive != place.drive)).ok_or("no drive is free")?;
    let learner = ReplicaPlace { replica: ReplicaId(row.last.0 + 1), node: free.node, drive: free.drive };
    let added = stage.groups().change(row.group, Change::AddLearner(learner), soon()).await;
    demand(matches!(added, Ok(Ok(_))), || format!("a learner is not added: {added:?}"))?;
    stage.recover().await?;
    // A leader that was there before notices it when it next checks the spread.
    let after = until(stage, SPREAD_S + REPLACED_S, |row| !row.doubtful).await?;
    demand(before.iter().zip(&after).all(|(before, after)| before.voters == after.voters), || format!("a recovery leaves {after:?}"))?;
    let members = stage.groups().members(row.group, soon()).await.map_err(|error| error.to_string())?.members;
    same("the learners that no row explains", members.learners, Vec::new())
}

async fn replace(stage: &mut Stage, cause: Cause) -> Verdict {
    let before = done(stage.control.groups(soon()).await)?;
    let row = &before[stage.random.random_range(0..before.len())];
    let is_alone = |voter: &&ReplicaPlace| on_node(row, voter.node) == 1;
    let voter = *row.voters.iter().find(is_alone).ok_or_else(|| format!("the zones of {row:?} are uneven"))?;
    let own: Vec<DriveId> = stage.reports().drives.iter().filter(|place| place.node == voter.node).map(|place| place.drive).collect();
    let spare: Vec<DriveId> = own.into_iter().filter(|drive| *drive != voter.drive).collect();
    let of_drive = matches!(cause, Cause::LogDamaged | Cause::Lost | Cause::Closed);
    let leaves = |of: &Group, one: &ReplicaPlace| if of_drive { one.drive == voter.drive } else { (of.group, *one) == (row.group, voter) };
    let has_left = |of: &Group| of.replacing.is_none() && !of.voters.iter().any(|one| leaves(of, one));
    let beyond_repair = (voter.node, row.group, voter.replica);
    match cause {
        Cause::BeyondRepair => {
            // Only the replica's own node is believed.
            stage.reports().beyond_repair.push((NodeId(voter.node.0 % 3 + 1), row.group, voter.replica));
            wait(6.0).await;
            same("the groups after a report by another node", &done(stage.control.groups(soon()).await)?, &before)?;
            stage.reports().beyond_repair.push(beyond_repair);
        }
        Cause::LogDamaged => _ = stage.reports().without_replicas.insert(voter.drive),
        Cause::Lost => done(stage.control.lose_drive(voter.drive, soon()).await)?,
        Cause::Closed => {
            stage.reports().closed.insert(voter.drive);
            wait(57.0).await;
            same("the groups within a minute", &done(stage.control.groups(soon()).await)?, &before)?;
        }
        Cause::ZoneWasFull => {
            stage.reports().closed.extend(&spare);
            stage.reports().beyond_repair.push(beyond_repair);
            until(stage, REPLACED_S, has_left).await?;
            stage.reports().closed.clear();
            until(stage, SPREAD_S + REPLACED_S, is_even).await?;
        }
        Cause::TargetFails => {
            // An earlier leader began to put a replica on a drive that has failed since.
            stage.reports().without_replicas.insert(spare[0]);
            wait(1.5).await;
            stage
                .propose(Command::BeginReplace { group: row.group, leaves: Some(voter.replica), node: voter.node, drive: spare[0] })
                .await?;
            stage.reports().beyond_repair.push(beyond_repair);
        }
    }
    let has_failed = |one: &ReplicaPlace| cause == Cause::TargetFails && one.drive == spare[0];
    let after = until(stage, REPLACED_S, |of| has_left(of) && !of.voters.iter().any(has_failed)).await?;
    wait(2.0).await;
    for (before, after) in before.iter().zip(&after) {
        let stays = |one: &&ReplicaPlace| !leaves(before, one) && !has_failed(one);
        let is_kept = cause == Cause::ZoneWasFull || before.voters.iter().filter(stays).all(|one| after.voters.contains(one));
        demand(is_kept && is_even(after) && after.voters.len() == before.voters.len(), || format!("{before:?} has become {after:?}"))?;
        all_agree(stage, after).await?;
    }
    let mut reports = stage.reports();
    (reports.closed, reports.without_replicas, reports.beyond_repair) = Default::default();
    Ok(())
}

/// The root group replaces its own leader or another voter, and a partition's voter too. A watching gateway learns the new voters unasked,
/// and the next leader hears all nodes and keeps time.
pub(super) async fn root_voters_leave(stage: &mut Stage) -> Verdict {
    let gateway = NodeId(stage.random.random_range(1..=6));
    let _watch = stage.new_client(gateway).watch();
    stage.settle().await?;
    for group in [0, 1] {
        let (row, is_leader) = (done(stage.control.groups(soon()).await)?.remove(group), stage.random.random_ratio(2, 3));
        let leads = |voter: &&ReplicaPlace| stage.hosts[&voter.node].leads(row.group).is_some() == is_leader;
        let voter = *row.voters.iter().find(leads).unwrap_or(&row.voters[0]);
        stage.reports().beyond_repair.push((voter.node, row.group, voter.replica));
        let after = until(stage, REPLACED_S, |of| of.replacing.is_none() && !of.voters.contains(&voter)).await?.remove(group);
        let kept = after.voters.iter().filter(|one| row.voters.contains(one)).count();
        same(&format!("the voters of {after:?}, and those that it had"), (after.voters.len(), kept), (5, 4))?;
        wait(3.0).await;
        let known = stage.groups_at(gateway).known(row.group).map_err(|error| error.to_string())?;
        demand(after.voters.iter().all(|one| known.voters.contains(one)), || format!("of {after:?}, a gateway knows {known:?}"))?;
        all_agree(stage, &after).await?;
    }
    hand_over(stage).await?;
    wait(17.0).await;
    let health = done(stage.control.health(soon()).await)?;
    same("the suspected nodes, and whether time is held", (health.suspected_nodes, health.cluster_time_held), (Vec::new(), false))?;
    let told = done(stage.control.cluster_time_ms(soon()).await)?;
    demand((told..told + 14_000).contains(&time::wall_ms()), || format!("cluster time is {told} at {}", time::wall_ms()))
}

/// The row, the group and the nodes agree.
async fn all_agree(stage: &Stage, row: &Group) -> Verdict {
    let members = stage.groups().members(row.group, soon()).await.map_err(|error| error.to_string())?.members;
    let running = stage.hosts.values().flat_map(|host| host.status()).filter(|status| status.group == row.group).count();
    let agree = members.learners.is_empty() && row.voters.iter().all(|one| members.voters.contains(one));
    demand(agree && running == row.voters.len(), || format!("{row:?} has {running} replicas and {members:?}"))
}

/// Waits until all groups are as `holds` says.
async fn until(stage: &Stage, seconds: u64, holds: impl Fn(&Group) -> bool) -> Result<Vec<Group>, String> {
    let deadline = time::now() + Duration::from_secs(seconds);
    loop {
        wait(1.0).await;
        let groups = done(stage.control.groups(soon()).await)?;
        let Some(late) = groups.iter().find(|row| !holds(row)) else { return Ok(groups) };
        demand(time::now() < deadline, || format!("after {seconds} s, a group is still {late:?}"))?;
    }
}

/// Each node is a zone.
fn is_even(row: &Group) -> bool {
    row.replacing.is_none() && (1..=3).all(|node| (1..=2).contains(&on_node(row, NodeId(node))))
}

fn on_node(row: &Group, node: NodeId) -> usize {
    row.voters.iter().filter(|voter| voter.node == node).count()
}
