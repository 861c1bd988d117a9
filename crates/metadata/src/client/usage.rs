//! The calls that sum and seed [usage](crate::machine::usage). They need no session.

use futures::future::{join, join_all};
use protocol::{BucketId, GroupId};
use runtime::time::Instant;
use std::collections::BTreeMap;
use std::ops::AddAssign;

use crate::format::commands::{Command, Query};
use crate::machine::tiers::ColdAmounts;
use crate::machine::usage::weight::{ExcessWeight, WeighedUsage};
use crate::machine::usage::{BUCKETS_MAX, UsageCounts};
use crate::{BucketRef, Error, Partitions, Range, Visit, Walks};

impl Walks {
    /// What each of `buckets` holds, in their order, or one of its partitions that did not answer. Every write that was acknowledged
    /// before the call is included. Each partition gets one query for 1000 of its buckets.
    #[runtime::boxed]
    pub async fn usage_of_buckets(&self, buckets: &[BucketRef], deadline: Instant) -> Vec<Result<UsageCounts, GroupId>> {
        sum_by_bucket(self, buckets, |visit, ids| async move { visit.walks.usage_in(visit.partition, ids, deadline).await }).await
    }

    /// The same with the [weight](crate::machine::usage::weight) of their metadata, which takes a second query.
    #[runtime::boxed]
    pub async fn weighed_usage(&self, buckets: &[BucketRef], deadline: Instant) -> Vec<Result<WeighedUsage, GroupId>> {
        let weights =
            sum_by_bucket(self, buckets, |visit, ids| async move { visit.walks.weights_in(visit.partition, ids, deadline).await });
        let (counts, weights) = join(self.usage_of_buckets(buckets, deadline), weights).await;
        counts.into_iter().zip(weights).map(|(counts, excess)| Ok(WeighedUsage::new(counts?, excess?))).collect()
    }

    /// What each of `buckets` has in the cold [tiers](crate::machine::tiers), as [`usage_of_buckets`](Self::usage_of_buckets).
    #[runtime::boxed]
    pub async fn cold_amounts(&self, buckets: &[BucketRef], deadline: Instant) -> Vec<Result<ColdAmounts, GroupId>> {
        sum_by_bucket(self, buckets, |visit, ids| async move { visit.walks.cold_amounts_in(visit.partition, ids, deadline).await }).await
    }

    async fn cold_amounts_in(&self, partition: GroupId, buckets: Vec<BucketId>, deadline: Instant) -> Result<Vec<ColdAmounts>, Error> {
        Ok(self.ask(partition, &Query::ColdAmounts { buckets }, deadline).await?.0)
    }

    async fn weights_in(&self, partition: GroupId, buckets: Vec<BucketId>, deadline: Instant) -> Result<Vec<ExcessWeight>, Error> {
        Ok(self.ask(partition, &Query::Weights { buckets }, deadline).await?.0)
    }

    async fn usage_in(&self, partition: GroupId, buckets: Vec<BucketId>, deadline: Instant) -> Result<Vec<UsageCounts>, Error> {
        Ok(self.ask(partition, &Query::UsageCounts { buckets }, deadline).await?.0)
    }

    /// Take one step in counting the buckets of an upgraded partition, from `from` on. Returns the `from` of the next step, or `None` if
    /// all are counted. Sends no command if there is nothing to count. Needs level 5.
    #[runtime::boxed]
    pub async fn seed_usage(&self, partition: GroupId, from: BucketId, deadline: Instant) -> Result<Option<BucketId>, Error> {
        self.seed(partition, Query::UnseededUsage { from }, |from| Command::SeedUsage { from, rows_max: u32::MAX }, deadline).await
    }

    /// The same for the weight of their metadata. Needs level 8.
    #[runtime::boxed]
    pub async fn seed_weights(&self, partition: GroupId, from: BucketId, deadline: Instant) -> Result<Option<BucketId>, Error> {
        self.seed(partition, Query::UnseededWeights { from }, |from| Command::SeedWeights { from, rows_max: u32::MAX }, deadline).await
    }

    async fn seed(
        &self,
        partition: GroupId,
        find: Query,
        step: fn(BucketId) -> Command,
        deadline: Instant,
    ) -> Result<Option<BucketId>, Error> {
        let (found, _): (Option<(BucketId, bool)>, _) = self.ask(partition, &find, deadline).await?;
        if let Some((from, true)) = found {
            self.command::<()>(partition, &step(from), deadline).await?;
        }
        Ok(found.map(|(next, _)| next))
    }
}

/// Adds up what the partitions of each of `buckets` answer. `ask` gets a visit and those of a page of buckets that its partition may
/// hold, and returns one item for each. Each page is a cover of its own: a split between two pages of one visit would count the first in
/// parent and child.
async fn sum_by_bucket<T, Fut>(walks: &Walks, buckets: &[BucketRef], ask: impl Fn(Visit, Vec<BucketId>) -> Fut) -> Vec<Result<T, GroupId>>
where
    T: Clone + Default + for<'a> AddAssign<&'a T>,
    Fut: Future<Output = Result<Vec<T>, Error>>,
{
    let mut indexes: BTreeMap<GroupId, Vec<usize>> = BTreeMap::new();
    for (index, bucket) in buckets.iter().enumerate() {
        bucket.partitions.without_children().iter().for_each(|lineage| indexes.entry(*lineage).or_default().push(index));
    }
    for indexes in indexes.values_mut() {
        indexes.sort_by_key(|index| buckets[*index].id);
    }
    let (ask, mut asked) = (&ask, Vec::new());
    for (lineage, indexes) in &indexes {
        asked.push(async move {
            let mut outcomes = Vec::new();
            for page in indexes.chunks(runtime::shrinkable("usage-page", BUCKETS_MAX, 2)) {
                let (first, last) = (buckets[page[0]].id, buckets[page[page.len() - 1]].id);
                let span = Range::new(Range::of_bucket(first).low, Range::of_bucket(last).high);
                let partitions = Partitions::new(walks, &[*lineage].into()).within(span);
                let ask_own = |visit: Visit| {
                    let ids: Vec<BucketId> = touched(page, buckets, visit.range()).iter().map(|index| buckets[*index].id).collect();
                    // Such a visit fails, which concerns no bucket.
                    async move { if ids.is_empty() { Ok(Vec::new()) } else { ask(visit, ids).await } }
                };
                let answers = partitions.cover(ask_own).await;
                outcomes.extend(answers.into_iter().map(|outcome| (page, outcome)));
            }
            outcomes
        });
    }
    let outcomes = join_all(asked).await;
    let mut sums = vec![Ok(T::default()); buckets.len()];
    for (page, outcome) in outcomes.iter().flatten() {
        let mut answer = outcome.result.iter().flatten();
        // This range begins where that of the visit did.
        for &index in touched(page, buckets, &outcome.range) {
            match (&mut sums[index], answer.next()) {
                _ if !outcome.concerns(&buckets[index]) => {}
                (Ok(sum), Some(counts)) => *sum += counts,
                (Err(_), _) => {}
                (sum, None) => *sum = Err(outcome.partition),
            }
        }
    }
    sums
}

/// The part of a `page` of indexes, sorted by their buckets' ids, from the bucket in which `range` begins to that in which it ends.
fn touched<'a>(page: &'a [usize], buckets: &[BucketRef], range: &Range) -> &'a [usize] {
    let from = &page[page.partition_point(|index| range.low.as_ref().is_some_and(|low| buckets[*index].id < low.bucket))..];
    &from[..from.partition_point(|index| range.high.as_ref().is_none_or(|high| buckets[*index].id <= high.bucket))]
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use crate::client::router::follow_table;
    use crate::machine::split::Child;
    use crate::{ActiveChild, Extent, Position};
    use futures::FutureExt;
    use std::cell::RefCell;

    #[test]
    fn a_partition_is_asked_only_about_the_buckets_in_its_range() {
        let (groups, lineage) = (crate::tests::cover::unconnected(), GroupId(1));
        let low = |group: u64| Position::new(BucketId(10 * group), "m");
        let child = |group: u64| (ActiveChild::new(lineage, GroupId(group), low(group)), Child::new(GroupId(group), Vec::new()));
        follow_table(&groups, (2..=4).map(child).collect());
        let (buckets, asked) =
            ([45, 20, 5].map(|id| BucketRef { id: BucketId(id), partitions: [lineage].into() }), RefCell::new(Vec::new()));
        let ask = |visit: Visit, ids: Vec<BucketId>| {
            let (group, ids) = (visit.partition.0, Vec::from_iter(ids.iter().map(|id| id.0)));
            asked.borrow_mut().push((group, ids.clone()));
            let extent = Extent::new(visit.range().clone(), (group < 4).then_some(GroupId(group + 1)));
            std::future::ready(visit.note(extent).map(|()| ids))
        };
        let sums: Vec<Result<u64, GroupId>> = sum_by_bucket(&Walks::new(groups), &buckets, ask).now_or_never().unwrap();
        assert_eq!(sums, [Ok(45), Ok(40), Ok(5)]);
        assert_eq!(asked.into_inner(), [(1, vec![5, 20]), (2, vec![20]), (4, vec![45])]);
    }
}
