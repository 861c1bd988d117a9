//! Measures the same cells on several stores in turns, and keeps the median round of each cell.
//!
//! Only one store runs at a time, in a fresh folder unless its variant keeps one. So its background work and its unsynced pages burden no other store.
//! SeaweedFS alone starts with the round and waits, empty and idle, because it stalls writes at first.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::cells::{self, Cell, Plan, Series, Verb};
use crate::minio::Minio;
use crate::seaweedfs::{self, Setup};
use crate::servers::{self, Server};
use crate::variants::{self, Variant};

/// A cell has regressed if its rate is below this share of the base's.
const REGRESSED_BELOW: f64 = 0.9;

/// A store to measure.
pub(crate) enum Contender {
    /// With the path of its binary.
    Keepstone(PathBuf),
    Variant(PathBuf, Variant),
    Garage(PathBuf),
    Minio(Minio),
    MinioCluster(Minio),
    SeaweedFs(Setup),
}

/// What was measured of one store. All stores have the same cells, in the same order.
pub(crate) struct Results {
    pub name: String,
    /// The index of the store of ours that this one is compared with.
    pub compared_with: usize,
    pub cells: Vec<Cell>,
    /// The most resident bytes in any round.
    pub resident_peak: u64,
}

impl Contender {
    /// Start it in `folder`, unless it is `waiting` there, and create the bucket of the cells.
    async fn start(&self, folder: &Path, waiting: Option<Server>) -> Result<Server, String> {
        let server = match self {
            Contender::Keepstone(binary) => servers::keepstone(binary, folder).await?,
            Contender::Variant(binary, variant) => return variant.start(binary, folder).await,
            Contender::Garage(binary) => servers::garage(binary, folder).await?,
            Contender::Minio(minio) => minio.start_six_drives(folder).await?,
            Contender::MinioCluster(minio) => minio.start_cluster(folder).await?,
            Contender::SeaweedFs(_) => waiting.expect("it starts with the round"),
        };
        cells::create_bucket(&server).await?;
        if matches!(self, Contender::Minio(minio) if minio.has_kms_key) {
            variants::encrypt(&server).await?;
        }
        Ok(server)
    }

    /// The variants of ours that it is compared with, the closest first. Without one it is the plain store.
    fn counterparts(&self) -> Vec<Variant> {
        match self {
            Contender::Variant(_, variant) => vec![*variant],
            Contender::Minio(minio) if minio.has_tls => vec![Variant::Tls],
            Contender::Minio(minio) if minio.has_kms_key => vec![Variant::Encrypted],
            Contender::MinioCluster(minio) if minio.has_tls => vec![Variant::ZonesTls, Variant::Zones],
            Contender::MinioCluster(_) | Contender::SeaweedFs(Setup::Cluster) => vec![Variant::Zones],
            _ => Vec::new(),
        }
    }
}

/// Measure all `contenders`, each with its name. Their data lies in `folder`.
pub(crate) async fn run(contenders: &[(String, Contender)], plan: &Plan, folder: &Path) -> Result<Vec<Results>, String> {
    let mut all = Vec::new();
    for (index, (name, contender)) in contenders.iter().enumerate() {
        // Our variants stand before those of the base, and before the peers.
        let position = |wanted: Variant| {
            contenders[..index].iter().position(|(_, other)| matches!(other, Contender::Variant(_, variant) if *variant == wanted))
        };
        let compared_with = contender.counterparts().into_iter().find_map(position).unwrap_or(0);
        all.push(Results { name: name.clone(), compared_with, cells: Vec::new(), resident_peak: 0 });
    }
    for (_, series) in Series::ALL.into_iter().filter(|(_, series)| plan.series.is_empty() || plan.series.contains(series)) {
        let mut rounds = vec![Vec::new(); contenders.len()];
        for round in 0..plan.rounds {
            let mut waiting = start_ahead(contenders, folder).await?;
            // Each round begins with another store.
            for index in (0..contenders.len()).map(|turn| (turn + round) % contenders.len()) {
                let (name, contender) = &contenders[index];
                eprintln!("{name}, round {} of {}", round + 1, plan.rounds);
                let folder = &folder.join(index.to_string());
                let server = contender.start(folder, waiting.remove(&index)).await?;
                rounds[index].push(cells::run(&server, plan, series, round).await.map_err(|error| format!("{name}: {error}"))?);
                all[index].resident_peak = all[index].resident_peak.max(server.resident_peak());
                drop(server);
                servers::make_empty(folder)?;
                Command::new("sync").status().map_err(|error| format!("cannot start sync: {error}"))?;
            }
        }
        all.iter_mut().zip(&rounds).for_each(|(results, rounds)| results.cells.extend(medians(rounds)));
    }
    Ok(all)
}

/// Start all setups of SeaweedFS at once. They are returned by index, which also names their folders.
async fn start_ahead(contenders: &[(String, Contender)], folder: &Path) -> Result<BTreeMap<usize, Server>, String> {
    let mut starting = Vec::new();
    for (index, (_, contender)) in contenders.iter().enumerate() {
        if let Contender::SeaweedFs(setup) = contender {
            starting.push((index, runtime::task::spawn(seaweedfs::start(folder.join(index.to_string()), *setup))));
        }
    }
    let mut started = BTreeMap::new();
    for (index, task) in starting {
        started.insert(index, task.await?);
    }
    Ok(started)
}

/// Of each cell, the round with the median rate; the slower one of two. The processor time has a median of its own, the higher one of two.
fn medians(rounds: &[Vec<Cell>]) -> Vec<Cell> {
    let median = |index: usize| {
        let mut cells: Vec<&Cell> = rounds.iter().map(|round| &round[index]).collect();
        let cpu_by_round: Vec<Duration> = cells.iter().map(|cell| cell.cpu).collect();
        let mut sorted = cpu_by_round.clone();
        sorted.sort_unstable();
        cells.sort_by(|one, other| one.operations_per_s().total_cmp(&other.operations_per_s()));
        Cell { cpu: sorted[sorted.len() / 2], cpu_by_round, ..cells[(cells.len() - 1) / 2].clone() }
    };
    (0..rounds[0].len()).map(median).collect()
}

/// One line for each cell in which `ours` lost more than a tenth of the rate of `base`.
pub(crate) fn regressions(ours: &Results, base: &Results) -> Vec<String> {
    let lost = |(ours, base): (&Cell, &Cell)| {
        let share = ours.operations_per_s() / base.operations_per_s();
        // The rate under load is set, not measured.
        (share < REGRESSED_BELOW && ours.verb != Verb::GetUnderLoad)
            .then(|| format!("{}: {:.0} % slower", ours.name(), (1.0 - share) * 100.0))
    };
    ours.cells.iter().zip(&base.cells).filter_map(lost).collect()
}
