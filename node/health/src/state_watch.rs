//! Watches a node's [state folder](node_local::state_folder), and decides when a closed one is opened again.
//!
//! Always holds: the node of a mirror refills the folder only while both drives run.

use crate::mirror;
use node_local::map_follower::MapFollower;
use node_local::notes::refill::reopen_state;
use runtime::time::sleep;
use std::sync::Arc;
use std::time::Duration;

/// Between two attempts to open the folder.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Never returns.
pub async fn watch(follower: Arc<MapFollower>) {
    loop {
        follower.state_folder.until_closed().await;
        while let Err(obstacle) = reopen(&follower).await {
            follower.state_folder.note_obstacle(obstacle);
            sleep(RETRY_PAUSE).await;
        }
    }
}

async fn reopen(follower: &MapFollower) -> Result<(), String> {
    if mirror::may_be_left_behind(follower).await {
        return Err("The node opens it again once all drives with metadata run. If one does not come back, replace it".to_owned());
    }
    reopen_state(follower).await
}
