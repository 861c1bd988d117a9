//! [`Partitions`]: the one way to ask or tell all partitions of a cluster or of a bucket.
//!
//! Always holds: success means that every position of the span, in every lineage, lies in the range of a partition that has replied to
//! all calls of its visit. A list of partitions never counts as all of them: one may have split since the list was read.

use futures::future::{join_all, try_join_all};
use protocol::{BlobId, BucketId, GroupId, Lineages};
use runtime::time::{Instant, now};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::client::coverage::{ActiveChild, Stretch, Tally};
use crate::error::malformed;
use crate::format::range::Extent;
use crate::format::range::Range;
use crate::machine::blob::ASKED_MAX;
use crate::{BucketRef, Error, Walks};

/// Partitions that are asked at once about the same blobs.
const ASKED_AT_ONCE: usize = 16;

/// The partitions that own a span of positions in some lineages, whichever they are when they are asked.
#[derive(Clone)]
pub struct Partitions {
    walks: Walks,
    lineages: Vec<GroupId>,
    span: Range,
    table: Vec<ActiveChild>,
}

/// The turn of one partition.
pub struct Visit {
    pub partition: GroupId,
    /// The founding partition that it is, or descends from.
    pub lineage: GroupId,
    /// Make the calls with this client: it counts their replies. A visit without a reply fails.
    pub walks: Walks,
    tally: Arc<Tally>,
}

/// The outcome of one visit.
#[derive(Debug)]
pub struct VisitOutcome<T> {
    pub partition: GroupId,
    pub lineage: GroupId,
    /// The positions that `result` stands for.
    pub range: Range,
    pub result: Result<T, Error>,
}

/// Visits one partition after another: see [`Partitions::cover_in_turn`].
pub struct Cover {
    walks: Walks,
    /// The next is the last.
    left: Vec<Stretch>,
    current: Option<Arc<Tally>>,
    failure: Option<Error>,
}

impl Partitions {
    /// All partitions of these `lineages`. Those of a cluster are its founding partitions.
    pub fn new(walks: &Walks, lineages: &Lineages) -> Partitions {
        Partitions { walks: walks.clone(), lineages: lineages.without_children().to_vec(), span: Range::WHOLE, table: Vec::new() }
    }

    /// All partitions that may hold keys of `bucket`.
    pub fn of_bucket(walks: &Walks, bucket: &BucketRef) -> Partitions {
        Partitions::new(walks, &bucket.partitions).within(Range::of_bucket(bucket.id))
    }

    /// The owners of each bucket in a lineage, with its `items`. Buckets that have the same owners by the table are joined.
    pub fn grouped<T>(walks: &Walks, items: BTreeMap<(GroupId, BucketId), Vec<T>>) -> Vec<(Partitions, Vec<T>)> {
        let mut grouped: BTreeMap<Vec<GroupId>, (Partitions, Vec<T>)> = BTreeMap::new();
        for ((lineage, bucket), items) in items {
            let own = Partitions::new(walks, &[lineage].into()).within(Range::of_bucket(bucket));
            let (owners, all) = grouped.entry(own.expected()).or_insert_with(|| (own.clone(), Vec::new()));
            // The buckets come in rising order.
            owners.span.high = own.span.high;
            all.extend(items);
        }
        grouped.into_values().collect()
    }

    /// Only those that own a position of `span`.
    pub fn within(self, span: Range) -> Partitions {
        Partitions { span, ..self }
    }

    /// With children beyond those of [`follow_table`](crate::client::router::follow_table), so that they too are asked at once.
    pub fn with_table(self, table: Vec<ActiveChild>) -> Partitions {
        Partitions { table, ..self }
    }

    /// Visit all of them at once, and wait for each, also when one fails. The outcomes are in the order of lineages and ranges, and their
    /// ranges leave no gap. So all have answered exactly if no outcome is an error. There is none if there is no lineage.
    pub async fn cover<T, Fut>(&self, visit: impl Fn(Visit) -> Fut) -> Vec<VisitOutcome<T>>
    where
        Fut: Future<Output = Result<T, Error>>,
    {
        let each: Vec<_> = self.stretches().into_iter().map(|stretch| self.follow(stretch, &visit)).collect();
        join_all(each).await.into_iter().flatten().collect()
    }

    /// [`Partitions::cover`] that fails as soon as one fails, and drops the other visits.
    pub async fn try_cover<T, Fut>(&self, visit: impl Fn(Visit) -> Fut) -> Result<Vec<T>, Error>
    where
        Fut: Future<Output = Result<T, Error>>,
    {
        self.check_lineages()?;
        let each: Vec<_> = self.stretches().into_iter().map(|stretch| self.try_follow(stretch, &visit)).collect();
        Ok(try_join_all(each).await?.into_iter().flatten().collect())
    }

    /// Visit one after another, as for long walks: `while let Some(visit) = cover.next_visit()? { .. }`.
    pub fn cover_in_turn(&self) -> Cover {
        let left = self.stretches().into_iter().rev().collect();
        Cover { walks: self.walks.clone(), left, current: None, failure: self.check_lineages().err() }
    }

    /// Which of `blobs` some partition references now. Each partition is asked, also about no blob, and has `wait` for each answer.
    ///
    /// A recovered group may have lost references. Before giving up the other blobs, check [`Partitions::recoveries`] and
    /// [`Partitions::has_gone_back`].
    #[runtime::boxed]
    pub async fn references(&self, blobs: &[BlobId], wait: Duration) -> Result<BTreeSet<BlobId>, Error> {
        let turns = &runtime::sync::Semaphore::new(ASKED_AT_ONCE);
        let ask = |visit: Visit| async move {
            let _turn = turns.acquire().await;
            let (mut left, mut named) = (blobs.to_vec(), Vec::new());
            loop {
                let asked = left.split_off(left.len().saturating_sub(ASKED_MAX));
                named.extend(visit.walks.named(visit.partition, asked, now() + wait).await?);
                if left.is_empty() {
                    return Ok(named);
                }
            }
        };
        Ok(self.try_cover(ask).await?.into_iter().flatten().collect())
    }

    /// The partitions that are known so far, with all that this client has visited. Use it to vouch for answers, never to ask them all.
    pub fn known(&self) -> Vec<GroupId> {
        let mut children = self.walks.visited_children();
        let followed = self.walks.routes().table();
        children.extend(followed.iter().chain(&self.table).map(|child| (child.partition, child.lineage)));
        children.retain(|_, lineage| self.lineages.contains(lineage));
        self.lineages.iter().copied().chain(children.into_keys()).collect()
    }

    /// The owners of the span by the table, without a request. Use it for hints and shares, never to ask them all.
    pub fn expected(&self) -> Vec<GroupId> {
        self.stretches().iter().map(|stretch| stretch.partition).collect()
    }

    /// Whether none that has answered holds foreign rows now. Until then [`Partitions::references`] may include blobs that their owner
    /// has deleted. It asks only partitions that have taken part in a split.
    #[runtime::boxed]
    pub async fn are_pruned(&self, wait: Duration) -> Result<bool, Error> {
        for partition in self.known() {
            if self.walks.narrowed_state(partition, now() + wait).await?.is_some_and(|state| state.pruning.is_some()) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// [`Walks::recoveries`] of all that have answered, and of the root group.
    pub fn recoveries(&self) -> BTreeMap<GroupId, u64> {
        self.walks.recoveries(&self.known())
    }

    /// [`Walks::has_gone_back`] of all that have answered.
    pub fn has_gone_back(&self) -> bool {
        self.walks.has_gone_back(&self.known())
    }

    fn check_lineages(&self) -> Result<(), Error> {
        if self.lineages.is_empty() { Err(malformed("there is no partition to ask")) } else { Ok(()) }
    }

    fn stretches(&self) -> Vec<Stretch> {
        let followed = self.walks.routes().table();
        let borders = |lineage: GroupId| Stretch::borders(lineage, &followed, &self.span).iter().chain(&self.table);
        self.lineages.iter().flat_map(|lineage| Stretch::all(*lineage, borders(*lineage), &self.span)).collect()
    }

    /// Visit the partitions of a stretch, each of which names the next.
    async fn follow<T, Fut>(&self, first: Stretch, visit: &impl Fn(Visit) -> Fut) -> Vec<VisitOutcome<T>>
    where
        Fut: Future<Output = Result<T, Error>>,
    {
        let (mut outcomes, mut next) = (Vec::new(), Some(first));
        while let Some(stretch) = next {
            let begun = Visit::new(&self.walks, stretch);
            let (partition, lineage, tally) = (begun.partition, begun.lineage, begun.tally.clone());
            let result = visit(begun).await;
            let (range, counted, rest) = tally.end();
            // Otherwise the partition has only shown the way.
            if range.overlaps(&self.span) {
                outcomes.push(VisitOutcome { partition, lineage, range, result: result.and_then(|answer| counted.map(|()| answer)) });
            }
            next = rest;
        }
        outcomes
    }

    async fn try_follow<T, Fut>(&self, first: Stretch, visit: &impl Fn(Visit) -> Fut) -> Result<Vec<T>, Error>
    where
        Fut: Future<Output = Result<T, Error>>,
    {
        self.follow(first, visit).await.into_iter().map(|outcome| outcome.result).collect()
    }
}

impl Walks {
    /// How many partitions own keys of `bucket`, by the table.
    pub fn partition_count(&self, bucket: &BucketRef) -> usize {
        Partitions::of_bucket(self, bucket).expected().len()
    }
}

impl Cover {
    /// End the former visit, and begin the next. `None`: all partitions have answered. If one has not, the others still get their turn,
    /// and the error comes in place of `None`.
    pub fn next_visit(&mut self) -> Result<Option<Visit>, Error> {
        if let Some(tally) = self.current.take() {
            let (_, counted, rest) = tally.end();
            self.failure = self.failure.take().or(counted.err());
            self.left.extend(rest);
        }
        let Some(stretch) = self.left.pop() else { return self.failure.clone().map_or(Ok(None), Err) };
        let visit = Visit::new(&self.walks, stretch);
        self.current = Some(visit.tally.clone());
        Ok(Some(visit))
    }
}

impl Visit {
    fn new(walks: &Walks, stretch: Stretch) -> Visit {
        let (partition, lineage, tally) = (stretch.partition, stretch.lineage, Arc::new(Tally::new(stretch)));
        Visit { partition, lineage, walks: walks.counting(tally.clone()), tally }
    }

    /// Count an answer that did not come through [`Visit::walks`], such as exported rows. After an error it must not be used.
    pub fn note(&self, extent: Extent) -> Result<(), Error> {
        self.tally.note(extent)
    }

    /// The partition owns no other positions. It may have given the upper ones to a child.
    pub(crate) fn range(&self) -> &Range {
        &self.tally.stretch.range
    }

    /// Make and count a call of another client, as [`Tally::count`].
    pub(crate) async fn count<T, Fut>(&self, deadline: Instant, call: impl Fn() -> Fut) -> Result<T, Error>
    where
        Fut: Future<Output = Result<(T, Extent), Error>>,
    {
        self.tally.count(deadline, call).await
    }
}

impl<T> VisitOutcome<T> {
    /// Whether it stands for some keys of `bucket`.
    pub fn concerns(&self, bucket: &BucketRef) -> bool {
        bucket.partitions.contains(&self.lineage) && self.range.overlaps(&Range::of_bucket(bucket.id))
    }
}
