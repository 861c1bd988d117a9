//! Bucket lifecycles: the commands that expire versions and uploads, and change the class of versions.
//!
//! Always holds: **Expiry is decided in the command.** The step that removes something decides by this partition's lifecycle row, the
//! version's present state, and cluster time. The walker only says where to look, and its own clock can only delay. Once every
//! partition has a new lifecycle, or none, the old one expires nothing.
//!
//! A step acts as Delete and Abort would. The current object of a versioned bucket gets a delete marker, and a version is removed by its
//! id. Locked versions stay. A version that does not expire takes the coldest transition that is due.
//!
//! Each step states the cursor that it starts from. So only one of two concurrent steps applies, and a late step changes nothing. Looking
//! ahead is a query: only rows that are due cost a command.

mod rules;
mod walk;

use consensus::RowsMut;
use protocol::{BucketId, ClassName, Lifecycle, RankedId, Revision, VersionId};
use runtime::probe;

use crate::error::{malformed, stale};
use crate::format::keys;
use crate::format::rows::{BucketState, LifecycleRow, Read, decode, next_revision, unreadable, write};
use crate::machine::owned::OwnedRows;
use crate::machine::{ages, bucket, events, object, ranks, upload, versions};
use crate::{Cursor, Deletion, Error, ExpiredItem, ExpiryStep, ExpiryTarget, Lookahead, Terms, Time, VersionSource};
use rules::Judge;
use walk::{Bounds, walk};

/// One command looks at so much.
const STEP: Bounds = Bounds { rows: 256, bytes: 1 << 20, first_only: false };
/// One query looks at so much.
const QUERY_BOUNDS: Bounds = Bounds { rows: 4096, bytes: 8 << 20, first_only: true };
/// Most lifecycles in one answer.
const PAGE_MAX: usize = 64;

/// Set the lifecycle that later steps obey; one without rules takes it away.
pub(crate) fn set(rows: &mut RowsMut<'_>, bucket: BucketId, attempt: u64, lifecycle: Lifecycle) -> Result<(), Error> {
    if let Some(why) = lifecycle.unsound() {
        return Err(malformed(why));
    }
    let row = bucket::settable(rows, bucket, attempt)?;
    bucket::store(rows, bucket, &row);
    if lifecycle.rules.is_empty() {
        forget(rows, bucket);
    } else {
        // The walk starts again from the first row.
        let cursor = Cursor { attempt, walk: 0, at: Vec::new() };
        write(rows, &keys::lifecycle(bucket), &LifecycleRow { lifecycle, cursor, walked_ms: 0 });
    }
    Ok(())
}

/// The bucket has no lifecycle any more.
pub(crate) fn forget(rows: &mut RowsMut<'_>, bucket: BucketId) {
    let key = keys::lifecycle(bucket);
    if rows.get(&key).is_some() {
        rows.remove(&key);
    }
}

/// One step of following the acceptance `number`: the walks of a page of buckets behind `after` forget their times, and after the last
/// page the ages forget theirs. Returns where the next step begins.
pub(crate) fn forget_times(
    rows: &mut RowsMut<'_>,
    number: u64,
    kept_ms_max: u64,
    after: Option<BucketId>,
) -> Result<Option<BucketId>, Error> {
    if ages::acceptance(rows)?.0 >= number {
        return Ok(None);
    }
    let mut last = None;
    for (bucket, cursor) in list(rows, after)? {
        let row = rows.row::<LifecycleRow>(&keys::lifecycle(bucket))?.expect("it was listed");
        // A new walk, so that no step with a former time applies.
        let cursor = Cursor { walk: cursor.walk + 1, at: Vec::new(), ..cursor };
        write(rows, &keys::lifecycle(bucket), &LifecycleRow { cursor, walked_ms: 0, ..row });
        last = Some(bucket);
    }
    if last.is_none() {
        ages::forget(rows, number, kept_ms_max)?;
    }
    Ok(last)
}

/// Remove what is due at `now_ms` of cluster time among the rows from `at` on, in the walk that is at `from`. Transitions are made
/// only if the caller knows `weaker`: the classes that promise less than STANDARD.
pub(crate) fn expire(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    from: &Cursor,
    at: &[u8],
    now_ms: u64,
    weaker: Option<&[ClassName]>,
    is_keyed: bool,
) -> Result<ExpiryStep, Error> {
    match bucket::find(rows, bucket)?.map(|row| row.state) {
        None | Some(BucketState::Removed) => return Err(Error::NotOpen),
        Some(BucketState::Closed) => return Err(Error::Closed),
        Some(BucketState::Open) => {}
    }
    let Some(mut row) = rows.row::<LifecycleRow>(&keys::lifecycle(bucket))? else { return stale() };
    let ages = ages::of(rows)?;
    if row.cursor != *from || at < row.cursor.at.as_slice() || now_ms < row.walked_ms.max(ages.last_ms()) {
        probe!("lifecycle-step-came-late");
        return stale();
    }
    let judge = Judge::new(&row.lifecycle, &ages, now_ms, weaker, ranks::accepts(rows, bucket)?);
    let found = walk(&OwnedRows::of(rows)?, bucket, &judge, at, &STEP)?;

    let terms = Terms { time: Some(Time::of_cluster(now_ms)), ..Terms::default() };
    let event_rules = events::rules_of(rows, bucket)?;
    let mut gone = Vec::with_capacity(found.doomed.len());
    // The oldest of a key first: a null marker takes the name of a null version, which must be gone by then.
    for (key, what) in found.doomed.into_iter().rev() {
        let foreign_id = match what {
            ExpiryTarget::Version(_, id) if event_rules.is_some() => versions::foreign_of(rows, bucket, &key, id)?,
            _ => None,
        };
        // Nothing of this is refused: the rows were there a moment ago, in a bucket that takes writes.
        let marker = match what {
            ExpiryTarget::Current(_) => {
                probe!("lifecycle-expired-a-current-object");
                let deletion = Deletion { modified_ms: now_ms, ..Deletion::default() };
                let applied = object::delete(rows, bucket, &key, &deletion, &terms, VersionSource::Expiry, is_keyed)?;
                applied.version.filter(|_| applied.marker)
            }
            ExpiryTarget::Version(revision, id) => {
                probe!("lifecycle-removed-a-version");
                if place(rows, bucket, &key, id, revision)?.is_none() {
                    // Rows that contradict each other: a version that is in doubt stays.
                    probe!("lifecycle-version-has-no-place");
                    continue;
                }
                object::delete(
                    rows,
                    bucket,
                    &key,
                    &Deletion { version: Some(id), ..Deletion::default() },
                    &terms,
                    VersionSource::Expiry,
                    is_keyed,
                )?;
                None
            }
            ExpiryTarget::Upload(id) => {
                probe!("lifecycle-aborted-an-upload");
                upload::abort(rows, bucket, &key, id)?;
                None
            }
            ExpiryTarget::Transition(revision, id, class) => {
                let Some(place) = place(rows, bucket, &key, id, revision)? else { continue };
                probe!("lifecycle-changed-a-class");
                next_revision(rows)?;
                versions::set_class(rows, bucket, &key, place, class)?;
                None
            }
        };
        let item = ExpiredItem { key, what, revision: rows.counters()?.revision, marker };
        if let Some(rules) = &event_rules {
            events::note_expired(rows, rules, bucket, &item, foreign_id, now_ms)?;
        }
        gone.push(item);
    }
    row.cursor =
        if found.end { Cursor { walk: row.cursor.walk + 1, at: Vec::new(), ..row.cursor } } else { Cursor { at: found.at, ..row.cursor } };
    row.walked_ms = now_ms;
    write(rows, &keys::lifecycle(bucket), &row);
    Ok(ExpiryStep { gone, cursor: row.cursor })
}

/// Where the version `id` lies, if it is the one of `revision`.
fn place(rows: &impl Read, bucket: BucketId, key: &str, id: VersionId, revision: Revision) -> Result<Option<RankedId>, Error> {
    let found = versions::chosen(rows, bucket, key, Some(id))?;
    Ok(found.filter(|(_, version)| version.revision() == revision).map(|(extra, _)| extra.ranked_id(bucket, revision)))
}

/// What is due at `now_ms` from the row `at` on: the first of it, or how far nothing is.
pub(crate) fn ahead(rows: &impl Read, bucket: BucketId, at: &[u8], now_ms: u64, weaker: Option<&[ClassName]>) -> Result<Lookahead, Error> {
    let Some(row) = rows.row::<LifecycleRow>(&keys::lifecycle(bucket))? else { return stale() };
    let found = walk(
        rows,
        bucket,
        &Judge::new(&row.lifecycle, &ages::of(rows)?, now_ms, weaker, ranks::accepts(rows, bucket)?),
        at,
        &QUERY_BOUNDS,
    )?;
    Ok(Lookahead { at: found.at, due: !found.doomed.is_empty(), end: found.end, read: found.read })
}

/// Buckets behind `after` that have a lifecycle, in the order of their numbers, and where their walks are.
pub(crate) fn list(rows: &impl Read, after: Option<BucketId>) -> Result<Vec<(BucketId, Cursor)>, Error> {
    let all = keys::family(keys::LIFECYCLES);
    let from = after.map_or(all.start, |after| keys::successor(&keys::lifecycle(after)));
    let (mut found, mut failed) = (Vec::new(), None);
    rows.visit(&from, &all.end, &mut |key, value| {
        let bucket = keys::lifecycle_of(key).ok_or_else(|| unreadable(key, "no such key"));
        match bucket.and_then(|bucket| Ok((bucket, decode::<LifecycleRow>(key, value)?.cursor))) {
            Ok(walked) => found.push(walked),
            Err(error) => failed = Some(error),
        }
        failed.is_none() && found.len() < runtime::shrinkable("lifecycle-page", PAGE_MAX, 2)
    });
    failed.map_or(Ok(found), Err)
}
