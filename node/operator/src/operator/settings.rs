//! The settings of the cluster, for the commands, `apply` and the admin API.
//!
//! Always holds: a change names each node that has not reported it, whether that node is silent, slow or of an older release.

use super::{Error, Operator};
use control::settings::{SettingKey, SettingValue, SettingsTables};
use node_local::report;
use protocol::NodeId;
use runtime::time::{now, sleep};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a change waits for the nodes to confirm it.
const CONFIRMATION_WAIT: Duration = Duration::from_secs(5);
/// The limit of one round of questions. Without it, a silent node would use up the time in which the others must be asked again.
const ROUND_WAIT: Duration = Duration::from_secs(2);
const ROUND_PAUSE: Duration = Duration::from_millis(100);

/// A change that the root group has stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct SettingsChange {
    pub revision: u64,
    /// The nodes that may still use the former values.
    pub unconfirmed: Vec<NodeId>,
}

/// One setting. Its values are the texts that `keepstone settings set` takes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ShownSetting {
    pub key: &'static str,
    /// `None` if it is unsettled, and the nodes differ or have stated nothing.
    pub value: Option<String>,
    pub source: String,
    pub default: String,
    /// The value of each node, if they differ.
    pub nodes: BTreeMap<u64, String>,
}

impl SettingsChange {
    /// A sentence that names the unconfirmed nodes, if there are any.
    pub fn warning(&self) -> Option<String> {
        let nodes = Vec::from_iter(self.unconfirmed.iter().map(|node| format!("node {node}"))).join(", ");
        let effect = "A node that runs but is cut off keeps the former values until it reaches the others: see `keepstone status`";
        (!nodes.is_empty()).then(|| format!("the change is stored, but not confirmed by {nodes}. {effect}"))
    }
}

impl ShownSetting {
    fn all(tables: &SettingsTables) -> Vec<ShownSetting> {
        let unsettled = tables.unsettled();
        let show = |key: SettingKey| {
            let differing = unsettled.iter().filter(|setting| setting.key == key).flat_map(|setting| &setting.values);
            let nodes = BTreeMap::from_iter(differing.map(|(node, value)| (node.0, key.print(value))));
            let stored = tables.row.values.get(&key).filter(|_| nodes.is_empty());
            let stated = tables.statements.values().find(|statement| statement.has_say(key));
            let agreed = stated.filter(|_| nodes.is_empty()).map(|statement| statement.value(key));
            ShownSetting {
                key: key.name(),
                value: stored.map(|stored| stored.value.clone()).or(agreed).map(|value| key.print(&value)),
                source: stored.map_or_else(|| "unsettled".to_owned(), |stored| stored.source.to_string()),
                default: key.print(&key.default_value()),
                nodes,
            }
        };
        SettingKey::ALL.into_iter().map(show).collect()
    }
}

impl Operator {
    /// Each setting of the cluster, with its source. The root key is not among them.
    #[runtime::boxed]
    pub async fn settings(&self, wait: Duration) -> Result<Vec<ShownSetting>, Error> {
        Ok(ShownSetting::all(&self.control.settings(now() + wait).await?))
    }

    /// Changes all of these keys or none, and waits for the nodes to confirm that. `None` returns a key to its default.
    #[runtime::boxed]
    pub async fn change_settings(&self, changes: &[(SettingKey, Option<SettingValue>)], wait: Duration) -> Result<SettingsChange, Error> {
        if changes.is_empty() {
            return Err(Error::Invalid("name at least one setting".to_owned()));
        }
        let mut seen = BTreeSet::new();
        if let Some((key, _)) = changes.iter().find(|(key, _)| !seen.insert(*key)) {
            return Err(Error::Invalid(format!("`{key}` is given twice. The entries of a list are separated by commas")));
        }
        let revision = self.control.change_settings(changes, now() + wait).await?;
        Ok(self.confirm_settings(revision).await)
    }

    /// Asks all nodes, for at most five seconds, until each has the settings of `revision` or later ones.
    #[runtime::boxed]
    pub async fn confirm_settings(&self, revision: u64) -> SettingsChange {
        let end = now() + CONFIRMATION_WAIT;
        let mut unconfirmed = match self.control.live_map_now(now() + ROUND_WAIT).await {
            Ok(live) => Vec::from_iter(live.members().map(|node| node.id)),
            // The change is stored, so this must not fail. A rotated secret would be lost with the error.
            Err(_) => Vec::from_iter(self.known_nodes()),
        };
        loop {
            let survey = report::survey(self.rpc(), &unconfirmed, end.min(now() + ROUND_WAIT)).await;
            let has_confirmed = |node: &NodeId| {
                survey.answers.get(node).and_then(|answer| answer.report()?.facts.settings_revision).is_some_and(|own| own >= revision)
            };
            unconfirmed.retain(|node| !has_confirmed(node));
            if unconfirmed.is_empty() || now() + ROUND_PAUSE >= end {
                return SettingsChange { revision, unconfirmed };
            }
            sleep(ROUND_PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::settings::Statement;

    #[test]
    fn a_setting_shows_one_value_only_if_all_nodes_use_it() {
        let mut tables = SettingsTables { level: control::level::LEVEL, next_revision: 1, ..SettingsTables::default() };
        let domains = |tables: &SettingsTables| {
            let ShownSetting { value, source, nodes, .. } = ShownSetting::all(tables).remove(0);
            (value, source, Vec::from_iter(nodes.into_values()))
        };
        let values = BTreeMap::from([(SettingKey::Domains, SettingValue::list(&["b", "a"]))]);
        tables.state(NodeId(1), None, Statement { values, ..Statement::default() });
        assert_eq!(domains(&tables), (Some("a,b".to_owned()), "unsettled".to_owned(), Vec::new()));
        tables.state(NodeId(2), None, Statement::default());
        assert_eq!(domains(&tables), (None, "unsettled".to_owned(), vec!["a,b".to_owned(), String::new()]));
        tables.command(&[(SettingKey::Domains, Some(SettingValue::list(&["c"])))]).unwrap();
        assert_eq!(domains(&tables), (Some("c".to_owned()), "command".to_owned(), Vec::new()));
    }
}
