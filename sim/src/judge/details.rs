//! Facts about single nodes and drives, and about the root group's rows, for comparison with `keepstone status` and the metrics.

use super::{Facts, Judge};
use control::commands::{Query, Reply};
use protocol::{GroupId, ROOT};
use std::collections::BTreeMap;

/// The space of a drive, so roughly that it holds from one look to the next.
pub fn space(free_bytes: u64, total_bytes: u64) -> String {
    format!("{} of {} GiB free", free_bytes >> 30, total_bytes >> 30)
}

impl Judge {
    /// What [`Judge::truth`] leaves out.
    pub fn details(&self) -> Facts {
        let mut facts = Facts::new();
        let machines = &self.cluster.machines;
        facts.insert("the number of nodes that are away".into(), machines.iter().filter(|machine| machine.is_dead()).count().to_string());
        for (index, id) in (0..machines.len()).filter_map(|index| Some((index, self.cluster.id(index)?))) {
            facts.insert(format!("node {id}"), format!("in {}, answers: {}", self.cluster.zone_of(index), !machines[index].is_dead()));
            let Some(node) = self.cluster.node(index) else { continue };
            let status = node.host().status();
            // Whether it leads, whether it knows the leader, and the term.
            let mut groups: BTreeMap<GroupId, [u64; 3]> = BTreeMap::new();
            for one in &status {
                let (known, own) = (
                    groups.entry(one.group).or_default(),
                    [(one.leader == Some(one.replica)).into(), one.leader.is_some().into(), one.term],
                );
                known.iter_mut().zip(own).for_each(|(known, own)| *known = own.max(*known));
            }
            facts.extend(groups.into_iter().map(|(group, is)| (format!("group {group} at node {id}"), format!("{is:?}"))));
            let logless = node.without_replicas().iter().filter(|drive| !node.host().has_log(drive.drive)).count()
                + node.host().failed_drives().len();
            let troubled = logless + status.iter().filter(|one| one.trouble.is_some()).count();
            facts.insert(format!("replicas in trouble at node {id}"), troubled.to_string());
        }
        let state = self.advanced();
        for (drive, place) in self.drives().iter().filter(|(_, place)| place.drive.gone().is_none() && !place.drive.has_failed()) {
            let Ok(room) = place.drive.inspect().space() else { continue };
            facts.insert(format!("the space of drive {drive}"), space(room.free, room.total));
        }
        let ask = |query| crate::root::ask(state.logs.root().rows(), &query);
        if let Ok(Reply::Standing(standing)) = ask(Query::Standing) {
            facts.insert("the level".into(), format!("{}, unconfirmed: {}", standing.level, standing.unconfirmed));
        }
        if let Ok(Reply::Works(works)) = ask(Query::Works) {
            facts.insert("slots that are being rebuilt".into(), works.len().to_string());
        }
        if let Ok(Reply::Groups(groups)) = ask(Query::Groups { from: ROOT, max: u32::MAX }) {
            let short = groups.iter().filter(|group| group.voters.len() < usize::from(group.wanted));
            facts.insert("groups that are short of voters".into(), short.count().to_string());
        }
        facts
    }
}
