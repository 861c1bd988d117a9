//! How a running node stops serving, and the changes of the map after which it must.

use super::Roles;
use crate::start::founding;
use node_local::discovery;
use node_local::drives::{HANGS, times};
use node_local::map_follower::MapFollower;
use node_local::notes::map_note::MapNote;
use protocol::DriveId;
use runtime::disk::Disk;
use runtime::rpc::flow::STALL_MAX;
use runtime::time::{sleep, timeout};
use std::sync::Arc;
use std::time::Duration;

/// How long [`Roles::shut_down`] waits for running requests.
pub(super) const REQUESTS_WAIT: Duration = Duration::from_secs(5);
/// How long it waits until the blobs of the uploads that it has cut are deleted. A later start deletes what is left.
const FAILED_WRITES_WAIT: Duration = Duration::from_secs(2);
/// How long it tries to write the last uses of access keys. The last nodes of a cluster find no quorum.
pub(super) const KEY_USES_WAIT: Duration = Duration::from_secs(1);
/// How long a removed node tries to note its removal. Its folders may have been wiped already.
const REMOVAL_NOTE_WAIT: Duration = Duration::from_secs(10);

/// The drives of a node that stops. Nothing else may watch them any more.
pub(super) struct StoppingDrives {
    drives: Vec<(DriveId, Arc<dyn Disk>)>,
    state: Option<Arc<dyn Disk>>,
}

impl StoppingDrives {
    pub(super) fn of(follower: &MapFollower) -> StoppingDrives {
        StoppingDrives { drives: follower.drive_table.open(), state: follower.state_folder.disk() }
    }

    /// Waits for `work`. Meanwhile it gives up each drive that stands still, which for that drive is a crash.
    pub(super) async fn abandon_stalled_during(&self, host: &consensus::Host, work: impl Future) {
        let abandoning = futures::future::join_all(self.drives.iter().cloned().map(|(id, disk)| async move {
            let Some(timer) = disk.timer() else { return };
            timer.count_until_stalled(STALL_MAX).await;
            tracing::warn!(drive = disk.label(), "stopping without a drive that hangs; it stays locked until its calls return");
            // First, because a replica's state writes to its file when it is dropped.
            disk.close(HANGS);
            host.release_drive(id);
        }));
        runtime::select! {
            _ = work => {}
            _ = futures::future::join(abandoning, std::future::pending::<()>()) => {}
        }
    }
}

impl Drop for StoppingDrives {
    /// A thread that hangs in the kernel outlives its process, and keeps all its descriptors open. So the locks of the other folders
    /// must be released here, also if the stop is cut short.
    fn drop(&mut self) {
        // The first second may have been counted at once.
        if self.drives.iter().any(|(_, disk)| times(disk).pending_s > 1) {
            self.drives.iter().map(|(_, disk)| disk).chain(&self.state).for_each(|disk| disk.close("its process has ended"));
        }
    }
}

impl Roles {
    /// Turns unready, and serves on for `delay`, so that load balancers notice. Then closes the S3 port, and gives running requests `wait`
    /// to end. Those that are left are cut when the node ends. A call after the port was closed returns at once.
    pub async fn finish_requests(&self, delay: Duration, wait: Duration) {
        let stop = self.ready.borrow().iter().flatten().map(|served| served.stop.clone()).find(|stop| !stop.is_closing());
        let Some(stop) = stop else { return };
        stop.turn_unready();
        sleep(delay).await;
        if timeout(wait, stop.close()).await.is_err() {
            tracing::warn!("cutting the requests that have not ended within {} s", wait.as_secs());
        }
    }

    /// Cuts the requests that are left, and deletes the blobs of their uploads while the metadata and the slots still answer. The gateway
    /// knows that no record names those blobs, whereas a later start must first search for them and then wait.
    pub(super) async fn cut_requests(&self) {
        let Some(served) = self.ready.borrow().iter().flatten().next().cloned() else { return };
        let deleting = async {
            served.stop.cut().await;
            served.failed_writes.deleted().await;
        };
        if timeout(FAILED_WRITES_WAIT, deleting).await.is_err() {
            tracing::info!("the data of unfinished uploads stays on the drives for now, and is deleted after a later start");
        }
    }

    /// Waits until this node has been removed from the cluster, and has noted that if it can. Returns what to tell the operator.
    pub async fn removed(&self) -> String {
        let node = self.rpc.node();
        let mut notes = self.follower.note.subscribe();
        while !notes.borrow_and_update().as_ref().is_some_and(|note| note.is_removed(node)) {
            notes.changed().await.expect("the follower is held here");
        }
        let noted = self.noted(|note| note.is_removed(node).then(|| founding::removed(node)));
        timeout(REMOVAL_NOTE_WAIT, noted).await.unwrap_or_else(|_| founding::removed(node))
    }

    /// Waits until this node has noted a new address of its own, at which it does not listen. Returns what to tell the operator.
    ///
    /// The caller must then end the node: its heartbeats would pass for health, although no peer reaches it. Its next start listens there.
    pub async fn moved(&self) -> String {
        let (node, follower, listens_at) = (self.rpc.node(), &self.follower, self.rpc.listens_at());
        let advice = |note: &MapNote| {
            let is_from_map = follower.rpc_listen.is_none() && !follower.addresses.overrides.contains_key(&node);
            let address = note.map.nodes.get(&node)?.address.as_ref().filter(|_| is_from_map)?;
            let differs = discovery::default_listen(address)? != listens_at;
            differs.then(|| format!("node {node} has the new address {address}, but listens on {listens_at}: start it again"))
        };
        self.noted(advice).await
    }

    /// Waits until the other nodes are found to reach another process as this node, as when one is a cloned VM. Returns what to tell the
    /// operator. This process uses its drives no more, and the caller must end it.
    pub async fn displaced(&self) -> String {
        self.identity.displaced().await
    }

    /// Waits for a note that is on the drives, and of which `tell` has something to say.
    async fn noted(&self, tell: impl Fn(&MapNote) -> Option<String>) -> String {
        let mut written = self.follower.written.subscribe();
        loop {
            let version = *written.borrow_and_update();
            if let Some(text) = self.map_note().filter(|note| note.map.head.version <= version).and_then(|note| tell(&note)) {
                return text;
            }
            written.changed().await.expect("the follower is held here");
        }
    }
}
