//! The fences of the map, tried on the state machine.

mod classes;
mod large;
mod voters;

use super::*;
use crate::commands::{Command, Query, VERSION_7};
use crate::policy::durability::Domain;
use crate::root::testing::Model;
use crate::testing::bootstrap;
use crate::{Bootstrap, Holds, Invitation, Newcomer, Plan, Root, StorageClass};
use consensus::StateMachine;
use protocol::{DriveId, Epoch, NodeId, ROOT, ReplicaId, Scheme, SlotIndex, SlotPlace, VolumeId, VolumeState, wire};

const HASH: [u8; 32] = [1; 32];

fn unseeded(zones: u64, drives: u16, scheme: &str) -> Model {
    let mut model = Model::default();
    model.0.set_version(VERSION_7);
    model.must(Command::Bootstrap(Bootstrap { scheme: scheme.parse().unwrap(), ..bootstrap(zones, 1, drives) }));
    model.must(Command::EnterFifthLevel);
    model
}

fn seeded(zones: u64, drives: u16, scheme: &str) -> Model {
    let mut model = unseeded(zones, drives, scheme);
    model.must(Command::SeedMap { mark: 9 });
    model
}

impl Model {
    fn must(&mut self, command: Command) -> Reply {
        self.apply(command).result.unwrap()
    }

    #[track_caller]
    fn refuses(&mut self, command: Command, why: &str) {
        let (before, error) = (self.0.state_hash(), self.apply(command).result.unwrap_err().to_string());
        assert!(error.contains(why) && self.0.state_hash() == before, "{error}");
    }

    fn live(&self) -> LiveMap {
        let Ok(Reply::Map(map)) = self.query(Query::Map).result else { panic!() };
        *map
    }

    fn add_drive(&mut self, node: NodeId, uuid: u128) -> DriveId {
        let (label, media) = ("d".into(), String::new());
        self.must(change(MapEdit::AddDrive { node, uuid, label, bytes: 1, media, holds: Holds::Both, best_effort: false }));
        self.live().drive_by_uuid(uuid).unwrap().id
    }

    fn add_machine(&mut self, nonce: u128, zone: &str, drives: u16) -> NodeId {
        self.must(join(None, nonce, zone, 0));
        let node = self.live().node_by_nonce(nonce).unwrap().id;
        (0..drives).for_each(|index| _ = self.add_drive(node, nonce * 100 + u128::from(index)));
        node
    }

    fn add_sealed(&mut self, drive: DriveId) -> VolumeId {
        let Reply::Volume(volume) = self.must(create(drive)) else { panic!() };
        self.must(Command::SealVolume { volume: volume.id, epoch: volume.epoch });
        volume.id
    }

    /// Begins a move, and returns the command that finishes it.
    fn begin_move(&mut self, volume: VolumeId, epoch: u64, drive: DriveId) -> Command {
        let plan = Plan::Move { slot: SlotIndex(0), to: SlotPlace { node: NodeId(1), drive }, at_risk: false };
        let Reply::Work(work) = self.must(Command::BeginWork { volume, epoch: Epoch(epoch), plan }) else { panic!() };
        Command::FinishWork { volume, attempt: work.attempt }
    }
}

fn change(edit: MapEdit) -> Command {
    Command::EditMap { version: None, edit }
}

fn join(invitation: Option<[u8; 32]>, nonce: u128, zone: &str, now_ms: u64) -> Command {
    Command::JoinNode { invitation, newcomer: Newcomer { nonce, zone: zone.into(), rack: "r".into(), address: "h:1".into() }, now_ms }
}

fn invite() -> Command {
    Command::Invite { hash: HASH, invitation: Invitation { zone: Some("b".into()), expires_ms: 10, uses: 1 } }
}

fn create(drive: DriveId) -> Command {
    Command::CreateVolume { scheme: Scheme::Replicas { n: 1 }, slots: vec![SlotPlace { node: NodeId(1), drive }], at_risk: false }
}

fn drain(drive: DriveId, cancel: bool) -> Command {
    change(MapEdit::Drain { drives: vec![drive], cancel })
}

fn remove(drive: DriveId) -> Command {
    change(MapEdit::Remove { drives: vec![drive], nodes: Vec::new() })
}

fn class(scheme: &str, survives: Domain) -> Command {
    change(MapEdit::SetClass { class: StorageClass { scheme: scheme.parse().unwrap(), survives: Some(survives) }, best_effort: false })
}

fn first(node: u64) -> DriveId {
    DriveId::at_bootstrap(NodeId(node), 0)
}

#[test]
fn a_second_machine_waits_and_with_a_third_the_advice_leads_to_three_zones() {
    for (drives, scheme) in [(1, "replicas(1)"), (2, "replicas(2)"), (3, "replicas(3)"), (4, "rs(2,2)"), (6, "rs(4,2)"), (12, "rs(4,2)")] {
        let mut model = seeded(1, drives, scheme);
        model.add_machine(1, "b", drives);
        assert_eq!(model.live().in_state(Membership::Waiting).len(), usize::from(drives));
        model.refuses(class(scheme, Domain::Drive), "--best-effort");
        model.refuses(class(scheme, Domain::Zone), "in one zone");
        model.add_machine(2, "c", drives);
        let advice = model.live().waiting_advice().unwrap();
        assert!(advice.contains("--survives zone") && advice.contains("--scheme 'replicas(3)'") == (drives == 1), "{advice}");
        model.must(class(advice.split('\'').nth(1).unwrap_or(scheme), Domain::Zone));
        let map = model.live();
        assert_eq!((map.waiting_advice(), map.survives(), map.head.reshaped), (None, Some(Domain::Zone), map.head.version));
        assert!(groups::all(&model.0.rows_mut()).iter().all(|group| group.wanted == if drives == 1 { 3 } else { 5 }));
        model.add_machine(3, "b", drives);
        assert_eq!(model.live().waiting_advice(), None);
    }
}

#[test]
fn the_advice_for_two_machines_is_a_mirror_and_a_witness() {
    for (drives, scheme) in [(1, "replicas(1)"), (2, "replicas(2)"), (4, "rs(2,2)"), (6, "rs(4,2)")] {
        for (zone, side) in [("b", Domain::Zone), ("z0", Domain::Node)] {
            let mut model = seeded(1, drives, scheme);
            let follow = |map: &LiveMap, survives| {
                let scheme = map.waiting_advice().unwrap().split('\'').nth(1).unwrap_or(scheme).parse().unwrap();
                map.edited(&MapEdit::SetClass { class: StorageClass { scheme, survives }, best_effort: true }).unwrap()
            };
            model.add_machine(1, zone, drives);
            let (two, mirrored) = (model.live(), follow(&model.live(), None));
            assert!(mirrored.survived_by_class(protocol::ClassName::Standard) >= Some(side), "{:?}", two.waiting_advice());
            assert!([two.waiting_advice(), mirrored.risk_warning(&two)].iter().all(|text| text.as_ref().unwrap().contains("--witness")));

            let (node, label, media) = (model.add_machine(2, "witness", 0), "d".into(), String::new());
            model.must(change(MapEdit::AddDrive { node, uuid: 7, label, bytes: 1, media, holds: Holds::Metadata, best_effort: false }));
            let three = model.live();
            assert!(three.waiting_advice().unwrap().contains("to use all drives"), "{:?}", three.waiting_advice());
            assert_eq!(follow(&three, Some(side)).risk_warning(&three), None);
        }
    }
}

#[test]
fn of_two_drains_that_each_keep_the_promise_the_second_is_refused() {
    let mut model = seeded(4, 3, "rs(4,2)");
    let map = model.live();
    let zone = |node| MapEdit::Drain { drives: map.drives_of(NodeId(node)).map(|drive| drive.id).collect(), cancel: false };
    assert!(map.edited(&zone(2)).is_ok());
    model.must(change(zone(1)));
    model.refuses(Command::EditMap { version: Some(map.head.version), edit: zone(2) }, "stale");
    model.refuses(change(zone(2)), "3 of its 6 shards in one zone");
    model.must(class("rs(4,2)", Domain::Drive));
    model.must(change(zone(2)));
}

#[test]
fn a_drive_is_removed_only_when_nothing_names_it_and_nothing_can() {
    let mut model = seeded(1, 1, "replicas(1)");
    let (added, volume) = (model.add_drive(NodeId(1), 1), model.add_sealed(first(1)));
    let finish = model.begin_move(volume, 2, added);
    model.refuses(remove(added), "in use");
    model.must(drain(added, false));
    model.refuses(remove(added), "volume 1");
    let voter = Command::BeginReplace { group: ROOT, leaves: Some(ReplicaId(1)), node: NodeId(1), drive: added };
    [finish.clone(), create(added), voter].into_iter().for_each(|late| model.refuses(late, "is out"));
    [drain(added, true), finish, drain(first(1), false)].into_iter().for_each(|command| _ = model.must(command));
    model.refuses(remove(first(1)), "group 0");
    [drain(first(1), true), drain(added, false)].into_iter().for_each(|command| _ = model.must(command));
    model.refuses(remove(added), "volume 1");
    let back = model.begin_move(volume, 3, first(1));
    [back, remove(added), remove(added), drain(added, true)].into_iter().for_each(|command| _ = model.must(command));
    model.refuses(create(added), "is out");
    model.refuses(Command::LoseDrive { drive: added }, "was removed");
    let Ok(Reply::Volume(mut found)) = model.query(Query::Volume { volume }).result else { panic!() };
    (found.id, found.slots[0].drive) = (VolumeId(9), added);
    model.refuses(Command::AdoptVolume(found), "known drives");
}

#[test]
fn volumes_from_before_the_map_are_indexed_before_a_drive_counts_as_empty() {
    let mut model = unseeded(1, 50, "replicas(1)");
    let without_voters = DriveId::at_bootstrap(NodeId(1), 49);
    (0..volumes::PAGE_MAX).for_each(|_| _ = model.add_sealed(first(1)));
    model.add_sealed(without_voters);
    model.must(Command::SeedMap { mark: 9 });
    model.must(drain(without_voters, false));
    model.refuses(remove(without_voters), "still being indexed");
    model.must(Command::IndexVolumes);
    model.refuses(remove(without_voters), "volume 1001");
}

#[test]
fn one_nonce_is_one_node_and_takes_one_use() {
    let mut model = seeded(1, 1, "replicas(1)");
    model.refuses(join(Some(HASH), 1, "b", 0), "unknown");
    model.must(invite());
    model.refuses(join(Some(HASH), 1, "c", 0), "for zone b");
    assert_eq!(model.must(join(Some(HASH), 1, "b", 0)), model.must(join(Some(HASH), 1, "b", 9)));
    model.must(invite());
    model.refuses(join(Some(HASH), 2, "b", 0), "used up");
    model.refuses(join(Some(HASH), 1, "b", 10), "expired");
    model.must(change(MapEdit::Remove { drives: Vec::new(), nodes: vec![NodeId(2)] }));
    model.refuses(join(Some(HASH), 1, "b", 0), "was removed");
    assert_eq!(model.add_machine(2, "b", 0), NodeId(3));
    let drive = model.add_drive(NodeId(3), 5);
    assert!(drive.is_replacement() && drive == model.add_drive(NodeId(3), 5));
    model.must(Command::LoseDrive { drive });
    assert!(matches!(model.must(Command::ReplaceDrive { drive }), Reply::NewDrive(new) if new.drive.id > drive));
}

#[test]
fn a_recovered_root_gives_no_forgotten_id_away_and_takes_the_node_back() {
    let mut ahead = seeded(1, 1, "replicas(1)");
    let (node, drive, note) = (ahead.add_machine(1, "b", 1), ahead.add_drive(NodeId(1), 7), ahead.live());
    for mut model in [seeded(1, 1, "replicas(1)"), unseeded(1, 1, "replicas(1)")] {
        model.apply(invite());
        Root.after_recovery(&mut model.0.rows_mut());
        model.must(Command::SeedMap { mark: 9 });
        assert!(model.live().head.version > note.head.version);
        model.refuses(join(Some(HASH), 2, "b", 0), "unknown");
        assert!(model.add_machine(2, "b", 0) > node && model.add_drive(NodeId(1), 8) > drive);
        model.must(change(MapEdit::Readmit { node: note.nodes[&node].clone(), drives: note.drives_of(node).cloned().collect() }));
        assert!(model.live().drives_of(node).eq(note.drives_of(node)));
    }
}

#[test]
fn a_new_address_seals_the_volumes_of_the_node_and_a_new_flag_raises_the_epoch() {
    let (mut model, volume) = (seeded(1, 1, "replicas(1)"), VolumeId(1));
    model.must(create(first(1)));
    model.refuses(Command::MarkRisk { volume, epoch: Epoch(1), at_risk: true }, "not sealed");
    model.must(change(MapEdit::SetNode { node: NodeId(1), address: Some("h:2".into()), zone: None, rack: None }));
    let Reply::Volume(marked) = model.must(Command::MarkRisk { volume, epoch: Epoch(2), at_risk: true }) else { panic!() };
    assert_eq!((marked.state, marked.epoch, marked.at_risk), (VolumeState::Sealed, Epoch(3), true));
}

#[test]
fn the_bytes_of_the_rows_stay_as_documented() {
    let mut model = seeded(1, 6, "rs(4,2)");
    let (node, map) = (model.add_machine(1, "b", 1), model.live());
    assert_eq!(wire::encode(&map.head), [1, 7, 4, 1, 9, 0, 4, 2, 1, 0, 5, 0, 0, 0, 1, 2, 0, 0, 0]);
    assert_eq!(wire::encode(&map.nodes[&node]), *b"\x01\x02\x01b\x01r\x01\x03h:1\x01\x01\x81\x80\x02\0\0");
    assert_eq!(wire::encode(map.drive_by_uuid(100).unwrap()), [1, 0x80, 0x80, 10, 2, 1, 100, 1, b'd', 1, 100, 0, 0, 0, 0]);
    assert_eq!(wire::encode(&Invitation { zone: None, expires_ms: 10, uses: 2 }), [1, 0, 10, 2]);
}

#[test]
fn a_second_machine_also_waits_beside_a_mirror() {
    let mut model = seeded(1, 2, "replicas(2)");
    model.0.set_version(crate::commands::VERSION_10);
    model.must(Command::EnterEighthLevel);
    let map = model.live();
    model.must(Command::ResizeMap { version: map.head.version, resizing: map.due_rise().unwrap(), edit: None });
    model.add_machine(1, "b", 1);
    assert_eq!((model.live().head.voters, model.live().in_state(Membership::Waiting).len()), (2, 1));
}
