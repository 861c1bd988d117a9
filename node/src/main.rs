//! The `keepstone` binary: parses the command line, and dispatches to [`cli`].

// The standard macros panic on a closed pipe, and never reach the client of `--endpoint`. `cli/output.rs` has their replacements.
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod cli;

use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use cli::commands::{cluster, data_management, getting_started, manual, permissions, recovery, watching};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::LazyLock;

/// Set by `build.rs`.
const COMMIT: &str = env!("KEEPSTONE_COMMIT");
/// What `--version` prints after the name. `-V` prints only the number.
static LONG_VERSION: LazyLock<String> =
    LazyLock::new(|| format!("{} (commit {COMMIT}, level {})", env!("CARGO_PKG_VERSION"), control::level::LEVEL));

/// Keepstone: an S3-compatible object store, erasure coded over drives, machines and availability zones.
#[derive(Parser)]
#[command(name = "keepstone", version, long_version = LONG_VERSION.as_str())]
struct Cli {
    #[command(subcommand)]
    command: Command,
    /// What is logged to stderr: error, warn, info, debug, or `crate=level` pairs
    #[arg(long, global = true, default_value = "warn", value_name = "FILTER")]
    log: String,
    #[command(flatten)]
    remote: cli::endpoint::EndpointFlags,
}

// In the order of `--help`, which `cli::help` divides by task.
#[derive(Subcommand)]
enum Command {
    Up(Box<getting_started::up::Up>),
    /// Show the store's health, and what to do about each problem. Exits with 0 only if all is well
    Status(getting_started::status::Flags),
    /// Print a link that logs in to the web console for an hour. It works even if most nodes are down
    Console(getting_started::console::Flags),
    /// Create, list, show, restore and remove buckets
    #[command(subcommand)]
    Bucket(getting_started::bucket::BucketCommand),
    /// Create, list, rotate and remove the keys that S3 clients sign in with
    #[command(subcommand)]
    AccessKey(getting_started::access_key::AccessKeyCommand),
    Apply(getting_started::apply::Flags),
    Server(Box<getting_started::server::Server>),

    Plan(cluster::plan::Flags),
    Init(Box<cluster::init::Init>),
    /// Run this machine's node; add, list and remove nodes
    #[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
    Node {
        #[command(subcommand)]
        command: Option<NodeCommand>,
        /// The node's configuration file
        #[arg(long, value_name = "FILE", required = true)]
        config: Option<PathBuf>,
        /// Write this node's status to FILE as JSON every second
        #[arg(long, value_name = "FILE")]
        status_file: Option<PathBuf>,
        /// Only for tests: how often lifecycle rules are applied
        #[arg(long, value_name = "DURATION", hide = true, value_parser = cli::flags::duration::between(cli::flags::duration::or_seconds, "1s", "1d"))]
        lifecycle_every: Option<std::time::Duration>,
        #[command(flatten)]
        stop: cli::startup::running::StopFlags,
    },
    /// List, add, replace and remove drives
    #[command(subcommand)]
    Drive(DriveCommand),
    #[command(flatten)]
    Change(cluster::reshape::ClusterChange),
    /// List and split the partitions of the metadata
    #[command(subcommand)]
    Partition(cluster::partition::PartitionCommand),
    /// Print or change the settings of the cluster, and say where this node's files differ
    Settings(cluster::settings::Flags),
    /// Format the drives of a NEW cluster with hand-written files. Run it once on each node, before its first start; `init` is simpler
    Bootstrap {
        /// The node's configuration file
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Print a new random secret for hand-written files. The cluster file names it as `secret_file` or `store_secret_file`
    Secret,

    /// Create, list and remove accounts, which own buckets and users
    #[command(subcommand)]
    Account(permissions::account::AccountCommand),
    /// Create, list and remove users, which have access keys and policies
    #[command(subcommand)]
    User(permissions::user::UserCommand),
    /// Store, attach and test the policies that say what users may do
    #[command(subcommand)]
    Policy(permissions::policy::PolicyCommand),
    /// Create, list and remove roles, for temporary credentials
    #[command(subcommand)]
    Role(permissions::role::RoleCommand),
    /// Trust OpenID Connect providers, such as a Kubernetes cluster. Their tokens can then assume roles
    #[command(subcommand)]
    Oidc(permissions::oidc::ProviderCommand),
    /// Limit how much an account or a bucket may store
    #[command(subcommand)]
    Quota(permissions::quota::QuotaCommand),
    /// Limit the requests and the bandwidth of an account
    #[command(subcommand)]
    RateLimit(permissions::rate_limit::RateLimitCommand),
    /// Create, list and remove the tokens of the admin API
    #[command(subcommand)]
    Token(permissions::token::TokenCommand),
    /// Create, list, reset and remove the logins of operators, for the console
    #[command(subcommand)]
    Operator(permissions::operator::OperatorCommand),
    /// Let people sign in to the console through an OpenID Connect provider
    #[command(subcommand)]
    SignOn(permissions::sign_on::SignOnCommand),

    /// Show how much each account, bucket and storage class holds
    Usage(watching::usage::Flags),
    /// Show S3 requests live, from all nodes. It runs until it is interrupted
    Trace(watching::trace::Flags),
    /// Show who wrote or deleted an object, or what an access key did. Exits with 1 if the period has a gap
    Audit(watching::audit::Flags),
    /// Ask one node whether it can serve objects. Exits with 0 only if it can; `status` judges the whole cluster
    Health(watching::health::Flags),
    /// Verify all stored data now, and repair damage. Exits with 0 only if all was read and nothing is damaged
    ///
    /// Clients have priority. The scrub goes on if this command is interrupted; run it again to follow it
    Scrub(watching::scrub::Flags),

    Import(Box<data_management::import::Flags>),
    Export(Box<data_management::export::Flags>),
    /// Create, list and rotate the keys of server-side encryption. `export` prints the store secret, which backups need
    #[command(subcommand)]
    EncryptionKey(data_management::encryption_key::EncryptionKeyCommand),
    /// Add, list and remove the webhooks that get the events of buckets, or the audit stream
    #[command(subcommand)]
    Webhook(data_management::webhook::WebhookCommand),
    /// Show or set when unfinished multipart uploads are aborted
    Uploads(data_management::uploads::Flags),

    /// Create, schedule, list and verify backups of the metadata
    #[command(subcommand)]
    Backup(recovery::backup::BackupCommand),
    /// Name buckets in other stores, as destinations of replication and backups
    #[command(subcommand)]
    Remote(recovery::remotes::RemoteCommand),
    /// Watch, pause and verify the replication of buckets; accept replicas
    #[command(subcommand)]
    Replication(recovery::replication::ReplicationCommand),
    Recover(Box<recovery::recover::Flags>),
    /// List the objects that cannot be read; salvage data that has no metadata
    #[command(subcommand)]
    LostObjects(recovery::lost_objects::LostObjectsCommand),
    /// Show, restore and recover the Raft groups that hold the metadata
    #[command(subcommand)]
    MetadataGroup(recovery::metadata_group::GroupCommand),
    /// Accept the nodes' clocks after a wrong date or a long stop
    #[command(subcommand)]
    Clock(recovery::clock::ClockCommand),

    /// Print the completion script for a shell
    Completions {
        /// The shell that will read the script
        shell: clap_complete::Shell,
    },
    /// Write the man pages of all commands
    Manual {
        /// An existing folder, such as /usr/local/share/man/man1
        #[arg(value_name = "DIR", required_unless_present_any = ["markdown", "checks"])]
        folder: Option<PathBuf>,
        /// Print all commands as one page of Markdown instead
        #[arg(long, conflicts_with = "folder")]
        markdown: bool,
        /// Print the health checks of `status` as one page of Markdown instead
        #[arg(long, conflicts_with_all = ["folder", "markdown"])]
        checks: bool,
    },
}

#[derive(Subcommand)]
enum DriveCommand {
    /// List each drive's state, used space, latency, errors and last scrub
    List(cluster::drive_list::Flags),
    Add(cluster::drive_add::Add),
    Failover(cluster::drive_failover::Failover),
    #[command(flatten)]
    Replace(cluster::drive::Drive),
    #[command(flatten)]
    Change(cluster::reshape::DriveChange),
}

#[derive(Subcommand)]
enum NodeCommand {
    Invite(cluster::join::Invite),
    Join(Box<cluster::join::Join>),
    Adopt(Box<cluster::adopt::Adopt>),
    #[command(flatten)]
    Change(cluster::reshape::NodeChange),
    /// Ask whether reads and writes go on without these nodes. Exits with 0 only if they do
    OkToStop(cluster::ok_to_stop::Flags),
}

fn main() -> ExitCode {
    if getting_started::mc::is_called() {
        return getting_started::mc::run();
    }
    node_local::report::COMMIT.get_or_init(|| COMMIT);
    let (Cli { command, log, remote }, matches) = cli::flags::default_config::parse(cli::help::by_task(Cli::command()));
    let definition = Cli::command();
    cli::process::run(&log, async {
        if let Some(call) = remote.call(&cli::endpoint::rules::Judgement::of(&definition, &matches))? {
            return call.run().await;
        }
        let audited = cli::audit::AuditedCommand::of(&definition, &matches);
        // It is idle unless the command starts a node.
        let serving = cli::endpoint::serving::CommandLine { definition: Cli::command, dispatch: dispatch_parsed }.serve();
        runtime::select! {
            result = cli::audit::run(audited, Box::pin(dispatch(command))) => result,
            never = serving => match never {},
        }
    })
}

fn dispatch_parsed(matches: &ArgMatches) -> Result<cli::endpoint::serving::CommandWork, clap::Error> {
    Ok(Box::pin(dispatch(Cli::from_arg_matches(matches)?.command)))
}

async fn dispatch(command: Command) -> Result<(), cli::Failure> {
    match command {
        Command::Up(up) => getting_started::up::run(*up).await,
        Command::Server(server) => getting_started::server::run(*server).await,
        Command::Apply(flags) => getting_started::apply::run(flags).await,
        Command::Plan(flags) => cluster::plan::run(&flags),
        Command::Init(init) => cluster::init::run(&init),
        Command::Bootstrap { config } => cluster::bootstrap::run(&config).await,
        Command::Drive(DriveCommand::List(flags)) => cluster::drive_list::run(flags).await,
        Command::Drive(DriveCommand::Add(add)) => add.run().await,
        Command::Drive(DriveCommand::Failover(failover)) => failover.run().await,
        Command::Drive(DriveCommand::Replace(command)) => Ok(cluster::drive::run(command).await?),
        Command::Drive(DriveCommand::Change(change)) => change.run().await,
        Command::Bucket(command) => getting_started::bucket::run(command).await,
        Command::Change(change) => change.run().await,
        Command::Partition(command) => cluster::partition::run(command).await,
        Command::MetadataGroup(command) => recovery::metadata_group::run(command).await,
        Command::Backup(command) => recovery::backup::run(command).await,
        Command::Recover(flags) => flags.run().await,
        Command::LostObjects(command) => recovery::lost_objects::run(command).await,
        Command::Import(flags) => data_management::import::run(*flags).await,
        Command::Export(flags) => data_management::export::run(*flags).await,
        Command::Clock(command) => recovery::clock::run(command).await,
        Command::Uploads(flags) => data_management::uploads::run(flags).await,
        Command::Account(command) => permissions::account::run(command).await,
        Command::Usage(flags) => watching::usage::run(flags).await,
        Command::Quota(command) => permissions::quota::run(command).await,
        Command::RateLimit(command) => permissions::rate_limit::run(command).await,
        Command::User(command) => permissions::user::run(command).await,
        Command::Webhook(command) => data_management::webhook::run(command).await,
        Command::Remote(command) => recovery::remotes::run(command).await,
        Command::Replication(command) => recovery::replication::run(command).await,
        Command::Policy(command) => permissions::policy::run(command).await,
        Command::Role(command) => permissions::role::run(command).await,
        Command::Oidc(command) => permissions::oidc::run(command).await,
        Command::AccessKey(command) => getting_started::access_key::run(command).await,
        Command::EncryptionKey(command) => data_management::encryption_key::run(command).await,
        Command::Scrub(flags) => watching::scrub::run(flags).await,
        Command::Health(flags) => watching::health::run(flags).await,
        Command::Console(flags) => getting_started::console::run(flags).await,
        Command::Token(command) => permissions::token::run(command).await,
        Command::Operator(command) => permissions::operator::run(command).await,
        Command::SignOn(command) => permissions::sign_on::run(command).await,
        Command::Trace(flags) => watching::trace::run(flags).await,
        Command::Audit(flags) => watching::audit::run(flags).await,
        Command::Completions { shell } => manual::reference::completions(Cli::command(), shell),
        Command::Manual { folder: Some(folder), .. } => manual::reference::manual(Cli::command(), &folder),
        Command::Manual { checks: true, .. } => manual::reference::checks(),
        Command::Manual { folder: None, .. } => manual::markdown::run(Cli::command()),
        Command::Secret => cluster::secret::run(),
        Command::Status(flags) => getting_started::status::run(flags).await,
        Command::Settings(flags) => cluster::settings::run(flags).await,
        Command::Node { command: Some(NodeCommand::OkToStop(flags)), .. } => cluster::ok_to_stop::run(flags).await,
        Command::Node { command: Some(NodeCommand::Invite(invite)), .. } => invite.run().await,
        Command::Node { command: Some(NodeCommand::Join(join)), .. } => join.run().await,
        Command::Node { command: Some(NodeCommand::Adopt(adopt)), .. } => adopt.run().await,
        Command::Node { command: Some(NodeCommand::Change(change)), .. } => change.run().await,
        Command::Node { command: None, config, status_file, lifecycle_every, stop } => {
            cluster::node::run(&config.expect("clap requires it"), status_file, lifecycle_every, stop).await
        }
    }
}
