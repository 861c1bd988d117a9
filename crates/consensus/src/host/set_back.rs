//! Decides at a start which groups wait because they were set back, as by a snapshot.
//!
//! Every quorum has each committed entry. So a quorum on this node has gone back if all its logs end before an index that the node has
//! noted as committed. Its first election would fork the log, and the lost writes could then return only at the price of the new ones.
//!
//! Always holds: a group waits only if this node could elect its leader alone, and only if something could bring its writes back.

use super::old_copies::local_quorums;
use crate::floors::{LogEnd, fetch_log_ends};
use crate::members::TERMS_PER_S;
use crate::opening::FoundLog;
use protocol::{GroupId, NodeId};
use runtime::rpc::Rpc;
use runtime::time;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait for the peers, which may be starting too, and the pause between two questions.
const PEERS_WAIT: Duration = Duration::from_secs(10);
const PEERS_PAUSE: Duration = Duration::from_millis(250);

/// How far a group has come. A recovery begins a new branch of the log, so its number counts before the index.
///
/// The order of the fields is a disk format and a wire format.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ReachedEntry {
    pub recovery_number: u64,
    pub index: u64,
}

impl ReachedEntry {
    pub fn new(recovery_number: u64, index: u64) -> ReachedEntry {
        ReachedEntry { recovery_number, index }
    }
}

/// How far each group has come.
pub type Progress = BTreeMap<GroupId, ReachedEntry>;

/// A group that is set back.
pub(super) struct WaitingGroup {
    /// That of its logs. A fence above it ends the wait.
    pub recovery_number: u64,
    pub source: AwaitedSource,
}

/// Where the entries may be that a node's logs have lost.
#[derive(Default)]
pub struct NewerSources {
    /// For each group, the highest recovery number and index in a metadata copy.
    pub copies: Progress,
    /// A drive of this node that may have replicas is not mounted.
    pub has_absent_drive: bool,
    /// The other nodes that may have replicas.
    pub peers: Vec<NodeId>,
}

/// What a group that [is set back](super::Host::is_set_back) waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AwaitedSource {
    /// A drive of this node that is absent, or whose log did not open.
    Drive,
    /// A node that did not answer at the start.
    Node(NodeId),
    /// A restore from a metadata copy that is newer than the logs.
    Copy,
    /// The node knows no [sources](super::HostMemory::sources), so only an operator can decide.
    Operator,
}

/// The groups that must wait. Those behind one of the `fences` stop anyway.
pub(super) async fn find_waiting(
    rpc: &Rpc,
    logs: &[FoundLog],
    progress: &Progress,
    fences: &BTreeMap<GroupId, u64>,
    sources: Option<&NewerSources>,
) -> BTreeMap<GroupId, WaitingGroup> {
    let mut short = find_short(logs, progress);
    short.retain(|group, end| fences.get(group).is_none_or(|fence| *fence <= end.recovery_number));
    let waiting = |end: ReachedEntry, source: AwaitedSource| WaitingGroup { recovery_number: end.recovery_number, source };
    let Some(sources) = sources.filter(|_| !short.is_empty()) else {
        return short.into_iter().map(|(group, end)| (group, waiting(end, AwaitedSource::Operator))).collect();
    };
    let until = time::now() + PEERS_WAIT;
    let mut questions = Vec::new();
    for peer in &sources.peers {
        questions.push(fetch_log_ends(rpc, *peer, PEERS_PAUSE, until));
    }
    let answers = futures::future::join_all(questions).await;
    short
        .into_iter()
        .filter_map(|(group, end)| Some((group, waiting(end, sources.awaited(group, end, progress[&group], &answers)?))))
        .collect()
}

/// The groups that could elect a leader among `logs`, although none of those reaches their `progress`. Each has the end of its best log.
pub(super) fn find_short(logs: &[FoundLog], progress: &Progress) -> Progress {
    let mut ends: Progress = local_quorums(logs).into_keys().map(|group| (group, ReachedEntry::default())).collect();
    for log in logs {
        // The end counts, not the commit index: that is not synced, so a crash takes it back.
        let reached = ReachedEntry { recovery_number: log.last.recovery_number(), index: log.end.index };
        ends.entry(log.key.group).and_modify(|end| *end = reached.max(*end));
    }
    ends.retain(|group, end| progress.get(group).is_some_and(|noted| *end < *noted));
    ends
}

impl NewerSources {
    /// What could take `group` from its local `end` nearer to the `noted` entry. `answers` are the log ends of the peers, in their order.
    fn awaited(
        &self,
        group: GroupId,
        end: ReachedEntry,
        noted: ReachedEntry,
        answers: &[Option<Vec<(GroupId, LogEnd)>>],
    ) -> Option<AwaitedSource> {
        let remote = answers.iter().flatten().flatten().filter(|(other, _)| *other == group);
        // Only its term shows whether a peer's log has taken part in the noted recovery.
        let number = |term: u64| if term / TERMS_PER_S >= noted.recovery_number { noted.recovery_number } else { end.recovery_number };
        let best = remote.map(|(_, last)| ReachedEntry { recovery_number: number(last.term), index: last.index }).fold(end, Ord::max);
        if best >= noted {
            // The floors let that peer win the election.
            return None;
        }
        let silent = self.peers.iter().zip(answers).find(|(_, answer)| answer.is_none()).map(|(peer, _)| AwaitedSource::Node(*peer));
        let copy = self.copies.get(&group).copied().filter(|copied| *copied > best).map(|_| AwaitedSource::Copy);
        self.has_absent_drive.then_some(AwaitedSource::Drive).or(silent).or(copy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::Key;
    use crate::{GroupSpec, Members, ReplicaPlace};
    use protocol::{DriveId, ROOT, ReplicaId};

    #[test]
    fn a_group_is_set_back_only_if_all_logs_of_a_quorum_end_before_the_noted_index() {
        let voters = (1..=2).map(|id| ReplicaPlace { replica: ReplicaId(id), node: NodeId(1), drive: DriveId(id) }).collect();
        let members = Members::founding(&GroupSpec { group: ROOT, voters });
        let log = |(index, replica): (u64, ReplicaId)| FoundLog {
            key: Key { group: ROOT, replica },
            end: LogEnd { term: 1, index, replica },
            committed: members.clone(),
            last: members.clone(),
        };
        let is_set_back = |ends: &[u64], noted: ReachedEntry| {
            let logs: Vec<FoundLog> = ends.iter().copied().zip((1..).map(ReplicaId)).map(log).collect();
            find_short(&logs, &[(ROOT, noted)].into()).contains_key(&ROOT)
        };
        assert!(is_set_back(&[7, 8], ReachedEntry::new(0, 9)));
        assert!(is_set_back(&[9, 9], ReachedEntry::new(5, 1)), "the group was recovered since");
        assert!(!is_set_back(&[7, 9], ReachedEntry::new(0, 9)));
        assert!(!is_set_back(&[7], ReachedEntry::new(0, 9)), "the other voter may have the entries");
    }

    #[test]
    fn a_group_waits_only_if_something_could_bring_its_writes_back() {
        let awaited = |has_absent_drive: bool, peer_end: Option<u64>, copied: u64| {
            let sources = NewerSources { copies: [(ROOT, ReachedEntry::new(0, copied))].into(), has_absent_drive, peers: vec![NodeId(2)] };
            let answer = peer_end.map(|index| vec![(ROOT, LogEnd { term: 1, index, replica: ReplicaId(3) })]);
            sources.awaited(ROOT, ReachedEntry::new(0, 5), ReachedEntry::new(0, 9), &[answer])
        };
        assert_eq!(awaited(false, Some(5), 5), None);
        assert_eq!(awaited(true, Some(5), 5), Some(AwaitedSource::Drive));
        assert_eq!(awaited(false, None, 5), Some(AwaitedSource::Node(NodeId(2))));
        assert_eq!(awaited(false, Some(5), 6), Some(AwaitedSource::Copy));
        assert_eq!(awaited(true, Some(9), 9), None, "the peer has the entries");
    }
}
