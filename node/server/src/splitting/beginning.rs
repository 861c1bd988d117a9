//! Begins the split of one partition when the root leader says that it is due, or finds what stands in its way.
//!
//! Always holds: a partition that should not split costs no request. One without a median is not walked again until it has doubled.

use super::findings::LeaderFindings;
use super::step::PartitionFacts;
use control::partitions::{SplitDesk, SplitObstacle};
use metadata::split::Median;
use metadata::{Position, Walks};
use node_local::table_follower::border;
use protocol::{BucketId, GroupId};
use runtime::jobs::RoundFailure;
use runtime::probe;
use runtime::time::{Instant, now, since};
use std::time::Duration;

/// The longest wait for one answer.
const WAIT: Duration = Duration::from_secs(10);
/// Between two looks at an obstacle.
const LOOK_AGAIN: Duration = Duration::from_secs(5);
/// The same for a large partition without a median, unless it doubles. Its keys may change while its size does not.
const WALK_AGAIN: Duration = Duration::from_hours(1);
/// A median is kept this long for a split that the root leader has put off.
const MEDIAN_AGE_MAX: Duration = Duration::from_mins(5);

pub(super) struct SplitStarter {
    walks: Walks,
    control: control::Client,
    partition: GroupId,
    median: Option<(Median, Instant)>,
    /// The median is that of the load, and not of the bytes.
    is_for_load: bool,
    obstacle: Option<FoundObstacle>,
}

struct FoundObstacle {
    obstacle: SplitObstacle,
    at: Instant,
    /// The partition's size then, if it was measured.
    used_bytes: Option<u64>,
}

impl SplitStarter {
    pub(super) fn new(walks: Walks, control: control::Client, partition: GroupId) -> SplitStarter {
        SplitStarter { walks, control, partition, median: None, is_for_load: false, obstacle: None }
    }

    /// Whether the root group now has an open split of the partition.
    pub(super) async fn try_begin(
        &mut self,
        desk: &SplitDesk,
        facts: &PartitionFacts<'_>,
        findings: LeaderFindings,
    ) -> Result<bool, RoundFailure> {
        let (partition, used_bytes) = (self.partition, findings.measured.map(|measured| measured.used_bytes));
        self.obstacle.take_if(|found| !found.holds(since(found.at), used_bytes));
        if self.obstacle.is_some() || !desk.is_due(partition) {
            return Ok(false);
        }
        let is_for_load = desk.is_due_for_load(partition);
        let load_border = findings.load_border.filter(|at| is_for_load && facts.state.ownership.range.split_at(at).is_some());
        if is_for_load && load_border.is_none() {
            return Ok(false);
        }
        if std::mem::replace(&mut self.is_for_load, is_for_load) != is_for_load {
            self.median = None;
        }
        self.median.take_if(|(median, at)| since(*at) > MEDIAN_AGE_MAX || facts.state.ownership.range.split_at(&median.at).is_none());
        let low = match self.fetch_position(load_border).await? {
            Ok(at) => border(&at),
            Err(obstacle) => {
                self.obstacle = Some(FoundObstacle { obstacle, at: now(), used_bytes });
                return Ok(false);
            }
        };
        match self.control.begin_split(partition, facts.recovery_number, low, now() + WAIT).await {
            Ok(row) => tracing::info!(%partition, child = %row.child, "a partition begins to split"),
            Err(control::Error::Refused(why)) => {
                probe!("split-put-off-by-the-root");
                tracing::debug!(%partition, why, "a split must wait");
                return Ok(false);
            }
            Err(error) => return Err(error.into()),
        }
        runtime::probe::waypoint("split-begun").await;
        Ok(true)
    }

    pub(super) fn obstacle(&self) -> Option<SplitObstacle> {
        self.obstacle.as_ref().map(|found| found.obstacle.clone())
    }

    /// The median at `at`. A successor lacks its counts, which only refine the usage of one bucket until it is pruned.
    pub(super) fn take_median(&mut self, at: &Position) -> Median {
        self.median.take().map(|(median, _)| median).filter(|median| median.at == *at).unwrap_or_else(|| {
            probe!("split-continued-by-a-successor");
            Median::uncounted(at.clone())
        })
    }

    /// Where to split, or why not now.
    async fn fetch_position(&mut self, load_border: Option<Position>) -> Result<Result<Position, SplitObstacle>, metadata::Error> {
        let (walks, partition) = (&self.walks, self.partition);
        if let Some((median, _)) = &self.median {
            return Ok(Ok(median.at.clone()));
        }
        if walks.restore_mark(partition, now() + WAIT).await?.is_some() {
            return Ok(Err(SplitObstacle::UnconfirmedRestore));
        }
        if !is_seeded(|from| walks.seed_usage(partition, from, now() + WAIT)).await?
            || !is_seeded(|from| walks.seed_weights(partition, from, now() + WAIT)).await?
        {
            return Ok(Err(SplitObstacle::UnseededUsage));
        }
        let median = match load_border {
            Some(at) => Some(walks.count_to(partition, at, WAIT).await?),
            None => walks.median(partition, WAIT).await?,
        };
        let Some(median) = median else {
            probe!("split-found-no-median");
            return Ok(Err(SplitObstacle::Indivisible));
        };
        Ok(Ok(self.median.insert((median, now())).0.at.clone()))
    }
}

impl FoundObstacle {
    fn holds(&self, age: Duration, used_bytes: Option<u64>) -> bool {
        match (&self.obstacle, self.used_bytes.zip(used_bytes)) {
            (SplitObstacle::Indivisible, Some((then, present))) => age < WALK_AGAIN && present / 2 < then,
            _ => age < LOOK_AGAIN,
        }
    }
}

/// Whether the steps of a seeding reach their end without staying in one bucket. The job that seeds does the long walks, at its pace.
async fn is_seeded<Fut>(step: impl Fn(BucketId) -> Fut) -> Result<bool, metadata::Error>
where
    Fut: Future<Output = Result<Option<BucketId>, metadata::Error>>,
{
    let mut from = BucketId(0);
    loop {
        match step(from).await? {
            None => return Ok(true),
            Some(next) if next > from => from = next,
            Some(_) => return Ok(false),
        }
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn a_large_partition_without_a_median_stays_whole_until_it_has_doubled() {
        let found = |used_bytes| FoundObstacle { obstacle: SplitObstacle::Indivisible, at: now(), used_bytes };
        assert_eq!([199, 200].map(|present| found(Some(100)).holds(LOOK_AGAIN, Some(present))), [true, false]);
        assert!(!found(None).holds(LOOK_AGAIN, None), "a small one is walked again for the next request");
    }
}
