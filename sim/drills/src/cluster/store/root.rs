//! The trial of a root group without a quorum, beside partitions that have theirs.

use crate::cluster::{BUCKET, PATIENCE, Store, served};
use crate::{Verdict, demand, same};
use jepsen_like::s3::Content;
use runtime::time;
use sim::first_buckets::create_buckets;
use std::time::Duration;

/// In the names of the state files of the root group's first voters.
const ROOT_STATES: [&str; 5] = ["g0-r1-", "g0-r2-", "g0-r3-", "g0-r4-", "g0-r5-"];
/// The partitions have leaders again by then.
const STARTED: Duration = Duration::from_secs(10);
const READS: u32 = 12;
const READ_EVERY: Duration = Duration::from_secs(3);
/// A read waits briefly for the root group, once for each stale entry that it needs.
const SERVED_WITHIN: Duration = Duration::from_secs(4);

impl Store {
    /// What a gateway has cached keeps serving reads, without long waits. No bucket is created until the root group is back.
    pub(super) async fn root_is_away(&mut self) -> Verdict {
        self.await_level().await?;
        let (client, content) = (self.cluster.client(0), Content::repeating(1, 100_000));
        served("a write", || client.put(BUCKET, "key", content)).await?;
        served("a read", || client.get(BUCKET, "key")).await?;
        self.restart_the_others(&ROOT_STATES);
        time::sleep(STARTED).await;
        for number in 1..=READS {
            time::sleep(READ_EVERY).await;
            let begun = time::now();
            let (_, bytes) = client.get(BUCKET, "key").await.map_err(|error| format!("read {number} without a root group: {error}"))?;
            let took = time::since(begun);
            demand(bytes == content.bytes() && took < SERVED_WITHIN, || format!("read {number} has wrong bytes, or took {took:?}"))?;
        }
        let begun = time::now();
        for _ in 0..READS {
            client.get(BUCKET, "key").await.map_err(|error| format!("a read in a row without a root group: {error}"))?;
        }
        demand(time::since(begun) < SERVED_WITHIN, || format!("{READS} reads in a row took {:?}", time::since(begun)))?;
        same("a new bucket without a root group", client.create_bucket("new").await.err().and_then(|error| error.status()), Some(503))?;
        self.restart_the_others(&[]);
        create_buckets(self.client(), vec!["new".to_owned()], time::now() + PATIENCE).await
    }

    /// All nodes but the first start again, on drives that refuse the files with `parts` in their names.
    fn restart_the_others(&self, parts: &[&'static str]) {
        for machine in &self.cluster.machines[1..] {
            machine.kill();
            machine.drives().iter().for_each(|drive| drive.set_refuses_writes(parts));
            machine.restart();
        }
    }
}
