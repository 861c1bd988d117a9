//! Tries a whole drive, and the server of its slots, against `docs/internals/slots.md`. Each trial gets a drive of its own.
//!
//! - An append, a rebuild, a start and other procedures meet an error, a full drive or death at each of their steps. The slot is then as
//!   before or as after, and never damaged. What was answered, or shown by a start, is durable.
//! - Records are torn, rotten, unreadable or misplaced. Indexes are cut, old or of another past. Torn writes are dropped, and damage is
//!   reported.
//! - Free space, slot size, the queue and the thresholds of indexes are tried from both sides. Deletions give their pages back.
//! - Batches, the memory of reads, open files and the wait for a hanging drive are bounded.
//! - Each refusal reaches the client as what it is, and the client believes no wrong reply.
//! - The scrub reads each shard once a round, and continues after a restart. The pace settles where clients hardly notice the work.
//!
//! [`slot`] and [`superblock`] are drills of their own.

mod bench;
mod bounds;
mod client;
mod interrupted;
mod inventory;
mod limits;
mod pace;
mod recovery;
mod scrub;
mod server;
pub(crate) mod shards;
pub(crate) mod slot;
pub(crate) mod superblock;
mod tricks;
mod upkeep;

use crate::Verdict;
use crate::on_own_machine;
use bench::Bench;
use rand_chacha::ChaCha12Rng;
use sim_base::outsider::Outsider;

pub(crate) async fn run(_seed: u64, random: ChaCha12Rng) -> Verdict {
    on_own_machine("drive-drill", Outsider::DriveDrill, async move {
        let mut bench = Bench::new(random);
        trials(&mut bench).await.map_err(|text| format!("{}: {text}", bench.trial))
    })
    .await
}

async fn trials(bench: &mut Bench) -> Verdict {
    interrupted::run(bench).await?;
    recovery::run(bench).await?;
    inventory::run(bench).await?;
    limits::run(bench).await?;
    bounds::run(bench).await?;
    upkeep::run(bench).await?;
    server::run(bench).await?;
    client::run(bench).await?;
    pace::run(bench).await?;
    // It takes up to two minutes of simulated time.
    if bench.one_in(2) {
        scrub::run(bench).await?;
    }
    scrub::short_runs(bench).await?;
    limits::small_objects(bench).await?;
    // Last, because the other trials predict the work of ordinary slots.
    runtime::side::shrink_limits(["large-slot".to_owned()].into());
    bounds::unsynced_fill(bench).await
}
