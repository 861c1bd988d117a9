//! A well store on one machine loses the removal of an access key: its drives go back, and its state folder is the observer.
//!
//! - The key never works again, although the root group answers the observer late, and the partitions only after the gateway opens.
//! - The doubt stops backups, replication, re-encoding and deletions in a lock bucket. New volumes pass the drives' removal horizon.
//! - A loss whose doubt cannot be stored defers deletions and backups for longer than an hour.

use super::{PAUSE, image};
use crate::cluster::backup::{repeated, soon};
use crate::cluster::{BUCKET, Store, answered, served};
use crate::methods::{COMMAND, MILESTONES};
use crate::{Verdict, demand, done, same};
use control::trust::{Basis, Distrust, Purpose};
use control::{Directory, Doubt, Edit, MissedRestoreRow};
use jepsen_like::s3::{Credentials, Request};
use node_backup::BackupRequest;
use node_operator::operator::ClassRequest;
use protocol::{ROOT, Scheme};
use runtime::disk::{self, Open};
use runtime::rpc::{Leg, Method};
use runtime::side::{self, Fate, Interception, SimDrive};
use runtime::time::sleep;
use std::time::Duration;

const LOCKED: &str = "locked";
const HOUR: Duration = Duration::from_hours(1);
/// Enough for a new note, or for the mover to move all objects.
const SETTLED: Duration = Duration::from_secs(40);

pub(super) async fn go_through(store: &mut Store) -> Verdict {
    child_inherits_a_missed_restore(store).await?;
    let client = store.cluster.client(0);
    let machine = &store.cluster.machines[0];
    let create = Request::bucket("PUT", LOCKED).header("x-amz-bucket-object-lock-enabled", "true");
    served("a lock bucket", || client.call_whole(&create)).await?;
    let version = served("a version", || client.put(LOCKED, "key", image::content_of(1))).await?.version_id.ok_or("it has no id")?;
    let operator = store.cluster.operator();
    let key = done("a new access key", operator.create_identity("removed", soon()).await)?;
    let holder = client.with_credentials(Credentials::new(&*key.identity.access_key, &*key.secret_key));
    repeated("a request with it", || holder.head(BUCKET, "after")).await?;
    sleep(PAUSE * 2).await;
    let images = image::of_drives(store);
    done("writing the horizons", images.iter().try_for_each(raise_horizon))?;
    done("removing the key", operator.remove_identity(&key.identity.access_key, soon()).await)?;
    served("a version that is lost", || client.put(LOCKED, "key", image::content_of(2))).await?;
    sleep(SETTLED).await;

    let silence = go_back(store, &images, MILESTONES).await;
    // The silence ends well within the 10 s for which a gateway waits.
    let ending = async move {
        sleep(PAUSE).await;
        drop(silence);
        // The root group is asked first, so all later questions are to partitions.
        let mut has_root_answered = false;
        let _delay = side::intercept(machine, move |method, leg| {
            let is_held = method == MILESTONES && has_root_answered;
            has_root_answered |= method == MILESTONES && leg == Leg::Reply;
            if is_held { Fate::Held(Box::pin(sleep(PAUSE * 3))) } else { Fate::Passes }
        });
        sleep(PAUSE * 2).await;
    };
    let asking = async {
        for _ in 0..80 {
            demand(holder.head(BUCKET, "after").await.is_err(), || "a removed access key works again".to_owned())?;
            sleep(PAUSE / 20).await;
        }
        Verdict::Ok(())
    };
    futures::future::join(ending, asking).await.1?;
    doubt_stops_jobs(store, &version).await?;
    let directory = done("reading the doubts", operator.control().directory_now(soon()).await)?;
    same("the doubts of the root group", Doubt::all(&directory).iter().filter(|doubt| doubt.group == ROOT).count(), 1)?;
    // The class has a new scheme, so this needs a new volume.
    repeated("a write beyond the removal horizon", || client.put(BUCKET, "beyond", image::content_of(20_000))).await?;

    let _refusal = go_back(store, &images, COMMAND).await;
    sleep(SETTLED).await;
    // An hour that costs no events.
    machine.pause();
    sleep(HOUR).await;
    machine.resume();
    sleep(SETTLED).await;
    // Only the observer's own node waits for its notes.
    let control = store.cluster.node(0).ok_or("the node does not run")?.control().clone();
    let why = machine.spawn(async move { control.trust(Purpose::Backups, Basis::default(), soon()).await.err() }).await;
    same("what stops backups beside a loss without a doubt", why, Some(Distrust::Deferred))?;
    demand(distrust(store, Purpose::Unreferenced).await.is_some(), || "deletions resume beside a loss without a doubt".to_owned())
}

async fn child_inherits_a_missed_restore(store: &mut Store) -> Verdict {
    // A partition needs some keys to split.
    for nth in 0..20 {
        store.put(&format!("a-{nth}"), 10).await?;
    }
    let operator = store.cluster.operator();
    let parent = store.cluster.bootstrap.partitions.without_children()[0];
    let child = done("the split", operator.split_partition(parent, |_| {}, soon()).await)?.child.ok_or("it has no child")?;
    for is_confirmed in [false, true] {
        let record = |_: &Directory, edit: &mut Edit| {
            edit.put("99", &MissedRestoreRow { fences: [(parent, 1)].into(), is_confirmed });
            Ok(())
        };
        done("recording a missed restore", operator.control().edit(soon(), record).await)?;
        let why = distrust(store, Purpose::Garbage(child)).await;
        demand(is_confirmed || why.is_some(), || "a child collects garbage although its parent has missed a restore".to_owned())?;
    }
    Ok(())
}

async fn doubt_stops_jobs(store: &Store, version: &str) -> Verdict {
    let operator = store.cluster.operator();
    done("confirming the permissions", operator.control().confirm_permissions(soon()).await)?;
    let class = ClassRequest { scheme: Some(Scheme::Replicas { n: 2 }), weaken: true, best_effort: true, ..ClassRequest::default() };
    repeated("class set", || operator.set_class(&class, false, soon())).await?;
    let before = store.blobs();
    sleep(SETTLED).await;
    same("the blobs that are re-encoded under a doubt", store.blobs().difference(&before).count(), 0)?;
    let backups = node_backup::Store::folder(SimDrive::new("backups", 1 << 30).mount());
    let is_taken = operator.create_backup(&backups, BackupRequest { hold: HOUR * 24, keep: None }, |_| ()).await.is_ok();
    demand(!is_taken, || "a backup is taken under a doubt".to_owned())?;
    let why = distrust(store, Purpose::Replication(store.cluster.bootstrap.partitions.without_children()[0])).await;
    demand(why.is_some(), || "replication goes on under a doubt".to_owned())?;
    let client = store.cluster.client(0);
    let delete = Request::object("DELETE", LOCKED, "key").query("versionId", version);
    let refusal = answered(|| client.call_whole(&delete)).await.err();
    same("a deletion in a lock bucket under a doubt", refusal.and_then(|error| error.status()), Some(403))
}

async fn distrust(store: &Store, purpose: Purpose) -> Option<Distrust> {
    let operator = store.cluster.operator();
    operator.control().trust(purpose, Basis::default(), soon()).await.err()
}

/// Boots on `images`. The node's calls of `lost` fail until the result is dropped.
async fn go_back(store: &Store, images: &[SimDrive], lost: Method) -> Interception {
    let machine = &store.cluster.machines[0];
    machine.kill();
    sleep(PAUSE).await;
    machine.drives().iter().zip(images).for_each(|(drive, image)| drive.bring_back(image));
    machine.restart();
    side::intercept(machine, move |method, _| if method == lost { Fate::Lost } else { Fate::Passes })
}

/// As if a lost branch, whose ids had jumped far ahead, had removed a slot.
fn raise_horizon(image: &SimDrive) -> disk::Result<()> {
    let horizon = (1_u64 << 50).to_string();
    let checksum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, horizon.as_bytes());
    let disk = image.mount();
    let file = disk.open("slots-removed", Open::OrNew)?;
    file.write_at(0, format!("{horizon} {checksum:08x}\n").as_bytes())?;
    file.sync()?;
    disk.sync_dir("")
}
