//! Classes, retirement and removal, tried on the state machine.

use super::*;
use crate::ClassDefinition;
use crate::messages::relocation::{Retirement, UseSummary, VolumeUse};
use protocol::ClassName::{self, Glacier, Standard};
use std::collections::BTreeSet;

fn define(name: ClassName, scheme: &str, survives: Option<Domain>, media: &str) -> MapEdit {
    let definition = Some(ClassDefinition { scheme: scheme.parse().unwrap(), survives, media: media.into() });
    MapEdit::DefineClass { name, definition, best_effort: false }
}

fn retire(volume: VolumeId, epoch: u64, why: Option<Retirement>) -> Command {
    Command::RetireVolumes { redefined: 0, volumes: vec![(volume, Epoch(epoch), why)] }
}

fn remove_volume(volume: VolumeId, epoch: u64) -> Command {
    Command::RemoveVolume { volume, epoch: Epoch(epoch) }
}

#[test]
fn no_edit_takes_away_the_drives_that_a_class_needs() {
    let mut model = seeded(3, 3, "rs(4,2)");
    let label =
        |drives: &[DriveId], media: &str| change(MapEdit::SetDrives { drives: drives.into(), holds: None, media: Some(media.into()) });
    let cold = change(define(Glacier, "rs(2,1)", Some(Domain::Zone), "hdd"));
    model.refuses(cold.clone(), "for GLACIER on media `hdd` needs 3 drives");
    model.must(label(&[1, 2, 3].map(first), "hdd"));
    model.must(cold);
    assert_eq!(model.live().weaker_classes(), [Glacier]);
    [label(&[first(1)], "ssd"), drain(first(1), false)].into_iter().for_each(|edit| model.refuses(edit, "GLACIER"));
}

#[test]
fn versions_are_tiered_only_to_other_schemes_or_drives_and_never_against_a_definition() {
    use ClassName::{GlacierIr, IntelligentTiering, StandardIa};
    let mut model = seeded(3, 3, "rs(4,2)");
    model.must(change(MapEdit::SetDrives { drives: [1, 2, 3].map(first).into(), holds: None, media: Some("hdd".into()) }));
    let steps = [
        (define(StandardIa, "rs(4,2)", None, ""), vec![]),
        (define(GlacierIr, "rs(2,1)", None, "hdd"), vec![GlacierIr]),
        (define(StandardIa, "rs(6,3)", None, ""), vec![StandardIa, GlacierIr]),
        (define(IntelligentTiering, "rs(4,2)", None, ""), vec![]),
        (MapEdit::DefineClass { name: IntelligentTiering, definition: None, best_effort: false }, vec![StandardIa, GlacierIr]),
    ];
    for (edit, tiers) in steps {
        model.must(change(edit));
        assert_eq!(model.live().cold_tiers(), tiers);
    }
}

#[test]
fn a_replicated_refusal_on_many_drives_advises_the_scheme_that_older_releases_do() {
    seeded(1, 12, "rs(8,4)").refuses(drain(first(1), false), "--scheme 'rs(4,2)'");
}

#[test]
fn a_weaker_code_is_told_and_growth_suggests_none() {
    let mut model = seeded(3, 4, "rs(4,2)");
    let map = model.live();
    let is_weaker = |scheme| map.edited(&define(Standard, scheme, None, "")).unwrap().weakening(&map, Standard).is_some();
    assert_eq!(["rs(6,3)", "rs(8,4)", "replicas(3)", "rs(2,1)", "rs(9,3)"].map(is_weaker), [false, false, false, true, true]);
    assert_eq!(map.suggested_scheme(), None);
    model.add_machine(1, "d", 4);
    let suggested = model.live().suggested_scheme().unwrap();
    model.must(class(&suggested.to_string(), Domain::Zone));
    assert_eq!((model.live().weakening(&map, Standard), model.live().suggested_scheme()), (None, None));
    let nines = |scheme: &str| crate::policy::durability::nines(scheme.parse().unwrap());
    assert_eq!(["replicas(1)", "replicas(3)", "rs(4,2)", "rs(6,3)", "rs(8,4)", "rs(14,4)"].map(nines), [1, 9, 8, 11, 15, 14]);
}

#[test]
fn a_new_leader_is_told_the_class_of_each_unsealed_volume() {
    let (mut model, scheme) = (seeded(1, 1, "replicas(1)"), Scheme::Replicas { n: 1 });
    let create =
        Command::CreateClassVolume { class: Glacier, scheme, slots: vec![SlotPlace { node: NodeId(1), drive: first(1) }], at_risk: false };
    model.refuses(create.clone(), "no volumes of its own");
    model.must(change(define(Glacier, "replicas(1)", None, "")));
    model.must(create);
    let Reply::Volume(built) = model.must(Command::VolumeBuilt { volume: VolumeId(1) }) else { panic!() };
    let Ok(Reply::UnsealedWithClasses(unsealed, classes)) = model.query(Query::Unsealed).result else { panic!() };
    assert_eq!((unsealed.volumes, classes), (vec![built], vec![(VolumeId(1), Glacier)]));
}

#[test]
fn a_volume_is_removed_only_as_it_was_proved_empty_and_never_returns() {
    let mut model = seeded(1, 1, "replicas(1)");
    let (added, volume) = (model.add_drive(NodeId(1), 1), model.add_sealed(first(1)));
    model.refuses(remove_volume(volume, 2), "not retired");
    model.must(retire(volume, 2, Some(Retirement::Outdated)));
    model.refuses(Command::ReopenVolume { volume, epoch: Epoch(2) }, "is retired");
    model.must(retire(volume, 2, None));
    model.must(Command::ReopenVolume { volume, epoch: Epoch(2) });
    model.refuses(retire(volume, 3, Some(Retirement::Empty)), "stale");
    model.must(Command::SealVolume { volume, epoch: Epoch(3) });
    model.must(retire(volume, 4, Some(Retirement::Weak)));
    model.refuses(remove_volume(volume, 2), "at epoch 2");
    let finish = model.begin_move(volume, 4, added);
    model.refuses(remove_volume(volume, 4), "worked on");
    let Reply::Volume(last) = model.must(finish) else { panic!() };
    for command in [remove_volume(volume, 5), remove_volume(volume, 5), Command::AdoptVolume(last), drain(added, false), remove(added)] {
        model.must(command);
    }
    assert_eq!(model.query(Query::Volume { volume }).result, Err(Error::NoSuchVolume));
    let Ok(Reply::VolumeUses(page)) = model.query(Query::VolumeUses { after: VolumeId(0), max: 9 }).result else { panic!() };
    assert_eq!((page.uses.len(), page.summary.emptying), (0, 0));
}

#[test]
fn removed_volumes_are_kept_as_the_fewest_ranges() {
    fn holds(order: Vec<u8>) {
        let (mut model, mut removed) = (seeded(1, 1, "replicas(1)"), BTreeSet::new());
        (0..12).for_each(|_| _ = model.add_sealed(first(1)));
        for id in order.into_iter().take(30).map(|id| u64::from(id % 12 + 1)) {
            model.apply(retire(VolumeId(id), 2, Some(Retirement::Empty)));
            model.must(remove_volume(VolumeId(id), 2));
            removed.insert(id);
            let Ok(Reply::RemovedVolumes(ranges)) = model.query(Query::RemovedVolumes { after: VolumeId(0) }).result else { panic!() };
            assert!(ranges.iter().flat_map(|(first, last)| first.0..=last.0).eq(removed.iter().copied()));
            assert!(ranges.array_windows().all(|[one, next]| one.1.0 + 1 < next.0.0));
        }
    }
    quickcheck::quickcheck(holds as fn(Vec<u8>));
}

#[test]
fn the_bytes_of_classes_and_uses_stay_as_documented() {
    let map = seeded(1, 6, "rs(4,2)").live().edited(&define(Glacier, "rs(5,1)", Some(Domain::Drive), "")).unwrap();
    assert_eq!(wire::encode(&map.head.classes), [1, 1, 6, 0, 5, 1, 1, 0, 0]);
    assert_eq!(wire::encode(&VolumeUse { class: Glacier, retired: Some(Retirement::Empty) }), [1, 6, 1, 2]);
    assert_eq!(wire::encode(&UseSummary { changed: 9, generation: 8, emptying: 7 }), [1, 9, 8, 7]);
}

#[test]
fn three_machines_of_two_drives_are_advised_a_code_before_and_after_their_drives_are_taken_in() {
    let mut model = seeded(1, 2, "replicas(2)");
    model.add_machine(1, "b", 2);
    model.add_machine(2, "c", 2);
    let advice = model.live().waiting_advice().unwrap();
    assert!(advice.contains("`keepstone class set STANDARD --survives zone --scheme 'rs(4,2)'`"), "{advice}");
    model.must(class("replicas(2)", Domain::Zone));
    assert_eq!(model.live().suggested_scheme(), "rs(4,2)".parse().ok());
    model.must(class("rs(4,2)", Domain::Zone));
    model.add_drive(NodeId(1), 7);
    assert_eq!(model.live().suggested_scheme(), None, "a further drive is no reason to go back to copies");
}
