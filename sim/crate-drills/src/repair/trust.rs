//! The case of the gate: each kind of evidence against each job that deletes.

use super::bench::{Bench, HOME, NEVER, NODE, PARTITIONS, secs};
use super::script::{Call, Lifecycle};
use crate::{Verdict, done, same};
use control::directory::StoredRow;
use control::trust::{Basis, Distrust, Purpose};
use control::{DivergedReplica, Doubt, MissedRestoreRow, Row};
use protocol::lifecycle::DAY_MS;
use protocol::{BucketId, ROOT, wire};
use runtime::time::{now, sleep};
use std::collections::BTreeSet;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cause {
    PartitionWentBack,
    RootWentBack,
    MissingShards,
    Divergence,
    MissedRestore,
    OwnDeferral,
    OthersDeferral,
}

/// Seconds in which each job has a turn. While cluster time stands, a round of the lifecycles takes 50 s.
const TURN: u64 = 65;

impl Bench {
    /// Garbage, an orphan, a due row, an empty volume and the file of a removed one stay while `cause` stands, and then go.
    pub(super) async fn deletes_only_with_trust(&mut self, cause: Cause) -> Verdict {
        let partition = PARTITIONS[0];
        let deferral = (cause == Cause::OwnDeferral).then(|| self.control.defer_deletions());
        match cause {
            Cause::PartitionWentBack => self.store_row(&Doubt::went_back(partition, NODE, 0, 1)),
            Cause::RootWentBack => self.store_row(&Doubt::went_back(ROOT, NODE, 0, 1)),
            Cause::MissingShards => self.store_row(&Doubt::missing_shards(partition)),
            Cause::Divergence => self.store_row(&DivergedReplica::of_copy(partition, NODE, HOME)),
            Cause::MissedRestore => self.store_row(&MissedRestoreRow { fences: [(partition, 1)].into(), is_confirmed: false }),
            Cause::OthersDeferral => self.refuse(Call::Reading),
            Cause::OwnDeferral => {}
        }
        let layout = self.layout();
        let used = self.volume;
        self.stock_with(1, &layout).await;
        let orphan = self.put(&layout).await;
        self.queue(partition, &[used], Some(now()));
        self.state().deletable.insert(orphan, now());
        self.state().time_ms = 1;
        self.state().lifecycles.insert((partition, BucketId(1)), Lifecycle { due: [0].into(), ..Lifecycle::default() });
        let empty = self.next_volume(1);
        self.stock_with(0, &layout).await;
        self.state().retired.insert(empty);
        let removed = self.next_volume(1);
        self.file((HOME, self.slot)).await;
        self.state().volumes.remove(&removed);
        self.state().removed.push(removed);

        self.tasks.push(self.collector().run(move || vec![partition], BTreeSet::new));
        self.tasks.push(
            repair::walk_for_expiry(self.control.clone(), self.walks.clone(), secs(1), DAY_MS, move || vec![partition], Vec::new, drop).0,
        );
        self.tasks.push(self.keeper.inventory().remove_volumes(self.keeper.losses().clone(), || true));
        self.audit(10, 4);
        self.keep(NEVER, NEVER).await;
        let gone = |bench: &Bench| {
            let is_file_gone = !bench.has_stray();
            let state = bench.state();
            let has_expired = state.lifecycles.values().all(|lifecycle| lifecycle.due.is_empty());
            [state.queue.is_empty(), state.is_buried(used, orphan), has_expired, state.removed.contains(&empty), is_file_gone]
        };
        let mut verdict = self.throughout(TURN, "nothing is deleted", |bench| gone(bench) == [false; 5]).await;
        if verdict.is_ok() {
            drop(deferral);
            self.state().directory.clear();
            self.lift_obstacles();
            verdict = self.within(2 * TURN, "all is deleted", |bench| gone(bench) == [true; 5]).await;
        }
        verdict.map_err(|text| format!("{text}; gone are garbage, orphan, row, volume, file: {:?}", gone(self)))
    }

    /// A drive that cannot be compared defers deletions, also after the deferral of the start has ended.
    pub(super) async fn defers_until_compared(&mut self) -> Verdict {
        self.state().are_groups_silent = true;
        self.keep(NEVER, NEVER).await;
        sleep(secs(5)).await;
        let trust = self.control.trust(Purpose::Unreferenced, Basis::default(), now() + secs(1)).await;
        same("why deletions wait", trust.err(), Some(Distrust::Deferred))
    }

    /// A partition goes back, and an election takes it past the revision that it has shown.
    pub(super) async fn sees_through_a_jump(&self) -> Verdict {
        for revision in [1 << 40, 1 << 41] {
            self.state().revision = revision;
            done("a query", metadata::Partitions::new(&self.walks, &[PARTITIONS[0]].into()).references(&[], secs(5)).await)?;
        }
        same("whether the partition has gone back", self.walks.has_gone_back(&PARTITIONS), true)
    }

    pub(super) fn store_row<R: Row>(&self, row: &R) {
        let value = wire::decode(&wire::encode(&wire::encode(row))).expect("an encoded row is a list of bytes");
        self.state().directory = [(format!("{}/last", R::TABLE), StoredRow { revision: 1, value })].into();
    }
}
