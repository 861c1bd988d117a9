//! Sums up what holds garbage in the whole cluster: the reads that the nodes report, silent nodes, deferrals and the metadata copy.
//!
//! Each request for work has the age of its node's oldest read. A node that has more to tell also sends a [`ReadReport`].
//!
//! Always holds: a node without a recent report names no keys and does not count as restarted, so its oldest read holds all garbage.

use super::RootLeader;
use control::Error;
use control::messages::garbage_holds::{GarbageHolds, KEYS_OF_CLUSTER_MAX, KEYS_OF_NODE_MAX, ReadAges, ReadReport};
use protocol::NodeId;
use protocol::limits::SUSPECT_AFTER;
use runtime::time::{Instant, now, since};
use std::sync::OnceLock;
use std::time::Duration;

/// Reads that last longer are not waited for.
pub(super) const READS_MAX: Duration = Duration::from_hours(24);
/// How long reads may last at a gateway that is not heard.
const UNHEARD_READS: Duration = Duration::from_hours(1);

/// An [annex](consensus::Client::annex) by which a node tells its own root service of the metadata copy that it has had made after its
/// start. Garbage from before that start has no grace period, which would cover an error in the copy's age. So it waits for this copy.
#[derive(Default)]
pub struct StartCopy(OnceLock<Instant>);

impl StartCopy {
    /// All copies have every write that was acknowledged before `begun`.
    pub fn note_made(&self, begun: Instant) {
        self.0.get_or_init(|| begun);
    }
}

impl RootLeader {
    pub(crate) fn hear_of_reads(&self, node: NodeId, report: ReadReport) {
        let reads = ReadAges::new(report.reads.all(), KEYS_OF_NODE_MAX);
        self.state().healing.read_reports.insert(node, (now(), ReadReport { reads, ..report }));
    }

    /// The longest of all holds, or `None` while deletions are deferred.
    pub(crate) fn reading_ms(&self) -> Result<Option<u64>, Error> {
        let holds = self.garbage_holds(false)?;
        let longest = holds.copy_age.max(holds.reads.oldest());
        Ok((!holds.is_deferred).then(|| u64::try_from(longest.as_millis()).expect("at most a day")))
    }

    /// No read counts as more than a day. A silent gateway may still be reading any key, and counts as at least an hour.
    ///
    /// Deletions are deferred until all nodes have had time to report, and while a live node does not report. Such a node runs an older
    /// build, which would also take deleted shards for damage. Without `uses_reports`, which is cheaper, no key is named.
    pub(crate) fn garbage_holds(&self, uses_reports: bool) -> Result<GarbageHolds, Error> {
        let cluster = self.cluster()?;
        let state = self.state();
        let healing = &state.healing;
        let bypassed = state.bypassed_drive(&cluster);
        let needed = state.liveness.drive_spaces().filter(|(drive, ..)| Some(*drive) != bypassed);
        let copy_age = self.groups.annex::<crate::CopyHold>().delay(needed.map(|(_, free, total)| (free, total)));
        let mut is_deferred = healing.since.is_none_or(|led| since(led) < SUSPECT_AFTER);
        let mut reads = Vec::new();
        let mut gateway_age = Some(Duration::ZERO);
        for node in &cluster.bootstrap.map.nodes {
            let repairer = healing.repairers.get(&node.id);
            let Some(repairer) = repairer.filter(|repairer| since(repairer.asked) < SUSPECT_AFTER) else {
                is_deferred |= state.liveness.silence(node.id) < SUSPECT_AFTER;
                // Its reads could last any time, but space must be reclaimed eventually.
                reads.push((None, repairer.map_or(UNHEARD_READS, |last| UNHEARD_READS.max(last.reading))));
                gateway_age = None;
                continue;
            };
            is_deferred |= repairer.defers_deletions;
            match healing.read_reports.get(&node.id).filter(|(heard, _)| uses_reports && since(*heard) < SUSPECT_AFTER) {
                Some((heard, report)) => {
                    // The unnamed age grows too, and so covers the reads that have begun since the report.
                    let ago = since(*heard);
                    reads.extend(report.reads.all().map(|(home, age)| (home, age.saturating_add(ago))));
                    gateway_age = gateway_age.map(|oldest| oldest.max(report.gateway_age.saturating_add(ago)));
                }
                None => {
                    reads.push((None, repairer.reading + since(repairer.asked)));
                    gateway_age = None;
                }
            }
        }
        drop(state);
        let reads = ReadAges::new(reads.into_iter().map(|(home, age)| (home, age.min(READS_MAX))), KEYS_OF_CLUSTER_MAX);
        let start_copy = self.groups.annex::<StartCopy>().0.get().copied();
        let start_copy_age = if copy_age.is_zero() { Some(Duration::ZERO) } else { start_copy.map(since) };
        Ok(GarbageHolds { is_deferred, reads, copy_age, start_copy_age, gateway_age })
    }
}
