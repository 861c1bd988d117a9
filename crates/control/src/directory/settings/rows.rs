//! The rows of the tables `settings` and `stated`. Both are disk formats.

use super::behaviour::Behaviour;
use super::key::{SettingKey, SettingValue};
use super::root_key::{PairFingerprint, StoredRootKey};
use super::source::SettingSource;
use crate::directory::{Directory, Row};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The name of the one row of the table `settings`.
pub const ROW_NAME: &str = "cluster";
/// The [`StoredSetting::changed`] of a value on which the statements agreed. A restored root group may settle a key again, and that
/// must not outrank a change which only the nodes still remember.
pub const SETTLED: u64 = 0;

/// The values of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SettingsRow {
    /// Rises with every write of the row. Nodes confirm it.
    pub revision: u64,
    /// A missing key is unsettled.
    pub values: BTreeMap<SettingKey, StoredSetting>,
    pub slash_check: SlashCheck,
    /// `None` while it is unsettled.
    pub root_key: Option<StoredRootKey>,
    /// The pair that an operator has chosen for the unsettled root key, until a node that has it stores it.
    pub wanted_root_key: Option<PairFingerprint>,
}

/// The value of one key, and where it came from.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredSetting {
    pub value: SettingValue,
    pub source: SettingSource,
    /// Orders the changes of this key, also across a restore. It stays as it is when a node brings the value back.
    pub changed: u64,
}

/// The result of the scan that [`Behaviour::drop_leading_slash`] needs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum SlashCheck {
    #[default]
    Checking,
    Passed,
    /// What has a leading slash.
    Found(String),
}

/// What a node's file, flags and variables said at its last start. The row's name is the node's id.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Statement {
    /// Orders the statements of this node, also across a restore.
    pub revision: u64,
    /// Only the keys for which it has a line.
    pub values: BTreeMap<SettingKey, SettingValue>,
    pub has_certificate: bool,
    /// Whether it has `[s3] plain = true`.
    pub is_plain: bool,
    /// A node without a website port has no say on the domains of websites.
    pub serves_websites: bool,
    /// A keyed fingerprint of its root key.
    pub root_key: Option<PairFingerprint>,
    /// The keys that were settled on another value while the node was out of the map, as a stopped gateway is. The node
    /// [keeps](Statement::keeps) its own values of them.
    pub missed: BTreeSet<SettingKey>,
}

impl Row for SettingsRow {
    const TABLE: &'static str = "settings";
    const ROWS_MAX: usize = 1;
}

impl Row for Statement {
    const TABLE: &'static str = "stated";
    const ROWS_MAX: usize = crate::live_map::NODES_MAX;
}

impl SettingsRow {
    /// The stored row, or one in which all keys are unsettled.
    pub fn of(directory: &Directory) -> SettingsRow {
        directory.get::<SettingsRow>(ROW_NAME).as_deref().cloned().unwrap_or_default()
    }

    /// The values of the cluster, and a node's `own` for the unsettled keys.
    pub fn over(&self, own: &Behaviour) -> Behaviour {
        let mut behaviour = own.clone();
        self.values.iter().for_each(|(key, stored)| behaviour.set(*key, &stored.value));
        behaviour
    }

    /// Takes each key that has changed later in `noted`. Keys are compared one by one, because a restored root group may take a change of
    /// one key before a node brings back that of another. The scan's result is not taken: it says nothing about restored objects.
    pub fn take_newer(&mut self, noted: &SettingsRow) {
        for (key, offered) in &noted.values {
            if self.values.get(key).is_none_or(|stored| stored.changed < offered.changed) {
                self.put(*key, offered.clone());
                // The value may be the same, and yet have been off in between.
                if *key == SettingKey::DropLeadingSlash {
                    self.slash_check = SlashCheck::Checking;
                }
            }
        }
        if let Some(offered) = &noted.root_key {
            self.root_key = Some(self.root_key.as_ref().unwrap_or(offered).merged(offered));
        }
    }

    /// This row for the node that has stated `statement`: the keys that it keeps are unsettled.
    pub fn for_node(&self, statement: Option<&Statement>) -> SettingsRow {
        let mut row = self.clone();
        row.values.retain(|key, _| !statement.is_some_and(|statement| statement.keeps(*key, self)));
        row
    }

    /// Whether `key` has had another value than `value` since it was settled, and no command or edit has confirmed that.
    pub fn is_settled_against(&self, key: SettingKey, value: &SettingValue) -> bool {
        self.values.get(&key).is_some_and(|stored| stored.changed == SETTLED && stored.value != *value)
    }

    /// Those of a node's `lines` for which the cluster has another value.
    pub fn overrides(&self, lines: &BTreeMap<SettingKey, SettingValue>) -> Vec<SettingKey> {
        lines
            .iter()
            .filter(|(key, value)| self.values.get(key).is_some_and(|stored| stored.value != **value))
            .map(|(key, _)| *key)
            .collect()
    }

    pub(super) fn put(&mut self, key: SettingKey, setting: StoredSetting) {
        if key == SettingKey::DropLeadingSlash && self.values.get(&key).is_none_or(|stored| stored.value != setting.value) {
            self.slash_check = SlashCheck::Checking;
        }
        self.values.insert(key, setting);
    }
}

impl Statement {
    /// The value that the node would use by itself.
    pub fn value(&self, key: SettingKey) -> SettingValue {
        self.values.get(&key).cloned().unwrap_or_else(|| key.default_value())
    }

    /// Whether the node uses its own value of `key` although `row` has one. A command or an edit of the key ends that.
    pub fn keeps(&self, key: SettingKey, row: &SettingsRow) -> bool {
        self.missed.contains(&key) && self.values.get(&key).is_some_and(|value| row.is_settled_against(key, value))
    }

    /// Whether `key` can only be settled on this node's value.
    pub fn has_say(&self, key: SettingKey) -> bool {
        key != SettingKey::WebsiteDomains || self.serves_websites || self.values.contains_key(&key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{NodeId, wire};
    use std::time::Duration;

    #[test]
    fn the_bytes_of_the_rows_stay_as_documented() {
        let stored = |value, source| StoredSetting { value, source, changed: 7 };
        let values = BTreeMap::from([
            (SettingKey::Domains, stored(SettingValue::list(&["a"]), SettingSource::File(NodeId(2)))),
            (SettingKey::StandIns, stored(SettingValue::Word("any".into()), SettingSource::Default)),
            (SettingKey::CollectAfter, stored(SettingValue::Delay(Some(Duration::from_secs(60))), SettingSource::Agreed)),
            (SettingKey::AuditDays, stored(SettingValue::Count(90), SettingSource::Command)),
        ]);
        let row = SettingsRow { revision: 9, values, slash_check: SlashCheck::Passed, root_key: None, wanted_root_key: None };
        let parts: [&[u8]; 6] =
            [&[1, 9, 4], &[0, 3, 1, 1, b'a', 2, 2, 7], b"\x08\x04\x03any\0\x07", &[12, 2, 1, 60, 0, 1, 7], &[15, 1, 90, 3, 7], &[1, 0, 0]];
        assert_eq!(wire::encode(&row), parts.concat());
        let values = BTreeMap::from([(SettingKey::LikeMinio, SettingValue::Flag(true))]);
        let statement = Statement { revision: 5, values, has_certificate: true, ..Statement::default() };
        assert_eq!(wire::encode(&statement), [1, 5, 1, 7, 0, 1, 1, 0, 0, 0, 0]);
    }

    #[test]
    fn each_key_keeps_its_number_and_is_found_by_its_name() {
        for (number, key) in (0u8..).zip(SettingKey::ALL) {
            assert_eq!(wire::encode(&key), [1, number]);
            assert_eq!(key.name().parse(), Ok(key));
        }
    }
}
