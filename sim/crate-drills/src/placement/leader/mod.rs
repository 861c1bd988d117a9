//! The drill of the root leader. A root group runs with its service, but without a store: the drill plays nodes, keepers, gateways and the
//! operator through the public client, and judges what the leader decides (`docs/internals/placement.md`, `docs/internals/repair.md`). No shard is written, so
//! waits of minutes and dozens of volumes cost little.
//!
//! - Drives, nodes or zones go and return. Each move has the right time, target and mark of risk, within the limits of its target.
//! - Works fail, or lack sources or targets. Backoffs double, and end when a drive goes or returns. The three kinds of work take turns.
//! - True reports of damage and last copies lead to work, and outdated ones to none. Waiting volumes block no other.
//! - Events seal a volume, withhold it or leave it alone. The emptiest one that fits is reopened, also by a new leader.
//! - The age of reads is never told too low. No drive is replaced while it may serve. Voters of partitions are replaced for six reasons.
//! - Commands for accounts, keys, policies and roles follow a model, as a watching gateway sees them.
//! - The root group fails the leader's own commands, or replaces its own voters. Writers go on where they can, and no work is forgotten.
//! - Clients keep answers as long as promised.
//! - One seed in four fills a limit of the root group: identities, buckets, unsealed volumes or works.

mod backoff;
mod clients;
mod damage;
mod directory;
mod limits;
mod moves;
mod nodes;
mod refusals;
mod reopening;
mod stage;
mod succession;
mod tables;
mod voters;
mod writers;

use crate::Verdict;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::side::{Machine, SimDrive};
use sim_base::outsider::Outsider;
use stage::{Setup, Stage};

const TRIALS_A_RUN: usize = 4;
/// Enough for the root group and for each drive of [`voters::SETUP`].
const DRIVES: usize = 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Trial {
    Moves,
    Walks,
    Crowd,
    Backoff,
    Damage,
    Writers,
    Reopening,
    Succession,
    NewDrives,
    Voters,
    Directory,
    RootVoters,
    Clients,
    Refusals,
    LostDrives,
}

/// Those that draw much of their course are listed twice.
const TRIALS: [Trial; 20] = [
    Trial::Moves,
    Trial::Moves,
    Trial::Walks,
    Trial::Crowd,
    Trial::Backoff,
    Trial::Damage,
    Trial::Writers,
    Trial::Writers,
    Trial::Reopening,
    Trial::Succession,
    Trial::NewDrives,
    Trial::Voters,
    Trial::Voters,
    Trial::Directory,
    Trial::RootVoters,
    Trial::Clients,
    Trial::Clients,
    Trial::Refusals,
    Trial::Refusals,
    Trial::LostDrives,
];

pub(crate) async fn run(_seed: u64, mut random: ChaCha12Rng) -> Verdict {
    limits::run(&mut random)?;
    let drive = |number| SimDrive::new(&format!("drive {number} of the leader drill"), 64 << 30);
    let drives: Vec<_> = (0..TRIALS_A_RUN * DRIVES).map(drive).collect();
    let machine = Machine::start("leader-drill", Outsider::LeaderDrill.address(), drives.clone(), std::future::pending::<()>);
    for (trial, drives) in TRIALS.sample(&mut random, TRIALS_A_RUN).zip(drives.chunks(DRIVES)) {
        tracing::info!("the drill of the root leader: {trial:?}");
        if machine.is_dead() {
            machine.restart();
        }
        let verdict = machine.spawn(go_through(*trial, drives.to_vec(), ChaCha12Rng::from_seed(random.random()))).await;
        crate::end_machines(std::slice::from_ref(&machine), verdict).await.map_err(|text| format!("{trial:?}: {text}"))?;
    }
    Ok(())
}

async fn go_through(trial: Trial, drives: Vec<SimDrive>, mut random: ChaCha12Rng) -> Verdict {
    let setup = match trial {
        Trial::Moves => moves::setup(&mut random),
        Trial::LostDrives => moves::LOST_SETUP,
        Trial::Backoff => backoff::SETUP,
        Trial::Succession => succession::SETUP,
        Trial::Voters => voters::SETUP,
        Trial::RootVoters => voters::ROOT_SETUP,
        _ => Setup::USUAL,
    };
    let stage = &mut Stage::start(setup, drives, random).await?;
    match trial {
        Trial::Moves => moves::drives_go(stage).await,
        Trial::LostDrives => moves::lost_drives_do_not_count(stage).await,
        Trial::Walks => backoff::walks_go_on(stage).await,
        Trial::Crowd => backoff::volumes_crowd(stage).await,
        Trial::Backoff => backoff::works_fail(stage).await,
        Trial::Damage => damage::run(stage).await,
        Trial::Writers => writers::run(stage).await,
        Trial::Reopening => reopening::run(stage).await,
        Trial::Succession => succession::leaders_change(stage).await,
        Trial::NewDrives => succession::drives_are_replaced(stage).await,
        Trial::Voters => voters::run(stage).await,
        Trial::RootVoters => voters::root_voters_leave(stage).await,
        Trial::Clients => clients::run(stage).await,
        Trial::Refusals => refusals::run(stage).await,
        Trial::Directory => {
            directory::run(stage).await?;
            tables::run(stage).await
        }
    }
}
