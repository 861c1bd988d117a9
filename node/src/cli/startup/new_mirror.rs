//! Keeps clients out of a new store on two drives until both hold all metadata.
//!
//! Such a store is founded with one voter in each group, and placement adds the second some seconds later. A write that was
//! acknowledged in between would be lost with one drive.
//!
//! Always holds: only what the store has stored decides, so a first start that was cut short waits again. A store that starts with a
//! bucket, or has failed over, lost a drive or drained one, does not wait.

use crate::cli::Failure;
use control::live_map::{LiveMap, Membership};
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
    // Only a store that is known to be new gives up. Any other waits for its root group without a limit, as at every start.
    let (mut known_new_since, mut before_waiting) = (None, Some(before_waiting));
    loop {
        let why = match groups_to_await(node, known_new_since.is_some()).await {
            Ok(0) => return Ok(()),
            Ok(groups) => {
                known_new_since.get_or_insert_with(now);
                format!("{groups} of its metadata groups are still on one drive")
            }
            Err(error) => format!("its root group does not answer: {error}"),
        };
        if known_new_since.is_some_and(|begun| since(begun) >= WAIT_MAX) {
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
    if node.map_note().is_some_and(|note| !is_whole(&note.map)) {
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

/// Whether all drives in use work, and the groups have or will get a second voter. A drive that has only joined changes nothing.
fn is_whole(map: &LiveMap) -> bool {
    let voters = map.due_rise().map_or(map.head.voters, |rise| rise.voters);
    voters >= 2 && map.drives.values().all(|drive| drive.state == Membership::Waiting || (!drive.lost && drive.takes_replicas()))
}
