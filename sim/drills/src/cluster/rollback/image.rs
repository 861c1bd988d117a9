//! Images of disks: how a backup program makes one, and what `export` saves from them.

use crate::cluster::Store;
use crate::done;
use jepsen_like::s3::Content;
use node_recovery::export::{ExportProgress, ExportRequest, MemoryDestination, export};
use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha12Rng;
use runtime::disk::{self, Open};
use runtime::side::{Machine, SimDrive};
use runtime::time::sleep;
use sim::cluster::Site;
use sim::nemesis::guard::copy_file;
use sim::plan::DRIVE_BYTES;
use std::collections::BTreeSet;
use std::time::Duration;

/// Each write has a size of its own, which therefore names its content.
pub(super) fn content_of(size: u64) -> Content {
    Content::repeating(size, size)
}

/// Copies as `tar` or `rsync` do: it lists the files once, and skips those that are gone at their turn.
pub(super) async fn copy_files(source: &SimDrive, pause_max: Duration, random: &mut ChaCha12Rng) -> Result<SimDrive, String> {
    let image = SimDrive::new("a copy", DRIVE_BYTES);
    let target = image.mount();
    let mut files = source.files();
    files.shuffle(random);
    for file in files {
        sleep(pause_max.mul_f64(random.random())).await;
        tracing::info!(disk = source.label(), file.name, "a file is copied");
        done("copying a file", copy_file(&*source.inspect(), &*target, &file.name))?;
    }
    Ok(image)
}

/// Gives the root group's state files on `drive` the contents that they have on `old`. The log stays.
pub(super) fn set_root_state_back(drive: &SimDrive, old: &SimDrive) -> disk::Result<()> {
    let disk = drive.mount();
    for file in old.files().iter().filter(|file| file.name.starts_with("raft/g0-") && file.name.ends_with(".redb")) {
        disk.open(&file.name, Open::OrNew)?.set_len(0)?;
        copy_file(&*old.inspect(), &*disk, &file.name)?;
    }
    Ok(())
}

/// Snapshots of all drives, machine by machine.
pub(super) fn of_drives(store: &Store) -> Vec<SimDrive> {
    store.cluster.machines.iter().flat_map(Machine::drives).map(|drive| drive.copy(&format!("image of {}", drive.label()))).collect()
}

pub(super) fn remove_slots(image: &SimDrive) -> disk::Result<()> {
    let disk = image.mount();
    disk.list("slots")?.iter().try_for_each(|entry| disk.remove(&format!("slots/{}", entry.name)))
}

/// The sizes of the versions that an export saves with the right bytes.
pub(super) async fn exported(images: &[SimDrive], choose_source: impl FnOnce(&mut ExportRequest)) -> BTreeSet<u64> {
    let mut request = ExportRequest::new(images.iter().map(SimDrive::mount).collect(), SimDrive::new("scratch", 1 << 30).mount());
    request.store_secret = Some(Site::Drill.secrets().store);
    request.all_versions = true;
    choose_source(&mut request);
    let mut files = MemoryDestination::default();
    let outcome = export(request, &mut files, &ExportProgress::default()).await;
    tracing::info!(?outcome, "the images are exported");
    let saved = files.versions.iter().filter(|(version, body)| body.as_ref().is_ok_and(|body| content_of(version.bytes).bytes() == *body));
    saved.map(|(version, _)| version.bytes).collect()
}
