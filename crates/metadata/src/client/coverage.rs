//! The proof that the replies of some partitions speak for every position of a span.
//!
//! Always holds: **only ranges in replies count.** The table says where to begin, and a reply names the partition that follows its range.
//! So no child is missed: it is either asked, or it has inherited what its parent answered.
//!
//! - A visit with several replies counts with the narrowest range. Only there did it see every page.
//! - A reply must begin where the range before it ends. A replica that was created empty claims its whole lineage, and fails this.
//! - A reply must not reach into the range of a child that the table shows as active. Its partition has forgotten a split.

use protocol::GroupId;
use runtime::time::{Instant, now, sleep};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use crate::Error;
use crate::format::range::{Extent, Position, Range};

/// The pause before a call is repeated whose reply did not count.
const PAUSE: Duration = Duration::from_millis(100);

/// A partition that has taken over the positions of its lineage above `low`, up to the next one's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ActiveChild {
    /// The founding partition that it descends from.
    pub lineage: GroupId,
    pub partition: GroupId,
    pub low: Position,
}

impl ActiveChild {
    pub fn new(lineage: GroupId, partition: GroupId, low: Position) -> ActiveChild {
        ActiveChild { lineage, partition, low }
    }
}

/// Positions of one lineage that have no answer yet, and of which only the first owner is known.
#[derive(Clone, Debug)]
pub(crate) struct Stretch {
    pub lineage: GroupId,
    pub partition: GroupId,
    /// From the `low` of `partition` to that of `followed_by`.
    pub range: Range,
    followed_by: Option<GroupId>,
    span: Range,
}

impl Stretch {
    /// The children of a `table`, sorted by lineage and `low`, that begin or end a stretch of `lineage` that touches `span`.
    pub(crate) fn borders<'a>(lineage: GroupId, table: &'a [ActiveChild], span: &Range) -> &'a [ActiveChild] {
        let own = &table[table.partition_point(|child| child.lineage < lineage)..];
        let own = &own[..own.partition_point(|child| child.lineage == lineage)];
        let first = own.partition_point(|child| Some(&child.low) <= span.low.as_ref()).saturating_sub(1);
        let last = own.partition_point(|child| span.high.as_ref().is_none_or(|high| child.low < *high));
        &own[first..own.len().min(last.max(first) + 1)]
    }

    /// The stretches of `lineage` that touch `span`, in order.
    pub(crate) fn all<'a>(lineage: GroupId, table: impl Iterator<Item = &'a ActiveChild>, span: &Range) -> Vec<Stretch> {
        let mut children: Vec<&ActiveChild> = table.filter(|child| child.lineage == lineage).collect();
        children.sort_by(|one, other| one.low.cmp(&other.low));
        children.dedup_by(|later, earlier| later.low == earlier.low);
        let (mut all, mut partition, mut low) = (Vec::new(), lineage, None);
        for child in children {
            let range = Range::new(low.replace(child.low.clone()), Some(child.low.clone()));
            all.push(Stretch { lineage, partition, range, followed_by: Some(child.partition), span: span.clone() });
            partition = child.partition;
        }
        all.push(Stretch { lineage, partition, range: Range::new(low, None), followed_by: None, span: span.clone() });
        all.retain(|stretch| stretch.range.overlaps(span));
        all
    }

    fn accepts(&self, Extent { range, next }: &Extent) -> bool {
        let is_linked = if range.high == self.range.high { *next == self.followed_by } else { next.is_some() };
        range.low == self.range.low && !range.is_empty() && range.intersection(&self.range) == *range && is_linked
    }

    /// What is left of the span here behind an accepted extent.
    fn behind(&self, extent: &Extent) -> Option<Stretch> {
        let (partition, range) = (extent.next?, Range::new(Some(extent.range.high.clone()?), self.range.high.clone()));
        range.overlaps(&self.span).then(|| Stretch { partition, range, ..self.clone() })
    }
}

/// The replies of one visit to the first partition of a stretch.
pub(crate) struct Tally {
    pub stretch: Stretch,
    replies: Mutex<Replies>,
}

#[derive(Clone, Default)]
struct Replies {
    narrowest: Option<Extent>,
    /// Of the first call that ended without a reply that counts.
    failure: Option<Error>,
}

impl Tally {
    pub(crate) fn new(stretch: Stretch) -> Tally {
        Tally { stretch, replies: Mutex::default() }
    }

    /// Make a call, and repeat it until `deadline` while its reply does not count. Such a reply is never returned. `call` itself waits
    /// for a silent partition.
    pub(crate) async fn count<T, Fut>(&self, deadline: Instant, call: impl Fn() -> Fut) -> Result<T, Error>
    where
        Fut: Future<Output = Result<(T, Extent), Error>>,
    {
        loop {
            let (answer, extent) = call().await.map_err(|error| self.fail(error))?;
            if self.stretch.accepts(&extent) || now() + PAUSE >= deadline {
                return self.note(extent).map(|()| answer);
            }
            sleep(PAUSE).await;
        }
    }

    /// Count one reply. If that is not possible, the visit has failed.
    pub(crate) fn note(&self, extent: Extent) -> Result<(), Error> {
        if !self.stretch.accepts(&extent) {
            let partition = self.stretch.partition;
            return Err(self.fail(Error::Unavailable(format!("partition {partition} does not answer for the range of keys that it owns"))));
        }
        let narrowest = &mut self.replies().narrowest;
        if narrowest.as_ref().is_none_or(|before| extent.range.intersection(&before.range) == extent.range) {
            *narrowest = Some(extent);
        }
        Ok(())
    }

    /// The positions that the visit stood for, whether it has answered for them, and where to go on.
    pub(crate) fn end(&self) -> (Range, Result<(), Error>, Option<Stretch>) {
        let Replies { narrowest, failure } = self.replies().clone();
        let Some(extent) = narrowest else {
            let unasked = || Error::Unavailable(format!("partition {} has not answered", self.stretch.partition));
            return (self.stretch.range.clone(), Err(failure.unwrap_or_else(unasked)), None);
        };
        let rest = self.stretch.behind(&extent);
        (extent.range, failure.map_or(Ok(()), Err), rest)
    }

    fn fail(&self, error: Error) -> Error {
        self.replies().failure.get_or_insert_with(|| error.clone());
        error
    }

    fn replies(&self) -> MutexGuard<'_, Replies> {
        self.replies.lock().expect("nothing panics under this lock")
    }
}
