//! An operator changes a setting of the cluster again and again, while faults strike. A command may fail. But one that succeeds names the
//! nodes that have not confirmed it, and all others must answer by the new value at once.

use super::{PAUSE, WAIT, repeated};
use crate::cluster::{Cluster, DOMAIN};
use crate::domain_question::{domain_name, has_domain};
use crate::fail_fast::offered;
use crate::violation::Violation;
use control::settings::{SettingKey, SettingValue};
use jepsen_like::protection::Findings;
use node_operator::operator::SettingsChange;
use runtime::time::{Instant, now, sleep};
use std::sync::Arc;
use std::time::Duration;

const COMMAND_WAIT: Duration = Duration::from_secs(10);
const ANSWER_WAIT: Duration = Duration::from_secs(3);

pub(super) struct SettingsChanges {
    cluster: Arc<Cluster>,
    /// The number of commands that have succeeded, which is also that of the next domain.
    changes: usize,
    found: Option<String>,
}

impl SettingsChanges {
    pub(super) async fn work(cluster: Arc<Cluster>, every: Duration, until: Instant) -> SettingsChanges {
        let mut chore = SettingsChanges { cluster, changes: 0, found: None };
        while now() + every < until && chore.found.is_none() {
            sleep(every).await;
            chore.found = chore.change_under_faults().await.err();
        }
        chore
    }

    /// All faults are healed: the value that was set last must reach every node by itself, and one more command must succeed.
    pub(super) async fn end(self) -> Findings {
        let verdict = match self.found.clone() {
            Some(text) => Err(text),
            None => self.settle().await,
        };
        let mut findings = Findings::default();
        findings.violations.extend(verdict.err().map(|text| offered(Violation::new("settings-in-force", text))));
        findings.tally.insert("changes of settings".to_owned(), self.changes);
        findings
    }

    async fn change_under_faults(&mut self) -> Result<(), String> {
        let cluster = self.cluster.clone();
        let running = cluster.members().filter(|index| cluster.node(*index).is_some());
        let lives = Vec::from_iter(running.map(|index| (index, cluster.starts(index))));
        // After a failure the next command sets the same value, so it does not matter whether this one has taken effect.
        let Ok(change) = self.set_next_domain().await else { return Ok(()) };
        let number = self.changes;
        self.changes += 1;
        for (index, starts) in lives {
            if cluster.id(index).is_none_or(|node| change.unconfirmed.contains(&node)) {
                continue;
            }
            let answer = has_domain(&cluster.client(index).with_timeout(ANSWER_WAIT), number).await;
            // A node that has restarted may have had no drive that could store its copy of the settings.
            if let (Ok(is_used), true) = (answer, cluster.starts(index) == starts) {
                crate::armed::note("settings-in-force");
                is_used.ok_or_else(|| format!("node {} has confirmed {}, and does not answer by it", index + 1, domain_name(number)))?;
            }
        }
        Ok(())
    }

    async fn settle(&self) -> Result<(), String> {
        if let Some(last) = self.changes.checked_sub(1) {
            // A later command may have taken effect although it failed.
            self.await_any_of(&[last, self.changes]).await?;
        }
        repeated(now() + WAIT, || self.set_next_domain())
            .await
            .map_err(|why| format!("no setting can be changed after the faults: {why}"))?;
        self.await_any_of(&[self.changes]).await
    }

    /// Waits until each node that runs answers by one of the domains with these `numbers`.
    async fn await_any_of(&self, numbers: &[usize]) -> Result<(), String> {
        let deadline = now() + WAIT;
        for index in Vec::from_iter(self.cluster.members()) {
            let client = self.cluster.client(index).with_timeout(ANSWER_WAIT);
            while !self.cluster.machines[index].is_dead() {
                let answers = futures::future::join_all(numbers.iter().map(|number| has_domain(&client, *number))).await;
                if answers.iter().any(|answer| matches!(answer, Ok(true))) {
                    break;
                }
                if now() >= deadline {
                    return Err(format!("after the faults, node {} answers the domains {numbers:?} with {answers:?}", index + 1));
                }
                sleep(PAUSE).await;
            }
        }
        Ok(())
    }

    async fn set_next_domain(&self) -> Result<SettingsChange, String> {
        let changes = [(SettingKey::Domains, Some(SettingValue::list(&[DOMAIN.to_owned(), domain_name(self.changes)])))];
        self.cluster.following_operator().change_settings(&changes, COMMAND_WAIT).await.map_err(|error| error.to_string())
    }
}
