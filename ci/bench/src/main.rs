//! `cargo ci bench`: S3 on loopback against the release build, against the machine's own limits measured in the same
//! run, and against MinIO, SeaweedFS and Garage if they are installed. Ratios count, not absolute numbers: other work on the machine
//! slows all of them alike.
//!
//! Bodies are incompressible and never repeated. Client and server share the machine's processors.
#![expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "starts processes and measures the bare machine")]

mod budget;
mod ceilings;
mod cells;
mod certificate;
mod copies;
mod idle;
mod limits;
mod minio;
mod namespace;
mod partitions;
mod report;
mod root;
mod rounds;
mod seaweedfs;
mod select;
mod servers;
mod store;
mod tenants;
mod upkeep;
mod variants;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use budget::MetadataBudget;
use cells::{Plan, Series};
use minio::Minio;
use rounds::Contender;
use seaweedfs::Setup;
use store::Store;
use upkeep::rebuild;
use variants::Variant;

const HELP: &str = "\
Usage: cargo ci bench [OPTIONS]
  --quick           one round, 1 s a cell, 2,000 keys in the listing
  --large           only `requests`, beside MinIO and the base: the series 64m unless --series is given, 2 s a cell
  --against BASE    also measure this commit or binary, with the variants and in `idle` and `rebuild` too;
                    fail if a cell of `requests` is more than 10 % slower than there
  --also VARIANT    also measure Keepstone so. encrypted: with SSE-S3; policies: for a user, under two policies;
                    stored=N: with N objects in the bucket; zones: six processes in three zones, beside six of MinIO and of SeaweedFS.
                    tls: over HTTPS; zones-tls: three zones over HTTPS. MinIO runs with SSE-S3 and TLS too. Can be repeated
  --series NAME     of `requests`, only 4k, 64k, 1m, 64m, list, or parts: multipart uploads and ranged GETs, 8 of 8 MiB at once.
                    Can be repeated (default: all)
  --rounds N        how often each cell of `requests` is measured; the median counts (default 3)
  --seconds N       longest time of a cell (default 8)
  --list-keys N     keys in the listing (default 100000)
  --pending N       most pending versions of `backlog` (default 50000)
  --import-keys N   small objects of `import` (default 5000); its large ones have an eighth of --bytes-max
  --nodes N         made-up nodes of `root`. Can be repeated (default: 100, 1000 and 10000)
  --bytes-max SIZE  most bytes that a cell writes, in MiB (default 2048)
  --no-garage       leave Garage out even if it is installed
  --no-seaweedfs    the same for SeaweedFS
  --no-seaweedfs-default
                    measure SeaweedFS only with its fsync option
  --no-minio        the same for MinIO, and with it the cells of `import`
  --only NAME       requests: PUT, GET and LIST; beside: PUT and GET while a drive is rebuilt, and while all are scrubbed;
                    idle: the first start, and what a store takes and writes at rest, beside MinIO;
                    rebuild: a lost drive, beside MinIO's healing;
                    balance: added drives fill, beside PUT and GET; deletes: until space is given back;
                    reencode: a change of the scheme;
                    fairness: a quiet account beside a flooding one; usage: `keepstone usage` of 10,000 buckets;
                    paused: PUT under a paused replication link; lag: of replication; backlog: memory of pending versions;
                    import: from MinIO, beside `rclone copy`;
                    partitions: PUT, GET and LIST at 4, 64 and 256 partitions (4 and 16 with --quick), and the pause of a split;
                    most-keys, most-buckets, most-partitions: a store at that limit (a 16th of it with --quick);
                    root: the root group against made-up nodes, with drives 80 % full, or 4 % with --quick;
                    select: queries over 1 GiB of CSV, beside MinIO if it is installed. Can be repeated (default: all)
  --only features   instead of all that, every feature at two inputs. It has options of its own: add --help
  --data DIR        where the servers keep their data (default: below the output folder)
";

struct Options {
    keepstone: PathBuf,
    out: PathBuf,
    data: Option<PathBuf>,
    plan: Plan,
    sizes: copies::CopySizes,
    nodes: Vec<u64>,
    garage: bool,
    minio: bool,
    seaweedfs: bool,
    seaweedfs_default: bool,
    /// Whether this process has a network namespace of its own.
    is_isolated: bool,
    /// The binary to compare with.
    base: Option<PathBuf>,
    variants: Vec<Variant>,
    /// Cells that were chosen; all if there are none.
    only: Vec<String>,
}

/// The cells of [`cells`].
const REQUESTS: &str = "requests";

impl Options {
    fn wants(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| only == name)
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments.first().is_some_and(|first| first == root::voter::FLAG) {
        return exit_code(runtime::process::block_on(root::voter::serve(&arguments[1..])));
    }
    let options = match parse(arguments) {
        Ok(Some(options)) => options,
        Ok(None) => {
            print!("{HELP}");
            return ExitCode::SUCCESS;
        }
        Err(reason) => {
            eprintln!("bench: {reason}\n{HELP}");
            return ExitCode::from(2);
        }
    };
    exit_code(runtime::process::block_on(run(options)))
}

fn exit_code(outcome: Result<(), impl std::fmt::Display>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("bench: {reason}");
            ExitCode::FAILURE
        }
    }
}

fn parse(arguments: Vec<String>) -> Result<Option<Options>, String> {
    let mut options = Options {
        keepstone: PathBuf::from("target/release/keepstone"),
        out: PathBuf::from("target/bench"),
        data: None,
        plan: Plan { cell: Duration::from_secs(8), list_keys: 100_000, bytes_max: 2 << 30, rounds: 3, quick: false, series: Vec::new() },
        sizes: copies::CopySizes::default(),
        nodes: Vec::new(),
        garage: true,
        minio: true,
        seaweedfs: true,
        seaweedfs_default: true,
        is_isolated: false,
        base: None,
        variants: Vec::new(),
        only: Vec::new(),
    };
    let mut is_large = false;
    let mut rest = arguments.into_iter();
    while let Some(argument) = rest.next() {
        let mut value = || rest.next().ok_or_else(|| format!("{argument} needs a value"));
        let number = |text: String| text.parse::<u64>().map_err(|_| format!("\"{text}\" is no number"));
        match argument.as_str() {
            "--keepstone" => options.keepstone = value()?.into(),
            "--out" => options.out = value()?.into(),
            "--data" => options.data = Some(value()?.into()),
            "--quick" => {
                options.plan =
                    Plan { cell: Duration::from_secs(1), list_keys: 2000, bytes_max: 256 << 20, rounds: 1, quick: true, ..options.plan }
            }
            "--large" => {
                options.plan = Plan { cell: Duration::from_secs(2), bytes_max: 1 << 30, quick: true, ..options.plan };
                (is_large, options.garage, options.seaweedfs) = (true, false, false);
                options.only.push(REQUESTS.to_owned());
            }
            "--seconds" => options.plan.cell = Duration::from_secs(number(value()?)?.max(1)),
            "--list-keys" => options.plan.list_keys = number(value()?)?,
            "--pending" => options.sizes.pending = Some(number(value()?)?.max(1000)),
            "--import-keys" => options.sizes.import_keys = Some(number(value()?)?.max(100)),
            "--bytes-max" => options.plan.bytes_max = number(value()?)? << 20,
            "--nodes" => match number(value()?)? {
                nodes if root::NODES.contains(&nodes) => options.nodes.push(nodes),
                _ => return Err(format!("--nodes must be from {} to {}", root::NODES.start(), root::NODES.end())),
            },
            "--only" => {
                let name = value()?;
                if name != REQUESTS
                    && name != partitions::NAME
                    && name != idle::NAME
                    && name != rebuild::NAME
                    && name != root::NAME
                    && name != select::NAME
                    && !ceilings::NAMES.contains(&name.as_str())
                    && !copies::NAMES.contains(&name.as_str())
                    && !tenants::NAMES.contains(&name.as_str())
                    && !upkeep::NAMES.contains(&name.as_str())
                {
                    return Err(format!("no cells \"{name}\""));
                }
                options.only.push(name);
            }
            "--series" => {
                let name = value()?;
                let (_, series) =
                    Series::ALL.into_iter().find(|(known, _)| *known == name).ok_or_else(|| format!("no series \"{name}\""))?;
                options.plan.series.push(series);
            }
            "--also" => options.variants.push(Variant::parse(&value()?)?),
            "--no-garage" => options.garage = false,
            "--no-minio" => options.minio = false,
            "--no-seaweedfs" => options.seaweedfs = false,
            "--no-seaweedfs-default" => options.seaweedfs_default = false,
            "--rounds" => options.plan.rounds = number(value()?)?.max(1) as usize,
            "--against" => options.base = Some(value()?.into()),
            namespace::ISOLATED => options.is_isolated = true,
            "--help" | "-h" => return Ok(None),
            other => return Err(format!("no option \"{other}\"")),
        }
    }
    if is_large && options.plan.series.is_empty() {
        options.plan.series.push(Series::LARGE);
    }
    if (!options.variants.is_empty() || !options.plan.series.is_empty()) && !options.wants(REQUESTS) {
        return Err(format!("--also and --series are about the cells of `{REQUESTS}`: add --only {REQUESTS}"));
    }
    if options.base.is_some() && ![REQUESTS, idle::NAME, rebuild::NAME].into_iter().any(|name| options.wants(name)) {
        return Err("--against is about the cells of `requests`, `idle` and `rebuild`: add one of them with --only".to_owned());
    }
    if !options.nodes.is_empty() && !options.wants(root::NAME) {
        return Err("--nodes is about the cells of `root`: add --only root".to_owned());
    }
    if !options.minio && options.only.iter().any(|name| name == copies::IMPORT) {
        return Err("the cells of `import` read from MinIO: remove --no-minio".to_owned());
    }
    Ok(Some(options))
}

async fn run(options: Options) -> Result<(), String> {
    let wants_minio =
        options.minio && [REQUESTS, idle::NAME, rebuild::NAME, select::NAME, copies::IMPORT].into_iter().any(|name| options.wants(name));
    let minio = if wants_minio { Minio::find(options.is_isolated) } else { None };
    let budget = options.wants(REQUESTS).then(|| MetadataBudget::fix(&options.out.join("keepstone-bench-launchers"))).transpose()?;
    let contenders = budget.as_ref().map(|budget| contenders(&options, budget, minio.as_ref())).transpose()?.unwrap_or_default();
    // A folder of our own, because it is removed at the end.
    let data = options.data.as_ref().unwrap_or(&options.out).join("keepstone-bench-data");
    let fail = |error: std::io::Error| format!("{}: {error}", data.display());
    std::fs::create_dir_all(&options.out).map_err(fail)?;
    // A run that was stopped may have left a store half filled.
    servers::make_empty(&data)?;

    if cfg!(debug_assertions) {
        eprintln!("This driver is not optimised, so the client limits the rates. `cargo ci bench` builds one that is.");
    }
    eprintln!("measuring the machine");
    let limits = limits::measure(&data.join("limits"), options.plan.quick).map_err(fail)?;

    let results = rounds::run(&contenders, &options.plan, &data.join(REQUESTS)).await?;
    let mut upkeep = Vec::new();
    let mut stores = vec![Store::Ours(&options.keepstone)];
    stores.extend(options.base.as_deref().map(Store::Base));
    stores.extend(minio.as_ref().map(Store::Minio));
    if options.wants(idle::NAME) {
        upkeep.extend(idle::run(&stores, &data.join(idle::NAME), &options.plan).await?);
        let _ = std::fs::remove_dir_all(data.join(idle::NAME));
    }
    if options.wants(rebuild::NAME) {
        upkeep.extend(rebuild::run(&stores, &data.join(rebuild::NAME), &options.plan, &limits).await?);
        let _ = std::fs::remove_dir_all(data.join(rebuild::NAME));
    }
    for name in upkeep::NAMES.into_iter().filter(|name| options.wants(name)) {
        upkeep.extend(upkeep::run(name, &options.keepstone, &data.join(name), &options.plan).await?);
        let _ = std::fs::remove_dir_all(data.join(name));
    }
    for name in copies::NAMES.into_iter().filter(|name| options.wants(name)) {
        upkeep.extend(copies::run(name, &options.keepstone, minio.as_ref(), &data.join(name), &options.plan, &options.sizes).await?);
        let _ = std::fs::remove_dir_all(data.join(name));
    }
    if options.wants(select::NAME) {
        upkeep.extend(select::run(&options.keepstone, minio.as_ref(), &data.join(select::NAME), &options.plan).await?);
    }
    for name in tenants::NAMES.into_iter().filter(|name| options.wants(name)) {
        upkeep.extend(tenants::run(name, &options.keepstone, &data.join(name), &options.plan).await?);
    }
    if options.wants(partitions::NAME) {
        upkeep.extend(partitions::run(&options.keepstone, &data.join(partitions::NAME), &options.plan).await?);
        let _ = std::fs::remove_dir_all(data.join(partitions::NAME));
    }
    for name in ceilings::NAMES.into_iter().filter(|name| options.wants(name)) {
        upkeep.extend(ceilings::run(name, &options.keepstone, &data.join(name), &options.plan).await?);
        let _ = std::fs::remove_dir_all(data.join(name));
    }
    if options.wants(root::NAME) {
        upkeep.extend(root::run(&options.nodes, &data.join(root::NAME), &options.plan).await);
    }
    let table = report::table(&limits, &results, budget.as_ref(), &upkeep);
    println!("{table}");
    let garage = contenders.iter().find(|(_, contender)| matches!(contender, Contender::Garage(_)));
    let json = report::json(&limits, &results, budget.as_ref(), garage.map(|(version, _)| version.as_str()), &upkeep);
    let seconds = runtime::time::wall_ms() / 1000;
    for (name, text) in [(format!("{seconds}.json"), &json), (format!("{seconds}.md"), &table)] {
        let path = options.out.join(name);
        std::fs::write(&path, text).map_err(|error| format!("{}: {error}", path.display()))?;
        eprintln!("written: {}", path.display());
    }
    let _ = std::fs::remove_dir_all(&data);
    let slower = if options.base.is_some() && options.wants(REQUESTS) { rounds::regressions(&results[0], &results[1]) } else { Vec::new() };
    slower.is_empty().ok_or_else(|| format!("slower than the base:\n  {}", slower.join("\n  ")))
}

/// The stores to measure, with their names: ours, then the base and our variants, then the installed peers. May start this program again, isolated.
fn contenders(options: &Options, budget: &MetadataBudget, minio: Option<&Minio>) -> Result<Vec<(String, Contender)>, String> {
    let ours = budget.launcher("ours", &options.keepstone)?;
    let base = options.base.as_ref().map(|binary| budget.launcher("base", binary)).transpose()?;
    let mut all = vec![("keepstone".to_owned(), Contender::Keepstone(ours.clone()))];
    all.extend(base.clone().map(|binary| ("base".to_owned(), Contender::Keepstone(binary))));
    all.extend(options.variants.iter().map(|variant| (variant.name(), Contender::Variant(ours.clone(), *variant))));
    if let Some(base) = &base {
        // A filled store is kept between rounds, and belongs to our binary.
        let variants = options.variants.iter().filter(|variant| !matches!(variant, Variant::Stored(_)));
        all.extend(variants.map(|variant| (format!("base {}", variant.name()), Contender::Variant(base.clone(), *variant))));
    }
    if let Some(minio) = minio {
        let has = |variant: Variant| options.variants.contains(&variant);
        let setups = [
            (true, "", Contender::Minio(minio.clone())),
            (has(Variant::Encrypted), " encrypted", Contender::Minio(minio.with_kms_key())),
            (has(Variant::Tls), " over TLS", Contender::Minio(minio.with_tls())),
            (has(Variant::Zones), " cluster", Contender::MinioCluster(minio.clone())),
            (has(Variant::Zones) || has(Variant::ZonesTls), " cluster over TLS", Contender::MinioCluster(minio.with_tls())),
        ];
        let wanted = setups.into_iter().filter(|(is_wanted, ..)| *is_wanted);
        all.extend(wanted.map(|(_, suffix, contender)| (format!("{}{suffix}", minio.name), contender)));
    }
    if options.seaweedfs {
        match seaweedfs::find() {
            None => eprintln!("SeaweedFS is left out: `weed` is not on PATH"),
            Some(name) if !options.is_isolated => eprintln!("{name} is left out: {}", namespace::isolate()),
            Some(name) => {
                let has_zones = options.variants.contains(&Variant::Zones);
                let setups = [Some(Setup::Fsync), options.seaweedfs_default.then_some(Setup::Default), has_zones.then_some(Setup::Cluster)];
                all.extend(setups.into_iter().flatten().map(|setup| (setup.name(&name), Contender::SeaweedFs(setup))));
            }
        }
    }
    if options.garage {
        match servers::find_garage() {
            None => eprintln!("Garage is left out: `garage` is not on PATH"),
            Some((binary, version)) => all.push((version, Contender::Garage(binary))),
        }
    }
    Ok(all)
}
