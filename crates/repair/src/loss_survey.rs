//! What the partitions have recorded of lost objects, and whether that is all.
//!
//! Always holds: **declaring a drive lost owes a search in every partition.** A partition stores the [cause](fetch_cause) of its last
//! search, which stands for the root group's rows of lost drives. So the one command that adds such a row also makes the debt, and no crash
//! can come between them.

use crate::losses::{LostObject, PartitionLosses, names_max};
use control::{AcknowledgedLoss, Directory, KeyObstacle};
use metadata::losses::{LossCommand, LossPage, RecordedLoss};
use metadata::{Partitions, Visit, Walks};
use protocol::{BucketId, DriveId, GroupId, Lineages, ROOT};
use runtime::time::{Instant, now};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Buckets that are asked for at a time.
const BUCKETS: u32 = 1000;
/// The least time for the names of buckets.
const NAMES_WAIT: Duration = Duration::from_secs(1);

/// The answers of all partitions, each linearizable. The default says that nothing is lost.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct LossSurvey {
    pub lost: Vec<PartitionLosses>,
    /// Partitions with more lost objects than they can record.
    pub overflowed: Vec<GroupId>,
    /// Partitions that owe a search: more may be lost in them.
    pub owing: Vec<GroupId>,
    /// The versions and parts that can be read but lack shards, until the mover has copied them.
    pub short: Vec<PartitionLosses>,
    /// Groups that did not answer, and why.
    pub unanswered: Vec<(GroupId, String)>,
    /// By partition, the losses that [`set_acknowledged_apart`](Self::set_acknowledged_apart) has taken out of `lost`.
    pub acknowledged: BTreeMap<GroupId, u64>,
}

impl LossSurvey {
    /// `lineages` are the founding partitions of the cluster.
    #[runtime::boxed]
    pub async fn fetch(control: &control::Client, walks: &Walks, lineages: &Lineages, deadline: Instant) -> LossSurvey {
        let (mut survey, mut names) = (LossSurvey::default(), BucketNames::default());
        let cause = match fetch_cause(control, walks, deadline).await {
            Ok(cause) => cause,
            Err(error) => return LossSurvey { unanswered: vec![(ROOT, error.to_string())], ..survey },
        };
        let ask = |visit: Visit| async move {
            let page = visit.walks.losses(visit.partition, Vec::new(), names_max(), deadline).await?;
            // In this order, a search that has ended has written its short rows.
            let short = visit.walks.short(visit.partition, Vec::new(), deadline).await?;
            Ok::<_, metadata::Error>((page, short))
        };
        let outcomes = Partitions::new(walks, lineages).cover(ask).await;
        // A silent partition has used up the time.
        let deadline = deadline.max(now() + NAMES_WAIT);
        for outcome in outcomes {
            match outcome.result {
                Ok((page, short)) => {
                    let mut some = Vec::new();
                    for (entry, _) in short.entries {
                        let bucket = names.fetch(control, entry.bucket, deadline).await;
                        some.push(LostObject { bucket, key: entry.key, drives: BTreeSet::new() });
                    }
                    let objects = short.rows.saturating_sub(short.outdated.len() as u64);
                    survey.short.extend((objects > 0).then_some(PartitionLosses { partition: outcome.partition, objects, some }));
                    survey.overflowed.extend(page.has_overflowed.then_some(outcome.partition));
                    survey.owing.extend(page.owes_search(cause).then_some(outcome.partition));
                    survey.lost.extend(names.describe(control, outcome.partition, &page, deadline).await);
                }
                Err(error) => survey.unanswered.push((outcome.partition, error.to_string())),
            }
        }
        survey
    }

    /// Leaves in `lost` only what no operator has acknowledged in `directory`. A partition whose rows have overflowed or cannot all be read
    /// keeps its count, so its alarm stays.
    #[runtime::boxed]
    pub async fn set_acknowledged_apart(&mut self, control: &control::Client, walks: &Walks, directory: &Directory, deadline: Instant) {
        if self.lost.is_empty() || directory.all::<AcknowledgedLoss>().is_empty() {
            return;
        }
        let mut names = BucketNames::default();
        for losses in self.lost.iter_mut().filter(|losses| !self.overflowed.contains(&losses.partition)) {
            let Ok(recorded) = fetch_recorded_losses(walks, losses.partition, || deadline).await else { continue };
            let (known, new): (Vec<_>, Vec<_>) = recorded.into_iter().partition(|loss| is_acknowledged(directory, &loss.at.row));
            self.acknowledged.extend((!known.is_empty()).then_some((losses.partition, known.len() as u64)));
            losses.objects = new.len() as u64;
            losses.some.clear();
            for RecordedLoss { bucket, key, drives, .. } in new.into_iter().take(names_max() as usize) {
                losses.some.push(LostObject { bucket: names.fetch(control, bucket, deadline).await, key, drives });
            }
        }
        self.lost.retain(|losses| losses.objects > 0);
    }
}

/// All that `partition` has recorded. `deadline` is asked for each page.
pub async fn fetch_recorded_losses(
    walks: &Walks,
    partition: GroupId,
    deadline: impl Fn() -> Instant,
) -> Result<Vec<RecordedLoss>, metadata::Error> {
    let mut recorded = Vec::new();
    let mut next = Some(Vec::new());
    while let Some(from) = next {
        let page = walks.losses(partition, from, u32::MAX, deadline()).await?;
        recorded.extend(page.entries);
        next = page.next;
    }
    Ok(recorded)
}

/// The name of the [`AcknowledgedLoss`] of the version in this row of a partition. `None` for an upload, which no lock keeps.
pub fn acknowledgement_name(row: &[u8]) -> Option<String> {
    let (key, rank) = metadata::keys::split(row).filter(|_| row.first() == Some(&metadata::keys::OBJECTS))?;
    Some(AcknowledgedLoss::name(metadata::keys::bucket_in(row)?, &key, rank))
}

fn is_acknowledged(directory: &Directory, row: &[u8]) -> bool {
    acknowledgement_name(row).and_then(|name| directory.get::<AcknowledgedLoss>(&name)).as_deref() == Some(&AcknowledgedLoss::Shards)
}

/// The version in `row` can be read again. If it is lost once more, that must raise an alarm.
pub(crate) async fn forget_acknowledgement(control: &control::Client, row: &[u8], deadline: Instant) -> Result<(), control::Error> {
    if !is_acknowledged(&*control.directory_now(deadline).await?, row) {
        return Ok(());
    }
    let forget = |directory: &Directory, edit: &mut control::Edit| {
        acknowledgement_name(row).iter().for_each(|name| edit.remove::<AcknowledgedLoss>(name));
        // The version may be undecryptable too. A key's walk that has found only acknowledged ones must then be repeated.
        for (key, obstacle) in directory.all::<KeyObstacle>() {
            if matches!(*obstacle, KeyObstacle::OnlyAcknowledged(_)) {
                edit.remove::<KeyObstacle>(&key);
            }
        }
        Ok(())
    };
    control.edit(deadline, forget).await
}

/// A number that changes whenever a drive is declared lost or the root group is recovered. A counter would go back with a restore.
pub(crate) async fn fetch_cause(control: &control::Client, walks: &Walks, deadline: Instant) -> Result<u64, control::Error> {
    let lost = control.lost_drives(deadline).await?;
    Ok(cause(walks.recoveries(&[]).remove(&ROOT).unwrap_or(0), &lost))
}

/// Partitions store the result, so all releases must compute the same.
fn cause(root_recovery_number: u64, lost: &[DriveId]) -> u64 {
    let numbers = std::iter::once(root_recovery_number).chain(lost.iter().map(|drive| drive.0));
    numbers.fold(0, |hash: u64, number| (hash ^ number).wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(29))
}

/// Have all `partitions` owe a search, by `command`. Those in `asked` have got this request before, and the others are added.
#[runtime::boxed]
pub(crate) async fn request_searches(
    partitions: &Partitions,
    command: LossCommand,
    asked: &mut BTreeSet<GroupId>,
    deadline: Instant,
) -> Result<(), metadata::Error> {
    let request = |visit: Visit| {
        let command = command.clone();
        let was_asked = asked.contains(&visit.partition);
        async move {
            match was_asked {
                // Only a reply names the partition that follows.
                true => visit.walks.losses(visit.partition, Vec::new(), 0, deadline).await.map(drop),
                false => visit.walks.change_losses(visit.partition, command, deadline).await.map(drop),
            }
        }
    };
    let outcomes = partitions.cover(request).await;
    asked.extend(outcomes.iter().filter(|outcome| outcome.result.is_ok()).map(|outcome| outcome.partition));
    outcomes.into_iter().try_for_each(|outcome| outcome.result)
}

/// The names of buckets, as far as they had to be listed.
#[derive(Default)]
pub(crate) struct BucketNames(BTreeMap<BucketId, String>);

impl BucketNames {
    /// Its number if it has no name any more.
    pub(crate) async fn fetch(&mut self, control: &control::Client, id: BucketId, deadline: Instant) -> String {
        let mut after = String::new();
        while !self.0.contains_key(&id)
            && let Ok(page) = control.list_buckets(&after, BUCKETS, deadline).await
            && let Some(last) = page.last()
        {
            after.clone_from(&last.name);
            self.0.extend(page.iter().map(|bucket| (bucket.id, bucket.name.clone())));
        }
        self.0.get(&id).cloned().unwrap_or_else(|| format!("bucket {id}"))
    }

    /// `None` if the partition has recorded no loss.
    pub(crate) async fn describe(
        &mut self,
        control: &control::Client,
        partition: GroupId,
        page: &LossPage,
        deadline: Instant,
    ) -> Option<PartitionLosses> {
        let mut some = Vec::new();
        for RecordedLoss { bucket, key, drives, .. } in &page.entries {
            some.push(LostObject { bucket: self.fetch(control, *bucket, deadline).await, key: key.clone(), drives: drives.clone() });
        }
        (page.objects > 0).then_some(PartitionLosses { partition, objects: page.objects, some })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_stay_as_partitions_have_stored_them() {
        assert_eq!(
            [cause(0, &[]), cause(0, &[DriveId(7)]), cause(5, &[DriveId(7), DriveId(9)])],
            [0, 0x4F61_2C92_6A70_8A82, 0x4F8A_F0F1_F481_5F38]
        );
    }
}
