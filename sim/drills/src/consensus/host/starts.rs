//! Trials of one node with two drives: which of its replicas a start lets run, and what ends them. Each is the only voter of its group.

use super::bench::{Bench, GROUP, MOMENT, OTHER, small};
use super::node::{drive_id, on_drive, place, read_file, set_file, spec};
use super::table::Command;
use crate::{Verdict, demand, done, same};
use consensus::client::Error;
use consensus::inspect::{read_checkpoint, read_row};
use consensus::{GroupSpec, ReplicaPlace, Settings};
use futures::future::join;
use protocol::{GroupId, ReplicaId};
use rand::RngExt;
use rand::seq::IndexedRandom;
use runtime::time;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The group on the second drive.
const APART: GroupId = GroupId(2);
const MANIFEST: &str = "raft/g1-r1.manifest";
const STATE: &str = "raft/g1-r1-1.redb";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mishap {
    StrayFiles,
    ManifestLost,
    ManifestRots,
    ManifestCut,
    ManifestOfAnother,
    StateLost,
    StateEmpty,
    StateRots,
    StateOfAnother,
    StateOutdated,
    GroupNotNamed,
    DriveTwice,
    LogLost,
}

/// What becomes of the replica of [`GROUP`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum StartOutcome {
    Runs,
    /// Its peers could heal it.
    Stops,
    ToBeReplaced,
    DriveLeftOut,
}

const MISHAPS: [(Mishap, StartOutcome); 13] = [
    (Mishap::StrayFiles, StartOutcome::Runs),
    (Mishap::ManifestLost, StartOutcome::ToBeReplaced),
    (Mishap::ManifestRots, StartOutcome::Stops),
    (Mishap::ManifestCut, StartOutcome::Stops),
    (Mishap::ManifestOfAnother, StartOutcome::Stops),
    (Mishap::StateLost, StartOutcome::Stops),
    (Mishap::StateEmpty, StartOutcome::Stops),
    (Mishap::StateRots, StartOutcome::Stops),
    (Mishap::StateOfAnother, StartOutcome::Stops),
    (Mishap::StateOutdated, StartOutcome::Stops),
    (Mishap::GroupNotNamed, StartOutcome::ToBeReplaced),
    (Mishap::DriveTwice, StartOutcome::ToBeReplaced),
    (Mishap::LogLost, StartOutcome::DriveLeftOut),
];

/// [`GROUP`] and [`OTHER`] on the first drive, and [`APART`] on the second. The first start may fail on the first drive, and is repeated.
async fn found(bench: &mut Bench, settings: Settings) -> Verdict {
    let apart = GroupSpec { group: APART, voters: vec![ReplicaPlace { drive: drive_id(0, 1), ..place(1, 0) }] };
    bench.clear(settings, vec![spec(GROUP, 1), spec(OTHER, 1), apart]);
    bench.program.drives = 2;
    let (drive, obstacle) = (bench.nodes[0].drives[0].clone(), bench.random.random_range(0..6));
    match obstacle {
        0 => drive.set_refuses_writes(&[[".redb", ".manifest", ".seg"][bench.random.random_range(0..3)]]),
        1 => drive.set_free(Some(bench.random.random_range(0..16 << 10))),
        2 | 3 => drive.cut_power_after(bench.random.random_range(0..120), &mut bench.random),
        _ => {}
    }
    if obstacle < 4 {
        let refused = bench.nodes[0].start(bench.program.clone()).await;
        bench.tell(format!("a first start leaves out {refused:?}"));
        let is_right = !refused.contains_key(&drive_id(0, 1)) && (obstacle > 1 || refused.len() == 1);
        bench.nodes[0].machine.cut_power(&mut bench.random);
        drive.set_refuses_writes(&[]);
        drive.set_free(None);
        demand(is_right, || "other drives are left out than those that fail".to_owned())?;
    }
    bench.start([0]).await?;
    for group in [GROUP, OTHER, APART] {
        bench.write_some(group, 3).await?;
    }
    Ok(())
}

/// Something happens to the files or the settings of a node that is down. No replica runs without what it had, and the others are unharmed.
pub(super) async fn files_are_wrong(bench: &mut Bench) -> Verdict {
    found(bench, Settings { checkpoint_bytes: 1 << 10, tail_bytes: 0, ..small() }).await?;
    bench.nodes[0].stop().await;
    let drives = bench.nodes[0].drives.clone();
    let outdated = read_file(&drives[0], STATE)?;
    bench.start([0]).await?;
    bench.write(GROUP, 2 << 10).await?;
    time::sleep(MOMENT).await;
    bench.nodes[0].stop().await;
    let (images, program) = (drives.clone().map(|drive| drive.copy("a copy")), bench.program.clone());
    for (mishap, expected) in MISHAPS.sample(&mut bench.random, 3).copied().collect::<Vec<_>>() {
        bench.tell(format!("{mishap:?}"));
        befall(bench, mishap, &outdated).await?;
        // A damaged replica without a peer gets one more file, with the entries of its log.
        let not_rescued = |files: Vec<String>| Vec::from_iter(files.into_iter().filter(|name| !name.ends_with("-rescued")));
        let files = not_rescued(bench.nodes[0].files_of(GROUP));
        for _ in 0..2 {
            let refused = bench.nodes[0].start(bench.program.clone()).await;
            time::sleep(MOMENT).await;
            let (replicas, host) = (bench.nodes[0].replicas(GROUP), bench.nodes[0].host.clone().expect("it was started"));
            let shown = match replicas.as_slice() {
                [] if refused.keys().eq([&drive_id(0, 0)]) => StartOutcome::DriveLeftOut,
                [one] if one.trouble.is_none() && one.members.is_some() => StartOutcome::Runs,
                [one] if !one.program_too_old && one.term > 0 && one.to_be_replaced => StartOutcome::ToBeReplaced,
                [one] if !one.program_too_old && one.term > 0 => StartOutcome::Stops,
                _ => return Err(format!("a start gives {replicas:?}, and leaves out {refused:?}")),
            };
            same(&format!("the start of {replicas:?}"), (shown, host.leads(GROUP).is_some()), (expected, expected == StartOutcome::Runs))?;
            let (spent, one) = (host.to_be_replaced(9), host.to_be_replaced(1));
            let is_listed = spent.contains(&(GROUP, ReplicaId(1))) == (expected == StartOutcome::ToBeReplaced);
            let is_cut = one.len() == spent.len().min(1) && one.iter().all(|one| spent.contains(one));
            demand(is_listed && is_cut, || format!("{spent:?} are to be replaced, or {one:?} of them"))?;
        }
        let unharmed: &[GroupId] = match mishap {
            Mishap::StrayFiles => &[GROUP, OTHER, APART],
            Mishap::DriveTwice => &[],
            Mishap::LogLost => &[APART],
            _ => &[OTHER, APART],
        };
        for group in unharmed {
            bench.read(*group).await?;
        }
        let kept = if mishap == Mishap::StrayFiles { vec![STATE.to_owned(), MANIFEST.to_owned()] } else { files };
        same("the files of the replica", not_rescued(bench.nodes[0].files_of(GROUP)), kept)?;
        bench.program = program.clone();
        if mishap == Mishap::GroupNotNamed {
            bench.start([0]).await?;
            bench.read(GROUP).await?;
        }
        bench.nodes[0].kill();
        drives.iter().zip(&images).for_each(|(drive, image)| drive.bring_back(image));
    }
    // The process died before it synced the rename of a manifest. The start must not remove the other state on that evidence.
    set_file(&drives[0], "raft/g1-r1-2.redb", Some(outdated)).await?;
    set_file(&drives[0], "raft/draft", Some(read_file(&drives[0], MANIFEST)?)).await?;
    done("a rename", on_drive(&drives[0], |disk| disk.rename("raft/draft", MANIFEST)).await)?;
    // A voter that the first start did not create is never created: it may have voted on another drive.
    let late = GroupId(3);
    bench.program.groups.push(spec(late, 1));
    bench.start([0]).await?;
    let status = bench.nodes[0].status(late)?;
    demand(status.to_be_replaced && bench.nodes[0].files_of(late).is_empty(), || format!("a missing voter is created: {status:?}"))
}

async fn befall(bench: &mut Bench, mishap: Mishap, outdated: &[u8]) -> Verdict {
    let [drive, second] = &bench.nodes[0].drives.clone();
    let rot = |name, bytes: usize, bench: &mut Bench| {
        let offset = bench.random.random_range(0..bytes as u64);
        drive.rot(name, offset, 1, &mut bench.random).map_err(|error| error.to_string())
    };
    match mishap {
        Mishap::StrayFiles => {
            set_file(drive, "raft/g1-r1-2.redb", Some(outdated.to_vec())).await?;
            return set_file(drive, "raft/g1-r1-2.tail", Some(vec![1; 9])).await;
        }
        Mishap::GroupNotNamed => {
            bench.program.groups.retain(|spec| spec.group != GROUP);
            return Ok(());
        }
        Mishap::DriveTwice => {
            second.bring_back(drive);
            return Ok(());
        }
        Mishap::LogLost => {
            for file in drive.files().into_iter().filter(|file| file.name.starts_with("raft/log-")) {
                set_file(drive, &file.name, None).await?;
            }
            return Ok(());
        }
        Mishap::ManifestLost => return set_file(drive, MANIFEST, None).await,
        Mishap::StateOutdated => return set_file(drive, STATE, Some(outdated.to_vec())).await,
        Mishap::ManifestRots => rot(MANIFEST, read_file(drive, MANIFEST)?.len(), bench),
        Mishap::ManifestCut => {
            set_file(drive, MANIFEST, Some(read_file(drive, MANIFEST)?[..bench.random.random_range(1..6)].to_vec())).await
        }
        Mishap::ManifestOfAnother => set_file(drive, MANIFEST, Some(read_file(drive, "raft/g11-r1.manifest")?)).await,
        Mishap::StateLost => set_file(drive, STATE, None).await,
        Mishap::StateEmpty => set_file(drive, STATE, Some(Vec::new())).await,
        Mishap::StateRots => rot(STATE, 512, bench),
        Mishap::StateOfAnother => set_file(drive, STATE, Some(read_file(drive, "raft/g11-r1-1.redb")?)).await,
    }?;
    // Inspection says that the state is unreadable, and not that there is none.
    let read = on_drive(drive, |disk| {
        (read_checkpoint(disk.as_ref(), drive_id(0, 0), GROUP, ReplicaId(1)), read_row(disk.as_ref(), drive_id(0, 0), GROUP, &[0]))
    });
    let (checkpoint, row) = read.await;
    let is_told = checkpoint.is_err() && (row.is_err() || mishap == Mishap::StateOfAnother);
    demand(is_told, || format!("inspection shows {checkpoint:?} and {row:?}"))
}

/// A command is under way when its replica, its drive or its host ends. It must not be called refused, and nothing else may end with it.
pub(super) async fn replica_ends(bench: &mut Bench) -> Verdict {
    found(bench, small()).await?;
    let (drive, how) = (bench.nodes[0].drives[0].clone(), bench.random.random_range(0..3));
    bench.tell(["its state machine stumbles", "a sync fails", "its host is dropped"][how].to_owned());
    time::sleep(MOMENT).await;
    let (state, command) = (read_file(&drive, STATE)?, Command::draw(&mut bench.random));
    match how {
        0 => bench.nodes[0].stumbles.store(true, Ordering::Relaxed),
        1 => drive.fail_next_sync(&mut bench.random),
        _ => drive.set_stuck(true),
    }
    let host = &mut bench.nodes[0].host;
    let end = async {
        time::sleep(MOMENT).await;
        drop(host.take_if(|_| how == 2));
        drive.set_stuck(false);
    };
    let (outcome, ()) = join(bench.client.propose(GROUP, None, command.encode(0), time::now() + Duration::from_secs(2)), end).await;
    demand(matches!(outcome, Err(Error::Unknown { .. })), || format!("a command that was logged: {outcome:?}"))?;
    time::sleep(MOMENT).await;
    demand(read_file(&drive, STATE)? == state, || "a state is written when it is closed".to_owned())?;
    for (group, runs) in [(GROUP, false), (OTHER, how == 0), (APART, true)].into_iter().filter(|_| how < 2) {
        let (node, status) = (&bench.nodes[0], bench.nodes[0].status(group)?);
        let shown = (status.trouble.is_none(), status.members.is_some(), node.leads(group).is_some(), status.to_be_replaced);
        same(&format!("what is said of {status:?}"), shown, (runs, runs, runs, false))?;
        if runs {
            bench.write(group, 0).await?;
        }
    }
    if how == 0 {
        // It was committed, so the next start applies it.
        bench.writers.entry(GROUP).or_default().model.apply(&command);
        bench.start([0]).await?;
        bench.read(GROUP).await?;
        bench.nodes[0].stop().await;
        bench.start([0]).await?;
        bench.write(GROUP, 0).await?;
        // A driver that has ended leaves no replica shown as running.
        bench.nodes[0].on_host(|host| async move { host.shut_down().await }).await;
        let (refused, node) = (bench.client.read(GROUP, Default::default(), time::now() + MOMENT).await, &bench.nodes[0]);
        let (status, failed) = (node.status(GROUP)?, node.host.as_ref().map(|host| host.failed_drives().len()));
        let has_ended = refused.is_err() && status.trouble.is_some() && status.leader.is_none() && node.leads(GROUP).is_none();
        demand(has_ended && failed == Some(0), || format!("after a shutdown: {status:?}"))?;
    }
    Ok(())
}
