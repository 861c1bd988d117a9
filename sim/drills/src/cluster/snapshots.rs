//! The drill of [restored snapshots](sim::snapshots), on three machines whose audits are quick. With one drive each, a new voter shares
//! the drive of the diverged one. With more, the late machine may stay away until its voters are replaced. With even seeds,
//! it comes back to full drives.

use super::{BUCKET, PATIENCE, Store, on_own_machine};
use crate::{Verdict, demand, done, same};
use consensus::{Change, ReplicaPlace};
use control::{Directory, DivergedReplica, Doubt, Edit};
use protocol::{GroupId, ReplicaId, Scheme};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::time::{now, sleep};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use sim::snapshots::LateBoot;
use std::time::Duration;

/// Long enough for an audit to find an orphan, and to delete it.
const AUDITS: Duration = Duration::from_secs(45);

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    on_own_machine("snapshots-drill", Outsider::StoreDrill, async move {
        let shape = Shape { zones: 3, nodes_per_zone: 1, drives_per_node: random.random_range(1..=2), scheme: Scheme::Replicas { n: 3 } };
        let absence = Duration::from_secs(if shape.drives_per_node > 1 && random.random() { 150 } else { 0 });
        let boot = LateBoot { absence, on_full_drives: seed.is_multiple_of(2) };
        let knobs = Knobs {
            partitions: 2,
            inline_bytes_max: protocol::limits::INLINE_BYTES_MAX,
            rebuild_after_ms: 90_000,
            scrub_within_ms: 8_000,
            audit_after_ms: 10_000,
            ..Knobs::draw_all(seed, &shape)
        };
        let store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        let verdict = go_through(&store, boot).await;
        store.end((shape.drives_per_node, boot), verdict).await
    })
    .await
}

async fn go_through(store: &Store, boot: LateBoot) -> Verdict {
    let deadline = now() + PATIENCE;
    create_buckets(store.cluster.client(0), vec![BUCKET.to_owned()], deadline).await?;
    store.await_level().await?;
    while now() < deadline {
        if let Some((replicas, orphans)) = sim::snapshots::restore_together(&store.cluster, boot, store.random.clone()).await? {
            // The review does not count the shards in slots that have moved away.
            let is_kept = replicas > 0 && (orphans > 0 || !boot.absence.is_zero());
            demand(is_kept, || format!("{replicas} replicas and {orphans} orphans were left to confirm"))?;
            audits_wait(store).await?;
            return members_of_a_lost_branch_hide_no_leader(store).await;
        }
        sleep(Duration::from_secs(2)).await;
    }
    Err("the new store does not become well".to_owned())
}

/// The late machine spreads its configuration before it is found to have diverged. Here all nodes have learned one in which every voter
/// was exchanged, so it lacks the leader under any seed.
async fn members_of_a_lost_branch_hide_no_leader(store: &Store) -> Verdict {
    let cluster = &store.cluster;
    let group = GroupId(1);
    let clients = Vec::from_iter(cluster.members().filter_map(|index| Some((index, cluster.node(index)?.host().client()))));
    let mut lost = done("the known members", clients[0].1.known(group))?;
    lost.version += 100;
    lost.last.0 += 100;
    lost.voters.iter_mut().for_each(|voter| voter.replica.0 += 100);
    clients.iter().for_each(|(_, client)| client.learn(group, &lost));
    for (index, client) in clients {
        let idle_step = async move { client.change(group, Change::Release, now() + Duration::from_secs(20)).await.map(drop) };
        done("reaching a leader that the lost branch lacks", cluster.machines[index].spawn(idle_step).await)?;
    }
    Ok(())
}

/// Audits look only at sealed volumes, so the orphans may have been in no danger yet. With all volumes sealed, the row of a diverged replica
/// alone must keep them.
async fn audits_wait(store: &Store) -> Verdict {
    let (operator, first, soon) = (store.cluster.following_operator(), &store.cluster.bootstrap.map.nodes[0], || now() + PATIENCE);
    let row = DivergedReplica::new(GroupId(1), ReplicaPlace { replica: ReplicaId(u64::MAX), node: first.id, drive: first.drives[0].id });
    let record = |_: &Directory, edit: &mut Edit| {
        edit.put(&row.name(), &row);
        Ok(())
    };
    done("recording a diverged replica", operator.control().edit(soon(), record).await)?;
    sleep(AUDITS / 4).await;
    let inventory = done("the inventory", operator.inventory(soon()).await)?;
    let before = done("the review", inventory.review_losses().await)?.orphans;
    tracing::info!(before, "orphans are left for the audits");
    store.seal_all().await?;
    sleep(AUDITS).await;
    same("the orphans beside a diverged replica", done("the review", inventory.review_losses().await)?.orphans.min(before), before)?;
    done("the confirmation", operator.confirm_diverged_replicas(&[row], soon()).await)?;
    let deadline = soon();
    while before > 0 && done("the review", inventory.review_losses().await)?.orphans >= before {
        demand(now() < deadline, || "no orphan is deleted after the confirmation".to_owned())?;
        sleep(AUDITS / 4).await;
        store.seal_all().await?;
    }
    a_confirmation_covers_no_later_doubt(store).await
}

async fn a_confirmation_covers_no_later_doubt(store: &Store) -> Verdict {
    let operator = store.cluster.following_operator();
    let soon = || now() + PATIENCE;
    let inventory = done("the inventory", operator.inventory(soon()).await)?;
    let earlier = done("the review", inventory.review_losses().await)?;
    let doubt = Doubt::went_back(protocol::ROOT, protocol::NodeId(u64::MAX), 0, 1).with_lost_rights();
    done("raising a doubt", operator.control().raise_doubt(doubt, soon()).await)?;
    demand(operator.confirm_losses(&earlier, soon()).await.is_err(), || "an outdated review is confirmed".to_owned())?;
    let review = done("the review", inventory.review_losses().await)?;
    done("the confirmation", operator.confirm_losses(&review, soon()).await)?;
    // The permissions have their own confirmation, and an observer that repeats itself undoes neither.
    for are_suspended in [true, false] {
        done("raising it again", operator.control().raise_doubt(doubt, soon()).await)?;
        let directory = done("the directory", operator.control().directory_now(soon()).await)?;
        same("confirmed, and suspended", (doubt.is_confirmed_in(&directory), directory.trusted().is_err()), (true, are_suspended))?;
        done("confirming the permissions", operator.control().confirm_permissions(soon()).await)?;
    }
    done("retiring the doubt", operator.control().retire_doubt(doubt, soon()).await)
}
