//! [`FollowedReplicas`]: what the running replicas of one Raft group report, compared from look to look.

use super::story::Story;
use consensus::{Members, ReplicaStatus};
use runtime::side;
use std::collections::{BTreeMap, BTreeSet};

/// By replica: the verb and the text of each fact at the last look.
#[derive(Default)]
pub(super) struct FollowedReplicas(BTreeMap<String, BTreeSet<(&'static str, String)>>);

impl FollowedReplicas {
    pub(super) fn look(&mut self, group: u64, status: &[ReplicaStatus], story: &mut Story) {
        let mut before = std::mem::take(&mut self.0);
        for replica in status.iter().filter(|replica| replica.group.0 == group) {
            let name = format!("replica {} on drive {}", replica.replica.0, replica.drive.0);
            let leader = replica.leader.map_or("none".to_owned(), |leader| format!("replica {}", leader.0));
            let mut facts = BTreeSet::from([("leader", format!("{leader} in term {}", replica.term))]);
            facts.extend(replica.members.as_ref().map(|members| ("members", describe(members))));
            facts.extend(replica.trouble.clone().map(|trouble| ("trouble", trouble)));
            facts.extend(replica.healed.clone().map(|healed| ("healed", healed)));
            for (verb, what) in &facts - &before.remove(&name).unwrap_or_default() {
                story.add(side::elapsed_ns(), verb, what, Some(format!("{name} (applied {})", replica.applied)));
            }
            self.0.insert(name, facts);
        }
        before.into_keys().for_each(|name| story.add(side::elapsed_ns(), "stopped", "no longer reported".to_owned(), Some(name)));
    }
}

fn describe(members: &Members) -> String {
    let [voters, outgoing, learners] =
        [&members.voters, &members.outgoing, &members.learners].map(|places| Vec::from_iter(places.iter().map(|place| place.replica.0)));
    format!("voters {voters:?}, outgoing {outgoing:?}, learners {learners:?}")
}
