//! The host's part in splits: the children that it knows, the sizes of its groups, and the learners of those that it leads.

use super::Host;
use crate::children::{ChildGroup, ChildPhase};
use crate::client::LearnerReport;
use crate::log::Key;
use crate::members::Members;
use crate::state::State;
use protocol::{DriveId, GroupId};
use runtime::time::Instant;

impl Host {
    /// Make groups known that are no founding ones, also to [`Host::client`], or take in their later phases. The host then ends the
    /// replicas of abandoned ones within a few ticks.
    pub fn learn_children(&self, children: impl IntoIterator<Item = ChildGroup>) {
        children.into_iter().for_each(|child| self.learn_child(child, None));
    }

    /// As [`learn_children`](Self::learn_children), and let `drive` take replicas of them until the host ends. The caller must have noted
    /// them there durably, and pass them to [every later start](Self::open): a start disowns replicas of unknown groups.
    pub fn admit_children(&self, drive: DriveId, children: impl IntoIterator<Item = ChildGroup>) {
        children.into_iter().for_each(|child| self.learn_child(child, Some(drive)));
    }

    fn learn_child(&self, child: ChildGroup, noted_on: Option<DriveId>) {
        if self.shared.founding.contains_key(&child.spec.group) || !Members::founding(&child.spec).is_sound() {
            tracing::warn!(?child, "ignored a child group that is malformed or has the id of a founding group");
            return;
        }
        self.shared.directory.introduce(&child.spec);
        self.shared.children.learn(child, noted_on);
    }

    /// All children that it knows, by id, each in the latest phase that it was told.
    pub fn children(&self) -> Vec<ChildGroup> {
        self.shared.children.all()
    }

    /// The groups whose acknowledged entries a drive may hold. A copying child has no replicas, and an abandoned one never answers.
    pub(super) fn live_groups(&self) -> Vec<GroupId> {
        let children = self.children().into_iter().filter(|child| matches!(child.phase, ChildPhase::Forking | ChildPhase::Active));
        self.shared.founding.keys().copied().chain(children.map(|child| child.spec.group)).collect()
    }

    /// Whether the replica belongs to a split that is open or was abandoned. Such a one is never replaced.
    pub(super) fn is_of_unfinished_split(&self, key: Key, drive: DriveId) -> bool {
        let children = &self.shared.children;
        children.phase(key.group).is_some_and(|phase| phase != ChildPhase::Active) || children.awaits(key, drive)
    }

    /// The groups that this node [leads](Self::leads), each with its term.
    pub fn led(&self) -> Vec<(GroupId, u64)> {
        let statuses = self.shared.statuses();
        let leading = statuses.values().filter(|(status, leads)| *leads && status.trouble.is_none());
        leading.map(|(status, _)| (status.group, status.term)).collect()
    }

    /// Ask each learner of `child` how it is, for at most a second. `None` unless this node leads the parent.
    #[runtime::boxed]
    pub async fn learners(&self, child: &ChildGroup, deadline: Instant) -> Option<Vec<LearnerReport>> {
        let committed = {
            let statuses = self.shared.statuses();
            statuses.values().find(|(status, leads)| *leads && status.group == child.parent)?.0.committed
        };
        Some(self.client().learners(child, committed, deadline).await)
    }

    /// Bytes that the state of this node's voter of `group` takes of its drive. `None` if no voter runs here, or its drive fails.
    #[runtime::boxed]
    pub async fn file_bytes(&self, group: GroupId) -> Option<u64> {
        self.shared.states.measure(self.voter_of(group)?, State::allocated_bytes).await
    }

    /// Of [`file_bytes`](Self::file_bytes), those that hold rows. It reads every page, so the caller must pace it.
    #[runtime::boxed]
    pub async fn used_bytes(&self, group: GroupId) -> Option<u64> {
        self.shared.states.measure(self.voter_of(group)?, State::used_bytes).await
    }

    fn voter_of(&self, group: GroupId) -> Option<Key> {
        let statuses = self.shared.statuses();
        statuses
            .range(Key::all_of(group))
            .find(|(key, (status, _))| status.members.as_ref().is_some_and(|members| members.has_vote(key.replica)))
            .map(|(key, _)| *key)
    }
}
