//! The `keepstone` binary: command line, configuration, logging, signals.

// Must come first: its `println!` shadows the standard one in the modules below.
#[macro_use]
mod output;
mod accounts;
mod allocator;
mod certificate;
mod files;
mod identities;
mod keys;
mod new_drive;
mod policies;
mod providers;
mod roles;
mod secret_watch;
mod store_flags;
mod targets;
mod tls_flags;
mod up;

use certificate::CertificateFiles;
use clap::{Parser, Subcommand};
use node::operator::{Operator, line};
use node::{drives, founding, recover, settings};
use protocol::{DriveId, GroupId, NodeId, ReplicaId};
use runtime::disk::Disk;
use runtime::process::stop_requested;
use secret_watch::SecretWatch;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use up::Up;

/// Why a command failed. `main` prints it.
type Failure = Box<dyn std::error::Error>;

/// Keepstone: an S3-compatible object store, erasure coded over drives, machines and availability zones.
#[derive(Parser)]
#[command(name = "keepstone", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    /// What is logged to stderr: error, warn, info, debug, or `crate=level` pairs
    #[arg(long, global = true, default_value = "warn", value_name = "FILTER")]
    log: String,
}

#[derive(Subcommand)]
enum Command {
    Up(Box<Up>),
    /// Format this node's drives for a NEW cluster. Run it once, before the cluster's first start
    Bootstrap {
        /// The node's configuration file
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Replace a failed drive
    Drive {
        #[command(subcommand)]
        command: new_drive::Drive,
    },
    /// Show, repair and recover the metadata groups
    Group {
        #[command(subcommand)]
        command: Group,
    },
    /// Create, list, change and remove accounts, which own buckets and users
    Account {
        #[command(subcommand)]
        command: accounts::AccountCommand,
    },
    /// Add, list and remove the webhooks that buckets send events to
    Target {
        #[command(subcommand)]
        command: targets::TargetCommand,
    },
    /// Store, attach and test the policies of users
    Policy {
        #[command(subcommand)]
        command: policies::PolicyCommand,
    },
    /// Create, list and remove roles, which give temporary credentials their rights
    Role {
        #[command(subcommand)]
        command: roles::RoleCommand,
    },
    /// Create, list and remove the OpenID Connect providers whose tokens roles may trust, such as a Kubernetes cluster
    Oidc {
        #[command(subcommand)]
        command: providers::ProviderCommand,
    },
    /// Create, list, restrict, rotate, disable and remove S3 identities
    Identity {
        #[command(subcommand)]
        command: identities::Identity,
    },
    /// Create, list, rotate and retire the keys of server-side encryption; back up the store secret
    Key {
        #[command(subcommand)]
        command: keys::Key,
    },
    /// Print a new random secret, for the cluster's `secret_file` or `store_secret_file`
    Secret,
    /// Show the health of a cluster or of `keepstone up`, and what to do about problems. Exits with 0 only if all is well
    Status {
        /// The configuration file of any node of the cluster
        #[arg(long, value_name = "FILE", conflicts_with = "data")]
        config: Option<PathBuf>,
        /// The data folder of a `keepstone up`
        #[arg(long, value_name = "DIR", default_value = up::DATA)]
        data: PathBuf,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Print the cluster-wide settings that were fixed at bootstrap
    Settings {
        /// The configuration file of any node of the cluster
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Run one node of a cluster
    Node {
        /// The node's configuration file
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// Write this node's status to FILE as JSON every second
        #[arg(long, value_name = "FILE")]
        status_file: Option<PathBuf>,
    },
}

/// How long a command waits for the cluster to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// How long a command waits for the nodes to send the bootstrap record.
const FIND_WAIT: Duration = Duration::from_secs(2);

#[derive(Subcommand)]
enum Group {
    /// Show each group's replicas, its leader, and replacements in progress
    Status {
        /// The configuration file of any node of the cluster
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Declare a drive permanently lost, and wait until its metadata replicas are rebuilt on other drives.
    ///
    /// Use this only if the drive's data will not come back: the drive never gets a replica again. Each group needs a majority without it.
    /// The command is safe to repeat
    Replace {
        /// The configuration file of any node of the cluster
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// The drive's number, as `group status` prints it
        #[arg(long, value_name = "NUMBER")]
        drive: u64,
        /// Stop waiting after this time; the replacement continues
        #[arg(long, value_name = "SECONDS", default_value_t = 600)]
        wait: u64,
    },
    /// Read the drives of stopped nodes. Show each group's replicas, which one a recovery would use, and what it might lose. Changes
    /// nothing
    Inspect {
        /// Drive folders, from as many nodes as possible
        #[arg(required = true, value_name = "DIR")]
        drives: Vec<PathBuf>,
    },
    /// Recover a group from one replica after most of its voters are PERMANENTLY lost. Changes nothing without --apply
    ///
    /// This is the last resort. Commands that only the lost voters had are gone, even acknowledged ones. Stop the nodes first, and pass
    /// every drive that can be read. The group is recovered from the newest replica, on that replica's drive. Recover each group that has
    /// no quorum, the root group (0) first. Then start the nodes: the root group adds new voters
    Recover {
        /// The group's number, as `group inspect` prints it
        #[arg(long, value_name = "NUMBER")]
        group: u64,
        /// The permanently lost voters, as `group inspect` prints them. With --from, it may include voters on these drives, to give up
        /// their data
        #[arg(long, value_name = "REPLICA", value_delimiter = ',')]
        lost: Vec<u64>,
        /// Recover from this replica instead of the best one
        #[arg(long, value_name = "REPLICA")]
        from: Option<u64>,
        /// Carry out the recovery. Without this flag, only print the plan and what would be lost
        #[arg(long)]
        apply: bool,
        /// Drive folders
        #[arg(required = true, value_name = "DIR")]
        drives: Vec<PathBuf>,
    },
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    if let Err(reason) = start_logging(&cli.log) {
        eprintln!("keepstone: --log: {reason}");
        return ExitCode::from(2);
    }
    if let Err(error) = runtime::process::forbid_core_dumps() {
        tracing::warn!(%error, "a crash may write the memory of this process, with its secrets, to a file");
    }
    if let Err(error) = runtime::process::raise_open_files() {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
    let outcome = runtime::process::block_on(async move {
        match cli.command {
            Command::Up(up) => run_up(*up).await,
            Command::Bootstrap { config } => bootstrap(&config).await,
            Command::Group { command: Group::Inspect { drives } } => inspect_groups(&drives),
            Command::Group { command: Group::Recover { group, lost, from, apply, drives } } => {
                let lost = lost.into_iter().map(ReplicaId).collect();
                recover_group(GroupId(group), &recover::RecoveryRequest { from: from.map(ReplicaId), lost }, apply, &drives)
            }
            Command::Group { command: Group::Status { config } } => group_status(&config).await,
            Command::Group { command: Group::Replace { config, drive, wait } } => {
                replace_drive(&config, DriveId(drive), Duration::from_secs(wait)).await
            }
            Command::Account { command } => accounts::run(command).await,
            Command::Target { command } => targets::run(command).await,
            Command::Policy { command } => policies::run(command).await,
            Command::Role { command } => roles::run(command).await,
            Command::Oidc { command } => providers::run(command).await,
            Command::Drive { command } => Ok(new_drive::run(command).await?),
            Command::Identity { command } => identities::run(command).await,
            Command::Key { command } => keys::run(command).await,
            Command::Secret => {
                println!("{}", files::new_cluster_secret());
                Ok(())
            }
            Command::Settings { config } => shared_settings(&config).await,
            Command::Status { config, data, json } => status(config.as_deref(), &data, json).await,
            Command::Node { config, status_file } => run_node(&config, status_file).await,
        }
    });
    match outcome.and_then(|()| Ok(output::check()?)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("keepstone: {reason}");
            if reason.to_string().contains(runtime::disk::IN_USE) {
                eprintln!("Keepstone may be running already on this folder: use that one, or stop it first");
            }
            ExitCode::FAILURE
        }
    }
}

/// s3s logs bodies and authorization headers: it stays silent, the gateway logs for itself.
fn start_logging(filter: &str) -> Result<(), Failure> {
    if let Some(directive) = filter.split(',').map(str::trim).find(|part| part.starts_with("s3s") && !part.ends_with("=off")) {
        return Err(format!("{directive}: s3s would log valid signatures and request bodies; use gateway=debug").into());
    }
    // A directive for spans would let events through that their crate's does not.
    let no_s3s = filter_fn(|metadata| !metadata.target().starts_with("s3s"));
    let filter = tracing_subscriber::EnvFilter::try_new(format!("{filter},s3s=off"))?;
    let colours = output::may_colour(std::env::var_os("NO_COLOR").as_deref());
    // The subscriber would panic when it reports a closed stderr on stderr.
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).with_ansi(colours);
    lines.log_internal_errors(false).finish().with(no_s3s).init();
    Ok(())
}

async fn run_up(up: Up) -> Result<(), Failure> {
    let status_file = up.status_file.clone();
    let running = up.start().await?;
    // Polled second, when signals are listened for: a script may answer the banner with one at once.
    let announced = async {
        print!("{}", running.banner);
        running.identity.watch().await
    };
    runtime::select! {
        ended = run_until(stop_requested(), running.node, running.certificate, None, status_file) => ended,
        never = announced => match never {},
    }
}

async fn bootstrap(config: &Path) -> Result<(), Failure> {
    let config = files::read_node_config(config)?;
    // Checked only here, so that existing clusters with such a secret still start.
    if [&config.secrets.cluster, &config.secrets.store].into_iter().chain(&config.secrets.second).any(files::is_guessable) {
        return Err(
            "the cluster secret or the store secret is easy to guess: make one with `keepstone secret`, for all nodes of the new cluster"
                .into(),
        );
    }
    let bootstrap = settings::bootstrap(&config.cluster)?;
    founding::permit(&line(&bootstrap.map, &config.secrets), NodeId(config.file.node), &bootstrap).await?;
    for drive in &config.drives {
        files::create_folder(drive)?;
    }
    let node = NodeId(config.file.node);
    let slots = up::open_folders(node, &config.drives);
    drives::bootstrap(bootstrap.map.cluster, node, &slots)?;
    println!("{} drives of node {node} belong to cluster {}", config.drives.len(), bootstrap.map.cluster);
    Ok(())
}

type Drives = Vec<(DriveId, Arc<dyn Disk>)>;

/// Opens and locks the drives in these folders.
fn drives_at(paths: &[PathBuf]) -> Result<Drives, String> {
    let mut drives = Vec::new();
    for path in paths {
        let told = |reason: String| format!("{}: {}", path.display(), drives::without_label(&path.display().to_string(), &reason));
        if !files::exists(path) {
            return Err(told("there is no such folder".to_owned()));
        }
        let disk = runtime::disk::open_folder(path).map_err(|error| told(error.to_string()))?;
        match drive::inspect(&disk).map_err(|error| told(error.to_string()))? {
            drive::Inspection::Formatted(identity) if drives.iter().any(|(drive, _)| *drive == identity.drive) => {
                return Err(told(format!(
                    "another given folder also holds drive {}: one is a copy, pass only the newer one",
                    identity.drive
                )));
            }
            drive::Inspection::Formatted(identity) => drives.push((identity.drive, disk)),
            drive::Inspection::NewerFormat { detail } => return Err(told(detail)),
            _ => return Err(told("not a Keepstone drive".to_owned())),
        }
    }
    Ok(drives)
}

fn inspect_groups(paths: &[PathBuf]) -> Result<(), Failure> {
    let (surveys, unreadable) = node::survey::survey(&drives_at(paths)?);
    surveys.iter().for_each(|survey| print!("{survey}"));
    unreadable.iter().for_each(|reason| println!("{reason}"));
    println!("other drives may hold newer replicas: inspect all readable drives together before you decide");
    Ok(())
}

fn recover_group(group: GroupId, wish: &recover::RecoveryRequest, apply: bool, paths: &[PathBuf]) -> Result<(), Failure> {
    let drives = drives_at(paths)?;
    let (surveys, unreadable) = node::survey::survey(&drives);
    unreadable.iter().for_each(|reason| println!("{reason}"));
    let survey = surveys.into_iter().find(|survey| survey.group == group).ok_or(recover::Refusal::Nothing)?;
    print!("{survey}");
    let plan = recover::plan(&survey, wish, runtime::time::wall_ms() / 1000, runtime::entropy::u64())?;
    print!("{plan}");
    if !apply {
        println!("nothing was changed; add --apply to recover the group");
        return Ok(());
    }
    let done = recover::carry_out(&plan, &drives, &settings::ConsensusSettings::default())?;
    let to = plan.refounding.whole_to;
    let new = done.members.voters.first().map_or(ReplicaId(0), |voter| voter.replica);
    println!(
        "group {group} is recovered as replica {new} on {}, with all entries to {to}: start its node; the root group will add voters",
        plan.label
    );
    println!("see `keepstone group status`; for each lost drive, run: keepstone group replace --config FILE --drive NUMBER");
    Ok(())
}

async fn operator(config: &Path) -> Result<Operator, Failure> {
    let config = files::read_node_config(config)?;
    let (configured, _) = settings::configured(&config.cluster)?;
    Ok(Operator::find(&configured, config.secrets, runtime::time::now() + FIND_WAIT).await)
}

async fn group_status(config: &Path) -> Result<(), Failure> {
    let status = operator(config).await?.status(runtime::time::now() + ANSWER_WAIT).await?;
    print!("{status}");
    Ok(())
}

async fn status(config: Option<&Path>, data: &Path, json: bool) -> Result<(), Failure> {
    let until = |wait| runtime::time::now() + wait;
    let overview = match config {
        None => {
            let (running, secrets) = up::running_on(data)?;
            Operator::find(&running, secrets, until(FIND_WAIT)).await.overview(until(ANSWER_WAIT)).await
        }
        Some(config) => {
            let config = files::read_node_config(config)?;
            let (configured, faults) = settings::configured(&config.cluster)?;
            let operator = Operator::find(&configured, config.secrets, until(FIND_WAIT)).await;
            let mut overview = operator.overview(until(ANSWER_WAIT)).await;
            // The file may have been edited since its node began.
            let differences = operator.founded().differences(&configured);
            overview.add_not_in_force(NodeId(config.file.node), faults.iter().map(ToString::to_string).chain(differences).collect());
            overview
        }
    };
    if json {
        println!("{}", overview.json());
    } else {
        print!("{overview}");
    }
    if overview.is_well() { Ok(()) } else { Err("not all is well".into()) }
}

async fn shared_settings(config: &Path) -> Result<(), Failure> {
    let config = files::read_node_config(config)?;
    let (configured, faults) = settings::configured(&config.cluster)?;
    let operator = Operator::find(&configured, config.secrets, runtime::time::now() + FIND_WAIT).await;
    let founded = operator.founding(runtime::time::now() + ANSWER_WAIT).await?;
    println!("id = \"{}\"", founded.map.cluster);
    println!("region = \"{}\"", founded.region);
    println!("scheme = \"{}\"", founded.scheme);
    println!("best_effort = {}", founded.best_effort);
    println!("partitions = {}", founded.partitions.len());
    for difference in faults.iter().map(ToString::to_string).chain(founded.differences(&configured)) {
        eprintln!("the cluster's file of this node differs: {difference}");
    }
    Ok(())
}

async fn replace_drive(config: &Path, drive: DriveId, wait: Duration) -> Result<(), Failure> {
    let operator = operator(config).await?;
    let until = runtime::time::now() + wait;
    operator.lose_drive(drive, runtime::time::now() + ANSWER_WAIT).await?;
    let mut told = None;
    loop {
        // The root group may be changing its own members, so a failed query is retried.
        if let Ok(status) = operator.status(runtime::time::now() + ANSWER_WAIT).await {
            let left = status.left_on(drive);
            if told != Some(left) {
                println!("drive {drive}: {left} replicas left to replace");
                told = Some(left);
            }
            if left == 0 {
                return Ok(());
            }
        }
        if runtime::time::now() >= until {
            return Err(format!(
                "drive {drive} is declared lost, but some of its replicas are not replaced yet; see `keepstone group status`"
            )
            .into());
        }
        runtime::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn run_node(config: &Path, status_file: Option<PathBuf>) -> Result<(), Failure> {
    let config = files::read_node_config(config)?;
    up::check_credentials(&config.credentials)?;
    let (cluster, faults) = settings::configured(&config.cluster)?;
    let node = NodeId(config.file.node);
    let (s3, configured) = (&config.file.s3, cluster.region.clone());
    let mut gateway = up::gateway_settings(s3.listen, &cluster.region, &config.credentials, s3.domains.clone(), s3.presigned_v2);
    gateway.trusted_proxies = s3.trusted_proxies.clone();
    gateway.bytes_max = s3.bytes_max;
    gateway.connections_max = s3.connections_max;
    let certificate = config.tls.as_ref().map(|(chain, key)| CertificateFiles::open(chain, key)).transpose()?;
    gateway.tls = certificate.as_ref().map(CertificateFiles::acceptor);
    if certificate.is_none() {
        certificate::warn_if_exposed(s3.listen, "set `tls_certificate` and `tls_key` under `[s3]`");
    }
    let scheme = if certificate.is_some() { "https" } else { "http" };
    let settings = settings::Settings {
        node,
        secrets: config.secrets.clone(),
        configured: cluster,
        faults,
        listens: settings::ListenPolicy::Always,
        gateway,
        metrics: config.file.metrics.listen,
        consensus: consensus::Settings::within(config.file.metadata.bytes_max),
        lifecycle_every: settings::LIFECYCLE_EVERY,
        rebuild_after: settings::rebuild_after(&config.file.repair)?,
        scrub_within: Duration::from_secs(86_400 * u64::from(config.file.repair.scrub_days.max(1))),
        collect_after: settings::collect_after(&config.file.repair)?,
        audit_after: settings::AUDIT_AFTER,
        open_folder: up::folders(node, &config.drives),
        machine: ::node::raft_groups::machine,
    };
    let slots = up::open_folders(node, &config.drives);
    // One listener for all phases: a signal between two listeners would be lost.
    let mut stop = std::pin::pin!(stop_requested());
    // A new cluster waits here for all of its nodes.
    let running = runtime::select! {
        stopped = &mut stop => return Ok(stopped?),
        started = node::Node::start(settings, slots) => started?,
    };
    let tell_metrics = |address| println!("node {node} serves metrics at http://{address}/metrics");
    let told = running.metrics_address();
    told.into_iter().for_each(tell_metrics);
    println!("node {node} runs; waiting for a quorum of the root group");
    let mut secrets = SecretWatch { cluster_file: config.secret_files.cluster_file.clone(), in_use: config.secrets.clone() };
    let waiting = async {
        let endpoint = running.ready().await.map_err(|error| format!("{error}; see `[s3]` in the node's configuration file"))?;
        println!("node {node} serves S3 at {scheme}://{endpoint}");
        running.metrics_address().filter(|_| told.is_none()).into_iter().for_each(tell_metrics);
        if let Some(founded) = running.region().filter(|founded| *founded != configured) {
            eprintln!("keepstone: the cluster's file says region {configured}: the cluster keeps its original region, {founded}");
        }
        Ok::<(), String>(())
    };
    runtime::select! {
        stopped = &mut stop => { stopped?; return shut_down(running).await; }
        served = waiting => served?,
        () = secrets.run(&running) => {}
    }
    run_until(stop, running, certificate, Some(secrets), status_file).await
}

async fn run_until(
    stop: impl Future<Output = std::io::Result<()>>,
    node: node::Node,
    certificate: Option<CertificateFiles>,
    secrets: Option<SecretWatch>,
    status_file: Option<PathBuf>,
) -> Result<(), Failure> {
    // Not a task: a slow file system must not hold up a thread that serves requests.
    let reloading = async {
        match certificate {
            Some(certificate) => certificate.watch().await,
            None => std::future::pending().await,
        }
    };
    let following = async {
        match secrets {
            Some(mut secrets) => secrets.run(&node).await,
            None => std::future::pending().await,
        }
    };
    let status = async {
        match &status_file {
            Some(path) => loop {
                if let Err(error) = files::write_status(path, &node::status::figures(&node)) {
                    tracing::warn!(%error, "cannot write the status file");
                }
                runtime::time::sleep(Duration::from_secs(1)).await;
            },
            None => std::future::pending::<()>().await,
        }
    };
    runtime::select! {
        stopped = stop => stopped?,
        () = status => {}
        () = reloading => {}
        () = following => {}
    }
    shut_down(node).await
}

async fn shut_down(node: node::Node) -> Result<(), Failure> {
    eprintln!("keepstone: stopping");
    if runtime::time::timeout(Duration::from_secs(10), node.shut_down()).await.is_err() {
        eprintln!("keepstone: did not stop within 10 s; acknowledged writes are still durable");
    }
    Ok(())
}
