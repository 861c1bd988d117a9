//! One cluster whose drives fail at random moments, each for itself, and are replaced by empty ones soon after. Writes are rare, so it runs fast.
//!
//! Its metadata lives on the same drives. When a group has no quorum any more the life ends; what was seen until then counts.

use super::tally::{LifeTotals, Tally};
use crate::cluster::{Cluster, Outsider};
use crate::first_buckets::create_buckets;
use crate::judge::Judge;
use crate::nemesis::replaced;
use crate::plan::{DRIVE_BYTES, DriveAddress, Plan};
use crate::run;
use jepsen_like::s3::Client;
use node_local::drives::replacement::REFUSED;
use protocol::layout::SlotAddress;
use protocol::{DriveId, SlotIndex, VolumeId, VolumeState};
use rand::RngExt;
use runtime::side::{self, Machine, SimDrive, stream_for};
use runtime::task::{self, Task};
use runtime::time::{self, Instant};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The cluster. What is deleted or rots has no part in this, and takes no time.
const CLUSTER: &str = r#"# Claim: volumes are lost as seldom as the arithmetic says.
invariants = ["I7"]
runs_on = ["sim"]

[cluster]
zones = 1
nodes_per_zone = 6
drives_per_node = 4
scheme = "rs(4,2)"

[knobs]
partitions = 1
latency = "1ms..2ms"
rebuild_after = "10m"
scrub_within = "100h"
audit_after = "100h"
"#;

/// Between two looks at the volumes.
const LOOK: Duration = Duration::from_millis(200);
/// An operator replaces a drive so soon after it failed.
const LEFT: Duration = Duration::from_secs(2);
/// Now and then a client writes an object.
const WRITE_EVERY: Duration = Duration::from_secs(20);
const OBJECT_BYTES: usize = 64 << 10;
const OBJECTS: u64 = 100;
const BUCKET: &str = "life";

/// What the life is like.
#[derive(Clone)]
pub(super) struct Life {
    pub seed: u64,
    /// At its beginning.
    pub volumes: usize,
    /// How long a drive does, on average.
    pub drive_lasts: Duration,
    pub lasts: Duration,
}

struct World {
    life: Life,
    cluster: Arc<Cluster>,
    judge: Judge,
    began: Instant,
    state: Mutex<State>,
}

struct State {
    living: BTreeMap<DriveAddress, DriveId>,
    tally: Tally,
}

impl Life {
    /// Live it.
    pub(super) async fn live(self) -> Result<LifeTotals, String> {
        let plan = Plan::draw("durability", CLUSTER, self.seed).map_err(|error| error.to_string())?;
        side::set_default_link(plan.knobs.link());
        let cluster = Arc::new(Cluster::start(&plan));
        let office = Machine::start("clients", Outsider::Clients.address(), Vec::new(), std::future::pending::<()>);
        let scenario = plan.scenario().map_err(|error| error.to_string())?;
        let judge = Judge::new(&scenario, cluster.clone());
        let ids = |place: &DriveAddress| cluster.bootstrap.map.nodes[place.node].drives[place.drive].id;
        let living = plan.shape.drives().iter().map(|place| (*place, ids(place))).collect();
        let state = Mutex::new(State { living, tally: Tally::default() });
        let world = Arc::new(World { life: self, cluster: cluster.clone(), judge, began: time::now(), state });
        // Logs are cut behind what is applied: entries are read as they come.
        let watching = world.clone();
        let mut watch = Some(task::spawn(async move {
            loop {
                watching.judge.volumes();
                time::sleep(LOOK).await;
            }
        }));
        let (clients, count): (Vec<Client>, usize) =
            ((0..cluster.machines.len()).map(|index| cluster.client(index)).collect(), world.life.volumes);
        let made = cluster.clone();
        office.spawn(async move { make_volumes(&made, count).await }).await?;
        let _writing = office.spawn(async move { write(clients).await });
        watch.take();

        let until = time::now() + world.life.lasts;
        world.begin();
        let _failing: Vec<Task<()>> = plan.shape.drives().into_iter().map(|place| task::spawn(fail(world.clone(), place))).collect();
        while time::now() < until {
            time::sleep(LOOK).await;
            world.look();
            if world.lacks_quorum() {
                world.state.lock().expect("nothing panics under this lock").tally.seen.without_quorum = 1;
                break;
            }
        }
        let mut seen = world.state.lock().expect("nothing panics under this lock").tally.seen.clone();
        seen.violations = world.judge.take_found().into_iter().map(|violation| violation.to_string()).take(5).collect();
        Ok(seen)
    }
}

impl World {
    /// Time counts from now on.
    fn begin(&self) {
        self.look();
        let mut state = self.state.lock().expect("nothing panics under this lock");
        state.tally.seen = LifeTotals::default();
    }

    fn look(&self) -> u64 {
        let (volumes, now) = (self.judge.volumes(), time::now().duration_since(self.began).as_secs_f64());
        let State { living, tally } = &mut *self.state.lock().expect("nothing panics under this lock");
        tally.look(now, &volumes, &living.values().copied().collect())
    }

    fn lacks_quorum(&self) -> bool {
        let groups = self.judge.voters();
        let state = self.state.lock().expect("nothing panics under this lock");
        let living: BTreeSet<DriveId> = state.living.values().copied().collect();
        groups.iter().any(|voters| voters.iter().filter(|voter| living.contains(voter)).count() <= voters.len() / 2)
    }

    /// The drive in this place fails now.
    fn strike(&self, place: DriveAddress) -> Option<DriveId> {
        // What was rebuilt a moment ago.
        self.look();
        let former = self.state.lock().expect("nothing panics under this lock").living.remove(&place);
        self.drive(place).set_gone(Some("it failed"));
        let lost = self.look();
        let seen = &mut self.state.lock().expect("nothing panics under this lock").tally.seen;
        seen.failures += 1;
        seen.fatal += u64::from(lost > 0);
        former
    }

    fn drive(&self, place: DriveAddress) -> &SimDrive {
        &self.cluster.machines[place.node].drives()[place.drive]
    }
}

/// The drives that are in this place one after another fail.
async fn fail(world: Arc<World>, place: DriveAddress) {
    let mut random = stream_for(world.life.seed, "when drives fail", place.node as u64, place.drive as u64);
    loop {
        let share: f64 = random.random();
        time::sleep(world.life.drive_lasts.mul_f64(-(1.0 - share).ln())).await;
        let former = world.strike(place);
        time::sleep(LEFT).await;
        let drive = world.drive(place);
        drive.bring_back(&SimDrive::new(drive.label(), DRIVE_BYTES));
        drive.set_gone(None);
        let mut said = false;
        loop {
            let answer = replaced::answer(drive);
            if let Some(new) = replaced::id_of(drive).filter(|_| said && answer.is_none()) {
                world.state.lock().expect("nothing panics under this lock").living.insert(place, new);
                break;
            }
            if !said || answer.is_some_and(|answer| answer.starts_with(REFUSED)) {
                said = replaced::say(&world.cluster.machines[place.node], drive, former).is_ok();
            }
            time::sleep(LOOK).await;
        }
    }
}

/// Make volumes that are sealed at once: they are rebuilt as any, and no client has to fill them.
async fn make_volumes(cluster: &Cluster, count: usize) -> Result<(), String> {
    let line = cluster.line();
    let groups = consensus::Client::new(line.clone(), node_local::raft_groups::groups(&cluster.bootstrap));
    let (control, storage) = (control::Client::new(line.clone(), groups), storage::Client::new(line));
    let until = time::now() + run::START_MAX * 2;
    let mut made: BTreeSet<VolumeId> = BTreeSet::new();
    while made.len() < count {
        let outcome = make_volume(&control, &storage, until).await;
        if time::now() >= until {
            return Err(format!("only {} volumes were made in time: {outcome:?}", made.len()));
        }
        if !outcome.is_ok_and(|volume| made.insert(volume)) {
            time::sleep(LOOK).await;
        }
    }
    Ok(())
}

async fn make_volume(control: &control::Client, storage: &storage::Client, until: Instant) -> Result<VolumeId, String> {
    let volume = control.volume_for_writing(&[], until).await.map_err(|error| error.to_string())?;
    if volume.state == VolumeState::Building {
        for (place, slot) in volume.slots.iter().zip(0..) {
            let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(slot) };
            storage.create_slot(*place, at, volume.epoch, volume.scheme, until).await.map_err(|error| error.to_string())?;
        }
        control.volume_built(volume.id, until).await.map_err(|error| error.to_string())?;
    }
    control.seal_volume(volume.id, volume.epoch, until).await.map_err(|error| error.to_string())?;
    Ok(volume.id)
}

/// Write an object now and then, whatever comes of it.
async fn write(clients: Vec<Client>) {
    let _ = create_buckets(clients[0].clone(), vec![BUCKET.to_owned()], time::now() + run::START_MAX).await;
    for number in 0..=u64::MAX {
        let client = &clients[number as usize % clients.len()];
        let _ = client.put(BUCKET, &format!("key-{}", number % OBJECTS), vec![number as u8; OBJECT_BYTES]).await;
        time::sleep(WRITE_EVERY).await;
    }
}
