//! Asks a group whether it still has some [milestones](crate::Milestone).

use super::Client;
use crate::milestone::{Milestone, MilestoneCheck};
use crate::wire::{MILESTONES, ReadRequest};
use protocol::GroupId;
use protocol::wire::{decode, encode};
use runtime::rpc::Class;
use runtime::time::{Instant, now};
use std::time::Duration;

/// The longest wait for one voter.
const VOTER_WAIT: Duration = Duration::from_secs(2);

impl Client {
    /// How far `group` has come, and which of `noted` it has lost. Linearizable. It asks each voter once, and returns `None` if none
    /// has a quorum and knows the question. Release 0.3.0 does not.
    #[runtime::boxed]
    pub async fn check_milestones(&self, group: GroupId, noted: &[Milestone], deadline: Instant) -> Option<MilestoneCheck> {
        let rpc = &self.inner.rpc;
        let mut voters = self.known(group).ok()?.voters;
        voters.sort_by_key(|voter| (voter.node != rpc.node(), !rpc.is_reachable(voter.node)));
        for voter in voters {
            let request = encode(&(ReadRequest { group, replica: voter.replica }, noted));
            let until = deadline.min(now() + VOTER_WAIT);
            let reply = rpc.call(voter.node, Class::Control, MILESTONES, 0, request.into(), Vec::new(), until).await;
            // A refusal has no body.
            if let Some(check) = reply.ok().and_then(|reply| decode(&reply.body).ok()) {
                return Some(check);
            }
        }
        // The voters may have changed. The next call then finds them.
        let _ = self.members(group, deadline.min(now() + VOTER_WAIT)).await;
        None
    }
}
