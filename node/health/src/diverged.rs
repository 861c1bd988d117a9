//! Gives each diverged replica of this node a row in the root group, and deletes those that an operator has confirmed.
//!
//! Always holds: a replica is deleted only if a linearizable read shows its row as confirmed, and its group has replaced it. The row goes
//! last, so that a later replica of the same name needs a confirmation of its own.

use control::{Directory, DivergedReplica, Edit, Group};
use node_local::map_follower::MapFollower;
use runtime::jobs::{Job, JobPace, RoundFailure};
use runtime::time::{now, timeout};
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for a drive or the root group.
const WAIT: Duration = Duration::from_secs(10);
/// Rows in one edit.
const EDITED_MAX: usize = 64;

/// Never returns.
pub async fn watch(job: Job, follower: Arc<MapFollower>) {
    job.repeat(JobPace::every(POLL_INTERVAL), async move |(): &mut ()| look(&follower).await).await;
}

async fn look(follower: &MapFollower) -> Result<(), RoundFailure> {
    let (Some(host), control) = (follower.host.upgrade(), &follower.control) else { return Ok(()) };
    let here: Vec<DivergedReplica> =
        host.diverged_replicas().into_iter().map(|(group, place)| DivergedReplica::new(group, place)).collect();
    // A node without any asks nothing.
    let known = if here.is_empty() { control.last_directory() } else { Some(control.directory(now() + WAIT).await?) };
    let Some(known) = known else { return Ok(()) };
    if !unrecorded(&here, &known).is_empty() {
        let record = |directory: &Directory, edit: &mut Edit| {
            unrecorded(&here, directory).iter().for_each(|row| edit.put(&row.name(), row));
            Ok(())
        };
        control.edit(now() + WAIT, record).await?;
    }
    if confirmed(&host, &known).is_empty() {
        return Ok(());
    }
    let (directory, groups) = (control.directory_now(now() + WAIT).await?, control.groups(now() + WAIT).await?);
    for row in confirmed(&host, &directory) {
        if here.contains(&DivergedReplica::new(row.group, row.place)) {
            if groups.iter().any(|group| may_count_on(group, &row)) {
                continue;
            }
            timeout(WAIT, host.remove_diverged(row.group, row.place)).await.map_err(|_| format!("drive {} hangs", row.place.drive))??;
        }
        let forget = |_: &Directory, edit: &mut Edit| {
            edit.remove::<DivergedReplica>(&row.name());
            Ok(())
        };
        control.edit(now() + WAIT, forget).await?;
    }
    Ok(())
}

fn unrecorded(here: &[DivergedReplica], directory: &Directory) -> Vec<DivergedReplica> {
    here.iter().filter(|one| directory.get::<DivergedReplica>(&one.name()).is_none()).take(EDITED_MAX).copied().collect()
}

/// The confirmed rows of the drives that this node can look at. The keeper of copies removes those of a metadata copy.
fn confirmed(host: &consensus::Host, directory: &Directory) -> Vec<DivergedReplica> {
    DivergedReplica::all(directory).into_iter().filter(|row| row.is_confirmed && !row.is_copy() && host.has_log(row.place.drive)).collect()
}

/// A member that is deleted would no longer ask to be replaced.
fn may_count_on(group: &Group, row: &DivergedReplica) -> bool {
    let is_entering = group.replacing.is_some_and(|replacing| replacing.enters == row.place);
    group.group == row.group && (group.doubtful || is_entering || group.voters.contains(&row.place))
}
