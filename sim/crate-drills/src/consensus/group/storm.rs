//! The trial of everything at once. Faults overlap on all nodes, with no regard for a quorum, while the members of both groups change.
//! None of the faults destroys data, so all must be well again when they end.

use super::node::GROUPS;
use super::{GroupDrill, Harm, PATIENCE, Traffic};
use crate::flaky::flaky;
use consensus::client::Error;
use consensus::{Change, Client, Members, ReplicaPlace};
use futures::future::join_all;
use protocol::ReplicaId;
use rand::RngExt;
use rand::seq::IndexedRandom;
use runtime::side::{self, Interception};
use runtime::{entropy, task, time};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// One try at a change of members.
const TRY: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    Killed,
    PowerCut,
    Stopped,
    Paused,
    CutOff,
    /// It sends, and hears nothing.
    Deaf,
    CallsFail,
    DriveSlow,
    DriveStuck,
    DriveFull,
    HandsOver,
}

const FAULTS: [Fault; 11] = [
    Fault::Killed,
    Fault::PowerCut,
    Fault::Stopped,
    Fault::Paused,
    Fault::CutOff,
    Fault::Deaf,
    Fault::CallsFail,
    Fault::DriveSlow,
    Fault::DriveStuck,
    Fault::DriveFull,
    Fault::HandsOver,
];

/// The nodes that make no reliable calls.
type Failing = BTreeMap<usize, Interception>;

impl GroupDrill {
    pub(super) async fn storm(&mut self) -> Result<Harm, String> {
        // Few kinds at a time meet each other more often.
        let count = self.random.random_range(2..=5);
        let kinds: Vec<Fault> = FAULTS.sample(&mut self.random, count).copied().collect();
        self.tell(format!("with {kinds:?}"));
        let (is_over, mut changing) = (Arc::new(AtomicBool::new(false)), Vec::new());
        for group in GROUPS {
            let places = self.nodes.iter().map(|node| node.place(ReplicaId(0))).collect();
            changing.push(task::spawn(keep_changing(self.client.clone(), self.members(group).await?, places, is_over.clone())));
        }
        let (mut present, mut failing) = (Vec::new(), Failing::new());
        for _ in 0..self.random.random_range(8..24) {
            let traffic = if self.random.random() { Traffic::Heavy } else { Traffic::Light };
            self.set_traffic(traffic);
            // Two faults are present on average.
            if self.random.random_range(0..4) < present.len() {
                let (fault, index) = present.swap_remove(self.random.random_range(0..present.len()));
                self.end_fault(fault, index, &mut failing);
            } else {
                let struck = (*kinds.choose(&mut self.random).expect("there are some"), self.random.random_range(0..self.nodes.len()));
                self.begin_fault(struck.0, struck.1, &mut failing);
                present.push(struck);
            }
            self.pause(0..1_500).await;
        }
        for (fault, index) in present {
            self.end_fault(fault, index, &mut failing);
        }
        self.set_traffic(Traffic::Light);
        is_over.store(true, Ordering::Relaxed);
        // A learner whose transfer the storm broke may first have to wait out its timeout.
        let ended = time::timeout(2 * PATIENCE, join_all(changing)).await;
        let ended = ended.map_err(|_| format!("a change of members does not end: {}", self.troubles()))?;
        for members in ended {
            let members = members?;
            let is_known =
                |voter| self.status(members.group, voter).and_then(|one| one.members).is_some_and(|known| known.voters == members.voters);
            self.until(|| members.voters.iter().all(is_known), "the voters learn their last change").await?;
        }
        Ok(Harm::Healable)
    }

    fn begin_fault(&mut self, fault: Fault, index: usize, failing: &mut Failing) {
        let node = &self.nodes[index];
        tracing::info!("the group drill: {fault:?} begins at node {}", node.id);
        match fault {
            Fault::Killed => node.machine.kill(),
            Fault::PowerCut => node.machine.cut_power(&mut self.random),
            Fault::Stopped => node.stop(),
            Fault::Paused => node.machine.pause(),
            Fault::CutOff => self.cut_off(index, side::partition),
            Fault::Deaf => self.cut_off(index, |one, others| others.iter().for_each(|other| side::block(other, &one[0]))),
            Fault::CallsFail => _ = failing.entry(index).or_insert_with(|| flaky(&node.machine, &mut self.random)),
            Fault::DriveSlow => node.drive.set_slow(self.random.random_range(10..300)),
            Fault::DriveStuck => node.drive.set_stuck(true),
            Fault::DriveFull => node.drive.set_free(Some(self.random.random_range(0..100 << 10))),
            Fault::HandsOver => node.host().iter().for_each(|host| GROUPS.iter().for_each(|group| _ = host.transfer_leadership(*group))),
        }
    }

    fn end_fault(&self, fault: Fault, index: usize, failing: &mut Failing) {
        let node = &self.nodes[index];
        tracing::info!("the group drill: {fault:?} ends at node {}", node.id);
        match fault {
            // A node that has not stopped by now is killed in the midst of it.
            Fault::Killed | Fault::PowerCut | Fault::Stopped => {
                node.machine.kill();
                node.restart();
            }
            Fault::Paused => node.machine.resume(),
            Fault::CutOff | Fault::Deaf => self.cut_off(index, side::heal),
            Fault::CallsFail => drop(failing.remove(&index)),
            Fault::DriveSlow => node.drive.set_slow(1),
            Fault::DriveStuck => node.drive.set_stuck(false),
            Fault::DriveFull => node.drive.set_free(None),
            Fault::HandsOver => {}
        }
    }
}

/// Exchanges voters, or adds and removes a learner that is never created, until it `is_over`. `places` has one for each node. Returns the last members.
async fn keep_changing(
    client: Client,
    mut members: Members,
    places: Vec<ReplicaPlace>,
    is_over: Arc<AtomicBool>,
) -> Result<Members, String> {
    let group = members.group;
    while !is_over.load(Ordering::Relaxed) {
        let spare =
            places.iter().find(|spare| members.all().all(|place| place.node != spare.node)).expect("there are more nodes than voters");
        let enters = ReplicaPlace { replica: ReplicaId(members.last.0 + 1), ..*spare };
        if entropy::u64().is_multiple_of(2) {
            let leaves = members.voters[(entropy::u64() % members.voters.len() as u64) as usize];
            members = until_done(|deadline| client.exchange(group, enters, leaves.replica, deadline)).await;
            until_done(|deadline| client.remove_replica(group, leaves, &members, deadline)).await;
        } else {
            for change in [Change::AddLearner(enters), Change::RemoveLearner(enters.replica)] {
                let outcome = until_done(|deadline| client.change(group, change, deadline)).await;
                members = outcome.map_err(|refusal| format!("{change:?} in group {group}: {refusal}"))?;
            }
        }
        time::sleep(Duration::from_millis(entropy::u64() % 2_000)).await;
    }
    Ok(members)
}

async fn until_done<T, F: Future<Output = Result<T, Error>>>(attempt: impl Fn(time::Instant) -> F) -> T {
    loop {
        match attempt(time::now() + TRY).await {
            Ok(done) => return done,
            Err(error) => tracing::info!("the group drill: a change of members is tried again: {error}"),
        }
        time::sleep(TRY / 10).await;
    }
}
