//! The row with a bucket's [`BucketAccess`]. A bucket without one has the default. Its website and its replication have rows of their own.
//!
//! Always holds: the row is written by the command that begins the bucket, and goes with it. Object lock implies enabled versioning, and
//! `BucketOwnerEnforced` an ACL without grants to others.

use super::replication_row;
use crate::commands::Reply;
use crate::directory::ClusterStanding;
use crate::directory::accounts::Account;
use crate::root::rule_levels;
use crate::root::{Counters, Verdict, buckets, decode_row, tables};
use crate::rows::bucket_access::{AccessPart, BucketAccess, refusals};
use crate::rows::replication::BucketReplication;
use crate::{Bucket, BucketState, Error};
use access::AccountId;
use consensus::{Rows, RowsMut};
use protocol::{BucketId, Versioning, wire};

pub(crate) const PREFIX: &[u8] = b"bucket-access/";
const WEBSITE_PREFIX: &[u8] = b"bucket-website/";
/// Longest encoded part, and longest row of a new bucket.
const PART_BYTES_MAX: usize = (65 << 10) + 16;

/// Begin or go on with the creation of a bucket that has `settings` from its first moment.
pub(crate) fn begin(
    rows: &mut RowsMut<'_>,
    counters: &mut Counters,
    name: String,
    owner: AccountId,
    created_ms: u64,
    settings: &BucketAccess,
) -> Result<Verdict, Error> {
    tables::check_level(rows)?;
    if owner != AccountId::FIRST && tables::find::<Account>(rows, &owner.to_string()).is_none() {
        return Err(Error::Refused("the account does not exist".into()));
    }
    check_length(&wire::encode(settings))?;
    check_acl(settings, owner)?;
    buckets::begin_create(rows, counters, name, owner.to_string(), created_ms, settings)
}

/// Whether a creation may go on with the unfinished one of `creating`, whose lock and encryption partitions may have already.
pub(super) fn check_takeover(rows: &RowsMut<'_>, creating: &Bucket, owner: &str, settings: &BucketAccess) -> Result<(), Error> {
    if tables::check_level(rows).is_ok() && AccountId::of_bucket_owner(&creating.owner) != AccountId::of_bucket_owner(owner) {
        return Err(Error::BucketExists { owner: creating.owner.clone() });
    }
    let begun = find(rows, &creating.name);
    if (&begun.lock, &begun.encryption, &begun.notification) != (&settings.lock, &settings.encryption, &settings.notification) {
        return Err(Error::Refused("the bucket is being created with other settings".into()));
    }
    Ok(())
}

/// Replace one part, so that two settings at once lose nothing. A part that partitions keep takes a new attempt.
pub(crate) fn set(rows: &mut RowsMut<'_>, counters: &mut Counters, name: &str, id: BucketId, part: AccessPart) -> Result<Verdict, Error> {
    tables::check_level(rows)?;
    if matches!(part, AccessPart::Website(_)) && tables::standing(rows).level < rule_levels::WEBSITES {
        return Err(Error::Refused("a website needs level 4: upgrade every node first".into()));
    }
    let mut bucket = buckets::of_incarnation(rows, name, id)?;
    buckets::settings::check_live(Some(bucket.state))?;
    check_length(&wire::encode(&part))?;
    let is_versioned = bucket.versioning == Versioning::Enabled && bucket.setting != Some(Versioning::Suspended);
    if matches!(part, AccessPart::Lock(_)) && !is_versioned {
        return Err(Error::Refused(refusals::LOCK_NEEDS_VERSIONING.into()));
    }
    let (mut settings, is_spread) = (find(rows, name), part.is_spread());
    if let AccessPart::Replication { seed, change } = part {
        let known = settings.replication.take().unwrap_or(BucketReplication { seed, ..BucketReplication::default() });
        settings.replication = Some(replication_row::changed(rows, known, change, is_versioned)?);
    } else {
        settings.set(part);
    }
    check_acl(&settings, AccountId::of_bucket_owner(&bucket.owner))?;
    if is_spread {
        counters.attempt += 1;
        (bucket.attempt, settings.spreading) = (counters.attempt, true);
        buckets::store(rows, &bucket);
    }
    store(rows, name, &settings);
    Ok(Verdict::Changed(reply(bucket, settings, tables::standing(rows))))
}

/// Every partition has the parts that it keeps, for the current attempt only.
pub(crate) fn finish_spreading(rows: &mut RowsMut<'_>, name: &str, attempt: u64) -> Result<Verdict, Error> {
    if buckets::of_attempt(rows, name, attempt)?.state != BucketState::Live {
        return Err(Error::StaleAttempt);
    }
    let settings = find(rows, name);
    if !settings.spreading {
        return Ok(Verdict::Unchanged(Reply::Done));
    }
    store(rows, name, &BucketAccess { spreading: false, ..settings });
    Ok(Verdict::Changed(Reply::Done))
}

/// A bucket that exists, with its settings.
pub(crate) fn query(rows: &Rows<'_>, name: &str) -> Result<Reply, Error> {
    let bucket = buckets::find(rows, name).filter(|bucket| bucket.state != BucketState::Creating).ok_or(Error::NoSuchBucket)?;
    Ok(reply(bucket, find_in(rows, name), tables::query_standing(rows)))
}

fn reply(bucket: Bucket, mut settings: BucketAccess, standing: ClusterStanding) -> Reply {
    match (settings.website.take(), settings.replication.take()) {
        (website, Some(ranked)) => Reply::BucketWithReplication(Box::new((bucket, settings, standing)), website, Box::new(ranked)),
        (Some(website), None) => Reply::BucketWithWebsite(Box::new((bucket, settings, standing)), website),
        (None, None) => Reply::BucketAccess(Box::new((bucket, settings, standing))),
    }
}

pub(crate) fn find(rows: &RowsMut<'_>, name: &str) -> BucketAccess {
    assemble(name, |key| rows.get(key))
}

/// [`find`] within a query.
pub(super) fn find_in(rows: &Rows<'_>, name: &str) -> BucketAccess {
    assemble(name, |key| rows.get(key))
}

/// Whether the bucket of this row has object lock.
pub(crate) fn has_lock(row: &[u8]) -> bool {
    wire::decode::<BucketAccess>(row).expect("rows of the root group are written by this state machine").lock.is_some()
}

fn assemble(name: &str, get: impl Fn(&[u8]) -> Option<bytes::Bytes>) -> BucketAccess {
    let (website, replication) = (decode_row(get(&website_key(name))), decode_row(get(&replication_row::key(name))));
    BucketAccess { website, replication, ..decode_row(get(&key(name))).unwrap_or_default() }
}

/// The default takes no row. So below level 2 this writes nothing, as replicas of older releases do.
pub(super) fn store(rows: &mut RowsMut<'_>, name: &str, settings: &BucketAccess) {
    if *settings != BucketAccess::default() {
        rows.put(&key(name), &wire::encode(settings));
    } else if rows.get(&key(name)).is_some() {
        rows.remove(&key(name));
    }
    if let Some(website) = &settings.website {
        rows.put(&website_key(name), &wire::encode(website));
    } else if rows.get(&website_key(name)).is_some() {
        rows.remove(&website_key(name));
    }
    replication_row::store(rows, name, settings.replication.as_ref());
    super::reindex(rows, name);
}

fn check_acl(settings: &BucketAccess, owner: AccountId) -> Result<(), Error> {
    if settings.ownership_in_force().acls_count() || settings.acl.grants_only_to(owner) {
        return Ok(());
    }
    Err(Error::Refused(refusals::ACLS_DISABLED.into()))
}

fn check_length(encoded: &[u8]) -> Result<(), Error> {
    if encoded.len() > PART_BYTES_MAX { Err(Error::Malformed("a setting of a bucket has at most 65 KiB".into())) } else { Ok(()) }
}

fn key(name: &str) -> Vec<u8> {
    [PREFIX, name.as_bytes()].concat()
}

fn website_key(name: &str) -> Vec<u8> {
    [WEBSITE_PREFIX, name.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{Command, Query, VERSION_5, VERSION_6};
    use crate::directory::{EncodedRow, Writes};
    use crate::root::testing::Model;
    use access::{Acl, Grant, Ownership};

    fn begin(model: &mut Model, owner: u64, settings: BucketAccess) -> Result<Bucket, Error> {
        let command = Command::BeginBucket { name: "b".into(), owner: AccountId(owner), created_ms: 0, settings: Box::new(settings) };
        let Reply::Bucket(bucket) = model.apply(command).result? else { panic!() };
        Ok(bucket)
    }

    fn create(model: &mut Model, settings: BucketAccess) -> BucketId {
        let Bucket { name, id, attempt, .. } = begin(model, 1, settings).unwrap();
        model.apply(Command::FinishCreateBucket { name, attempt }).result.unwrap();
        id
    }

    fn set(model: &mut Model, id: BucketId, part: AccessPart) -> Result<(), Error> {
        model.apply(Command::SetBucketAccess { name: "b".into(), id, part }).result.map(drop)
    }

    fn read(model: &Model) -> (Bucket, BucketAccess) {
        let Ok(Reply::BucketAccess(found)) = model.query(Query::BucketAccess { name: "b".into() }).result else { panic!() };
        (found.0, found.1)
    }

    fn locked() -> BucketAccess {
        BucketAccess { lock: Some(vec![7]), ..BucketAccess::default() }
    }

    #[test]
    fn nothing_meant_for_a_bucket_reaches_the_next_of_its_name() {
        let mut model = Model::at_second_level();
        let id = create(&mut model, locked());
        set(&mut model, id, AccessPart::Policy(Some("p".into()))).unwrap();
        set(&mut model, id, AccessPart::Cors(Some(vec![6]))).unwrap();
        set(&mut model, id, AccessPart::Logging(Some(vec![8]))).unwrap();
        assert!(set(&mut model, id, AccessPart::Cors(Some(vec![0; 66 << 10]))).is_err());
        assert_eq!(model.0.rows().get(b"bucket-access/b").unwrap()[..], [1, 1, 1, b'p', 1, 0, 0, 0, 0, 1, 1, 6, 0, 1, 1, 7, 1, 1, 8, 0, 0]);
        let delete = Command::InBucket { id, command: wire::encode(&Command::BeginDeleteBucket { name: "b".into() }) };
        model.apply(delete.clone()).result.unwrap();
        model.apply(Command::FinishDeleteBucket { name: "b".into(), attempt: read(&model).0.attempt, removed: true }).result.unwrap();
        assert_eq!(model.0.rows().get(b"bucket-access/b"), None);
        create(&mut model, BucketAccess::default());
        assert_eq!(set(&mut model, id, AccessPart::Policy(None)), Err(Error::NoSuchBucket));
        assert_eq!(model.apply(delete).result, Err(Error::NoSuchBucket));
    }

    #[test]
    fn a_website_needs_level_4_outlives_other_settings_and_goes_with_its_bucket() {
        let mut model = Model::at_second_level();
        let id = create(&mut model, BucketAccess::default());
        let website = || AccessPart::Website(Some(vec![9]));
        model.0.set_version(VERSION_5);
        assert!(matches!(set(&mut model, id, website()), Err(Error::Malformed(_))), "as a replica that cannot decode it");
        model.0.set_version(VERSION_6);
        assert!(matches!(set(&mut model, id, website()), Err(Error::Refused(_))));
        model.apply(Command::EnterFourthLevel).result.unwrap();
        set(&mut model, id, website()).unwrap();
        set(&mut model, id, AccessPart::Cors(None)).unwrap();
        assert_eq!(model.0.rows().get(b"bucket-website/b").unwrap()[..], [1, 1, 9]);
        let Ok(Reply::Bucket(deleting)) = model.apply(Command::BeginDeleteBucket { name: "b".into() }).result else { panic!() };
        model.apply(Command::FinishDeleteBucket { name: "b".into(), attempt: deleting.attempt, removed: true }).result.unwrap();
        assert_eq!(model.0.rows().get(b"bucket-website/b"), None);
    }

    #[test]
    fn an_unfinished_creation_goes_on_only_for_its_account_and_with_its_lock() {
        let mut model = Model::at_second_level();
        assert!(matches!(begin(&mut model, 2, locked()), Err(Error::Refused(_))));
        let rows = [("account/000000000002".to_owned(), Some(EncodedRow::of(&Account::first())))].into();
        model.apply(Command::Edit(Writes { seen: 2, rows })).result.unwrap();
        let first = begin(&mut model, 2, locked()).unwrap();
        assert_eq!(begin(&mut model, 1, locked()), Err(Error::BucketExists { owner: "000000000002".into() }));
        assert!(matches!(begin(&mut model, 2, BucketAccess::default()), Err(Error::Refused(_))));
        assert_eq!(begin(&mut model, 2, locked()).unwrap().id, first.id);
    }

    #[test]
    fn settings_that_exclude_each_other_are_refused_in_either_order() {
        let mut model = Model::at_second_level();
        let id = create(&mut model, BucketAccess::default());
        let shared = AccessPart::Acl(Acl::new(AccountId::FIRST, vec![Grant::full_control(AccountId(2))], AccountId::FIRST));
        let refused = |why: &str| Err(Error::Refused(why.into()));
        assert_eq!(set(&mut model, id, shared.clone()), refused(refusals::ACLS_DISABLED));
        set(&mut model, id, AccessPart::Ownership(None)).unwrap();
        set(&mut model, id, shared).unwrap();
        assert_eq!(set(&mut model, id, AccessPart::Ownership(Some(Ownership::BucketOwnerEnforced))), refused(refusals::ACLS_DISABLED));
        assert_eq!(set(&mut model, id, AccessPart::Lock(Vec::new())), refused(refusals::LOCK_NEEDS_VERSIONING));
        let mut model = Model::at_second_level();
        create(&mut model, locked());
        let suspend = Command::BeginSetVersioning { name: "b".into(), versioning: Some(Versioning::Suspended) };
        assert_eq!(model.apply(suspend).result.map(drop), refused(refusals::LOCK_NEEDS_VERSIONING));
    }

    #[test]
    fn a_bucket_is_unfinished_until_its_last_attempt_has_spread() {
        let mut model = Model::at_second_level();
        let id = create(&mut model, locked());
        let is_finished =
            |model: &Model| model.query(Query::UnfinishedBuckets { after: String::new() }).result == Ok(Reply::Buckets(Vec::new()));
        set(&mut model, id, AccessPart::Lock(vec![8])).unwrap();
        let attempt = read(&model).0.attempt;
        model.apply(Command::TakeOverBucket { name: "b".into(), attempt }).result.unwrap();
        assert_eq!(model.apply(Command::FinishSpreading { name: "b".into(), attempt }).result, Err(Error::StaleAttempt));
        assert!(!is_finished(&model));
        model.apply(Command::FinishSpreading { name: "b".into(), attempt: read(&model).0.attempt }).result.unwrap();
        assert!(is_finished(&model));
    }
}
