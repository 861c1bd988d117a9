//! The trial of the client: what it tries and reports after each sequence of answers, and how it finds a group that has moved.

use super::bench::{GROUP, OTHER, session};
use super::node::{NODES, node_id, place, spec};
use super::script::{REPLY, Script, Stage, Step, founding};
use crate::methods::CREATE;
use crate::{Verdict, demand, same};
use bytes::Bytes;
use consensus::client::Error;
use consensus::{Change, Client, Members};
use protocol::ReplicaId;
use protocol::wire::encode;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::Machine;
use runtime::time::{self, Instant};
use std::collections::BTreeSet;
use std::time::Duration;

const SCRIPTS: usize = 24;
/// Enough for one silence and a few other steps.
const WAIT: Duration = Duration::from_secs(5);
/// A call and its answer take less.
const ROUND_TRIP: Duration = Duration::from_millis(40);
/// A client that pauses between its rounds makes fewer attempts in [`WAIT`].
const ATTEMPTS_MAX: usize = 150;
const BODY: Bytes = Bytes::from_static(b"a command or a query");
/// The request was not taken, or it may have been.
const NOT_TAKEN: [Step; 6] = [Step::NotLeader(None), Step::Dropped, Step::NoReplica, Step::Behind, Step::Unreachable, Step::NodeBusy];
const DOUBTFUL: [Step; 4] = [Step::Unknown, Step::ReplyNotKept, Step::Novel, Step::Silence];
const REFUSED: [Step; 3] = [Step::WindowFull, Step::Malformed, Step::Failed];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Call {
    Once,
    InSession,
    Read,
    Change,
    Create,
    Remove,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Done,
    NotDone,
    Unknown,
    Busy,
    TooOld,
}

pub(super) async fn client_is_answered(machine: &Machine, random: &mut ChaCha12Rng) -> Verdict {
    let stage = Stage::new(machine).await;
    for _ in 0..4 {
        members_are_told(&stage, random).await?;
    }
    for _ in 0..SCRIPTS {
        let calls = [Call::Once, Call::InSession, Call::InSession, Call::Read, Call::Change, Call::Create, Call::Remove];
        let call = *calls.choose(random).expect("there are some");
        let mut steps = draw_passing(random);
        // These wait for a silent replica: see `work_is_awaited`.
        steps.retain(|step| *step != Step::Silence || !matches!(call, Call::InSession | Call::Read));
        let ends = [Step::Reply, Step::Busy, *REFUSED.choose(random).expect("there are some"), Step::TooOld];
        if steps.is_empty() || random.random_bool(0.8) {
            steps.push(ends[random.random_range(0..if call == Call::InSession { 4 } else { 3 })]);
        }
        follows(&stage, call, &steps).await.map_err(|text| format!("{call:?} meets {steps:?}: {text}"))?;
    }
    work_is_awaited(&stage).await?;
    for _ in 0..3 {
        group_has_moved(&stage, random).await?;
        voter_is_brought_in(&stage, random).await?;
    }
    Ok(())
}

/// A replica that holds a request on a live node is at work: a command stays there, and a query goes to one more. Only the time without
/// such a replica is an outage.
async fn work_is_awaited(stage: &Stage) -> Verdict {
    let outage = WAIT / 2;
    for (call, steps, expected, calls, wait) in [
        (Call::InSession, &[Step::Silence][..], Outcome::Unknown, 1..=1, WAIT),
        (Call::Read, &[Step::Silence], Outcome::Busy, 2..=2, WAIT),
        (Call::Read, &[Step::Silence, Step::Dropped], Outcome::Busy, 2..=2, WAIT),
        (Call::Read, &[Step::Silence, Step::Reply], Outcome::Done, 2..=2, runtime::rpc::flow::LONE_QUERY_LAG),
        (Call::InSession, &[Step::NotLeader(None)], Outcome::NotDone, 3..=ATTEMPTS_MAX, outage),
        (Call::Read, &[Step::NotLeader(None)], Outcome::NotDone, 3..=ATTEMPTS_MAX, outage),
    ] {
        let (client, begun) = (begin(stage, Script::of(steps.to_vec())).await.with_outage_limit(outage), time::now());
        let outcome = carry_out(&client, call, begun + WAIT).await?;
        let (made, took) = (stage.script().attempts.len(), time::since(begun));
        let is_right = outcome == expected && calls.contains(&made) && took.abs_diff(wait) <= ROUND_TRIP * 2;
        demand(is_right, || format!("{call:?} meets {steps:?}: {outcome:?} after {made} calls and {took:?}"))?;
    }
    Ok(())
}

/// Up to four steps that are no final answer to every call. One at most is a silence.
fn draw_passing(random: &mut ChaCha12Rng) -> Vec<Step> {
    let mut steps = Vec::new();
    for _ in 0..random.random_range(0..5) {
        let step = match random.random_range(0..8) {
            0 => Step::Busy,
            1..3 => Step::NotLeader(Some(ReplicaId(random.random_range(1..4)))),
            3..5 => *DOUBTFUL.choose(random).expect("there are some"),
            _ => *NOT_TAKEN.choose(random).expect("there are some"),
        };
        steps.push(if step == Step::Silence && steps.contains(&step) { Step::Unknown } else { step });
    }
    steps
}

/// Sets a script, and returns a client that knows only the first voters.
async fn begin(stage: &Stage, script: Script) -> Client {
    time::sleep(ROUND_TRIP).await;
    *stage.script() = script;
    Client::new(stage.caller.clone(), vec![spec(GROUP, 3)])
}

async fn carry_out(client: &Client, call: Call, deadline: Instant) -> Result<Outcome, String> {
    let learner = place(4, 3);
    let is_right = match call {
        Call::Once => client.propose(GROUP, None, BODY, deadline).await.map(|reply| reply == REPLY),
        Call::InSession => client.propose(GROUP, session(5, 7, 6), BODY, deadline).await.map(|reply| reply == REPLY),
        Call::Read => client.read(GROUP, BODY, deadline).await.map(|reply| reply == REPLY),
        Call::Change => {
            let changed = client.change(GROUP, Change::AddLearner(learner), deadline).await;
            changed.map(|told| told.is_ok_and(|members| members.learners == [learner] && client.known(GROUP).is_ok_and(|k| k.version > 0)))
        }
        Call::Create => client.create_replica(GROUP, learner, deadline).await.map(|()| true),
        Call::Remove => client.remove_replica(GROUP, learner, &founding(), deadline).await.map(|()| true),
    };
    Ok(match is_right {
        Ok(is_right) => demand(is_right, || "the caller gets another reply".to_owned()).map(|()| Outcome::Done)?,
        Err(Error::Unavailable { .. }) => Outcome::NotDone,
        Err(Error::Unknown { .. }) => Outcome::Unknown,
        Err(Error::Busy { .. }) => Outcome::Busy,
        Err(Error::TooOld { .. }) => Outcome::TooOld,
    })
}

/// The outcome that the table of failures in `docs/internals/consensus.md` gives, and after how many attempts. Without a number, it comes at the deadline.
fn promised(call: Call, steps: &[Step]) -> (Outcome, Option<usize>) {
    let steps = [steps, &steps[steps.len() - 1..]].concat();
    let is_command = matches!(call, Call::Once | Call::InSession);
    let is_doubtful = |steps: &[Step]| is_command && steps.iter().any(|step| DOUBTFUL.contains(step));
    for (nth, step) in steps.iter().enumerate() {
        let outcome = match step {
            Step::Reply => Outcome::Done,
            Step::TooOld => Outcome::TooOld,
            Step::Busy if is_command && !is_doubtful(&steps[..nth]) => Outcome::Busy,
            Step::Busy if call == Call::Read && steps[..nth].contains(step) => Outcome::Busy,
            _ if REFUSED.contains(step) && is_doubtful(&steps[..nth]) => Outcome::Unknown,
            _ if REFUSED.contains(step) => Outcome::NotDone,
            _ if DOUBTFUL.contains(step) && call == Call::Once => Outcome::Unknown,
            _ => continue,
        };
        return (outcome, Some(nth + 1));
    }
    let is_busy = steps.contains(&Step::Busy) || steps.contains(&Step::NodeBusy);
    match is_doubtful(&steps) || !(is_command || call == Call::Read) {
        true => (Outcome::Unknown, None),
        false => (if is_busy { Outcome::Busy } else { Outcome::NotDone }, None),
    }
}

async fn follows(stage: &Stage, call: Call, steps: &[Step]) -> Verdict {
    let client = begin(stage, Script::of(steps.to_vec())).await;
    let deadline = time::now() + WAIT;
    let outcome = carry_out(&client, call, deadline).await?;
    let (attempts, (expected, count)) = (std::mem::take(&mut stage.script().attempts), promised(call, steps));
    demand(time::now() <= deadline + ROUND_TRIP, || "the deadline is passed".to_owned())?;
    // The deadline may cut the last attempt off. And a refusal says nothing of an earlier attempt at a step of an exchange.
    let is_cut_off = count.is_none() && attempts.last().is_some_and(|last| last.sent + ROUND_TRIP > deadline);
    let is_open = matches!(call, Call::Change | Call::Create | Call::Remove) && steps.iter().any(|step| DOUBTFUL.contains(step));
    if outcome != Outcome::Unknown || !(is_cut_off || (is_open && expected == Outcome::NotDone)) {
        same("the outcome", outcome, expected)?;
    }
    let is_right = match count {
        Some(count) => attempts.len() == count,
        None => time::now() + WAIT / 10 >= deadline && attempts.len() <= ATTEMPTS_MAX,
    };
    demand(is_right, || format!("{} attempts, and {:?} were left", attempts.len(), deadline.saturating_duration_since(time::now())))?;
    for (node, _, meta, body) in attempts.iter().flat_map(|attempt| &attempt.arrived) {
        let (replica, learner) = (ReplicaId(node_id(*node).0), place(4, 3));
        let expected = match call {
            Call::Once => (encode(&(GROUP, replica, None::<u64>)), BODY),
            Call::InSession => (encode(&(GROUP, replica, Some([5_u64, 7, 6]))), BODY),
            Call::Read => (encode(&(GROUP, replica)), BODY),
            Call::Change => (encode(&(GROUP, replica, Change::AddLearner(learner))), Bytes::new()),
            Call::Create => (encode(&(GROUP, replica, learner.drive)), Bytes::new()),
            Call::Remove => (encode(&(GROUP, replica, learner.drive, founding())), Bytes::new()),
        };
        same("a request", (meta.to_vec(), body.clone()), expected)?;
    }
    if matches!(call, Call::Create | Call::Remove) {
        return Ok(());
    }
    let asked: Vec<Option<usize>> = attempts.iter().map(|attempt| attempt.arrived.as_ref().map(|(node, ..)| *node)).collect();
    // A hint is followed, unless its replica may have been silent.
    for (nth, attempt) in attempts.iter().enumerate().take_while(|(_, one)| !DOUBTFUL.contains(&one.step) && one.step != Step::NoReplica) {
        if let (Step::NotLeader(Some(hint)), Some(Some(next))) = (attempt.step, asked.get(nth + 1)) {
            let hinted = hint.0 as usize - 1;
            demand(*next == hinted || asked[nth] == Some(hinted), || format!("a hint is not followed: {asked:?}"))?;
        }
    }
    if count.is_none() && matches!(steps.last(), Some(Step::NotLeader(None) | Step::Dropped | Step::NoReplica | Step::Unknown)) {
        same("the nodes that are asked", asked.iter().flatten().copied().collect(), BTreeSet::from([0, 1, 2]))?;
    }
    if outcome == Outcome::Done && matches!(call, Call::Once | Call::InSession) {
        *stage.script() = Script::of(vec![Step::Reply]);
        carry_out(&client, Call::Read, time::now() + WAIT).await?;
        let first = stage.script().attempts[0].arrived.as_ref().map(|(node, ..)| *node);
        same("the node that is asked first after a reply", first, asked[asked.len() - 1])?;
    }
    Ok(())
}

/// The group with one voter, on the last node.
fn moved(version: u64) -> Members {
    Members { version, voters: vec![place(3, NODES - 1)], ..founding() }
}

/// Each node says something else. The leader's own configuration counts, or else the newest sound one. Other nodes are asked if the known
/// ones name no leader.
async fn members_are_told(stage: &Stage, random: &mut ChaCha12Rng) -> Verdict {
    let (mut script, mut sound) = (Script::of(vec![Step::Reply]), Vec::new());
    for (node, told) in script.told.iter_mut().enumerate() {
        let (members, leader) = (moved(random.random_range(1..4)), random.random_bool(0.4).then_some(ReplicaId(3)));
        let (members, is_sound) = match random.random_range(0..6) {
            0 => continue,
            1 => (Members { group: OTHER, ..moved(9) }, false),
            2 => (Members { last: ReplicaId(2), ..moved(9) }, false),
            _ => (members, true),
        };
        sound.extend(is_sound.then_some((node, (members.version, leader))));
        *told = Some((members, leader));
    }
    let newest = |nodes: usize| sound.iter().filter(|(node, _)| *node < nodes).map(|(_, told)| *told).max();
    let of_leader = sound.iter().find(|(node, (_, leader))| *node == NODES - 1 && leader.is_some()).map(|(_, told)| *told);
    let expected = newest(3).filter(|(_, leader)| leader.is_some()).or(of_leader).or(newest(NODES));
    let client = begin(stage, script).await;
    let view = client.members(GROUP, time::now() + WAIT).await.ok().map(|view| (view.members, view.leader));
    same(&format!("the members, of {sound:?}"), view, expected.map(|(version, leader)| (moved(version), leader)))?;
    for useless in [founding(), Members { group: OTHER, ..moved(9) }, Members { voters: Vec::new(), ..moved(9) }] {
        client.learn(GROUP, &useless);
    }
    same("the members that a client keeps", client.known(GROUP).ok(), Some(expected.map_or_else(founding, |(version, _)| moved(version))))?;
    let node = random.random_range(0..NODES);
    let told = sound.iter().find(|(one, _)| *one == node).map(|(_, (version, _))| moved(*version));
    same("the members by one node", client.members_by(GROUP, node_id(node), time::now() + WAIT).await, told)?;
    for newer in [moved(5), Members { machine: 2, ..moved(5) }] {
        client.learn(GROUP, &newer);
        same("the members that a client was given", client.known(GROUP).ok(), Some(newer))?;
    }
    client.learn(OTHER, &Members { group: OTHER, ..moved(9) });
    let unknown = client.propose(OTHER, None, BODY, time::now() + WAIT).await;
    demand(matches!(unknown, Err(Error::Unavailable { .. })), || format!("a command for an unknown group: {unknown:?}"))
}

/// The first voters have left. If they know where the group is, the client learns it in one round. Else it asks all nodes after two.
async fn group_has_moved(stage: &Stage, random: &mut ChaCha12Rng) -> Verdict {
    let step = *[Step::NoReplica, Step::NotLeader(Some(ReplicaId(7))), Step::NotLeader(None)].choose(random).expect("there are some");
    let call = *[Call::Once, Call::InSession, Call::Read, Call::Change].choose(random).expect("some");
    let they_know = random.random::<bool>();
    let mut script = Script { home: Some(NODES - 1), ..Script::of(vec![step]) };
    let there = Members { voters: vec![place(7, NODES - 1)], last: ReplicaId(7), ..moved(4) };
    script.told[if they_know { 0 } else { NODES - 1 }..].fill(Some((there, None)));
    let client = begin(stage, script).await;
    let outcome = carry_out(&client, call, time::now() + WAIT).await?;
    let attempts = stage.script().attempts.len();
    let attempts_max = match step {
        Step::NotLeader(Some(_)) if they_know => 2,
        Step::NoReplica if they_know => 4,
        _ => 7,
    };
    let is_found = outcome == Outcome::Done && attempts <= attempts_max;
    demand(is_found, || format!("{call:?} to a moved group, {step:?}, known: {they_know}: {outcome:?} after {attempts} attempts"))
}

/// An exchange gets through passing troubles at any of its steps, and waits for one that is under way. It returns when all is settled.
async fn voter_is_brought_in(stage: &Stage, random: &mut ChaCha12Rng) -> Verdict {
    let steps = (0..4).flat_map(|_| [draw_passing(random), vec![Step::Reply]].concat()).collect();
    let mut script = Script::of(steps);
    let (enters, is_exchange, other) = (place(6, 3), random.random(), place(4, 3));
    let earlier = [Change::AddLearner(other), Change::AddLearner(enters), Change::Exchange { enters: other.replica, leaves: ReplicaId(1) }];
    for change in earlier.into_iter().filter(|_| random.random()) {
        let _ = script.members.take(change);
    }
    let what = format!("a voter enters {:?} through {:?}", script.members, script.steps);
    let (client, deadline) = (begin(stage, script).await, time::now() + WAIT * 8);
    let members = match is_exchange {
        true => client.exchange(GROUP, enters, ReplicaId(2), deadline).await,
        false => client.enlarge(GROUP, enters, deadline).await,
    };
    let members = members.map_err(|error| format!("{what}: {error}"))?;
    let script = stage.script();
    let is_created = script.attempts.iter().any(|one| one.step == Step::Reply && one.arrived.as_ref().is_some_and(|at| at.1 == CREATE));
    let is_in = members.is_settled() && members.voters.contains(&enters) && members.is_gone(ReplicaId(2)) == is_exchange;
    demand(is_created && is_in && members == script.members, || format!("{what}: it ends with {members:?}"))
}
