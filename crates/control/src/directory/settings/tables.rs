//! The rules by which commands and statements change the settings. Pure: a caller reads the tables, applies rules, and writes them.
//!
//! Always holds: a statement changes a value only by a line that differs from the same node's previous statement, and a key is settled
//! only if every node states the same.

use super::behaviour::Behaviour;
use super::key::{SettingKey, SettingValue};
use super::rows::{ROW_NAME, SETTLED, SettingsRow, Statement, StoredSetting};
use super::source::SettingSource;
use crate::directory::{Directory, Edit};
use crate::{Error, feature};
use protocol::NodeId;
use protocol::encryption::Fingerprint;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A copy of the tables `settings` and `stated`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SettingsTables {
    /// The cluster's level.
    pub level: u32,
    /// What a change of this copy is stamped with. It is above that of every earlier change.
    pub next_revision: u64,
    /// The recorded fingerprint of the store secret.
    pub store_secret: Option<Fingerprint>,
    pub row: SettingsRow,
    pub statements: BTreeMap<NodeId, Arc<Statement>>,
}

/// A key that the cluster has no value for, because the nodes state different ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnsettledSetting {
    pub key: SettingKey,
    /// What each node uses.
    pub values: BTreeMap<NodeId, SettingValue>,
}

impl SettingsTables {
    pub fn read(directory: &Directory) -> SettingsTables {
        let row = SettingsRow::of(directory);
        let named = |(name, statement): (String, Arc<Statement>)| Some((NodeId(name.parse().ok()?), statement));
        let statements = directory.all::<Statement>().into_iter().filter_map(named).collect();
        // An edit passes only if `edited` is unchanged, and then raises it. A restore raises it beyond all that was lost.
        let next_revision = directory.standing.edited.max(row.revision) + 1;
        SettingsTables { level: directory.level(), next_revision, store_secret: directory.fingerprint(), row, statements }
    }

    /// Adds to `edit` what differs from `directory`, which this copy was read from. Returns the revision that the row then has.
    pub fn write(&self, directory: &Directory, edit: &mut Edit) -> u64 {
        let stored = SettingsTables::read(directory);
        for (node, statement) in &self.statements {
            if stored.statements.get(node) != Some(statement) {
                edit.put::<Statement>(&node.0.to_string(), statement);
            }
        }
        for node in stored.statements.keys().filter(|node| !self.statements.contains_key(node)) {
            edit.remove::<Statement>(&node.0.to_string());
        }
        if self.row == stored.row {
            return stored.row.revision;
        }
        edit.put(ROW_NAME, &SettingsRow { revision: self.next_revision, ..self.row.clone() });
        self.next_revision
    }

    /// Takes what a node remembers and the root group has lost.
    pub fn take_newer(&mut self, noted: &SettingsRow) {
        self.next_revision = self.next_revision.max(noted.revision + 1);
        if self.is_open() {
            self.row.take_newer(noted);
        }
    }

    /// An operator's command. `None` returns a key to its default. After an error nothing has changed.
    pub fn command(&mut self, changes: &[(SettingKey, Option<SettingValue>)]) -> Result<(), Error> {
        if !self.is_open() {
            return Err(Error::Refused(format!("the settings of the cluster need level {}", feature::CLUSTER_SETTINGS)));
        }
        let mut behaviour = self.row.over(&Behaviour::default());
        for (key, value) in changes {
            let value = value.clone().unwrap_or_else(|| key.default_value());
            behaviour.set(*key, &value);
            if behaviour.get(*key) != value {
                return Err(Error::Refused(format!("`{key}` cannot be {:?}", key.print(&value))));
            }
        }
        let (drive, zone) = (SettingKey::RebuildAfter, SettingKey::RebuildZoneAfter);
        let changes_delays = changes.iter().any(|(key, _)| [drive, zone].contains(key));
        if changes_delays && behaviour.rebuild_zone_after.is_some_and(|zone| zone < behaviour.rebuild_after) {
            return Err(Error::Refused(format!("`{zone}` must be at least `{drive}`: a zone waits no less than a drive")));
        }
        for (key, value) in changes {
            let source = if value.is_some() { SettingSource::Command } else { SettingSource::Default };
            self.change(*key, behaviour.get(*key), source);
        }
        Ok(())
    }

    /// Stores the `statement` of `node`, and obeys the lines that differ from `previous`. A first statement changes no value.
    pub fn state(&mut self, node: NodeId, previous: Option<&Statement>, mut statement: Statement) {
        statement.missed.extend(previous.iter().flat_map(|previous| &previous.missed));
        if self.is_open()
            && let Some(previous) = previous
        {
            for key in SettingKey::ALL.into_iter().filter(|key| previous.values.get(key) != statement.values.get(key)) {
                match statement.values.get(&key) {
                    Some(value) => self.change(key, value.clone(), SettingSource::File(node)),
                    None if self.is_held_without(node, key) => {}
                    None => self.change(key, key.default_value(), SettingSource::Default),
                }
            }
        }
        let revision = self.next_revision.max(previous.map_or(0, |previous| previous.revision + 1));
        self.statements.insert(node, Arc::new(Statement { revision, ..statement }));
    }

    /// Gives a value to each unsettled key on which all statements agree, once each of `nodes` has one.
    pub fn settle(&mut self, nodes: &BTreeSet<NodeId>) {
        if !self.is_open() || !self.lacking_statements(nodes).is_empty() {
            return;
        }
        for key in SettingKey::ALL {
            if !self.row.values.contains_key(&key)
                && let Some(value) = self.agreed_value(key)
            {
                let source = if value == key.default_value() { SettingSource::Default } else { SettingSource::Agreed };
                self.row.put(key, StoredSetting { value, source, changed: SETTLED });
            }
        }
    }

    /// The keys on which the nodes behave differently.
    pub fn unsettled(&self) -> Vec<UnsettledSetting> {
        let differs =
            |key: &SettingKey| if self.row.values.contains_key(key) { self.is_kept(*key) } else { self.agreed_value(*key).is_none() };
        let values = |key: SettingKey| {
            let used = |statement: &Statement| match self.row.values.get(&key) {
                Some(stored) if !statement.keeps(key, &self.row) => stored.value.clone(),
                _ => statement.value(key),
            };
            let with_say = self.statements.iter().filter(|(_, statement)| statement.has_say(key));
            with_say.map(|(node, statement)| (*node, used(statement))).collect()
        };
        SettingKey::ALL.into_iter().filter(differs).map(|key| UnsettledSetting { key, values: values(key) }).collect()
    }

    /// Those of `nodes` that settling waits for.
    pub fn lacking_statements(&self, nodes: &BTreeSet<NodeId>) -> Vec<NodeId> {
        nodes.iter().copied().filter(|node| !self.statements.contains_key(node)).collect()
    }

    /// The keys for which `node` has a line, and the cluster another value.
    pub fn overridden(&self, node: NodeId) -> Vec<SettingKey> {
        self.statements.get(&node).map(|statement| self.row.overrides(&statement.values)).unwrap_or_default()
    }

    /// If `node` would begin to serve plain HTTP by `statement`, without saying so: another node that has a certificate.
    pub fn certified_peer(&self, node: NodeId, previous: Option<&Statement>, statement: &Statement) -> Option<NodeId> {
        let begins = !statement.has_certificate && previous.is_none_or(|previous| previous.has_certificate);
        if !self.is_open() || !begins || statement.is_plain {
            return None;
        }
        self.statements.iter().find(|(other, stated)| **other != node && stated.has_certificate).map(|(other, _)| *other)
    }

    /// Whether the cluster has the level at which the row counts.
    pub fn is_open(&self) -> bool {
        self.level >= feature::CLUSTER_SETTINGS
    }

    fn change(&mut self, key: SettingKey, value: SettingValue, source: SettingSource) {
        // `apply` repeats its command, and that must write nothing.
        if self.is_kept(key) || self.row.values.get(&key).is_none_or(|stored| stored.value != value || stored.source != source) {
            self.row.put(key, StoredSetting { value, source, changed: self.next_revision });
        }
    }

    fn is_kept(&self, key: SettingKey) -> bool {
        self.statements.values().any(|statement| statement.keeps(key, &self.row))
    }

    /// Whether a command, or a node other than `node`, still asks for a value of `key`.
    fn is_held_without(&self, node: NodeId, key: SettingKey) -> bool {
        self.row.values.get(&key).is_some_and(|stored| stored.source == SettingSource::Command)
            || self.statements.iter().any(|(other, statement)| *other != node && statement.values.contains_key(&key))
    }

    fn agreed_value(&self, key: SettingKey) -> Option<SettingValue> {
        let mut values = self.statements.values().filter(|statement| statement.has_say(key)).map(|statement| statement.value(key));
        let first = values.next().unwrap_or_else(|| key.default_value());
        values.all(|value| value == first).then_some(first)
    }
}

#[cfg(test)]
mod tests;
