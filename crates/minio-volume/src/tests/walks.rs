//! Pages and restarts change nothing about what a walk yields.

use super::fixture::Fixture;
use crate::KeyWalk;
use std::collections::BTreeSet;
use std::sync::LazyLock;

static SMALL: LazyLock<Fixture> = LazyLock::new(|| Fixture::load("refused"));

/// A walk over a new bucket with these keys.
fn walk(keys: &BTreeSet<String>, after: Option<&str>, page_bytes_max: usize) -> KeyWalk {
    let mut fixture = SMALL.clone();
    let drive = fixture.drive("drive");
    let container = drive.entries["refused/tiered/xl.meta"].clone().unwrap();
    drive.entries.insert("many".into(), None);
    for key in keys {
        let folder = key.strip_suffix('/').map_or(key.clone(), |stem| format!("{stem}__XLDIR__"));
        drive.put(&format!("many/{folder}/xl.meta"), container.clone());
    }
    let mut walk = fixture.open().keys("many", after);
    walk.page_bytes_max = page_bytes_max;
    walk
}

/// Letters that sort just before and after the slash.
fn key_of(number: u16) -> String {
    let letters = (0..=number % 5).map(|at| ["a", "-", "0", "a/"][usize::from(number >> (3 + 2 * at)) % 4]);
    letters.collect()
}

quickcheck::quickcheck! {
    fn a_walk_yields_the_later_keys_once_and_in_order(numbers: Vec<u16>, after: Option<u16>, page_bytes_max: u8) -> bool {
        let keys = BTreeSet::from_iter(numbers.into_iter().map(key_of));
        let after = after.map(key_of);
        let seen = walk(&keys, after.as_deref(), usize::from(page_bytes_max) * 2).map(|key| key.unwrap().name);
        seen.eq(keys.iter().filter(|key| after.as_ref().is_none_or(|after| *key > after)).cloned())
    }
}

#[test]
fn a_walk_and_a_read_can_move_between_threads() {
    fn is_send<T: Send + 'static>() {}
    is_send::<(crate::Volume, KeyWalk, crate::Key, crate::ObjectReader)>();
}

#[test]
fn wide_folders_within_each_other_hold_only_a_few_pages() {
    const PAGE_BYTES: usize = 1000;
    let keys = BTreeSet::from_iter((0..12).flat_map(|depth| (0..40).map(move |number| format!("{}k{number}", "a/".repeat(depth)))));
    let mut walk = walk(&keys, None, PAGE_BYTES);
    for key in &keys {
        assert_eq!(walk.next().unwrap().unwrap().name, *key);
        assert!(walk.held_bytes() <= 4 * PAGE_BYTES);
    }
    assert!(walk.next().is_none());
}
