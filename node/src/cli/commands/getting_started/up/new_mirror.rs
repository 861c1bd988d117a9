//! Keeps clients out of a new store on two drives until both hold all metadata.
//!
//! Such a store is founded with one voter in each group, and placement adds the second some seconds later. A write that was
//! acknowledged in between would be lost with one drive.
//!
//! Always holds: only what the store has stored decides, so a first start that was cut short waits again. A store that has a bucket, or
//! has failed over, lost a drive or changed its drives, does not wait.

use crate::cli::Failure;
use crate::cli::commands::getting_started::server::EarlyStop;
use node::Node;
use runtime::time::{now, since, sleep};
use std::time::Duration;

/// The longest wait, and the pause between two looks.
const WAIT_MAX: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(100);
/// The longest wait for the root group in one look.
const ROOT_WAIT: Duration = Duration::from_secs(5);

/// For a ready `node` that was founded on two drives. Call it before anything creates a bucket. After an error the store must not serve.
/// Keep the result until something else listens for signals.
pub(super) async fn await_second_voters(node: &Node) -> Result<Option<EarlyStop>, Failure> {
    let (begun, mut early_stop) = (now(), None);
    loop {
        let why = match groups_to_await(node).await {
            Ok(0) => return Ok(early_stop),
            Ok(groups) => format!("{groups} of its metadata groups are still on one drive"),
            Err(error) => format!("its root group does not answer: {error}"),
        };
        if since(begun) >= WAIT_MAX {
            let refused = node.refused().iter().chain(node.without_replicas());
            let drives = String::from_iter(refused.map(|drive| format!("\n  {}: {}", drive.label, drive.reason)));
            return Err(format!(
                "the store has stopped without serving clients, because after {} s {why}. Check that both drives work and have free \
                 space, see the warnings above, and start it again{drives}",
                WAIT_MAX.as_secs()
            )
            .into());
        }
        if early_stop.is_none() {
            early_stop = Some(EarlyStop::begin());
            errln!("keepstone: waiting until both drives hold the metadata, which takes a few seconds");
        }
        sleep(PAUSE).await;
    }
}

/// How many groups of a new mirror lack their second voter; 0 for any other store.
async fn groups_to_await(node: &Node) -> Result<usize, control::Error> {
    let has_changed = node
        .map_note()
        .is_some_and(|note| note.map.drives.len() != 2 || note.map.drives.values().any(|drive| drive.lost || !drive.takes_replicas()));
    let deadline = now() + ROOT_WAIT;
    // A bucket shows that the store has served. It may be one of an old release, which gets its second voters only now.
    if has_changed || !node.control().list_buckets("", 1, deadline).await?.is_empty() {
        return Ok(0);
    }
    let groups = node.control().groups(deadline).await?;
    // A failover is a recovery of the groups, and leaves them one voter on purpose.
    if groups.iter().any(|group| group.era > 0 || group.doubtful) {
        return Ok(0);
    }
    // A row names a new voter only after its group has committed the change.
    Ok(groups.iter().filter(|group| group.voters.len() < 2).count())
}
