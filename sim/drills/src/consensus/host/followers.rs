//! Trials of voters that lag or have lost something, each with one right way to get well.

use super::bench::{Bench, GROUP, MOMENT, PATIENCE, patiently, small};
use super::node::place;
use super::sectors::{SECTOR_BYTES, spoil};
use super::table::Command;
use crate::{Verdict, demand, same};
use consensus::inspect::entry_sectors;
use consensus::{Change, Settings};
use futures::future::{Either, join_all, select};
use protocol::ReplicaId;
use rand::RngExt;
use runtime::side::{self, Link, Machine};
use runtime::time;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

const ALL: [usize; 3] = [0, 1, 2];

/// A follower misses a few hundred entries that fit in the tail of the log, and the leader changes. Over a slow link it catches up in a few
/// round trips, and without a snapshot.
pub(super) async fn follower_lags(bench: &mut Bench) -> Verdict {
    bench.found(Settings { checkpoint_bytes: 1 << 10, segment_bytes: 64 << 10, ..small() }, 3).await?;
    bench.agree(GROUP, &ALL).await?;
    let follower = (bench.leader(GROUP).await? + 1) % 3;
    let files = bench.nodes[follower].files_of(GROUP);
    bench.nodes[follower].kill();
    bench.write(GROUP, 0).await?;
    // All are the same, so their order does not matter.
    let command = Command::draw(&mut bench.random);
    for outcome in join_all((0..200).map(|_| bench.client.propose(GROUP, None, command.encode(0), patiently()))).await {
        outcome.map_err(|error| error.to_string())?;
        bench.writers.entry(GROUP).or_default().model.apply(&command);
    }
    // By then the leader knows that the follower is no successor.
    time::sleep(MOMENT * 9).await;
    let leader = bench.hand_over().await?;
    let (from, to) = (bench.nodes[leader].machine.clone(), bench.nodes[follower].machine.clone());
    side::set_link(&from, &to, Link::calm(Duration::from_millis(80)..Duration::from_millis(100)));
    bench.start([follower]).await?;
    let has_all = || bench.nodes[follower].status(GROUP).is_ok_and(|status| status.applied > 200);
    let caught_up = bench.until(Duration::from_secs(8), "a follower catches up", has_all).await;
    side::clear_link(&from, &to);
    caught_up?;
    same("the files of a follower that needs no snapshot", bench.nodes[follower].files_of(GROUP), files)?;
    bench.agree(GROUP, &ALL).await
}

/// A leader is slow to apply a change of members. Meanwhile it is deposed, the members change again, and it is sent a snapshot.
pub(super) async fn snapshot_overtakes(bench: &mut Bench) -> Verdict {
    bench.found(Settings { checkpoint_bytes: 1 << 10, tail_bytes: 0, ..small() }, 3).await?;
    bench.write_some(GROUP, 3).await?;
    bench.agree(GROUP, &ALL).await?;
    let slow = bench.leader(GROUP).await?;
    let mut armed = side::arm_waypoint("consensus-leader-before-answer", 1);
    let changes = [Change::AddLearner(place(4, 3)), Change::RemoveLearner(ReplicaId(4)), Change::AddLearner(place(5, 3))];
    let client = bench.client.clone();
    let standing = match select(pin!(armed.reached()), pin!(client.change(GROUP, changes[0], patiently()))).await {
        Either::Left((standing, _)) => standing,
        Either::Right((outcome, _)) => return Err(format!("a change is answered before it is applied: {outcome:?}")),
    };
    let mut others: Vec<Machine> = ALL.iter().map(|index| bench.nodes[*index].machine.clone()).collect();
    let alone = [others.remove(slow)];
    side::partition(&alone, &others);
    let changed = change_all(bench, &changes).await;
    side::heal(&alone, &others);
    changed?;
    let has_taken = || bench.nodes[slow].status(GROUP).is_ok_and(|one| one.members.is_some_and(|members| members.version == 3));
    // A replica may also wait with the snapshot until it has applied the change.
    drop(bench.until(PATIENCE / 2, "a snapshot is taken", has_taken).await);
    drop(standing);
    bench.write(GROUP, 0).await?;
    bench.agree(GROUP, &ALL).await
}

async fn change_all(bench: &mut Bench, changes: &[Change]) -> Verdict {
    for change in changes {
        let outcome = bench.client.change(GROUP, *change, patiently()).await;
        demand(matches!(outcome, Ok(Ok(_))), || format!("{change:?}: {outcome:?}"))?;
    }
    bench.write(GROUP, 2 << 10).await?;
    time::sleep(MOMENT).await;
    Ok(())
}

/// Two voters lose an entry each while the third is away. They heal each other, unless it is the same entry: then they wait for the third.
pub(super) async fn voters_heal_each_other(bench: &mut Bench) -> Verdict {
    bench.found(small(), 3).await?;
    bench.write_some(GROUP, 6).await?;
    bench.agree(GROUP, &ALL).await?;
    let last = bench.nodes[0].status(GROUP)?.applied;
    bench.nodes.iter_mut().for_each(|node| node.kill());
    let mut lost = Vec::new();
    for node in &bench.nodes[..2] {
        let index = last - bench.random.random_range(0..3);
        let sectors = entry_sectors(node.drives[0].inspect().as_ref()).map_err(|error| error.to_string())?;
        let sector = sectors.into_iter().find(|one| one.entries.iter().any(|entry| entry.2 == index)).ok_or("an entry is in no sector")?;
        spoil(&node.drives[0], &sector.file, sector.offset as usize / SECTOR_BYTES, &mut bench.random)?;
        lost.push(sector.entries.iter().map(|entry| entry.2).collect::<Vec<_>>());
    }
    bench.tell(format!("they lose {lost:?} of {last} entries"));
    bench.start(0..2).await?;
    if lost[0].iter().any(|index| lost[1].contains(index)) {
        time::sleep(MOMENT * 12).await;
        for status in bench.nodes.iter().flat_map(|node| node.replicas(GROUP)) {
            demand(status.trouble.is_some() && !status.to_be_replaced, || format!("an entry is missing, and yet: {status:?}"))?;
        }
        bench.start([2]).await?;
    }
    bench.agree(GROUP, &[0, 1]).await?;
    (0..2).try_for_each(|index| is_healed(bench, index))
}

fn is_healed(bench: &Bench, index: usize) -> Verdict {
    let (status, files) = (bench.nodes[index].status(GROUP)?, bench.nodes[index].files_of(GROUP));
    demand(status.healed.is_some() && files.len() == 2, || format!("a replica that was healed: {status:?} with {files:?}"))
}

/// A state machine stumbles over a command or a query, and its replica gets another state. Then a follower starts on an old copy of its
/// drive. That one may have lost votes, so it stops for good.
pub(super) async fn replica_is_set_back(bench: &mut Bench) -> Verdict {
    bench.found(small(), 3).await?;
    bench.write_some(GROUP, 4).await?;
    bench.agree(GROUP, &ALL).await?;
    let is_query = bench.random.random();
    let victim = if is_query { bench.leader(GROUP).await? } else { bench.random.random_range(0..3) };
    bench.nodes[victim].stumbles.store(true, Ordering::Relaxed);
    if is_query { bench.read(GROUP).await } else { bench.write(GROUP, 0).await }?;
    bench.until(PATIENCE, "a replica is healed", || is_healed(bench, victim).is_ok()).await?;
    bench.send(GROUP, patiently()).await?;
    bench.agree(GROUP, &ALL).await?;

    let follower = (bench.leader(GROUP).await? + 1) % 3;
    let old = bench.nodes[follower].drives[0].copy("an old copy");
    bench.write_some(GROUP, 1).await?;
    bench.agree(GROUP, &ALL).await?;
    bench.nodes[follower].kill();
    bench.nodes[follower].drives[0].bring_back(&old);
    bench.start([follower]).await?;
    let is_spent = |bench: &Bench| bench.nodes[follower].status(GROUP).is_ok_and(|status| status.to_be_replaced);
    bench.until(PATIENCE, "a replica without its acknowledged entries stops", || is_spent(bench)).await?;
    time::sleep(MOMENT).await;
    bench.nodes.iter_mut().for_each(|node| node.kill());
    bench.start([follower]).await?;
    demand(is_spent(bench), || format!("a replica that stopped for good runs again: {}", bench.troubles()))
}
