//! The case of the walk for lifecycles, while cluster time runs, stands or catches up.

use super::bench::{Bench, PARTITIONS, secs};
use super::groups::{BUCKETS, ROWS};
use super::script::{Call, Lifecycle};
use crate::{Verdict, demand, same};
use metadata::Cursor;
use protocol::BucketId;
use protocol::lifecycle::DAY_MS;
use rand::RngExt;
use runtime::time::sleep;

/// In seconds. Two rounds fit, even if each waits in vain for cluster time to settle.
const EVERY: u64 = 5;
const LASTS: u64 = 120;
/// What the clocks show at the start.
const START_MS: u64 = 1_000_000_000;
const STEP_MS_MAX: u64 = 300_000;

#[derive(Clone, Copy, PartialEq, Debug)]
enum ClusterTime {
    Runs,
    IsUnknown,
    Stands,
    AdvancesOnce,
    CatchesUp,
    CatchesUpInFits,
}

impl ClusterTime {
    /// It changes every 10 s. Unless it runs, it lags by hours.
    fn ms(self, second: u64) -> u64 {
        let (steps, behind) = (second / 10, START_MS / 2);
        match self {
            ClusterTime::Runs => START_MS + steps * 10_000 - 9_000,
            ClusterTime::IsUnknown => 0,
            ClusterTime::Stands => behind,
            ClusterTime::AdvancesOnce => behind + steps.min(1) * 10_000,
            ClusterTime::CatchesUp => behind + steps * STEP_MS_MAX,
            ClusterTime::CatchesUpInFits => behind + steps / 2 * STEP_MS_MAX + steps.div_ceil(2) * 10_000,
        }
    }
}

impl Bench {
    /// After each answer the walker rests four times as long as the answer took.
    pub(super) async fn walks_with_rests(&mut self) -> Verdict {
        self.state().time_ms = START_MS;
        self.state().lifecycles.insert((PARTITIONS[0], BucketId(1)), Lifecycle { due: [0].into(), ..Lifecycle::default() });
        self.tasks.push(
            repair::walk_for_expiry(self.control.clone(), self.walks.clone(), secs(1), DAY_MS, || vec![PARTITIONS[0]], Vec::new, drop).0,
        );
        for calls in 1..=3 {
            self.hold(Call::Walk).await?;
            // After a second the client would send the call again.
            sleep(secs(3) / 5).await;
            self.release();
            self.throughout(2, "the walker rests", |bench| bench.state().count(Call::Walk) == calls).await?;
        }
        Ok(())
    }

    /// No mark makes a row older than it is. All due rows of the led partitions go, whatever befalls the buckets and partitions before.
    pub(super) async fn expires(&mut self) -> Verdict {
        use ClusterTime::*;
        let time = self.pick(&[Runs, Runs, Runs, IsUnknown, Stands, AdvancesOnce, CatchesUp, CatchesUpInFits]);
        let [first, second, foreign] = PARTITIONS;
        let refused = self.pick(&[None, Some(Call::Lifecycles), Some(Call::MarkAge), Some(Call::Walk)]);
        self.state().refused.extend(refused.map(|call| (call, Some(first.0))));
        for (partition, bucket) in PARTITIONS.into_iter().flat_map(|partition| (1..=BUCKETS).map(move |id| (partition, BucketId(id)))) {
            let random = &mut self.random;
            // An earlier walk may have ended midway.
            let at = Vec::from_iter(random.random_ratio(1, 3).then(|| random.random_range(1..ROWS)));
            let due = (0..random.random_range(1..5)).map(|_| random.random_range(0..ROWS)).collect();
            let lifecycle = Lifecycle { cursor: Cursor { attempt: 1, walk: 3, at }, due, is_closed: random.random_ratio(1, 5) };
            self.state().lifecycles.insert((partition, bucket), lifecycle);
        }
        self.tasks.push(
            repair::walk_for_expiry(
                self.control.clone(),
                self.walks.clone(),
                secs(EVERY),
                DAY_MS,
                move || vec![first, second],
                Vec::new,
                drop,
            )
            .0,
        );
        // Each second makes one revision.
        for elapsed in 0..LASTS {
            self.state().revision = elapsed;
            self.state().time_ms = time.ms(elapsed);
            sleep(secs(1)).await;
        }
        let state = self.state();
        for (_, revision, ms) in &state.marks {
            demand(*ms >= START_MS + revision.0 * 1000 && *ms <= state.time_ms, || {
                format!("revision {revision:?} is marked as made by {ms}")
            })?;
        }
        for partition in PARTITIONS {
            let is_marked = state.marks.iter().any(|(of, revision, _)| *of == partition && revision.0 >= LASTS / 2);
            let is_reached =
                |calls: [Call; 2]| partition != foreign && (partition != first || refused.is_none_or(|call| !calls.contains(&call)));
            same("whether a partition has a recent mark", is_marked, time == Runs && is_reached([Call::Lifecycles, Call::MarkAge]))?;
            for ((_, bucket), lifecycle) in state.lifecycles.iter().filter(|((of, _), _)| *of == partition) {
                let expires = time != IsUnknown && !lifecycle.is_closed && is_reached([Call::Lifecycles, Call::Walk]);
                same(&format!("whether all due rows of bucket {bucket} in {partition} went"), lifecycle.due.is_empty(), expires)?;
            }
        }
        Ok(())
    }
}
