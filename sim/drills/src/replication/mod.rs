//! The drills of replication (I13). A cluster sends a bucket to a second cluster, which may send back, or to a model of a plain S3 store.
//!
//! 1. The source gets objects and versions, and then its rule.
//! 2. Clients write, tag, lock and delete on each side. Each cluster has its own faults and judge, and the network between them fails.
//! 3. The remote is away for long. Writes go on, a lifecycle expires them, and the source loses power.
//! 4. The remote returns. Both sides must agree, nothing more may be sent, and a resync must restore what the remote lacks.

mod comparison;
mod import;
mod inventory;
mod journal;
mod link;
mod oracle;
mod plain;
mod site;
mod stage;
pub(crate) mod verdicts;
mod writer;

use futures::future::{join, join_all, join3};
use jepsen_like::violation::Violation;
use journal::{EXPIRING, SENT, SOURCE, UNTOUCHED};
use node_replication::VerifyOptions;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Link, Machine};
use runtime::time::{self, Instant, now, sleep};
use site::{Finding, require};
pub(crate) use stage::RemoteKind;
use stage::Stage;
use std::time::Duration;
use writer::Writer;

/// By then the connections that a fault cut are given up, and the plain store has applied its late requests.
const CALM_AFTER: Duration = Duration::from_secs(11);
/// For a write to a healthy cluster. A worker waits three times as long for a silent remote.
const WRITE_WITHIN: Duration = Duration::from_secs(10);
/// Has two versions before the rule, and loses the newer one after it was sent.
const ROLLED_BACK: &str = "sent/rolled-back";
const OUTAGE_WRITES: u32 = 12;
/// Longer than an election and the retry of a failed task together.
const QUIET_FOR: Duration = Duration::from_secs(20);

pub(crate) async fn run(kind: RemoteKind, seed: u64, mut random: ChaCha12Rng) -> Vec<Violation> {
    let stage = Stage::start(kind, seed, &mut random);
    let mut found = Vec::from_iter(go_through(&stage, &mut random).await.err());
    side::heal_all();
    found.extend(join_all(stage.sites.iter().map(|site| site.end())).await.concat());
    found
}

async fn go_through(stage: &Stage, random: &mut ChaCha12Rng) -> Finding {
    prepare(stage, random).await?;
    work_under_faults(stage, random).await?;
    catch_up(stage).await?;
    Writer::new(stage, SOURCE, random).roll_back(ROLLED_BACK).await;
    work_without_the_remote(stage, random).await?;
    catch_up(stage).await?;
    sleep(CALM_AFTER).await;
    comparison::compare(stage).await?;
    stay_quiet(stage).await?;
    link::verify(&stage.sites[SOURCE], VerifyOptions { resync: true, ..VerifyOptions::default() }).await?;
    catch_up(stage).await?;
    comparison::compare_after_resync(stage).await?;
    if stage.plain.is_some() {
        name_a_hidden_key(stage, random).await?;
    }
    if stage.has_tls { Ok(()) } else { Writer::new(stage, SOURCE, random).write_unsendable().await }
}

async fn prepare(stage: &Stage, random: &mut ChaCha12Rng) -> Finding {
    let mut writer = Writer::new(stage, SOURCE, random);
    for site in &stage.sites {
        site.create_bucket().await?;
    }
    for key in [stage.key(0), format!("{UNTOUCHED}null"), ROLLED_BACK.to_owned()] {
        writer.insist(&key, false).await?;
    }
    for site in &stage.sites {
        site.enable_versions_and_locks().await?;
    }
    writer.insist(ROLLED_BACK, false).await?;
    for number in 0..4 {
        writer.insist(&stage.key(number / 2), true).await?;
        writer.insist(&format!("{UNTOUCHED}{number}"), true).await?;
    }
    stage.journal().writes.iter_mut().for_each(|write| write.is_older_than_rule = true);
    stage.sites[SOURCE].set_lifecycle().await?;
    link::connect(stage).await
}

async fn work_under_faults(stage: &Stage, random: &mut ChaCha12Rng) -> Finding {
    let until = now() + stage.workload.until;
    stage.plain.iter().for_each(|plain| plain.set_faulty(true));
    let sides = (0..stage.sites.len()).flat_map(|side| std::iter::repeat_n(side, stage.workload.clients));
    let writing = join_all(sides.map(|side| Writer::new(stage, side, random).work(until)));
    let striking = join_all(stage.sites.iter().map(|site| site.suffer_faults()));
    let (written, _, disturbed) = join3(writing, striking, disturb_the_link(stage, random, until)).await;
    stage.plain.iter().for_each(|plain| plain.set_faulty(false));
    sleep(CALM_AFTER).await;
    written.into_iter().chain([disturbed]).collect()
}

/// One fault after another between some machines of the source and the remote.
async fn disturb_the_link(stage: &Stage, random: &mut ChaCha12Rng, until: Instant) -> Finding {
    let (source, far) = (&stage.sites[SOURCE], stage.remote_machines());
    while now() < until {
        let count = random.random_range(1..=source.cluster.machines.len());
        let near: Vec<&Machine> = source.cluster.machines.sample(random, count).collect();
        let out: Vec<(&Machine, &Machine)> = near.iter().flat_map(|near| far.iter().map(move |far| (*near, far))).collect();
        let back: Vec<(&Machine, &Machine)> = out.iter().map(|(near, far)| (*far, *near)).collect();
        let ways = [[&out[..], &back[..]].concat(), out, back].choose(random).expect("there are three").clone();
        let lasts = Duration::from_millis(random.random_range(200..5_000));
        match random.random_range(0..6) {
            0 => link::pause(source, lasts).await?,
            1 | 2 => {
                let slow = Link { bytes_per_second: Some(256 << 10), loss: 0.05, ..Link::calm(lasts / 20..lasts / 10) };
                ways.iter().for_each(|(from, to)| side::set_link(from, to, slow.clone()));
                sleep(lasts).await;
                ways.iter().for_each(|(from, to)| side::clear_link(from, to));
            }
            _ => {
                ways.iter().for_each(|(from, to)| side::block(from, to));
                sleep(lasts).await;
                ways.iter().for_each(|(from, to)| side::unblock(from, to));
            }
        }
        // After a block of one direction, this loses the answers to requests that took effect.
        if random.random() {
            ways.iter().for_each(|(from, to)| side::reset_connections(from, to));
        }
        stage.sites.iter().try_for_each(|site| site.check_tasks())?;
        sleep(Duration::from_millis(random.random_range(500..5_000))).await;
    }
    Ok(())
}

async fn work_without_the_remote(stage: &Stage, random: &mut ChaCha12Rng) -> Finding {
    let source = &stage.sites[SOURCE];
    side::partition(&source.cluster.machines, stage.remote_machines());
    for number in 0..OUTAGE_WRITES {
        // The first writes have the whole outage to expire in.
        let (side, key) = match number {
            0..3 => (SOURCE, format!("{EXPIRING}outage")),
            _ => (random.random_range(0..stage.sites.len()), format!("{SENT}outage-{}", number % 3)),
        };
        let mut writer = Writer::new(stage, side, random);
        let (written, ()) = join(time::timeout(WRITE_WITHIN, writer.insist(&key, number >= 3)), sleep(stage.outage / OUTAGE_WRITES)).await;
        written.map_err(|_| Violation::new("no-write-waits", format!("while the remote is away, {key} takes over {WRITE_WITHIN:?}")))??;
        writer.check_a_status().await?;
    }
    source.check_tasks()?;
    source.cluster.machines.iter().for_each(|machine| machine.cut_power(random));
    source.cluster.machines.iter().for_each(Machine::restart);
    side::heal(&source.cluster.machines, stage.remote_machines());
    Ok(())
}

/// `replication wait` returns, and only once the remote has had all that was acknowledged.
async fn catch_up(stage: &Stage) -> Finding {
    for side in stage.senders() {
        link::wait(&stage.sites[side]).await?;
        for write in stage.due_writes(side).iter().filter(|write| !write.is_marker()) {
            require("replica-arrives", stage.remote_has_had(write), || format!("`wait` has returned, and the remote never had {write:?}"))?;
        }
    }
    Ok(())
}

async fn name_a_hidden_key(stage: &Stage, random: &mut ChaCha12Rng) -> Finding {
    Writer::new(stage, SOURCE, random).insist(plain::HIDDEN, false).await?;
    catch_up(stage).await?;
    let named = link::verify(&stage.sites[SOURCE], VerifyOptions::default()).await?;
    require("verify-tells", named.contains(plain::HIDDEN), || "`verify` omits a key that the remote leaves out of its listing".to_owned())
}

/// Nothing more is sent, not even by new leaders.
async fn stay_quiet(stage: &Stage) -> Finding {
    let before = stage.copies_received();
    stage.sites.iter().flat_map(|site| &site.cluster.machines).for_each(Machine::restart);
    sleep(QUIET_FOR).await;
    let more = stage.copies_received() - before;
    require("replication-rests", more == 0, || format!("{more} more copies arrive although both sides agree and no client writes"))
}
