//! Listings of lineages that have split, pruned or not, against the reference and against a lineage that is whole.

use super::*;
use crate::client::borders::ListedKeys;
use crate::client::merge;
use crate::format::commands::{Line, Page, UploadLine};
use crate::tests::listings::{Question, Text, keys_of, names, reference};
use crate::{ListEntry, ListQuery, ListedVersion, UploadQuery, VersionQuery};
use futures::FutureExt;
use protocol::{Versioning, key_hash};
use quickcheck::QuickCheck;
use std::cell::Cell;
use std::collections::BTreeSet;

/// Each key has two versions and an upload. The `hidden` ones have a delete marker on top.
fn lineages(count: u32, keys: &BTreeSet<String>, hidden: &BTreeSet<String>) -> Vec<Lineage> {
    let of_share = |index| {
        let (mut machine, share) = (Machine::default(), Share { index, of: count });
        machine.rows.set_version(VERSION_6);
        machine.apply::<()>(&Command::OpenBucket { bucket: BUCKET, attempt: 1, share }).unwrap();
        machine.set_versioning(Versioning::Enabled);
        for (number, key) in (1..).zip(keys).filter(|(_, key)| share.holds(key_hash(BUCKET, key))) {
            (0..2).for_each(|_| _ = machine.put(key, record("e", inline("x"))).unwrap());
            machine.create_upload(key, number).unwrap();
            if hidden.contains(key) {
                machine.delete(key).unwrap();
            }
        }
        Lineage(vec![machine])
    };
    (0..count).map(of_share).collect()
}

fn divided(mut lineages: Vec<Lineage>, borders: &[(u8, Text)]) -> Vec<Lineage> {
    for (choice, Text(key)) in borders.iter().take(6) {
        let index = usize::from(*choice) % lineages.len();
        lineages[index].split(Median::uncounted(at(key)));
    }
    lineages
}

/// One page, and the number of queries that it took. `query_of` gets where to go on, and a count.
fn page<L: Line + DeserializeOwned>(
    lineages: &[Lineage],
    asked: &ListQuery,
    (may_end_empty, is_hurried): (bool, bool),
    query_of: impl Fn(merge::Position, u32) -> Query,
) -> (Page<L>, usize) {
    let (delimiter, after, passed) = (asked.delimiter.as_deref(), asked.after.as_deref(), asked.passed.as_deref());
    let (listed, queries) = (ListedKeys { bucket: BUCKET, prefix: &asked.prefix, delimiter, after, passed, may_end_empty }, Cell::new(0));
    let fetch = |index: usize, first: String, from, count| {
        queries.set(queries.get() + 1);
        let machine = &lineages[index].0[lineages[index].owner(&at(&first))];
        std::future::ready(Ok((machine.query_at(Some(at(&first)), &query_of(from, count)).unwrap().unwrap(), machine.range())))
    };
    let page = listed.page(lineages.len(), asked.max as usize, || is_hurried, fetch).now_or_never().unwrap().unwrap();
    assert!(!page.truncated || !page.entries.is_empty() || (may_end_empty && page.passed > asked.passed), "a page that goes nowhere");
    (page, queries.get())
}

fn objects(lineages: &[Lineage], asked: &ListQuery, is_hurried: bool) -> (Page<ListEntry>, usize) {
    page(lineages, asked, (true, is_hurried), |from, max| {
        let (after, passed) = (from.after.map(|(name, _)| name).or(asked.after.clone()), from.passed.or(asked.passed.clone()));
        Query::List { bucket: BUCKET, query: ListQuery { max, after, passed, ..asked.clone() } }
    })
}

/// All pages of versions or uploads, joined as S3's markers join them.
fn joined<L: Line + DeserializeOwned>(
    lineages: &[Lineage],
    asked: &ListQuery,
    is_hurried: bool,
    query_of: impl Fn(Option<String>, Option<u128>, u32) -> Query,
) -> Vec<L> {
    let (mut all, mut marker) = (Vec::<L>::new(), asked.after.clone().map(|key| (key, None)));
    loop {
        let asked = ListQuery { after: marker.clone().map(|(key, _)| key), ..asked.clone() };
        let (page, _) = page(lineages, &asked, (false, is_hurried), |from, max| {
            let (key, place) = from.after.or(marker.clone()).unzip();
            query_of(key, place.flatten(), max)
        });
        all.extend(page.entries);
        if !page.truncated {
            return all;
        }
        marker = all.last().map(Line::place).map(|(name, place)| (name.to_owned(), place));
    }
}

fn versions(lineages: &[Lineage], asked: &ListQuery, is_hurried: bool) -> Vec<ListedVersion> {
    joined(lineages, asked, is_hurried, |after_key, place, max| {
        let after_version = place.map(|place| Revision(!u64::try_from(place >> 64).unwrap()));
        let query = VersionQuery { prefix: asked.prefix.clone(), delimiter: asked.delimiter.clone(), after_key, after_version, max };
        Query::ListVersions { bucket: BUCKET, query }
    })
}

fn uploads(lineages: &[Lineage], asked: &ListQuery, is_hurried: bool) -> Vec<UploadLine> {
    joined(lineages, asked, is_hurried, |after_key, place, max| {
        let (prefix, delimiter) = (asked.prefix.clone(), asked.delimiter.clone());
        Query::ListUploads { bucket: BUCKET, query: UploadQuery { prefix, delimiter, after_key, after_upload: place.map(UploadId), max } }
    })
}

#[test]
fn pages_across_borders_are_the_whole_listing() {
    fn agree(texts: Vec<(Text, bool)>, borders: Vec<(u8, Text)>, count: u8, Question(asked): Question, is_hurried: bool) {
        let keys = keys_of(texts.iter().map(|(text, _)| text.clone()).collect());
        let hidden = keys_of(texts.into_iter().filter(|(_, is_hidden)| *is_hidden).map(|(text, _)| text).collect());
        let whole = lineages(u32::from(count % 2) + 1, &keys, &hidden);
        let (split, mut asked) = (divided(whole.clone(), &borders), ListQuery { max: asked.max + 1, ..asked });
        assert_eq!(versions(&split, &asked, is_hurried), versions(&whole, &asked, false));
        assert_eq!(uploads(&split, &asked, is_hurried), uploads(&whole, &asked, false));

        let expected = reference(keys.difference(&hidden).map(String::as_str), &ListQuery { max: 1000, ..asked.clone() }).0;
        let mut listed = Vec::new();
        loop {
            let (page, _) = objects(&split, &asked, is_hurried);
            assert!(is_hurried || !page.truncated || page.entries.len() == asked.max as usize, "a border cut the page short");
            listed.extend(names(&page).0);
            if !page.truncated {
                break;
            }
            (asked.after, asked.passed) = (listed.last().map(|(name, _)| name.clone()).or(asked.after), page.passed);
        }
        assert_eq!(listed, expected);
    }
    QuickCheck::new().rng(quickcheck::Gen::new(20)).tests(150).quickcheck(agree as fn(_, _, _, _, _));
}

#[test]
fn a_common_prefix_is_listed_although_the_border_lies_in_it_before_all_its_keys() {
    let keys = BTreeSet::from(["a", "b/y", "c"].map(String::from));
    let split = divided(lineages(1, &keys, &BTreeSet::new()), &[(0, Text("b/x".into()))]);
    let asked = ListQuery { delimiter: Some("/".into()), max: 1, ..ListQuery::default() };
    let listed = versions(&split, &asked, true);
    assert_eq!(listed.iter().map(|line| line.place().0).collect::<Vec<_>>(), ["a", "a", "b/", "c", "c"]);
    assert_eq!(uploads(&split, &asked, true).iter().map(|line| line.place().0).collect::<Vec<_>>(), ["a", "b/", "c"]);
}

#[test]
fn a_page_asks_only_the_partitions_that_it_lists() {
    let keys: BTreeSet<String> = ["a", "b", "c"].iter().flat_map(|folder| (0..6).map(move |name| format!("{folder}/{name}"))).collect();
    let split = divided(lineages(1, &keys, &BTreeSet::new()), &["a/2", "b/1", "b/2", "b/3", "c/2"].map(|key| (0, Text(key.into()))));
    let queries = |asked: ListQuery| objects(&split, &ListQuery { max: 100, ..asked }, false).1;
    assert_eq!(queries(ListQuery::default()), 6);
    assert_eq!(queries(ListQuery { prefix: "a/".into(), ..ListQuery::default() }), 2);
    assert_eq!(queries(ListQuery { delimiter: Some("/".into()), ..ListQuery::default() }), 4, "it seeks past the partitions inside `b/`");
}
