//! Writes the [`ResyncMarks`] of a link, by which its workers know the tasks of a resync.

use super::inspection::{Error, GROUP_WAIT};
use super::link::ReplicationLink;
use control::{Directory, Edit};
use gateway::replication::{RecoveredLink, ResyncMarks};
use metadata::{Partitions, Visit, Walks};
use runtime::time::now;

/// It has a name because `boxed` would fix the lifetimes of its references.
type MarkChange = fn(&mut ResyncMarks, &RecoveredLink);

/// Calls `change` with the present state of the link in each recovered partition, and stores the marks.
#[runtime::boxed]
pub(crate) async fn edit_marks(control: &control::Client, walks: &Walks, link: &ReplicationLink, change: MarkChange) -> Result<(), Error> {
    let ask = |visit: Visit| async move {
        let partition = visit.partition;
        let links = visit.walks.links(partition, Some(link.bucket.id), now() + GROUP_WAIT).await?;
        let status = links.into_iter().find(|status| status.remote == link.remote);
        // A partition's recoveries are known once it has answered.
        let recovery_number = visit.walks.last_recovery(partition, now() + GROUP_WAIT).await?;
        Ok(recovery_number.zip(status).map(|(recovery_number, status)| RecoveredLink { partition, recovery_number, status }))
    };
    let recovered = Partitions::of_bucket(walks, &link.partitions()).try_cover(ask).await?;
    let name = link.row_name();
    let put = |directory: &Directory, edit: &mut Edit| {
        let mut marks = directory.get::<ResyncMarks>(&name).as_deref().cloned().unwrap_or_default();
        recovered.iter().flatten().for_each(|part| change(&mut marks, part));
        edit.put_unless_default(directory, &name, &marks);
        Ok(())
    };
    Ok(control.edit(now() + GROUP_WAIT, put).await?)
}
