//! What happens to the running cluster, and what each event costs its root leader.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use consensus::StateMachine;
use control::{Client, Holds, MapEdit, Newcomer, Root};
use futures::future::try_join_all;
use node_local::discovery::{Contacts, connect_rpc};
use node_local::notes::map_note::MapNote;
use node_local::secrets::Secrets;
use node_operator::operator::Operator;
use protocol::{DriveId, NodeId, ROOT, SlotIndex, VolumeId, VolumeState, wire};
use runtime::rpc::{Class, Method};
use runtime::task::spawn;
use runtime::time::{now, sleep, timeout, wall_ms};

use super::made_up_node::{MadeUpNode, NodeLoops, REPORTS};
use super::rows::RootRows;
use super::shape::{ClusterShape, DRIVE_BYTES, VOTERS, uuid};
use super::voter::{LOAD, VoterProcess};
use super::{Figures, Outcome, PHASE_MAX, POLL, require, soon, until};
use crate::servers::{cpu_of, resident_peak_of};

/// The time that `keepstone status` gives to finding the cluster.
const FIND_WAIT: Duration = Duration::from_secs(2);
/// A writer finds a volume full at one in so many of its requests. That is 800 MB/s for each node.
const FULL_EVERY: u64 = 1000;

pub(super) struct RunningCluster {
    shape: ClusterShape,
    nodes: Vec<MadeUpNode>,
    voters: Vec<VoterProcess>,
    contacts: Contacts,
    groups: consensus::Client,
    control: Client,
}

/// Measures the voters' processes.
pub(super) struct LeaderMeter {
    processes: Vec<u32>,
    groups: consensus::Client,
    control: Client,
}

impl RunningCluster {
    pub(super) async fn start(shape: &ClusterShape, mut rows: RootRows, folder: &Path) -> Outcome<RunningCluster> {
        let mut voters = (1..=VOTERS).map(|number| VoterProcess::spawn(shape, number, folder)).collect::<Outcome<Vec<_>>>()?;
        let (founding, secrets) = (shape.founding(), Secrets::undivided(shape.secret()));
        let rpc = connect_rpc(&founding.map, &secrets);
        let groups = shape.groups(&rpc);
        until(async || require(groups.members(ROOT, soon()).await?.members.machine == Root.version(), "not all voters run")).await?;
        timeout(PHASE_MAX, load(&groups, &rows)).await.map_err(|_| format!("the voters did not store the rows in {PHASE_MAX:?}"))??;
        let connecting = timeout(PHASE_MAX, connect(shape, &mut rows));
        let mut nodes = connecting.await.map_err(|_| format!("the nodes did not connect in {PHASE_MAX:?}"))??;
        let contacts =
            Contacts { note: Some(MapNote { founding: shape.founding(), map: rows.map.clone() }), ..Contacts::of(&founding, secrets) };
        drop(rows);
        voters.iter_mut().try_for_each(VoterProcess::start_service)?;
        nodes.iter_mut().for_each(MadeUpNode::start);
        Ok(RunningCluster { shape: shape.clone(), nodes, voters, contacts, control: Client::new(rpc, groups.clone()), groups })
    }

    pub(super) fn meter(&self) -> LeaderMeter {
        let processes = self.voters.iter().map(VoterProcess::id).collect();
        LeaderMeter { processes, groups: self.groups.clone(), control: self.control.clone() }
    }

    /// Until the leader has read all layouts and inventories.
    pub(super) async fn first_census(&self) -> Outcome<Figures> {
        until(async || {
            sleep(10 * POLL).await;
            let head = &self.control.seeded_map(soon()).await?.head;
            require(head.walked == head.reshaped, "the leader has not checked all volumes")?;
            require(self.control.movement(soon()).await?.counted, "the leader has not counted the slots")?;
            require(self.nodes.iter().all(|node| node.inner.state().map_version > 0), "not all nodes watch the leader")
        })
        .await?;
        Ok(Vec::new())
    }

    /// The calls of `keepstone status`, on new connections.
    pub(super) async fn status(&self, is_well: bool) -> Outcome<Figures> {
        let begun = Instant::now();
        let operator = Operator::find_at(self.contacts.clone(), now() + FIND_WAIT).await;
        let mut overview = operator.brief_overview(&[], soon()).await;
        operator.count_objects(&mut overview, soon()).await;
        let (text, took) = (overview.to_string(), begun.elapsed());
        let json: serde_json::Value = serde_json::from_str(&overview.json())?;
        let away = json["nodes_away"].as_array().map(Vec::len);
        let is_right = overview.is_well() == is_well && json["metadata_answers"] == true && away == Some(usize::from(!is_well));
        if !is_right {
            eprintln!("{text:.2000}");
        }
        Ok(vec![(if is_right { "s for status" } else { "s for a WRONG status" }, took.as_secs_f64())])
    }

    /// Every node asks for volumes once a second.
    pub(super) async fn write(&self, time: Duration) -> Outcome<Figures> {
        let mut waits = try_join_all(self.nodes.iter().map(|node| spawn(write(node.inner.clone(), time)))).await?.concat();
        waits.sort_unstable();
        Ok(vec![("requests", waits.len() as f64), ("ms for 99 % of them", waits[waits.len() * 99 / 100].as_secs_f64() * 1000.0)])
    }

    pub(super) async fn fail_drive(&self) -> Outcome<Figures> {
        let drives = [self.shape.node(*self.shape.made_up().start()).drives[0].id];
        let slots = self.slots_on(&drives).await?;
        self.nodes[0].inner.state().dead_drive = Some(drives[0]);
        self.repair(&drives, &slots, Instant::now()).await
    }

    /// `status` runs while the leader waits for the node's heartbeats.
    pub(super) async fn fail_node(&mut self) -> Outcome<Figures> {
        let drives: Vec<_> = self.shape.node(*self.shape.made_up().end()).drives.iter().map(|drive| drive.id).collect();
        let slots = self.slots_on(&drives).await?;
        self.nodes.pop();
        let failed = Instant::now();
        self.nodes.iter().for_each(|node| node.inner.state().works.clear());
        Ok([self.status(false).await?, self.repair(&drives, &slots, failed).await?].concat())
    }

    async fn repair(&self, drives: &[DriveId], slots: &BTreeSet<(VolumeId, SlotIndex)>, failed: Instant) -> Outcome<Figures> {
        let of_node = |node: &MadeUpNode| -> Vec<Duration> {
            node.inner.state().works.iter().filter(|(slot, _)| slots.contains(slot)).map(|(_, at)| *at - failed).collect()
        };
        let handed = until(async || {
            let handed: Vec<_> = self.nodes.iter().map(of_node).filter(|times| !times.is_empty()).collect();
            let count = handed.iter().map(Vec::len).sum::<usize>();
            require(count >= slots.len(), format!("{count} of {} slots were handed out", slots.len()))?;
            require(self.slots_on(drives).await?.is_empty(), "layouts still name a dead drive").map(|()| handed)
        });
        let handed = handed.await?;
        let times = || handed.iter().flatten().map(Duration::as_secs_f64);
        Ok(vec![
            ("slots", slots.len() as f64),
            ("s to the first work", times().fold(f64::MAX, f64::min)),
            ("s to the last", times().fold(0.0, f64::max)),
            ("target nodes", handed.len() as f64),
            ("slots for the busiest", handed.iter().map(Vec::len).max().unwrap_or(0) as f64),
        ])
    }

    /// A drive's slots fit one page.
    async fn slots_on(&self, drives: &[DriveId]) -> Outcome<BTreeSet<(VolumeId, SlotIndex)>> {
        let mut slots = BTreeSet::new();
        for drive in drives {
            for volume in self.control.volumes_on(*drive, VolumeId(0), soon()).await? {
                slots.extend(volume.slots.iter().position(|slot| slot.drive == *drive).map(|at| (volume.id, SlotIndex(at as u8))));
            }
        }
        Ok(slots)
    }

    /// A follower loses its drive, and its successor fetches a snapshot.
    pub(super) async fn replace_voter(&self) -> Outcome<Figures> {
        let view = self.groups.members(ROOT, soon()).await?;
        let lost = view.members.voters.iter().rfind(|voter| Some(voter.replica) != view.leader).ok_or("there is no follower")?;
        self.control.lose_drive(lost.drive, soon()).await?;
        let mut begun = Instant::now();
        until(async || {
            let root = self.control.groups(soon()).await?.swap_remove(0);
            if root.voters.contains(lost) && root.replacing.is_none() {
                begun = Instant::now();
            }
            require(!root.voters.contains(lost), "the voter is not replaced")
        })
        .await?;
        Ok(vec![("s until a new replica votes", begun.elapsed().as_secs_f64())])
    }

    /// A node joins and adds its drives, until all nodes know of them.
    pub(super) async fn join(&self) -> Outcome<Figures> {
        self.until_known(self.control.live_map_now(soon()).await?.head.version).await?;
        let (new, before, begun) = (self.shape.newcomer(), self.map_bytes(), Instant::now());
        let newcomer = Newcomer { nonce: 1, zone: new.zone.clone(), rack: String::new(), address: new.address.to_string() };
        let (node, mut map) = until(async || Ok(self.control.join_node(None, newcomer.clone(), wall_ms(), soon()).await?)).await?;
        for drive in &new.drives {
            let (uuid, label, media) = (uuid(drive.id), drive.label.clone(), String::new());
            let edit = MapEdit::AddDrive { node, uuid, label, bytes: DRIVE_BYTES, media, holds: Holds::Shards, best_effort: false };
            map = until(async || Ok(self.control.edit_map(None, edit.clone(), soon()).await?)).await?;
        }
        self.until_known(map.head.version).await?;
        Ok(vec![
            ("s until all know", begun.elapsed().as_secs_f64()),
            ("MB to the other nodes together", (self.map_bytes() - before) as f64 / 1e6),
        ])
    }

    async fn until_known(&self, version: u64) -> Outcome<()> {
        until(async || require(self.nodes.iter().all(|node| node.inner.state().map_version >= version), "some nodes have an old map")).await
    }

    fn map_bytes(&self) -> usize {
        self.nodes.iter().map(|node| node.inner.state().map_bytes).sum()
    }
}

impl LeaderMeter {
    /// Runs `phase`, and adds its cost to its figures. The slowest answer to a trivial request bounds how long the leader held its lock.
    pub(super) async fn beside(&self, phase: impl Future<Output = Outcome<Figures>>) -> Outcome<Figures> {
        let (leader, begun, before) = (self.leader().await?, Instant::now(), self.cpu_s());
        let (slowest, probed) = runtime::sync::watch::channel(Duration::ZERO);
        let control = self.control.clone();
        let _probe = spawn(async move {
            loop {
                let asked = Instant::now();
                let _ = control.silence(NodeId(1), soon()).await;
                slowest.send_modify(|slowest| *slowest = asked.elapsed().max(*slowest));
                sleep(POLL).await;
            }
        });
        let mut figures = phase.await?;
        let seconds = begun.elapsed().as_secs_f64();
        let mut cores: Vec<f64> = self.cpu_s().iter().zip(before).map(|(after, before)| (after - before) / seconds).collect();
        figures.extend([
            ("s in all", seconds),
            ("cores of the leader", cores.remove(leader)),
            ("of the busiest follower", cores.into_iter().fold(0.0, f64::max)),
            ("MiB at the leader's peak", (resident_peak_of(&[self.processes[leader]]) >> 20) as f64),
            ("ms for its slowest answer", probed.borrow().as_secs_f64() * 1000.0),
        ]);
        figures.extend((self.leader().await? != leader).then_some(("CHANGE OF LEADER", 1.0)));
        Ok(figures)
    }

    /// Its index among the processes.
    async fn leader(&self) -> Outcome<usize> {
        until(async || {
            let view = self.groups.members(ROOT, soon()).await?;
            Ok(view.leader.and_then(|leader| view.members.place(leader)).ok_or("the root group has no leader")?.node.0 as usize - 1)
        })
        .await
    }

    fn cpu_s(&self) -> Vec<f64> {
        self.processes.iter().map(|id| cpu_of(&[*id]).as_secs_f64()).collect()
    }
}

pub(super) async fn idle(time: Duration) -> Outcome<Figures> {
    sleep(time).await;
    Ok(Vec::new())
}

async fn load(groups: &consensus::Client, rows: &RootRows) -> Outcome<()> {
    let mut page = rows.page(&[]);
    while let Some((last, _)) = page.last() {
        let command = [LOAD, &wire::encode(&page)].concat();
        until(async || Ok(groups.propose(ROOT, None, command.clone().into(), soon()).await?)).await?;
        page = rows.page(last);
    }
    Ok(())
}

/// Nodes that have dialled all voters. On one machine, their handshakes would take so long that the leader gave them up.
async fn connect(shape: &ClusterShape, rows: &mut RootRows) -> Outcome<Vec<MadeUpNode>> {
    let mut nodes = Vec::new();
    for node in shape.made_up().map(|number| shape.node(number)) {
        let (rpc, report) = (shape.rpc(&node), Method(u16::from_be_bytes([REPORTS, 1])));
        let dial = |voter| rpc.call(NodeId(voter), Class::Control, report, 0, Default::default(), Vec::new(), soon());
        until(async || Ok(try_join_all((1..=VOTERS).map(dial)).await?)).await?;
        let slots = node.drives.iter().map(|drive| (drive.id, rows.slots.remove(&drive.id).unwrap_or_default())).collect();
        nodes.push(MadeUpNode::listen(rpc.clone(), shape.groups(&rpc), Weak::new(), slots).await?);
    }
    Ok(nodes)
}

/// How long each request for a volume took.
async fn write(node: Arc<NodeLoops>, time: Duration) -> Outcome<Vec<Duration>> {
    let (begun, mut waits) = (Instant::now(), Vec::new());
    sleep(Duration::from_millis(runtime::entropy::u64() % 1000)).await;
    while waits.is_empty() || begun.elapsed() < time {
        let asked = Instant::now();
        let volume = node.control.volume_for_writing(&[], soon()).await?;
        waits.push(asked.elapsed());
        if volume.state == VolumeState::Building {
            // Another writer may have built and filled it.
            let _ = node.control.volume_built(volume.id, soon()).await;
        } else if runtime::entropy::u64().is_multiple_of(FULL_EVERY) {
            node.control.report_slot(volume.id, SlotIndex(0), control::messages::leader::FULL);
        }
        sleep(Duration::from_secs(1)).await;
    }
    Ok(waits)
}
