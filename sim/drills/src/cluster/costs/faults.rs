//! What one fault costs: the first waits of a client, the requests once the fault is known, the repair, and the rest afterwards.

use super::meter::{Background, Budget, MARGIN, Meter, Unit::*, waited};
use super::requests::SETTLED;
use super::{BUCKET, REBUILD_AFTER, Store};
use crate::cluster::served;
use crate::{Verdict, same};
use jepsen_like::s3::{Client, Content};
use rand::seq::IndexedRandom;
use runtime::side::{self, Machine, SimDrive};
use runtime::time;
use std::time::Duration;

const OBJECTS: u64 = 8;
const OBJECT_BYTES: u64 = 40_000;
/// Every node knows of the fault by then, and nothing is rebuilt yet.
const NOTICED: Duration = Duration::from_secs(20);
const WORK_EVERY: Duration = Duration::from_millis(500);

/// Voters on a failed drive have been replaced by then.
const VOTERS_REPLACED: Duration = Duration::from_secs(75);

/// What a write and a read together may cost under a fault.
const WRITE_AND_READ: Budget =
    &[(Commands, 1), (Queries, 1), (Appends, 6), (ShardReads, 4), (ShardKib, 40), (RaftCasts, 24), (Syncs, 11), (DiskOperations, 46)];
/// While a fault is new: elections, retries and hedges, and volumes that are sealed and replaced.
const STRUCK: Background = Background {
    in_ten_seconds: &[(Queries, 270), (LeaderCalls, 1300), (RaftCasts, 1540), (OtherCalls, 24), (DiskOperations, 2700)],
    at_once: &[
        (Commands, 240),
        (Queries, 120),
        (Appends, 72),
        (ShardReads, 24),
        (ShardKib, 240),
        (SlotCalls, 150),
        // The fault comes so soon after the start that each node's first search for cut uploads falls into this time.
        (RaftCasts, 800),
        (OtherCalls, 240),
        (Syncs, 260),
        (DiskOperations, 800),
        (Warnings, 12),
    ],
};
/// Once it is known, and during the rebuild.
const TROUBLED: Background = Background {
    in_ten_seconds: STRUCK.in_ten_seconds,
    at_once: &[
        (Commands, 24),
        (Queries, 60),
        (Appends, 12),
        (ShardReads, 20),
        (ShardKib, 200),
        (SlotCalls, 150),
        (LeaderCalls, 80),
        (RaftCasts, 560),
        (OtherCalls, 36),
        (Syncs, 160),
        (DiskOperations, 600),
        (Warnings, 4),
    ],
};
/// The queries in ten seconds of one caller that waits for a group without a leader. It asks all five voters in each round, and the
/// client pauses 250 ms between rounds. A call lasts about five seconds, and its first, shorter pauses add three rounds.
const QUERIES_OF_A_WAIT: u64 = 5 * (10_000 / 250 + 2 * 3);
/// Two requests, and the jobs of any node that query the root group: those for the mover's permit, abandoned buckets, the note `reached`
/// and removed slots.
const WAITS_OF_A_LONE_NODE: u64 = 2 + 4;
/// Of a node without peers, while two requests wait.
const LONELY: Background = Background {
    in_ten_seconds: &[
        (Queries, WAITS_OF_A_LONE_NODE * QUERIES_OF_A_WAIT),
        (LeaderCalls, 1550),
        (RaftCasts, 150),
        (OtherCalls, 49),
        (DiskOperations, 500),
        (Warnings, 9),
    ],
    at_once: &[
        (Queries, 300),
        (Appends, 60),
        (SlotCalls, 24),
        (RaftCasts, 150),
        (OtherCalls, 36),
        (Syncs, 20),
        (DiskOperations, 150),
        (Warnings, 6),
    ],
};

/// In ten seconds of [`STRUCK`] or [`TROUBLED`], if a node is cut off. Its jobs add queries that reach nobody: about four times
/// [`QUERIES_OF_A_WAIT`] if it led the root group.
const BESIDE_A_LONE_NODE: Budget =
    &[(Queries, 270 + 950), (LeaderCalls, 1300), (RaftCasts, 1540), (OtherCalls, 24), (DiskOperations, 2700)];

/// It strikes a drive that has shards, or its node. The client's gateway is on another node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    NodeStops,
    NodeDies,
    NodeGoesSilent,
    NodeIsCutOff,
    DriveFails,
    DriveHangs,
    DriveIsSlow,
    DriveIsFull,
    /// All other nodes die.
    QuorumIsLost,
}

use Fault::*;

impl Fault {
    pub(super) const ALL: [Fault; 9] =
        [NodeStops, NodeDies, NodeGoesSilent, NodeIsCutOff, DriveFails, DriveHangs, DriveIsSlow, DriveIsFull, QuorumIsLost];

    /// The longest wait for a write and for a read while the fault is new, in milliseconds. Leaders that are lost need an election, and
    /// those on a drive that is merely slow hand over.
    fn waits_ms(self) -> (u64, u64) {
        match self {
            NodeStops | NodeDies | NodeGoesSilent | NodeIsCutOff | DriveFails | QuorumIsLost => (7_000, 7_000),
            DriveHangs | DriveIsSlow => (3_500, 2_500),
            DriveIsFull => (500, 500),
        }
    }

    fn background(self, usual: Background) -> Background {
        if self == NodeIsCutOff { Background { in_ten_seconds: BESIDE_A_LONE_NODE, ..usual } } else { usual }
    }
}

impl Store {
    pub(super) async fn fault_costs_little(&mut self, fault: Fault) -> Verdict {
        let client = self.cluster.client(0);
        for number in 0..OBJECTS {
            write(&client, &format!("old-{number}")).await?;
            read(&client, number).await?;
        }
        time::sleep(SETTLED).await;
        let (index, drive) = self.victim()?;
        let blobs = self.blobs_on(&drive);
        self.strike(fault, index, &drive);
        let struck = time::now();
        if fault == QuorumIsLost {
            self.waits_quietly(&client).await?;
        } else {
            self.works_on(fault, &client).await?;
        }
        if fault == DriveFails {
            let meter = Meter::read(&self.cluster);
            self.await_rebuilt(&blobs).await?;
            waited("the rebuild of a drive", struck, REBUILD_AFTER.as_millis() as u64 + MARGIN * 12_000)?;
            meter.demand(&self.cluster, "the rebuild of a drive", 0, &[], TROUBLED)?;
            time::sleep_until(struck + VOTERS_REPLACED).await;
        }
        self.heal(fault, index, &drive);
        let healed = time::now();
        write(&self.cluster.client(index), "healed").await?;
        waited("a write at the node after its fault", healed, if fault == QuorumIsLost { 7_000 } else { 3_000 })?;
        self.idles("a store after its fault").await?;
        self.knows_its_leaders(&client).await
    }

    /// A client writes and reads while the fault is new, and once it is known.
    async fn works_on(&self, fault: Fault, client: &Client) -> Verdict {
        let (meter, struck, mut number) = (Meter::read(&self.cluster), time::now(), 0);
        let (write_ms, read_ms) = fault.waits_ms();
        while time::since(struck) < NOTICED {
            let begun = time::now();
            let writing = async { write(client, &format!("new-{number}")).await.and(waited("a write", begun, write_ms)) };
            let reading = async { read(client, number).await.and(waited("a read", begun, read_ms)) };
            futures::future::try_join(writing, reading).await?;
            number += 1;
            time::sleep(WORK_EVERY).await;
        }
        meter.demand(&self.cluster, "while the fault is new", number, WRITE_AND_READ, fault.background(STRUCK))?;
        let (meter, begun) = (Meter::read(&self.cluster), time::now());
        for number in 0..OBJECTS {
            write(client, &format!("later-{number}")).await?;
            read(client, number).await?;
        }
        waited(&format!("{OBJECTS} writes and reads once the fault is known"), begun, if fault == DriveIsSlow { 4_000 } else { 450 })?;
        meter.demand(&self.cluster, "once the fault is known", OBJECTS, WRITE_AND_READ, fault.background(TROUBLED))
    }

    /// Without a quorum, requests get 503 in time. Their retries and all background work keep their pauses.
    async fn waits_quietly(&self, client: &Client) -> Verdict {
        let (meter, struck) = (Meter::read(&self.cluster), time::now());
        while time::since(struck) < NOTICED {
            let begun = time::now();
            let writing = client.put(BUCKET, "new", Content::repeating(1, OBJECT_BYTES));
            let (written, read) = futures::future::join(writing, client.get(BUCKET, "old-0")).await;
            same("a write and a read", [written.err(), read.err()].map(|error| error?.status()), [Some(503); 2])?;
            waited("a refusal", begun, 9_000)?;
            time::sleep(WORK_EVERY).await;
        }
        meter.demand(&self.cluster, "a lone node", 0, &[], LONELY)
    }

    /// A drawn drive with a slot, on any node but the first, and the index of its node.
    fn victim(&mut self) -> Result<(usize, SimDrive), String> {
        let has_slot = |drive: &&SimDrive| drive.files().iter().any(|file| file.name.ends_with(".slot"));
        let machines = self.cluster.machines.iter().enumerate().skip(1);
        let drives: Vec<_> =
            machines.flat_map(|(index, machine)| machine.drives().iter().filter(has_slot).map(move |one| (index, one))).collect();
        drives.choose(&mut self.random).map(|(index, drive)| (*index, (*drive).clone())).ok_or_else(|| "no drive has a slot".to_owned())
    }

    fn strike(&self, fault: Fault, index: usize, drive: &SimDrive) {
        let machines = &self.cluster.machines;
        match fault {
            NodeStops => self.cluster.stop(index),
            NodeDies => machines[index].kill(),
            NodeGoesSilent => machines[index].kill_silently(),
            NodeIsCutOff => side::partition(&machines[index..=index], &[&machines[..index], &machines[index + 1..]].concat()),
            DriveFails => drive.fail_for_good("pulled"),
            DriveHangs => drive.set_stuck(true),
            DriveIsSlow => drive.set_slow(500),
            DriveIsFull => drive.set_free(Some(0)),
            QuorumIsLost => machines[1..].iter().for_each(Machine::kill),
        }
    }

    fn heal(&self, fault: Fault, index: usize, drive: &SimDrive) {
        let machines = &self.cluster.machines;
        match fault {
            NodeStops | NodeDies | NodeGoesSilent => machines[index].restart(),
            NodeIsCutOff => side::heal_all(),
            DriveFails => {}
            DriveHangs => drive.set_stuck(false),
            DriveIsSlow => drive.set_slow(1),
            DriveIsFull => drive.set_free(None),
            QuorumIsLost => machines[1..].iter().for_each(Machine::restart),
        }
    }
}

async fn write(client: &Client, key: &str) -> Verdict {
    served(key, || client.put(BUCKET, key, Content::repeating(1, OBJECT_BYTES))).await.map(drop)
}

/// Reads one of the objects that were written before the fault.
async fn read(client: &Client, number: u64) -> Verdict {
    let key = format!("old-{}", number % OBJECTS);
    let reply = served(&key, || client.get_stream(BUCKET, &key)).await?;
    reply.verify(Content::repeating(1, OBJECT_BYTES)).await.map_err(|error| format!("{key} does not read back: {error}"))
}
