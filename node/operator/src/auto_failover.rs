//! The failover that a node runs by itself. It takes the steps of `keepstone drive failover`, under the same lease, and never goes on
//! in doubt.

use node_health::mirror::{FailoverAlarm, READS_ONLY};
use node_health::overview::ClusterView;
use node_recovery::restore::failover::{self, FailoverKind};
use node_server::start::Roles;
use runtime::jobs::Job;
use runtime::time::{Backoff, timeout};
use std::sync::Arc;
use std::time::Duration;

/// Between two attempts. Each reads all metadata, but the store serves nothing until one succeeds.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(60));

/// Lets the node fail over whenever its alarm says so.
pub fn attach(roles: &mut Roles) {
    let (job, view, alarm) = (roles.rpc.jobs().job("fail-over"), roles.cluster().0, roles.failover_alarm());
    roles.adopt(runtime::task::spawn(job.clone().keep(move || answer(job.clone(), view.clone(), alarm.clone()))));
}

async fn answer(job: Job, view: ClusterView, FailoverAlarm { mut due, live, newer_drive }: FailoverAlarm) {
    let mut pauses = PAUSES;
    loop {
        let note = due.wait_for(Option::is_some).await.ok().and_then(|note| note.clone());
        let Some(note) = note.map(Arc::unwrap_or_clone) else { return };
        let takes_writes = live.behaviour().stand_in_rules().allows_single_copy();
        let kind = if takes_writes { FailoverKind::Checked } else { FailoverKind::ForReads };
        let kind = newer_drive.borrow().map_or(kind, FailoverKind::ToNewer);
        let outcome = failover::run_on(&view, note, kind, None, &mut |line| tracing::warn!("automatic failover: {line}")).await;
        let outcome = outcome.map_err(|why| format!("the node's own `drive failover` failed: {why}"));
        match &outcome {
            Ok(groups) if groups.is_empty() || matches!(kind, FailoverKind::ToNewer(_)) => {}
            Ok(_) if takes_writes => tracing::error!("new writes have one copy: bring the missing drive back, or replace it"),
            Ok(_) => tracing::error!("{READS_ONLY}"),
            Err(why) => tracing::error!("{why}"),
        }
        job.note(outcome.map(drop));
        if timeout(pauses.next_pause(), due.wait_for(Option::is_none)).await.is_ok() {
            pauses.reset();
            job.note::<&str>(Ok(()));
        }
    }
}
