//! The trial of the partitions' rows of lost objects. No scrub or regular walk comes in its time, so only an owed search finds them.
//!
//! The judge counts the intact shards on the drives, and asks no node.

use crate::cluster::shards::{Stored, intact_slots};
use crate::cluster::{BUCKET, DATA, PARITY, PATIENCE, Store, served};
use crate::{Verdict, demand, done, same};
use protocol::DriveId;
use rand::RngExt;
use repair::LossSurvey;
use runtime::side::Machine;
use runtime::time::{now, sleep};
use sim::nemesis::replaced::id_of;
use std::collections::BTreeSet;
use std::time::Duration;

/// Limits with which a search takes several pages.
pub(super) const SMALL_LIMITS: [&str; 1] = ["record-page"];
const OBJECTS: usize = 20;
pub(super) const ANSWER_WAIT: Duration = Duration::from_secs(3);

impl Store {
    /// A drive is declared lost while rot sleeps on others. Nodes crash and the partition splits, before, during or after the search.
    pub(super) async fn losses_outlast_faults(&mut self) -> Verdict {
        self.await_level().await?;
        let mut objects = Vec::new();
        for nth in 0..OBJECTS {
            objects.push(self.store(&format!("object-{nth:02}"), 1).await?);
        }
        let victim = self.shards().into_iter().find(|shard| shard.blob == objects[0].blobs[0]).ok_or("no shard is stored")?.drive;
        let id = id_of(&victim).ok_or("the drive has no superblock")?;
        victim.set_gone(Some("pulled"));
        let lost = self.spoil_some(&objects, victim.label());
        let (operator, partition) = (self.cluster.operator(), self.cluster.bootstrap.partitions.without_children()[0]);
        done("giving up the drive", operator.control().lose_drive(id, now() + PATIENCE).await)?;
        let delay = Duration::from_secs(self.random.random_range(0..50));
        let split = async {
            sleep(delay).await;
            operator.split_partition(partition, |line| tracing::info!(line, "split"), now() + PATIENCE * 5).await
        };
        let (split, struck) = futures::join!(split, self.strike_nodes(id, &lost));
        struck.and(done("the split", split))?;
        self.await_settled(id, &lost).await?;

        self.cluster.machines.iter().for_each(|machine| machine.cut_power(&mut self.random));
        self.cluster.machines.iter().for_each(Machine::restart);
        self.await_settled(id, &lost).await?;

        let returns = self.random.random();
        for key in lost.iter().skip(usize::from(returns) * lost.len().div_ceil(2)) {
            let client = self.client();
            served("a deletion", || client.delete(BUCKET, key)).await?;
            demand(!names(&self.survey_losses().await).contains(key), || format!("{key} is deleted, and still recorded"))?;
        }
        if returns {
            self.cluster.machines.iter().for_each(Machine::kill);
            victim.set_gone(None);
            self.cluster.machines.iter().for_each(Machine::restart);
        }
        let end = now() + PATIENCE * 5;
        while let Some(survey) = Some(self.survey_losses().await).filter(|survey| *survey != LossSurvey::default()) {
            demand(now() < end, || format!("nothing is lost any more, and the partitions say {survey:?}"))?;
            sleep(ANSWER_WAIT).await;
        }
        for object in objects.iter().filter(|object| returns && lost.first() == Some(&object.key)) {
            self.reads_as(&object.key, object.content).await?;
        }
        Ok(())
    }

    /// Returns the keys that have too few intact shards without the drive `gone`.
    fn spoil_some(&mut self, objects: &[Stored], gone: &str) -> BTreeSet<String> {
        for (nth, object) in objects.iter().enumerate() {
            let count = if nth == 0 { PARITY } else { self.random.random_range(0..=PARITY) };
            self.spoil(object.blobs[0], &vec![0; count.into()]);
        }
        let mut shards = self.shards();
        shards.retain(|shard| shard.drive.label() != gone);
        let lost = objects.iter().filter(|object| intact_slots(&shards, object.blobs[0]) < usize::from(DATA));
        let lost: BTreeSet<String> = lost.map(|object| object.key.clone()).collect();
        tracing::info!(?lost, "the drive takes objects along");
        lost
    }

    /// Cuts the power of one node or of all, again and again.
    async fn strike_nodes(&mut self, drive: DriveId, lost: &BTreeSet<String>) -> Verdict {
        for _ in 0..self.random.random_range(2..=5) {
            for _ in 0..self.random.random_range(1..20) {
                self.judge_rows(drive, lost).await?;
            }
            let (machines, random) = (&self.cluster.machines, &mut self.random);
            let nth = random.random_range(0..=machines.len());
            let struck = machines.get(nth..=nth).unwrap_or(machines);
            struck.iter().for_each(|machine| machine.cut_power(random));
            sleep(Duration::from_millis(random.random_range(0..5_000))).await;
            struck.iter().for_each(Machine::restart);
        }
        Ok(())
    }

    async fn await_settled(&self, drive: DriveId, lost: &BTreeSet<String>) -> Verdict {
        let end = now() + PATIENCE * 5;
        while !self.judge_rows(drive, lost).await? && now() < end {}
        let status = self.cluster.operator().overview(now() + ANSWER_WAIT).await;
        let is_told = lost.is_empty() || (!status.is_well() && status.to_string().contains("cannot be read, as too few shards"));
        demand(now() < end && is_told, || format!("{lost:?} are lost, and the status says:\n{status}"))
    }

    /// Only lost objects have rows, one each. All have, whenever the drive is rebuilt and no search is owed. Returns whether that is now.
    async fn judge_rows(&self, drive: DriveId, lost: &BTreeSet<String>) -> Result<bool, String> {
        sleep(Duration::from_secs(1)).await;
        let is_rebuilt = self.cluster.operator().control().left_on(drive, now() + ANSWER_WAIT).await == Ok(Some(0));
        let survey = self.survey_losses().await;
        let (recorded, count) = (names(&survey), survey.lost.iter().map(|losses| losses.objects).sum::<u64>());
        demand(recorded.is_subset(lost) && count == recorded.len() as u64, || format!("{lost:?} are lost, and the rows say {survey:?}"))?;
        let is_settled = is_rebuilt && survey.owing.is_empty() && survey.unanswered.is_empty();
        if is_settled {
            same("the rows once no search is owed", &recorded, lost)?;
        }
        Ok(is_settled)
    }

    pub(super) async fn survey_losses(&self) -> LossSurvey {
        match self.cluster.operator().inventory(now() + ANSWER_WAIT).await {
            Ok(all) => LossSurvey::fetch(&all.control, &all.walks, &all.partitions, now() + ANSWER_WAIT).await,
            Err(error) => {
                let mut survey = LossSurvey::default();
                survey.unanswered.push((protocol::ROOT, error.to_string()));
                survey
            }
        }
    }
}

fn names(survey: &LossSurvey) -> BTreeSet<String> {
    survey.lost.iter().flat_map(|losses| &losses.some).map(|object| object.key.clone()).collect()
}
