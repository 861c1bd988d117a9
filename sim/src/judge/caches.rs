//! Checks that cached root rows are current once changes stop. A node that follows the root's changes trusts its cache at any age.

use super::Judge;
use crate::cluster::Cluster;
use crate::violation::Violation;
use consensus::rows::MemoryRows;
use protocol::Volume;
use runtime::time;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// News are on their way for so long at most: a watcher that lost its leader asks others.
const WITHIN: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(100);

/// What one node takes for granted.
struct NodeCache {
    node: usize,
    buckets: Vec<Arc<control::Bucket>>,
    volumes: Vec<Arc<Volume>>,
    identities: Option<Vec<control::Identity>>,
}

impl Judge {
    /// Whether the caches of all running nodes come to agree with the root group's rows. Ask before a restart empties them.
    pub async fn caches_are_current(&self) -> Vec<Violation> {
        judge(&self.cluster, |kept| differing(kept, self.advanced().logs.root().rows())).await
    }
}

async fn judge(cluster: &Cluster, differing: impl Fn(&NodeCache) -> Vec<String>) -> Vec<Violation> {
    let deadline = time::now() + WITHIN;
    loop {
        let mut wrong = Vec::new();
        for (index, machine) in cluster.machines.iter().enumerate().filter(|(_, machine)| !machine.is_dead()) {
            let Some(node) = cluster.node(index) else { continue };
            // On its machine: whether changes are heard of is judged by its clock.
            let ((buckets, volumes), identities) = machine.spawn(async move { (node.covered(), node.covered_identities()) }).await;
            wrong.extend(differing(&NodeCache { node: index, buckets, volumes, identities }));
        }
        if wrong.is_empty() || time::now() >= deadline {
            return wrong.into_iter().map(|text| Violation::new("cached-as-told", text)).collect();
        }
        time::sleep(PAUSE).await;
    }
}

/// Where it is not what the rows of the root group are.
fn differing(kept: &NodeCache, root: &MemoryRows) -> Vec<String> {
    let (mut found, node) = (Vec::new(), kept.node + 1);
    for bucket in &kept.buckets {
        let row = node_server::inspect::bucket(root, &bucket.name);
        if row.as_ref() != Some(&**bucket) {
            found.push(format!("node {node} takes bucket {} for granted, and {}", bucket.name, differences(&**bucket, row.as_ref())));
        }
    }
    for volume in &kept.volumes {
        let row = node_server::inspect::volume(root, volume.id);
        if row.as_ref() != Some(&**volume) {
            found.push(format!("node {node} takes volume {} for granted, and {}", volume.id, differences(&**volume, row.as_ref())));
        }
    }
    if let Some(identities) = &kept.identities {
        let rows = node_server::inspect::identities(root);
        if rows != *identities {
            let others = |identity: &&control::Identity| !(rows.contains(identity) && identities.contains(identity));
            let names: BTreeSet<&str> = identities.iter().chain(&rows).filter(others).map(|one| one.access_key.as_str()).collect();
            let names: Vec<&str> = names.into_iter().collect();
            found.push(format!("node {node} takes identities for granted, and these are other ones: {}", names.join(", ")));
        }
    }
    found
}

/// The fields in which a row is not what is kept of it.
fn differences<T: Serialize>(kept: &T, row: Option<&T>) -> String {
    let Some(row) = row else { return "there is none".to_owned() };
    let value = |of: &T| serde_json::to_value(of).unwrap_or_default();
    let (Value::Object(kept), Value::Object(row)) = (value(kept), value(row)) else { return "it is another one".to_owned() };
    let others = row.iter().filter(|(field, is)| kept.get(*field) != Some(*is));
    others.map(|(field, is)| format!("its {field} is {is}, not {}", kept.get(field).unwrap_or(&Value::Null))).collect::<Vec<_>>().join(", ")
}
