//! Checks that an abandoned creation, deletion or setting of a bucket is soon finished, and that partitions obey the lifecycle which
//! clients are shown.

use super::logs::Logs;
use crate::violation::Violation;
use metadata::Range;
use node_server::inspect;
use runtime::time;
use std::time::Duration;

/// Simulated time after the last fault: until it counts as abandoned, until a gateway looks, and for what is left to do.
const WITHIN: Duration = Duration::from_secs(75);

/// Waits until `unfinished` names none.
pub(super) async fn judge(unfinished: impl Fn() -> Vec<String>) -> Vec<Violation> {
    let deadline = time::now() + WITHIN;
    loop {
        let left = unfinished();
        if left.is_empty() || time::now() >= deadline {
            let text = |bucket| format!("no node finishes the change of {bucket}");
            return left.into_iter().map(|bucket| Violation::new("bucket-left-half-done", text(bucket))).collect();
        }
        time::sleep(Duration::from_secs(1)).await;
    }
}

/// Partitions whose lifecycle differs from the root group's. No answer shows that, until objects expire by a rule that was removed.
pub(super) fn lifecycles_differ(logs: &Logs) -> Vec<Violation> {
    // A recovered group may have lost the last setting.
    if !logs.sees_all() || !logs.founded_anew().is_empty() {
        return Vec::new();
    }
    let mut found = Vec::new();
    for bucket in inspect::buckets(logs.root().rows()) {
        let Some(shown) = inspect::settled_lifecycle(logs.root().rows(), &bucket.name) else { continue };
        let of_lineages = logs.partitions().filter(|shadow| bucket.partitions.contains(&shadow.lineage()));
        let holders = of_lineages.filter(|shadow| shadow.split().ownership.range.overlaps(&Range::of_bucket(bucket.id)));
        for group in holders.filter(|shadow| shadow.lifecycle_rules(bucket.id) != shown.rules).map(|shadow| shadow.group) {
            let text = format!("group {group} obeys another lifecycle of {} than clients are shown", bucket.name);
            found.push(Violation::new("lifecycle-as-shown", text));
        }
    }
    found
}
