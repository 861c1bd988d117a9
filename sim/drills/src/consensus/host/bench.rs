//! [`Bench`]: the nodes of the drill, their groups, and the one writer that compares each reply with a model.

use super::node::{self, NODES, Node, Program};
use super::table::{Command, Model, Range};
use crate::{Verdict, demand, same};
use bytes::Bytes;
use consensus::client::Session;
use consensus::{Client, GroupSpec, ReplicaStatus, Settings};
use protocol::wire::encode;
use protocol::{CommandId, GroupId, WriterId};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::time::Duration;

/// The group that trials work on, and one that shares its nodes. The name of one begins with that of the other.
pub(super) const GROUP: GroupId = GroupId(1);
pub(super) const OTHER: GroupId = GroupId(11);
/// The longest wait for what must happen by itself.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);
/// A driver has done what it had to do by then.
pub(super) const MOMENT: Duration = Duration::from_millis(250);

pub(super) struct Bench {
    pub random: ChaCha12Rng,
    pub nodes: Vec<Node>,
    pub program: Program,
    pub client: Client,
    pub writers: BTreeMap<GroupId, Writer>,
    /// What the present trial did, for people.
    pub story: Vec<String>,
}

/// What was written to one group.
#[derive(Clone, Default)]
pub(super) struct Writer {
    pub model: Model,
    /// The last command, its number in the session, and its reply.
    pub command: Bytes,
    pub counter: u64,
    reply: Vec<u8>,
}

pub(super) fn session(writer: u64, counter: u64, lowest_unfinished: u64) -> Option<Session> {
    Some(Session { id: CommandId { writer: WriterId(writer), counter }, lowest_unfinished })
}

pub(super) fn patiently() -> Instant {
    time::now() + PATIENCE
}

/// Settings with a small log. Its entries are never written forward.
pub(super) fn small() -> Settings {
    Settings { segment_bytes: 16 << 10, segments_max: 1000, mark_interval: 8, snapshot_page_bytes: 600, ..Settings::default() }
}

fn client(groups: &[GroupSpec]) -> Client {
    Client::new(node::rpc(NODES, node::address), groups.to_vec())
}

impl Bench {
    pub(super) fn new(random: ChaCha12Rng) -> Bench {
        let program = Program { settings: small(), groups: Vec::new(), version: 1, drives: 1, tells_stalls: false };
        let nodes = (0..NODES).map(Node::new).collect();
        Bench { random, nodes, program, client: client(&[]), writers: BTreeMap::new(), story: Vec::new() }
    }

    /// Begins anew, with empty drives. No node runs.
    pub(super) fn clear(&mut self, settings: Settings, groups: Vec<GroupSpec>) {
        self.nodes.iter_mut().for_each(Node::wipe);
        self.writers = groups.iter().map(|spec| (spec.group, Writer::default())).collect();
        self.program = Program { settings, groups, version: 1, drives: 1, tells_stalls: false };
        self.renew_client();
    }

    /// Begins anew with [`GROUP`] on the first nodes, and starts them.
    pub(super) async fn found(&mut self, settings: Settings, voters: usize) -> Verdict {
        self.clear(settings, vec![node::spec(GROUP, voters)]);
        self.start(0..voters).await?;
        self.read(GROUP).await
    }

    /// The client forgets all but the first voters.
    pub(super) fn renew_client(&mut self) {
        self.client = client(&self.program.groups);
    }

    /// Starts or restarts nodes, which must open all their drives.
    pub(super) async fn start(&mut self, nodes: impl IntoIterator<Item = usize>) -> Verdict {
        for index in nodes {
            same("the drives that are left out", self.nodes[index].start(self.program.clone()).await, BTreeMap::new())?;
        }
        time::sleep(MOMENT).await;
        Ok(())
    }

    /// The model takes `command`, which is not sent yet.
    pub(super) fn expect(&mut self, group: GroupId, command: &Command, bytes_min: usize) {
        let writer = self.writers.entry(group).or_default();
        (writer.reply, writer.command, writer.counter) = (writer.model.apply(command), command.encode(bytes_min), writer.counter + 1);
    }

    /// Sends the last command, perhaps again. The reply must be that of its first time.
    pub(super) async fn send(&self, group: GroupId, deadline: Instant) -> Verdict {
        let Writer { command, counter, reply, .. } = &self.writers[&group];
        let got = self.client.propose(group, session(1, *counter, *counter), command.clone(), deadline).await;
        let got = got.map_err(|error| format!("command {counter}: {error}; {}", self.troubles()))?;
        same(&format!("the reply to command {counter} of group {group}"), got.as_ref(), reply.as_slice())
    }

    /// Writes a drawn command of `bytes_min` at least.
    pub(super) async fn write(&mut self, group: GroupId, bytes_min: usize) -> Verdict {
        let command = Command::draw(&mut self.random);
        self.expect(group, &command, bytes_min);
        self.send(group, patiently()).await
    }

    pub(super) async fn write_some(&mut self, group: GroupId, count: usize) -> Verdict {
        for _ in 0..count {
            let bytes_min = self.random.random_range(0..900);
            self.write(group, bytes_min).await?;
        }
        Ok(())
    }

    /// All rows, and a drawn range of them, are those of the model.
    pub(super) async fn read(&mut self, group: GroupId) -> Verdict {
        for range in [Range::all(), Range::draw(&mut self.random)] {
            let got = self.client.read(group, encode(&range).into(), patiently()).await;
            let got = got.map_err(|error| format!("a read: {error}; {}", self.troubles()))?;
            same(&format!("{range:?} of group {group}"), got.to_vec(), self.writers[&group].model.query(&range))?;
        }
        Ok(())
    }

    /// The node that leads `group`, once there is one.
    pub(super) async fn leader(&self, group: GroupId) -> Result<usize, String> {
        let find = || self.nodes.iter().position(|node| node.leads(group).is_some());
        self.until(PATIENCE, "a group has a leader", || find().is_some()).await?;
        Ok(find().expect("it was just found"))
    }

    /// Has the leader of [`GROUP`] hand over, and returns the next one.
    pub(super) async fn hand_over(&mut self) -> Result<usize, String> {
        let (old, deadline) = (self.leader(GROUP).await?, patiently());
        let term = self.nodes[old].leads(GROUP);
        while self.nodes[old].leads(GROUP) == term {
            demand(time::now() < deadline, || format!("a leader does not hand over: {}", self.troubles()))?;
            for (index, node) in self.nodes.iter().enumerate().filter(|(_, node)| node.host.is_some()) {
                let is_begun = node.host.as_ref().is_some_and(|host| host.transfer_leadership(GROUP));
                same("whether a node begins a handover", is_begun, index == old)?;
            }
            time::sleep(MOMENT).await;
        }
        self.read(GROUP).await?;
        self.leader(GROUP).await
    }

    /// The replicas of `group` on `nodes` come to say the same of themselves as their leader, and hold the same rows.
    pub(super) async fn agree(&mut self, group: GroupId, nodes: &[usize]) -> Verdict {
        self.read(group).await?;
        let told = |one: ReplicaStatus| (one.term, one.leader, one.applied, one.committed, one.state_hash, one.members, one.trouble);
        let leader = self.leader(group).await?;
        let is_even = || self.nodes[leader].status(group).is_ok_and(|one| one.persisted == Some((one.applied, one.term)));
        let is_same = |index: &usize| self.nodes[*index].status(group).map(told) == self.nodes[leader].status(group).map(told);
        self.until(PATIENCE, "the replicas agree", || is_even() && nodes.iter().all(is_same)).await?;
        let status = self.nodes[leader].status(group)?;
        let leads = (self.nodes[leader].leads(group), status.leader, status.committed);
        same("term, leader and commit index of a leader", leads, (Some(status.term), Some(status.replica), status.applied))?;
        let mut first = None;
        for node in nodes.iter().map(|index| &self.nodes[*index]) {
            let (digests, own) = (node.on_host(|host| async move { host.digests().await }).await, node.status(group)?);
            let digest = digests.into_iter().find(|one| (one.group, one.replica, one.drive) == (group, own.replica, own.drive));
            let digest = digest.ok_or_else(|| format!("no digest of {own:?}"))?;
            let rows = digest.digest?;
            let expected = (status.applied, *first.get_or_insert(rows), None);
            same("the digest of a replica", (digest.applied, rows, digest.session_contradiction), expected)?;
        }
        Ok(())
    }

    pub(super) async fn until(&self, wait: Duration, what: &str, holds: impl Fn() -> bool) -> Verdict {
        let deadline = time::now() + wait;
        while !holds() {
            demand(time::now() < deadline, || format!("not within {wait:?}: {what}; {}", self.troubles()))?;
            time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    pub(super) fn tell(&mut self, what: String) {
        tracing::info!("the host drill: {what}");
        self.story.push(what);
    }

    /// How all replicas are, for people.
    pub(super) fn troubles(&self) -> String {
        let statuses = self.nodes.iter().flat_map(|node| &node.host).flat_map(|host| host.status());
        let line = |one: ReplicaStatus| {
            let trouble = one.trouble.as_deref().unwrap_or("runs");
            format!("group {} replica {} at {} in term {}: {trouble}", one.group, one.replica, one.applied, one.term)
        };
        statuses.map(line).collect::<Vec<_>>().join(", ")
    }
}
