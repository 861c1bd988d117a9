//! Checks the judge itself: the versions that it takes to be living are those that clients read back. Other checks skip, in silence, a
//! version that it has forgotten.

use super::Judge;
use crate::violation::Violation;
use jepsen_like::history::{Action, History, ObservedObject, Outcome};
use jepsen_like::workload::{BucketContents, READER};
use metadata::rows::decode_with;
use std::collections::{BTreeMap, BTreeSet};

/// By bucket and key: the sizes of its versions, without markers, in ascending order.
pub type LivingSizes = BTreeMap<(String, String), Vec<u64>>;

impl Judge {
    /// The versions that keys have now, by the judge's account.
    pub fn living_sizes(&self) -> LivingSizes {
        let (state, mut living) = (self.advanced(), LivingSizes::new());
        let names: BTreeMap<_, _> =
            node_server::inspect::buckets(state.logs.root().rows()).into_iter().map(|bucket| (bucket.id, bucket.name)).collect();
        for (group, key, written, _) in state.logs.living() {
            let rows = state.logs.shadow(group).rows().rows();
            let record = rows.get(&written.row).and_then(|value| decode_with::<protocol::Version>(&written.row, &value).ok()?.1.record());
            let Some(name) = names.get(&written.bucket) else { continue };
            living.entry((name.to_string(), key.to_owned())).or_default().extend(record.map(|record| record.bytes));
        }
        living.values_mut().for_each(|sizes| sizes.sort_unstable());
        living
    }

    /// All was just read back, and `before` is the judge's account from before that. A key that a late write changed meanwhile is skipped.
    pub fn knows_the_living(
        &self,
        before: &LivingSizes,
        history: &History,
        read_back: &BTreeMap<String, BucketContents>,
    ) -> Vec<Violation> {
        // That is told where it happened.
        if !self.advanced().logs.sees_all() {
            return Vec::new();
        }
        let (judged, mut found) = (self.living_sizes(), Vec::new());
        for (bucket, contents) in read_back.iter().filter(|(_, contents)| contents.listed.is_ok()) {
            let read = read_sizes(bucket, contents, history);
            let judged_keys = judged.keys().filter(|(of, _)| of == bucket).map(|(_, key)| key);
            for key in judged_keys.chain(read.keys()).collect::<BTreeSet<_>>() {
                let place = (bucket.clone(), key.clone());
                let is_told = !matches!(contents.finals.get(key), Some(Err(_) | Ok(ObservedObject::Wrong(_))));
                if is_told && judged.get(&place) == before.get(&place) && judged.get(&place) != read.get(key) {
                    let (judged, read) = (judged.get(&place), read.get(key));
                    let text = format!("{bucket}/{key} has versions of {judged:?} bytes for the judge, and of {read:?} for its clients");
                    found.push(Violation::new("judge-knows-the-living", text));
                }
            }
        }
        found
    }
}

/// By key: the sizes in the last listing of versions, or else those of the last reads.
fn read_sizes(bucket: &str, contents: &BucketContents, history: &History) -> BTreeMap<String, Vec<u64>> {
    let mut objects: Vec<(&String, u64)> = Vec::new();
    for (key, read) in &contents.finals {
        if let Ok(ObservedObject::Value(value)) = read {
            objects.push((key, value.bytes));
        }
    }
    for operation in history.operations.iter().filter(|operation| operation.client == READER && operation.bucket == bucket) {
        if let (Action::ListVersions(list), Outcome::Versions(page)) = (&operation.action, &operation.outcome) {
            if list.behind.is_none() {
                objects.clear();
            }
            objects.extend(page.versions.iter().filter_map(|version| Some((&version.key, version.value?.bytes))));
        }
    }
    objects.sort_unstable();
    let mut sizes = BTreeMap::<String, Vec<u64>>::new();
    for (key, bytes) in objects {
        sizes.entry(key.clone()).or_default().push(bytes);
    }
    sizes
}
