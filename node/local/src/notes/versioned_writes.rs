//! Writes the versions of one note to several places, some of which may fail or hang.
//!
//! Always holds: a place has at most one write under way. Two would share the temporary file, and the older could be renamed last.

use futures::future::{BoxFuture, join_all};
use runtime::disk;
use runtime::time::timeout;
use std::collections::BTreeMap;
use std::time::Duration;

/// What each place has, and is being given.
pub(crate) struct VersionedWrites<Place> {
    durable: BTreeMap<Place, u64>,
    under_way: BTreeMap<Place, (u64, BoxFuture<'static, disk::Result<()>>)>,
}

impl<Place: Ord + Copy> VersionedWrites<Place> {
    pub(crate) fn new() -> Self {
        VersionedWrites { durable: BTreeMap::new(), under_way: BTreeMap::new() }
    }

    /// Begins the write of each idle place that lacks `version`, and waits at most `wait` for these. The other `writes` are dropped unbegun.
    /// Returns whether the version is durable in some place, or there is none.
    pub(crate) async fn round(&mut self, version: u64, writes: Vec<(Place, BoxFuture<'static, disk::Result<()>>)>, wait: Duration) -> bool {
        let has_no_place = writes.is_empty();
        self.settle(Duration::ZERO, |_| true).await;
        let due: BTreeMap<_, _> = writes
            .into_iter()
            .filter(|(place, _)| self.durable.get(place) != Some(&version) && !self.under_way.contains_key(place))
            .collect();
        let begun: Vec<Place> = due.keys().copied().collect();
        self.under_way.extend(due.into_iter().map(|(place, write)| (place, (version, write))));
        self.settle(wait, |place| begun.contains(place)).await;
        has_no_place || self.durable.values().any(|durable| *durable == version)
    }

    /// Whether `version` is durable in `place`.
    pub(crate) fn has(&self, place: Place, version: u64) -> bool {
        self.durable.get(&place) == Some(&version)
    }

    async fn settle(&mut self, wait: Duration, is_chosen: impl Fn(&Place) -> bool) {
        let (mut places, mut writes) = (Vec::new(), Vec::new());
        for (place, (version, write)) in self.under_way.iter_mut().filter(|(place, _)| is_chosen(place)) {
            places.push((*place, *version));
            writes.push(timeout(wait, write));
        }
        let outcomes = join_all(writes).await;
        for ((place, version), outcome) in places.into_iter().zip(outcomes) {
            let Ok(outcome) = outcome else { continue };
            self.under_way.remove(&place);
            match outcome {
                Ok(()) => _ = self.durable.insert(place, version),
                Err(error) => tracing::debug!(%error, "cannot write a note yet"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use futures::channel::oneshot;

    #[test]
    fn a_write_that_hangs_does_not_count_and_is_not_overtaken() {
        runtime::process::block_on(async {
            let (mut writes, wait) = (VersionedWrites::new(), Duration::from_millis(1));
            let (finish, finished) = oneshot::channel();
            assert!(!writes.round(1, vec![('a', finished.map(|_| Ok(())).boxed())], wait).await);
            let done = || vec![('a', futures::future::ok(()).boxed())];
            assert!(!writes.round(2, done(), wait).await, "the first write is still under way");
            finish.send(()).unwrap();
            assert!(writes.round(2, done(), wait).await);
        });
    }
}
