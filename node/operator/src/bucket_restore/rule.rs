//! What a restore does to one key. The console has the same rule, and `ci/console/restore_cases.json` holds both to it.

use remote::Entry;
use serde::Serialize;

/// What is done to a key that differs from what it was.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum RestoreAction {
    /// The key is deleted now. The version of that time is copied.
    Undelete,
    /// The key has another version now. The version of that time is copied.
    Revert,
    /// The key was deleted then, or has no version from that time. It gets a delete marker.
    Hide,
}

/// The two versions of a key that matter, however many it has.
pub(super) struct KeyHistory {
    pub current: Entry,
    /// The newest version or marker that is not dated after `time_ms`.
    wanted: Option<Entry>,
    time_ms: u64,
}

impl KeyHistory {
    pub(super) fn new(current: Entry, time_ms: u64) -> KeyHistory {
        KeyHistory { wanted: (current.modified_ms <= time_ms).then(|| current.clone()), current, time_ms }
    }

    /// Takes the other versions, newest first.
    pub(super) fn add(&mut self, older: Entry) {
        if self.wanted.is_none() && older.modified_ms <= self.time_ms {
            self.wanted = Some(older);
        }
    }

    /// The action, and the version that it copies or hides. The caller skips a revert if both versions hold the same.
    pub(super) fn step(&self, keep_new: bool) -> Option<(RestoreAction, &Entry)> {
        match self.wanted.as_ref().filter(|wanted| !wanted.is_marker) {
            Some(wanted) if wanted.version_id == self.current.version_id => None,
            Some(wanted) if self.current.is_marker => Some((RestoreAction::Undelete, wanted)),
            Some(wanted) => Some((RestoreAction::Revert, wanted)),
            None if self.current.is_marker || keep_new => None,
            None => Some((RestoreAction::Hide, &self.current)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(serde::Deserialize)]
    struct Case {
        claim: String,
        /// Newest first: `v` or `m`, and the second.
        versions: String,
        time: u64,
        #[serde(default)]
        keep_new: bool,
        step: String,
    }

    #[test]
    fn a_restore_follows_the_table_that_the_console_follows() {
        for case in serde_json::from_str::<Vec<Case>>(include_str!("../../../../ci/console/restore_cases.json")).unwrap() {
            let mut versions = case.versions.split(' ').enumerate().map(|(place, version)| Entry {
                key: "key".into(),
                version_id: Some(place.to_string()),
                is_latest: place == 0,
                is_marker: version.starts_with('m'),
                modified_ms: 1000 * version[1..].parse::<u64>().unwrap(),
                etag: String::new(),
                size: 0,
                storage_class: None,
            });
            let mut history = KeyHistory::new(versions.next().unwrap(), 1000 * case.time);
            versions.for_each(|older| history.add(older));
            let step = history.step(case.keep_new).map(|(action, version)| format!("{action:?} {}", version.version_id.as_ref().unwrap()));
            assert_eq!(step.as_deref().unwrap_or("none").to_lowercase(), case.step, "{}", case.claim);
        }
    }
}
