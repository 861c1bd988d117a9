//! What level 7 adds for large maps.

use super::*;
use crate::MapNode;
use crate::commands::{VERSION_8, VERSION_9};
use crate::live_map::{DRIVES_MAX, NODES_MAX};
use crate::root::map_changes::CHANGES_MAX;
use protocol::limits::{COMMAND_BYTES_MAX, FRAME_BODY_BYTES_MAX};
use runtime::net::check_address;

fn at_level_7() -> Model {
    let mut model = unseeded(1, 7, "rs(4,2)");
    model.0.set_version(VERSION_9);
    model.must(Command::EnterSeventhLevel);
    model.must(Command::SeedMap { mark: 9 });
    model
}

impl Model {
    fn revision(&self) -> u64 {
        self.query(Query::Time).revision
    }

    fn delta(&self, revision: u64) -> Option<crate::live_map::MapDelta> {
        match self.query(Query::MapSince { revision }).result.unwrap() {
            Reply::MapDelta(delta) => Some(*delta),
            whole => {
                assert_eq!(whole, Reply::Map(Box::new(self.live())));
                None
            }
        }
    }
}

#[test]
fn a_reader_that_is_far_behind_or_knows_forgotten_changes_gets_the_whole_map() {
    let mut model = at_level_7();
    let first = model.revision();
    (0..=CHANGES_MAX).for_each(|nth| _ = model.must(change(MapEdit::PauseBalance(nth % 2 == 0))));
    let forgotten = model.revision() + 1;
    assert_eq!([first, first + 1, forgotten].map(|revision| model.delta(revision).is_some()), [false, true, false]);
    Root.after_recovery(&mut model.0.rows_mut());
    assert_eq!(model.delta(forgotten), None);
    model.add_machine(1, "b", 1);
    assert_eq!([forgotten, model.revision() - 1].map(|revision| model.delta(revision).is_some()), [false, true]);
}

#[test]
fn changes_are_listed_as_documented_and_only_from_level_7_on() {
    let (mut older, mut model) = (seeded(1, 7, "rs(4,2)"), at_level_7());
    older.add_machine(1, "b", 1);
    model.add_machine(1, "b", 1);
    assert_eq!(older.0.rows().first(b"map-c", b"map-d"), None);
    assert_eq!(model.0.rows().get(b"map-changes").unwrap()[..], [1, 4, 2]);
    assert_eq!(model.0.rows().get(b"map-change/\0\0\0\0\0\0\0\x06").unwrap()[..], [1, 1, 2, 1, 0x80, 0x80, 10]);
}

#[test]
fn the_limits_rise_only_when_no_older_release_takes_part() {
    let (mut model, founding) = (Model::default(), Command::Bootstrap(bootstrap(4, 512, 4)));
    model.0.set_version(VERSION_8);
    model.refuses(founding.clone(), "8192 drives; at least 1 and at most 4096");
    model.0.set_version(VERSION_9);
    for command in [founding, Command::EnterSixthLevel, Command::SeedMap { mark: 9 }, Command::LoseDrive { drive: first(1) }] {
        model.must(command);
    }
    model.refuses(join(None, 1, "b", 0), "at most 2048 nodes");
    model.refuses(Command::ReplaceDrive { drive: first(1) }, "at most 8192 drives");
    assert!(matches!(model.must(change(MapEdit::PauseBalance(true))), Reply::Map(_)));
    model.must(Command::EnterSeventhLevel);
    assert!(matches!(model.must(change(MapEdit::PauseBalance(false))), Reply::Done));
    model.must(Command::ReplaceDrive { drive: first(1) });
    let revision = model.revision();
    model.add_machine(1, "z1", 1);
    assert!(wire::encode(&model.delta(revision).unwrap()).len() < 100);
}

#[test]
fn the_largest_map_fits_in_a_message_with_the_largest_bootstrap() {
    let (map, name, id) = (at_level_7().live(), || "n".repeat(64), NodeId(1 << 40));
    let (address, most) = (format!("{}:65535", "h".repeat(300)), Some(u128::MAX));
    assert!(check_address(&address).is_err());
    let (address, unfenced) = (Some(address), Some(u64::MAX));
    let node = MapNode { id, zone: name(), rack: name(), address, nonce: most, next_ordinal: u16::MAX, unfenced, removed: false };
    let (label, any) = ("l".repeat(255), map.drives[&first(1)].clone());
    let drive = MapDrive { id: first(id.0), node: id, uuid: most, label, bytes: u64::MAX, weight: u32::MAX, media: name(), ..any };
    let rows = wire::encode(&(id, node)).len() * NODES_MAX + wire::encode(&(drive.id, drive)).len() * DRIVES_MAX;
    assert!(rows + COMMAND_BYTES_MAX + (1 << 20) < FRAME_BODY_BYTES_MAX);
    let mut founding = bootstrap(3, 300, 12);
    assert_eq!(founding.check(), Ok(()));
    founding.map.nodes.iter_mut().flat_map(|node| &mut node.drives).for_each(|drive| drive.label = "l".repeat(200));
    assert!(founding.check().unwrap_err().contains("join some nodes later"));
}

mod slow {
    use super::*;

    #[test]
    fn a_delta_leads_from_every_earlier_map_to_the_present_one() {
        fn property(steps: Vec<(u8, u8)>) {
            let (mut model, mut earlier) = (at_level_7(), Vec::new());
            for (kind, which) in steps.into_iter().take(30) {
                let before = model.live();
                earlier.push((model.revision(), before.clone()));
                let (node, drive) = (NodeId(u64::from(which % 3) + 1), *before.drives.keys().cycle().nth(which.into()).unwrap());
                let (address, drives) =
                    (Some("h:3".to_owned()), vec![DriveFacts { drive, uuid: None, label: "e".into(), bytes: kind.into() }]);
                let announced = before.edited(&MapEdit::Announce { node, address: address.clone(), drives: drives.clone() });
                model.apply(match kind % 7 {
                    0 => Command::Announce { node, address, drives },
                    1 => join(None, which.into(), "b", 0),
                    2 => change(MapEdit::Leave { node }),
                    3 => drain(drive, which > 200),
                    4 => remove(drive),
                    5 => Command::LoseDrive { drive },
                    _ => Command::ReplaceDrive { drive },
                });
                let after = model.live();
                assert!(kind % 7 > 0 || after == announced.unwrap_or(before));
                for (revision, map) in &earlier {
                    assert_eq!(map.updated(model.delta(*revision).unwrap()), after);
                    assert_eq!(map.head == after.head, *map == after);
                }
            }
        }
        quickcheck::quickcheck(property as fn(Vec<(u8, u8)>));
    }
}
