//! The checks of master keys that the Transit engine wraps. One cause is one finding, however many nodes and keys it affects.

use super::judging::Finding;
use super::text::named;
use super::{Overview, Root};
use crate::check::Subject;
use protocol::NodeId;
use std::collections::{BTreeMap, BTreeSet};

const NAMED_KEYS_MAX: usize = 5;

impl Overview {
    pub(super) fn unusable_transit_keys(&self) -> Vec<Finding> {
        self.transit_findings(false, "fail")
    }

    pub(super) fn unrenewed_transit_keys(&self) -> Vec<Finding> {
        self.transit_findings(true, "will fail within 5 minutes")
    }

    pub(super) fn unfinished_key_moves(&self, root: &Root) -> Vec<Finding> {
        let finding = |key: &String| {
            let text = format!(
                "the move of key {key} is unfinished, so some objects may still be wrapped as before. Keep every Transit key, and \
                 unless the move still runs, run `keepstone encryption-key retire {key}`"
            );
            Finding::failed(Subject::Key(key.clone()), text)
        };
        root.moving_keys.iter().map(finding).collect()
    }

    fn transit_findings(&self, is_held: bool, effect: &str) -> Vec<Finding> {
        let mut causes: BTreeMap<&str, (BTreeSet<NodeId>, BTreeSet<&str>)> = BTreeMap::new();
        for (node, facts) in &self.facts {
            for failure in facts.transit_failures.iter().flatten().filter(|failure| failure.is_held == is_held) {
                let (nodes, keys) = causes.entry(&failure.cause).or_default();
                nodes.insert(*node);
                keys.insert(&failure.key);
            }
        }
        Finding::of_cluster(causes.into_iter().map(|(cause, (nodes, keys))| {
            let noun = if keys.len() == 1 { "key" } else { "keys" };
            let more = if keys.len() > NAMED_KEYS_MAX { " and others" } else { "" };
            let names = Vec::from_iter(keys.into_iter().take(NAMED_KEYS_MAX)).join(", ");
            format!("requests for objects under {noun} {names}{more} {effect} on {}: {cause}", named(&nodes))
        }))
    }
}
