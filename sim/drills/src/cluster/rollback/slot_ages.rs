//! The drill of slots that are newer or older than all else on their drives, as after a copy file by file. No note shows that.
//!
//! - Newer slots of a volume that the root group lacks raise the doubt. Salvage finds their blobs even before that, and a confirmation
//!   outlasts a restart. If too few of them are left, they raise nothing, and the status shows their space.
//! - Slots answer so slowly that no run of the machine is long enough to check all records. An object that older slots lack is found all
//!   the same, and its former contents stay until it is deleted. Garbage from after the start goes meanwhile.
//! - The garbage that waits for such a check goes once a write has waited in vain, and not just because a drive is full.

use super::founding::{LAYOUTS, Layout};
use super::{PAUSE, image};
use crate::cluster::backup::{repeated, soon};
use crate::cluster::{BUCKET, Store, on_own_machine, served, until_within};
use crate::methods::COMMAND;
use crate::{Verdict, demand, done, same};
use control::Doubt;
use node_health::overview::Overview;
use node_operator::operator::ClassRequest;
use protocol::{BlobId, ROOT, Scheme};
use rand_chacha::ChaCha12Rng;
use runtime::disk;
use runtime::rpc::Leg;
use runtime::side::{self, Fate, Interception, Machine, SimDrive};
use runtime::time::{now, sleep};
use sim::cluster::Outsider;
use sim::first_buckets::create_buckets;
use sim::nemesis::guard::copy_file;
use std::collections::BTreeSet;
use std::time::Duration;

/// After a start, the status has stopped waiting for the check of the records by then.
const LOOKED: Duration = Duration::from_secs(40);
/// Garbage that nothing keeps is gone by then.
const COLLECTED: Duration = Duration::from_secs(30);
/// Enough records for several runs, in pages of 16.
const OBJECTS: usize = 200;
const RUNS_MAX: usize = 20;
const BYTES: usize = 20_000;
/// A write waits only for space that could hold it, and a filled drive is 16 MiB short of taking small objects.
const GARBAGE_BYTES: usize = 20 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Trial {
    ForgottenVolume,
    TooFewSlots,
    OlderSlots,
    RefusedWrites,
}

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    use Trial::*;
    let trial = [RefusedWrites, ForgottenVolume, OlderSlots, TooFewSlots][seed as usize % 4];
    let is_slow = matches!(trial, OlderSlots | RefusedWrites);
    let (machines, drives) = if is_slow { (1, 1) } else { [(1, 4), (3, 2)][seed as usize / 4 % 2] };
    let layout = LAYOUTS.into_iter().find(|layout| (layout.machines, layout.drives) == (machines, drives)).expect("it is in the table");
    if is_slow {
        side::shrink_limits(["record-page".to_owned()].into());
    }
    on_own_machine("slot-ages-drill", Outsider::StoreDrill, async move {
        let mut store = layout.start(seed, random);
        let verdict = go_through(&mut store, layout, trial).await;
        store.end((trial, layout), verdict).await
    })
    .await
}

async fn go_through(store: &mut Store, layout: Layout, trial: Trial) -> Verdict {
    layout.prepare(store).await?;
    create_buckets(store.cluster.client(0), vec![BUCKET.to_owned()], soon()).await?;
    match trial {
        Trial::ForgottenVolume => forgotten_volume_raises_the_doubt(store).await,
        Trial::TooFewSlots => few_slots_are_only_shown(store).await,
        Trial::OlderSlots => short_runs_find_the_loss(store).await,
        Trial::RefusedWrites => old_garbage_yields(store).await,
    }
}

async fn forgotten_volume_raises_the_doubt(store: &mut Store) -> Verdict {
    let lost = forget_a_volume(store, usize::MAX).await?;
    store.cluster.machines.iter().for_each(Machine::restart);
    // Without commands, the volume is not adopted yet.
    let silence = |machine| side::intercept(machine, |method, _| if method == COMMAND { Fate::Lost } else { Fate::Passes });
    let silences = Vec::from_iter(store.cluster.machines.iter().map(silence));
    sleep(PAUSE * 3).await;
    let operator = store.cluster.following_operator();
    let inventory = repeated("the inventory", || operator.inventory(soon())).await?;
    let orphans = repeated("the orphans", || inventory.list_orphans()).await?;
    let mut salvaged = BTreeSet::new();
    for blob in orphans.by_home.values().flatten() {
        salvaged.extend(inventory.fetch_orphan(&orphans, blob).await.map(|_| blob.blob));
    }
    same("the blobs that are salvaged", &salvaged, &lost)?;

    drop(silences);
    for _ in 0..60 {
        let status = status(store).await;
        demand(!status.is_well(), || format!("the root group has forgotten a volume with shards, and the status is well:\n{status}"))?;
        sleep(PAUSE / 5).await;
    }
    let groups = BTreeSet::from_iter(doubts(store).await?.iter().map(|doubt| doubt.group));
    same("the groups in doubt", groups, [ROOT].into())?;
    let review = done("the review", inventory.review_losses().await)?;
    same("the orphans that the review counts", review.orphans, lost.len() as u64)?;
    done("the confirmation", operator.confirm_losses(&review, soon()).await)?;
    sleep(PAUSE * 2).await;
    stays_well_after_a_start(store).await.map(drop)
}

async fn few_slots_are_only_shown(store: &mut Store) -> Verdict {
    let lost = forget_a_volume(store, 1).await?;
    let status = stays_well_after_a_start(store).await?.to_string();
    demand(status.contains("the metadata does not know"), || format!("the status does not show an unknown slot:\n{status}"))?;
    let inventory = done("the inventory", store.cluster.following_operator().inventory(soon()).await)?;
    let orphans = done("the orphans", inventory.list_orphans().await)?;
    demand(!orphans.incomplete.is_empty(), || "salvage skips a volume without a word".to_owned())?;
    demand(lost.is_subset(&store.blobs()), || "the shards of an unknown slot are deleted".to_owned())
}

/// Sets all disks back to before a write that needs a new volume, but keeps up to `kept` of its slots. Returns its blobs, and leaves all
/// machines off.
async fn forget_a_volume(store: &mut Store, kept: usize) -> Result<BTreeSet<BlobId>, String> {
    let cluster = &store.cluster;
    let of_machine = |index: usize| cluster.machines[index].drives().iter().cloned().chain(cluster.state_folder(index));
    let disks = Vec::from_iter(cluster.members().flat_map(of_machine));
    let images = Vec::from_iter(disks.iter().map(|disk| disk.copy("a snapshot")));
    let operator = cluster.following_operator();
    // No volume has this scheme yet.
    let scheme = Some(Scheme::ReedSolomon { k: 2, m: 1 });
    let class = ClassRequest { scheme, weaken: true, best_effort: true, ..ClassRequest::default() };
    repeated("class set", || operator.set_class(&class, false, soon())).await?;
    sleep(PAUSE * 2).await;
    store.put("lost", 6 << 20).await?;
    store.cluster.machines.iter().for_each(Machine::kill);
    let shards = store.shards();
    let has_shards = |disk: &SimDrive| shards.iter().any(|shard| shard.drive.label() == disk.label());
    for (disk, image) in disks.iter().zip(&images).filter(|(disk, _)| has_shards(disk)).take(kept) {
        done("copying slots", replace_slots(image, disk))?;
    }
    disks.iter().zip(&images).for_each(|(disk, image)| disk.bring_back(image));
    Ok(store.blobs())
}

async fn stays_well_after_a_start(store: &Store) -> Result<Overview, String> {
    store.cluster.machines.iter().for_each(Machine::restart);
    sleep(LOOKED).await;
    same("the doubts", doubts(store).await?, Vec::new())?;
    repeated("the status", || async {
        let status = status(store).await;
        if status.is_well() { Ok(status) } else { Err(status.to_string()) }
    })
    .await
}

async fn short_runs_find_the_loss(store: &mut Store) -> Verdict {
    let deleted = fill(store, BYTES).await?;
    // Its record is the last of its partition.
    let former = put_blob(store, "z", BYTES).await?;
    let machine = store.cluster.machines[0].clone();
    let image = machine.drives()[0].copy("a snapshot");
    store.put("z", BYTES).await?;
    delete(store, "deleted").await?;
    machine.kill();
    done("setting the slots back", replace_slots(&machine.drives()[0], &image))?;

    let mut runs = 0;
    while runs == 0 || doubts(store).await?.is_empty() {
        runs += 1;
        demand(runs <= RUNS_MAX, || format!("{RUNS_MAX} short runs have not found an object without shards"))?;
        let _slowness = start_slowly(&machine, Duration::from_secs(4));
        sleep(LOOKED).await;
        let later = put_blob(store, "later", BYTES).await?;
        delete(store, "later").await?;
        sleep(COLLECTED).await;
        let blobs = store.blobs();
        demand(blobs.contains(&former), || format!("the last readable contents of a key are deleted in run {runs}"))?;
        demand(runs > 1 || !blobs.contains(&later), || "garbage from after the start waits for the check".to_owned())?;
    }

    let operator = store.cluster.following_operator();
    sleep(LOOKED).await;
    let review = done("the review", done("the inventory", operator.inventory(soon()).await)?.review_losses().await)?;
    done("the confirmation", operator.confirm_losses(&review, soon()).await)?;
    // No doubt stands now, as if rot had explained the loss.
    await_gone(store, deleted, LOOKED * 3, "old garbage stays after the check").await?;
    sleep(COLLECTED).await;
    demand(store.blobs().contains(&former), || "the former contents of a lost object are deleted".to_owned())?;
    delete(store, "z").await?;
    await_gone(store, former, COLLECTED, "the former contents of a lost object outlast its deletion").await
}

async fn old_garbage_yields(store: &mut Store) -> Verdict {
    let deleted = fill(store, GARBAGE_BYTES).await?;
    delete(store, "deleted").await?;
    let _slowness = start_slowly(&store.cluster.machines[0], Duration::from_secs(25));
    sleep(LOOKED).await;
    sim::snapshots::fill_drives(&store.cluster)?;
    sleep(COLLECTED).await;
    demand(store.blobs().contains(&deleted), || "old garbage goes before its check, although no write was refused".to_owned())?;
    // The space may return just before or just after the write gives up, so its outcome says nothing.
    let _ = store.cluster.client(0).put(BUCKET, "refused", image::content_of(BYTES as u64)).await;
    await_gone(store, deleted, COLLECTED, "old garbage stays although writes are refused").await
}

/// Stores the objects that make the check long. Only the check and the grace period keep garbage then. Returns a blob of `deleted`.
async fn fill(store: &mut Store, deleted_bytes: usize) -> Result<BlobId, String> {
    done("turning copies off", store.cluster.operator().set_metadata_copy(false).await)?;
    store.cluster.retune(|settings| {
        settings.stated.values.collect_after = Duration::from_secs(4);
        settings.scrub_within = Duration::from_hours(14 * 24);
        settings.audit_after = Duration::from_hours(24);
    });
    store.cluster.machines.iter().for_each(Machine::restart);
    for nth in 0..OBJECTS {
        store.put(&format!("a-{nth}"), BYTES).await?;
    }
    put_blob(store, "deleted", deleted_bytes).await
}

/// Until the result is dropped, slots take `delay` to say which blobs they have.
fn start_slowly(machine: &Machine, delay: Duration) -> Interception {
    machine.restart();
    let is_slow = |method, leg| method == storage::messages::HELD && leg == Leg::Reply;
    side::intercept(machine, move |method, leg| if is_slow(method, leg) { Fate::Held(Box::pin(sleep(delay))) } else { Fate::Passes })
}

fn replace_slots(target: &SimDrive, source: &SimDrive) -> disk::Result<()> {
    image::remove_slots(target)?;
    let disk = target.mount();
    let files = source.files();
    files.iter().filter(|file| file.name.starts_with("slots/")).try_for_each(|file| copy_file(&*source.inspect(), &*disk, &file.name))
}

async fn put_blob(store: &mut Store, key: &str, bytes: usize) -> Result<BlobId, String> {
    let before = store.blobs();
    store.put(key, bytes).await?;
    store.blobs_since(&before).pop().ok_or_else(|| format!("{key} has no blob"))
}

async fn delete(store: &Store, key: &str) -> Verdict {
    let client = store.cluster.client(0);
    served("a deletion", || client.delete(BUCKET, key)).await.map(drop)
}

async fn await_gone(store: &Store, blob: BlobId, limit: Duration, complaint: &str) -> Verdict {
    until_within(limit, || Ok(store.blobs().contains(&blob).then(|| complaint.to_owned()))).await
}

async fn doubts(store: &Store) -> Result<Vec<Doubt>, String> {
    done("reading the doubts", store.cluster.following_operator().doubts(soon()).await)
}

async fn status(store: &Store) -> Overview {
    store.cluster.following_operator().overview(now() + PAUSE).await
}
