//! Indexes of the buckets of each account, and of those with an unfinished change. Every gateway asks for both again and again.
//!
//! Always holds: the indexes are exact if the row [`BUILT`] exists. The first creation of a bucket at level 9 builds them, so a cluster
//! without them has few enough buckets for a scan.

use super::{LIST_BUCKETS_MAX, PREFIX, PREFIX_END, behind, find, find_mut};
use crate::root::decode_row;
use crate::{Bucket, BucketState};
use access::AccountId;
use consensus::{Rows, RowsMut};

const BUILT: &[u8] = b"bucket-index";
pub(super) const UNFINISHED: &str = "bucket-index/unfinished";

/// Returns the names of the buckets that must be entered now: none if the indexes exist.
pub(super) fn begin(rows: &mut RowsMut<'_>) -> Vec<String> {
    if rows.get(BUILT).is_some() {
        return Vec::new();
    }
    mark(rows, BUILT, true);
    let mut names = Vec::new();
    rows.scan(PREFIX, PREFIX_END, &mut |key, _| {
        names.push(String::from_utf8_lossy(&key[PREFIX.len()..]).into_owned());
        true
    });
    names
}

pub(super) fn update(rows: &mut RowsMut<'_>, bucket: &Bucket, is_unfinished: bool) {
    if rows.get(BUILT).is_some() {
        mark(rows, &key(UNFINISHED, &bucket.name), is_unfinished);
        // The owner may change until the creation ends.
        mark(rows, &key(&owned_by(owner(bucket)), &bucket.name), bucket.state != BucketState::Creating);
    }
}

/// Call it before the bucket's row is removed.
pub(super) fn remove(rows: &mut RowsMut<'_>, name: &str) {
    let Some(bucket) = find_mut(rows, name) else { return };
    mark(rows, &key(UNFINISHED, name), false);
    mark(rows, &key(&owned_by(owner(&bucket)), name), false);
}

/// A page of the buckets of `account` behind `after`.
pub(crate) fn query_owned(rows: &Rows<'_>, account: AccountId, after: &str) -> Vec<Bucket> {
    page(rows, &owned_by(account), after, |bucket| bucket.state != BucketState::Creating && owner(bucket) == account)
}

/// From `index`, or until that is built from a scan for what `belongs` in it.
pub(super) fn page(rows: &Rows<'_>, index: &str, after: &str, belongs: impl Fn(&Bucket) -> bool) -> Vec<Bucket> {
    let mut page = Vec::new();
    if rows.get(BUILT).is_some() {
        rows.scan(&key(index, &format!("{after}\0")), format!("{index}0").as_bytes(), &mut |key, _| {
            page.extend(find(rows, &String::from_utf8_lossy(&key[index.len() + 1..])));
            page.len() < LIST_BUCKETS_MAX
        });
    } else {
        rows.scan(&behind(after), PREFIX_END, &mut |_, value| {
            page.extend(decode_row::<Bucket>(Some(bytes::Bytes::copy_from_slice(value))).filter(&belongs));
            page.len() < LIST_BUCKETS_MAX
        });
    }
    page
}

fn mark(rows: &mut RowsMut<'_>, key: &[u8], is_listed: bool) {
    match (rows.get(key).is_some(), is_listed) {
        (false, true) => rows.put(key, &protocol::wire::encode(&())),
        (true, false) => rows.remove(key),
        _ => {}
    }
}

fn owner(bucket: &Bucket) -> AccountId {
    AccountId::of_bucket_owner(&bucket.owner)
}

fn owned_by(account: AccountId) -> String {
    format!("bucket-index/{account}")
}

fn key(index: &str, name: &str) -> Vec<u8> {
    format!("{index}/{name}").into_bytes()
}
