//! Voters that run but do not follow their leaders, and replicas that have diverged.
//!
//! Always holds: a group's leader says which voters follow. If none reports, that is unknown. But a leader of an older release cannot: where
//! there may be one, a voter follows once it has applied what any had applied at the first question.

use super::judging::Finding;
use super::{Availability, ClusterView, Overview, Root};
use consensus::ReplicaPlace;
use control::{DivergedReplica, Group};
use node_local::facts::NodeFacts;
use node_local::report::{self, ReportAnswer};
use protocol::{GroupId, NodeId, ReplicaId};
use runtime::time::{Instant, now, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest wait for an election, or for a voter to catch up; and the pause between questions.
const FOLLOWER_WAIT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

/// For each replica, the applied index that it reported first, and the latest.
type AppliedIndexes = BTreeMap<(GroupId, ReplicaId), (u64, u64)>;

fn note_applied(applied: &mut AppliedIndexes, answers: &BTreeMap<NodeId, ReportAnswer>) {
    for answer in answers.values() {
        let ReportAnswer::Said(report, _) = answer else { continue };
        for &(group, replica, index) in &report.applied {
            applied.entry((group, replica)).or_insert((index, index)).1 = index;
        }
    }
}

/// What the leaders say of the running voters.
#[derive(Clone, PartialEq, Default, Debug)]
pub(super) struct FollowerSurvey {
    pub lagging: BTreeMap<GroupId, Vec<ReplicaPlace>>,
    /// Groups of which a majority runs, and no leader has reported.
    pub leaderless: BTreeSet<GroupId>,
}

impl FollowerSurvey {
    fn new(groups: &[Group], present: &Availability, facts: &BTreeMap<NodeId, NodeFacts>, applied: &AppliedIndexes) -> FollowerSurvey {
        let mut reports: Vec<_> = facts.values().flat_map(|facts| facts.lagging_voters.iter().flatten()).collect();
        // The leader of the latest term counts.
        reports.sort_unstable();
        let led: BTreeMap<_, _> = reports.into_iter().map(|(group, _, lagging)| (*group, lagging)).collect();
        let would_report = |voter: &ReplicaPlace| facts.get(&voter.node).is_some_and(|facts| facts.lagging_voters.is_some());
        let mut survey = FollowerSurvey::default();
        for row in groups {
            let mut running = present.running(row.group, &row.voters);
            if let Some(lagging) = led.get(&row.group) {
                running.retain(|voter| lagging.contains(&voter.replica));
            } else if running.iter().all(would_report) {
                survey.leaderless.extend((running.len() > row.voters.len() / 2).then_some(row.group));
                continue;
            } else {
                let indexes = |voter: &ReplicaPlace| applied.get(&(row.group, voter.replica)).copied();
                let due = running.iter().filter_map(indexes).map(|(first, _)| first).max().unwrap_or(0);
                running.retain(|voter| indexes(voter).is_some_and(|(_, latest)| latest < due));
            }
            survey.lagging.extend((!running.is_empty()).then_some((row.group, running)));
        }
        survey
    }

    /// The nodes whose next reports may show that all voters follow.
    fn awaited(&self, groups: &[Group], present: &Availability) -> Vec<NodeId> {
        let unsettled = groups.iter().filter(|row| self.leaderless.contains(&row.group) || self.lagging.contains_key(&row.group));
        let nodes: BTreeSet<NodeId> = unsettled.flat_map(|row| present.running(row.group, &row.voters)).map(|voter| voter.node).collect();
        nodes.into_iter().collect()
    }
}

impl ClusterView {
    /// Asks again for a while, so that a handover or a start does not show as a fault.
    pub(super) async fn survey_followers(
        &self,
        groups: &[Group],
        present: &Availability,
        answers: &BTreeMap<NodeId, ReportAnswer>,
        facts: &mut BTreeMap<NodeId, NodeFacts>,
        deadline: Instant,
    ) -> FollowerSurvey {
        let end = now() + FOLLOWER_WAIT.min(deadline.saturating_duration_since(now()) / 3);
        let mut applied = AppliedIndexes::new();
        note_applied(&mut applied, answers);
        loop {
            let survey = FollowerSurvey::new(groups, present, facts, &applied);
            let awaited = survey.awaited(groups, present);
            if awaited.is_empty() || now() + PAUSE >= end {
                return survey;
            }
            sleep(PAUSE).await;
            let newer = report::survey(&self.rpc, &awaited, end).await;
            note_applied(&mut applied, &newer.answers);
            let told = newer.reports().filter(|(_, report)| report.facts.lagging_voters.is_some());
            facts.extend(told.map(|(node, report)| (node, report.facts.clone())));
        }
    }
}

impl Overview {
    pub(super) fn lagging_voters(&self, root: &Root) -> Vec<Finding> {
        let finding = |group: GroupId, ReplicaPlace { replica, node, .. }: ReplicaPlace| {
            let what =
                format!("replica {replica} of metadata group {group} (node {node}) does not follow its leader, so it does not count");
            Finding::failed(group, format!("{what}: keep all other drives and nodes online until it has caught up"))
        };
        root.followers.lagging.iter().flat_map(|(group, voters)| voters.iter().map(move |voter| finding(*group, *voter))).collect()
    }

    pub(super) fn leaderless_groups(&self, root: &Root) -> Vec<Finding> {
        let text = |group| format!("no leader of metadata group {group} has said which voters follow it: ask again");
        root.followers
            .leaderless
            .iter()
            .filter(|group| !self.silent.contains(group))
            .map(|group| Finding::unknown(*group, text(*group)))
            .collect()
    }

    pub(super) fn diverged_replicas(&self, root: &Root) -> Vec<Finding> {
        let reported = self.facts().flat_map(|(_, facts)| facts.diverged_replicas.iter().flatten());
        let all = reported.map(|(group, place)| DivergedReplica::new(*group, *place)).chain(root.diverged.iter().copied());
        // A row takes the place of its node's report.
        let by_name: BTreeMap<String, DivergedReplica> = all.filter(|one| !one.is_copy()).map(|one| (one.name(), one)).collect();
        let advice = "see `keepstone lost-objects salvage`, then run `keepstone recover --finish`";
        by_name.values().filter(|one| !one.is_confirmed).map(|one| Finding::failed(one.group, format!("{one}: {advice}"))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{DriveId, ROOT};

    #[test]
    fn the_latest_leader_says_which_voters_follow_and_under_an_older_one_their_indexes_do() {
        let voters = [1, 2, 3].map(|id| ReplicaPlace { replica: ReplicaId(id), node: NodeId(id), drive: DriveId(id) });
        let groups = [Group {
            group: ROOT,
            voters: voters.to_vec(),
            last: ReplicaId(3),
            replacing: None,
            ended: 0,
            wanted: 3,
            era: 0,
            doubtful: false,
            former: Vec::new(),
        }];
        let present = Availability { drives: voters.map(|voter| voter.drive).into(), ..Availability::default() };
        let applied: AppliedIndexes = voters.iter().map(|voter| (ROOT, voter.replica)).zip([(218, 230), (217, 218), (21, 21)]).collect();
        let survey = |facts: [NodeFacts; 3]| FollowerSurvey::new(&groups, &present, &(1..).map(NodeId).zip(facts).collect(), &applied);
        let reports = |lagging| NodeFacts { lagging_voters: Some(lagging), ..NodeFacts::default() };
        let follows = || reports(Vec::new());
        let leads = |term, lags| reports(vec![(ROOT, term, vec![ReplicaId(lags)])]);
        assert_eq!(survey([leads(8, 3), leads(7, 1), follows()]).lagging[&ROOT], [voters[2]]);
        assert!(survey([follows(), follows(), follows()]).leaderless.contains(&ROOT));
        assert_eq!(survey([follows(), follows(), NodeFacts::default()]).lagging[&ROOT], [voters[2]]);
    }
}
