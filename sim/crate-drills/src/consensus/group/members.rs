//! Trials that change a group: its voters and learners, with stale requests among the steps, and the version of its commands.

use super::ledger::Ledger;
use super::node::{GROUPS, Node, VOTERS};
use super::{GroupDrill, Harm, PATIENCE, index_of};
use crate::{Verdict, demand};
use consensus::{Change, Members, ReplicaPlace};
use protocol::{GroupId, ReplicaId};
use rand::RngExt;
use runtime::{side, task, time};
use std::sync::Arc;
use std::time::Duration;

/// The wait for a request that must not succeed.
const BRIEFLY: Duration = Duration::from_secs(1);

impl GroupDrill {
    /// A new replica on the spare node takes the place of `leaves`, which is then removed.
    pub(super) async fn replace(&self, group: GroupId, leaves: ReplicaPlace) -> Verdict {
        let members = self.swap(group, leaves).await?;
        if self.nodes[index_of(&leaves)].place(leaves.replica) == leaves {
            self.remove(group, leaves, &members).await?;
        }
        let node = &self.nodes[index_of(&leaves)];
        if let Some(host) = node.host().filter(|host| host.diverged_replicas().contains(&(group, leaves))) {
            node.machine.spawn(async move { host.remove_diverged(group, leaves).await }).await?;
        }
        Ok(())
    }

    /// A node that is down will find none of the peers that it knows.
    pub(super) async fn replace_peers_of(&self, victim: usize) -> Verdict {
        for group in GROUPS {
            for peer in self.members(group).await?.voters.into_iter().filter(|voter| index_of(voter) != victim) {
                // The spare node must be one that runs.
                if self.spare(&self.members(group).await?).id != self.nodes[victim].id {
                    self.replace(group, peer).await?;
                }
            }
        }
        Ok(())
    }

    /// A voter is exchanged while it runs, is cut off, or is dead. It is removed, or finds out by itself that it has left.
    pub(super) async fn exchange(&mut self, group: GroupId, victim: usize) -> Result<Harm, String> {
        let before = self.members(group).await?;
        let leaves = *before.voters.iter().find(|voter| index_of(voter) == victim).expect("the victim has a voter");
        let unproved = self.client.remove_replica(group, leaves, &before, time::now() + BRIEFLY).await;
        demand(unproved.is_err(), || "a voter is removed by a configuration that has it".to_owned())?;
        let first_voter = ReplicaId(self.random.random_range(1..=VOTERS));
        self.must_not_create(group, self.spare(&before).place(first_voter)).await?;

        let condition = self.random.random_range(0..3);
        self.tell(format!("it {}", ["runs", "is cut off", "is dead"][condition]));
        match condition {
            1 => self.cut_off(victim, side::partition),
            2 => self.nodes[victim].machine.kill(),
            _ => {}
        }
        // Queries wait at the voter when it goes.
        let read = |ledger: Arc<Ledger>| async move {
            loop {
                drop(ledger.read(None, PATIENCE).await);
                time::sleep(Duration::from_millis(20)).await;
            }
        };
        let _reading = task::spawn(read(self.ledger(group)));
        let after = self.swap(group, leaves).await?;
        match condition {
            1 => self.cut_off(victim, side::heal),
            2 => self.start_alone(victim, &[], Harm::None).await?,
            _ => {}
        }
        if self.random.random() {
            self.remove(group, leaves, &after).await?;
        }
        self.is_gone_for_good(group, leaves, &after).await?;
        // An older configuration proves nothing to the replica that came after it.
        let entered = *after.voters.iter().find(|voter| !before.is_voter(voter.replica)).expect("one has entered");
        let stale = self.client.remove_replica(group, entered, &before, time::now() + BRIEFLY).await;
        demand(stale.is_err(), || "a voter is removed by a configuration from before it".to_owned())?;
        Ok(Harm::None)
    }

    /// A learner is taken out of its group while it is cut off. It never stands for election, so only its own question can tell it.
    pub(super) async fn learner_leaves(&mut self, group: GroupId) -> Result<Harm, String> {
        let members = self.members(group).await?;
        let learner = self.spare(&members).place(ReplicaId(members.last.0 + 1));
        self.change(group, Change::AddLearner(learner)).await?;
        for _ in 0..2 {
            self.client.create_replica(group, learner, time::now() + PATIENCE).await.map_err(|error| error.to_string())?;
        }
        self.pause(0..1_000).await;
        // Until it has caught up, it knows only the first voters.
        if members.voters.iter().all(|voter| voter.replica > ReplicaId(VOTERS)) {
            let knows_itself =
                || self.status(group, &learner).and_then(|one| one.members).is_some_and(|known| known.is_learner(learner.replica));
            self.until(knows_itself, "a learner catches up").await?;
        }
        self.cut_off(index_of(&learner), side::partition);
        let after = self.change(group, Change::RemoveLearner(learner.replica)).await?;
        if self.random.random() {
            // What was on its way to it is lost.
            self.nodes[index_of(&learner)].machine.kill_silently();
            self.start_alone(index_of(&learner), &[], Harm::None).await?;
        }
        self.cut_off(index_of(&learner), side::heal);
        self.is_gone_for_good(group, learner, &after).await?;
        Ok(Harm::None)
    }

    /// All nodes but one get a newer program. The groups wait for that one while it runs, and not while it is away. It then stops with
    /// all that it has, and goes on under the newer program.
    pub(super) async fn upgrade(&mut self, victim: usize) -> Result<Harm, String> {
        let old = self.nodes[victim].version();
        let is_raised = |drill: &GroupDrill, group| {
            let statuses = drill.nodes.iter().flat_map(Node::replicas).filter(|status| status.group == group);
            statuses.filter_map(|status| status.members).any(|members| members.machine > old)
        };
        let held: Vec<GroupId> = self.nodes[victim].replicas().iter().map(|status| status.group).collect();
        for index in (0..self.nodes.len()).filter(|index| *index != victim) {
            self.restart_with(index, old + 1).await?;
            self.settle(None).await?;
        }
        self.pause(0..4_000).await;
        demand(!held.iter().any(|group| is_raised(self, *group)), || "a version is raised that a running voter lacks".to_owned())?;
        let before = self.promises(victim).await;
        self.nodes[victim].machine.kill();
        self.until(|| GROUPS.iter().all(|group| is_raised(self, *group)), "the version is raised without a voter that is away").await?;
        self.pause(0..4_000).await;
        self.start_alone(victim, &before, Harm::None).await?;
        let waits = |drill: &GroupDrill| drill.nodes[victim].replicas().iter().all(|one| one.program_too_old && !one.to_be_replaced);
        self.until(|| waits(self), "replicas under an older program stop and wait").await?;
        self.restart_with(victim, old + 1).await?;
        if self.random.random() {
            self.settle(None).await?;
            self.tell("its program is rolled back".to_owned());
            self.restart_with(victim, old).await?;
            self.until(|| waits(self), "replicas under an older program stop and wait").await?;
            self.restart_with(victim, old + 1).await?;
        }
        Ok(Harm::None)
    }

    async fn restart_with(&self, index: usize, version: u32) -> Verdict {
        let node = &self.nodes[index];
        node.stop();
        self.until(|| node.machine.is_dead(), "a node ends in order").await?;
        node.set_version(version);
        node.restart();
        self.until(|| node.host().is_some(), "a node starts").await
    }

    async fn swap(&self, group: GroupId, leaves: ReplicaPlace) -> Result<Members, String> {
        let members = self.members(group).await?;
        let enters = self.spare(&members).place(ReplicaId(members.last.0 + 1));
        let swapped = self.client.exchange(group, enters, leaves.replica, time::now() + PATIENCE).await;
        swapped.map_err(|error| format!("replica {} of group {group} cannot be exchanged: {error}; {}", leaves.replica, self.troubles()))
    }

    async fn change(&self, group: GroupId, change: Change) -> Result<Members, String> {
        let outcome = self.client.change(group, change, time::now() + PATIENCE).await;
        outcome.map_err(|error| format!("{change:?}: {error}"))?.map_err(|refusal| format!("{change:?}: {refusal}"))
    }

    async fn remove(&self, group: GroupId, place: ReplicaPlace, proof: &Members) -> Verdict {
        let removed = self.client.remove_replica(group, place, proof, time::now() + PATIENCE).await;
        removed.map_err(|error| format!("replica {} of group {group} has left, and cannot be removed: {error}", place.replica))
    }

    /// The replica goes with its files, and no late request brings it back, before or after a restart.
    async fn is_gone_for_good(&mut self, group: GroupId, place: ReplicaPlace, proof: &Members) -> Verdict {
        let (node, files) = (&self.nodes[index_of(&place)], ["-", "."].map(|end| format!("raft/g{group}-r{}{end}", place.replica)));
        let is_its = |name: &String| files.iter().any(|start| name.starts_with(start));
        let left = || node.drive.files().into_iter().map(|file| file.name).filter(is_its).collect::<Vec<_>>();
        let gone = self.until(|| self.status(group, &place).is_none() && left().is_empty(), "a replica that has left goes with its files");
        gone.await.map_err(|text| format!("{:?} are left: {text}", left()))?;
        self.remove(group, place, proof).await?;
        if self.random.random() {
            node.machine.cut_power(&mut self.random);
            self.start_alone(index_of(&place), &[], Harm::None).await?;
        }
        self.must_not_create(group, place).await?;
        let again = self.client.change(group, Change::AddLearner(place), time::now() + PATIENCE).await;
        demand(matches!(again, Ok(Err(_))), || format!("a replica that has left is added again: {again:?}"))
    }

    async fn must_not_create(&self, group: GroupId, place: ReplicaPlace) -> Verdict {
        let created = self.client.create_replica(group, place, time::now() + BRIEFLY).await;
        demand(created.is_err() && self.status(group, &place).is_none(), || format!("replica {} is created again", place.replica))
    }

    /// The node without a replica of this group.
    fn spare(&self, members: &Members) -> &Node {
        self.nodes.iter().find(|node| members.all().all(|place| place.node != node.id)).expect("there are more nodes than voters")
    }
}
