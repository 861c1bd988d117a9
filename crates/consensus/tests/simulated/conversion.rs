//! A power cut at every single write of a learner's conversion, and of the child's first election. The drive then has the learner, or the
//! child's voter, or neither, and no other file of theirs. A conversion that was answered has left the voter.
//!
//! Each run cuts one operation later, until a run ends before its cut. `--draw N` varies which unsynced writes survive, `--at N` runs one
//! cut, `--plant NAME` plants a bug.

use crate::machine::forks::{CHILD, FREEZE, Forks, SERVE};
use crate::machine::{append, numbers};
use crate::world::{Arguments, address, groups, place, rpc};
use bytes::Bytes;
use consensus::client::Session;
use consensus::{Bootstrap, ChildGroup, ChildPhase, Client, GroupSpec, Host, HostDrive, HostMemory, ReplicaPlace, ReplicaStatus, Settings};
use protocol::{CommandId, DriveId, GroupId, ReplicaId, WriterId};
use runtime::side::{self, Machine, SimDrive, stream_for};
use runtime::time::{self, Instant, sleep};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const NODES: u64 = 3;
/// The node that loses power. It has the child's first voter.
const STRUCK: u64 = 1;
const PARENT: GroupId = GroupId(1);
const NUMBERS: u64 = 10;
/// Each cut is tried with so many choices of the writes that survive.
const DRAWS: u64 = 3;

pub(crate) fn main() {
    let arguments = Arguments::of_this_process();
    side::plant(arguments.value("--plant"));
    let draws = arguments.number("--draw").map_or(0..DRAWS, |draw| draw..draw + 1);
    if let Some(boundary) = arguments.number("--at") {
        println!("struck: {}", strike(boundary, draws.start));
        return;
    }
    for draw in draws {
        let boundaries = (0..).take_while(|boundary| strike(*boundary, draw)).count();
        println!("the power was cut at {boundaries} boundaries");
        assert!(boundaries > 10, "a conversion has more writes than that");
    }
}

/// False if all was over before the cut.
fn strike(boundary: u64, draw: u64) -> bool {
    eprintln!("cut behind operation {boundary}, draw {draw}");
    side::run(side::Settings::new(boundary + (draw << 32)), move || scenario(boundary, draw))
}

fn child(phase: ChildPhase) -> ChildGroup {
    let voters = (1..=NODES).map(|node| ReplicaPlace { replica: ReplicaId(10 + node), ..place(node) }).collect();
    ChildGroup { spec: GroupSpec { group: CHILD, voters }, parent: PARENT, phase }
}

fn within(seconds: u64) -> Instant {
    time::now() + Duration::from_secs(seconds)
}

#[derive(Default)]
struct World {
    /// Of each node that has started.
    status: Mutex<BTreeMap<u64, Vec<ReplicaStatus>>>,
    is_abandoned: AtomicBool,
}

async fn node(number: u64, drive: SimDrive, world: Arc<World>) {
    let rpc = rpc(number, NODES + 1);
    let bootstrap = if world.status.lock().unwrap().contains_key(&number) { Bootstrap::Again } else { Bootstrap::First };
    let drives = vec![HostDrive { drive: DriveId(number), disk: drive.mount(), bootstrap }];
    let (settings, children) = (Settings { segment_bytes: 64 << 10, ..Settings::default() }, vec![child(ChildPhase::Forking)]);
    let opening =
        Host::open(settings, rpc.clone(), drives, groups(1, NODES), HostMemory { children, ..HostMemory::default() }, |_| Arc::new(Forks));
    let (host, failed) = opening.await;
    assert!(failed.is_empty(), "{failed:?}");
    let _listening = rpc.listen().await.expect("its own port");
    loop {
        let phase = if world.is_abandoned.load(Ordering::Relaxed) { ChildPhase::Abandoned } else { ChildPhase::Forking };
        host.admit_children(DriveId(number), [child(phase)]);
        world.status.lock().unwrap().insert(number, host.status());
        sleep(Duration::from_millis(20)).await;
    }
}

async fn propose(client: &Client, group: GroupId, counter: u64, command: Bytes) -> Bytes {
    let session = Session { id: CommandId { writer: WriterId(1), counter }, lowest_unfinished: 1 };
    client.propose(group, Some(session), command, within(30)).await.expect("two of three nodes are there")
}

/// Returns the parent's hash at its freeze.
async fn freeze(client: Client) -> u64 {
    client.add_learners(&child(ChildPhase::Copying), within(30)).await.expect("all nodes are there");
    for number in 1..=NUMBERS {
        propose(&client, PARENT, number, append(1, number, 600)).await;
        if number == NUMBERS / 2 {
            client.checkpoint_learners(&child(ChildPhase::Copying), within(30)).await.expect("all nodes are there");
        }
    }
    numbers(&propose(&client, PARENT, NUMBERS + 1, FREEZE).await)[0]
}

async fn scenario(boundary: u64, draw: u64) -> bool {
    let world: Arc<World> = Arc::default();
    let drives: Vec<SimDrive> = (1..=NODES).map(|number| SimDrive::new(&format!("drive {number}"), 64 << 20)).collect();
    let nodes: Vec<Machine> = (1..=NODES)
        .map(|number| {
            let (drive, world) = (drives[number as usize - 1].clone(), world.clone());
            let mounted = drive.clone();
            let start = move || node(number, mounted.clone(), world.clone());
            Machine::start(&format!("node {number}"), address(number).ip(), vec![drive], start)
        })
        .collect();
    let caller = Machine::start("client", address(NODES + 1).ip(), Vec::new(), std::future::pending::<()>);
    let client = caller.spawn(async { Client::new(rpc(NODES + 1, NODES + 1), groups(1, NODES)) }).await;
    let hash = caller.spawn(freeze(client.clone())).await;
    // Only the conversion writes from here on.
    sleep(Duration::from_millis(500)).await;

    let (machine, drive) = (&nodes[STRUCK as usize - 1], &drives[STRUCK as usize - 1]);
    let mut random = stream_for(boundary, "cut", draw, 0);
    drive.cut_power_after(boundary, &mut random);
    let own = client.clone();
    let converting = caller.spawn(async move { own.convert(&child(ChildPhase::Forking), hash, within(2)).await.is_ok() });
    let was_struck = time::timeout(Duration::from_secs(3), drive.power_lost()).await.is_ok();
    machine.cut_power(&mut random);
    let is_answered = converting.await;
    assert!(is_answered || was_struck, "nothing disturbed it");
    world.status.lock().unwrap().insert(STRUCK, Vec::new());
    if !was_struck {
        return false;
    }
    machine.restart();
    sleep(Duration::from_secs(3)).await;

    let status = world.status.lock().unwrap()[&STRUCK].clone();
    assert!(!status.is_empty() && status.iter().all(|one| one.trouble.is_none() && one.healed.is_none()), "{status:#?}");
    let has = |group| usize::from(status.iter().any(|one| one.group == group && one.replica == ReplicaId(10 + STRUCK)));
    let files = |prefix: &str| drive.files().iter().filter(|file| file.name.contains(prefix)).count();
    assert!(has(PARENT) + has(CHILD) <= 1 && (has(CHILD) == 1 || !is_answered), "{status:#?}");
    assert_eq!((files("g1-r11"), files("g2-")), (2 * has(PARENT), 2 * has(CHILD)), "{:#?}", drive.files());

    // As a split goes on: with the child if all its voters are there, and otherwise without it.
    let own = client.clone();
    let is_whole = caller.spawn(async move { own.convert(&child(ChildPhase::Forking), hash, within(10)).await.is_ok() }).await;
    assert_eq!(is_whole, has(PARENT) + has(CHILD) == 1, "{status:#?}");
    world.is_abandoned.store(!is_whole, Ordering::Relaxed);
    caller.spawn(finish(client, is_whole)).await;
    sleep(Duration::from_secs(3)).await;
    let all: Vec<ReplicaStatus> = world.status.lock().unwrap().values().flatten().cloned().collect();
    for (group, count) in [(PARENT, 3), (CHILD, if is_whole { 3 } else { 0 })] {
        let states: Vec<_> = all.iter().filter(|one| one.group == group).map(|one| (one.applied, one.state_hash, &one.trouble)).collect();
        assert!(states.len() == count && states.iter().all(|one| *one == states[0] && one.2.is_none()), "{all:#?}");
    }
    assert!(is_whole || drives.iter().flat_map(SimDrive::files).all(|file| !file.name.contains("g2-")));
    true
}

/// End the freeze. Each group that goes on has all numbers, and takes another.
async fn finish(client: Client, with_child: bool) {
    // The parent has replies under the child's counters.
    for (group, counter) in [(PARENT, NUMBERS + 2), (CHILD, 1)].into_iter().take(1 + usize::from(with_child)) {
        propose(&client, group, counter, SERVE).await;
        propose(&client, group, counter + 1, append(1, NUMBERS + 1, 0)).await;
        let list = client.read(group, Bytes::from_static(&[1]), within(30)).await.expect("all nodes are there");
        assert_eq!(numbers(&list), (1..=NUMBERS + 1).collect::<Vec<_>>());
    }
    client.remove_learners(&child(ChildPhase::Forking), within(30)).await.expect("all nodes are there");
}
