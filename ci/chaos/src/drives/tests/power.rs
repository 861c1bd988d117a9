//! Power cuts, compared with a plain record of every state since the last sync.

use super::{find, read, with_file};
use crate::drives::CutEffect;
use crate::drives::model::Model;
use crate::drives::names::ROOT;
use quickcheck::quickcheck;
use std::collections::{BTreeMap, BTreeSet};

#[test]
fn synced_bytes_survive_and_no_byte_is_invented() {
    fn holds(seed: u64, steps: Vec<(u8, u16, u16, u8)>) {
        let (mut model, _) = with_file("f", b"x", seed);
        let mut states = vec![b"x".to_vec()];
        for (kind, start, count, value) in steps {
            let (ino, mut now) = (find(&model, "f"), states.last().unwrap().clone());
            let start = usize::from(start % 9000);
            let end = start + 1 + usize::from(count % 6000);
            let content = &mut model.image.inode(ino).unwrap().content;
            match kind % 10 {
                0..=2 => {
                    content.write(start as u64, &vec![value; end - start]);
                    now.resize(now.len().max(end), 0);
                    now[start..end].fill(value);
                }
                3 => {
                    content.resize(start as u64);
                    now.resize(start, 0);
                }
                4 => {
                    content.punch(start as u64..end as u64);
                    now.iter_mut().take(end).skip(start).for_each(|byte| *byte = 0);
                }
                5 => {
                    content.allocate(start as u64..end as u64);
                    now.resize(now.len().max(end), 0);
                }
                6 => model.sync(ino).unwrap(),
                7 => _ = model.cut_power(CutEffect::Kept),
                8 => {
                    model.cut_power(CutEffect::Dropped);
                    now = states[0].clone();
                }
                _ => {
                    model.cut_power(CutEffect::Torn);
                    now = read(&mut model, "f");
                    assert!(states.iter().any(|state| state.len() <= now.len()) && states.iter().any(|state| state.len() >= now.len()));
                    assert!(now.iter().enumerate().all(|(at, byte)| states.iter().any(|state| state.get(at).unwrap_or(&0) == byte)));
                }
            }
            if kind % 10 >= 6 {
                states.clear();
            }
            assert!(read(&mut model, "f") == now);
            states.push(now);
        }
    }
    quickcheck(holds as fn(_, _));
}

#[test]
fn synced_names_survive_and_renames_are_atomic() {
    fn holds(seed: u64, steps: Vec<(u8, u8, u8)>) {
        let mut model = Model::new(1 << 20, seed);
        model.image.create((ROOT, "d".to_string()), true, 0o700).unwrap();
        model.sync(ROOT).unwrap();
        // Six places in two folders. A file is known by its permissions.
        let place = |model: &Model, at: u8| ([ROOT, find(model, "d")][usize::from(at % 2)], at.to_string());
        let mut now = BTreeMap::new();
        let mut allowed: BTreeSet<(u8, Option<u16>)> = (0..6).map(|at| (at, None)).collect();
        let mut safe = BTreeSet::new();
        for ((kind, one, other), file) in steps.into_iter().zip(0..) {
            let (one, other) = (one % 6, other % 6);
            let (from, to) = (place(&model, one), place(&model, other));
            match kind % 8 {
                0..=2 => assert_eq!(model.image.create(from, false, file).is_ok(), *now.entry(one).or_insert(file) == file),
                3 | 4 => {
                    assert_eq!(model.image.relink(from, Some(to)).is_ok(), now.remove(&one).map(|file| now.insert(other, file)).is_some())
                }
                5 => assert_eq!(model.image.relink(from, None).is_ok(), now.remove(&one).is_some()),
                6 => {
                    model.sync(from.0).unwrap();
                    allowed.retain(|(at, _)| at % 2 != one % 2);
                    safe.extend(now.iter().filter(|(at, _)| *at % 2 == one % 2).map(|(_, file)| *file));
                }
                _ => {
                    model.cut_power(CutEffect::Torn);
                    let found = |at| model.image.names.get(&place(&model, at)).map(|ino| (at, model.image.inode(ino).unwrap().permissions));
                    now = (0..6).filter_map(found).collect();
                    assert!((0..6).all(|at| allowed.contains(&(at, now.get(&at).copied()))));
                    let files: BTreeSet<u16> = now.values().copied().collect();
                    assert!(files.len() == now.len() && safe.is_subset(&files));
                    (safe, allowed) = (files, BTreeSet::new());
                }
            }
            safe.retain(|file| now.values().any(|named| named == file));
            allowed.extend((0..6).map(|at| (at, now.get(&at).copied())));
        }
    }
    quickcheck(holds as fn(_, _));
}

fn torn(change: fn(&mut Model, u64)) -> BTreeSet<Vec<u8>> {
    let outcome = |seed| {
        let (mut model, ino) = with_file("f", &[1; 1024], seed);
        change(&mut model, ino);
        assert_eq!(model.cut_power(CutEffect::Torn), 1);
        read(&mut model, "f")
    };
    (0..100).inspect(|seed| assert_eq!(outcome(*seed), outcome(*seed))).map(outcome).collect()
}

#[test]
fn a_write_tears_between_sectors_in_every_way() {
    let ways = [(1, 1), (1, 2), (2, 1), (2, 2)].map(|(first, second)| [[first; 512], [second; 512]].concat());
    assert_eq!(torn(|model, ino| _ = model.write(ino, 0, &[2; 1024])), ways.into());
}

#[test]
fn a_truncation_does_not_tear() {
    assert_eq!(torn(|model, ino| model.image.inode(ino).unwrap().content.resize(100)), [vec![1; 100], vec![1; 1024]].into());
}
