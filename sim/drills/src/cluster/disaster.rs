//! The drill of disasters. It draws a small store, splits of its partitions, rot, and a fate for each drive and machine. Sometimes only a
//! [sole guard](SoleGuard) is left of the metadata. Then an [`operator`] who knows only `status` and `recover` brings the store back,
//! while power cuts and transient faults interrupt the steps. A second disaster may strike between two steps. The [`ledger`] judges
//! without asking either command:
//!
//! - Every key is at least as new as the drives still held it, and reads back if they held enough of its shards.
//! - Whatever is lost, a plan has named, and the operator has accepted.
//! - While the store says that it is well, no key is unreadable, except by rot that no read has met.
//! - An access key that was removed works again only if the operator has accepted that.
//! - In the end the store is well, and takes writes. Collector and audit then delete nothing that was brought back.

mod ledger;
pub(super) mod operator;

use super::shards::intact_slots;
use super::{BUCKET, PATIENCE, Store, on_own_machine};
use crate::{Verdict, demand, done};
use ledger::{Ledger, Phase};
use operator::PlanFollower;
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand_chacha::ChaCha12Rng;
use runtime::side::{Habits, SimDrive};
use runtime::time::{now, sleep};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::nemesis::guard::{Guard, SoleGuard};
use sim::plan::{Knobs, Shape};
use std::time::Duration;

/// Machines, the drives of each, and the scheme. Consecutive seeds take them in turn.
const SHAPES: [(usize, usize, &str); 8] = [
    (1, 2, "replicas(2)"),
    (3, 1, "replicas(3)"),
    (1, 3, "rs(2,1)"),
    (3, 2, "rs(4,2)"),
    (2, 1, "replicas(2)"),
    (1, 1, "replicas(1)"),
    (2, 2, "rs(2,2)"),
    (3, 1, "rs(2,1)"),
];
const PAUSE: Duration = Duration::from_secs(3);
/// Long enough for the collector and the audit to delete whatever they may, and for the scrub to find all rot.
const UPKEEP: Duration = Duration::from_secs(65);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DriveFate {
    Intact,
    /// Until the operator brings it back.
    Unplugged,
    LosesItsReplicas,
    /// In half of the files of its replicas.
    Rots,
    Dies,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum MachineFate {
    /// Unless a drive loses its replicas.
    RunsOn,
    Reboots,
    StaysOff,
    LosesItsSystemDisk,
}

#[derive(Debug)]
struct Disaster {
    fates: Vec<(MachineFate, Vec<DriveFate>)>,
    /// A metadata copy is made after the first writes.
    has_copy: bool,
    /// This machine is off during the last writes.
    lagging: Option<usize>,
    /// Whether a partition splits before the copy, after it, and after the second writes.
    splits: [bool; 3],
    /// One shard of every third blob rots.
    has_rotten_shards: bool,
    /// One file of each metadata copy rots.
    has_rotten_copies: bool,
    /// Of all replicas and metadata copies, only those of one kind on one drive are left.
    has_sole_guard: bool,
    /// After so many steps of the operator and one more, one more drive meets this fate.
    second: Option<(usize, DriveFate)>,
}

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    on_own_machine("disaster-drill", Outsider::StoreDrill, async move {
        let (zones, drives_per_node, scheme) = SHAPES[(seed % SHAPES.len() as u64) as usize];
        let shape = Shape { zones, nodes_per_zone: 1, drives_per_node, scheme: scheme.parse().expect("the table has schemes") };
        let knobs = Knobs {
            partitions: 2,
            // A stalled sync would get a blob written twice.
            drives: Habits::default(),
            inline_bytes_max: protocol::limits::INLINE_BYTES_MAX,
            rebuild_after_ms: 600_000,
            scrub_within_ms: 30_000,
            // A damaged replica asks only every ten seconds, and would miss a shorter offer.
            snapshot_idle_ms: 30_000,
            collect_after_ms: 500,
            audit_after_ms: 20_000,
            ..Knobs::draw_all(seed, &shape)
        };
        let disaster = Disaster::draw(&shape, &mut random);
        tracing::info!(scheme, ?disaster, "the trial begins");
        let mut store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        (0..zones).for_each(|index| store.cluster.give_state_folder(index));
        let verdict = disaster.go_through(&mut store).await;
        store.end((scheme, disaster), verdict).await
    })
    .await
}

impl Disaster {
    /// At least one drive does not die.
    fn draw(shape: &Shape, random: &mut ChaCha12Rng) -> Disaster {
        use {DriveFate::*, MachineFate::*};
        let kinds: [&[DriveFate]; 7] = [
            &[Intact, Dies],
            &[Intact, Dies, Dies],
            &[LosesItsReplicas],
            &[LosesItsReplicas, Dies],
            &[Intact, Unplugged],
            &[Intact, Rots, Rots, Dies],
            &[Intact, Unplugged, LosesItsReplicas, Dies],
        ];
        let has_sole_guard = random.random_ratio(1, 5);
        let second = (random.random_range(0..3), *[Dies, LosesItsReplicas].choose(random).expect("there are some"));
        let second = random.random::<bool>().then_some(second);
        loop {
            let kind = *kinds[..if has_sole_guard { 2 } else { kinds.len() }].choose(random).expect("there are some");
            let mut fates = Vec::new();
            for _ in 0..shape.nodes() {
                let drives: Vec<DriveFate> = (0..shape.drives_per_node).map(|_| *kind.choose(random).expect("there are some")).collect();
                let may_adopt = !drives.contains(&Unplugged) && drives.iter().any(|fate| *fate != Dies);
                let choices = &[RunsOn, Reboots, StaysOff, LosesItsSystemDisk][..3 + usize::from(may_adopt)];
                fates.push((*choices.choose(random).expect("there are some"), drives));
            }
            let is_struck =
                fates.iter().any(|(machine, drives)| *machine == LosesItsSystemDisk || drives.iter().any(|fate| *fate != Intact));
            if is_struck && fates.iter().flat_map(|(_, drives)| drives).any(|fate| *fate != Dies) {
                let lagging = (shape.nodes() == 3 && random.random()).then(|| random.random_range(0..3));
                let [has_copy, has_rotten_shards, has_rotten_copies, splits @ ..] =
                    [0.8, 0.3, 0.4, 0.3, 0.3, 0.2].map(|odds| random.random_bool(odds));
                return Disaster { fates, has_copy, lagging, splits, has_rotten_shards, has_rotten_copies, has_sole_guard, second };
            }
        }
    }

    async fn go_through(&self, store: &mut Store) -> Verdict {
        let (operator, end) = (store.cluster.operator(), now() + PATIENCE);
        store.await_level().await?;
        while !operator.overview(now() + PAUSE).await.is_well() {
            demand(now() < end, || "the new store does not become well".to_owned())?;
            sleep(PAUSE).await;
        }
        create_buckets(store.client(), vec![BUCKET.to_owned()], end).await?;
        let mut ledger = Ledger::new(store).await?;
        ledger.write(store, 0, Phase::First).await?;
        ledger.split_if(self.splits[0], store).await?;
        if self.has_copy {
            done("the metadata copy", operator.copy_metadata(|line: &str| tracing::info!(line, "copy")).await)?;
        }
        ledger.split_if(self.splits[1], store).await?;
        ledger.remove_access_key(store).await?;
        ledger.write(store, 0, Phase::Second).await?;
        ledger.split_if(self.splits[2], store).await?;
        if let Some(lagging) = self.lagging {
            store.cluster.machines[lagging].kill();
            ledger.write(store, (lagging + 1) % 3, Phase::Third).await?;
        }
        self.strike(store)?;
        let only_source = if self.has_sole_guard { leave_one_guard(store)? } else { None };
        let shards = store.shards();
        let readable = Vec::from_iter(store.blobs().into_iter().filter(|blob| intact_slots(&shards, *blob) >= store.scheme().data()));
        self.rot(store)?;
        ledger.note_what_is_left(store, self, &readable)?;
        ledger.judge_export(store).await?;
        for (machine, (fate, _)) in store.cluster.machines.iter().zip(&self.fates) {
            if machine.is_dead() && matches!(fate, MachineFate::RunsOn | MachineFate::Reboots) {
                machine.restart();
            }
        }
        store.faults().aimed_at(only_source.as_ref()).during(sleep(PAUSE * 2)).await;
        // Long enough, at times, for a mirror to fail over by itself.
        sleep(PAUSE * *[4, 4, 30].choose(&mut store.random).expect("there are some")).await;
        PlanFollower::new(store, &mut ledger).recover(self.second).await?;

        create_buckets(store.client(), vec!["after".to_owned()], now() + PATIENCE).await?;
        let (client, content) = (store.client(), jepsen_like::s3::Content::repeating(1, 20_000));
        super::served("a write after the recovery", || client.put("after", "key", content)).await?;
        // Audits look only at sealed volumes.
        if !store.cluster.machines[0].is_dead() {
            store.seal_all().await?;
        }
        sleep(UPKEEP).await;
        PlanFollower::new(store, &mut ledger).recover(None).await
    }

    fn rot(&self, store: &mut Store) -> Verdict {
        store.blobs().into_iter().step_by(3).filter(|_| self.has_rotten_shards).for_each(|blob| store.rot(blob));
        for (machine, (_, fates)) in store.cluster.machines.iter().zip(&self.fates) {
            for (drive, fate) in machine.drives().iter().zip(fates).filter(|(drive, _)| !drive.has_failed()) {
                let files =
                    |folder: &'static str| drive.files().into_iter().filter(move |file| file.name.starts_with(folder) && file.bytes > 0);
                let of_copy = files(node_backup::COPY_FOLDER).choose(&mut store.random).filter(|_| self.has_rotten_copies);
                let of_replicas = Vec::from_iter(files("raft/").filter(|_| *fate == DriveFate::Rots && store.random.random()));
                for file in of_replicas.into_iter().chain(of_copy) {
                    // The rest of a longer file is mostly unused.
                    let offset = store.random.random_range(0..file.bytes.min(1 << 14));
                    tracing::info!(drive = drive.label(), file.name, offset, "a bit rots");
                    done("rot", drive.rot(&file.name, offset, 1, &mut store.random))?;
                }
            }
        }
        Ok(())
    }

    fn strike(&self, store: &mut Store) -> Verdict {
        for (index, (fate, drives)) in self.fates.iter().enumerate() {
            if *fate != MachineFate::RunsOn || drives.contains(&DriveFate::LosesItsReplicas) {
                store.cluster.cut_power(index, &mut store.random);
            }
            if *fate == MachineFate::LosesItsSystemDisk {
                store.cluster.lose_system_disk(index);
            }
            for (drive, fate) in store.cluster.machines[index].drives().iter().zip(drives) {
                match fate {
                    DriveFate::Intact | DriveFate::Rots => {}
                    DriveFate::Unplugged => drive.set_gone(Some("it is unplugged")),
                    DriveFate::LosesItsReplicas => done("wiping", Guard::Replicas.remove(drive))?,
                    DriveFate::Dies => drive.fail_for_good("it died"),
                }
            }
        }
        Ok(())
    }
}

/// Returns the drive that keeps its guard. All machines are off afterwards.
fn leave_one_guard(store: &mut Store) -> Result<Option<SimDrive>, String> {
    let guards = [Guard::Replicas, Guard::MetadataCopy];
    (0..store.cluster.machines.len()).for_each(|index| store.cluster.cut_power(index, &mut store.random));
    let drives = store.cluster.machines.iter().flat_map(|machine| machine.drives());
    let drives = Vec::from_iter(drives.filter(|drive| !drive.has_failed()).cloned());
    let Some(sole) = SoleGuard::draw(&guards, &drives, &mut store.random) else { return Ok(None) };
    for drive in &drives {
        done("removing a guard", guards.iter().try_for_each(|guard| guard.remove(drive)))?;
    }
    done("keeping one guard", sole.put_back())?;
    Ok(Some(sole.disk))
}
