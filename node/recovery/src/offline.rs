//! `keepstone metadata-group recover`: plans and carries out the recovery of a group from one replica, after its quorum is permanently lost.
//!
//! Always holds: nothing changes while the given drives could form a quorum, or before the operator has declared every absent voter lost.
//! The plan says what the recovery would lose.

use crate::recovery_number::{self, OPERATOR_WAIT_S};
use crate::survey::Survey;
use crate::warnings::FORGETS_MOVE;
use consensus::group_recovery::{RecoveredGroup, RecoveryDecision, recover_group};
use consensus::{ReplicaPlace, Settings, StateMachine};
use keys::secret_keys::SecretKeys;
use metadata::staging::MaybeSplitPartition;
use node_backup::{NewerCopy, RecoverySource, Store};
use protocol::{DriveId, ReplicaId};
use runtime::disk::Disk;
use runtime::rpc::Secret;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// What an operator asks for.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RecoveryRequest {
    /// The replica to recover from. The default is the best one.
    pub from: Option<ReplicaId>,
    /// Voters that will never come back with what they held.
    pub lost: BTreeSet<ReplicaId>,
}

/// What would be done.
#[derive(Clone, Debug)]
pub struct Plan {
    pub refounding: RecoveryDecision,
    /// The label of the survivor's drive.
    pub label: String,
    pub source: RecoverySource,
    /// Entries that are known of and would be lost.
    in_doubt: Option<(u64, u64)>,
    /// The absent voters may have acknowledged commands that these drives never saw.
    blind: bool,
}

/// Why nothing is done.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    #[error(
        "these drives hold no replica of this group: see `keepstone metadata-group inspect`. If none is left, use `keepstone metadata-group restore`"
    )]
    Nothing,
    #[error(
        "most voters of this group are present: start their nodes; no recovery is needed. If one cannot start, list it in --lost and choose another with --from REPLICA"
    )]
    Quorum,
    #[error(
        "a majority of voters may be present, though damaged. Start their nodes first: they may repair each other. If the group stays down, choose a replica with --from REPLICA"
    )]
    MayHeal,
    #[error("{}: bring their drives, or declare them permanently lost: --lost {}", places(.0), ids(.0))]
    NotNamed(Vec<ReplicaPlace>),
    #[error("replica {0} is listed in --lost, but is on these drives")]
    NotLost(ReplicaId),
    #[error("no replica on these drives is fit for recovery")]
    Hopeless,
    #[error("replica {0} is not on these drives, or is unfit for recovery")]
    Unfit(ReplicaId),
}

fn places(absent: &[ReplicaPlace]) -> String {
    let place = |one: &ReplicaPlace| format!("replica {} of node {}, drive {}", one.replica, one.node, one.drive);
    format!("not on these drives: {}", absent.iter().map(place).collect::<Vec<_>>().join("; "))
}

fn ids(absent: &[ReplicaPlace]) -> String {
    absent.iter().map(|one| one.replica.to_string()).collect::<Vec<_>>().join(",")
}

/// Checks a request against `survey`, and plans the recovery. `at_s` is the time in seconds since 1970. `random` makes this recovery
/// unique.
pub fn plan(survey: &Survey, wish: &RecoveryRequest, at_s: u64, random: u64) -> Result<Plan, Refusal> {
    let newest = survey.members().ok_or(if survey.remains.is_empty() { Refusal::Nothing } else { Refusal::Hopeless })?;
    if survey.has_quorum(&wish.lost) {
        return Err(Refusal::Quorum);
    }
    if wish.from.is_none() && survey.may_heal(&wish.lost) {
        return Err(Refusal::MayHeal);
    }
    let is_here = |replica: ReplicaId| survey.remains.iter().any(|one| one.replica == replica && one.state.is_ok());
    // With `--from`, the operator may also give up replicas that are present: they may be unable to work with the chosen one.
    if let Some(named) = wish.lost.iter().find(|replica| wish.from.is_none() && is_here(**replica)) {
        return Err(Refusal::NotLost(*named));
    }
    let missing = survey.absent().into_iter().filter(|place| !is_here(place.replica) && !wish.lost.contains(&place.replica));
    let missing: Vec<ReplicaPlace> = missing.collect();
    if !missing.is_empty() {
        return Err(Refusal::NotNamed(missing));
    }
    let survivor = match wish.from {
        // The operator may name even a replica that was marked unfit to run: there may be no other.
        Some(from) => survey.find(from).ok_or(Refusal::Unfit(from))?,
        None => survey.best().ok_or(Refusal::Hopeless)?,
    };
    let unfit = Refusal::Unfit(survivor.replica);
    let (Some(whole_to), Some(place)) = (survivor.whole_to(), survey.place(survivor.replica)) else { return Err(unfit) };
    let from = ReplicaPlace { drive: survivor.drive, ..place };
    let term = survey.remains.iter().map(|one| one.term.max(one.last.1)).max().unwrap_or(0);
    let at_s = recovery_number::after(newest.recovery_number(), at_s, OPERATOR_WAIT_S).unwrap_or(at_s);
    let refounding = RecoveryDecision { group: survey.group, from, whole_to, newest: newest.clone(), term, at_s, random };
    let (in_doubt, blind) = (survey.in_doubt_beyond(whole_to), survey.is_blind());
    Ok(Plan { refounding, label: survivor.label.clone(), source: survivor.as_source(survey.group), in_doubt, blind })
}

/// The metadata copies on `drives` that a recovery from `sources` would leave out. Without the store secret, that may be any of them.
pub async fn find_newer_copies(
    drives: &[(DriveId, Arc<dyn Disk>)],
    store_secret: Option<&Secret>,
    sources: &[RecoverySource],
) -> Vec<NewerCopy> {
    let cluster = drives.iter().find_map(|(_, disk)| match drive::inspect(disk) {
        Ok(drive::Inspection::Formatted(identity)) => Some(identity.cluster),
        _ => None,
    });
    let Some(cluster) = cluster else { return Vec::new() };
    let keys = store_secret.map(|secret| SecretKeys::new(secret, cluster));
    let stores = Vec::from_iter(drives.iter().map(|(_, disk)| Store::of_drive(disk.clone())));
    NewerCopy::find(&stores, cluster, keys.as_ref(), sources, None).await
}

/// Carries out the plan on the survivor's drive. Blocks.
pub fn carry_out(plan: &Plan, drives: &[(DriveId, Arc<dyn Disk>)], settings: &Settings) -> Result<RecoveredGroup, String> {
    let RecoveryDecision { group, from: ReplicaPlace { drive, .. }, .. } = plan.refounding;
    let disk = drives.iter().find(|(id, _)| *id == drive).map(|(_, disk)| disk).ok_or("its drive is not here")?;
    if !node_local::drives::has_had_replicas(disk).map_err(|error| error.to_string())? {
        return Err(format!("{}: its node never completed its first start; start the node", plan.label));
    }
    // The notes may be as old as the survivor, so any partition may have split.
    let machine: Arc<dyn StateMachine> =
        if group == protocol::ROOT { node_local::raft_groups::machine(group) } else { Arc::new(MaybeSplitPartition) };
    recover_group(disk, settings, &plan.refounding, machine.as_ref()).map_err(|error| format!("{}: {error}", plan.label))
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RecoveryDecision { group, from: ReplicaPlace { replica, .. }, whole_to, .. } = &self.refounding;
        writeln!(f, "group {group} would be recovered from replica {replica} on {}, with all entries to {whole_to}", self.label)?;
        match self.in_doubt {
            Some((from, to)) => writeln!(f, "LOST: entries {from} to {to}; acknowledged commands may be among them")?,
            None => writeln!(f, "nothing that these replicas know of is lost")?,
        }
        if *group == protocol::ROOT {
            writeln!(f, "PERMISSIONS: removed keys and former policies may return; new accounts and settings of buckets may be gone")?;
            writeln!(f, "so only the root key works, until you have run `keepstone policy confirm`")?;
            writeln!(f, "KEYS: {FORGETS_MOVE}")?;
            writeln!(f, "SPLITS: start this drive's node last, as the group waits only seconds for the others to tell it of splits")?;
            writeln!(f, "a recovered partition takes back the keys of a child that is unknown by then, and that child's writes are lost")?;
        }
        if self.blind {
            writeln!(f, "UNKNOWN: the lost voters may have acknowledged commands that these drives never saw; those are lost too")?;
        }
        writeln!(
            f,
            "if a delete is lost, the item reappears, though its data may be gone; older data keeps its space until `keepstone metadata-group confirm`"
        )?;
        writeln!(f, "the latest retentions, legal holds and object lock configurations may be lost: set them again")?;
        writeln!(
            f,
            "replicas declared lost must never serve again: wipe their drives, or leave their nodes off; never start two of them at once"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::SurveyedReplica;
    use crate::survey::tests::{members, remains};
    use protocol::GroupId;

    fn survey(remains: Vec<SurveyedReplica>) -> Survey {
        Survey { group: GroupId(2), remains }
    }

    fn wish(from: Option<u64>, lost: &[u64]) -> RecoveryRequest {
        RecoveryRequest { from: from.map(ReplicaId), lost: lost.iter().copied().map(ReplicaId).collect() }
    }

    fn judged(survey: &Survey, wish: &RecoveryRequest) -> Result<Plan, Refusal> {
        plan(survey, wish, 1_700_000_000, 7)
    }

    #[test]
    fn every_voter_is_here_or_said_to_be_lost() {
        let alone = survey(vec![remains(1, (12, 3), 10, &[], Some(5))]);
        let refused = judged(&alone, &wish(None, &[3])).unwrap_err();
        assert!(refused.to_string().ends_with("or declare them permanently lost: --lost 2"), "{refused}");
        assert_eq!(judged(&alone, &wish(None, &[1, 2, 3])).unwrap_err(), Refusal::NotLost(ReplicaId(1)));
        let plan = judged(&alone, &wish(None, &[2, 3])).unwrap();
        let RecoveryDecision { from, whole_to, newest, term, .. } = plan.refounding.clone();
        assert_eq!((from, whole_to, term, plan.blind), (newest.voters[0], 12, 3, true));
        assert_eq!(newest, members(3));
        assert!(plan.to_string().contains("UNKNOWN") && !plan.to_string().contains("LOST: entries"));
    }

    #[test]
    fn the_plan_for_the_root_group_says_what_a_late_node_costs() {
        let warns = |group| {
            let alone = Survey { group, remains: vec![remains(1, (12, 3), 10, &[], Some(5))] };
            judged(&alone, &wish(None, &[2, 3])).unwrap().to_string().contains("start this drive's node last")
        };
        assert!(warns(protocol::ROOT) && !warns(GroupId(2)));
    }

    #[test]
    fn a_group_that_goes_on_by_itself_is_left_alone() {
        let whole = |id| remains(id, (12, 3), 10, &[], Some(5));
        let two = survey(vec![whole(1), whole(2)]);
        assert_eq!(judged(&two, &wish(None, &[3])).unwrap_err(), Refusal::Quorum);
        assert_eq!(judged(&two, &wish(Some(1), &[3])).unwrap_err(), Refusal::Quorum);
        let cut = survey(vec![whole(1), SurveyedReplica { is_cut_short: true, ..whole(2) }]);
        assert_eq!(judged(&cut, &wish(Some(1), &[3])).unwrap_err(), Refusal::Quorum, "a start may find more of its log");
        assert!(judged(&cut, &wish(Some(1), &[2, 3])).unwrap().blind);
        // Two diverged replicas may both wait for the lost one. The operator must give one up explicitly.
        assert_eq!(judged(&two, &wish(None, &[2, 3])).unwrap_err(), Refusal::NotLost(ReplicaId(2)));
        assert_eq!(judged(&two, &wish(Some(1), &[2, 3])).unwrap().refounding.from.replica, ReplicaId(1));
        assert_eq!(judged(&survey(Vec::new()), &wish(None, &[])).unwrap_err(), Refusal::Nothing);
        assert_eq!(judged(&survey(vec![remains(1, (12, 3), 10, &[], None)]), &wish(None, &[])).unwrap_err(), Refusal::Hopeless);
    }

    #[test]
    fn those_who_may_heal_each_other_are_started_first() {
        let both = survey(vec![remains(1, (30, 3), 30, &[10], Some(6)), remains(2, (30, 3), 30, &[20], Some(6))]);
        assert_eq!(judged(&both, &wish(None, &[3])).unwrap_err(), Refusal::MayHeal);
        let named = judged(&both, &wish(Some(2), &[3])).unwrap();
        assert_eq!((named.refounding.whole_to, named.in_doubt), (19, Some((20, 30))));
        let stateless = survey(vec![remains(1, (30, 3), 30, &[], Some(6)), remains(2, (31, 3), 31, &[], None)]);
        assert_eq!(judged(&stateless, &wish(None, &[3])).unwrap_err(), Refusal::MayHeal, "its log may have what the other lacks");
    }

    #[test]
    fn a_majority_of_only_one_of_the_configurations_that_may_be_in_force_may_not_go_on() {
        let mut joint = members(3);
        joint.outgoing = joint.voters.clone();
        (joint.voters[2].replica, joint.last, joint.version) = (ReplicaId(4), ReplicaId(4), 7);
        let left = consensus::Members { outgoing: Vec::new(), version: 8, ..joint.clone() };
        let of =
            |id| SurveyedReplica { configurations: vec![(5, joint.clone()), (12, left.clone())], ..remains(id, (12, 3), 10, &[], Some(5)) };
        let two = survey(vec![of(1), of(4)]);
        assert_eq!(judged(&two, &wish(None, &[2, 3])).unwrap_err(), Refusal::MayHeal, "the old configuration has no majority here");
        assert_eq!(judged(&two, &wish(Some(1), &[2, 3])).unwrap().refounding.from.replica, ReplicaId(1));
    }

    #[test]
    fn the_best_is_taken_or_the_one_that_is_named_and_what_is_lost_is_said_of_that_one() {
        let damaged = remains(1, (12, 3), 10, &[8], Some(6));
        let older = SurveyedReplica { out: Some("it differs"), ..remains(2, (9, 3), 9, &[], Some(5)) };
        let both = survey(vec![damaged, older]);
        let best = judged(&both, &wish(None, &[3])).unwrap();
        assert_eq!((best.refounding.from.replica, best.in_doubt), (ReplicaId(1), Some((8, 12))));
        let named = judged(&both, &wish(Some(2), &[3])).unwrap();
        assert_eq!((named.refounding.from.replica, named.in_doubt), (ReplicaId(2), Some((10, 12))));
        assert_eq!(judged(&both, &wish(Some(4), &[3])).unwrap_err(), Refusal::Unfit(ReplicaId(4)));
        // Two copies of a drive: the newer one.
        let copies = survey(vec![
            remains(1, (7, 3), 7, &[], Some(5)),
            SurveyedReplica { drive: DriveId(9), ..remains(1, (12, 3), 10, &[], Some(5)) },
        ]);
        let newer = judged(&copies, &wish(Some(1), &[2, 3])).unwrap();
        assert_eq!((newer.refounding.from.drive, newer.refounding.whole_to), (DriveId(9), 12));
    }
}
