//! Applies what workers report. A report may come late, twice, or from a former leader.
//!
//! Always holds: a task ends or fails only by a report of its last change. So a lock that is set while the version travels is sent too.

use consensus::RowsMut;

use super::links::{check_batch, edit, shortened};
use super::messages::{BATCH_MAX, TaskReport, TaskResult};
use super::rows::{Link, LinkRef, Outcome, Queue, RemoteUpload, Task, VersionPlace, first_keys};
use crate::Error;
use crate::format::keys;

pub(crate) fn report(rows: &mut RowsMut<'_>, link: LinkRef, reports: Vec<TaskReport>) -> Result<(), Error> {
    check_batch(&reports)?;
    edit(rows, link, |rows, link| {
        for report in reports {
            let place = report.place.clone();
            if let Some(task) = link.remove(rows, &place)?
                && let Some(rest) = apply(rows, link, task, report)?
            {
                link.insert(rows, &place, &rest);
            }
        }
        Ok(())
    })
}

/// Returns what is left of the task.
fn apply(rows: &mut RowsMut<'_>, link: &mut Link, task: Task, report: TaskReport) -> Result<Option<Task>, Error> {
    let TaskReport { place, change, result } = report;
    Ok(match result {
        // It is about an earlier task of this version.
        _ if change < task.body_since.unwrap_or(task.change) => Some(task),
        TaskResult::Completed(remote_version) => complete(rows, link, &place, task, change, remote_version)?,
        TaskResult::UploadOpened(id) => Some(Task { upload: Some(RemoteUpload { id, change }), ..task }),
        _ if change != task.change => Some(task),
        TaskResult::Failed { at_ms, reason } => {
            Some(Task { sequence: link.next_sequence(), failure: Some((at_ms, shortened(&reason))), ..task })
        }
        TaskResult::Dropped => {
            link.set_outcome(rows, &place, &Outcome::Dropped);
            None
        }
    })
}

fn complete(
    rows: &mut RowsMut<'_>,
    link: &mut Link,
    place: &VersionPlace,
    task: Task,
    change: u64,
    remote_version: Option<String>,
) -> Result<Option<Task>, Error> {
    if task.body_since.is_some() {
        link.set_outcome(rows, place, &Outcome::Completed(remote_version));
        link.sent.count(task.bytes);
        if link.is_plain {
            drop_older(rows, link, place)?;
        }
    }
    Ok((change != task.change).then_some(Task { body_since: None, bytes: 0, upload: None, failure: None, ..task }))
}

/// A retry of an older version would become current at a plain remote. Tasks beyond one batch are dropped when their turn comes.
fn drop_older(rows: &mut RowsMut<'_>, link: &mut Link, place: &VersionPlace) -> Result<(), Error> {
    for family in [Queue::Pending, Queue::Failed].map(Queue::tasks) {
        let older = keys::next(&link.id.row(family, place))..link.id.rows_of_key(family, &place.key()?).end;
        for row in first_keys(rows, &older, runtime::shrinkable("replication-drop", BATCH_MAX, 1)) {
            let place = VersionPlace::of(&row);
            if link.task(rows, &place)?.is_some_and(|task| task.body_since.is_some()) {
                link.remove(rows, &place)?;
                link.set_outcome(rows, &place, &Outcome::Dropped);
            }
        }
    }
    Ok(())
}
