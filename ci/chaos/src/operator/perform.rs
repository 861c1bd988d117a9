//! [`Operator`]: carries out the steps of a sequence, and prints each with Keepstone's refusals.
//!
//! It runs as the main future of `block_on`. So it may block while the background client goes on.

use std::sync::Arc;
use std::time::Duration;

use jepsen_like::history::History;
use runtime::task::{self, Task};
use runtime::time;

use super::clients::{Clients, PAUSE};
use super::failure::{Failure, violation};
use super::identity::Identity;
use super::machines::Machines;
use super::sequence::{DRIVES, MEMBERS, Sequence, Step};
use crate::cluster::ProcessOutput;

/// How long started nodes get to serve or refuse. A node without a quorum does neither, and the sequence goes on.
const START_WAIT: Duration = Duration::from_secs(30);

/// The state of a run.
pub(super) struct Operator {
    machines: Machines,
    clients: Arc<Clients>,
    identity: Identity,
    background: Vec<Task<()>>,
}

impl Operator {
    /// Performs `sequence` up to its first failure. Also returns what the clients saw.
    pub(super) async fn perform_all(machines: Machines, sequence: &Sequence) -> (Result<(), Failure>, History) {
        let clients = Clients::new(machines.clients());
        let mut operator = Operator { machines, clients: clients.clone(), identity: Identity::default(), background: Vec::new() };
        let begun = time::now();
        for (step, number) in sequence.steps.iter().zip(1..) {
            operator.machines.note(&format!("{:4} s  step {number}: {}", time::since(begun).as_secs(), step.to_line()));
            if let Err(failure) = operator.perform(step).await {
                return (Err(failure), clients.history());
            }
        }
        (Ok(()), clients.history())
    }

    async fn perform(&mut self, step: &Step) -> Result<(), Failure> {
        match step {
            Step::Found => self.found().await?,
            Step::Edit { nodes, edit } => nodes.iter().try_for_each(|node| self.machines.edit(*node, edit))?,
            Step::Install { nodes, released } => nodes.iter().for_each(|node| self.machines.install(*node, *released)),
            Step::Stop(nodes) => nodes.iter().try_for_each(|node| self.machines.stop(*node))?,
            Step::Kill(nodes) => self.machines.kill(nodes)?,
            Step::Start(nodes) => self.start(nodes).await?,
            Step::Bootstrap(nodes) => nodes.iter().try_for_each(|node| self.bootstrap(*node).map(|_| ()))?,
            Step::Wipe { node, drives } => self.machines.wipe(*node, drives)?,
            Step::GroupReplace { node, drive } => {
                let id = (node << 16) + drive - 1;
                output(*node, &format!("metadata-group replace --drive {id}"), self.machines.replace_voters(*node, id)?)?;
            }
            Step::DriveReplace { node, drives } => self.replace_drives(*node, drives)?,
            Step::Renew(node) => self.renew(*node).await?,
            Step::RotateIdentity(node) => self.rotate_identity(*node)?,
            Step::NewBucket => self.clients.create_bucket(self.machines.running().pop().unwrap_or(MEMBERS[0])).await?,
            Step::Write => self.clients.write(&self.machines.running()).await,
            Step::Wait(seconds) => time::sleep(Duration::from_secs(u64::from(*seconds))).await,
            Step::Check => self.check().await?,
        }
        Ok(())
    }

    async fn found(&mut self) -> Result<(), Failure> {
        for node in MEMBERS {
            self.must_run(node, &["bootstrap"])?;
        }
        self.start(&MEMBERS).await?;
        self.clients.create_bucket(MEMBERS[0]).await?;
        self.clients.write(&MEMBERS).await;
        self.background.push(task::spawn(self.clients.clone().keep_busy()));
        self.check().await
    }

    async fn start(&mut self, nodes: &[usize]) -> Result<(), Failure> {
        nodes.iter().try_for_each(|node| self.machines.start(*node))?;
        let deadline = time::now() + START_WAIT;
        for &node in nodes {
            let gateway = self.clients.gateway(node).with_timeout(Duration::from_secs(2));
            while self.machines.refusal(node).is_none() && time::now() < deadline && gateway.list_buckets().await.is_err() {
                time::sleep(PAUSE).await;
            }
            if let Some(message) = self.machines.refusal(node) {
                self.note_refusal(node, &message);
            }
        }
        Ok(())
    }

    /// False if Keepstone refuses.
    fn bootstrap(&mut self, node: usize) -> Result<bool, Failure> {
        let printed = self.machines.keepstone(node, &["bootstrap"])?;
        if printed.errors.contains("panicked at") {
            return violation("no-panic", format!("`keepstone bootstrap` on node {node}: {}", printed.errors));
        }
        if !printed.succeeded {
            self.note_refusal(node, printed.errors.lines().next_back().unwrap_or_default());
        }
        Ok(printed.succeeded)
    }

    async fn renew(&mut self, node: usize) -> Result<(), Failure> {
        self.machines.kill(&[node])?;
        self.machines.wipe(node, &DRIVES)?;
        if self.bootstrap(node)? {
            self.start(&[node]).await?;
            if self.machines.refusal(node).is_none() {
                return Ok(());
            }
            self.machines.wipe(node, &DRIVES)?;
        }
        self.replace_drives(node, &DRIVES)
    }

    fn replace_drives(&mut self, node: usize, drives: &[usize]) -> Result<(), Failure> {
        self.machines.replace_drives(node, drives)?.into_iter().try_for_each(|printed| output(node, "drive replace", printed).map(drop))
    }

    fn rotate_identity(&mut self, node: usize) -> Result<(), Failure> {
        if self.identity.access_key().is_none() {
            let printed = self.must_run(node, &["access-key", "create"])?;
            self.identity.issue(&printed)?;
        }
        let printed = self.must_run(node, &["access-key", "rotate", &self.identity.access_key().expect("created above")])?;
        self.identity.issue(&printed)
    }

    async fn check(&self) -> Result<(), Failure> {
        if let Some((node, message)) = MEMBERS.into_iter().find_map(|node| Some((node, self.machines.refusal(node)?))) {
            return violation("member-runs", format!("node {node} has ended: {message}"));
        }
        let running = self.machines.running();
        if running.is_empty() {
            return Err(Failure::Instrument("all nodes are stopped: start some before a check".into()));
        }
        self.clients.check(&running).await?;
        for node in running {
            self.identity.check(node, self.clients.gateway(node)).await?;
        }
        self.machines.first_panic().map_or(Ok(()), |line| violation("no-panic", line))
    }

    fn must_run(&mut self, node: usize, words: &[&str]) -> Result<String, Failure> {
        output(node, &words.join(" "), self.machines.keepstone(node, words)?)
    }

    fn note_refusal(&self, node: usize, message: &str) {
        self.machines.note(&format!("          node {node} refuses: {message}"));
    }
}

/// The output of a command that must succeed. It may hold a secret key, so it is never printed.
fn output(node: usize, command: &str, printed: ProcessOutput) -> Result<String, Failure> {
    if printed.succeeded {
        Ok(printed.output)
    } else {
        violation("command-succeeds", format!("`keepstone {command}` on node {node}: {}", printed.errors))
    }
}
