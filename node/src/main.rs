//! The `keepstone` binary: parses the command line, and dispatches to [`cli`].

mod cli;

use clap::{CommandFactory, Parser, Subcommand};
use std::path::PathBuf;
use std::process::ExitCode;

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
    Up(Box<cli::up::Up>),
    Plan(cli::plan::Flags),
    Init(Box<cli::init::Init>),
    /// Format this node's drives for a NEW cluster with hand-written files. Run it once, before the cluster's first start
    Bootstrap {
        /// The node's configuration file
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// List, add, replace and take out drives
    Drive {
        #[command(subcommand)]
        command: DriveCommand,
    },
    #[command(flatten)]
    Change(cli::reshape::ClusterChange),
    /// Show, repair and recover the metadata groups
    Group {
        #[command(subcommand)]
        command: cli::metadata_group::Group,
    },
    /// Create, schedule, list, verify and release backups of the metadata
    #[command(subcommand)]
    Backup(cli::backup::BackupCommand),
    /// List the objects that cannot be read
    Objects {
        #[command(subcommand)]
        command: cli::lost_objects::ObjectsCommand,
    },
    Import(Box<cli::import::Flags>),
    /// Show or set when unfinished multipart uploads are aborted
    Uploads(cli::uploads::Flags),
    /// Create, list, change and remove accounts, which own buckets and users
    Account {
        #[command(subcommand)]
        command: cli::account::AccountCommand,
    },
    /// Show the bytes and objects of accounts, buckets and storage classes
    Usage(cli::usage::Flags),
    /// Set, list and remove the most that an account or a bucket may hold
    Quota {
        #[command(subcommand)]
        command: cli::quota::QuotaCommand,
    },
    /// Set, list and remove the request rate and bandwidth of an account
    Limit {
        #[command(subcommand)]
        command: cli::rate_limit::LimitCommand,
    },
    /// List and remove users. `identity create --user` creates them
    User {
        #[command(subcommand)]
        command: cli::user::UserCommand,
    },
    /// Add, list and remove the webhooks that buckets send events to
    Target {
        #[command(subcommand)]
        command: cli::webhook::TargetCommand,
    },
    /// Add, change, list and remove the buckets in other stores that replicas and backups go to
    #[command(subcommand)]
    Remote(cli::remotes::RemoteCommand),
    /// Accept replicas; watch, pause, verify and resync the replication of buckets
    #[command(subcommand)]
    Replication(cli::replication::ReplicationCommand),
    /// Store, attach and test the policies of users
    Policy {
        #[command(subcommand)]
        command: cli::policy::PolicyCommand,
    },
    /// Create, list and remove roles, which give temporary credentials their rights
    Role {
        #[command(subcommand)]
        command: cli::role::RoleCommand,
    },
    /// Create, list and remove the OpenID Connect providers whose tokens roles may trust, such as a Kubernetes cluster
    Oidc {
        #[command(subcommand)]
        command: cli::oidc::ProviderCommand,
    },
    /// Create, import, list, restrict, rotate, disable and remove S3 identities
    Identity {
        #[command(subcommand)]
        command: cli::access_key::Identity,
    },
    /// Create, list, rotate and retire the keys of server-side encryption; back up the store secret
    Key {
        #[command(subcommand)]
        command: cli::encryption_key::Key,
    },
    /// Read and verify all shards now. Exits with 0 only if all were read and none is damaged
    ///
    /// Clients have priority, and damage is repaired. The scrub goes on if this command is interrupted; run it again to follow it
    Scrub(cli::scrub::Flags),
    /// Ask one node whether it can serve objects. Exits with 0 only if it can; `status` judges the whole cluster
    Health(cli::health::Flags),
    /// Print a link that logs in to this node's web console for an hour. It needs no quorum
    Console(cli::console::Flags),
    /// Create, list and remove the tokens of the admin API
    #[command(subcommand)]
    Token(cli::token::TokenCommand),
    /// Show the S3 requests of all nodes as they end, until interrupted
    Trace(cli::trace::Flags),
    /// Print the completion script for a shell
    Completions {
        /// The shell that will read the script
        shell: clap_complete::Shell,
    },
    /// Write the man pages of all commands
    Manual {
        /// An existing folder, such as /usr/local/share/man/man1
        #[arg(value_name = "DIR")]
        folder: PathBuf,
    },
    /// Print a new random secret, for the cluster's `secret_file` or `store_secret_file`
    Secret,
    /// Show the health of a cluster or of `keepstone up`, and what to do about problems. Exits with 0 only if all is well
    Status {
        /// The configuration file of any node of the cluster
        #[arg(long, value_name = "FILE", conflicts_with = "data")]
        config: Option<PathBuf>,
        /// The data folder of a `keepstone up`
        #[arg(long, value_name = "DIR", default_value = cli::up::DATA)]
        data: PathBuf,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Print the cluster-wide settings that are in force
    Settings {
        /// The configuration file of any node of the cluster
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Run one node of a cluster, or ask whether nodes may be stopped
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
        #[command(flatten)]
        stop: cli::running::StopFlags,
    },
}

#[derive(Subcommand)]
enum DriveCommand {
    /// Show each drive's state, fill, metadata, latency, errors and last scrub
    List(cli::drive_list::Flags),
    Add(cli::drive_add::Add),
    Failover(cli::drive_failover::Failover),
    #[command(flatten)]
    Replace(cli::drive::Drive),
    #[command(flatten)]
    Change(cli::reshape::DriveChange),
}

#[derive(Subcommand)]
enum NodeCommand {
    Invite(cli::join::Invite),
    Join(Box<cli::join::Join>),
    #[command(flatten)]
    Change(cli::reshape::NodeChange),
    /// Ask whether reads and writes go on without these nodes. Exits with 0 only if they do
    OkToStop(cli::ok_to_stop::Flags),
}

fn main() -> ExitCode {
    let (Cli { command, log }, matches) = cli::default_config::parse();
    let audited = cli::audit::AuditedCommand::of(&Cli::command(), &matches);
    cli::process::run(&log, cli::audit::run(audited, Box::pin(dispatch(command))))
}

async fn dispatch(command: Command) -> Result<(), cli::Failure> {
    match command {
        Command::Up(up) => cli::up::run(*up).await,
        Command::Plan(flags) => cli::plan::run(&flags),
        Command::Init(init) => cli::init::run(&init),
        Command::Bootstrap { config } => cli::bootstrap::run(&config).await,
        Command::Drive { command: DriveCommand::List(flags) } => cli::drive_list::run(flags).await,
        Command::Drive { command: DriveCommand::Add(add) } => add.run().await,
        Command::Drive { command: DriveCommand::Failover(failover) } => failover.run().await,
        Command::Drive { command: DriveCommand::Replace(command) } => Ok(cli::drive::run(command).await?),
        Command::Drive { command: DriveCommand::Change(change) } => change.run().await,
        Command::Change(change) => change.run().await,
        Command::Group { command } => cli::metadata_group::run(command).await,
        Command::Backup(command) => cli::backup::run(command).await,
        Command::Objects { command } => cli::lost_objects::run(command).await,
        Command::Import(flags) => cli::import::run(*flags).await,
        Command::Uploads(flags) => cli::uploads::run(flags).await,
        Command::Account { command } => cli::account::run(command).await,
        Command::Usage(flags) => cli::usage::run(flags).await,
        Command::Quota { command } => cli::quota::run(command).await,
        Command::Limit { command } => cli::rate_limit::run(command).await,
        Command::User { command } => cli::user::run(command).await,
        Command::Target { command } => cli::webhook::run(command).await,
        Command::Remote(command) => cli::remotes::run(command).await,
        Command::Replication(command) => cli::replication::run(command).await,
        Command::Policy { command } => cli::policy::run(command).await,
        Command::Role { command } => cli::role::run(command).await,
        Command::Oidc { command } => cli::oidc::run(command).await,
        Command::Identity { command } => cli::access_key::run(command).await,
        Command::Key { command } => cli::encryption_key::run(command).await,
        Command::Scrub(flags) => cli::scrub::run(flags).await,
        Command::Health(flags) => cli::health::run(flags).await,
        Command::Console(flags) => cli::console::run(flags).await,
        Command::Token(command) => cli::token::run(command).await,
        Command::Trace(flags) => cli::trace::run(flags).await,
        Command::Completions { shell } => cli::reference::completions(Cli::command(), shell),
        Command::Manual { folder } => cli::reference::manual(Cli::command(), &folder),
        Command::Secret => cli::secret::run(),
        Command::Status { config, data, json } => cli::status::run(config.as_deref(), &data, json).await,
        Command::Settings { config } => cli::settings::run(&config).await,
        Command::Node { command: Some(NodeCommand::OkToStop(flags)), .. } => cli::ok_to_stop::run(flags).await,
        Command::Node { command: Some(NodeCommand::Invite(invite)), .. } => invite.run().await,
        Command::Node { command: Some(NodeCommand::Join(join)), .. } => join.run().await,
        Command::Node { command: Some(NodeCommand::Change(change)), .. } => change.run().await,
        Command::Node { command: None, config, status_file, stop } => {
            cli::node::run(&config.expect("clap requires it"), status_file, stop).await
        }
    }
}
