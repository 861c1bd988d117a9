//! Drawn membership changes, against the rules of `docs/internals/consensus.md`. Callers repeat steps and come late, so each meets every stage of an
//! exchange.

use super::drawn::one;
use consensus::{Change, GroupSpec, Members, ReplicaPlace};
use protocol::{DriveId, GroupId, NodeId, ReplicaId};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;

const CHANGES: usize = 400;
const MEMBERS_MAX: usize = 32;
const ID_STEP_MAX: u64 = 1 << 20;

fn place(id: u64) -> ReplicaPlace {
    ReplicaPlace { replica: ReplicaId(id), node: NodeId(id), drive: DriveId(id) }
}

fn has(list: &[ReplicaPlace], id: ReplicaId) -> bool {
    list.iter().any(|place| place.replica == id)
}

fn everyone(members: &Members) -> Vec<ReplicaPlace> {
    let mut all = [&members.voters[..], &members.outgoing[..], &members.learners[..], &members.parting[..]].concat();
    all.sort_by_key(|place| place.replica);
    all.dedup();
    all
}

pub(super) fn judge(random: &mut ChaCha12Rng) -> Result<(), String> {
    let mut members = Members::founding(&GroupSpec { group: GroupId(1), voters: (1..=3).map(place).collect() });
    for _ in 0..CHANGES {
        let (last, all) = (members.last.0, everyone(&members));
        let mut any = || {
            let known = one(random, &all).replica.0;
            ReplicaId(one(random, &[known, known, known, last, last - 1, last + 1, last + 1, last + ID_STEP_MAX, last + ID_STEP_MAX + 1]))
        };
        let (id, other) = (any(), any());
        let enters = members.learners.first().filter(|_| random.random()).map_or(id, |learner| learner.replica);
        let change = match random.random_range(0..13) {
            0..3 => Change::AddLearner(ReplicaPlace { drive: DriveId(id.0 + u64::from(random.random_ratio(1, 8))), ..place(id.0) }),
            3..6 => Change::Exchange { enters, leaves: other },
            6 => Change::Enter(enters),
            7 => Change::RemoveLearner(id),
            8 => Change::Raise(random.random_range(1..=members.machine + 1)),
            9 => Change::Leave,
            10 => Change::Dismiss { leaves: other, ticket: id },
            _ => Change::Release,
        };
        let before = members.clone();
        let said = members.take(change).ok();
        let due = after(&before, change);
        let changed = due.as_ref().map(|due| *due != before);
        let due = Members { version: before.version + u64::from(changed == Some(true)), ..due.unwrap_or_else(|| before.clone()) };
        if said != changed || members != due {
            return Err(format!("{change:?} takes {before:?} to {members:?} ({said:?}), not to {due:?} ({changed:?})"));
        }
        answers(&members, id).map_err(|what| format!("{members:?} is wrong about {what}, asked with replica {id}"))?;
    }
    Ok(())
}

/// The members after `change`, but for their version; `None` if it is to be refused.
fn after(before: &Members, change: Change) -> Option<Members> {
    let (mut then, all) = (before.clone(), everyone(before));
    let (is_joint, is_near) = (!before.outgoing.is_empty(), |id: ReplicaId| id.0 <= before.last.0 + ID_STEP_MAX);
    match change {
        Change::AddLearner(new) if before.voters.contains(&new) || before.learners.contains(&new) => {}
        Change::AddLearner(new) if new.replica > before.last && is_near(new.replica) && !is_joint && all.len() < MEMBERS_MAX => {
            then.learners.push(new);
            then.last = new.replica;
        }
        Change::Exchange { enters, leaves } if has(&before.voters, enters) && !has(&before.voters, leaves) => {}
        Change::Enter(enters) if has(&before.voters, enters) => {}
        Change::Exchange { enters, .. } | Change::Enter(enters) if !is_joint && before.parting.is_empty() => {
            let new = then.learners.extract_if(.., |learner| learner.replica == enters).last()?;
            then.outgoing.clone_from(&before.voters);
            match change {
                Change::Exchange { leaves, .. } => *then.voters.iter_mut().find(|voter| voter.replica == leaves)? = new,
                _ => then.voters.push(new),
            }
        }
        Change::Dismiss { leaves, .. } if !has(&before.voters, leaves) => {}
        Change::Dismiss { leaves, ticket } if before.is_settled() && before.voters.len() > 1 && ticket > before.last && is_near(ticket) => {
            (then.outgoing, then.last) = (before.voters.clone(), ticket);
            then.voters.retain(|voter| voter.replica != leaves);
        }
        Change::Leave => then.parting.extend(then.outgoing.drain(..).filter(|old| !before.voters.contains(old))),
        Change::Release => then.parting.clear(),
        Change::Raise(version) => then.machine = version.max(before.machine),
        Change::RemoveLearner(id) if id <= before.last && !has(&all, id) => {}
        Change::RemoveLearner(id) if !is_joint && is_near(id) && (id > before.last || has(&before.learners, id)) => {
            then.learners.retain(|learner| learner.replica != id);
            then.last = id.max(before.last);
        }
        _ => return None,
    }
    Some(then)
}

/// What a configuration says of itself and of `id`, what is refused as malformed, and what a recovery makes of it.
fn answers(members: &Members, id: ReplicaId) -> Result<(), &'static str> {
    let (all, voter) = (everyone(members), members.voters[0]);
    let is_unsound = |spoil: &dyn Fn(&mut Members)| {
        let mut spoiled = members.clone();
        spoil(&mut spoiled);
        !spoiled.is_sound()
    };
    let is_newer = |anew: Members| {
        let alone = [ReplicaPlace { replica: anew.last, ..voter }];
        let is_alone = anew.voters == alone && everyone(&anew) == alone && anew.machine == members.machine;
        is_alone && anew.last.0 >= members.last.0 + 2 * ID_STEP_MAX && anew.version == (id.0 % 3).max(1) << 32
    };
    let votes = has(&members.voters, id) || has(&members.outgoing, id);
    let claims = [
        ("its members", members.all().count() == all.len() && members.place(id) == all.iter().find(|place| place.replica == id)),
        ("votes", members.has_vote(id) == votes && members.with_vote().filter(|place| place.replica == id).count() == usize::from(votes)),
        ("which replica is gone", members.is_gone(id) == (id <= members.last && !has(&all, id))),
        ("being settled", members.is_settled() == (members.outgoing.len() + members.parting.len() == 0)),
        ("being sound", members.is_sound()),
        ("no voters", is_unsound(&|spoiled| spoiled.voters.clear())),
        ("a voter that learns", is_unsound(&|spoiled| spoiled.learners.push(voter))),
        ("a voter that parts", is_unsound(&|spoiled| spoiled.parting.push(voter))),
        ("a voter that moves", is_unsound(&|spoiled| spoiled.outgoing = vec![ReplicaPlace { node: NodeId(0), ..voter }])),
        ("an id beyond the last", is_unsound(&|spoiled| spoiled.learners.push(place(members.last.0 + 1)))),
        ("its recovery", members.recovered(voter.node, voter.drive, id.0 % 3, id.0 - 1).is_some_and(is_newer)),
    ];
    claims.into_iter().find(|(_, holds)| !holds).map_or(Ok(()), |(what, _)| Err(what))
}
