//! The drill of a second upgrade. A store at level 9 is upgraded, and its drives then return to their snapshots. The state folders
//! stay, with their notes of level 10. Release 0.5.0 holds the level again.
//!
//! - The status is not well, and deletions wait, until an operator accepts a plan. No restart ends that, nor a plan without its digest.
//! - The plan has the date of the note, also after restarts, and says if a change of rights was lost.
//! - Afterwards the trial is well. When the level rises, no doubt appears, and the stored keys go on working.

use super::founding::LAYOUTS;
use super::{PAUSE, image};
use crate::cluster::backup::{repeated, soon};
use crate::cluster::disaster::operator::SimMachine;
use crate::cluster::{BUCKET, Store, on_own_machine};
use crate::{Verdict, demand, done, same};
use control::trust::{Basis, Purpose};
use jepsen_like::s3::Credentials;
use node_operator::recovery::{Loss, Recovery, StepKind};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{Machine, SimDrive};
use runtime::time::{now, sleep};
use sim::cluster::Outsider;
use sim::first_buckets::create_buckets;
use sim::nemesis::transient::FaultWatch;
use std::time::Duration;

const OLD_LEVEL: u32 = 9;
/// Longer than the time between two notes.
const NOTED: Duration = Duration::from_secs(20);

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    on_own_machine("second-upgrade-drill", Outsider::StoreDrill, async move {
        let layouts = Vec::from_iter(LAYOUTS.into_iter().filter(|layout| !layout.has_system_disk));
        let layout = layouts[seed as usize % layouts.len()];
        let mut store = layout.start(seed, random);
        let verdict = go_through(&mut store).await;
        store.end(layout, verdict)
    })
    .await
}

async fn go_through(store: &mut Store) -> Verdict {
    store.cluster.members().for_each(|index| store.cluster.play_release(index, OLD_LEVEL));
    let operator = store.cluster.following_operator();
    done("the old level", operator.control().require_level_of(OLD_LEVEL, soon()).await)?;
    create_buckets(store.cluster.client(0), vec![BUCKET.to_owned()], soon()).await?;
    let content = store.put("kept", 20_000).await?;
    let key = repeated("an access key", || operator.create_identity("kept", soon())).await?;
    until_well(store).await?;
    store.cluster.machines.iter().for_each(Machine::kill);
    let drives = Vec::from_iter(store.cluster.machines.iter().flat_map(|machine| machine.drives().iter().cloned()));
    let snapshots = Vec::from_iter(drives.iter().map(|drive| drive.copy("a snapshot")));

    release_level(store).await?;
    let changes_rights: bool = store.random.random();
    if changes_rights {
        let operator = store.cluster.following_operator();
        repeated("a key that is lost", || operator.create_identity("lost", soon())).await?;
    }
    done("a write that is lost", store.cluster.client(0).put(BUCKET, "lost", image::content_of(1)).await)?;
    sleep(NOTED).await;
    let stopped_ms = store.cluster.machines[0].wall_ms().0;
    go_back(store, &drives, &snapshots).await;
    store.cluster.machines.iter().for_each(Machine::restart);
    store.faults().during(sleep(PAUSE)).await;
    sleep(NOTED * 2).await;

    accept_the_plan(store, stopped_ms, changes_rights).await?;
    until_well(store).await?;
    repeated("deletions after the plan", || trust_deletions(store)).await?;
    store.cluster.machines.iter().for_each(Machine::restart);
    sleep(NOTED).await;
    until_well(store).await?;
    release_level(store).await?;
    store.reads_as("kept", content).await?;
    let holder = store.cluster.client(0).with_credentials(Credentials::new(&*key.identity.access_key, &*key.secret_key));
    repeated("a request with the stored key", || holder.head(BUCKET, "kept")).await.map(drop)
}

/// Leaves the store running at the old level.
async fn go_back(store: &Store, drives: &[SimDrive], snapshots: &[SimDrive]) {
    store.cluster.machines.iter().for_each(Machine::kill);
    drives.iter().zip(snapshots).for_each(|(drive, snapshot)| drive.bring_back(snapshot));
    store.cluster.members().for_each(|index| store.cluster.play_release(index, OLD_LEVEL));
    sleep(NOTED * 3).await;
    store.cluster.machines.iter().for_each(Machine::restart);
    sleep(NOTED * 2).await;
}

async fn accept_the_plan(store: &Store, stopped_ms: u64, has_lost_rights: bool) -> Verdict {
    let (operator, cluster) = (store.cluster.following_operator(), &store.cluster);
    let machine = SimMachine(cluster.id(0).expect("it is a founder"), cluster.machines[0].clone());
    let first = Recovery::new(&operator, &machine).plan(|_| ()).await;
    demand(first.steps.iter().any(|step| step.kind == StepKind::Finish), || format!("`recover` does not lead on:\n{first}"))?;
    let recovery = Recovery::new(&operator, &machine).finishing(true);
    let plan = done("the plan without its digest", recovery.apply(None, |_| ()).await)?;
    demand(plan.done.is_empty() && !plan.well, || format!("a step has run without a digest:\n{plan}"))?;
    demand(trust_deletions(store).await.is_err(), || "deletions go on beside a loss that nobody has accepted".to_owned())?;

    let text = plan.to_string();
    let mut dates = (0..=NOTED.as_secs()).map(|age_s| remote::format_time((stopped_ms / 1000 - age_s) * 1000));
    demand(dates.any(|date| text.contains(&date)), || format!("the plan lacks the date of the note:\n{plan}"))?;
    let step = plan.own_step().ok_or_else(|| format!("the plan has no step:\n{plan}"))?;
    same("whether the plan names lost rights", step.losses.contains(&Loss::Withdrawals), has_lost_rights)?;
    // A note is written meanwhile, which must not change the digest.
    sleep(NOTED).await;
    let watch = FaultWatch::begin();
    let outcome = store.command(|| recovery.apply(plan.digest.as_deref(), |_| ())).await;
    if outcome.is_ok() || !watch.has_met_faults() {
        return done("accepting the plan", outcome).map(drop);
    }
    // An attempt has removed some notes or all, so the plan is another one.
    let rest = recovery.plan(|_| ()).await;
    done("accepting the rest", recovery.apply(rest.digest.as_deref(), |_| ()).await).map(drop)
}

async fn trust_deletions(store: &Store) -> Verdict {
    let operator = store.cluster.following_operator();
    done("asking", operator.control().trust(Purpose::Unreferenced, Basis::default(), soon()).await).map(drop)
}

async fn release_level(store: &Store) -> Verdict {
    store.cluster.members().for_each(|index| store.cluster.install_this_release(index));
    store.cluster.machines.iter().for_each(Machine::restart);
    store.faults().during(sleep(PAUSE)).await;
    store.await_level().await?;
    sleep(NOTED).await;
    until_well(store).await
}

async fn until_well(store: &Store) -> Verdict {
    repeated("the status", || async {
        let status = store.cluster.following_operator().overview(now() + PAUSE).await;
        demand(status.is_well(), || status.to_string())
    })
    .await
}
