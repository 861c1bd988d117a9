//! Trials of repair beyond the fault budget: objects that lose more shards than there is parity, and a drive that takes no rebuilt slot.

use crate::cluster::shards::{BLOB_BYTES, Stored};
use crate::cluster::{BUCKET, PARITY, PATIENCE, Store, answered, served, until};
use crate::{Verdict, demand, same};
use jepsen_like::s3::Error;
use rand::RngExt;
use rand::seq::IndexedRandom;
use runtime::side::{Machine, SimDrive};
use runtime::time;
use std::collections::BTreeSet;
use std::time::Duration;

/// A response that cannot be completed ends in this time, and so before its client gives up.
const CUT_WITHIN: Duration = Duration::from_secs(15);

impl Store {
    /// Some objects lose one shard more than they can bear. They fail without a wrong byte and are reported, until they are deleted or
    /// replaced. Their neighbours lose as much as they can bear, and are served and repaired.
    pub(super) async fn objects_are_lost(&mut self) -> Verdict {
        self.await_level().await?;
        let mut lost = Vec::new();
        for nth in 0..self.random.random_range(1..=3) {
            let object = self.store(&format!("lost-{nth}"), 2).await?;
            lost.push((object, self.random.random_range(0..2)));
        }
        let (bruised, scattered) = (self.store("bruised", 1).await?, self.store("scattered", 1).await?);
        let is_at_rest = self.random.random();
        self.cluster.machines.iter().filter(|_| is_at_rest).for_each(Machine::kill);
        for (object, blob) in &lost {
            let block = self.random.random_range(0..2);
            self.spoil(object.blobs[*blob], &[block; PARITY as usize + 1]);
        }
        self.spoil(bruised.blobs[0], &[0; PARITY as usize]);
        // Four shards are bad, and no stripe lacks more than two blocks.
        self.spoil(scattered.blobs[0], &[0, 0, 1, 1]);
        self.cluster.machines.iter().filter(|_| is_at_rest).for_each(Machine::restart);

        self.reads_as(&bruised.key, bruised.content).await?;
        for (object, blob) in &lost {
            self.fails_cleanly(object, *blob).await?;
        }
        let names: BTreeSet<&str> = lost.iter().map(|(object, _)| object.key.as_str()).collect();
        self.await_report(&names, names.len()).await?;
        if self.random.random() {
            self.records_losses(names.len()).await?;
            self.await_report(&names, names.len()).await?;
        }
        self.reads_as(&scattered.key, scattered.content).await?;

        for (gone, (object, _)) in lost.iter().enumerate() {
            let client = self.client();
            match self.random.random() {
                true => served("a deletion", || client.delete(BUCKET, &object.key)).await?,
                false => drop(self.put(&object.key, 100).await?),
            }
            self.await_report(&names, names.len() - gone - 1).await?;
        }
        self.await_whole(&[&bruised, &scattered]).await?;
        self.reads_as(&scattered.key, scattered.content).await?;
        self.reads_as(&bruised.key, bruised.content).await
    }

    /// Power fails everywhere. The first answers of the partitions have all lost objects.
    async fn records_losses(&mut self, count: usize) -> Verdict {
        self.cluster.machines.iter().for_each(|machine| machine.cut_power(&mut self.random));
        self.cluster.machines.iter().for_each(Machine::restart);
        let end = time::now() + PATIENCE;
        loop {
            let survey = self.survey_losses().await;
            if survey.unanswered.is_empty() {
                return same("the lost objects after a power cut", survey.lost.iter().map(|losses| losses.objects).sum(), count as u64);
            }
            demand(time::now() < end, || format!("after a power cut: {survey:?}"))?;
            time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// A drive fails for good, and one that could take its slots refuses them. They go to the others.
    pub(super) async fn target_refuses(&mut self) -> Verdict {
        let mut objects = Vec::new();
        for nth in 0..6 {
            objects.push(self.store(&format!("object-{nth}"), 1).await?);
        }
        let shards = self.shards();
        let failed = &shards.choose(&mut self.random).ok_or("no drive has a shard")?.drive;
        let is_failed = |drive: &SimDrive| drive.label() == failed.label();
        let machine = self.cluster.machines.iter().find(|machine| machine.drives().iter().any(is_failed)).expect("it is of some node");
        let others: Vec<&SimDrive> = machine.drives().iter().filter(|drive| !is_failed(drive)).collect();
        others.choose(&mut self.random).expect("a node has four drives").set_refuses_writes(&[".target"]);
        failed.fail_for_good("pulled");
        self.await_whole(&objects.iter().collect::<Vec<_>>()).await?;
        self.reads_as(&objects[0].key, objects[0].content).await
    }

    /// A read of the lost blob fails with 500, or is cut off once it has begun. The other blob is served, and no copy is made.
    async fn fails_cleanly(&mut self, object: &Stored, lost: usize) -> Verdict {
        let (client, key) = (self.client(), object.key.as_str());
        let outcome = match answered(|| client.get_stream(BUCKET, key)).await {
            Ok(reply) => time::timeout(CUT_WITHIN, reply.verify(object.content)).await.map_err(|_| format!("a read of {key} hangs"))?,
            Err(error) => Err(error),
        };
        let is_clean = matches!(outcome, Err(Error::Refused { status: 500, .. } | Error::Unknown(_)));
        demand(is_clean, || format!("a read of {key}, whose blob {lost} is lost: {outcome:?}"))?;
        let first = ((1 - lost) * BLOB_BYTES) as u64;
        let range = format!("bytes={first}-{}", first + BLOB_BYTES as u64 - 1);
        let (_, bytes) = served("the intact blob of a lost object", || client.get_range(BUCKET, key, &range)).await?;
        demand(bytes == object.content.slice(first, BLOB_BYTES as u64).bytes(), || format!("{range} of {key} has wrong bytes"))?;
        let copied = answered(|| client.copy(BUCKET, key, BUCKET, "copy")).await;
        let found = answered(|| client.head(BUCKET, "copy")).await;
        demand(copied.is_err() && found.is_err_and(|error| error.status() == Some(404)), || format!("a copy of {key}: {copied:?}"))
    }

    pub(crate) fn reports_no_loss(&self) -> Verdict {
        let nodes = (0..self.cluster.machines.len()).filter_map(|index| self.cluster.node(index));
        let lost = nodes.flat_map(|node| node.report().lost).find(|losses| losses.objects > 0);
        lost.map_or(Ok(()), |losses| Err(format!("a node reports {losses:?}")))
    }

    /// Waits until the nodes count so many lost objects. They never name another one than `names`.
    pub(super) async fn await_report(&self, names: &BTreeSet<&str>, count: usize) -> Verdict {
        until(|| {
            let nodes = (0..self.cluster.machines.len()).filter_map(|index| self.cluster.node(index));
            // Several nodes may report one partition.
            let mut counts = std::collections::BTreeMap::new();
            for losses in nodes.flat_map(|node| node.report().lost) {
                let wrong = losses.some.iter().find(|object| object.bucket != BUCKET || !names.contains(object.key.as_str()));
                demand(wrong.is_none(), || format!("{wrong:?} is called lost"))?;
                counts.entry(losses.partition).and_modify(|most| *most = losses.objects.max(*most)).or_insert(losses.objects);
            }
            let told: u64 = counts.values().sum();
            Ok((told != count as u64).then(|| format!("{count} objects are lost, and the nodes count {told}")))
        })
        .await
    }
}
