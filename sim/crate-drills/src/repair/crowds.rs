//! Cases with more works, slots or blobs than a node takes at a time. Its memory and its reports stay bounded, and all get their turn.

use super::bench::{Bench, HOME, NEVER, PARTITIONS, secs};
use super::fills::Ending::{Abandoned, Filled};
use super::script::Call;
use crate::{Verdict, demand, same};
use protocol::layout::SlotAddress;
use runtime::shrinkable;
use runtime::time::sleep;
use std::collections::BTreeSet;

impl Bench {
    pub(super) async fn meets_a_crowd(&mut self) -> Verdict {
        match self.pick(&["works", "works", "unreadable blobs", "damaged slots", "last copies", "garbage", "garbage", "orphans"]) {
            "works" => self.fills_several_slots().await,
            "unreadable blobs" => self.meets_many_unreadable_blobs().await,
            "damaged slots" => self.reports_many_damaged_slots().await,
            "last copies" => self.reports_many_last_copies().await,
            "garbage" => self.collects_a_long_queue().await,
            _ => self.audits_many_orphans().await,
        }
    }

    /// While the target takes nothing, it has four chunks for all its works, or two on a small node. Work that is withdrawn gives its
    /// chunk to the others.
    async fn fills_several_slots(&mut self) -> Verdict {
        let are_large = shrinkable("chunk-bytes", false, true) && self.maybe("large blobs", 2);
        let (chunk, shard_bytes) = if are_large { (3, 100_000 / self.k) } else { (shrinkable("rebuild-chunk", 512, 8), 10) };
        let source = if self.maybe("from stray slots", 2) { (HOME, self.slot) } else { self.own() };
        let chunks = shrinkable("fill-memory", 4, 2);
        let mut works = Vec::new();
        for _ in 0..chunks + 2 {
            let (volume, mut blobs) = (self.next_volume(1), Vec::new());
            self.stock_with(0, &self.layout()).await;
            for _ in 0..=chunk {
                blobs.push(self.put_sized(shard_bytes, &[source]).await);
            }
            self.record(PARTITIONS[0], &blobs);
            self.begin_work(HOME);
            works.push((volume, blobs));
        }
        // Single reads show which blobs the node holds at once.
        self.refuse(Call::Batch);
        self.keep(NEVER, NEVER).await;
        self.hold(Call::Read).await?;
        sleep(secs(1)).await;
        same("the blobs that are read at once", self.state().read.len(), chunks * chunk.min(8))?;
        let turn = self.take_turn().await;
        self.release();
        sleep(secs(3)).await;
        let read = self.state().read.clone();
        let (begun, waiting): (Vec<_>, Vec<_>) = works.iter().partition(|(_, blobs)| blobs.iter().any(|blob| read.contains(blob)));
        self.state().works.retain(|work| waiting.iter().any(|(volume, _)| *volume == work.volume));
        sleep(secs(3)).await;
        drop(turn);
        same("the blobs in memory, and their works", (read.len(), begun.len()), (chunks * chunk, chunks))?;
        self.within(30, "the other works end", |bench| bench.state().works.is_empty()).await?;
        for (volume, _) in waiting {
            let shards = self.drive(HOME).await.slot(SlotAddress { volume: *volume, ..self.address(self.slot) }).map(|slot| slot.usage().0);
            let drive = self.state().volumes[volume].slots[usize::from(self.slot.0)].drive;
            same("the drive of a filled slot, and its shards", (drive, shards), (HOME, Ok(chunk as u64 + 1)))?;
        }
        Ok(())
    }

    /// A fill retries as many blobs as it may remember, 80 if that limit is small. It is abandoned at the chunk that brings more.
    async fn meets_many_unreadable_blobs(&mut self) -> Verdict {
        let many = shrinkable("rebuild-chunk", 520, 130);
        let count = if shrinkable("later-blobs", false, true) { self.pick(&[80, many, many]) } else { 10 };
        self.stock_with(0, &self.layout()).await;
        self.stock_with(count, &[self.own()]).await;
        self.refuse(Call::Batch);
        self.refuse(Call::Read);
        self.fill().await;
        if count > 80 {
            self.ends(Abandoned).await?;
            return demand(self.state().read.len() < count, || format!("{count} unreadable blobs are remembered"));
        }
        self.within(10, "all blobs were tried", |bench| bench.state().read.len() == count).await?;
        self.state().refused.clear();
        self.ends(Filled(&[])).await
    }

    /// A report has 8 damaged slots of a drive. Neither those nor files that are looked at again and again hide a later one.
    async fn reports_many_damaged_slots(&mut self) -> Verdict {
        let (others, mut damaged) = (self.others.clone(), BTreeSet::new());
        for _ in 0..18 {
            let unknown = self.volume;
            self.file((HOME, self.slot)).await;
            self.next_volume(1);
            self.state().volumes.remove(&unknown);
        }
        self.place_slot(HOME);
        for _ in 0..11 {
            self.store(&others[..1]).await;
            damaged.insert(self.volume);
            self.next_volume(1);
        }
        self.stock_with(1, &self.layout()).await;
        self.store(&others).await;
        damaged.insert(self.volume);
        self.keep(NEVER, 2).await;
        let (mut reported, mut longest) = (BTreeSet::new(), 0);
        for _ in 0..40 {
            sleep(secs(1)).await;
            let report = self.state().report.clone().map(|report| report.damaged).unwrap_or_default();
            longest = longest.max(report.len());
            reported.extend(report.into_iter().map(|(_, volume, _)| volume));
        }
        same("the longest report, and the volumes of all", (longest, reported), (8, damaged))
    }

    /// No slot is reported before it was needed for 8 s. Those that do not fit a report follow when the first are needed no more.
    async fn reports_many_last_copies(&mut self) -> Verdict {
        const SLOTS: usize = 28;
        for _ in 0..SLOTS {
            self.next_volume(1);
            self.store(&[(HOME, self.slot)]).await;
        }
        self.keep(NEVER, NEVER).await;
        self.throughout(7, "nothing is reported", |bench| bench.state().last_copies.is_empty()).await?;
        sleep(secs(10)).await;
        let told: BTreeSet<_> = self.state().last_copies.iter().map(|copy| copy.at.volume).collect();
        same("the slots of a report", told.len(), shrinkable("told-last-copies", SLOTS, 24))?;
        self.state().records.retain(|_, record| !told.contains(&record.blobs[0].volume));
        self.within(20, "only the others are reported", |bench| {
            let state = bench.state();
            state.last_copies.len() == SLOTS - told.len() && state.last_copies.iter().all(|copy| !told.contains(&copy.at.volume))
        })
        .await
    }
}
