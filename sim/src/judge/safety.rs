//! [`StatusAudit`]: whenever `status` or `ok-to-stop` says that something is safe, the raw drives must agree.
//!
//! An answer takes time, and a node needs some seconds to miss a drive. So a part lacks only if it did at three looks: some seconds
//! before the question, at the question, and at the answer. Rot that no read has met counts as sound, as the manual says.

use super::drives::{Drives, Harm};
use super::{Judge, State, acknowledged};
use crate::violation::Violation;
use protocol::{DriveId, Home, NodeId};
use rand::Rng;
use rand::seq::IteratorRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::{Machine, stream_for};
use runtime::time::{now, sleep};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Between the first look and the question.
const NOTICED_WITHIN: Duration = Duration::from_secs(6);
const ANSWER: Duration = Duration::from_secs(10);
/// The checks that say nothing about the drives.
pub(super) const OF_CLOCKS: [&str; 3] = ["clocks-agree", "cluster-time-trusted", "clock-near-median"];

/// Asks again and again, as a monitor does.
pub struct StatusAudit<'a> {
    judge: &'a Judge,
    machine: &'a Machine,
    random: ChaCha12Rng,
    /// As of the last question.
    earlier: Holdings,
}

/// Blobs and groups by name.
type Holdings = BTreeMap<String, Holding>;

/// Where the shards of a blob, or the voters of a group, can be had.
#[derive(Debug, Default)]
struct Holding {
    holders: BTreeSet<DriveId>,
    /// How many of them serve it, and how many keep it. Each of two voters has all that was committed.
    to_serve: usize,
    to_keep: usize,
    /// Why the others cannot be had.
    lacking: BTreeMap<DriveId, String>,
}

#[derive(PartialEq, Debug)]
enum Claim {
    AllIsWell,
    /// All is kept without so many drives, whichever they are.
    SurvivesDrives(usize),
    /// The same without these.
    Survives(BTreeSet<DriveId>),
    /// All is served without these.
    OkToStop(BTreeSet<DriveId>),
}

impl Claim {
    fn holds_for(&self, holding: &Holding) -> bool {
        let left = |gone: &BTreeSet<DriveId>| holding.holders.iter().filter(|drive| !gone.contains(drive)).count();
        match self {
            Claim::AllIsWell => holding.lacking.is_empty(),
            Claim::SurvivesDrives(count) => holding.holders.len() >= holding.to_keep + count,
            Claim::Survives(gone) => left(gone) >= holding.to_keep,
            Claim::OkToStop(gone) => left(gone) >= holding.to_serve,
        }
    }

    /// Something for which it is false, even with all that any of the `looks` has found.
    fn refutation(&self, looks: [&Holdings; 3]) -> Option<String> {
        looks[2].keys().find_map(|name| {
            let best = looks[0].get(name)?.with(looks[1].get(name)?).with(&looks[2][name]);
            (!self.holds_for(&best)).then(|| format!("the store says {self:?}, and {name} has {best:?}"))
        })
    }
}

impl Holding {
    fn with(&self, later: &Holding) -> Holding {
        let mut lacking = later.lacking.clone();
        lacking.retain(|drive, _| self.lacking.contains_key(drive));
        let (to_serve, to_keep) = (self.to_serve.min(later.to_serve), self.to_keep.min(later.to_keep));
        Holding { holders: &self.holders | &later.holders, to_serve, to_keep, lacking }
    }
}

impl<'a> StatusAudit<'a> {
    /// It asks from `machine`.
    pub fn new(judge: &'a Judge, machine: &'a Machine, seed: u64) -> StatusAudit<'a> {
        StatusAudit { judge, machine, random: stream_for(seed, "status audit", 0, 0), earlier: judge.holdings() }
    }

    /// Waits some seconds, asks, and judges the answer. Returns the required checks that did not pass, by code.
    pub async fn ask(&mut self) -> BTreeMap<String, String> {
        sleep(NOTICED_WITHIN).await;
        let (judge, count) = (self.judge, self.random.random_range(1..=2));
        let cluster = &judge.cluster;
        let stopping: Vec<NodeId> = cluster.members().filter_map(|index| cluster.id(index)).choose_multiple(&mut self.random, count);
        let lives = || (0..cluster.machines.len()).map(|index| cluster.starts(index)).sum::<u64>();
        let (before, earlier) = (lives(), std::mem::replace(&mut self.earlier, judge.holdings()));
        let (asking, nodes, former_drives) = (cluster.clone(), stopping.clone(), judge.drives());
        let question = async move {
            let overview = asking.following_operator().brief_overview(&nodes, now() + ANSWER).await;
            (overview.json(), overview.ok_to_stop(&nodes).is_ok())
        };
        let (status, may_stop) = self.machine.spawn(question).await;
        let status: Value = serde_json::from_str(&status).expect("`status --json` prints JSON");
        let (problems, drives) = (problems(&status), judge.drives());
        let are_drives_well = problems.keys().all(|code| OF_CLOCKS.contains(&code.as_str()));
        let mut claims = if are_drives_well { claims_when_well(&status["survival"], &drives) } else { Vec::new() };
        // The answer may rest on the zones from before a change that came meanwhile.
        let former_claims = claims_when_well(&status["survival"], &former_drives);
        claims.retain(|claim| former_claims.contains(claim));
        let stopped = drives.iter().filter(|(_, place)| stopping.contains(&place.node)).map(|(id, _)| id);
        claims.extend(may_stop.then(|| Claim::OkToStop(stopped.collect())));
        if !claims.is_empty() && lives() == before {
            crate::armed::note("safe-as-said");
            let last = judge.holdings();
            let refuted = claims.iter().find_map(|claim| claim.refutation([&earlier, &self.earlier, &last]));
            judge.advanced().found.extend(refuted.map(|text| Violation::new("safe-as-said", text)));
        }
        problems
    }
}

fn problems(status: &Value) -> BTreeMap<String, String> {
    let checks = status["checks"].as_array().expect("the status lists its checks").iter();
    let unmet = checks.filter(|check| check["result"] != "passed" && matches!(check["severity"].as_str(), Some("critical" | "problem")));
    // A check that lacks an input goes under the one that says why.
    let (waiting, causes): (Vec<&Value>, Vec<&Value>) = unmet.partition(|check| check["waits_for"].is_string());
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let waiting = waiting.into_iter().map(|check| (text(&check["waits_for"]), text(&check["text"])));
    waiting.chain(causes.into_iter().map(|check| (text(&check["code"]), text(&check["text"])))).collect()
}

fn claims_when_well(survival: &Value, drives: &Drives) -> Vec<Claim> {
    let count = |kind: &str| survival[kind].as_u64().unwrap_or(0) as usize;
    let mut domains = BTreeSet::new();
    for (level, _) in ["zones", "racks", "nodes"].into_iter().enumerate().filter(|(_, kind)| count(kind) > 0) {
        let ids = || drives.iter().map(|(id, _)| id);
        domains.extend(ids().map(|own| ids().filter(|other| drives.neighbours(own, &[*other])[level] > 0).collect::<BTreeSet<_>>()));
    }
    [Claim::AllIsWell, Claim::SurvivesDrives(count("drives"))].into_iter().chain(domains.into_iter().map(Claim::Survives)).collect()
}

impl Judge {
    fn holdings(&self) -> Holdings {
        let (status, mut state, drives) = (self.status(), self.advanced(), self.drives());
        let (State { logs, slots, .. }, harm, mut all) = (&mut *state, Harm::now(&drives, &self.cluster), Holdings::new());
        let add =
            |holding: &mut Holding, drive: DriveId, lack: Option<String>| match harm.out(drive).map(|_| "out of reach".to_owned()).or(lack)
            {
                Some(why) => _ = holding.lacking.insert(drive, format!("{}: {why}", drives.label(drive))),
                None => _ = holding.holders.insert(drive),
            };
        for group in logs.groups() {
            let voters = &logs.members(group).voters;
            let to_serve = voters.len() / 2 + 1;
            let mut holding = Holding { to_serve, to_keep: if voters.len() == 2 { 1 } else { to_serve }, ..Holding::default() };
            for voter in voters {
                let own = status.iter().find(|one| (one.group, one.replica) == (group, voter.replica));
                add(&mut holding, voter.drive, own.map_or(Some("it does not run".to_owned()), |own| own.trouble.clone()));
            }
            all.insert(format!("group {group}"), holding);
        }
        for (_, key, written, version) in logs.living() {
            for blob in &version.blobs {
                let Some(volume) = node::inspect::volume(logs.root().rows(), blob.volume) else { continue };
                let mut holding = Holding { to_serve: volume.scheme.data(), to_keep: volume.scheme.data(), ..Holding::default() };
                for (slot, place) in volume.slots.iter().enumerate() {
                    add(
                        &mut holding,
                        place.drive,
                        acknowledged::shard(&volume, slot, blob, Home::of(written.bucket, key), &drives, slots).err(),
                    );
                }
                all.insert(format!("blob {} of {key} in volume {}", blob.blob, volume.id), holding);
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_is_refuted_only_by_what_lacks_at_every_look() {
        let look = |holders: &[u64]| {
            let lacking = (1..=3).filter(|id| !holders.contains(id)).map(|id| (DriveId(id), String::new())).collect();
            let holders = holders.iter().copied().map(DriveId).collect();
            Holdings::from([("blob".to_owned(), Holding { holders, to_serve: 2, to_keep: 2, lacking })])
        };
        let (other, short, first) = (look(&[1, 3]), look(&[1, 2]), BTreeSet::from([DriveId(1)]));
        for claim in [Claim::AllIsWell, Claim::SurvivesDrives(1), Claim::Survives(first.clone()), Claim::OkToStop(first)] {
            assert!(claim.refutation([&short; 3]).is_some() && claim.refutation([&other, &short, &short]).is_none(), "{claim:?}");
        }
        assert_eq!(Claim::OkToStop([DriveId(3)].into()).refutation([&short; 3]), None);
    }
}
