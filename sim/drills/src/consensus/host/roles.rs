//! The trial of a group's configuration under drawn changes. The model knows one role for each replica.

use super::bench::GROUP;
use super::node::{place, spec};
use crate::{Verdict, demand, same};
use consensus::members::ChangeRefusal;
use consensus::{Change, Members};
use protocol::ReplicaId;
use rand::Rng;
use rand::seq::IteratorRandom;
use rand_chacha::ChaCha12Rng;
use std::collections::BTreeMap;

const REPLICAS_MAX: usize = 32;
const ID_STEP_MAX: u64 = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Role {
    Learner,
    /// Only among the new voters of a joint configuration.
    Entering,
    Voter,
    /// Only among the old ones.
    Leaving,
    Parting,
}
use Role::{Entering, Learner, Leaving, Parting, Voter};

/// Each change takes effect, is so already, waits for an exchange, or is refused for good.
pub fn members_change(random: &mut ChaCha12Rng) -> Verdict {
    let mut members = Members::founding(&spec(GROUP, 3));
    let (mut roles, mut last, mut version, mut machine) = (BTreeMap::from([(1, Voter), (2, Voter), (3, Voter)]), 3, 0, 1);
    for _ in 0..1500 {
        let (voter, known) = (members.voters.iter().choose(random).map_or(0, |one| one.replica.0), roles.keys().choose(random).copied());
        let learner = members.learners.first().map_or(last, |one| one.replica.0);
        let ids = [voter, learner, known.unwrap_or(0), last, last + 1, last + 2, last + ID_STEP_MAX, last + ID_STEP_MAX + 1];
        let [id, other] = [8, 3].map(|count| ids[random.random_range(0..count)]);
        let (role, has) = (roles.get(&id).copied(), |role| roles.values().any(|one| *one == role));
        let votes = |id| matches!(roles.get(&id), Some(Voter | Entering));
        let (is_joint, is_unsettled, is_far) = (has(Entering), has(Entering) || has(Parting), id > last + ID_STEP_MAX);
        let (replica, leaves, raised) = (ReplicaId(id), ReplicaId(other), machine + random.random_range(0..3) - 1);
        let (change, is_so, is_barred, waits) = match random.random_range(0..16) {
            0..4 => {
                let is_barred = id <= last || is_far || roles.len() == REPLICAS_MAX;
                (
                    Change::AddLearner(*members.place(replica).unwrap_or(&place(id, 0))),
                    role == Some(Learner) || votes(id),
                    is_barred,
                    is_joint,
                )
            }
            4..8 => {
                let is_barred = role != Some(Learner) || !votes(other);
                (Change::Exchange { enters: replica, leaves }, votes(id) && !votes(other), is_barred, is_unsettled)
            }
            8 => (Change::Enter(replica), votes(id), role != Some(Learner), is_unsettled),
            9..12 => (Change::Leave, !is_joint, false, false),
            12 | 13 => (Change::Release, !has(Parting), false, false),
            14 => (Change::Raise(raised), raised <= machine, false, false),
            _ => (Change::RemoveLearner(replica), id <= last && role.is_none(), is_far || role.is_some_and(|one| one != Learner), is_joint),
        };
        let (before, outcome) = (members.clone(), members.take(change));
        let is_right = match outcome {
            Ok(changed) => changed != is_so && (is_so || !(is_barred || waits)),
            Err(ChangeRefusal::Joint) => !is_so && waits,
            Err(_) => !is_so && is_barred,
        };
        demand(is_right && (outcome == Ok(true) || members == before), || format!("{change:?} gives {outcome:?} in {before:?}"))?;
        if outcome != Ok(true) {
            continue;
        }
        version += 1;
        match change {
            Change::AddLearner(_) => roles.extend([(id, Learner)]),
            Change::Exchange { .. } => roles.extend([(id, Entering), (other, Leaving)]),
            Change::Dismiss { .. } => unreachable!("the model of the root group draws dismissals"),
            Change::Enter(_) => roles.extend([(id, Entering)]),
            Change::Leave => {
                roles.values_mut().filter(|role| **role == Entering).for_each(|role| *role = Voter);
                roles.values_mut().filter(|role| **role == Leaving).for_each(|role| *role = Parting);
            }
            Change::Release => roles.retain(|_, role| *role != Parting),
            Change::Raise(_) => machine = raised,
            Change::RemoveLearner(_) => roles.retain(|one, _| *one != id),
        }
        if matches!(change, Change::AddLearner(_) | Change::RemoveLearner(_)) {
            last = last.max(id);
        }
        for (id, role) in ids.map(|id| (ReplicaId(id), roles.get(&id).copied())) {
            let shown = [members.is_voter(id), members.has_vote(id), members.is_learner(id), members.is_gone(id)];
            let (votes, is_gone) = (matches!(role, Some(Voter | Entering)), role.is_none() && id.0 <= last);
            demand(shown == [votes, votes || role == Some(Leaving), role == Some(Learner), is_gone], || format!("{id} in {members:?}"))?;
        }
        let shown = (members.version, members.last.0, members.machine, members.all().count(), members.is_sound());
        same("version, last id, version of commands, size and soundness", shown, (version, last, machine, roles.len(), true))?;
    }
    Ok(())
}
