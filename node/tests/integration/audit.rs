//! What the audit asks of the root group and of 16 partitions. The node runs in this process, and its queries are noted.

mod slow {
    use crate::slow_slots::settings;
    use consensus::{Rows, RowsMut, StateMachine};
    use control::commands::{Answer, Query};
    use jepsen_like::s3::{Client, Content, Credentials};
    use node::Node;
    use node_local::drives;
    use protocol::{BlobId, GroupId, ROOT, VolumeId, wire};
    use runtime::process::block_on;
    use runtime::time::{now, sleep};
    use std::collections::{BTreeMap, BTreeSet};
    use std::path::Path;
    use std::sync::{Arc, LazyLock, Mutex, MutexGuard};
    use std::time::Duration;

    const PARTITIONS: u64 = 16;
    const OBJECTS: u64 = 12;
    const BYTES: u64 = 20_000;
    const WAIT: Duration = Duration::from_secs(120);

    #[derive(Default)]
    struct QueryLog {
        /// The root group answers as if its index were incomplete.
        is_unindexed: bool,
        /// Blobs that only this partition admits to, if any does.
        claimed: BTreeMap<BlobId, Option<GroupId>>,
        /// The partitions that were asked about each blob.
        asked: BTreeMap<BlobId, BTreeSet<GroupId>>,
        partitions: BTreeSet<GroupId>,
        index_pages: usize,
    }

    fn log() -> MutexGuard<'static, QueryLog> {
        static LOG: LazyLock<Mutex<QueryLog>> = LazyLock::new(Mutex::default);
        LOG.lock().unwrap()
    }

    struct WatchedMachine(GroupId, Arc<dyn StateMachine>);

    impl StateMachine for WatchedMachine {
        fn version(&self) -> u32 {
            self.1.version()
        }

        fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
            self.1.apply(rows, command)
        }

        fn after_recovery(&self, rows: &mut RowsMut<'_>) {
            self.1.after_recovery(rows);
        }

        fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
            let (answer, mut log) = (self.1.query(rows, query), log());
            if self.0 == ROOT {
                if let Ok(Query::VolumesOn { .. }) = wire::decode(query) {
                    log.index_pages += 1;
                    if log.is_unindexed {
                        let result = Err(control::Error::Unavailable("not indexed".into()));
                        return wire::encode(&Answer { result, ..wire::decode(&answer).unwrap() });
                    }
                }
            } else if let Ok(metadata::commands::Query::Named { asked }) = wire::decode(query) {
                log.partitions.insert(self.0);
                asked.iter().for_each(|blob| _ = log.asked.entry(*blob).or_default().insert(self.0));
                let mut reply: metadata::commands::Reply<Vec<BlobId>> = wire::decode(&answer).unwrap();
                let named = reply.result.unwrap();
                let is_named = |blob: &BlobId| log.claimed.get(blob).map_or(named.contains(blob), |by| *by == Some(self.0));
                reply.result = Ok(asked.into_iter().filter(is_named).collect());
                return wire::encode(&reply);
            }
            answer
        }
    }

    async fn start(data: &Path) -> (Node, Client) {
        let mut settings = settings();
        settings.configured.partitions = (1..=PARTITIONS).map(GroupId).collect();
        (settings.scrub_within, settings.audit_after) = (Duration::from_secs(2), Duration::from_secs(1));
        settings.machine = |group| Arc::new(WatchedMachine(group, node_local::raft_groups::machine(group)));
        let open = |ordinal: u8| {
            std::fs::create_dir(data.join(ordinal.to_string())).unwrap();
            Ok(runtime::disk::open_folder(&data.join(ordinal.to_string())).unwrap())
        };
        let folders: Vec<drives::DriveFolder> = (0..6).map(open).collect();
        drives::bootstrap(settings.configured.map.cluster, settings.node, &folders).unwrap();
        let keys = Credentials::new(&settings.gateway.access_key, std::str::from_utf8(&settings.gateway.secret_key.0).unwrap());
        let node = Node::start(settings, folders).await.unwrap();
        let client = Client::new(node.ready().await.unwrap(), keys, "us-east-1");
        (node, client)
    }

    async fn until(what: &str, holds: impl AsyncFn() -> bool) {
        let deadline = now() + WAIT;
        while !holds().await {
            assert!(now() < deadline, "not reached: {what}");
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// The blobs on the drives, with their volumes.
    async fn stored(node: &Node) -> BTreeMap<BlobId, VolumeId> {
        let mut all = BTreeMap::new();
        for (at, slot) in node.storage().open_drives().into_iter().flat_map(|(_, drive)| drive.read_slots()) {
            all.extend(slot.unwrap().ids(None).await.unwrap().into_iter().map(|blob| (blob, at.volume)));
        }
        all
    }

    #[test]
    fn the_audit_asks_the_index_and_the_home_and_deletes_only_what_no_partition_references() {
        let folder = tempfile::tempdir().unwrap();
        block_on(async {
            let (node, client) = start(folder.path()).await;
            for number in 0..OBJECTS {
                let bucket = format!("bucket-{number}");
                client.create_bucket(&bucket).await.unwrap();
                crate::small_clusters::put_with_retries(&client, &bucket, "key", Content::new(number, BYTES)).await.unwrap();
            }
            for volume in BTreeSet::from_iter(stored(&node).await.into_values()) {
                node.seal_volume(volume, now() + WAIT).await.unwrap();
            }
            until("hedged writes are gone", async || stored(&node).await.len() as u64 == OBJECTS).await;
            let blobs = Vec::from_iter(stored(&node).await.into_keys());
            let all_asked = async || blobs.iter().all(|blob| log().asked.contains_key(blob)) && log().partitions.len() as u64 == PARTITIONS;
            until("the index is read", async || log().index_pages > 0).await;
            log().asked.clear();
            until("all are audited", all_asked).await;
            assert!(blobs.iter().all(|blob| log().asked[blob].len() == 1), "a blob was sought beyond its home");

            let (orphan, astray) = (blobs[0], blobs[1]);
            let elsewhere = (1..=PARTITIONS).rev().map(GroupId).find(|group| !log().asked[&astray].contains(group));
            *log() = QueryLog { is_unindexed: true, claimed: [(astray, elsewhere)].into(), ..QueryLog::default() };
            until("two rounds have begun without the index", async || log().index_pages > 24).await;
            log().claimed.insert(orphan, None);
            until("the orphan is deleted", async || !stored(&node).await.contains_key(&orphan)).await;
            assert_eq!([orphan, astray].map(|blob| log().asked[&blob].len() as u64), [PARTITIONS; 2]);
            assert_eq!(Vec::from_iter(stored(&node).await.into_keys()), blobs[1..]);
            node.shut_down().await;
        });
    }
}
