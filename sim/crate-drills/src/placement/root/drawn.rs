//! Drawn commands for a root group in memory. They meet every state of a bucket or a group, with current and with stale attempts, as those
//! of racing gateways and deposed leaders do.

use super::spread;
use access::AccountId;
use consensus::rows::MemoryRows;
use consensus::{Members, ReplicaPlace, StateMachine};
use control::commands::Command;
use control::{AccessPart, Bootstrap, BucketAccess, Root, current_map};
use protocol::lifecycle::{Filter, Rule};
use protocol::{BucketId, DriveId, DriveState, GroupId, Lifecycle, NodeId, ReplicaId, Versioning, wire};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use sim_base::root::RootModel;

const COMMANDS: u32 = 600;
/// Each is the beginning of the next, or follows it at once.
const NAMES: [&str; 3] = ["ab", "ab-c", "ac"];

pub(super) fn one<T: Clone>(random: &mut ChaCha12Rng, among: &[T]) -> T {
    among[random.random_range(0..among.len())].clone()
}

pub(super) fn judge(random: &mut ChaCha12Rng) -> Result<(), String> {
    let mut map = spread::map(random);
    while map.nodes.iter().flat_map(|node| &node.drives).count() < 2 {
        map = spread::map(random);
    }
    let (partitions, scheme) = ((1..=random.random_range(1..=6)).map(GroupId).collect(), "replicas(2)".parse().expect("it is a scheme"));
    let founded = Bootstrap { map, partitions, scheme, best_effort: true, region: "us-east-1".into() };
    edits(&founded)?;
    let (mut model, mut rows, mut version) = (RootModel::default(), MemoryRows::default(), 1);
    for step in 0..COMMANDS {
        version = (1 + step / 25).clamp(version, 5);
        rows.set_version(version);
        if step > 0 && random.random_ratio(1, 100) && step % 2 == 0 {
            Root.after_recovery(&mut rows.rows_mut());
            model.recovered();
        }
        let command = match random.random_range(0..20) {
            _ if step == 0 => Command::Bootstrap(founded.clone()),
            _ if step == 60 || step == 120 => Command::EnterSecondLevel,
            _ if step == 90 || step == 140 => Command::EnterThirdLevel,
            0 if random.random() => Command::OpenWriter,
            0 => Command::Bootstrap(Bootstrap { best_effort: random.random(), ..founded.clone() }),
            1 | 2 => mark(random, model.time_ms),
            3..9 => of_group(random, &model, &founded),
            _ => of_bucket(random, &model),
        };
        let answer = Root.apply(&mut rows.rows_mut(), &wire::encode(&command));
        model.follow(&command, version, &answer, &rows)?;
        if model.founded.is_none() {
            return Err(format!("a sound bootstrap is refused: {founded:?}"));
        }
        model.buckets.lists(one(random, &["", "", "a", "ab", "ab-c"]), random.random_range(0..4), &rows)?;
    }
    let new: Vec<_> = model.groups.new.values().cloned().collect();
    let mut due = founded.map.clone();
    due.version += new.len() as u64;
    for node in &mut due.nodes {
        node.drives.extend(new.iter().filter(|new| new.node == node.id).map(|new| new.drive.clone()));
        node.drives
            .iter_mut()
            .filter(|drive| new.iter().any(|new| new.replaces == drive.id))
            .for_each(|drive| drive.state = DriveState::Out);
    }
    let said = current_map(&founded.map, &new);
    if said == due { Ok(()) } else { Err(format!("the map with new drives is {said:?}, not {due:?}")) }
}

/// Each edit of a configuration is told as a difference, and what cannot be a cluster is refused.
fn edits(founded: &Bootstrap) -> Result<(), String> {
    type Edit = (&'static str, fn(&mut Bootstrap));
    let edited = |edit: fn(&mut Bootstrap)| {
        let mut edited = founded.clone();
        edit(&mut edited);
        edited
    };
    let differing: [Edit; 10] = [
        ("the cluster", |file| file.map.cluster.0 += 1),
        ("a missing node", |file| _ = file.map.nodes.pop()),
        ("a new node", |file| file.map.nodes.push(protocol::Node { id: NodeId(999), ..file.map.nodes[0].clone() })),
        ("a zone", |file| file.map.nodes[0].zone.push('x')),
        ("a rack", |file| file.map.nodes[0].rack.push('x')),
        ("a missing drive", |file| _ = file.map.nodes[0].drives.pop()),
        ("a partition", |file| add_partition(file, GroupId(99))),
        ("the scheme", |file| file.scheme = "rs(4,2)".parse().expect("it is a scheme")),
        ("best effort", |file| file.best_effort = false),
        ("the region", |file| file.region.push('x')),
    ];
    if let Some((what, _)) = differing.iter().find(|(_, edit)| founded.differences(&edited(*edit)).len() != 1) {
        return Err(format!("an edit of {what} is not told as one difference"));
    }
    let moved = edited(|file| {
        file.map.nodes.reverse();
        file.map.nodes[0].address.set_port(1);
    });
    if !founded.is_same_as(&moved) {
        return Err("another order and address of nodes is taken for another cluster".into());
    }
    let unsound: [Edit; 8] = [
        ("no partition", |file| file.partitions = Default::default()),
        ("a partition twice", |file| add_partition(file, GroupId(1))),
        ("the root group as a partition", |file| add_partition(file, protocol::ROOT)),
        ("a node twice", |file| file.map.nodes.push(protocol::Node { drives: Vec::new(), ..file.map.nodes[0].clone() })),
        ("a drive twice", |file| file.map.nodes.push(protocol::Node { id: NodeId(999), ..file.map.nodes[0].clone() })),
        ("no region", |file| file.region.clear()),
        ("a region in capitals", |file| file.region.push('X')),
        ("two copies and no best effort", |file| file.best_effort = false),
    ];
    unsound
        .iter()
        .find(|(_, edit)| edited(*edit).check().is_ok())
        .map_or(Ok(()), |(what, _)| Err(format!("a bootstrap with {what} passes")))
}

fn mark(random: &mut ChaCha12Rng, now_ms: u64) -> Command {
    let around = now_ms.max(sim_base::root::FLOOR_MS) + one(random, &[0, 100_000, 110_000, 900_000]) - 100_000;
    let mut clocks = Vec::new();
    for voter in 0..random.random_range(0..=5) {
        let shown = around + one(random, &[0, 1, 5_000, 75_000, 75_001, 600_000]);
        clocks.push((ReplicaId(if random.random_ratio(1, 30) { 0 } else { voter }), random.random_ratio(4, 5).then_some(shown)));
    }
    Command::MarkTime { clocks }
}

fn of_bucket(random: &mut ChaCha12Rng, model: &RootModel) -> Command {
    let name = one(random, &NAMES).to_owned();
    let (id, attempt) = model.buckets.rows.get(&name).map_or((1, 1), |row| (row.bucket.id.0, row.bucket.attempt));
    let mut near = |right: u64| one(random, &[right, right, right, right, right, right, right - 1, right + 1]);
    let (id, attempt, created_ms) = (BucketId(near(id)), near(attempt), random.random_range(0..1000));
    let mut bytes = || one(random, &[None, None, Some(vec![1]), Some(vec![2])]);
    let settings =
        BucketAccess { lock: bytes().and(bytes()), notification: bytes().and(bytes()), cors: bytes(), ..BucketAccess::default() };
    let parts = [
        AccessPart::Lock(vec![3]),
        AccessPart::Lock(vec![4]),
        AccessPart::Notification(bytes()),
        AccessPart::Logging(bytes()),
        AccessPart::Cors(bytes()),
        AccessPart::Encryption(None),
        AccessPart::Ownership(None),
        AccessPart::Policy(bytes().map(|bytes| format!("{bytes:?}"))),
    ];
    let versionings =
        [None, Some(Versioning::Enabled), Some(Versioning::Enabled), Some(Versioning::Suspended), Some(Versioning::Unversioned)];
    let command = match random.random_range(0..22) {
        0 | 1 => Command::BeginCreateBucket { name, owner: one(random, &["owner", "000000000077"]).to_owned(), created_ms },
        2 | 3 => Command::BeginBucket { name, owner: AccountId::FIRST, created_ms, settings: Box::new(settings) },
        4 | 5 => Command::FinishCreateBucket { name, attempt },
        6 => Command::BeginDeleteBucket { name },
        7..10 => Command::FinishDeleteBucket { name, attempt, removed: random.random() },
        10 | 11 => Command::BeginSetVersioning { name, versioning: one(random, &versionings) },
        12 | 13 => Command::FinishSetVersioning { name, attempt },
        14 | 15 => Command::BeginSetLifecycle { name, lifecycle: lifecycle(random) },
        16 => Command::FinishSetLifecycle { name, attempt },
        17 => Command::SetBucketTags { name, tags: tags(random) },
        18 => Command::TakeOverBucket { name, attempt },
        19 => Command::FinishSpreading { name, attempt },
        _ => Command::SetBucketAccess { name, id, part: one(random, &parts) },
    };
    let is_by_name = matches!(
        command,
        Command::BeginDeleteBucket { .. }
            | Command::BeginSetVersioning { .. }
            | Command::BeginSetLifecycle { .. }
            | Command::SetBucketTags { .. }
    );
    if is_by_name && random.random() { Command::InBucket { id, command: wire::encode(&command) } } else { command }
}

fn lifecycle(random: &mut ChaCha12Rng) -> Option<Lifecycle> {
    let rule = Rule {
        id: String::new(),
        enabled: true,
        filter: Filter { prefix: None, tags: Vec::new(), larger_than: None, smaller_than: None },
        bare_prefix: false,
        expiration: None,
        noncurrent: None,
        abort_days: Some(random.random_range(1..100)),
        transitions: Vec::new(),
    };
    let lifecycle = Lifecycle { day_ms: one(random, &[1000, 1000, 2000, 0]), rules: vec![rule; random.random_range(0..3)] };
    random.random_ratio(3, 4).then_some(lifecycle)
}

/// Tags at their limits, and just beyond.
fn tags(random: &mut ChaCha12Rng) -> Vec<(String, String)> {
    let tag = |key: &str, value: &str| (key.to_owned(), value.to_owned());
    let beyond = usize::from(random.random_ratio(1, 3));
    match random.random_range(0..7) {
        0 => Vec::new(),
        1 => (0..50 + beyond).map(|number| tag(&format!("{number:02}"), "")).collect(),
        2 => vec![tag(&"é".repeat(128 + beyond), "")],
        3 => vec![tag("a", &"é".repeat(256 + beyond))],
        _ => vec![tag(one(random, &["a", "a", "b", "c", ""]), "1"), tag("b", one(random, &["2", "3"]))],
    }
}

fn of_group(random: &mut ChaCha12Rng, model: &RootModel, founded: &Bootstrap) -> Command {
    let row = &model.groups.rows[&GroupId(random.random_range(0..2))];
    let first = founded.map.nodes.iter().flat_map(|node| node.drives.iter().map(|drive| (node.id, drive.id)));
    let mut drives: Vec<(NodeId, DriveId)> = first.chain(model.groups.new.values().map(|new| (new.node, new.drive.id))).collect();
    drives.extend([(NodeId(999), drives[0].1), (drives[0].0, DriveId(1))]);
    let (group, (node, drive), voter) = (row.group, one(random, &drives), one(random, &row.voters));
    let begun = row.replacing.map_or(0, |begun| begun.attempt);
    let attempt = one(random, &[begun, begun, begun, begun + 1, row.ended]);
    match (random.random_range(0..16), row.replacing) {
        (0, _) => Command::LoseDrive { drive },
        (1 | 2, _) => Command::ReplaceDrive { drive },
        (3, Some(begun)) => {
            let drive = one(random, &[begun.enters.drive, begun.enters.drive, drive]);
            Command::BeginReplace { group, leaves: one(random, &[begun.leaves, begun.leaves, None]), node: begun.enters.node, drive }
        }
        (3..9, _) => {
            let leaves = one(random, &[Some(voter.replica), Some(voter.replica), None, None, Some(ReplicaId(row.last.0 + 1))]);
            Command::BeginReplace { group, leaves, node, drive }
        }
        (9 | 10, _) => Command::FinishReplace { group, attempt },
        (11, _) => Command::AbandonReplace { group, attempt },
        (12, _) => Command::FormerTold { group, replica: one(random, &[&row.former[..], &[voter]].concat()).replica },
        _ => Command::NoteMembers { members: report(random, row, voter) },
    }
}

/// The group of `row` as a node may report it: recovered again, or somewhere in its replacement.
fn report(random: &mut ChaCha12Rng, row: &control::Group, voter: ReplicaPlace) -> Members {
    let era = one(random, &[row.era, row.era, row.era, row.era + 1, row.era.saturating_sub(1)]);
    let (mut voters, mut learners, mut parting) = (row.voters.clone(), Vec::new(), Vec::new());
    match (row.replacing, random.random_range(0..5)) {
        (_, 1..) if era > row.era => voters = vec![ReplicaPlace { replica: ReplicaId(row.last.0 + (1 << 21)), ..voter }],
        (Some(begun), 0) => learners.push(begun.enters),
        (Some(begun), stage @ (1 | 2)) => {
            parting.extend(voters.extract_if(.., |voter| Some(voter.replica) == begun.leaves).filter(|_| stage == 1));
            voters.retain(|voter| voter.replica != begun.enters.replica);
            voters.push(begun.enters);
        }
        _ => {}
    }
    learners.retain(|learner| !voters.contains(learner));
    let known = voters.iter().chain(&learners).chain(&parting).map(|place| place.replica).max().unwrap_or(row.last);
    let last = if random.random() { known.max(row.last) } else { known };
    voters.truncate(if random.random_ratio(1, 20) { 0 } else { 32 });
    Members { group: row.group, version: (era << 32) + 5, voters, outgoing: Vec::new(), learners, parting, last, machine: 1 }
}

fn add_partition(file: &mut Bootstrap, partition: GroupId) {
    file.partitions = file.partitions.without_children().iter().copied().chain([partition]).collect();
}
