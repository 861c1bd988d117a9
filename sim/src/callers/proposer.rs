//! Proposes to the root group with short deadlines, repeats commands, leaves its session's window, and loses its links while a command is
//! on its way. What each call returned is compared with the log.

use crate::cluster::Cluster;
use crate::judge::{Judge, PROPOSER, ProposalName};
use crate::violation::Violation;
use bytes::Bytes;
use consensus::client::{Error, Session};
use control::commands::{Command, Query};
use protocol::{CommandId, ROOT, WriterId, wire};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Machine};
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const PROPOSALS_MAX: u64 = 60;
/// Commands of a writer that may be unfinished.
const WINDOW: u64 = 1024;
/// A call returns by its deadline; this is for the clock's steps.
const LATE_MAX: Duration = Duration::from_millis(50);
/// The longest wait for a connection to the leader.
const OPENING: Duration = Duration::from_secs(1);

/// One call, and what it returned.
pub(super) struct Proposal {
    name: ProposalName,
    /// Its writer had called it finished.
    is_finished: bool,
    is_late: bool,
    outcome: Result<Bytes, Error>,
}

impl Proposal {
    /// It was told that the command never will be applied.
    fn is_denied(&self) -> bool {
        matches!(self.outcome, Err(Error::Unavailable { .. } | Error::Busy { .. }))
    }
}

/// Runs on `own` until the faults are `healed`. A delivery takes up to `latency_us`.
pub(super) async fn work(
    cluster: Arc<Cluster>,
    own: Machine,
    latency_us: u64,
    healed: Arc<OnceLock<Instant>>,
    mut random: ChaCha12Rng,
) -> Vec<Proposal> {
    let client = consensus::Client::new(cluster.line(), node_local::raft_groups::groups(&cluster.bootstrap));
    let (mut proposals, mut last, mut lowest, own) = (Vec::new(), 0_u64, 1_u64, [own]);
    for number in 1..=PROPOSALS_MAX {
        time::sleep(Duration::from_millis(random.random_range(0..600))).await;
        if healed.get().is_some() {
            break;
        }
        // Writer, counter, and lowest unfinished command.
        let stamp = match random.random_range(0..12) {
            0 | 1 => None,
            2 => Some((PROPOSER + number, WINDOW + random.random_range(0..=1), 1)),
            3..6 if last > 0 => {
                let counter = random.random_range(u64::max(last, 4) - 3..=last);
                Some((PROPOSER, counter, lowest.min(counter)))
            }
            _ => {
                last += 1;
                lowest = if random.random() { lowest } else { random.random_range(lowest..=last) };
                Some((PROPOSER, last, lowest))
            }
        };
        let session = stamp
            .map(|(writer, counter, lowest_unfinished)| Session { id: CommandId { writer: WriterId(writer), counter }, lowest_unfinished });
        // Each writer id is a reply of its own. The other command is refused, and known by its attempt.
        let (name, command) = match stamp {
            Some((writer, counter, _)) => ((writer, counter), Command::OpenWriter),
            None => ((0, PROPOSER + number), Command::FinishCreateBucket { name: "never-begun".into(), attempt: PROPOSER + number }),
        };
        // A repetition that succeeds would hide whether the first call was applied.
        if proposals.iter().any(|earlier: &Proposal| earlier.name == name && earlier.is_denied()) {
            continue;
        }
        let under_way = Duration::from_micros(random.random_range(0..2 * latency_us + 500));
        let (is_cut, is_reset) = (random.random_ratio(1, 5), random.random_ratio(3, 4));
        let wait = if !is_cut && random.random_ratio(1, 5) { under_way } else { Duration::from_millis(random.random_range(100..1500)) };
        // Often the command arrives for certain, over a connection that a query has opened, and only its reply is lost.
        let is_deaf = is_cut && random.random();
        if is_deaf {
            let _ = client.read(ROOT, wire::encode(&Query::Time).into(), time::now() + OPENING).await;
            cluster.machines.iter().for_each(|node| side::block(node, &own[0]));
        }
        let deadline = time::now() + wait;
        let proposing = async { (client.propose(ROOT, session, wire::encode(&command).into(), deadline).await, time::now()) };
        let cutting = async {
            if is_cut {
                time::sleep(if is_deaf { Duration::from_micros(2 * latency_us) } else { under_way }).await;
                side::partition(&own, &cluster.machines);
                cluster.machines.iter().filter(|_| is_reset).for_each(|node| side::reset_connections(&own[0], node));
            }
        };
        let ((outcome, ended), ()) = futures::future::join(proposing, cutting).await;
        if is_cut {
            side::heal(&own, &cluster.machines);
            cluster.machines.iter().filter(|_| is_deaf).for_each(|node| side::unblock(node, &own[0]));
        }
        proposals.push(Proposal {
            name,
            is_finished: name.0 == PROPOSER && name.1 < lowest,
            is_late: ended > deadline + LATE_MAX,
            outcome,
        });
    }
    proposals
}

pub(super) fn judge(proposals: &[Proposal], judge: &Judge) -> Vec<Violation> {
    let Some(applied) = judge.applied_proposals() else { return Vec::new() };
    let mut calls: BTreeMap<ProposalName, Vec<&Proposal>> = BTreeMap::new();
    proposals.iter().for_each(|proposal| calls.entry(proposal.name).or_default().push(proposal));
    let mut found = Vec::new();
    for (name, calls) in calls {
        let replies = applied.get(&name).map_or(&[][..], Vec::as_slice);
        let claims = [
            ("was applied twice", replies.len() > 1),
            (
                "was applied, and its caller was told that it never will be",
                !replies.is_empty() && calls.iter().all(|call| call.is_denied()),
            ),
            ("got a reply that the log does not give", calls.iter().flat_map(|call| &call.outcome).any(|reply| !replies.contains(reply))),
            (
                "is unfinished, and called too old",
                calls.iter().any(|call| !call.is_finished && matches!(call.outcome, Err(Error::TooOld { .. }))),
            ),
            ("returned after its deadline", calls.iter().any(|call| call.is_late)),
        ];
        for (what, _) in claims.into_iter().filter(|(_, is_so)| *is_so) {
            let outcomes: Vec<_> = calls.iter().map(|call| &call.outcome).collect();
            found.push(Violation::new("outcome-as-logged", format!("I11: command {} of writer {} {what}: {outcomes:?}", name.1, name.0)));
        }
    }
    found
}
