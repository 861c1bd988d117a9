//! Trials that end a node or its drive in the middle of its work.

use super::list::Load;
use super::node::Node;
use super::{GroupDrill, Harm, PATIENCE, Traffic};
use crate::demand;
use futures::future::{join, join_all};
use protocol::GroupId;
use rand::RngExt;
use rand::seq::IndexedRandom;
use runtime::side;
use runtime::time;
use std::time::Duration;

/// The waypoints of a replica that catches up from a snapshot.
const STEPS: [&str; 6] = [
    "consensus-snapshot-page",
    "consensus-snapshot-before-seal",
    "consensus-snapshot-before-manifest",
    "consensus-manifest-renamed",
    "consensus-manifest-renamed",
    "consensus-snapshot-before-log-reset",
];
/// A replica that needs a snapshot has got it by then.
const CAUGHT_UP: Duration = Duration::from_secs(4);
/// Less than an election timeout.
const HANDED_OVER: Duration = Duration::from_millis(900);

impl GroupDrill {
    /// Power fails at a drawn operation of the drive, several times. In between the node falls behind, so that it needs snapshots.
    pub(super) async fn power_fails(&mut self, victim: usize) -> Result<Harm, String> {
        if self.random.random() {
            self.set_traffic(Traffic::Heavy);
        }
        for _ in 0..self.random.random_range(1..5) {
            let before = self.promises(victim).await;
            let node = &self.nodes[victim];
            if self.random.random_bool(0.2) {
                node.stop();
                self.until(|| node.machine.is_dead(), "a node ends in order").await?;
            } else {
                node.drive.cut_power_after(self.random.random_range(0..80), &mut self.random);
                time::timeout(PATIENCE, node.drive.power_lost()).await.map_err(|_| "a voter's drive is idle".to_owned())?;
            }
            node.machine.cut_power(&mut self.random);
            self.pause(0..1_500).await;
            self.start_alone(victim, &before, Harm::None).await?;
        }
        Ok(Harm::None)
    }

    /// A voter misses much, and is killed at one step of catching up. Its next life finds unsynced changes, and may lose power early.
    pub(super) async fn dies_at_step(&mut self, victim: usize) -> Result<Harm, String> {
        let before = self.promises(victim).await;
        self.miss_much(victim).await;
        let step = *STEPS.choose(&mut self.random).expect("there are some");
        let mut armed = side::arm_waypoint(step, 1);
        self.nodes[victim].restart();
        let reached = time::timeout(CAUGHT_UP, armed.reached()).await;
        self.tell(format!("it is killed at {}", if reached.is_ok() { step } else { "rest" }));
        let node = &self.nodes[victim];
        node.machine.kill();
        drop((reached, armed));
        if self.random.random() {
            node.drive.cut_power_after(self.random.random_range(0..150), &mut self.random);
            node.restart();
            time::timeout(PATIENCE, node.drive.power_lost()).await.map_err(|_| "a voter's drive is idle".to_owned())?;
            node.machine.cut_power(&mut self.random);
        }
        self.start_alone(victim, &before, Harm::None).await?;
        Ok(Harm::None)
    }

    /// The leader of a group ends in order, several times. Each time another leads before an election could have begun.
    pub(super) async fn leader_stops(&mut self, group: GroupId) -> Result<Harm, String> {
        for _ in 0..4 {
            self.pause(500..1_500).await;
            let leads = |node: &Node| node.host().is_some_and(|host| host.leads(group).is_some());
            let Some(leader) = self.nodes.iter().position(leads) else { break };
            let (before, begun) = (self.promises(leader).await, time::now());
            self.nodes[leader].stop();
            let others = || self.nodes.iter().filter(|node| node.id != self.nodes[leader].id);
            self.until(|| others().any(leads), "a group gets a new leader").await?;
            demand(time::since(begun) < HANDED_OVER, || format!("a handover at a stop took {:?}", time::since(begun)))?;
            self.until(|| self.nodes[leader].machine.is_dead(), "a node ends in order").await?;
            self.start_alone(leader, &before, Harm::None).await?;
            self.settle(None).await?;
        }
        Ok(Harm::None)
    }

    /// A leader that is cut off logs many commands, and its successor replaces them by a few. They stay replaced at its next start.
    pub(super) async fn tail_is_replaced(&mut self, group: GroupId, victim: usize) -> Result<Harm, String> {
        let ledger = self.ledger(group);
        self.set_traffic(Traffic::None);
        self.cut_off(victim, side::partition);
        join_all((0..20).map(|_| ledger.append(None, Load::Logged(0), Duration::from_secs(1)))).await;
        self.pause(1_500..3_000).await;
        self.cut_off(victim, side::heal);
        self.settle(None).await?;
        let before = self.promises(victim).await;
        self.nodes[victim].machine.kill();
        self.start_alone(victim, &before, Harm::None).await?;
        Ok(Harm::None)
    }

    /// The drive of a running node is pulled while commands without a session are under way. None that was taken may be called refused.
    pub(super) async fn drive_goes(&mut self, group: GroupId, victim: usize) -> Result<Harm, String> {
        let (before, ledger) = (self.promises(victim).await, self.ledger(group));
        let (drive, after) = (self.nodes[victim].drive.clone(), Duration::from_millis(self.random.random_range(5..40)));
        let append = async |nth| {
            time::sleep(Duration::from_millis(nth)).await;
            ledger.append(None, Load::Logged(0), Duration::from_secs(3)).await
        };
        let pull = async {
            time::sleep(after).await;
            drive.set_gone(Some("pulled"));
        };
        join(join_all((0..40).map(append)), pull).await;
        self.nodes[victim].machine.kill();
        drive.set_gone(None);
        self.start_alone(victim, &before, Harm::None).await?;
        Ok(Harm::None)
    }
}
