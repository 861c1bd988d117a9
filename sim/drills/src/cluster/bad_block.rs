//! The drill of one bad block in a store of one drive, where no metadata replica has a peer. Successive seeds take the cases in turn.
//!
//! Clients write, replace and delete objects, and the drill keeps a model of them. Then a block rots. An export of the drive, and the store
//! after the plan of `recover`, must both equal the model as of one exact write: the last one, unless the log cannot be used in full.

use super::backup::{repeated, soon};
use super::disaster::operator::SimMachine;
use super::{BUCKET, Store, answered, on_own_machine, served};
use crate::{Verdict, demand, done, same};
use jepsen_like::s3::Content;
use node_backup::COPY_FOLDER;
use node_operator::recovery::{Loss, Recovery, RecoveryPlan, StepKind};
use node_recovery::export::{ExportProgress, ExportReport, ExportRequest, MemoryDestination, export};
use protocol::{GroupId, NodeId, ROOT, Scheme};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::disk::Open;
use runtime::side::{Machine, SimDrive};
use runtime::time::{sleep, timeout};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::nemesis::guard::Guard;
use sim::nemesis::transient::progress;
use sim::plan::{Knobs, Shape};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const PARTITION: GroupId = GroupId(1);
const BLOCK_BYTES: u64 = 4096;
const SEGMENT_BYTES: u64 = 256 << 10;
/// An object of this size lies in its record, and so in the log.
const INLINE_BYTES: usize = 8000;
/// Longer than a checkpoint takes to come.
const PAUSE: Duration = Duration::from_secs(5);
/// Its record is in the copy, and no later write touches it.
const OLD_KEY: &str = "untouched-since-the-copy";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Case {
    PartitionRots,
    RootRots,
    /// Clients write many segments, faster than the copy's usual interval allows for.
    LogTurnsOver,
    /// The same while the copy cannot be renewed.
    LogHasPassedTheCopy,
    /// An entry of the log rots too.
    LogHasAGap,
    /// The copy is of a branch that a snapshot has undone, and both branches have used the same term.
    LogIsOfAnotherHistory,
    /// The block is in the log, and the power fails before the next checkpoint.
    LogRots,
    /// The store is young, and has no copy.
    NoCopy,
    /// The operator comes late, and the root group has written many segments by then.
    OperatorIsLate,
}

const CASES: [Case; 9] = [
    Case::PartitionRots,
    Case::RootRots,
    Case::LogTurnsOver,
    Case::LogHasPassedTheCopy,
    Case::LogHasAGap,
    Case::LogIsOfAnotherHistory,
    Case::LogRots,
    Case::NoCopy,
    Case::OperatorIsLate,
];

type Objects = BTreeMap<String, Content>;

struct BlockTrial {
    store: Store,
    objects: Objects,
    /// All that were ever written, on any branch.
    keys: BTreeSet<String>,
}

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    on_own_machine("bad-block-drill", Outsider::StoreDrill, async move {
        let case = CASES[seed as usize % CASES.len()];
        let shape = Shape { zones: 1, nodes_per_zone: 1, drives_per_node: 1, scheme: Scheme::Replicas { n: 1 } };
        // Replicas forget their entries at once, so that only the log's files have them.
        let knobs = Knobs { partitions: 1, segment_bytes: SEGMENT_BYTES, tail_bytes: 0, checkpoint_after_ms: 2000, ..Knobs::usual(&shape) };
        let store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        let mut trial = BlockTrial { store, objects: Objects::new(), keys: BTreeSet::new() };
        let verdict = trial.go_through(case).await;
        trial.store.end(case, verdict).await
    })
    .await
}

impl BlockTrial {
    async fn go_through(&mut self, case: Case) -> Verdict {
        create_buckets(self.store.client(), vec![BUCKET.to_owned()], soon()).await?;
        self.store.await_level().await?;
        self.put(OLD_KEY, 100).await?;
        self.write(4).await?;
        sleep(PAUSE).await;
        match case {
            Case::PartitionRots => self.partition_rots().await,
            Case::RootRots => self.root_rots().await,
            Case::LogTurnsOver => self.log_turns_over().await,
            Case::LogHasPassedTheCopy => self.log_has_passed_the_copy().await,
            Case::LogHasAGap => self.log_has_a_gap().await,
            Case::LogIsOfAnotherHistory => self.log_is_of_another_history().await,
            Case::LogRots => self.log_rots().await,
            Case::OperatorIsLate => self.operator_is_late().await,
            Case::NoCopy => {
                self.stop().await;
                done("removing the copy", Guard::MetadataCopy.remove(&self.drive()))?;
                self.rot_state(&self.drive(), PARTITION)?;
                self.loses_nothing().await
            }
        }
    }

    async fn partition_rots(&mut self) -> Verdict {
        self.take_last_copy().await?;
        for _ in 0..3 {
            self.write(6).await?;
            if self.store.random.random() {
                self.stop().await;
                self.machine().restart();
            }
        }
        self.stop().await;
        match self.store.random.random() {
            true => self.rot_state(&self.drive(), PARTITION)?,
            false => self.rot_all(".redb", OLD_KEY, 1)?,
        }
        self.loses_nothing().await
    }

    async fn root_rots(&mut self) -> Verdict {
        self.take_last_copy().await?;
        let operator = self.store.cluster.following_operator();
        done("a new account", operator.control().create_account("after-the-copy", None, soon()).await)?;
        self.write(6).await?;
        self.stop().await;
        self.rot_state(&self.drive(), ROOT)?;
        self.loses_nothing().await?;
        let operator = self.store.cluster.following_operator();
        let directory = repeated("reading the accounts", || operator.control().directory_now(soon())).await?;
        demand(directory.account_named("after-the-copy").is_some(), || "an account in the root group's log is lost".to_owned())
    }

    /// The first leader's signature leaves the log meanwhile, and the damaged state does not show it either.
    async fn log_turns_over(&mut self) -> Verdict {
        self.take_copy().await?;
        for round in 0..8 {
            for nth in 0..16 {
                self.put(&format!("inline-{round}-{nth}"), INLINE_BYTES).await?;
                sleep(Duration::from_millis(700)).await;
            }
            let image = self.drive().copy("an image");
            self.rot_state(&image, PARTITION)?;
            self.export(&image).await?;
        }
        self.stop().await;
        self.rot_state(&self.drive(), PARTITION)?;
        self.loses_nothing().await
    }

    async fn log_has_passed_the_copy(&mut self) -> Verdict {
        self.take_last_copy().await?;
        let copied = self.objects.clone();
        for nth in 0..5 * SEGMENT_BYTES as usize / INLINE_BYTES {
            self.put(&format!("inline-{}", nth % 8), INLINE_BYTES).await?;
            sleep(Duration::from_millis(200)).await;
        }
        self.stop().await;
        self.rot_state(&self.drive(), PARTITION)?;
        self.goes_back_to(copied, "has a gap").await
    }

    async fn log_has_a_gap(&mut self) -> Verdict {
        self.take_last_copy().await?;
        self.write(6).await?;
        let before_the_gap = self.objects.clone();
        // Twice, because one may straddle two sectors.
        self.put(&"in-the-gap".repeat(2), 100).await?;
        self.write(6).await?;
        self.stop().await;
        self.rot_all(".seg", "in-the-gap", 1)?;
        self.rot_state(&self.drive(), PARTITION)?;
        self.goes_back_to(before_the_gap, "has a gap").await
    }

    async fn log_is_of_another_history(&mut self) -> Verdict {
        self.stop().await;
        let (snapshot, before) = (self.drive().copy("a snapshot"), self.objects.clone());
        self.machine().restart();
        self.put("on-the-lost-branch", 100).await?;
        self.take_copy().await?;
        self.stop().await;
        let (lost_branch, copied) = (self.drive().copy("the lost branch"), std::mem::replace(&mut self.objects, before));
        self.drive().bring_back(&snapshot);
        self.machine().restart();
        for nth in 0..12 {
            self.put(&format!("on-the-other-branch-{nth}"), 100).await?;
        }
        self.stop().await;
        done("bringing the copy back", Guard::MetadataCopy.take_from(&lost_branch, &self.drive()))?;
        self.rot_state(&self.drive(), PARTITION)?;
        self.goes_back_to(copied, "another history").await
    }

    async fn log_rots(&mut self) -> Verdict {
        self.take_last_copy().await?;
        for nth in 0..16 {
            self.put(&format!("checkpointed-{nth:02}").repeat(2), 100).await?;
        }
        sleep(PAUSE).await;
        self.write(6).await?;
        self.stop().await;
        // So much always takes two batches in a row, and then the log does not open.
        self.rot_all(".seg", "checkpointed-08", 2 * BLOCK_BYTES)?;
        self.export(&self.drive().copy("an image")).await?;
        self.recover().await.map(drop)
    }

    async fn operator_is_late(&mut self) -> Verdict {
        self.take_last_copy().await?;
        self.write(12).await?;
        sleep(PAUSE).await;
        self.stop().await;
        self.rot_state(&self.drive(), PARTITION)?;
        self.machine().restart();
        sleep(PAUSE).await;
        // Each takes a batch of three sectors at least.
        let operator = self.store.cluster.following_operator();
        for nth in 0..4 * SEGMENT_BYTES / 1536 {
            repeated("a change of the root group", || operator.set_metadata_copy(nth % 2 == 1)).await?;
        }
        self.stop().await;
        self.loses_nothing().await
    }

    async fn loses_nothing(&mut self) -> Verdict {
        let report = self.export(&self.drive().copy("an image")).await?;
        demand(report.is_complete(), || format!("the export has everything, but is in doubt: {report:?}"))?;
        let plan = self.recover().await?;
        demand(losses(&plan).all(|loss| matches!(loss, Loss::LastChanges { .. })), || format!("the plan gives up too much:\n{plan}"))
    }

    /// The export and the plan must both say `why` later writes are lost.
    async fn goes_back_to(&mut self, objects: Objects, why: &str) -> Verdict {
        self.objects = objects;
        let report = self.export(&self.drive().copy("an image")).await?;
        let says_why = report.doubts.iter().chain(&report.remarks).any(|text| text.contains(why));
        demand(!report.is_complete() && says_why, || format!("the export hides its loss: {report:?}"))?;
        let plan = self.recover().await?;
        let names_loss = losses(&plan).any(|loss| matches!(loss, Loss::ChangesSince { groups, .. } if groups.contains(&PARTITION)));
        demand(names_loss && plan.to_string().contains(why), || format!("the plan hides its loss:\n{plan}"))
    }

    /// Demands exactly the objects of the model.
    async fn export(&self, image: &SimDrive) -> Result<ExportReport, String> {
        let mut request = ExportRequest::new(vec![image.mount()], SimDrive::new("scratch", 1 << 30).mount());
        request.store_secret = Some(Site::Drill.secrets().store);
        let mut files = MemoryDestination::default();
        let report = export(request, &mut files, &ExportProgress::default()).await?;
        let keys = Vec::from_iter(files.versions.iter().map(|(version, _)| &version.key));
        same(&format!("the exported keys ({report:?})"), BTreeSet::from_iter(keys), self.objects.keys().collect())?;
        for (version, bytes) in &files.versions {
            let is_right = bytes.as_ref().is_ok_and(|bytes| self.objects[&version.key].bytes() == *bytes);
            demand(is_right, || format!("the export has other bytes for {}: {report:?}", version.key))?;
        }
        Ok(report)
    }

    /// Starts the store, accepts the plan of a restore, and demands exactly the objects of the model. Returns that plan.
    async fn recover(&mut self) -> Result<RecoveryPlan, String> {
        self.drive().set_refuses_writes(&[]);
        self.machine().restart();
        sleep(PAUSE).await;
        // A replica finds a rotten page only when it reads it.
        let _ = timeout(PAUSE, self.store.client().get_stream(BUCKET, OLD_KEY)).await;
        let (operator, machine) = (self.store.cluster.following_operator(), SimMachine(NodeId(1), self.machine()));
        let recovery = Recovery::new(&operator, &machine);
        let plan = repeated("the plan", || async {
            let plan = recovery.plan(progress).await;
            demand(plan.own_step().is_some_and(|step| step.kind == StepKind::Restore), || plan.to_string()).map(|()| plan)
        })
        .await?;
        tracing::info!("the plan:\n{plan}");
        done("the restore", recovery.apply(plan.digest.as_deref(), progress).await)?;
        for key in &self.keys {
            if let Some(content) = self.objects.get(key) {
                self.store.reads_as(key, *content).await?;
                continue;
            }
            let client = self.store.client();
            let status = answered(|| client.get_stream(BUCKET, key)).await.err().and_then(|error| error.status());
            same(&format!("the refusal of {key}"), status, Some(404))?;
        }
        Ok(plan)
    }

    /// Writes, replaces or deletes so many of a few keys.
    async fn write(&mut self, count: usize) -> Verdict {
        for _ in 0..count {
            let key = format!("key-{}", self.store.random.random_range(0..8));
            if self.objects.contains_key(&key) && self.store.random.random() {
                let client = self.store.client();
                served(&key, || client.delete(BUCKET, &key)).await?;
                self.objects.remove(&key);
            } else {
                let bytes = if self.store.random.random() { 100 } else { 20_000 };
                self.put(&key, bytes).await?;
            }
        }
        Ok(())
    }

    async fn put(&mut self, key: &str, bytes: usize) -> Verdict {
        self.objects.insert(key.to_owned(), self.store.put(key, bytes).await?);
        self.keys.insert(key.to_owned());
        Ok(())
    }

    async fn take_copy(&self) -> Verdict {
        let operator = self.store.cluster.following_operator();
        repeated("a copy", || operator.copy_metadata(|_| ())).await.map(drop)
    }

    async fn take_last_copy(&self) -> Verdict {
        self.take_copy().await?;
        self.drive().set_refuses_writes(&[COPY_FOLDER]);
        Ok(())
    }

    async fn stop(&mut self) {
        self.store.cluster.cut_power(0, &mut self.store.random);
        sleep(Duration::from_secs(1)).await;
    }

    /// Rots the header of the group's state, or its first block of checksums. Either leaves nothing of it readable.
    fn rot_state(&mut self, drive: &SimDrive, group: GroupId) -> Verdict {
        let is_state = |name: &String| name.starts_with(&format!("raft/g{group}-")) && name.ends_with(".redb");
        let name = drive.files().into_iter().map(|file| file.name).find(is_state).ok_or("the group has no state")?;
        let block: u64 = self.store.random.random_range(0..2);
        done("rot", drive.rot(&name, block * BLOCK_BYTES, BLOCK_BYTES, &mut self.store.random))
    }

    /// Rots the aligned `bytes` around each occurrence of `key`, in the files whose names end so.
    fn rot_all(&mut self, ending: &str, key: &str, bytes: u64) -> Verdict {
        let (drive, mut places) = (self.drive(), BTreeSet::new());
        for file in drive.files().into_iter().filter(|file| file.name.ends_with(ending)) {
            let content =
                done("reading", drive.inspect().open(&file.name, Open::Existing).and_then(|open| open.read_new(0, file.bytes as usize)))?;
            let found = content.windows(key.len()).enumerate().filter(|(_, window)| *window == key.as_bytes());
            places.extend(found.map(|(at, _)| (file.name.clone(), at as u64 / bytes * bytes)));
        }
        demand(!places.is_empty(), || format!("no file {ending} has {key}"))?;
        places.iter().try_for_each(|(name, at)| done("rot", drive.rot(name, *at, bytes, &mut self.store.random)))
    }

    fn machine(&self) -> Machine {
        self.store.cluster.machines[0].clone()
    }

    fn drive(&self) -> SimDrive {
        self.store.cluster.machines[0].drives()[0].clone()
    }
}

fn losses(plan: &RecoveryPlan) -> impl Iterator<Item = &Loss> {
    plan.own_step().into_iter().flat_map(|step| &step.losses)
}
