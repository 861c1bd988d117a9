//! The row with a bucket's [`BucketReplication`].
//!
//! Always holds: the seed never changes. Rules and accepted replicas imply enabled versioning. Every remote that rules name exists.

use crate::commands::Reply;
use crate::root::rule_levels;
use crate::root::{buckets, decode_row, identities, tables};
use crate::rows::replication::{AcceptedSender, BucketReplication, EXPORT_LABEL_END, ReplicationChange, SENDERS_MAX, SenderKind};
use crate::{Error, refusals};
use bytes::Bytes;
use consensus::{Rows, RowsMut};
use protocol::wire;

const PREFIX: &[u8] = b"bucket-replication/";
/// After every key of [`PREFIX`].
const PREFIX_END: &[u8] = b"bucket-replication0";
/// How the directory's keys of remotes begin.
const REMOTE: &str = "remote/";
const ACCESS_KEY_BYTES_MAX: usize = 128;
const PAGE_BUCKETS_MAX: usize = 200;

/// `known` after `change`, or why that is refused.
pub(super) fn changed(
    rows: &RowsMut<'_>,
    mut known: BucketReplication,
    change: ReplicationChange,
    is_versioned: bool,
) -> Result<BucketReplication, Error> {
    if tables::standing(rows).level < rule_levels::REPLICATION {
        return Err(Error::Refused("replication needs level 6: upgrade every node first".into()));
    }
    match change {
        ReplicationChange::Rank => {}
        ReplicationChange::SetRules { rules, remotes, seen } => {
            if !remotes.iter().all(|remote| tables::revision(rows, &[REMOTE, remote].concat()).is_some_and(|written| written <= seen)) {
                return Err(Error::StaleAttempt);
            }
            (known.rules, known.remotes) = (Some(rules), remotes);
        }
        ReplicationChange::RemoveRules => (known.rules, known.remotes) = (None, Vec::new()),
        ReplicationChange::Accept(sender) => accept(rows, &mut known, sender)?,
        ReplicationChange::Withdraw { access_key } => known.senders.retain(|sender| sender.access_key != access_key),
        ReplicationChange::FinishImport => {
            known.senders.retain(|sender| sender.kind != SenderKind::Import);
            known.import_finished = true;
        }
    }
    if known.needs_versioning() && !is_versioned {
        return Err(Error::Refused(refusals::REPLICATION_NEEDS_VERSIONING.into()));
    }
    Ok(known)
}

fn accept(rows: &RowsMut<'_>, known: &mut BucketReplication, sender: AcceptedSender) -> Result<(), Error> {
    if !(1..=ACCESS_KEY_BYTES_MAX).contains(&sender.access_key.len()) {
        return Err(Error::Refused("an access key has 1 to 128 bytes".into()));
    }
    let brings_export = tables::standing(rows).level >= rule_levels::EXPORTS_INTO_FINISHED_IMPORTS
        && identities::find(rows, &sender.access_key).is_some_and(|identity| identity.name.ends_with(EXPORT_LABEL_END));
    if sender.kind == SenderKind::Import && known.import_finished && !brings_export {
        return Err(Error::Refused("the import into this bucket was finished, and another would bring deleted keys back".into()));
    }
    // An import that is killed cannot withdraw its temporary key.
    let is_left_over = |other: &AcceptedSender| other.kind == SenderKind::Import && identities::find(rows, &other.access_key).is_none();
    known.senders.retain(|other| *other != sender && !is_left_over(other));
    if known.senders.len() >= SENDERS_MAX {
        return Err(Error::Refused(format!("a bucket accepts at most {SENDERS_MAX} access keys: withdraw one first")));
    }
    known.senders.push(sender);
    Ok(())
}

/// Refuse to remove the directory's row `removed` if it is a remote that rules name, here or perhaps still in a partition.
pub(crate) fn check_removal(rows: &RowsMut<'_>, removed: &str, is_spreading: impl Fn(&str) -> bool) -> Result<(), Error> {
    let Some(remote) = removed.strip_prefix(REMOTE) else { return Ok(()) };
    let mut refusal = None;
    rows.scan(PREFIX, PREFIX_END, &mut |key, value| {
        let (bucket, replication) = decode(key, value);
        if replication.remotes.iter().any(|named| named == remote) {
            refusal = Some(format!("a replication rule of the bucket {bucket} names this remote: remove that rule first"));
        } else if is_spreading(&bucket) {
            refusal = Some(format!("the settings of the bucket {bucket} are being changed, and may still name this remote: try again"));
        }
        refusal.is_none()
    });
    refusal.map_or(Ok(()), |why| Err(Error::Refused(why)))
}

/// A page of the buckets behind `after` that have remotes or senders, without their rules.
pub(crate) fn query_page(rows: &Rows<'_>, after: &str) -> Reply {
    let mut page = Vec::new();
    rows.scan(&key(&format!("{after}\0")), PREFIX_END, &mut |key, value| {
        let (name, replication) = decode(key, value);
        if !replication.remotes.is_empty() || !replication.senders.is_empty() {
            page.extend(buckets::find(rows, &name).map(|bucket| (bucket, BucketReplication { rules: None, ..replication })));
        }
        page.len() < runtime::shrinkable("bucket-page", PAGE_BUCKETS_MAX, 2)
    });
    Reply::ReplicatedBuckets(page)
}

pub(super) fn store(rows: &mut RowsMut<'_>, name: &str, replication: Option<&BucketReplication>) {
    if let Some(replication) = replication {
        rows.put(&key(name), &wire::encode(replication));
    } else if rows.get(&key(name)).is_some() {
        rows.remove(&key(name));
    }
}

pub(super) fn key(name: &str) -> Vec<u8> {
    [PREFIX, name.as_bytes()].concat()
}

fn decode(key: &[u8], value: &[u8]) -> (String, BucketReplication) {
    (String::from_utf8_lossy(&key[PREFIX.len()..]).into_owned(), decode_row(Some(Bytes::copy_from_slice(value))).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AccessPart;
    use crate::commands::{Command, Query, VERSION_7, VERSION_8};
    use crate::directory::{EncodedRow, Writes};
    use crate::root::testing::Model;
    use protocol::{BucketId, Versioning};

    /// With the versioned bucket `b`.
    fn model() -> Model {
        let mut model = Model::at_second_level();
        model.0.set_version(VERSION_8);
        for command in [
            Command::BeginCreateBucket { name: "b".into(), owner: "o".into(), created_ms: 0 },
            Command::FinishCreateBucket { name: "b".into(), attempt: 1 },
            Command::BeginSetVersioning { name: "b".into(), versioning: Some(Versioning::Enabled) },
            Command::FinishSetVersioning { name: "b".into(), attempt: 2 },
        ] {
            model.apply(command).result.unwrap();
        }
        model
    }

    fn change(model: &mut Model, seed: u64, change: ReplicationChange) -> Result<Reply, Error> {
        model.apply(Command::SetBucketAccess { name: "b".into(), id: BucketId(1), part: AccessPart::Replication { seed, change } }).result
    }

    /// Returns the revision of the edit.
    fn write_remote(model: &mut Model, exists: bool) -> Result<u64, Error> {
        let (seen, row) = (tables::query_standing(&model.0.rows()).edited, exists.then(|| EncodedRow(vec![1])));
        let answer = model.apply(Command::Edit(Writes { seen, rows: [("remote/r".to_owned(), row)].into() }));
        answer.result.map(|_| answer.revision)
    }

    #[test]
    fn the_row_needs_level_6_keeps_its_seed_and_goes_with_its_bucket() {
        let mut model = model();
        let accept =
            |access_key: &str| ReplicationChange::Accept(AcceptedSender { access_key: access_key.into(), kind: SenderKind::Replication });
        model.0.set_version(VERSION_7);
        assert!(matches!(change(&mut model, 7, accept("k")), Err(Error::Malformed(_))), "as a replica that cannot decode it");
        model.0.set_version(VERSION_8);
        assert!(matches!(change(&mut model, 7, accept("k")), Err(Error::Refused(_))));
        model.apply(Command::EnterSixthLevel).result.unwrap();
        let seen = write_remote(&mut model, true).unwrap();
        change(&mut model, 7, ReplicationChange::SetRules { rules: vec![9], remotes: vec!["r".into()], seen }).unwrap();
        change(&mut model, 8, accept("k")).unwrap();
        change(&mut model, 9, accept("k")).unwrap();
        assert_eq!(model.0.rows().get(b"bucket-replication/b").unwrap()[..], [1, 7, 1, 1, 9, 1, 1, b'r', 1, 1, b'k', 0, 0]);
        assert_eq!((0..20).filter(|key| change(&mut model, 0, accept(&key.to_string())).is_ok()).count(), SENDERS_MAX - 1);
        assert_ne!(model.query(Query::UnfinishedBuckets { after: String::new() }).result, Ok(Reply::Buckets(Vec::new())));
        let Ok(Reply::Bucket(deleting)) = model.apply(Command::BeginDeleteBucket { name: "b".into() }).result else { panic!() };
        model.apply(Command::FinishDeleteBucket { name: "b".into(), attempt: deleting.attempt, removed: true }).result.unwrap();
        assert_eq!(model.0.rows().get(b"bucket-replication/b"), None);
    }

    #[test]
    fn a_rule_and_the_removal_of_its_remote_exclude_each_other_in_either_order() {
        let mut model = model();
        model.apply(Command::EnterSixthLevel).result.unwrap();
        let rules = |seen| ReplicationChange::SetRules { rules: Vec::new(), remotes: vec!["r".into()], seen };
        let seen = write_remote(&mut model, true).unwrap();
        change(&mut model, 1, rules(seen)).unwrap();
        assert!(matches!(write_remote(&mut model, false), Err(Error::Refused(why)) if why.contains("bucket b ")));
        let Ok(Reply::BucketWithReplication(set, ..)) = change(&mut model, 1, ReplicationChange::RemoveRules) else { panic!() };
        assert!(write_remote(&mut model, false).is_err(), "partitions may still have the rule");
        model.apply(Command::FinishSpreading { name: "b".into(), attempt: set.0.attempt }).result.unwrap();
        write_remote(&mut model, false).unwrap();
        assert_eq!(change(&mut model, 1, rules(seen)), Err(Error::StaleAttempt));
        write_remote(&mut model, true).unwrap();
        assert_eq!(change(&mut model, 1, rules(seen)), Err(Error::StaleAttempt), "it is another remote of that name");
    }
}
