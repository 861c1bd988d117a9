//! What ends without a lifecycle rule: restores, and uploads that have been idle for longer than the cluster allows.
//!
//! Always holds: **The command decides.** A query finds rows, and the command judges each one again. So a restore that was extended, an
//! upload that was completed and a rule that was set in between all count, and a repeated command changes nothing.
//!
//! Below command version 9, only the query looks at parts. There the command counts from the beginning of an upload, and must go on doing
//! so, because replicas replay old logs. So the sender repeats the query right before the command.

use consensus::RowsMut;
use protocol::lifecycle::Rule;
use protocol::{BucketId, Revision, UploadId};
use serde::{Deserialize, Serialize};

use crate::error::malformed;
use crate::format::command_versions::VERSION_9;
use crate::format::keys;
use crate::format::rows::{LifecycleRow, PartHead, Read, UploadRow, decode, decode_head, unreadable};
use crate::machine::{ages, archive_restores, bucket, upload};
use crate::{Cutoff, Error, ExpiredItem, ExpiryTarget};

/// Most rows that one query or command looks at. A query also reads the parts of its last upload.
const ROWS_MAX: usize = 256;
const _: () = assert!(keys::UPLOADS + 1 == keys::RESTORES, "one scan covers both families");

/// A step of the search for overdue rows.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct OverduePage {
    /// Their keys, at most 256.
    pub rows: Vec<Vec<u8>>,
    /// Where the next step begins, if there may be more.
    pub next: Option<Vec<u8>>,
}

/// The overdue rows from `from` on; empty: from the first.
pub(crate) fn list(rows: &impl Read, from: &[u8], cutoff: Cutoff) -> Result<OverduePage, Error> {
    let mut judge = OverdueJudge::new(rows, cutoff)?;
    let first = [if judge.last_old.is_some() { keys::UPLOADS } else { keys::RESTORES }];
    let end = keys::family(keys::RESTORES).end;
    let (mut page, mut read, mut failed) = (OverduePage::default(), 0, None);
    rows.visit(from.clamp(&first[..], &end[..]), &end, &mut |row, value| {
        if read >= runtime::shrinkable("overdue-page", ROWS_MAX, 2) {
            page.next = Some(row.to_vec());
            return false;
        }
        read += 1;
        let is_overdue = judge.is_overdue(rows, row, value).and_then(|is_old| match keys::upload_of(row) {
            Some((_, upload)) if is_old => judge.has_only_old_parts(rows, upload, &mut read),
            _ => Ok(is_old),
        });
        match is_overdue {
            Ok(is_overdue) => page.rows.extend(is_overdue.then(|| row.to_vec())),
            Err(error) => failed = Some(error),
        }
        failed.is_none()
    });
    failed.map_or(Ok(page), Err)
}

/// End those of the rows `found` that are still overdue. Returns the uploads among them.
pub(crate) fn end(rows: &mut RowsMut<'_>, found: &[Vec<u8>], cutoff: Cutoff) -> Result<Vec<(BucketId, ExpiredItem)>, Error> {
    if found.len() > ROWS_MAX || !found.iter().all(|row| matches!(row[..], [keys::UPLOADS | keys::RESTORES, ..])) {
        return Err(malformed("a command ends at most 256 uploads and restores"));
    }
    let (mut judge, mut aborted) = (OverdueJudge::new(rows, cutoff)?, Vec::new());
    for row in found {
        if !rows.get(row).map_or(Ok(false), |value| judge.is_overdue(rows, row, &value))? {
            continue;
        }
        let bucket = keys::bucket_in(row).expect("the judge has read it");
        if let Some((key, id)) = keys::upload_of(row) {
            if rows.version() >= VERSION_9 && !judge.has_only_old_parts(rows, id, &mut 0)? {
                continue;
            }
            upload::abort(rows, bucket, &key, id)?;
            aborted.push((bucket, ExpiredItem { key, what: ExpiryTarget::Upload(id), revision: rows.counters()?.revision, marker: None }));
        } else if let Some((key, _)) = keys::split(row) {
            archive_restores::end(rows, bucket, &key, row, cutoff.now_ms)?;
        }
    }
    Ok(aborted)
}

struct OverdueJudge {
    now_ms: u64,
    /// The last revision whose upload or part is too old.
    last_old: Option<Revision>,
    /// Of the bucket that was last looked at.
    rules: Option<(BucketId, Vec<Rule>)>,
}

impl OverdueJudge {
    fn new(rows: &impl Read, Cutoff { now_ms, upload_ms_max }: Cutoff) -> Result<OverdueJudge, Error> {
        let ages = ages::of(rows)?;
        Ok(OverdueJudge { now_ms, last_old: upload_ms_max.and_then(|age_ms| ages.made_by(now_ms.checked_sub(age_ms)?)), rules: None })
    }

    fn is_overdue(&mut self, rows: &impl Read, row: &[u8], value: &[u8]) -> Result<bool, Error> {
        let (bucket, (key, _)) = keys::bucket_in(row).zip(keys::split(row)).ok_or_else(|| unreadable(row, "its key is no key"))?;
        let is_due = match row[0] {
            keys::RESTORES => decode::<u64>(row, value)? <= self.now_ms,
            _ => Some(decode::<UploadRow>(row, value)?.revision) <= self.last_old && !self.has_abort_rule(rows, bucket, &key)?,
        };
        match is_due.then(|| bucket::writable(rows, bucket, &key)) {
            None | Some(Err(Error::Closed | Error::NotOpen)) => Ok(false),
            Some(writable) => writable.map(|_| true),
        }
    }

    /// Adds the rows that it reads to `read`. Parts arrive in any order and can be replaced, so any of them may be the newest.
    fn has_only_old_parts(&self, rows: &impl Read, upload: UploadId, read: &mut usize) -> Result<bool, Error> {
        let parts = keys::parts(upload, 0);
        let mut are_old = Ok(true);
        rows.visit(&parts.start, &parts.end, &mut |row, value| {
            *read += 1;
            are_old = decode_head(row, value).map(|head: PartHead<'_>| Some(head.revision) <= self.last_old);
            matches!(are_old, Ok(true))
        });
        are_old
    }

    fn has_abort_rule(&mut self, rows: &impl Read, bucket: BucketId, key: &str) -> Result<bool, Error> {
        let rules = match self.rules.take() {
            Some((of, rules)) if of == bucket => rules,
            _ => rows.row::<LifecycleRow>(&keys::lifecycle(bucket))?.map(|row| row.lifecycle.rules).unwrap_or_default(),
        };
        let (_, rules) = self.rules.insert((bucket, rules));
        let selects = |rule: &Rule| key.starts_with(rule.filter.prefix.as_deref().unwrap_or_default());
        Ok(rules.iter().any(|rule| rule.enabled && rule.abort_days.is_some() && selects(rule)))
    }
}
