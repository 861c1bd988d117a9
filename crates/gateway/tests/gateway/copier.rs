//! Single moves of blobs: what is copied, and which copies are deleted again.

use crate::cluster::{BLOB_BYTES, Cluster, noise};
use consensus::{Rows, RowsMut, StateMachine};
use gateway::{MoveOutcome, Operations};
use metadata::commands::{self, Command};
use metadata::{Partition, Rebind, StoredEntry};
use protocol::{ClassName, GroupId};
use runtime::process::block_on;
use runtime::time::{Instant, now, sleep};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const BYTES: usize = BLOB_BYTES + 1000;
/// Long enough for a gateway to delete its orphans.
const CLEANUP: Duration = Duration::from_secs(4);

fn soon() -> Instant {
    now() + Duration::from_secs(20)
}

/// Stores an object of two blobs.
async fn stored(cluster: &Cluster) -> (GroupId, StoredEntry) {
    cluster.create_bucket("bucket").await.unwrap();
    cluster.put("bucket", "key", &noise(BYTES, 1)).await.unwrap();
    for partition in (1..=3).map(GroupId) {
        if let Some(entry) = cluster.metadata.walks().stored(partition, Default::default(), 1, soon()).await.unwrap().entries.pop() {
            return (partition, entry);
        }
    }
    panic!("no partition has the object");
}

async fn relocate(cluster: &Cluster, gateway: &Operations, (partition, entry): &(GroupId, StoredEntry), class: ClassName) -> MoveOutcome {
    let relocation = cluster.control.relocation(soon()).await.unwrap();
    gateway.copier(cluster.server.pace().clone()).relocate(*partition, entry, class, &relocation, &[]).await
}

/// Keeps a Rebind for GLACIER back, and gives no answer.
#[derive(Default)]
struct DelayingPartition(Mutex<Option<Rebind>>);

impl StateMachine for DelayingPartition {
    fn after_recovery(&self, rows: &mut consensus::RowsMut<'_>) {
        metadata::Partition.after_recovery(rows);
    }

    fn version(&self) -> u32 {
        Partition.version()
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        match commands::decode(command) {
            Some((_, Command::Rebind(rebind))) if rebind.class == ClassName::Glacier => *self.0.lock().unwrap() = Some(rebind),
            _ => return Partition.apply(rows, command),
        }
        Vec::new()
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        Partition.query(rows, query)
    }
}

#[test]
fn the_copies_of_a_rebind_without_an_answer_stay() {
    block_on(async {
        let machine = Arc::new(DelayingPartition::default());
        let cluster = Cluster::start_with(machine.clone()).await;
        let object = stored(&cluster).await;
        assert!(relocate(&cluster, &cluster.operations, &object, ClassName::Glacier).await.problem.unwrap().contains("unknown"));
        sleep(CLEANUP).await;
        let late = Rebind { class: ClassName::Standard, ..machine.0.lock().unwrap().clone().unwrap() };
        cluster.metadata.rebind(object.0, late, soon()).await.unwrap();
        assert!(cluster.get("bucket", "key").await.unwrap() == noise(BYTES, 1));
    });
}

#[test]
fn a_mover_that_returns_from_a_snapshot_deletes_nothing_that_it_committed_before() {
    block_on(async {
        let cluster = Cluster::start().await;
        let (object, (settings, mut clients)) = (stored(&cluster).await, cluster.parts.clone());
        clients.writer = cluster.control.open_writer(soon()).await.unwrap();
        // All use the same blob ids, and some the same volume as the first.
        let lives: Vec<_> = (0..9).map(|_| Operations::new(settings.clone(), clients.clone())).collect();
        assert_eq!(relocate(&cluster, &lives[0], &object, ClassName::Standard).await.moved_bytes, BYTES as u64);
        for life in &lives[1..] {
            assert_eq!(relocate(&cluster, life, &object, ClassName::Standard).await.moved_bytes, 0);
        }
        sleep(CLEANUP).await;
        assert!(cluster.get("bucket", "key").await.unwrap() == noise(BYTES, 1));
    });
}

#[test]
fn an_unreadable_blob_is_reported_and_the_others_move_but_only_to_a_target() {
    block_on(async {
        let cluster = Cluster::start().await;
        let object = stored(&cluster).await;
        let (copier, no_targets) = (cluster.operations.copier(cluster.server.pace().clone()), Default::default());
        assert!(copier.relocate(object.0, &object.1, ClassName::Standard, &no_targets, &[]).await.problem.unwrap().contains("falls short"));
        let lost = object.1.blobs[0];
        let volume = cluster.control.volume(lost.volume, soon()).await.unwrap();
        #[allow(clippy::disallowed_methods, reason = "a test deletes without asking")]
        let token = protocol::DeletionToken::unchecked();
        cluster.parts.1.storage.delete_everywhere(token, &volume, &[lost.blob], Duration::from_secs(20)).await.unwrap();
        let outcome = relocate(&cluster, &cluster.operations, &object, ClassName::Standard).await;
        assert!(outcome.moved_bytes == 1000 && outcome.problem.unwrap().contains("lost-objects list"));
        cluster.put("bucket", "key", b"new").await.unwrap();
        assert_eq!(relocate(&cluster, &cluster.operations, &object, ClassName::Standard).await, MoveOutcome::default());
    });
}
