//! Drills: single parts of the product get drawn requests and faults directly, and a model predicts each answer. A cluster meets a stale,
//! repeated or damaged request only in rare races, and its fault budget forbids much. Each drill is a run of its own, and depends on its
//! seed alone.
//!
//! This package has the drills that need the node or the gateway. Its program also runs those of `crate-drills`.
#![cfg(madsim)]

mod cluster;
mod consensus;
mod gateway;
mod placement;
mod replication;
mod rights;

use cluster::tables::{self, Tables};
use crate_drills::{
    COPY_AHEAD_PROBE, COPY_LEFT_OUT_PROBE, Verdict, begin, check, conclude, demand, done, flaky, methods, played_rpc, same, small_limits,
};
use jepsen_like::violation::Violation;
use replication::RemoteKind;
use sim::drill::Drill;

/// Carry out `drill` as `seed` draws it, with links and limits of its own. It needs a simulation to itself.
pub async fn run(drill: Drill, seed: u64) -> Vec<Violation> {
    let random = begin(drill, seed);
    let found = match drill {
        Drill::Garbage
        | Drill::Fences
        | Drill::Limits
        | Drill::Volumes
        | Drill::Spread
        | Drill::Claims
        | Drill::Superblock
        | Drill::Slot
        | Drill::Group
        | Drill::Rows
        | Drill::Drive
        | Drill::Leader
        | Drill::Repair
        | Drill::Root => crate_drills::carry_out(drill, seed, random).await,
        Drill::Store => check("store-as-promised", cluster::store::run(seed, random).await),
        Drill::Audit => check("changes-are-recorded", cluster::audit::run(seed, random).await),
        Drill::Costs => check("costs-in-bounds", cluster::costs::run(seed, random).await),
        Drill::Steps => check("same-as-in-some-order", cluster::steps::run(seed, random).await),
        Drill::Flaky => check("upkeep-bears-failed-calls", cluster::flaky::run(seed, random).await),
        Drill::Clock => check("ends-by-true-time", cluster::clock::run(seed, random).await),
        Drill::Unwritable => check("unwritable-drive-is-noticed", cluster::unwritable::run(seed, random).await),
        Drill::FullDisk => check("full-disk-is-bypassed", cluster::full_disk::run(seed, random).await),
        Drill::HiddenQuota => check("margin-kept-under-quota", cluster::hidden_quota::run(seed, random).await),
        Drill::NoSpace => check("serves-without-space", cluster::no_space::run(seed, random).await),
        Drill::Frozen => check("puts-pass-a-frozen-node", cluster::frozen::run(seed, random).await),
        Drill::Load => check("load-is-spread", cluster::load::run(seed, random).await),
        Drill::Moves => check("moves-lose-nothing", cluster::moves::run(seed, random).await),
        Drill::Backup => check("backup-restores", cluster::backup::run(seed, random).await),
        Drill::MetadataCopy => check("copy-restores", cluster::copy::run(seed, random).await),
        Drill::BadBlock => check("log-is-replayed", cluster::bad_block::run(seed, random).await),
        Drill::Pinned => check("snapshot-is-respected", cluster::pinned::run(seed, random).await),
        Drill::Mirror => check("mirror-loses-nothing", cluster::mirror::run(false, seed, random).await),
        Drill::Failover => check("mirror-resumes-reads", cluster::mirror::run(true, seed, random).await),
        Drill::TwoSites => check("either-machine-may-fail", cluster::mirror::two_sites::run(seed, random).await),
        Drill::Disaster => check("recovers-what-drives-hold", cluster::disaster::run(seed, random).await),
        Drill::Snapshots => check("diverged-set-aside", cluster::snapshots::run(seed, random).await),
        Drill::NewerCopy => check("no-copy-given-up-unsaid", cluster::copy::newer::run(seed, random).await),
        Drill::Rollback => check("no-silent-rollback", cluster::rollback::run(seed, random).await),
        Drill::Rise => check("rises-before-it-serves", cluster::rise::run(seed, random).await),
        Drill::Settings => check("settings-never-go-back", cluster::settings::run(seed, random).await),
        Drill::Transit => check("keys-stay-outside", cluster::transit::run(seed, random).await),
        Drill::MinioFiles => check("minio-files-lose-nothing", cluster::minio_files::run(seed, random).await),
        Drill::MinioAdmin => check("keys-keep-to-their-rights", cluster::minio_admin::run(seed, random).await),
        Drill::Caches => check("cached-was-true-lately", placement::caches::run(seed, random).await),
        Drill::Host => check("host-as-promised", consensus::host::run(seed, random).await),
        Drill::Gateway => check("gateway-as-promised", gateway::run(seed, random).await),
        Drill::GarbageHolds => check("garbage-stays-while-needed", cluster::garbage_holds::run(seed, random).await),
        Drill::SlotAges => check("no-silent-rollback", cluster::rollback::slot_ages::run(seed, random).await),
        Drill::SmallLife => cluster::small_life::run(seed, random).await,
        Drill::Shapes => cluster::shapes::run(seed, random).await,
        Drill::Handover => cluster::handover::run(seed).await,
        Drill::S3 => tables::run(Tables::S3, seed, random).await,
        Drill::Replication => replication::run(RemoteKind::Keepstone, seed, random).await,
        Drill::ReplicationPlain => replication::run(RemoteKind::Plain, seed, random).await,
        Drill::ReplicationVerdicts => replication::verdicts::run(seed, random).await,
        Drill::Rights => tables::run(Tables::Rights, seed, random).await,
    };
    conclude(drill, found)
}
