//! The knob `ranked`: an operator ranks the buckets of a run, one after another, while clients work and faults strike. So workloads and
//! checks meet ranked versions on top of older ones.

use crate::cluster::Cluster;
use crate::violation::Violation;
use control::rows::replication::SenderKind;
use runtime::time::{now, sleep};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

/// Before the first bucket, and after a failure.
const PAUSE: Duration = Duration::from_secs(3);
const STEP_WAIT: Duration = Duration::from_secs(10);
const DONE_WITHIN: Duration = Duration::from_mins(5);
const KEY: &str = "UNUSED";

pub(crate) async fn rank_buckets(cluster: Arc<Cluster>) -> Option<Violation> {
    let deadline = now() + DONE_WITHIN;
    loop {
        sleep(PAUSE).await;
        let error = rank_all(&cluster).await.err()?;
        if now() >= deadline {
            return Some(Violation::new("replication-serves", format!("the buckets cannot be ranked: {error}")));
        }
    }
}

/// As an import does that writes nothing: that works with any versioning.
async fn rank_all(cluster: &Cluster) -> Result<(), Box<dyn Error + Send + Sync>> {
    let operator = cluster.operator();
    // A partition's leader may be on a node that has joined.
    let groups = consensus::Client::new(cluster.line(), node_local::raft_groups::groups(operator.founded()));
    let control = operator.control();
    let metadata = metadata::Client::new(groups, control.open_writer(now() + STEP_WAIT).await?);
    for bucket in operator.buckets(STEP_WAIT).await?.into_iter().rev() {
        gateway::replication_setting::accept(control, &metadata, &bucket.name, KEY, SenderKind::Import).await?;
        gateway::replication_setting::withdraw(control, &metadata, &bucket.name, KEY).await?;
    }
    Ok(())
}
