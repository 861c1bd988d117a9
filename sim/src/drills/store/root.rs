//! The trial of a root group without a quorum, beside partitions that have theirs.

use super::{BUCKET, PATIENCE, Store, served};
use crate::drills::{Verdict, demand, same};
use crate::run::create_buckets;
use jepsen_like::s3::Content;
use protocol::GroupId;
use runtime::side::SimDrive;
use runtime::time;
use std::time::Duration;

const ROOT: GroupId = GroupId(0);
const READS: u32 = 12;
const READ_EVERY: Duration = Duration::from_secs(3);
/// A read waits briefly for the root group, once for each stale entry that it needs.
const SERVED_WITHIN: Duration = Duration::from_secs(4);

impl Store {
    /// What a gateway has cached keeps serving reads, without long waits. No bucket is created until the root group is back.
    pub(super) async fn root_is_away(&mut self) -> Verdict {
        self.await_level().await?;
        let (client, content) = (self.client(), Content::repeating(1, 100_000));
        served("a write", || client.put(BUCKET, "key", content)).await?;
        served("a read", || client.get(BUCKET, "key")).await?;
        let drives = self.drives_of_the_root_alone();
        same("the drives with a root voter and no other", drives.len(), 3)?;
        drives[1..].iter().for_each(|drive| drive.set_gone(Some("pulled")));
        for number in 1..=READS {
            time::sleep(READ_EVERY).await;
            let begun = time::now();
            let (_, bytes) = client.get(BUCKET, "key").await.map_err(|error| format!("read {number} without a root group: {error}"))?;
            let took = time::since(begun);
            demand(bytes == content.bytes() && took < SERVED_WITHIN, || format!("read {number} has wrong bytes, or took {took:?}"))?;
        }
        same("a new bucket without a root group", client.create_bucket("new").await.err().and_then(|error| error.status()), Some(503))?;
        drives.iter().for_each(|drive| drive.set_gone(None));
        for machine in &self.cluster.machines {
            machine.kill();
            machine.restart();
        }
        create_buckets(self.client(), vec!["new".to_owned()], time::now() + PATIENCE).await
    }

    fn drives_of_the_root_alone(&self) -> Vec<SimDrive> {
        let has_only_the_root = |drive: &&SimDrive| {
            let manifests: Vec<String> =
                drive.files().into_iter().map(|file| file.name).filter(|name| name.ends_with(".manifest")).collect();
            matches!(&manifests[..], [name] if name.starts_with(&format!("raft/g{ROOT}-")))
        };
        self.cluster.machines.iter().flat_map(|machine| machine.drives()).filter(has_only_the_root).cloned().collect()
    }
}
