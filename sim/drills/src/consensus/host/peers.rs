//! The trial of one replica among made-up peers: which of their messages it takes, what it tells them, and what it makes of their reports
//! when it has lost entries.

use super::bench::{Bench, GROUP, MOMENT, patiently, small};
use super::node::{self, NODES, node_id, set_file, spec};
use super::sectors::{SECTOR_BYTES, spoil};
use super::table::{Command, Range};
use crate::methods::{FETCH, GROUP_SERVICE, MESSAGES, TAIL};
use crate::{Verdict, demand, same};
use consensus::inspect::entry_sectors;
use futures::FutureExt;
use protocol::wire::{FORMAT_VERSION, decode, encode};
use protocol::{GroupId, ReplicaId};
use rand::seq::IndexedRandom;
use runtime::rpc::{Class, Method, ReceivedReply, Reply, Rpc};
use runtime::task::Task;
use runtime::time;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The terms of the replica's entries. It is in the last of them, and knows [`COMMIT`] entries to be committed.
const LOG: [u64; 7] = [2, 2, 2, 4, 4, 4, 6];
const COMMIT: u64 = 2;
/// Each entry has a segment of its own.
const ENTRY_BYTES: usize = 9 << 10;
/// The replica, and the drill as one that it does not know yet.
const OWN: ReplicaId = ReplicaId(1);
const STRANGER: ReplicaId = ReplicaId(9);

/// Term, index, kind and length of an entry.
type Entry = (u64, u64, u8, u32);

/// A message of Raft as it travels. Kind 0 is an append.
#[derive(Clone, Debug, Serialize)]
struct Message {
    group: GroupId,
    kind: u8,
    to: ReplicaId,
    from: ReplicaId,
    term: u64,
    log_term: u64,
    index: u64,
    entries: Vec<Entry>,
    commit: u64,
    /// Seven fields that are zero or empty.
    rest: [u8; 7],
}

/// What a replica says of its log.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
struct Report {
    term: u64,
    leads: bool,
    commit: u64,
    start: u64,
    last: u64,
    acknowledged: u64,
    entries: Vec<Entry>,
    offer: Option<()>,
}

#[derive(Clone, Copy, Debug)]
enum Loss {
    /// This entry rots.
    Entry(u64),
    /// The segments of the first three entries are gone, and with them their terms.
    Segments,
}

/// A loss, a report, and the last entry with which the replica runs again, if it does.
type ReportCase = (Loss, Report, Option<(u64, u64)>);

/// The outcomes that the head of `crates/consensus/src/refetch.rs` lists.
fn cases() -> Vec<ReportCase> {
    // An entry of term 0 is one that the peer does not send.
    let follower = |term, commit, log: &[u64]| Report { term, commit, last: log.len() as u64, entries: entries(log), ..Report::default() };
    let leader = |term, commit, log: &[u64]| Report { leads: true, ..follower(term, commit, log) };
    let (fifth, other) = (Loss::Entry(5), &[2, 2, 2, 4, 5]);
    vec![
        (fifth, follower(4, 0, &LOG[..5]), Some((7, 6))),
        (fifth, follower(5, 5, other), Some((4, 4))),
        (fifth, follower(7, 4, other), None),
        (fifth, follower(7, 4, &LOG[..4]), None),
        (fifth, leader(6, 4, other), Some((4, 4))),
        (fifth, leader(7, 4, &LOG[..4]), Some((4, 4))),
        (fifth, leader(5, 4, other), None),
        (fifth, leader(7, 4, &[2, 2, 2, 4, 0]), None),
        (fifth, Report { start: 5, ..leader(7, 5, &[0; 5]) }, None),
        (fifth, Report { acknowledged: 7, ..leader(6, 7, &LOG) }, Some((7, 6))),
        (fifth, Report { acknowledged: 8, ..leader(6, 7, &[2, 2, 2, 4, 4, 4, 6, 6]) }, None),
        (Loss::Entry(7), leader(6, 4, &LOG[..6]), None),
        (Loss::Entry(7), leader(7, 4, &LOG[..6]), Some((6, 4))),
        (Loss::Entry(COMMIT), leader(7, 2, &[2, 7]), None),
        (Loss::Entry(COMMIT + 1), leader(7, 2, &[2, 2, 7]), Some((2, 2))),
        (Loss::Segments, leader(6, 2, &LOG), Some((7, 6))),
        (Loss::Segments, leader(8, 2, &[2, 2, 7, 7, 7, 7, 7, 8]), Some((7, 7))),
        (Loss::Segments, leader(8, 2, &[2, 2, 7, 8]), Some((4, 8))),
        (Loss::Segments, follower(8, 2, &[2, 2, 7, 8]), None),
        (Loss::Segments, leader(5, 2, &[2, 2, 5]), None),
    ]
}

fn entries(terms: &[u64]) -> Vec<Entry> {
    (1..).zip(terms).filter(|(_, term)| **term > 0).map(|(index, term)| (*term, index, 0, ENTRY_BYTES as u32)).collect()
}

/// The data of `count` entries: commands without a session.
fn data(count: usize) -> Vec<u8> {
    let command = Command { writes: Vec::new(), range: Range::all(), reply_bytes: 0 };
    [&[FORMAT_VERSION, 0], command.encode(ENTRY_BYTES - 2).as_ref()].concat().repeat(count)
}

async fn call(rpc: &Rpc, method: Method, meta: Vec<u8>, body: Vec<u8>) -> Result<ReceivedReply, String> {
    let called = rpc.call(node_id(0), Class::Control, method, 0, meta.into(), vec![body.into()], patiently()).await;
    called.map_err(|error| error.to_string())
}

pub(super) async fn peers_are_made_up(bench: &mut Bench) -> Verdict {
    bench.clear(small(), vec![spec(GROUP, 3)]);
    bench.start([0]).await?;
    log_is_sent(bench).await?;
    reports_its_log(bench, &LOG).await?;
    bench.nodes[0].kill();
    let drive = bench.nodes[0].drives[0].clone();
    let (image, sectors) = (drive.copy("a copy"), entry_sectors(drive.inspect().as_ref()).map_err(|error| error.to_string())?);
    let sector_of = |index| sectors.iter().find(|one| one.entries.contains(&(GROUP, OWN, index))).ok_or("an entry is in no sector");
    for (loss, report, expected) in cases().sample(&mut bench.random, 6).cloned().collect::<Vec<_>>() {
        bench.story.truncate(1);
        bench.tell(format!("{loss:?} meets {report:?}"));
        bench.nodes.iter_mut().for_each(|node| node.kill());
        drive.bring_back(&image);
        let mut left = LOG;
        if let Loss::Entry(index) = loss {
            spoil(&drive, &sector_of(index)?.file, sector_of(index)?.offset as usize / SECTOR_BYTES, &mut bench.random)?;
            left[index as usize - 1] = 0;
        } else {
            for index in 1..=3 {
                set_file(&drive, &sector_of(index)?.file, None).await?;
            }
            left[..3].fill(0);
        }
        bench.start([0]).await?;
        reports_its_log(bench, &left).await?;
        let _peer = answer_with(bench, report).await;
        time::sleep(MOMENT * 16).await;
        // What it has made of the report lasts.
        for _ in 0..2 {
            let status = bench.nodes[0].status(GROUP)?;
            let is_right = status.persisted == expected && status.trouble.is_none() == expected.is_some() && !status.to_be_replaced;
            let is_in_order = status.term >= expected.map_or(0, |(_, term)| term).max(LOG[6]) && status.committed >= COMMIT;
            demand(is_right && is_in_order, || format!("{status:?}, and a log that ends at {expected:?} is right"))?;
            bench.nodes[1].kill();
            bench.nodes[0].machine.cut_power(&mut bench.random);
            bench.start([0]).await?;
        }
    }
    Ok(())
}

/// The replica takes [`LOG`] from a leader that it does not know. Before each entry it gets a flawed message, which changes nothing.
async fn log_is_sent(bench: &mut Bench) -> Verdict {
    let (rpc, mut log_term) = (node::rpc(NODES, node::address), 0);
    for entry @ (term, index, _, bytes) in entries(&LOG) {
        let (group, commit) = (GROUP, COMMIT.min(index));
        let good = Message {
            group,
            kind: 0,
            to: OWN,
            from: STRANGER,
            term,
            log_term,
            index: index - 1,
            entries: vec![entry],
            commit,
            rest: [0; 7],
        };
        let later = Message { term: 50, entries: vec![(50, index, 0, bytes)], ..good.clone() };
        let flawed = [
            // Its group has that replica on another node.
            Message { from: ReplicaId(2), ..later.clone() },
            Message { to: ReplicaId(2), ..later.clone() },
            Message { term: 0, ..later.clone() },
            Message { kind: 13, ..later.clone() },
            // A snapshot without an offer, and the answer to a read without its context.
            Message { kind: 4, ..later.clone() },
            Message { kind: 9, entries: Vec::new(), ..later.clone() },
            Message { entries: vec![(50, index + 1, 0, bytes)], ..later.clone() },
            Message { entries: vec![(50, index, 2, bytes)], ..later.clone() },
            Message { entries: vec![(50, index, 0, bytes + 1)], ..later },
        ];
        let flawed = flawed.choose(&mut bench.random).expect("there are some");
        for message in [flawed, &good] {
            call(&rpc, MESSAGES, encode(&(vec![message], Vec::<u8>::new())), data(1)).await?;
            time::sleep(MOMENT).await;
        }
        let status = bench.nodes[0].status(GROUP)?;
        let shown = (status.term, status.leader, status.persisted, status.committed, status.applied);
        same(&format!("a follower that also got {flawed:?}"), shown, (term, Some(STRANGER), Some((index, term)), commit, commit))?;
        log_term = term;
    }
    // The tail of a snapshot has only committed entries.
    let tail = call(&rpc, TAIL, encode(&(GROUP, OWN, STRANGER, 1_u64)), Vec::new()).await?;
    same("the entries after the first", decode(&tail.meta).ok(), Some((0_u8, entries(&[0, LOG[1]]))))
}

/// Running or not, the replica gives a peer the entries that it has `left`.
async fn reports_its_log(bench: &Bench, left: &[u64]) -> Verdict {
    let wanted = vec![(1_u64, LOG.len() as u64 + 1, 0_u64)];
    let reply = call(&node::rpc(NODES, node::address), FETCH, encode(&(GROUP, OWN, STRANGER, wanted, None::<u64>)), Vec::new()).await?;
    let expected = Report { term: LOG[6], commit: COMMIT, last: LOG.len() as u64, entries: entries(left), ..Report::default() };
    let has_data = reply.body == data(expected.entries.len());
    same(&format!("the report of {}", bench.troubles()), (decode(&reply.meta).ok(), has_data), (Some(expected), true))
}

/// The second node answers every request with `report`, until it is killed.
async fn answer_with(bench: &Bench, report: Report) -> (Rpc, Task<()>) {
    bench.nodes[1].machine.restart();
    let listen = async move {
        let rpc = node::rpc(1, node::address);
        let reply =
            move |_| std::future::ready(Reply { meta: encode(&report).into(), body: vec![data(report.entries.len()).into()] }).boxed();
        rpc.register(GROUP_SERVICE, Arc::new(reply));
        let listening = rpc.listen().await.expect("the machine is its own");
        (rpc, listening)
    };
    bench.nodes[1].machine.spawn(listen).await
}
