//! The checks of master keys that cannot be unwrapped. One fault of the Transit engine is one finding, however many nodes and keys it affects.

use super::judging::Finding;
use super::text::named;
use super::{Overview, Root};
use crate::check::Subject;
use control::KeyObstacle;
use protocol::NodeId;
use std::collections::{BTreeMap, BTreeSet};

const NAMED_KEYS_MAX: usize = 5;

impl Overview {
    /// Nodes try only the current generations. What is known of former ones comes from the adoption of another secret, or from a walk.
    pub(super) fn undecryptable_objects(&self, root: &Root) -> Vec<Finding> {
        let advice = |key: &str| {
            format!(
                "`keepstone encryption-key retire {key}` lists them. If their key is gone for good, delete them, or run `keepstone \
                 lost-objects acknowledge` for a version that is locked. Then run `retire` again"
            )
        };
        let mut findings = Vec::new();
        for key in &root.keys_of_lost_secrets {
            let text = format!("objects that key {key} encrypted under the lost store secret cannot be read: {}", advice(key));
            findings.push(Finding::failed(Subject::Key(key.clone()), text));
        }
        for (key, obstacle) in root.key_obstacles.iter().filter(|(key, _)| !root.keys_of_lost_secrets.contains(key)) {
            let subject = Subject::Key(key.clone());
            match obstacle {
                KeyObstacle::Undecryptable(why) => {
                    let text = format!("objects under a former generation of key {key} could not be decrypted ({why}). {}", advice(key));
                    findings.push(Finding::failed(subject, text));
                }
                KeyObstacle::Outage(why) => {
                    let text = format!(
                        "objects under a former generation of key {key} need the Transit engine, which failed at the last try ({why}). \
                         Once it works, run `keepstone encryption-key retire {key}`"
                    );
                    findings.push(Finding::unknown(subject, text));
                }
                _ => {}
            }
        }
        findings
    }

    pub(super) fn unusable_transit_keys(&self) -> Vec<Finding> {
        let mut findings = self.transit_findings(false, "fail");
        let waiting = self.facts().filter(|(_, facts)| facts.untried_transit_keys.as_ref().is_some_and(|keys| !keys.is_empty()));
        let nodes: BTreeSet<NodeId> = waiting.map(|(node, _)| *node).collect();
        if !nodes.is_empty() {
            let text = format!("the Transit engine has not unwrapped all keys for {} yet: ask again in a few seconds", named(&nodes));
            findings.push(Finding::unknown(Subject::Cluster, text));
        }
        findings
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
        for (node, facts) in self.facts() {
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
