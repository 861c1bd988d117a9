//! The drill of gateways. Each drawn trial gets a gateway on a machine of its own, in front of a store of one node. So a trial chooses the
//! gateway's limits, decides the fate of each of its calls, and can predict its metrics exactly.
//!
//! - The timeouts of heads, bodies, responses and idle connections are tried from both sides. At the limit of connections, the right one
//!   gives way.
//! - Each rule for memory holds, down to which transfer is ended. The gateway's own waits count against no client.
//! - Slots are silent, busy, sealed, full or rotten. Hedges are rationed, errors name the drives, and orphan blobs go without an audit.
//! - A short range asks one slot, and an open one is fetched in steps. Neither passes rot on.
//! - A retry gets the outcome of its first try, and no other request does. A read of a version that is replaced never reports the key as
//!   absent.
//! - A long copy is answered early or joined by its retry, and commits only while a client waits. A change of metadata moves no bytes.
//! - A crowd of anonymous callers has only a few look-ups under way. Bucket changes, remembered retries and the spool are bounded too.
//! - Encrypted objects and session tokens are decoded by their documented formats alone.
//! - Bucket changes that were left at any stage are untouched for 30 s, and then finished or taken back.
//! - Spool files rot, are cut or find no room. Targets refuse events, and identity providers change their keys.

mod bench;
mod buckets;
mod connections;
mod copies;
mod events;
mod figures;
mod formats;
mod hedges;
mod logs;
mod memory;
mod providers;
mod races;
mod ranges;
mod repeats;
mod seats;
mod server;
mod settings;
mod shortcuts;
mod slots;
mod strangers;
mod wire;

use crate::Verdict;
use crate::cluster::{BUCKET, DATA, PARITY, PATIENCE, Store, on_own_machine};
use bench::Bench;
use control::settings::Behaviour;
use futures::future::try_join_all;
use protocol::Scheme;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use runtime::side;
use runtime::time;
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::plan::{Knobs, Shape};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Trial {
    ClientsStall,
    SeatsGiveWay,
    HandshakeGivesWay,
    RequestsAreCounted,
    HealthIsAsked,
    UploadsCrawl,
    GatewayDelaysAnUpload,
    BlobsEndEarly,
    UploadsBegin,
    MemoryRunsOut,
    DownloadsGiveBack,
    WritesAreRepeated,
    WritesLeaveOrphans,
    SlotsAreSilent,
    ObjectsAreReplaced,
    ChangesAreAbandoned,
    LinesAreLogged,
    SpoolsAreHarmed,
    LinesFlood,
    TargetsRefuse,
    KeysAreFetched,
    SettingsAreJudged,
    MinutesPass,
    FailuresAreLogged,
    SlotsRefuse,
    ShardsRot,
    StrangersCrowd,
    PartsAreDriven,
    TablesFill,
    SpoolFills,
    ChangesCrowd,
    FormatsAreKept,
    OrphansAreProved,
    TransfersLookAhead,
    SlotsAreBlamed,
    WritesAreHedged,
    BucketIsReplaced,
    CopiesTakeLong,
    RangesAreRead,
}

use Trial::*;

/// These run side by side. Each is drawn in one run of so many.
const TOGETHER: [(Trial, u32); 28] = [
    (ClientsStall, 6),
    (SeatsGiveWay, 4),
    (HandshakeGivesWay, 6),
    (RequestsAreCounted, 4),
    (UploadsCrawl, 5),
    (GatewayDelaysAnUpload, 5),
    (BlobsEndEarly, 6),
    (UploadsBegin, 6),
    (MemoryRunsOut, 8),
    (DownloadsGiveBack, 6),
    (WritesLeaveOrphans, 5),
    (SlotsAreSilent, 6),
    (ChangesAreAbandoned, 6),
    (LinesAreLogged, 4),
    (SpoolsAreHarmed, 3),
    (LinesFlood, 16),
    (TargetsRefuse, 4),
    (KeysAreFetched, 4),
    (SettingsAreJudged, 3),
    (MinutesPass, 16),
    (PartsAreDriven, 2),
    (TablesFill, 6),
    (SpoolFills, 5),
    (ChangesCrowd, 12),
    (FormatsAreKept, 4),
    (OrphansAreProved, 5),
    (TransfersLookAhead, 8),
    (BucketIsReplaced, 4),
];
/// These follow one by one. Three count queries, and every gateway makes some when the directory changes. Four need their volumes to
/// stay open, one reads the log of the whole process, and three harm the store.
const ALONE: [(Trial, u32); 11] = [
    (HealthIsAsked, 5),
    (StrangersCrowd, 4),
    (ObjectsAreReplaced, 6),
    (WritesAreRepeated, 6),
    (FailuresAreLogged, 4),
    (WritesAreHedged, 10),
    (SlotsAreBlamed, 5),
    (CopiesTakeLong, 8),
    (SlotsRefuse, 5),
    (ShardsRot, 6),
    (RangesAreRead, 8),
];

pub(crate) async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    let mut draw = |all: &[(Trial, u32)]| -> Vec<(Trial, ChaCha12Rng)> {
        let drawn: Vec<Trial> = all.iter().filter(|(_, one_in)| random.random_ratio(1, *one_in)).map(|(trial, _)| *trial).collect();
        drawn.into_iter().map(|trial| (trial, ChaCha12Rng::from_seed(random.random()))).collect()
    };
    let (mut together, alone) = (draw(&TOGETHER), draw(&ALONE));
    let mut small = vec!["queued-events"];
    small.extend(["event-page", "event-retry-pause", "read-part-page"].into_iter().filter(|_| random.random()));
    // That trial needs spool files of the usual age, and these need small ones.
    if together.iter().any(|(trial, _)| *trial == MinutesPass) {
        together.retain(|(trial, _)| !matches!(trial, LinesAreLogged | SpoolsAreHarmed | SpoolFills));
    } else {
        small.push("spool-file");
    }
    side::shrink_limits(small.into_iter().map(str::to_owned).collect());
    let shape = Shape { zones: 1, nodes_per_zone: 1, drives_per_node: 8, scheme: Scheme::ReedSolomon { k: DATA, m: PARITY } };
    let knobs = Knobs { partitions: 2, collect_after_ms: 500, ..Knobs::usual(&shape) };
    on_own_machine("gateway-drill", Outsider::GatewayDrill, async move {
        let mut store = Store { cluster: Cluster::start_at(Site::GatewayDrill, seed, &shape, &knobs), random };
        let verdict = go_through(&mut store, together, alone).await;
        store.end("a store of one node", verdict).await
    })
    .await
}

async fn go_through(store: &mut Store, together: Vec<(Trial, ChaCha12Rng)>, alone: Vec<(Trial, ChaCha12Rng)>) -> Verdict {
    create_buckets(store.cluster.client(0), vec![BUCKET.to_owned()], time::now() + PATIENCE).await?;
    store.await_level().await?;
    let mut running = Vec::new();
    for (trial, random) in together {
        running.push(Box::pin(trial.beside_others(store, random)));
    }
    try_join_all(running).await?;
    for (trial, random) in alone {
        let bench = trial.bench(store, random).await?;
        let verdict = match trial {
            HealthIsAsked => figures::health(bench).await,
            ObjectsAreReplaced => races::objects_are_replaced(bench).await,
            StrangersCrowd => strangers::lookups_are_bounded(bench).await,
            WritesAreRepeated => repeats::outcomes_are_kept(bench).await,
            FailuresAreLogged => figures::failures(bench).await,
            WritesAreHedged => hedges::writes_leave_laggards(bench, store).await,
            SlotsAreBlamed => hedges::slots_are_blamed(bench, store).await,
            CopiesTakeLong => match shortcuts::spare_the_drives(&bench).await {
                Ok(()) => copies::outlast_timeouts(bench).await,
                failed => failed,
            },
            SlotsRefuse => slots::refusals(bench, store).await,
            RangesAreRead => ranges::read_little(bench, store).await,
            _ => slots::rot(bench, store).await,
        };
        verdict.map_err(|text| format!("{trial:?}: {text}"))?;
    }
    Ok(())
}

impl Trial {
    async fn bench(self, store: &Store, mut random: ChaCha12Rng) -> Result<Bench, String> {
        let mut settings = bench::settings(self as u8);
        let mut limit = |bytes_max: usize, blob_bytes: usize| (settings.bytes_max, settings.blob_bytes) = (bytes_max, blob_bytes);
        match self {
            UploadsCrawl => limit(600 << 10, 100 << 10),
            GatewayDelaysAnUpload => limit(300 << 10, 100 << 10),
            BlobsEndEarly => limit(2 << 20, 1 << 20),
            UploadsBegin => limit(28 << 20, 8 << 20),
            MemoryRunsOut => limit(1 << 20, 256 << 10),
            DownloadsGiveBack => {
                let (bytes_max, blob_bytes) = memory::DOWNLOAD_LIMITS[random.random_range(0..memory::DOWNLOAD_LIMITS.len())];
                limit(bytes_max, blob_bytes)
            }
            HandshakeGivesWay => (settings.tls, settings.connections_max) = (Some(server::acceptor()), 1),
            SettingsAreJudged => {
                settings.region = "elsewhere-1".to_owned();
                settings.live = bench::live(Behaviour { presigned_v2: false, ..Behaviour::default() });
            }
            FormatsAreKept => {
                settings.inline_bytes_max = formats::INLINE_BYTES;
                settings.live = bench::live(Behaviour { trusted_proxies: logs::proxies(), ..Behaviour::default() });
            }
            TransfersLookAhead => settings.blob_bytes = 100 << 10,
            WritesLeaveOrphans => settings.blob_bytes = slots::BLOB_BYTES,
            CopiesTakeLong => settings.blob_bytes = copies::BLOB_BYTES,
            SeatsGiveWay => settings.connections_max = random.random_range(5..10),
            LinesAreLogged if random.random_ratio(2, 3) => {
                settings.live = bench::live(Behaviour { trusted_proxies: logs::proxies(), ..Behaviour::default() })
            }
            FailuresAreLogged => settings.tls = Some(server::acceptor()),
            _ => {}
        }
        Bench::start(&store.cluster, format!("{self:?}").to_lowercase(), settings, random).await
    }

    async fn beside_others(self, store: &Store, random: ChaCha12Rng) -> Verdict {
        let bench = self.bench(store, random).await?;
        let verdict = match self {
            ClientsStall => connections::stall(bench).await,
            SeatsGiveWay => seats::give_way(bench).await,
            RequestsAreCounted => figures::requests(bench).await,
            UploadsCrawl => memory::uploads_crawl(bench).await,
            GatewayDelaysAnUpload => memory::gateway_delays(bench).await,
            BlobsEndEarly => memory::blobs_end_early(bench).await,
            UploadsBegin => memory::uploads_begin(bench).await,
            MemoryRunsOut => memory::runs_out(bench).await,
            DownloadsGiveBack => memory::downloads_give_back(bench).await,
            HandshakeGivesWay => seats::handshake_gives_way(bench).await,
            WritesLeaveOrphans => slots::orphans(bench, store).await,
            SlotsAreSilent => slots::silence(bench).await,
            ChangesAreAbandoned => buckets::changes_end(bench, store).await,
            LinesAreLogged => logs::lines(bench).await,
            SpoolsAreHarmed => logs::spools(bench).await,
            LinesFlood => logs::flood(bench).await,
            TargetsRefuse => events::targets_refuse(bench, store).await,
            KeysAreFetched => providers::on_demand(bench).await,
            SettingsAreJudged => settings::limits(bench).await,
            MinutesPass => minutes_pass(&bench).await,
            PartsAreDriven => providers::tokens_are_timed(),
            TablesFill => futures::future::try_join(repeats::calls_fill(&bench), races::rules_fill()).await.map(drop),
            SpoolFills => logs::spool_fills(bench).await,
            ChangesCrowd => buckets::changes_crowd(bench).await,
            FormatsAreKept => formats::are_kept(bench).await,
            OrphansAreProved => slots::orphans_are_proved(bench).await,
            BucketIsReplaced => races::bucket_is_replaced(bench).await,
            TransfersLookAhead => memory::transfers_look_ahead(bench).await,
            WritesAreHedged | SlotsAreBlamed | HealthIsAsked | StrangersCrowd | ObjectsAreReplaced | WritesAreRepeated
            | FailuresAreLogged | CopiesTakeLong | SlotsRefuse | ShardsRot | RangesAreRead => {
                unreachable!("it runs alone")
            }
        };
        verdict.map_err(|text| format!("{self:?}: {text}"))
    }
}

/// All that takes minutes shares one wait.
async fn minutes_pass(bench: &Bench) -> Verdict {
    futures::future::try_join3(providers::regularly(bench), logs::file_ages(bench), repeats::after_minutes(bench)).await.map(drop)
}
