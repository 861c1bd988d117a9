//! What scrub, audit, comparisons, lifecycles and garbage collection cost, with their rounds shrunk from days to seconds.

use super::meter::{Background, MARGIN, Meter, PERIODIC_CALLS, Unit::*, waited};
use super::{BUCKET, Store};
use crate::Verdict;
use crate::cluster::served;
use jepsen_like::s3::Request;
use runtime::time;
use sim::plan::Knobs;
use std::time::Duration;

const ROUND: Duration = Duration::from_secs(20);
const COLLECT_AFTER: Duration = Duration::from_secs(2);
const OBJECTS: usize = 12;
/// Expires the objects under `old/` after a day, which lasts a round.
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><ID>old</ID><Filter><Prefix>old/</Prefix></Filter><Status>Enabled</Status>\
    <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";

/// Each round visits every slot, record and rule once. The margin also covers the removal of four objects.
const ROUNDS: Background = Background {
    in_ten_seconds: &[
        (Commands, 4),
        (Queries, 210),
        (SlotCalls, 90),
        (LeaderCalls, 480),
        (RaftCasts, 2440),
        (OtherCalls, PERIODIC_CALLS),
        (Syncs, 31),
        (DiskOperations, 2900),
    ],
    at_once: &[
        (Commands, 12),
        (Queries, 40),
        (SlotCalls, 90),
        (LeaderCalls, 60),
        (RaftCasts, 400),
        (OtherCalls, 24),
        (Syncs, 70),
        (DiskOperations, 400),
    ],
};
/// The time from a deletion until its shards are gone, as measured.
const COLLECTED_MS: u64 = 8_000;

/// `knobs` with short rounds.
pub(super) fn hurried(knobs: Knobs) -> Knobs {
    let ms = ROUND.as_millis() as u64;
    Knobs { scrub_within_ms: ms, audit_after_ms: ms, day_ms: Some(ms), collect_after_ms: COLLECT_AFTER.as_millis() as u64, ..knobs }
}

impl Store {
    pub(super) async fn upkeep_costs_little(&mut self) -> Verdict {
        let mut objects = Vec::new();
        for nth in 0..OBJECTS {
            objects.push(self.store(&format!("{}/{nth}", ["kept", "deleted", "old"][nth % 3]), 1).await?);
        }
        let under = |prefix: &'static str| objects.iter().filter(move |object| object.key.starts_with(prefix));
        let client = self.client();
        self.rounds_pass("rounds without findings").await?;

        let (meter, begun) = (Meter::read(&self.cluster), time::now());
        for object in under("deleted/") {
            served("a deletion", || client.delete(BUCKET, &object.key)).await?;
        }
        for object in under("deleted/") {
            self.await_gone(object).await?;
        }
        waited("the collection of deleted objects", begun, MARGIN * COLLECTED_MS)?;
        meter.demand(&self.cluster, "the collection of deleted objects", 0, &[], ROUNDS)?;

        let (meter, begun) = (Meter::read(&self.cluster), time::now());
        let lifecycle = Request::bucket("PUT", BUCKET).query("lifecycle", "").source(LIFECYCLE);
        served("a lifecycle", || client.call_whole(&lifecycle)).await?;
        for object in under("old/") {
            self.await_gone(object).await?;
        }
        waited("the expiry of old objects", begun, ROUND.as_millis() as u64 + MARGIN * COLLECTED_MS)?;
        meter.demand(&self.cluster, "the expiry of old objects", 0, &[], ROUNDS)?;
        // Two thirds of the shards are dead, so their slots are vacuumed once.
        time::sleep(3 * ROUND).await;
        self.rounds_pass("rounds with a lifecycle that has nothing left to do").await
    }

    async fn rounds_pass(&self, what: &str) -> Verdict {
        let meter = Meter::read(&self.cluster);
        time::sleep(2 * ROUND).await;
        meter.demand(&self.cluster, what, 0, &[], ROUNDS)
    }
}
