//! Mounts a drive again and again while one copy of its superblock goes bad, and then both.
//!
//! Always holds: a drive keeps its identity, each mount has a higher number, and a drive that is refused is not changed.

use super::{Verdict, demand, same};
use drive::Identity;
use protocol::{ClusterId, DriveId};
use rand::Rng;
use rand_chacha::ChaCha12Rng;
use runtime::disk::{self, Disk, Open};
use runtime::side::SimDrive;
use std::sync::Arc;

const CLUSTER: ClusterId = ClusterId(7);
const DRIVE: DriveId = DriveId(3);
const COPIES: [&str; 2] = ["superblock-a", "superblock-b"];
const MOUNTS: usize = 12;

/// [`drive::format`] or [`drive::mount`].
type Step = fn(&Arc<dyn Disk>, ClusterId, DriveId) -> Result<Identity, drive::Error>;

pub async fn run(mut random: ChaCha12Rng) -> Verdict {
    let foreign = SimDrive::new("a folder with other files", 1 << 30);
    with(&foreign, |disk| disk.open("letter.txt", Open::OrNew).map(drop)).await.map_err(|error| error.to_string())?;
    is_refused(&foreign, drive::format, CLUSTER, DRIVE).await?;
    is_refused(&foreign, drive::mount, CLUSTER, DRIVE).await?;

    let platter = SimDrive::new("a drive with superblocks", 1 << 30);
    is_refused(&platter, drive::mount, CLUSTER, DRIVE).await?;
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
    // One file stays: without any, the folder is an empty one.
    spoil(&platter, COPIES[0], 3, &mut random).await?;
    spoil(&platter, COPIES[1], 4, &mut random).await?;
    is_refused(&platter, drive::mount, CLUSTER, DRIVE).await?;
    is_refused(&platter, drive::format, CLUSTER, DRIVE).await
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
