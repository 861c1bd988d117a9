//! Inline bodies in pieces: no reply shows them, none is left behind, and they fill the database's pages.

use super::golden::hex;
use super::ranks::{deleting, replica, sending};
use super::*;
use crate::format::command_versions::{VERSION_6, VERSION_7};
use crate::format::keys;
use crate::machine::replication::{LinkPage, ReplicationCommand, ReplicationQuery, ReplicationRule, ReplicationRules};
use crate::machine::unconfirmed_restore::RestoreMark;
use crate::{Extra, Lock, Replica, Rewrap, Terms, Time};
use protocol::encryption::{Envelope, Fingerprint, Form, MasterKey, WrappedKey, encrypted_bytes};
use protocol::{ClassName, Versioning};
use std::assert_matches;

/// Bytes that differ from place to place, and from seed to seed.
pub(super) fn patterned(bytes: usize, seed: usize) -> Body {
    Body::Inline(run::Bytes((0..bytes).map(|at| ((at + seed) % 251) as u8).collect()))
}

fn pieces(machine: &Machine) -> Vec<Vec<u8>> {
    [machine.family(keys::FULL_PIECES), machine.family(keys::REMAINDERS)].concat()
}

fn envelope(generation: u8) -> Envelope {
    let wrapped = WrappedKey { salt: [generation; 16], ..WrappedKey::default() };
    Envelope { form: Form::S3 { master: MasterKey { name: "a".into(), fingerprint: Fingerprint([0; 8]), wrapped } }, object_key: wrapped }
}

#[test]
fn the_bytes_stay_as_documented() {
    let (mut machine, body) = (Machine::open_at(VERSION_7), patterned(2 * 4069 + 2023 + 3, 0));
    machine.put("b", record("ab", body.clone())).unwrap();
    let (Body::Inline(run::Bytes(body)), rows) = (body, machine.rows.rows()) else { unreachable!() };
    let stored: Vec<_> = pieces(&machine).iter().map(|key| (hex(key), rows.get(key).unwrap())).collect();
    let due = [("7d00000000000000010000", 0..4069), ("7d00000000000000010001", 4069..8138), ("7e00000000000000010002", 8138..10_161)];
    assert_eq!(stored, due.map(|(key, range)| (key.to_owned(), body.slice(range))));
    assert_eq!(hex(&rows.get(&keys::object(BUCKET, "b", Revision(1))).unwrap()), "01000101b44f026162000000000000000005000003797a7b");

    for (bytes, due) in [(256, 0), (257, 257), (2279, 2023), (2280, 2280), (4325, 4069), (4326, 4326)] {
        machine.put("b", record("ab", patterned(bytes, 0))).unwrap();
        assert_eq!(pieces(&machine).iter().map(|key| machine.rows.rows().get(key).unwrap().len()).sum::<usize>(), due);
    }
}

#[test]
fn a_body_of_every_length_comes_back_whole_and_goes_with_its_version() {
    let mut machine = Machine::open_at(VERSION_7);
    let Body::Inline(run::Bytes(all)) = patterned(1 << 19, 0) else { unreachable!() };
    for bytes in (0..8500).chain([all.len()]) {
        let body = Body::Inline(run::Bytes(all.slice(all.len() - bytes..)));
        machine.put("k", record("e", body.clone())).unwrap();
        assert!(machine.get("k").unwrap().body == body, "{bytes}");
    }
    machine.delete("k").unwrap();
    assert!(pieces(&machine).is_empty());
}

#[test]
fn a_missing_or_short_piece_fails_the_read_and_not_the_deletion() {
    let mut sound = Machine::open_at(VERSION_7);
    sound.put("k", record("e", patterned(9000, 0))).unwrap();
    for (number, is_short) in (0..3).flat_map(|number| [(number, false), (number, true)]) {
        let (mut machine, key) = (sound.clone(), &pieces(&sound)[number]);
        if is_short {
            machine.rows.rows_mut().put(key, b"short")
        } else {
            machine.rows.rows_mut().remove(key)
        }
        let found = machine.ask::<FoundVersion>(&Query::Get { bucket: BUCKET, key: "k".into(), version: None });
        assert_matches!(found, Err(Error::Unavailable(_)));
        machine.delete("k").unwrap();
        assert!(pieces(&machine).is_empty());
    }
}

#[test]
fn a_replica_in_parts_that_repeats_an_inline_version_is_answered_with_its_whole_body() {
    let (mut machine, terms) = (Machine::versioned().ranked(1), sending(replica("e", 3)));
    machine.rows.set_version(VERSION_7);
    machine.put_with(&terms, record("e", patterned(900, 0))).unwrap();
    let complete = replicas::uploaded(&mut machine, 1);
    machine.put_part("k", 1, part(1, 1, &[blob(2, 900)])).unwrap();
    assert_eq!(machine.apply_with::<CompletedUpload>(&terms, &complete).unwrap().record.body, patterned(900, 0));
}

fn version_ids(machine: &Machine) -> Vec<Option<VersionId>> {
    machine.family(keys::OBJECTS).into_iter().map(|row| machine.ask(&Query::VersionIdAt { row }).unwrap()).collect()
}

/// A command that writes, amends or removes a version of the key `k`.
fn drawn(machine: &Machine, kind: u8, choice: usize) -> (Terms, Command) {
    let (bucket, key, ids) = (BUCKET, "k".to_owned(), version_ids(machine));
    let version = ids.get(choice % (ids.len() + 1)).copied().flatten();
    let timed = Terms { time: Some(Time::of_cluster(7)), ..Terms::default() };
    let put = |record| Command::Put { bucket, key: "k".into(), record, conditions: Preconditions::default() };
    let sent =
        Replica { tags_rank: choice as u64, is_import: true, is_null: choice.is_multiple_of(5), ..replica("e", 1 + choice as u64 % 3) };
    let tags = tags(&[("t", &choice.to_string())]);
    match kind % 10 {
        0 | 1 => (timed, put(record("e", patterned(choice % 9000, choice)))),
        2 => {
            let extra = Extra { encryption: Some(Box::new(envelope(1))), class: ClassName::Glacier, ..Extra::default() };
            let bytes = choice as u64 % 9000;
            (Terms { extra, ..timed }, put(Record { bytes, ..record("e", patterned(encrypted_bytes(bytes) as usize, choice)) }))
        }
        3 => (sending(sent), put(Record { tags, ..record("e", patterned(5000, choice)) })),
        4 => (sending(sent), Command::MergeReplica { bucket, key, tags, lock: Lock::default() }),
        5 => (timed, Command::SetTags { bucket, key, version, tags }),
        6 => (timed, Command::Restore { bucket, key, version, until_ms: 99 }),
        7 => {
            let change = |row| Rewrap { row, old: envelope(1).object_key, new: envelope(2) };
            (Terms::default(), Command::Rewrap { changes: machine.family(keys::OBJECTS).into_iter().map(change).collect() })
        }
        _ => (timed, deleting(version)),
    }
}

/// The replies to all queries that return records.
fn reads(machine: &Machine) -> Vec<Vec<u8>> {
    let (bucket, key) = (BUCKET, || "k".to_owned());
    let links: LinkPage = machine.ask(&Query::Replication(ReplicationQuery::Links { first: bucket, last: bucket })).unwrap();
    let tasks = links.links.iter().map(|it| Query::Replication(ReplicationQuery::Assignment { link: it.link(), key: key(), retry: None }));
    let gets = |version| [Query::Get { bucket, key: key(), version }, Query::GetWithForeignId { bucket, key: key(), version }];
    let queries = version_ids(machine).into_iter().flat_map(gets).chain(tasks);
    queries.map(|query| Partition.query(&machine.rows.rows(), &wire::encode(&query))).collect()
}

#[test]
fn an_upgraded_partition_replies_as_one_without_pieces_and_a_purge_leaves_none() {
    fn agree(steps: Vec<(u8, u16)>, is_replicated: bool) {
        let mut old = Machine::open_at(VERSION_6).ranked(1);
        if is_replicated {
            old.set_versioning(Versioning::Enabled);
            let rules = ReplicationRules { rules: vec![ReplicationRule { remote: "r".into(), is_enabled: true, ..Default::default() }] };
            old.apply::<()>(&Command::Replication(ReplicationCommand::SetRules { bucket: BUCKET, attempt: 1, rules })).unwrap();
        }
        let mut new = old.clone();
        for (number, &(kind, choice)) in steps.iter().enumerate() {
            if number == steps.len() / 4 {
                new.rows.set_version(VERSION_7);
            }
            let (terms, command) = drawn(&old, kind, choice.into());
            let encoded = crate::format::commands::encode(&terms, &command);
            assert_eq!(Partition.apply(&mut new.rows.rows_mut(), &encoded), Partition.apply(&mut old.rows.rows_mut(), &encoded));
            assert!(reads(&new) == reads(&old) && pieces(&old).is_empty());
        }
        crate::machine::unconfirmed_restore::begin(
            &mut new.rows.rows_mut(),
            RestoreMark { recovery_number: 1, backup_ms: None, deleted: vec![BUCKET] },
        )
        .unwrap();
        while !crate::machine::unconfirmed_restore::confirm(&mut new.rows.rows_mut(), 1).unwrap() {}
        assert!(pieces(&new).is_empty());
    }
    quickcheck::QuickCheck::new().rng(quickcheck::Gen::new(40)).quickcheck(agree as fn(Vec<(u8, u16)>, bool));
}

/// Fails if a release of redb lays out its leaves otherwise.
#[test]
fn pieces_take_the_estimated_space_in_the_database() {
    use redb::ReadableTableMetadata;
    const OBJECTS: usize = 200;
    for (bytes, percent_max) in [(600, 160), (2048, 120), (3000, 150), (4096, 110), (5000, 110), (8192, 110)] {
        let mut machine = Machine::open_at(VERSION_7);
        let database = redb::Builder::new().create_with_backend(redb::backends::InMemoryBackend::new()).unwrap();
        let transaction = database.begin_write().unwrap();
        let mut table = transaction.open_table(redb::TableDefinition::<&[u8], &[u8]>::new("rows")).unwrap();
        for key in (0..OBJECTS).map(|number| (number * 77 % OBJECTS).to_string()) {
            machine.put(&key, record("e", patterned(bytes, 0))).unwrap();
            machine.rows.rows().scan(&[], &[u8::MAX], &mut |row, value| table.insert(row, &[b"CRC.", value].concat()[..]).is_ok());
            machine.delete(&key).unwrap();
        }
        let stats = table.stats().unwrap();
        let each = (stats.stored_bytes() + stats.metadata_bytes() + stats.fragmented_bytes()) as usize / OBJECTS;
        let estimate = crate::inline_footprint_bytes(bytes);
        assert!((estimate..estimate + 400).contains(&each) && each * 100 <= bytes * percent_max, "{bytes} take {each}, not {estimate}");
    }
}
