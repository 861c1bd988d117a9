//! Hooks for the simulator: small limits, probes and waypoints. They do nothing in production.

/// The size of a page, batch or file: `usual` in production, `small` in a simulation whose plan lists `name`. Short runs then cross
/// borders that production crosses only with millions of objects. All nodes of a run get the same answer, for as long as they run.
#[inline(always)]
pub fn shrinkable<T>(name: &'static str, usual: T, small: T) -> T {
    if crate::side::is_shrunk(name) { small } else { usual }
}

/// Feed the event hash of a simulation with something that happened: a reply to a client, a step of the nemesis. Nothing
/// in production.
#[inline(always)]
pub fn note_event(kind: &'static str, bytes: &[u8]) {
    crate::side::note(kind, bytes);
}

/// Report that this id of `kind` was issued. It must be unique over all machines and restarts. A simulation reports a repeat as a
/// violation. Does nothing in production.
#[inline(always)]
pub fn never_twice(kind: &'static str, id: &[u64]) {
    crate::side::never_twice(kind, id);
}

/// Report a step to the simulator's judge, which checks it at once against the state of all machines. Each call site documents its numbers.
/// Does nothing in production.
#[inline(always)]
pub fn tell(kind: &'static str, numbers: &[u64]) {
    crate::side::tell(kind, numbers);
}

/// The names of all waypoints. `docs/internals/runtime.md` says where each one is.
pub const WAYPOINTS: &[&str] = &[
    "backup-before-manifest",
    "backup-hold-placed",
    "backup-manifest-written",
    "backup-page-asked",
    "backup-retired",
    "bucket-creation-begun",
    "bucket-creation-live",
    "bucket-creation-open-everywhere",
    "bucket-deletion-begun",
    "bucket-deletion-closed-everywhere",
    "bucket-deletion-done",
    "bucket-deletion-removed-everywhere",
    "bucket-deletion-reopened-everywhere",
    "bucket-deletion-uploads-discarded",
    "bucket-spreading-begun",
    "bucket-spreading-everywhere",
    "bucket-step-in-one-partition",
    "bucket-taken-over",
    "consensus-batch-durable",
    "consensus-batch-written",
    "consensus-before-checkpoint",
    "consensus-before-vote",
    "consensus-checkpoint-before-log-cut",
    "consensus-checkpoint-queued",
    "consensus-compaction-before-checkpoint",
    "consensus-crippled-before-asking",
    "consensus-diverged-before-mark",
    "consensus-diverged-marked",
    "consensus-drive-opened",
    "consensus-founder-without-manifest",
    "consensus-leader-before-answer",
    "consensus-leader-entered-joint",
    "consensus-leader-left-joint",
    "consensus-lost-log-before-creation",
    "consensus-lost-log-file-removed",
    "consensus-manifest-renamed",
    "consensus-replica-left",
    "consensus-replica-made",
    "consensus-replica-standing",
    "consensus-snapshot-before-log-reset",
    "consensus-snapshot-before-manifest",
    "consensus-snapshot-before-seal",
    "consensus-snapshot-page",
    "consensus-vote-durable",
    "copy-source-chosen",
    "drive-fence-durable",
    "drive-fence-written",
    "drive-fill-cut",
    "drive-fill-verified",
    "drive-index-renamed",
    "drive-shards-written",
    "drive-slot-read",
    "drive-slot-renamed",
    "drive-tombstones-durable",
    "drive-void-written",
    "expiry-rows-found",
    "failover-fenced",
    "failover-noted",
    "failover-remembered",
    "failover-started",
    "failover-survivor-stopped",
    "founding-drive-noted",
    "gateway-before-commit",
    "gateway-between-blobs",
    "gateway-committed-before-reply",
    "gateway-key-deleted",
    "gateway-volume-before-opening",
    "gateway-volume-before-slots",
    "join-node-entered",
    "lifecycle-begun",
    "lifecycle-done",
    "lifecycle-set-everywhere",
    "mover-before-rebind",
    "mover-copy-written",
    "new-drive-formatted",
    "new-drive-log-created",
    "new-drive-mapped",
    "note-renamed",
    "placement-dismissal-recorded",
    "placement-sealed-for-work",
    "placement-voter-dismissed",
    "placement-voters-raised",
    "removal-found-empty",
    "repair-before-removing-a-stray",
    "repair-filling-begun",
    "repair-slot-filled",
    "repair-volume-found-empty",
    "repair-volume-unreferenced",
    "repair-volumes-fenced",
    "replication-before-complete",
    "replication-sent",
    "replication-upload-created",
    "restore-group-fenced",
    "restore-group-loaded",
    "restore-group-started",
    "restore-segment-set-aside",
    "restore-state-durable",
    "split-abandoned",
    "split-activated",
    "split-before-prune",
    "split-before-set-range",
    "split-begun",
    "split-child-barred",
    "split-converted",
    "split-forking",
    "split-frozen",
    "split-handed-over",
    "split-learners-added",
    "split-learners-ready",
    "split-outcome-recorded",
    "split-state-converted",
    "split-state-renamed",
    "split-table-noted",
    "upload-aborted",
    "upload-before-complete",
    "upload-completed",
    "upload-created",
    "versioning-begun",
    "versioning-done",
    "versioning-set-everywhere",
];

/// A point in the code, such as "after the commit, before the reply", where a simulation can inject a fault. It also counts as a probe. If
/// it is armed, the task waits until the simulator releases or kills it. Always ready in production. See [`WAYPOINTS`].
#[inline(always)]
pub async fn waypoint(name: &'static str) {
    crate::side::waypoint(name).await;
}

/// As [`waypoint`], for blocking code in a job of a drive. Outside a job it does not wait.
#[inline(always)]
pub fn blocking_waypoint(name: &'static str) {
    crate::side::blocking_waypoint(name);
}

/// Note that a rare state was reached. A sweep prints which were never reached.
#[macro_export]
macro_rules! probe {
    ($name:literal) => {
        $crate::side::probe($name)
    };
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_names_every_waypoint() {
        let manual = include_str!("../../../sim/lists/waypoints.md");
        for name in super::WAYPOINTS {
            assert!(manual.contains(&format!("`{name}`")), "{name}");
        }
    }
}
