//! Voters that run but do not follow their leaders, and replicas that have diverged.
//!
//! Always holds: a group's leader says which voters follow. If none reports, that is unknown.

use super::judging::Finding;
use super::{Availability, ClusterView, Overview, Root};
use consensus::ReplicaPlace;
use control::{DivergedReplica, Group};
use node_local::facts::NodeFacts;
use node_local::report;
use protocol::{GroupId, NodeId};
use runtime::time::{Instant, now, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest wait for an election, or for a voter to catch up; and the pause between questions.
const FOLLOWER_WAIT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

/// What the leaders say of the running voters.
#[derive(Clone, PartialEq, Default, Debug)]
pub(super) struct FollowerSurvey {
    pub lagging: BTreeMap<GroupId, Vec<ReplicaPlace>>,
    /// Groups of which a majority runs, and no leader has reported.
    pub leaderless: BTreeSet<GroupId>,
}

impl FollowerSurvey {
    fn new(groups: &[Group], present: &Availability, facts: &BTreeMap<NodeId, NodeFacts>) -> FollowerSurvey {
        let mut reports: Vec<_> = facts.values().flat_map(|facts| facts.lagging_voters.iter().flatten()).collect();
        // The leader of the latest term counts.
        reports.sort_unstable();
        let led: BTreeMap<_, _> = reports.into_iter().map(|(group, _, lagging)| (*group, lagging)).collect();
        let mut survey = FollowerSurvey::default();
        for row in groups {
            let mut running = present.running(row.group, &row.voters);
            let Some(lagging) = led.get(&row.group) else {
                survey.leaderless.extend((running.len() > row.voters.len() / 2).then_some(row.group));
                continue;
            };
            running.retain(|voter| lagging.contains(&voter.replica));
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
        facts: &mut BTreeMap<NodeId, NodeFacts>,
        deadline: Instant,
    ) -> FollowerSurvey {
        let end = now() + FOLLOWER_WAIT.min(deadline.saturating_duration_since(now()) / 3);
        loop {
            let survey = FollowerSurvey::new(groups, present, facts);
            let awaited = survey.awaited(groups, present);
            if awaited.is_empty() || now() + PAUSE >= end {
                return survey;
            }
            sleep(PAUSE).await;
            let newer = report::survey(&self.rpc, &awaited, end).await;
            facts.extend(newer.reports().map(|(node, report)| (node, report.facts.clone())));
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
    use protocol::{DriveId, ROOT, ReplicaId};

    #[test]
    fn the_latest_leader_says_which_voters_follow() {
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
        let survey = |facts: [NodeFacts; 3]| FollowerSurvey::new(&groups, &present, &(1..).map(NodeId).zip(facts).collect());
        let reports = |lagging| NodeFacts { lagging_voters: Some(lagging), ..NodeFacts::default() };
        let follows = || reports(Vec::new());
        let leads = |term, lags| reports(vec![(ROOT, term, vec![ReplicaId(lags)])]);
        assert_eq!(survey([leads(8, 3), leads(7, 1), follows()]).lagging[&ROOT], [voters[2]]);
        assert!(survey([follows(), follows(), follows()]).leaderless.contains(&ROOT));
    }
}
