//! The drill of recoveries beside a newer metadata copy, on three drives. Two lose their replicas, and the third has old ones or none.
//!
//! - The plan names each copy that is newer than its sources, and none that is not.
//! - The way that it offers instead brings all objects back.
//! - If the operator goes on all the same, the copy stays with its shards until a confirmation names it. So does one that no plan saw.

use super::{CopyTrial, PAUSE, files_on};
use crate::cluster::backup::{confirm, repeated, soon, wipe};
use crate::cluster::disaster::operator::SimMachine;
use crate::cluster::{BUCKET, Store, on_own_machine};
use crate::{COPY_LEFT_OUT_PROBE, Verdict, demand, done, same};
use node_operator::recovery::{Loss, Recovery, RecoveryPlan, StoppedStore};
use node_recovery::restore::{AbsentPolicy, RestoreRequest};
use protocol::{NodeId, ROOT, Scheme};
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Habits, Machine, SimDrive};
use runtime::time::{now, sleep};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::nemesis::guard::Guard;
use sim::nemesis::replaced::id_of;
use sim::nemesis::transient::progress;
use sim::plan::{Knobs, Shape};
use std::collections::BTreeMap;

const DRIVES: usize = 3;
/// Written before the old replicas were taken, and as many afterwards.
const OBJECTS: usize = 6;

/// What the operator does. Consecutive seeds take them in turn.
#[derive(Clone, Copy, Debug)]
enum Choice {
    StartsTheNodes,
    RecoversAllDrives,
    RestoresFromNothing,
    /// The drives with the newer copies return only afterwards.
    RecoversOneDrive,
    /// Of four drives, the three with a partition's voters die, and the node runs on.
    RestoresWithoutRestart,
}

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    on_own_machine("newer-copy-drill", Outsider::StoreDrill, async move {
        use Choice::*;
        let choice = [StartsTheNodes, RecoversAllDrives, RestoresFromNothing, RecoversOneDrive, RestoresWithoutRestart][seed as usize % 5];
        let (zones, drives_per_node) = match choice {
            RestoresWithoutRestart => (1, DRIVES + 1),
            _ if (seed / 5).is_multiple_of(2) => (1, DRIVES),
            _ => (DRIVES, 1),
        };
        let shape = Shape { zones, nodes_per_zone: 1, drives_per_node, scheme: Scheme::ReedSolomon { k: 2, m: 1 } };
        let knobs = Knobs {
            partitions: 2,
            drives: Habits::default(),
            collect_after_ms: 500,
            scrub_within_ms: 20_000,
            audit_after_ms: 20_000,
            ..Knobs::usual(&shape)
        };
        let store = Store { cluster: Cluster::start_at(Site::Peer, seed, &shape, &knobs), random };
        let mut trial = CopyTrial { store, objects: BTreeMap::new() };
        let verdict = trial.recover_beside_a_newer_copy(choice).await;
        trial.store.end((zones, choice), verdict).await
    })
    .await
}

impl CopyTrial {
    async fn recover_beside_a_newer_copy(&mut self, choice: Choice) -> Verdict {
        create_buckets(self.store.client(), vec![BUCKET.to_owned()], soon()).await?;
        self.write_and_copy().await?;
        if matches!(choice, Choice::RestoresWithoutRestart) {
            return self.restore_without_restart().await;
        }
        let drives = self.drives();
        let survivor = &drives[0];
        let old = survivor.copy("a snapshot");
        self.write_and_copy().await?;
        self.cut_all_power();
        sleep(PAUSE).await;
        for drive in &drives[1..] {
            done("removing replicas", Guard::Replicas.remove(drive))?;
        }
        let secret = Site::Peer.secrets().store;
        same("the copies that are named beside current replicas", named_copies(&stopped(&drives)?.plan(&secret).await), 0)?;
        done("setting the replicas back", Guard::Replicas.take_from(&old, survivor))?;
        let plan = stopped(&drives)?.plan(&secret).await;
        demand(named_copies(&plan) == DRIVES, || format!("the plan does not name all newer copies:\n{plan}"))?;

        let kept = files_on(&drives[1]);
        match choice {
            Choice::StartsTheNodes => return self.follow_the_plan_of_the_nodes().await,
            Choice::RecoversAllDrives => self.recover_stopped(&drives).await?,
            Choice::RecoversOneDrive => {
                done("setting the copy back", Guard::MetadataCopy.take_from(&old, survivor))?;
                self.recover_stopped(&drives[..1]).await?;
            }
            Choice::RestoresFromNothing | Choice::RestoresWithoutRestart => self.restore_from_nothing().await?,
        }
        side::probe(COPY_LEFT_OUT_PROBE);
        self.keep_until_named(&drives[1], kept).await
    }

    /// Afterwards every replica has all that the copies have.
    async fn write_and_copy(&mut self) -> Verdict {
        for _ in 0..OBJECTS {
            self.add_object().await?;
        }
        self.renew().await?;
        // The next round of copies leaves these alone, since no row has changed.
        sleep(PAUSE).await;
        Ok(())
    }

    async fn follow_the_plan_of_the_nodes(&mut self) -> Verdict {
        let cluster = &self.store.cluster;
        cluster.machines.iter().for_each(Machine::restart);
        sleep(2 * PAUSE).await;
        let (operator, machine) = (cluster.following_operator(), SimMachine(NodeId(1), cluster.machines[0].clone()));
        let recovery = Recovery::new(&operator, &machine);
        let plan = recovery.plan(progress).await;
        demand(plan.digest.is_some() && named_copies(&plan) == 0, || format!("the plan of the nodes does not keep the copy:\n{plan}"))?;
        done("the restore", recovery.apply(plan.digest.as_deref(), progress).await)?;
        self.read_all().await
    }

    async fn recover_stopped(&mut self, drives: &[SimDrive]) -> Verdict {
        let (store, secret) = (stopped(drives)?, Site::Peer.secrets().store);
        let digest = store.plan(&secret).await.digest.ok_or("the plan for stopped drives has no step")?;
        done("the recovery of stopped drives", store.apply(&secret, &digest, progress).await)?;
        drop(store);
        self.store.cluster.machines.iter().for_each(Machine::restart);
        Ok(())
    }

    async fn restore_from_nothing(&mut self) -> Verdict {
        wipe(&self.store.cluster.machines, None).await?;
        let operator = self.store.cluster.following_operator();
        let empty = operator.founded().partitions.without_children().iter().copied().chain([ROOT]).collect();
        let preview = RestoreRequest { empty, ..RestoreRequest::default() };
        repeated("the plan of a restore from nothing", || async {
            let mut lines = Vec::new();
            done("planning", operator.restore(preview.clone(), |line| lines.push(line.to_owned())).await)?;
            let having = |words: &str| lines.iter().filter(|line| line.contains(words)).count();
            demand([having("is newer than"), having("with --copy"), having("moved to Vault")] == [DRIVES, 1, 1], || lines.join("\n"))
        })
        .await?;
        let request = RestoreRequest { apply: true, ..preview };
        self.store.insist("the restore", || operator.restore(request.clone(), progress)).await.map(drop)
    }

    /// The node has found its copy in order before, and must not wait for its next regular comparison.
    async fn restore_without_restart(&mut self) -> Verdict {
        let operator = self.store.cluster.following_operator();
        let groups = repeated("listing the groups", || operator.control().groups(soon())).await?;
        let lacks_a_group =
            |drive: &SimDrive| groups.iter().any(|group| group.voters.iter().all(|voter| Some(voter.drive) != id_of(drive)));
        let drives = self.drives();
        let observer = drives.iter().find(|drive| lacks_a_group(drive) && !files_on(drive).is_empty());
        let observer = observer.ok_or("each drive with a copy has a voter of every group")?;
        drives.iter().filter(|drive| drive.label() != observer.label()).for_each(|drive| drive.fail_for_good("it died"));
        sleep(4 * PAUSE).await;
        let empty = operator.founded().partitions.without_children().iter().copied().chain([ROOT]).collect();
        let request = RestoreRequest { empty, absent: AbsentPolicy::Any, apply: true, backup: None };
        side::probe(COPY_LEFT_OUT_PROBE);
        repeated("the restore", || operator.restore(request.clone(), progress)).await?;
        operator.await_copy_comparisons().await;
        self.raises_alarm().await
    }

    /// The copy and its objects outlast the confirmation of the recovery alone, a renewal, and the audits.
    async fn keep_until_named(&mut self, observer: &SimDrive, kept: Vec<String>) -> Verdict {
        repeated("the alarm", || self.raises_alarm()).await?;
        let operator = self.store.cluster.following_operator();
        self.store.insist("the confirmation of the recovery", || confirm(&operator)).await?;
        demand(operator.copy_metadata(|_| ()).await.is_err(), || "the copies are renewed".to_owned())?;
        sleep(12 * PAUSE).await;
        same("the files of the newer copy", files_on(observer), kept)?;
        let (files, report) = self.export(true).await?;
        for (key, content) in &self.objects {
            let exported = files.versions.iter().find(|(version, _)| version.key == *key).and_then(|(_, bytes)| bytes.as_ref().ok());
            demand(exported.is_some_and(|bytes| content.bytes() == *bytes), || format!("the copy's export lacks {key}: {report:?}"))?;
        }

        let rows = repeated("listing the copies", || operator.diverged_replicas(soon())).await?;
        repeated("giving up the copies", || operator.confirm_diverged_replicas(&rows, soon())).await?;
        self.renew().await?;
        repeated("the status in the end", || async {
            let status = operator.overview(now() + PAUSE).await;
            demand(status.is_well(), || status.to_string())
        })
        .await
    }
}

fn stopped(drives: &[SimDrive]) -> Result<StoppedStore, String> {
    done("recover DIR", StoppedStore::new(drives.iter().filter_map(|drive| Some((id_of(drive)?, drive.mount()))).collect()))
}

fn named_copies(plan: &RecoveryPlan) -> usize {
    plan.own_step().map_or(0, |step| step.losses.iter().filter(|loss| matches!(loss, Loss::MetadataCopy { .. })).count())
}
