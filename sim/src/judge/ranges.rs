//! I14: which partition owns a key, by the rows `B` of the shadows, and that no other serves it. Pure.

use crate::violation::Violation;
use consensus::rows::MemoryRows;
use metadata::commands::{self, Command};
use metadata::keys;
use metadata::rows::decode;
use metadata::split::{SplitCommand, SplitPhase, SplitState};
use protocol::{GroupId, wire};
use std::collections::{BTreeMap, BTreeSet};

/// Row `B` of a partition.
pub(super) fn state_in(rows: &MemoryRows) -> SplitState {
    let key = [keys::RANGE];
    rows.rows().get(&key).map(|value| decode(&key, &value).expect("rows in memory decode")).unwrap_or_default()
}

/// `command` for a shadow in `state`, if it names the hash of a freeze. A replica's hash covers its sessions too, so a shadow has another.
pub(super) fn with_own_hash(command: &[u8], state: &SplitState) -> Option<Vec<u8>> {
    let (SplitPhase::Frozen { copy, .. } | SplitPhase::Inactive { copy, .. }) = &state.phase else { return None };
    let (_, mut command) = commands::decode(command)?;
    let Command::Split(SplitCommand::HandOver { hash, .. } | SplitCommand::Activate { hash }) = &mut command else { return None };
    *hash = copy.hash;
    Some(wire::encode(&command))
}

/// A partition in `state` did not refuse `command`, which is no step of a split.
pub(super) fn served_out_of_turn(command: &Command, state: &SplitState) -> Option<Violation> {
    let text = || format!("I14: {:.200} was served in {state:?}", format!("{command:?}"));
    (state.phase != SplitPhase::Serving || state.awaits_range).then(|| Violation::new("only-the-owner-serves", text()))
}

/// The founding groups, and the partitions that they lead to as their next ones. `all` says of each group whether it is a founding one.
pub(super) fn owners<'a>(all: impl Iterator<Item = (GroupId, bool, &'a SplitState)>) -> BTreeSet<GroupId> {
    let all: BTreeMap<GroupId, (bool, &SplitState)> = all.map(|(group, is_founding, state)| (group, (is_founding, state))).collect();
    let mut owners = BTreeSet::new();
    for (founding, _) in all.iter().filter(|(_, (is_founding, _))| *is_founding) {
        let mut next = Some(*founding);
        while let Some((_, state)) = next.and_then(|group| all.get(&group).filter(|_| owners.insert(group))) {
            next = state.ownership.next.as_ref().map(|next| next.group);
        }
    }
    owners
}

/// Two of `all` that answer for the same key. Each comes with its lineage.
pub(super) fn overlap(all: &[(GroupId, GroupId, &SplitState)]) -> Option<Violation> {
    let serving = || all.iter().filter(|(.., state)| !state.awaits_range && !matches!(state.phase, SplitPhase::Inactive { .. }));
    serving().find_map(|(one, lineage, state)| {
        let mut others = serving().filter(|(other, of, _)| other > one && of == lineage);
        let (other, _, others) = others.find(|(.., others)| others.ownership.range.overlaps(&state.ownership.range))?;
        Some(Violation::new("one-owner", format!("I14: partitions {one} and {other} both serve some keys: {state:?}, and {others:?}")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::split::{Child, Ownership};
    use metadata::{Position, Range};
    use protocol::BucketId;

    fn state(low: Option<&str>, high: Option<(&str, u64)>) -> SplitState {
        let (mut state, at) = (SplitState::default(), |key: &str| Position::new(BucketId(1), key));
        let next = high.map(|(_, next)| Child::new(GroupId(next), Vec::new()));
        state.ownership = Ownership::new(Range::new(low.map(at), high.map(|(key, _)| at(key))), next);
        state
    }

    #[test]
    fn a_child_that_no_partition_leads_to_owns_nothing_and_may_not_serve() {
        let (lower, upper, abandoned) = (state(None, Some(("m", 3))), state(Some("m"), None), state(Some("f"), None));
        let all = [(GroupId(1), &lower), (GroupId(3), &upper), (GroupId(2), &abandoned)];
        assert_eq!(owners(all.into_iter().map(|(group, state)| (group, group.0 == 1, state))), [GroupId(1), GroupId(3)].into());
        let all = all.map(|(group, state)| (group, GroupId(1), state));
        assert!(overlap(&all[..2]).is_none() && overlap(&all).is_some());
    }
}
