//! Makes a scenario's changes beside its faults, with the code of the operator's commands. Commands meet
//! [transient faults](super::transient), and are repeated.

use super::World;
use super::replaced::{answer, id_of};
use super::transient::TransientFaults;
use crate::cluster::Outsider;
use crate::plan::{DriveAddress, budget, zone_name};
use crate::protection::{follows_standard, further_classes};
use crate::violation::Violation;
use control::policy::durability::Domain;
use control::{Holds, MapEdit};
use jepsen_like::deadline::ProgressDeadline;
use jepsen_like::scenario::{ChangeKind, Hardware, Scenario};
use node_local::drives::addition::{self, AdditionRequest};
use node_operator::operator::{self, ClassRequest, Operator, Removal};
use protocol::{NodeId, Scheme};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{Machine, SimDrive, stream_for};
use runtime::time::{Instant, now, sleep, sleep_until, timeout};
use std::sync::Arc;
use std::time::Duration;

/// The time for one change, from its beginning or from the last fault, whichever is later. A removal gets more while its drain makes progress.
const ENDS_WITHIN: Duration = Duration::from_mins(5);
/// One run of a command, and the pause before the next.
const COMMAND_WAIT: Duration = Duration::from_secs(20);
/// A node that was stopped for a command then runs again for as long. It may be the root group's only voter, as after a restore.
const STOPPED_MAX: Duration = Duration::from_secs(45);
const PAUSE: Duration = Duration::from_secs(1);
const INVITATION_LASTS: Duration = Duration::from_hours(24);

struct Administrator {
    world: Arc<World>,
    scenario: Scenario,
    machine: Machine,
    random: ChaCha12Rng,
    /// Of the present change.
    deadline: ProgressDeadline,
    addresses_set: u16,
}

/// Returns when all changes are made, or with the first that fails.
pub(super) async fn make(world: Arc<World>, scenario: Scenario, seed: u64) -> Option<Violation> {
    let changes = Some(scenario.changes.clone()).filter(|changes| !changes.is_empty())?;
    let machine = Machine::start("administrator", Outsider::Administrator.address(), Vec::new(), std::future::pending::<()>);
    let (start, random) = (world.start, stream_for(seed, "changes", 0, 0));
    let deadline = ProgressDeadline::new(start);
    let mut administrator = Administrator { world: world.clone(), scenario, machine, random, deadline, addresses_set: 0 };
    for change in changes {
        sleep_until(start + change.at).await;
        let _turn = world.changing.acquire().await;
        runtime::probe::note_event("change", change.text.as_bytes());
        administrator.deadline = ProgressDeadline::new(now().max(world.faults_end) + ENDS_WITHIN);
        if let Err(why) = administrator.make(change.kind).await {
            let text = format!("`{}` does not end: {why}; status: {:?}", change.text, world.standing().problems);
            return Some(Violation::new("change-ends", text));
        }
        tracing::info!(change = change.text, "a change was made");
    }
    None
}

impl Administrator {
    async fn make(&mut self, kind: ChangeKind) -> Result<(), String> {
        match kind {
            ChangeKind::Join { machines, as_gateway } => self.join(machines, as_gateway).await,
            ChangeKind::AddDrive { node, drive } => {
                let place = DriveAddress { node, drive };
                let request = self.request_drive(place).await?;
                self.await_drive(place, &request).await
            }
            ChangeKind::Drain { hardware, cancel } => {
                if self.scenario.chores.rivals && !cancel {
                    self.race_drains(hardware).await?;
                }
                self.drain(hardware, cancel).await
            }
            ChangeKind::Remove(hardware) => self.remove(hardware).await,
            ChangeKind::SetZone { node, zone } => {
                self.edit(MapEdit::SetNode { node: self.world.node_id(node), address: None, zone: Some(zone_name(zone)), rack: None }).await
            }
            ChangeKind::SetAddress { node } => {
                self.addresses_set += 1;
                let address = Some(self.world.cluster.rpc_address(node, self.addresses_set));
                let edit = MapEdit::SetNode { node: self.world.node_id(node), address: address.clone(), zone: None, rack: None };
                loop {
                    self.world.kill(node);
                    let outcome = timeout(STOPPED_MAX, self.edit(edit.clone())).await;
                    self.world.bring_up(node);
                    match outcome {
                        Ok(outcome) => break outcome?,
                        Err(_) => sleep(STOPPED_MAX).await,
                    }
                    self.pause("the root group does not answer without this node".to_owned()).await?;
                }
                while self.world.cluster.node(node).and_then(|node| node.rpc_address()).map(|bound| bound.to_string()) != address {
                    if self.has_lost_all_drives(node) {
                        break;
                    }
                    self.pause("it does not listen at its new address".to_owned()).await?;
                }
                Ok(())
            }
            ChangeKind::SetClass { scheme, survives } => {
                let survives =
                    [Domain::Zone, Domain::Rack, Domain::Node, Domain::Drive].into_iter().find(|one| one.to_string() == survives);
                self.set_standard(scheme, survives).await
            }
            ChangeKind::PauseBalance(paused) => self.edit(MapEdit::PauseBalance(paused)).await,
        }
    }

    /// The further classes first give up their promises, which the drives that come in with this change might break.
    async fn set_standard(&mut self, scheme: Scheme, survives: Option<Domain>) -> Result<(), String> {
        let further = if follows_standard(&self.scenario) { further_classes(&self.scenario, scheme, survives) } else { Vec::new() };
        let lowered = further.iter().map(|class| ClassRequest { scheme: None, survives: Some(Some(Domain::Drive)), ..class.clone() });
        let best_effort = survives <= Some(Domain::Drive) || !further.is_empty();
        let standard =
            ClassRequest { scheme: Some(scheme), survives: Some(survives), weaken: true, best_effort, ..ClassRequest::default() };
        for request in [lowered.collect(), vec![standard], further].concat() {
            let set = |operator: Operator, request: ClassRequest, end| async move { operator.set_class(&request, false, end).await };
            self.command(request, set).await?;
        }
        Ok(())
    }

    async fn join(&mut self, machines: Hardware, as_gateway: bool) -> Result<(), String> {
        let (cluster, nodes) = (self.world.cluster.clone(), machines.nodes(&self.scenario.cluster));
        // With no use to spare, a repeated join that took a second id would fail.
        let uses = nodes.len() as u32;
        let invite = |operator: Operator, zone, end| async move { Ok(operator.invite(Some(zone), uses, INVITATION_LASTS, end).await?) };
        let token = self.command(cluster.zone_of(nodes.start), invite).await?;
        let mut requests = Vec::new();
        for node in nodes.clone() {
            for drive in 0..if as_gateway { 0 } else { self.scenario.roster.first_drives[node] } {
                let place = DriveAddress { node, drive };
                requests.push((place, self.request_drive(place).await?));
            }
            cluster.hand_invitation(node, token.clone(), self.scenario.cluster.rack_of(node));
        }
        while let Some(node) = nodes.clone().find(|node| cluster.node(*node).is_none()) {
            self.pause(format!("node {}: {}", node + 1, cluster.join_failure(node).unwrap_or("it does not start".into()))).await?;
        }
        for (place, request) in requests {
            self.await_drive(place, &request).await?;
        }
        Ok(())
    }

    async fn request_drive(&mut self, place: DriveAddress) -> Result<AdditionRequest, String> {
        let (uuid, asked_ms) = (self.random.random(), self.world.machine(place.node).wall_ms().0);
        let holds = if self.scenario.chores.witness && place.node + 1 == self.world.shape.nodes() { Holds::Metadata } else { Holds::Both };
        let request = AdditionRequest { uuid, asked_ms, media: String::new(), holds, best_effort: false };
        while let Err(error) = addition::request(&self.world.drive(place).mount_again(), &request) {
            self.pause(error.to_string()).await?;
        }
        self.world.cluster.list_folder(place);
        Ok(request)
    }

    async fn await_drive(&self, place: DriveAddress, request: &AdditionRequest) -> Result<(), String> {
        loop {
            let drive = self.world.drive(place);
            if self.world.cluster.node(place.node).is_some_and(|node| is_in_use(&node, drive)) {
                return Ok(());
            }
            let refusal = answer(drive).filter(|text| *text != request.encode());
            self.pause(format!("{place} is not in use: {}", refusal.as_deref().unwrap_or("its node gives no reason"))).await?;
        }
    }

    async fn drain(&mut self, hardware: Hardware, cancel: bool) -> Result<(), String> {
        // A drive that is replaced meanwhile has another id.
        let drain = |operator: Operator, world: Arc<World>, end| {
            let named = world.named(hardware);
            async move { operator.drain(&named, cancel, false, end).await }
        };
        self.command(self.world.clone(), drain).await.map(drop)
    }

    /// A rival drains a further drive at the same moment, and then cancels that. Together they must not break the promise.
    async fn race_drains(&mut self, hardware: Hardware) -> Result<(), String> {
        let (world, own) = (self.world.clone(), hardware.drives(&self.scenario.cluster));
        let others: Vec<DriveAddress> =
            world.shape.drives().into_iter().filter(|place| !own.contains(&(place.node, place.drive))).collect();
        // The fault budget counts on the voters that the scenario's own drain leaves.
        if others.len() < 2 || budget::voters(others.len() - 1) < budget::voters(others.len()) {
            return Ok(());
        }
        let DriveAddress { node, drive } = others[self.random.random_range(0..others.len())];
        let rival = Hardware::Drive { node, drive };
        let race = |operator: Operator, [one, other]: [operator::Hardware; 2], end| async move {
            let (first, second) = futures::join!(operator.drain(&one, false, false, end), operator.drain(&other, false, false, end));
            for outcome in [first, second].into_iter().filter(|outcome| !matches!(outcome, Err(operator::Error::Invalid(_)))) {
                outcome?;
            }
            Ok(operator.control().seeded_map(end).await?.check_promise())
        };
        if let Err(why) = self.command([world.named(hardware), world.named(rival)], race).await? {
            world.violated("rivals-take-turns", &format!("{hardware} and {rival} were drained at once, and {why}"));
        }
        world.count("races of drains");
        self.drain(rival, true).await
    }

    async fn remove(&mut self, hardware: Hardware) -> Result<(), String> {
        let world = self.world.clone();
        let remove = |operator: Operator, named, end| async move { operator.remove(&named, false, false, end).await };
        let mut named = world.named(hardware);
        let removed = loop {
            match self.command(named.clone(), remove).await? {
                // It has died, and its successor goes on with the drain.
                _ if world.is_attended && world.named(hardware) != named => named = world.named(hardware),
                Removal::Done(drives) => break drives,
                Removal::Pending(left) => {
                    self.deadline.note((left.slots + left.voters + left.files) as usize, now());
                    self.pause(format!("{left}; {:?}", left.blocked)).await?;
                }
            }
        };
        for (node, drive) in hardware.drives(&self.scenario.cluster) {
            let place = DriveAddress { node, drive };
            let Some(row) = removed.iter().find(|row| row.id == world.id(place)) else { continue };
            if !row.lost {
                world.judge.called_safe_to_wipe(row.id, world.drive(place));
            }
            world.cluster.wipe_drive(place, row.id);
            if world.drive(place).has_failed() && world.is_attended {
                world.drive(place).renew(world.cluster.drive_bytes());
            }
            world.standing().wiped.push(row.id);
        }
        for node in hardware.nodes(&self.scenario.cluster).filter(|_| !matches!(hardware, Hardware::Drive { .. })) {
            world.kill(node);
            world.cluster.wipe_files(node);
            world.bring_up(node);
        }
        Ok(())
    }

    async fn edit(&mut self, edit: MapEdit) -> Result<(), String> {
        self.command(edit, |operator, edit, end| async move { operator.change_map(&edit, false, end).await }).await.map(drop)
    }

    /// Runs a command with `argument`, each time on a new connection, until it succeeds.
    async fn command<A, T, F>(&mut self, argument: A, run: impl Fn(Operator, A, Instant) -> F) -> Result<T, String>
    where
        A: Clone,
        T: Send + 'static,
        F: Future<Output = Result<T, operator::Error>> + Send + 'static,
    {
        loop {
            let cluster = self.world.cluster.clone();
            let (operator, end) = self.machine.spawn(async move { (cluster.operator(), now() + COMMAND_WAIT) }).await;
            let faults = TransientFaults::of_the_operator(&self.world.cluster);
            let command = Box::pin(timeout(2 * COMMAND_WAIT, run(operator, argument.clone(), end)));
            match self.machine.spawn(async move { faults.attempt(command, None).await }).await {
                Some(Ok(Ok(outcome))) => return Ok(outcome),
                Some(Ok(Err(error))) => self.pause(error.to_string()).await?,
                Some(Err(_)) => return Err("the command ignores its deadline".to_owned()),
                None => {}
            }
        }
    }

    /// Waits before the next attempt, or fails with `why` if the time is over.
    async fn pause(&self, why: String) -> Result<(), String> {
        if self.deadline.has_passed(now()) {
            return Err(format!("{why}, and {}", self.deadline));
        }
        tracing::debug!(why, "a change waits");
        sleep(PAUSE).await;
        (0..self.world.shape.nodes()).for_each(|node| self.world.revive(node));
        Ok(())
    }

    /// Whether each drive that the node had has failed for good. It cannot start then, at any address.
    fn has_lost_all_drives(&self, node: usize) -> bool {
        let drives = self.world.machine(node).drives();
        drives.iter().any(SimDrive::has_failed) && drives.iter().all(|drive| drive.has_failed() || id_of(drive).is_none())
    }
}

/// Whether `node` has taken in all of `drive`: it serves its shards, has opened its Raft log, and reports it. Of a drive that has failed
/// since, only the first is asked.
fn is_in_use(node: &::node::Node, drive: &SimDrive) -> bool {
    let Some(status) = node.storage().status().into_iter().find(|status| Some(status.drive) == id_of(drive)) else { return false };
    let is_reported = || node.report().drives.iter().any(|report| report.drive == status.drive.0 && report.closed.is_none());
    drive.has_failed() || (status.closed.is_none() && node.host().has_log(status.drive) && is_reported())
}

impl World {
    fn node_id(&self, node: usize) -> NodeId {
        self.cluster.id(node).expect("a scenario changes only machines that have joined")
    }

    fn named(&self, hardware: Hardware) -> operator::Hardware {
        match hardware {
            Hardware::Zone(zone) => operator::Hardware::Zone(zone_name(zone)),
            Hardware::Node(node) => operator::Hardware::Node(self.node_id(node)),
            Hardware::Drive { node, drive } => operator::Hardware::Drive(self.id(DriveAddress { node, drive })),
        }
    }
}
