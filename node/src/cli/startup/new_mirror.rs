//! Keeps clients out of a new store on two drives until both hold all metadata.
//!
//! Such a store is founded with one voter in each group, and placement adds the second some seconds later. A write that was
//! acknowledged in between would be lost with one drive.
//!
//! Always holds: only what the store has stored decides, so a first start that was cut short waits again. A store that has a bucket, or
//! has failed over, lost a drive or changed its drives, does not wait.

use crate::cli::Failure;
use control::live_map::LiveMap;
use node::Node;
use runtime::time::{now, since, sleep};
use std::time::Duration;

/// The longest wait, and the pause between two looks.
const WAIT_MAX: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(100);
/// The longest wait for the root group in one look.
const ROOT_WAIT: Duration = Duration::from_secs(5);

/// For a ready `node` that was founded on two drives. Call it before anything creates a bucket. After an error the store must not serve.
/// Calls `before_waiting` if it has to wait.
pub(crate) async fn await_second_voters(node: &Node, before_waiting: impl FnOnce()) -> Result<(), Failure> {
    let (begun, mut before_waiting, mut is_known_new) = (now(), Some(before_waiting), false);
    loop {
        let why = match groups_to_await(node, is_known_new).await {
            Ok(0) => return Ok(()),
            Ok(groups) => {
                is_known_new = true;
                format!("{groups} of its metadata groups are still on one drive")
            }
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
        if let Some(before_waiting) = before_waiting.take() {
            before_waiting();
            errln!("keepstone: waiting until both drives hold the metadata, which takes a few seconds");
        }
        sleep(PAUSE).await;
    }
}

/// How many groups of a new mirror lack their second voter; 0 for any other store.
async fn groups_to_await(node: &Node, is_known_new: bool) -> Result<usize, control::Error> {
    if node.map_note().is_some_and(|note| !is_whole_mirror(&note.map)) {
        return Ok(0);
    }
    let deadline = now() + ROOT_WAIT;
    // A bucket shows that the store has served. It may be one of an old release, which gets its second voters only now. A bucket that
    // an operator's command creates during the wait shows nothing.
    if !is_known_new && !node.control().list_buckets("", 1, deadline).await?.is_empty() {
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

/// Whether the map has two working drives, and two voters or their prospect. Two machines with a drive each may keep one voter.
fn is_whole_mirror(map: &LiveMap) -> bool {
    let voters = map.due_rise().map_or(map.head.voters, |rise| rise.voters);
    voters == 2 && map.drives.len() == 2 && map.drives.values().all(|drive| !drive.lost && drive.takes_replicas())
}
