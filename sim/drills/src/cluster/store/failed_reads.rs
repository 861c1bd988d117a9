//! The trial of losses that only a read can find. The slots are intact and agree, and no regular walk comes in its time.

use super::loss_rows::ANSWER_WAIT;
use crate::cluster::shards::Stored;
use crate::cluster::{BUCKET, PARITY, PATIENCE, Store, answered, served};
use crate::{Verdict, demand, done, same};
use protocol::layout::SlotAddress;
use rand::RngExt;
use runtime::side::Machine;
use runtime::time::{now, since, sleep};
use std::collections::BTreeSet;
use std::time::Duration;

/// After a read of a lost object, the status is not well within this time.
const NOTICED_WITHIN: Duration = Duration::from_secs(10);
/// A node waits at least this long before it checks a failed read.
const CHECKED_AFTER: Duration = Duration::from_secs(1);
/// A search that was requested has begun by then.
const BEGUN_WITHIN: Duration = Duration::from_secs(15);

impl Store {
    /// One failed read has all lost objects named. Offline drives, a deleted object and known losses start no search.
    pub(super) async fn reads_find_losses(&mut self) -> Verdict {
        self.await_level().await?;
        let mut objects = Vec::new();
        for key in ["kept", "deleted", "lost-read", "lost-unread", "lost-later"] {
            objects.push(self.store(key, 1).await?);
        }
        if self.random.random() {
            // A partition needs some keys to split.
            for nth in 0..20 {
                self.put(&format!("a-{nth}"), 10).await?;
            }
            let operator = self.cluster.operator();
            done(
                "the split",
                operator.split_partition(self.cluster.bootstrap.partitions.without_children()[0], |_| {}, now() + PATIENCE).await,
            )?;
        }
        self.offline_drives_start_no_search(&objects[0]).await?;
        self.short_object_is_copied(&objects[0]).await?;
        self.deleted_object_starts_no_search(&objects[1]).await?;

        self.lose(&objects[2]).await?;
        self.lose(&objects[3]).await?;
        self.await_status(true, PATIENCE).await?;
        self.read_fails("lost-read").await?;
        self.await_status(false, NOTICED_WITHIN).await?;
        let mut lost = BTreeSet::from(["lost-read", "lost-unread"]);
        self.await_report(&lost, lost.len()).await?;
        let status = self.cluster.operator().overview(now() + ANSWER_WAIT).await.to_string();
        demand(lost.iter().all(|key| status.contains(key)), || format!("{lost:?} are lost, and the status says:\n{status}"))?;

        let steps = self.search_steps().await?;
        for key in lost.iter().cycle().take(8) {
            self.read_fails(key).await?;
        }
        same("the steps of searches after reads of known losses", self.search_steps().await?, steps)?;

        // Its row will sort before the known ones, which must not pass for it.
        self.lose(&objects[4]).await?;
        self.read_fails("lost-later").await?;
        lost.insert("lost-later");
        self.await_report(&lost, lost.len()).await?;
        let client = self.client();
        for key in lost {
            served("a deletion", || client.delete(BUCKET, key)).await?;
        }
        let operator = self.cluster.operator();
        let review = done("the review", done("the inventory", operator.inventory(now() + PATIENCE).await)?.review_losses().await)?;
        demand(!review.doubts.is_empty(), || "shards have vanished from intact slots, and there is no doubt".to_owned())?;
        done("the confirmation", operator.confirm_losses(&review, now() + PATIENCE).await)?;
        self.await_status(true, PATIENCE).await
    }

    /// One slot has a tombstone for a live blob, as after an undone deletion. After a start, the status is well only once it is whole.
    async fn short_object_is_copied(&mut self, object: &Stored) -> Verdict {
        let shard = self.shards().into_iter().find(|shard| shard.blob == object.blobs[0]).ok_or("no shard is stored")?;
        let all = done("the inventory", self.cluster.operator().inventory(now() + PATIENCE).await)?;
        let volume = done("the layout", all.control.refresh_volume(shard.volume, now() + PATIENCE).await)?;
        let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: shard.slot };
        done("a tombstone", all.storage.delete(volume.slots[usize::from(at.slot.0)], at, object.blobs.clone(), now() + PATIENCE).await)?;
        self.cluster.machines.iter().for_each(Machine::kill);
        self.cluster.machines.iter().for_each(Machine::restart);
        self.await_status(true, PATIENCE * 2).await?;
        sim::judge::served_records_are_whole(&self.cluster).await?;
        self.reads_as(&object.key, object.content).await
    }

    async fn offline_drives_start_no_search(&mut self, object: &Stored) -> Verdict {
        let steps = self.search_steps().await?;
        // After a start no slot file is open. So the shards are out of reach, while the metadata on the same drives works.
        let shards = self.shards().into_iter().filter(|shard| shard.blob == object.blobs[0]);
        let drives = Vec::from_iter(shards.map(|shard| shard.drive).take(usize::from(PARITY) + 1));
        self.cluster.machines.iter().for_each(Machine::kill);
        drives.iter().for_each(|drive| drive.set_refuses_opens(Some("slots")));
        self.cluster.machines.iter().for_each(Machine::restart);
        let client = self.client();
        served("the record", || client.head(BUCKET, &object.key)).await?;
        demand(client.get_stream(BUCKET, &object.key).await.is_err(), || "an object is read without its drives".to_owned())?;
        sleep(NOTICED_WITHIN).await;
        drives.iter().for_each(|drive| drive.set_refuses_opens(None));
        self.reads_as(&object.key, object.content).await?;
        same("the steps of searches after a read from offline drives", self.search_steps().await?, steps)
    }

    /// The node finds what a read that races a deletion leaves: a failure, no shards and no record.
    async fn deleted_object_starts_no_search(&mut self, object: &Stored) -> Verdict {
        let steps = self.search_steps().await?;
        self.lose(object).await?;
        let begun = now();
        self.read_fails(&object.key).await?;
        let client = self.client();
        served("a deletion", || client.delete(BUCKET, &object.key)).await?;
        let is_in_time = since(begun) < CHECKED_AFTER;
        let after = self.search_steps().await?;
        demand(after == steps || !is_in_time, || "a read of a deleted object starts a search".to_owned())
    }

    /// Takes the shards of `object` from all slots, and leaves its record.
    async fn lose(&self, object: &Stored) -> Verdict {
        let shard = self.shards().into_iter().find(|shard| shard.blob == object.blobs[0]).ok_or("no shard is stored")?;
        let all = done("the inventory", self.cluster.operator().inventory(now() + PATIENCE).await)?;
        let volume = done("the layout", all.control.refresh_volume(shard.volume, now() + PATIENCE).await)?;
        all.storage
            .delete_everywhere(crate_drills::deletion_token(), &volume, &object.blobs, PATIENCE)
            .await
            .map_err(|error| format!("deleting shards: {error:?}"))
    }

    async fn read_fails(&mut self, key: &str) -> Verdict {
        let client = self.client();
        let status = answered(|| client.get_stream(BUCKET, key)).await.err().and_then(|error| error.status());
        same(&format!("the status of a read of {key}"), status, Some(500))
    }

    async fn await_status(&self, is_well: bool, within: Duration) -> Verdict {
        let end = now() + within;
        loop {
            let status = self.cluster.operator().overview(now() + ANSWER_WAIT).await;
            if status.is_well() == is_well {
                return Ok(());
            }
            demand(now() < end, || format!("after {within:?}, the status still says:\n{status}"))?;
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// The steps that all searches have taken, once none is owed.
    async fn search_steps(&self) -> Result<u64, String> {
        sleep(BEGUN_WITHIN).await;
        let end = now() + PATIENCE;
        while !self.survey_losses().await.owing.is_empty() {
            demand(now() < end, || "a search does not end".to_owned())?;
            sleep(ANSWER_WAIT).await;
        }
        let all = done("the inventory", self.cluster.operator().inventory(end).await)?;
        let ask = |visit: metadata::Visit| async move { visit.walks.losses(visit.partition, Vec::new(), 0, end).await };
        let pages = done("the searches", metadata::Partitions::new(&all.walks, &all.partitions).try_cover(ask).await)?;
        Ok(pages.iter().map(|page| page.step).sum())
    }
}
