//! Mounts a drive again and again while one copy of its superblock goes bad, and then both.
//!
//! Always holds: a drive keeps its identity, each mount has a higher number, and a drive that is refused is not changed.

use crate::{Verdict, demand, same};
use drive::{Identity, Inspection};
use protocol::{ClusterId, DriveId};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::disk::{self, Disk, DiskFile, Open};
use runtime::side::SimDrive;
use std::sync::Arc;

const CLUSTER: ClusterId = ClusterId(7);
const DRIVE: DriveId = DriveId(3);
const COPIES: [&str; 2] = ["superblock-a", "superblock-b"];
/// A folder with one of these is not empty.
const FOREIGN: [&str; 6] = ["letter.txt", "slots/a", "raft/a", "log/a", "state/a", "slots/new-drive"];
/// A folder with only these is.
const HARMLESS: [&str; 7] =
    ["new-drive", "founding", "founding.new", "replaces", "left-to-rebuild", "superblock-a.new", "superblock-b.new"];
const MOUNTS: usize = 12;

/// [`drive::format`] or [`drive::mount`].
type Step = fn(&Arc<dyn Disk>, ClusterId, DriveId) -> Result<Identity, drive::Error>;

pub(crate) async fn run(mut random: ChaCha12Rng) -> Verdict {
    let foreign = SimDrive::new("a folder with other files", 1 << 30);
    create(&foreign, FOREIGN[random.random_range(0..FOREIGN.len())]).await?;
    is_refused(&foreign, drive::format, CLUSTER, DRIVE).await?;
    is_refused(&foreign, drive::mount, CLUSTER, DRIVE).await?;

    let platter = SimDrive::new("a drive with superblocks", 1 << 30);
    for name in HARMLESS.into_iter().filter(|_| random.random()).collect::<Vec<_>>() {
        create(&platter, name).await?;
    }
    is_refused(&platter, drive::mount, CLUSTER, DRIVE).await?;
    interrupt_formatting(&platter.copy("a drive that loses power"), &mut random).await?;
    let mut last = with(&platter, |disk| drive::format(disk, CLUSTER, DRIVE)).await.map_err(|error| error.to_string())?;
    platter.cut_power(&mut random);
    for mount in 0..MOUNTS {
        // If a copy goes bad at two mounts in a row, a number may be given twice. It only serves a hint.
        match random.random_range(0..if mount % 2 == 0 { 4 } else { 12 }) {
            0 => is_refused(&platter, drive::format, CLUSTER, DRIVE).await?,
            1 => is_refused(&platter, drive::mount, ClusterId(8), DRIVE).await?,
            2 => is_refused(&platter, drive::mount, CLUSTER, DriveId(4)).await?,
            3 => {}
            _ => spoil(&platter, COPIES[random.random_range(0..2)], 4, &mut random).await?,
        }
        let mounted = with(&platter, |disk| drive::mount(disk, CLUSTER, DRIVE)).await;
        let identity = mounted.map_err(|error| format!("a drive with one good superblock is refused: {error}"))?;
        demand(identity.mounts > last.mounts, || format!("mount number {} follows {}", identity.mounts, last.mounts))?;
        same("the identity of a drive", identity, Identity { mounts: identity.mounts, ..last })?;
        last = identity;
        platter.cut_power(&mut random);
    }
    is_left_to_a_newer_build(&platter.copy("a drive of a newer build"), COPIES[random.random_range(0..2)]).await?;
    // One file stays: without any, the folder is an empty one.
    spoil(&platter, COPIES[0], 3, &mut random).await?;
    spoil(&platter, COPIES[1], 4, &mut random).await?;
    is_refused(&platter, drive::mount, CLUSTER, DRIVE).await?;
    is_refused(&platter, drive::format, CLUSTER, DRIVE).await
}

async fn create(platter: &SimDrive, name: &'static str) -> Verdict {
    let folder = name.split_once('/').map_or("", |(folder, _)| folder);
    let created = with(platter, move |disk| {
        if !folder.is_empty() {
            disk.create_folder(folder)?;
        }
        disk.open(name, Open::OrNew).and_then(|_| disk.sync_dir(folder))
    });
    created.await.map_err(|error| error.to_string())
}

/// After a loss of power the drive is formatted, or can be.
async fn interrupt_formatting(platter: &SimDrive, random: &mut ChaCha12Rng) -> Verdict {
    platter.cut_power_after(random.random_range(7..18), random);
    let _ = with(platter, |disk| drive::format(disk, CLUSTER, DRIVE)).await;
    platter.cut_power(random);
    let mounted = with(platter, |disk| {
        let _ = drive::format(disk, CLUSTER, DRIVE);
        drive::mount(disk, CLUSTER, DRIVE)
    });
    mounted.await.map(drop).map_err(|error| format!("a drive that lost power while it was formatted is refused: {error}"))
}

/// One copy of a later format version is enough. The drive is neither damaged nor ours to change.
async fn is_left_to_a_newer_build(platter: &SimDrive, name: &'static str) -> Verdict {
    let raised = with(platter, move |disk| raise_version(&*disk.open(name, Open::Existing)?, 0, 2));
    raised.await.map_err(|error| error.to_string())?;
    let found = with(platter, drive::inspect).await;
    demand(matches!(found, Ok(Inspection::NewerFormat { .. })), || format!("a drive of a newer build is taken for {found:?}"))?;
    is_refused(platter, drive::mount, CLUSTER, DRIVE).await?;
    is_refused(platter, drive::format, CLUSTER, DRIVE).await
}

/// Gives the header in the sector at `offset` another format version, under a right checksum.
pub(crate) fn raise_version(file: &dyn DiskFile, offset: u64, version: u32) -> disk::Result<()> {
    let mut sector = [0; 512];
    file.read_at(offset, &mut sector)?;
    sector[8..12].copy_from_slice(&version.to_le_bytes());
    let checksum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &sector[..508]);
    sector[508..].copy_from_slice(&checksum.to_le_bytes()[..4]);
    file.write_at(offset, &sector)?;
    file.sync()
}

/// Runs `work` in a process of its own.
async fn with<T: Send + 'static>(platter: &SimDrive, work: impl FnOnce(&Arc<dyn Disk>) -> T + Send + 'static) -> T {
    let disk = platter.mount();
    disk::run(&disk.clone(), move || work(&disk)).await
}

/// Spoils a copy in one of the first `ways` of: rot, a bad sector, a short file, no file.
async fn spoil(platter: &SimDrive, name: &'static str, ways: u32, random: &mut ChaCha12Rng) -> Verdict {
    let spoiled = match random.random_range(0..ways) {
        0 => platter.rot(name, random.random_range(0..512), 1, random),
        1 => platter.damage(name, 0, 512),
        2 => with(platter, move |disk| disk.open(name, Open::Existing).and_then(|file| file.set_len(100).and_then(|()| file.sync()))).await,
        _ => with(platter, move |disk| disk.remove(name).and_then(|()| disk.sync_dir(""))).await,
    };
    spoiled.map_err(|error| format!("{name} was not written anew by the last mount: {error}"))
}

async fn is_refused(platter: &SimDrive, step: Step, cluster: ClusterId, id: DriveId) -> Verdict {
    let before = content(platter);
    let outcome = with(platter, move |disk| step(disk, cluster, id)).await;
    demand(matches!(outcome, Err(drive::Error::Refused { .. })), || {
        format!("{} as drive {id} of {cluster}: {outcome:?}", platter.label())
    })?;
    demand(content(platter) == before, || format!("{} is refused, and changed", platter.label()))
}

fn content(platter: &SimDrive) -> Vec<(String, Vec<u8>)> {
    let read = |file: disk::Entry| {
        let mut bytes = vec![0; file.bytes as usize];
        let _ = platter.inspect().open(&file.name, Open::Existing).and_then(|opened| opened.read_at(0, &mut bytes));
        (file.name, bytes)
    };
    platter.files().into_iter().map(read).collect()
}
