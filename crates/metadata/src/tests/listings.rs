//! Listings of one partition and of several merged ones, against a reference that sorts everything.

use super::*;
use crate::client::merge;
use crate::format::commands::{Line, Page};
use crate::machine::listing;
use crate::{ListEntry, ListQuery};
use futures::FutureExt;
use protocol::key_hash;
use quickcheck::{Arbitrary, Gen, QuickCheck};
use std::collections::BTreeSet;

/// Short texts over few characters: prefixes of each other, delimiters, and what escaping could get wrong.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Text(pub String);

impl Arbitrary for Text {
    fn arbitrary(g: &mut Gen) -> Text {
        let length = usize::arbitrary(g) % 6;
        Text((0..length).map(|_| *g.choose(&['a', 'b', '/', '/', '\0', '\u{1}', 'é', '\u{10ffff}']).unwrap()).collect())
    }

    fn shrink(&self) -> Box<dyn Iterator<Item = Text>> {
        Box::new(self.0.shrink().map(Text))
    }
}

#[derive(Clone, Debug)]
pub(super) struct Question(pub ListQuery);

impl Arbitrary for Question {
    fn arbitrary(g: &mut Gen) -> Question {
        let mut prefix = Text::arbitrary(g).0;
        prefix.truncate(prefix.chars().next().map_or(0, char::len_utf8) * usize::from(bool::arbitrary(g)));
        let delimiter = g.choose(&[None, Some(""), Some("/"), Some("/"), Some("a"), Some("//"), Some("\0")]).unwrap().map(str::to_string);
        let after = Option::<Text>::arbitrary(g).map(|text| if bool::arbitrary(g) { format!("{prefix}{}", text.0) } else { text.0 });
        Question(ListQuery { prefix, delimiter, after, max: u32::arbitrary(g) % 6, passed: None })
    }
}

/// Names of entries, and whether they are common prefixes.
pub(super) type Names = (Vec<(String, bool)>, bool);

/// What S3 says a listing is, without any cleverness.
pub(super) fn reference<'a>(keys: impl Iterator<Item = &'a str>, query: &ListQuery) -> Names {
    let delimiter = query.delimiter.as_deref().filter(|delimiter| !delimiter.is_empty());
    let mut entries = BTreeSet::new();
    for key in keys.filter(|key| key.starts_with(&query.prefix)) {
        let behind = &key[query.prefix.len()..];
        match delimiter.and_then(|delimiter| Some(behind.find(delimiter)? + delimiter.len())) {
            Some(length) => entries.insert((key[..query.prefix.len() + length].to_string(), true)),
            None => entries.insert((key.to_string(), false)),
        };
    }
    let left: Vec<_> = entries.into_iter().filter(|(name, _)| query.after.as_ref().is_none_or(|after| name > after)).collect();
    let max = query.max as usize;
    let truncated = max > 0 && left.len() > max;
    (left.into_iter().take(max).collect(), truncated)
}

#[test]
fn a_common_prefix_costs_one_row_however_many_keys_are_below_it() {
    let keys: BTreeSet<String> =
        (0..3000).map(|number| format!("folder-{}/{number:04}", number % 10)).chain(["single".to_string()]).collect();
    let machines = partitions(4, &keys);
    let query = ListQuery { delimiter: Some("/".into()), max: 1000, ..ListQuery::default() };
    for machine in &machines {
        let page: Page<ListEntry> = machine.ask(&Query::List { bucket: BUCKET, query: query.clone() }).unwrap();
        assert!(page.entries.len() >= 10 && page.read as usize == page.entries.len(), "{} rows for {:?}", page.read, page.entries);
    }
    let page: Page<ListEntry> = machines[0].ask(&Query::List { bucket: BUCKET, query: ListQuery { delimiter: None, ..query } }).unwrap();
    assert!(page.read > 600 && page.read as usize == page.entries.len());
}

pub(super) fn names(page: &Page<ListEntry>) -> Names {
    (page.entries.iter().map(|line| (line.place().0.to_string(), matches!(line, ListEntry::Prefix(_)))).collect(), page.truncated)
}

fn partitions(count: u32, keys: &BTreeSet<String>) -> Vec<Machine> {
    let mut machines: Vec<Machine> = (0..count).map(|_| Machine::default()).collect();
    for (index, machine) in (0..).zip(&mut machines) {
        let share = Share { index, of: count };
        machine.apply::<()>(&Command::OpenBucket { bucket: BUCKET, attempt: 1, share }).unwrap();
    }
    for key in keys {
        let index = usize::try_from(key_hash(BUCKET, key) % u64::from(count)).unwrap();
        machines[index].put(key, record("e", inline("x"))).unwrap();
    }
    machines
}

/// A page for which each partition is asked to work for `work` bytes at a time, and `enough` may cut short.
pub(super) fn page_of(machines: &[Machine], query: &ListQuery, work: usize, enough: impl Fn() -> bool) -> Page<ListEntry> {
    let fetch = |index: usize, position: merge::Position, count: u32| {
        let after = position.after.map(|(name, _)| name).or(query.after.clone());
        let passed = position.passed.or(query.passed.clone());
        let query = ListQuery { max: count, after, passed, ..query.clone() };
        std::future::ready(listing::objects(&machines[index].rows.rows(), BUCKET, &query, work))
    };
    merge::page(machines.len(), query.max as usize, enough, fetch).now_or_never().expect("nothing waits").unwrap()
}

pub(super) fn merged(machines: &[Machine], query: &ListQuery) -> Names {
    names(&page_of(machines, query, listing::WORK_BYTES, || false))
}

pub(super) fn keys_of(texts: Vec<Text>) -> BTreeSet<String> {
    texts.into_iter().map(|text| text.0).filter(|key| !key.is_empty()).collect()
}

#[test]
fn one_partition_lists_what_the_reference_lists() {
    fn agree(texts: Vec<Text>, question: Question) -> bool {
        let keys = keys_of(texts);
        let machine = partitions(1, &keys).pop().unwrap();
        let page = machine.ask(&Query::List { bucket: BUCKET, query: question.0.clone() }).unwrap();
        names(&page) == reference(keys.iter().map(String::as_str), &question.0)
    }
    QuickCheck::new().tests(1000).quickcheck(agree as fn(Vec<Text>, Question) -> bool);
}

#[test]
fn merged_partitions_list_what_the_reference_lists() {
    fn agree(texts: Vec<Text>, count: u8, question: Question) -> bool {
        let keys = keys_of(texts);
        let machines = partitions(u32::from(count % 4) + 1, &keys);
        merged(&machines, &question.0) == reference(keys.iter().map(String::as_str), &question.0)
    }
    QuickCheck::new().tests(1000).quickcheck(agree as fn(Vec<Text>, u8, Question) -> bool);
}

#[test]
fn pages_joined_by_their_last_entry_are_the_whole_listing() {
    fn agree(texts: Vec<Text>, count: u8, question: Question) -> bool {
        let keys = keys_of(texts);
        let machines = partitions(u32::from(count % 4) + 1, &keys);
        let mut query = ListQuery { max: question.0.max + 1, ..question.0 };
        let whole = reference(keys.iter().map(String::as_str), &ListQuery { max: 1000, ..query.clone() }).0;
        let mut joined = Vec::new();
        loop {
            let (page, truncated) = merged(&machines, &query);
            joined.extend(page);
            if !truncated {
                return joined == whole;
            }
            query.after = Some(joined.last().unwrap().0.clone());
        }
    }
    QuickCheck::new().tests(500).quickcheck(agree as fn(Vec<Text>, u8, Question) -> bool);
}

#[test]
fn a_partition_that_holds_everything_is_asked_again_and_nothing_beyond_its_last_key_is_shown_before() {
    // Uneven on purpose: what a merge past a truncated partition would get wrong.
    let mut machines = partitions(2, &BTreeSet::new());
    let (mut even, mut odd) = (0, 0);
    for number in 0..400 {
        let key = format!("{number:04}");
        if key_hash(BUCKET, &key).is_multiple_of(2) {
            machines[0].put(&key, record("e", inline("x"))).unwrap();
            even += 1;
        } else if number > 390 {
            machines[1].put(&key, record("e", inline("x"))).unwrap();
            odd += 1;
        }
    }
    assert!(even > 100 && odd > 0);
    let (listed, truncated) = merged(&machines, &ListQuery { max: 1000, ..ListQuery::default() });
    assert_eq!((listed.len(), truncated), (even + odd, false));
    let (listed, truncated) = merged(&machines, &ListQuery { max: 100, ..ListQuery::default() });
    assert_eq!((listed.len(), truncated), (100, true));
    assert!(listed.is_sorted() && listed.iter().all(|(key, _)| key.as_str() < "0300"));
}

#[test]
fn a_common_prefix_is_sought_past_not_scanned() {
    let mut machine = Machine::open();
    for number in 0..2000 {
        machine.put(&format!("deep/{number}"), record("e", inline("x"))).unwrap();
    }
    machine.put("z", record("e", inline("x"))).unwrap();
    let query = ListQuery { delimiter: Some("/".into()), max: 10, ..ListQuery::default() };
    let page: Page<ListEntry> = machine.ask(&Query::List { bucket: BUCKET, query: query.clone() }).unwrap();
    assert_eq!(names(&page), (vec![("deep/".into(), true), ("z".into(), false)], false));
    // The row behind the first key of the prefix cannot be decoded; a walk that reads it would fail.
    let key = crate::format::keys::object(BUCKET, "deep/1000", machine.get("deep/1000").unwrap().revision);
    machine.rows.rows_mut().put(&key, b"no row");
    assert!(machine.ask::<Page<ListEntry>>(&Query::List { bucket: BUCKET, query }).is_ok());
}

#[test]
fn page_ends_early_rather_than_reading_without_bound() {
    let mut machine = Machine::open();
    let body = Body::Inline(protocol::record::run::Bytes(vec![7; 1 << 20].into()));
    for number in 10..30 {
        machine.put(&number.to_string(), record("e", body.clone())).unwrap();
    }
    let query = ListQuery { max: 1000, ..ListQuery::default() };
    let page: Page<ListEntry> = machine.ask(&Query::List { bucket: BUCKET, query: query.clone() }).unwrap();
    assert!(page.truncated && page.entries.len() < 20, "{}", page.entries.len());
    let (all, truncated) = merged(&[machine], &query);
    assert_eq!((all.len(), truncated), (20, false), "the merge asks on");
}
