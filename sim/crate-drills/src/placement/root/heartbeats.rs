//! Drawn heartbeats, ticks and terms, against what the root leader must conclude from them (`docs/internals/placement.md`, "Node health"). Its
//! waits last minutes, so few runs see them end.

use super::drawn::one;
use super::spread;
use consensus::ReplicaPlace;
use control::{DriveHealth, Heartbeat};
use placement::RebuildDelays;
use placement::liveness::Liveness;
use protocol::{ClusterMap, DriveId, GroupId, Node, NodeId, ReplicaId};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const STEPS: usize = 500;
/// In seconds: silence until a node is suspected, and until the voters of a closed drive are replaced.
const SUSPECT_S: u64 = 15;
const CLOSED_S: u64 = 60;
const GROUP: GroupId = GroupId(1);

/// What the leader has heard of a node.
#[derive(Default)]
struct HeardNode {
    silent_s: u64,
    unreachable: bool,
    clock_ms: Option<u64>,
    /// For how long the leader has known each closed drive to be so; `None` until its first tick.
    closed: BTreeMap<DriveId, Option<u64>>,
    without_replicas: BTreeSet<DriveId>,
    is_spent: bool,
    era: u64,
}

pub(super) fn judge(random: &mut ChaCha12Rng) -> Result<(), String> {
    let map = spread::map(random);
    let mut heard: BTreeMap<NodeId, HeardNode> = map.nodes.iter().map(|node| (node.id, HeardNode::default())).collect();
    let (mut watch, mut mute, mut broken) = (Liveness::default(), BTreeSet::new(), BTreeSet::new());
    watch.begin_term(&map);
    for step in 0..STEPS {
        let node = &map.nodes[random.random_range(0..map.nodes.len())];
        let drive = one(random, &node.drives).id;
        match random.random_range(0..200) {
            0 => {
                watch.begin_term(&map);
                for known in heard.values_mut() {
                    (known.silent_s, known.unreachable) = (0, false);
                    known.closed.values_mut().for_each(|closed| *closed = None);
                }
            }
            1..8 if !mute.remove(&node.id) => _ = mute.insert(node.id),
            8..14 if !broken.remove(&drive) => _ = broken.insert(drive),
            14..20 => {
                watch.unreachable(node.id);
                heard.entry(node.id).or_default().unreachable = true;
            }
            _ => {}
        }
        for node in map.nodes.iter().filter(|node| !mute.contains(&node.id)) {
            if random.random_ratio(1, 3) {
                beat(random, &mut watch, &map, node, heard.entry(node.id).or_default(), &broken)?;
            }
        }
        // A pause of the leader counts as one tick.
        watch.tick(Duration::from_secs(one(random, &[1, 1, 1, 3600])));
        for known in heard.values_mut() {
            known.silent_s += 1;
            known.closed.values_mut().filter(|_| known.silent_s < SUSPECT_S).for_each(|closed| *closed = Some(closed.unwrap_or(0) + 1));
        }
        concludes(&watch, &map, &heard, node)
            .map_err(|what| format!("at tick {step} of drawn heartbeats the leader is wrong about {what}"))?;
    }
    Ok(())
}

fn beat(
    random: &mut ChaCha12Rng,
    watch: &mut Liveness,
    map: &ClusterMap,
    node: &Node,
    known: &mut HeardNode,
    broken: &BTreeSet<DriveId>,
) -> Result<(), String> {
    let mut now =
        HeardNode { clock_ms: Some(random.random()), is_spent: random.random(), era: random.random_range(0..4), ..HeardNode::default() };
    let mut drives = Vec::new();
    for drive in node.drives.iter().map(|drive| drive.id) {
        let (is_closed, without_replicas) = (broken.contains(&drive), random.random_ratio(1, 20));
        now.closed.extend(is_closed.then(|| (drive, known.closed.get(&drive).copied().flatten())));
        // A drive that a heartbeat omits counts as closed.
        if !is_closed || random.random() {
            now.without_replicas.extend(without_replicas.then_some(drive));
            drives.push(DriveHealth {
                drive,
                closed: is_closed.then(String::new),
                without_replicas,
                free_bytes: 1 << 40,
                total_bytes: 1 << 40,
            });
        }
    }
    let heartbeat = Heartbeat {
        node: node.id,
        incarnation: 1,
        drives,
        clock_ms: now.clock_ms.unwrap_or(0),
        to_be_replaced: now.is_spent.then_some((GROUP, ReplicaId(1))).into_iter().collect(),
        refounded: (now.era > 0).then_some((GROUP, now.era)).into_iter().collect(),
    };
    let is_news = known.clock_ms.is_none() || !now.closed.keys().eq(known.closed.keys());
    *known = now;
    if watch.heard(map, heartbeat) == is_news { Ok(()) } else { Err(format!("a heartbeat is {is_news} as news, and is taken otherwise")) }
}

/// All conclusions, and those about `node`.
fn concludes(watch: &Liveness, map: &ClusterMap, heard: &BTreeMap<NodeId, HeardNode>, node: &Node) -> Result<(), &'static str> {
    let is_suspected = |known: &HeardNode| known.silent_s >= SUSPECT_S || known.unreachable;
    let closed_s = |known: &HeardNode, drive: DriveId| known.closed.get(&drive).copied().flatten();
    let away_s = |known: &HeardNode, drive: DriveId| closed_s(known, drive).max(Some(known.silent_s).filter(|silent| *silent >= SUSPECT_S));
    let drives = || map.nodes.iter().flat_map(|node| node.drives.iter().map(move |drive| (node, &heard[&node.id], drive.id)));
    let unusable = drives().filter(|(_, known, drive)| is_suspected(known) || known.closed.contains_key(drive)).map(|(.., drive)| drive);
    let (known, drive) = (&heard[&node.id], node.drives[0].id);
    let is_spent = known.is_spent || known.without_replicas.contains(&drive) || closed_s(known, drive) >= Some(CLOSED_S);
    let era = heard.iter().filter(|(_, known)| known.era > 0).map(|(node, known)| (known.era, *node)).max();

    // An outage counts with all drives that failed before it was out. A large one gets the longer delay.
    let (drive_s, zone_s) = (20, 70);
    let is_large = |since: u64| {
        let is_in = |known, drive| away_s(known, drive).is_some_and(|other| other + drive_s > since);
        let nodes: Vec<NodeId> = drives().filter(|(_, known, drive)| is_in(*known, *drive)).map(|(node, ..)| node.id).collect();
        let zones: BTreeSet<&String> = map.nodes.iter().map(|node| &node.zone).collect();
        let left: BTreeSet<&String> = drives().filter(|(_, known, drive)| !is_in(*known, *drive)).map(|(node, ..)| &node.zone).collect();
        (nodes.first() != nodes.last() && nodes.len() * 10 > drives().count()) || (zones.len() > 1 && left != zones)
    };
    let is_out = away_s(known, drive).is_some_and(|since| since >= zone_s || (since >= drive_s && !is_large(since)));
    let after = RebuildDelays { drive: Duration::from_secs(drive_s), zone: Duration::from_secs(zone_s) };
    let claims = [
        ("suspected nodes", watch.suspected().keys().eq(heard.iter().filter(|(_, known)| is_suspected(known)).map(|(node, _)| node))),
        ("closed drives", watch.closed().iter().map(|(drive, _)| drive).eq(heard.values().flat_map(|known| known.closed.keys()))),
        ("usable drives", watch.unusable(map).into_keys().eq(unusable)),
        ("a clock", watch.clock_ms(node.id) == known.clock_ms.filter(|_| known.silent_s < SUSPECT_S)),
        ("how long a drive is away", watch.away_for(node.id, drive) == away_s(known, drive).map(Duration::from_secs)),
        ("a replica beyond repair", watch.spent().has(GROUP, &ReplicaPlace { replica: ReplicaId(1), node: node.id, drive }) == is_spent),
        ("recovered groups", watch.refounded().get(&GROUP).copied() == era),
        ("a drive whose slots must move", watch.out(map, &BTreeSet::new(), after).contains(&drive) == is_out),
    ];
    claims.into_iter().find(|(_, holds)| !holds).map_or(Ok(()), |(what, _)| Err(what))
}
