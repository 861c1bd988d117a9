//! The drill of splits by load. One partition has its voters on five of twelve drives. A burst, one hot key and ascending keys must leave
//! it whole. Spread keys must split it until its load lies on most drives, although a node freezes in the first split.
//! Then two partitions that share a drive get a hot key each, and a voter must make way.
//! Last, a write waits for the slow sum of an account with many buckets.

use super::{BUCKET, DATA, PARITY, PATIENCE, Store, on_own_machine};
use crate::{Verdict, demand};
use access::AccountId;
use control::directory::tenants::Quota;
use jepsen_like::s3::Content;
use node_operator::operator::QuotaTarget;
use protocol::{GroupId, ROOT, Scheme};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::{side, time};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, LOAD_LIMIT, Shape};
use sim::{KeyPattern, Writers};
use std::collections::BTreeSet;
use std::time::Duration;

const NODES: usize = 6;
const PUTS_A_SECOND: u32 = 16;
/// Twice the time for which a load must last.
const LASTING: Duration = Duration::from_secs(12);
/// Longer than a write waits for the sum of a few buckets.
const SLOW_SUM: Duration = Duration::from_secs(3);
/// Longer than the pause after a move.
const SPREAD_WITHIN: Duration = Duration::from_secs(240);

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    let scheme = Scheme::ReedSolomon { k: DATA, m: PARITY };
    let shape = Shape { zones: 3, nodes_per_zone: NODES / 3, drives_per_node: 2, scheme };
    let knobs = Knobs { partitions: 1, ..Knobs::usual(&shape) };
    side::shrink_limits([LOAD_LIMIT, "quota-buckets"].map(str::to_owned).into());
    on_own_machine("load-drill", Outsider::StoreDrill, async move {
        let mut store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        let verdict = store.split_by_load(seed).await;
        store.end(scheme, verdict).await
    })
    .await
}

impl Store {
    async fn split_by_load(&mut self, seed: u64) -> Verdict {
        create_buckets(self.cluster.client(0), vec![BUCKET.to_owned()], time::now() + PATIENCE).await?;
        self.await_level().await?;
        let writers = Writers::new(&self.cluster, BUCKET, seed).await?;
        for (pattern, lasts) in [(KeyPattern::Random, LASTING / 6), (KeyPattern::Hot, LASTING), (KeyPattern::Ascending, LASTING)] {
            writers.pace(pattern, PUTS_A_SECOND, time::sleep(lasts)).await?;
            time::sleep(LASTING / 3).await;
            let is_whole = !side::probes().contains_key("split-begun-for-load");
            demand(is_whole, || format!("{pattern:?} keys for {lasts:?} have split the partition"))?;
        }
        demand(writers.failed() == 0, || "a PUT has failed without a fault".to_owned())?;

        let frozen = &self.cluster.machines[self.random.random_range(0..NODES)];
        let [after, lasts] = [1500, 5000].map(|most| Duration::from_millis(self.random.random_range(0..most)));
        let spreading = async {
            side::arm_waypoint("split-begun", 1).reached().await;
            time::sleep(after).await;
            frozen.pause();
            time::sleep(lasts).await;
            frozen.resume();
            while !is_spread(&self.cluster) {
                time::sleep(Duration::from_secs(1)).await;
            }
        };
        let spread = writers.pace(KeyPattern::Even, PUTS_A_SECOND, time::timeout(SPREAD_WITHIN, spreading)).await?;
        demand(spread.is_ok(), || format!("the load is not spread after {SPREAD_WITHIN:?}"))?;
        writers.check_listing().await?;
        self.part_two_busy_partitions().await?;
        self.sum_many_buckets_slowly().await
    }

    /// The objects lie in the account's last bucket, so only a complete list exceeds the quota.
    async fn sum_many_buckets_slowly(&self) -> Verdict {
        let (client, deadline) = (self.cluster.client(0), time::now() + PATIENCE);
        let names = Vec::from_iter((0..20).map(|number| format!("a-{number}")));
        create_buckets(client.clone(), names.clone(), deadline).await?;
        let (target, quota) = (QuotaTarget::Account(AccountId::FIRST), Quota { objects: Some(1), ..Quota::default() });
        self.cluster.operator().set_quota(&target, quota, deadline).await.map_err(|error| error.to_string())?;
        time::sleep(LASTING).await;
        for delay in [Duration::ZERO, SLOW_SUM] {
            let others = &self.cluster.machines[1..];
            others.iter().for_each(side::Machine::pause);
            let resuming = async {
                time::sleep(delay).await;
                others.iter().for_each(side::Machine::resume);
            };
            let error = futures::join!(client.put(&names[0], "beyond", Content::repeating(0, 16)), resuming).0.err();
            let is_refused = error.as_ref().is_some_and(|error| error.code() == Some("QuotaExceeded"));
            demand(is_refused, || format!("a PUT beyond a quota got {error:?} while partitions answered after {delay:?}"))?;
        }
        Ok(())
    }

    async fn part_two_busy_partitions(&self) -> Verdict {
        time::sleep(LASTING).await;
        let operator = self.cluster.operator();
        let table = operator.control().partition_table_now(time::now() + PATIENCE).await.map_err(|error| error.to_string())?;
        let all = table.partitions(&[GroupId(1)].into());
        let pairs = all.iter().flat_map(|one| all.iter().map(|other| [*one, *other])).filter(|pair| pair[0] < pair[1]);
        let pair = pairs.max_by_key(|pair| shared_drives(&self.cluster, *pair)).ok_or("no two partitions are active")?;
        let keys = pair.map(|partition| format!("{}0", table.low(partition).map_or("", |low| low.key.as_str())));
        let (shared, client, begun) = (shared_drives(&self.cluster, pair), self.cluster.client(0), time::now());
        while shared_drives(&self.cluster, pair) >= shared {
            demand(time::since(begun) < SPREAD_WITHIN, || format!("the busy partitions {pair:?} still share {shared} drives"))?;
            for key in &keys {
                client.put(BUCKET, key, Content::repeating(0, 16)).await.map_err(|error| format!("a PUT beside a move: {error}"))?;
            }
            time::sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }
}

fn shared_drives(cluster: &Cluster, pair: [GroupId; 2]) -> usize {
    let replicas = || (0..NODES).filter_map(|index| cluster.node(index)).flat_map(|node| node.host().status());
    let running = |group: GroupId| replicas().filter(move |status| status.group == group && status.members.is_some());
    running(pair[0]).filter(|one| running(pair[1]).any(|other| other.drive == one.drive)).count()
}

/// Whether four nodes lead a partition, and ten drives have a replica of one.
fn is_spread(cluster: &Cluster) -> bool {
    let nodes = || (0..NODES).filter_map(|index| cluster.node(index));
    let leaders = nodes().filter(|node| node.host().led().into_iter().any(|(group, _)| group != ROOT)).count();
    let replicas = nodes().flat_map(|node| node.host().status()).filter(|status| status.group != ROOT);
    leaders >= 4 && BTreeSet::from_iter(replicas.map(|status| status.drive)).len() >= 10
}
