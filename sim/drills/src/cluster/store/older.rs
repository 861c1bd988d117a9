//! The trial of a node that lacks the RPC methods for repair and levels, as the first release does.

use crate::cluster::{BUCKET, PATIENCE, Store, answered, served};
use crate::methods::LEVEL;
use crate::{Verdict, demand, same};
use jepsen_like::s3::{Content, Request};
use rand::seq::IndexedRandom;
use runtime::rpc::Method;
use runtime::time;
use std::time::Duration;
use storage::messages::{DELETE, DIGEST, HEADERS, HELD, IDS, POSITIONS, READ_TO_REPAIR};

pub(super) const LATER_METHODS: [Method; 8] = [POSITIONS, HEADERS, DELETE, DIGEST, IDS, READ_TO_REPAIR, HELD, LEVEL];
/// The index of the older node.
pub(super) const OLDER: usize = 2;
/// Several rounds of the scrub, the audit and the garbage collection.
const ROUNDS: Duration = Duration::from_secs(45);
/// An election, and several tries to raise the level.
const AWAY: Duration = Duration::from_secs(12);

impl Store {
    /// Objects are served and rebuilt with the older node's shards, and none is called lost. What needs the next level is refused for good,
    /// not postponed. After the upgrade it works, and deleted shards go everywhere.
    pub(super) async fn node_is_older(&mut self) -> Verdict {
        let mut objects = Vec::new();
        for nth in 0..3 {
            objects.push(self.store(&format!("object-{nth}"), 1).await?);
        }
        let deleted = self.store("deleted", 1).await?;
        let client = self.cluster.client(0);
        served("a deletion", || client.delete(BUCKET, &deleted.key)).await?;
        let encrypted = || {
            Request::object("PUT", BUCKET, "encrypted").header("x-amz-server-side-encryption", "AES256").source(Content::repeating(1, 9))
        };
        let locked = Request::bucket("PUT", "locked").header("x-amz-bucket-object-lock-enabled", "true");
        let refusal = answered(|| client.call_whole(&locked)).await.err();
        same("a bucket with locks beside an older node", refusal.as_ref().and_then(|error| error.status()), Some(501))?;
        demand(format!("{refusal:?}").contains(&format!("node {}", OLDER + 1)), || format!("{refusal:?} does not name the older node"))?;
        same(
            "encryption beside an older node",
            answered(|| client.put_with(encrypted())).await.err().and_then(|error| error.status()),
            Some(501),
        )?;

        // Of the five slots that are left, the older node has two. So no rebuild can do without it.
        let drives = self.cluster.machines[..OLDER].iter().flat_map(|machine| machine.drives());
        let holders: Vec<_> = drives.filter(|drive| self.blobs_on(drive).contains(&objects[0].blobs[0])).collect();
        holders.choose(&mut self.random).ok_or("only the older node has shards")?.fail_for_good("pulled");
        self.await_whole(&objects.iter().collect::<Vec<_>>()).await?;
        time::sleep(ROUNDS).await;
        self.await_report(&[].into(), 0).await?;

        let older = &self.cluster.machines[OLDER];
        older.kill();
        time::sleep(AWAY).await;
        let (operator, deadline) = (self.cluster.operator(), time::now() + PATIENCE);
        let standing = operator.control().standing(deadline).await.map_err(|error| error.to_string())?;
        same("the level while the older node is away", standing.level, 1)?;
        older.set_unknown_methods(&[]);
        older.restart();
        operator
            .control()
            .require_level_of(control::level::LEVEL, deadline)
            .await
            .map_err(|error| format!("after the upgrade: {error}"))?;
        served("a bucket with locks after the upgrade", || client.call_whole(&locked)).await?;
        for object in &objects {
            self.reads_as(&object.key, object.content).await?;
        }
        self.await_gone(&deleted).await
    }
}
