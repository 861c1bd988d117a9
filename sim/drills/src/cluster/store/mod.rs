//! The drill of a whole store. A small cluster of its own goes through one trial that no run could pass: it loses objects, or it has so
//! little memory or so little time that it must turn clients away.
//!
//! - Objects lose more shards than there is parity. They fail without a wrong byte, and are reported until they are deleted, also after
//!   power cuts. Rot in different stripes loses nothing, and is repaired.
//! - A lost drive takes objects along. The partitions record exactly those, through power cuts and a split.
//! - Shards vanish from intact slots. One failed read has all lost objects named, and no other read starts a search.
//!   That raises a doubt. An object with some tombstones is copied whole, and raises none.
//! - A drain takes the remains of a lost object along.
//! - A drive refuses a rebuilt slot or a spool file, or a node has the wrong store secret.
//! - Clients take all memory of a gateway. Of many transfers at mixed paces, only the slow ones may be ended.
//! - A client closes its sending side, and reads late. Another reads a multipart object slowly while it is re-encoded.
//! - Listing pages are cut for time among hidden keys, also while partitions answer slowly.
//! - The root group loses its quorum. Reads go on from caches, without long waits.
//! - A gateway serves TLS. Policies see it, plain HTTP is told so, and a stalled handshake is ended.

mod clients;
mod drain;
mod failed_reads;
mod listing;
mod loss_rows;
mod losses;
mod mover;
mod root;
mod secret;
mod spool;
mod tls;

use super::{BUCKET, DATA, PARITY, PATIENCE, Store, on_own_machine, shards};
use crate::Verdict;
use protocol::Scheme;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Habits};
use runtime::time;
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};
use std::collections::BTreeSet;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Trial {
    ObjectsAreLost,
    LossesOutlastFaults,
    ReadsFindLosses,
    TargetRefuses,
    DrainMovesRemains,
    TransfersCrowd,
    ReaderHalfCloses,
    ListingsAreCut,
    ListingsAreSlow,
    SpoolsFail,
    SecretDiffers,
    RootIsAway,
    GatewayServesTls,
}

/// Each trial, and how often it is drawn.
const WEIGHTS: [(Trial, u32); 11] = [
    (Trial::ObjectsAreLost, 4),
    (Trial::TargetRefuses, 3),
    (Trial::TransfersCrowd, 3),
    (Trial::ReaderHalfCloses, 1),
    (Trial::ListingsAreCut, 1),
    (Trial::ListingsAreSlow, 1),
    (Trial::SpoolsFail, 2),
    (Trial::SecretDiffers, 1),
    (Trial::RootIsAway, 2),
    (Trial::GatewayServesTls, 1),
    (Trial::ReadsFindLosses, 3),
];

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    let (trial, _) = *WEIGHTS.choose_weighted(&mut random, |(_, weight)| *weight).expect("there are some");
    let trial = if trial == Trial::ObjectsAreLost && seed.is_multiple_of(3) { Trial::LossesOutlastFaults } else { trial };
    let trial = if trial == Trial::TargetRefuses && seed % 3 == 2 { Trial::DrainMovesRemains } else { trial };
    tracing::info!(?trial, "the trial begins");
    on_own_machine("store-drill", Outsider::StoreDrill, async move {
        let mut store = Store::start(trial, seed, random);
        let verdict = store.go_through(trial).await;
        store.end(trial, verdict).await
    })
    .await
}

impl Store {
    fn start(trial: Trial, seed: u64, random: ChaCha12Rng) -> Store {
        let (zones, drives_per_node) = match trial {
            Trial::TransfersCrowd | Trial::ReaderHalfCloses | Trial::ListingsAreCut | Trial::ListingsAreSlow => (1, 6),
            Trial::DrainMovesRemains => (1, 7),
            Trial::TargetRefuses | Trial::LossesOutlastFaults => (3, 4),
            Trial::ObjectsAreLost
            | Trial::ReadsFindLosses
            | Trial::SpoolsFail
            | Trial::SecretDiffers
            | Trial::RootIsAway
            | Trial::GatewayServesTls => (3, 2),
        };
        let shape = Shape { zones, nodes_per_zone: 1, drives_per_node, scheme: Scheme::ReedSolomon { k: DATA, m: PARITY } };
        let drawn = Knobs::draw_all(seed, &shape);
        let only_reads_find = trial == Trial::ReadsFindLosses;
        let knobs = Knobs {
            partitions: drawn.partitions.min(if trial == Trial::LossesOutlastFaults { 1 } else { 2 }),
            // A stalled sync would get a blob written twice.
            drives: Habits::default(),
            blob_bytes: shards::BLOB_BYTES,
            gateway_bytes_max: match trial {
                Trial::TransfersCrowd => clients::MEMORY_BYTES,
                _ => protocol::limits::GATEWAY_BYTES_MAX,
            },
            rebuild_after_ms: if only_reads_find { 600_000 } else { 2_000 },
            scrub_within_ms: if trial == Trial::LossesOutlastFaults || only_reads_find { 86_400_000 } else { 8_000 },
            collect_after_ms: 500,
            audit_after_ms: 20_000,
            ..drawn
        };
        match trial {
            Trial::ListingsAreCut => side::shrink_limits(["listing-work", "listing-time"].map(str::to_owned).into()),
            Trial::ListingsAreSlow => side::shrink_limits(["listing-work".to_owned()].into()),
            Trial::RootIsAway | Trial::DrainMovesRemains | Trial::ReadsFindLosses => side::shrink_limits(BTreeSet::new()),
            Trial::SpoolsFail => side::shrink_limits(["spool-file".to_owned()].into()),
            Trial::LossesOutlastFaults => side::shrink_limits(loss_rows::SMALL_LIMITS.map(str::to_owned).into()),
            _ => {}
        }
        let cluster = Cluster::start_at(Site::Drill, seed, &shape, &knobs);
        Store { cluster, random }
    }

    async fn go_through(&mut self, trial: Trial) -> Verdict {
        create_buckets(self.cluster.client(0), vec![BUCKET.to_owned()], time::now() + PATIENCE).await?;
        match trial {
            Trial::ObjectsAreLost => self.objects_are_lost().await,
            Trial::LossesOutlastFaults => self.losses_outlast_faults().await,
            Trial::ReadsFindLosses => self.reads_find_losses().await,
            Trial::TargetRefuses => self.target_refuses().await,
            Trial::DrainMovesRemains => self.drain_moves_remains().await,
            Trial::TransfersCrowd => self.transfers_crowd().await,
            Trial::ListingsAreCut => self.listings_are_cut().await,
            Trial::ListingsAreSlow => self.listings_are_slow().await,
            Trial::ReaderHalfCloses => {
                self.reader_half_closes().await?;
                self.read_outlasts_a_move().await
            }
            Trial::SpoolsFail => self.spools_fail().await,
            Trial::SecretDiffers => self.secret_differs().await,
            Trial::RootIsAway => self.root_is_away().await,
            Trial::GatewayServesTls => self.gateway_serves_tls().await,
        }
    }
}
