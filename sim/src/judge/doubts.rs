//! A doubt stops deletions until an operator comes, so one without a cause is a fault. Where the run has set something back, its
//! operator confirms the doubts, and no orphans.

use super::Judge;
use crate::cluster::Cluster;
use crate::violation::Violation;
use control::{Directory, Doubt, Edit};
use protocol::NodeId;
use runtime::side::Machine;
use runtime::time::{now, sleep};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const LOOK: Duration = Duration::from_secs(5);
const ANSWER: Duration = Duration::from_secs(20);

impl Judge {
    /// A node has stored a doubt about `group`. Without a `observer`, which is then 0, it is one of missing shards.
    pub(super) fn judge_doubt(&self, group: u64, observer: u64) {
        let mut state = self.advanced();
        // A recovery or a restore may undo a deletion whose shards are gone. Its number supersedes all notes, and a failover loses nothing.
        let may_undelete = !state.logs.founded_anew().is_empty() && self.scenario.chores.failover_every.is_none();
        if self.beyond_budget() || !state.with_old_copies.is_empty() || (observer == 0 && may_undelete) {
            state.has_doubts = true;
        } else {
            let evidence = if observer == 0 { "shards are missing".to_owned() } else { format!("node {observer} saw it go back") };
            let text = format!("group {group} is in doubt because {evidence}, and no fault has set anything back");
            state.found.push(Violation::new("doubted-for-a-reason", text));
        }
    }

    /// Confirms from `machine` what the run's own rollbacks have caused. Never returns.
    pub async fn confirms_rollbacks(self: Arc<Self>, machine: Machine) {
        loop {
            let (is_due, nodes) = {
                let state = self.state.lock().expect("nothing panics under this lock");
                // To the store, an old copy of a drive looks like a node that was away during a restore.
                let may_have_missed = !state.with_old_copies.is_empty() && !state.logs.founded_anew().is_empty();
                (state.has_doubts || may_have_missed, state.with_old_copies.clone())
            };
            if is_due && let Err(error) = machine.spawn(confirm(self.cluster.clone(), nodes)).await {
                tracing::info!(%error, "the operator cannot confirm a rollback yet");
            }
            sleep(LOOK).await;
        }
    }
}

/// All doubts, and the missed restores of `nodes`.
async fn confirm(cluster: Arc<Cluster>, nodes: BTreeSet<NodeId>) -> Result<(), control::Error> {
    let operator = cluster.following_operator();
    let mut missed = operator.missed_restores(now() + ANSWER).await?;
    missed.retain(|missed| nodes.iter().any(|node| missed.to_string().starts_with(&format!("node {node} "))));
    operator.confirm_missed_restores(&missed, now() + ANSWER).await?;
    let confirm_all = |directory: &Directory, edit: &mut Edit| {
        Doubt::unconfirmed(directory).iter().for_each(|doubt| doubt.confirm(directory, edit));
        Ok(())
    };
    operator.control().edit(now() + ANSWER, confirm_all).await
}
