//! A scenario's `[chores]`: what an operator keeps doing while clients work, the map changes and faults strike. Those
//! for which nodes are stopped belong to the nemesis.

mod backups;
mod quota;
mod replication;
mod rivals;
mod settings;
mod shelf;

pub(crate) use shelf::{KeptBackup, Shelf};

use crate::cluster::Outsider;
use crate::companions::Stage;
use crate::domain_question::store_objects;
use crate::violation::Violation;
use backups::Backups;
use jepsen_like::protection::Findings;
use jepsen_like::scenario::Chores;
use quota::QuotaClient;
use replication::Replication;
use runtime::side::Machine;
use runtime::task::Task;
use runtime::time::{Instant, now, sleep};
use settings::SettingsChanges;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

/// The time in which a cluster without faults must do what is asked.
const WAIT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_secs(1);

/// Chores at work.
#[derive(Default)]
pub(crate) struct RunningChores {
    pub shelf: Arc<Shelf>,
    /// With the operator's machine.
    backups: Option<(Machine, Task<Backups>)>,
    quota: Option<Task<QuotaClient>>,
    replication: Option<Task<Replication>>,
    rivals: Option<Task<Findings>>,
    settings: Option<Task<SettingsChanges>>,
}

impl RunningChores {
    /// Call it before any fault. They go on for `lasts`. What the cluster refuses at first is a violation.
    pub(crate) async fn begin(
        stage: Stage<'_>,
        chores: Chores,
        seed: u64,
        lasts: Duration,
        violations: &mut Vec<Violation>,
    ) -> RunningChores {
        let mut running = RunningChores::default();
        if let Some(objects) = chores.quota_objects {
            let beginning = QuotaClient::begin(
                stage.cluster.clone(),
                stage.judge.clone(),
                stage.clients.to_vec(),
                objects.get() as usize,
                chores,
                seed,
            );
            match stage.machine.spawn(beginning).await {
                Ok(client) => running.quota = Some(stage.machine.spawn(client.work(now() + lasts))),
                Err(why) => violations.push(Violation::new("serves-at-start", format!("a quota cannot be set: {why}"))),
            }
        }
        if chores.replicate {
            match Replication::begin(stage, seed).await {
                Ok(replication) => running.replication = Some(stage.machine.spawn(replication.work(now() + lasts))),
                Err(why) => violations.push(Violation::new("serves-at-start", format!("a replication rule cannot be set: {why}"))),
            }
        }
        if let Some(every) = chores.backup_every {
            let office = Machine::start("archivist", Outsider::Archivist.address(), Vec::new(), std::future::pending::<()>);
            let backups = Backups::new(stage.cluster.clone(), stage.judge.clone(), running.shelf.clone(), seed);
            let working = office.spawn(backups.work(every, now() + lasts));
            running.backups = Some((office, working));
        }
        if let Some(every) = chores.settings_every {
            let client = stage.clients[0].clone();
            match stage.machine.spawn(async move { store_objects(&client, now() + WAIT).await }).await {
                Ok(()) => running.settings = Some(stage.machine.spawn(SettingsChanges::work(stage.cluster.clone(), every, now() + lasts))),
                Err(why) => violations.push(Violation::new("serves-at-start", format!("an object cannot be stored: {why}"))),
            }
        }
        running.rivals = chores.rivals.then(|| stage.machine.spawn(rivals::work(stage.cluster.clone(), now() + lasts)));
        running
    }

    /// All faults are healed: wait for each, and let it demand its last answers. No backup holds data afterwards.
    pub(crate) async fn end(self, clients: &Machine) -> Findings {
        let mut all = Findings::default();
        let mut add = |findings: Findings| {
            // The next chore may wait for minutes.
            crate::fail_fast::offer(&findings.violations);
            all.violations.extend(findings.violations);
            all.tally.extend(findings.tally);
        };
        if let Some((office, working)) = self.backups {
            add(office.spawn(working.await.end()).await);
        }
        if let Some(working) = self.quota {
            add(clients.spawn(working.await.end()).await);
        }
        if let Some(working) = self.replication {
            add(clients.spawn(working.await.end()).await);
        }
        if let Some(working) = self.settings {
            add(clients.spawn(working.await.end()).await);
        }
        if let Some(working) = self.rivals {
            add(working.await);
        }
        all
    }
}

/// Repeats `attempt` until it succeeds, or fails with its last error after `deadline`.
pub(crate) async fn repeated<T, E: Display, F: Future<Output = Result<T, E>>>(
    deadline: Instant,
    mut attempt: impl FnMut() -> F,
) -> Result<T, String> {
    loop {
        let outcome = attempt().await.map_err(|error| error.to_string());
        if outcome.is_ok() || now() >= deadline {
            return outcome;
        }
        sleep(PAUSE).await;
    }
}
