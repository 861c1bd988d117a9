//! Cases of what waits for an operator's confirmation.

use super::bench::{Bench, HOME, PARTITIONS, secs};
use super::fills::Ending::Filled;
use super::script::Lifecycle;
use crate::Verdict;
use protocol::lifecycle::DAY_MS;
use protocol::{BlobId, BucketId, WriterId};
use runtime::time::now;

impl Bench {
    /// A fill keeps an unreferenced blob that only a stray slot has.
    pub(super) async fn keeps_what_a_recovery_forgot(&mut self) -> Verdict {
        self.stock_with(2, &self.layout()).await;
        self.put(&[(HOME, self.slot)]).await;
        self.recover_partition();
        self.fill().await;
        self.ends(Filled(&[])).await
    }

    pub(super) async fn expires_once_confirmed(&mut self) -> Verdict {
        let of = (PARTITIONS[0], BucketId(1));
        self.state().time_ms = 1;
        self.state().lifecycles.insert(of, Lifecycle { due: [0].into(), ..Lifecycle::default() });
        self.recover(of.0);
        self.tasks
            .push(repair::walk_for_expiry(self.control.clone(), self.walks.clone(), secs(1), DAY_MS, move || vec![of.0], Vec::new, drop).0);
        // While cluster time stands, a round takes 50 s.
        self.throughout(60, "nothing expires", |bench| !bench.state().lifecycles[&of].due.is_empty()).await?;
        self.lift_obstacles();
        self.within(60, "the row expires", |bench| bench.state().lifecycles[&of].due.is_empty()).await
    }

    pub(super) async fn audits_in_bulk_once_confirmed(&mut self) -> Verdict {
        let (layout, mut orphans) = (self.layout(), Vec::new());
        self.stock_with(1, &layout).await;
        for key_hash in 0..120 {
            let (blob, mut encoded) = (self.new_blob(), self.encode(10));
            encoded.header.home.key_hash = key_hash;
            self.write(blob, &encoded, &layout[..1]).await;
            orphans.push(blob);
        }
        let deleted = |bench: &Bench| orphans.iter().filter(|blob| bench.state().is_buried(bench.volume, **blob)).count();
        // A confirmation of as many other orphans does not cover these.
        let mut counted = control::CountedOrphans::default();
        (0..120).for_each(|counter| counted.add(BlobId { writer: WriterId(9), counter }));
        self.store_row(&counted);
        self.audit(10, 4);
        self.throughout(40, "all orphans stay", |bench| deleted(bench) == 0).await?;
        self.state().deletable.extend(orphans.iter().map(|blob| (*blob, now())));
        self.state().confirmed.orphans = 120;
        self.within(60, "all orphans are deleted", |bench| deleted(bench) == orphans.len()).await
    }
}
