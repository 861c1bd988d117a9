//! `keepstone backup`: backups of the metadata.

mod copy;
mod source;
mod takeover;

pub(crate) use source::SourceFlags;

use crate::cli::flags::duration;
use crate::cli::flags::list::{ListFlags, Listed, optional, print_table};
use crate::cli::flags::remote_flags::RemoteFlags;
use crate::cli::output::json;
use crate::cli::{ANSWER_WAIT, Failure, files};
use gateway::gate::signing::format_iso;
use node_backup::{BackupId, BackupRequest, GroupFile, ListedBackup, Manifest, Store};
use node_local::plural::count;
use node_local::units::{lasting, size};
use runtime::time::now;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::Duration;

const NONE: &str = "There are no backups.";

#[derive(clap::Subcommand)]
pub(crate) enum BackupCommand {
    Create(CreateFlags),
    Schedule(ScheduleFlags),
    Copy(copy::CopyFlags),
    /// List the cluster's backups and the deleted data that they keep, or list the backups in SOURCE
    List {
        /// A folder, or https://HOST/BUCKET. Then no cluster is needed
        source: Option<String>,
        #[command(flatten)]
        remote: RemoteFlags,
        #[command(flatten)]
        flags: ListFlags,
    },
    /// Read, decrypt and check all files of a backup. It needs no cluster, and does not check object data
    Verify {
        /// A folder, or https://HOST/BUCKET
        source: String,
        /// Your copy of the store secret, from `keepstone encryption-key export`
        #[arg(long, value_name = "FILE")]
        store_secret_file: PathBuf,
        #[command(flatten)]
        chosen: SourceFlags,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    TakeOver(takeover::TakeoverFlags),
    /// Free the deleted data that backups keep. A restore from such a backup then loses the objects that were deleted or replaced since
    Release {
        /// As `backup list` prints them
        #[arg(value_name = "ID", required_unless_present = "all")]
        ids: Vec<BackupId>,
        /// Release all backups
        #[arg(long, conflicts_with = "ids")]
        all: bool,
        #[command(flatten)]
        flags: ListFlags,
    },
}

/// Back up the metadata of a running store, encrypted under its store secret. Object data is not copied
#[derive(clap::Args)]
pub(crate) struct CreateFlags {
    /// The folder for the files. It may contain other backups
    #[arg(value_name = "DIR", required_unless_present = "to")]
    folder: Option<PathBuf>,
    /// Write to this remote instead, from `remote add --backup`
    #[arg(long, value_name = "REMOTE", conflicts_with = "folder")]
    to: Option<String>,
    /// Afterwards, release and delete all but the newest N of this cluster's backups there. Default: keep all
    #[arg(long, value_name = "N")]
    keep: Option<u32>,
    /// How long the store keeps data that is deleted after the backup, so that a restore finds it
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = duration::parse)]
    hold: Duration,
    #[command(flatten)]
    flags: ListFlags,
}

/// Have the cluster back up its metadata to another S3 store at intervals. The first backup begins at once
#[derive(clap::Args)]
pub(crate) struct ScheduleFlags {
    /// A remote from `remote add --backup`
    #[arg(long, value_name = "REMOTE", required_unless_present = "off")]
    to: Option<String>,
    /// Your copy of the store secret, from `keepstone encryption-key export`. It is only checked: no backup can be read without it
    #[arg(long, value_name = "FILE", required_unless_present = "off")]
    store_secret_file: Option<PathBuf>,
    /// The time between two backups
    #[arg(long, value_name = "DURATION", default_value = "6h", value_parser = duration::parse)]
    every: Duration,
    /// How many backups are kept. Deleted data keeps its space until the backups that need it are gone
    #[arg(long, value_name = "N", default_value_t = 2)]
    keep: u32,
    /// The longest time that a backup keeps deleted data, if no later backup succeeds
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = duration::parse)]
    hold: Duration,
    /// End the schedule. Existing backups stay, and so does the deleted data that they keep
    #[arg(long, conflicts_with_all = ["to", "store_secret_file", "every", "keep", "hold"])]
    off: bool,
    #[command(flatten)]
    flags: ListFlags,
}

pub(crate) async fn run(command: BackupCommand) -> Result<(), Failure> {
    match command {
        BackupCommand::Create(flags) => flags.run().await?,
        BackupCommand::Schedule(flags) => flags.run().await?,
        BackupCommand::Copy(flags) => flags.run().await?,
        BackupCommand::TakeOver(flags) => flags.run().await?,
        BackupCommand::List { source: None, flags, .. } => {
            let list = flags.store.connect()?.backups(now() + ANSWER_WAIT).await?;
            if flags.json {
                outln!("{}", json(&list));
            } else {
                print_table(&["ID", "STATE", "DESTINATION", "SIZE", "HOLD OR FAILURE"], list.backups.iter().map(cells).collect(), NONE);
                list.summary.lines().into_iter().chain(list.summary.troubles(false)).for_each(|line| outln!("{line}"));
            }
        }
        BackupCommand::List { source: Some(source), remote, flags } => {
            let found = source::store(&source, &remote)?.backups().await?;
            let rows = found.iter().map(|(id, cluster)| FoundBackup { id: id.to_string(), cluster: cluster.to_string() });
            flags.print(&Vec::from_iter(rows));
        }
        BackupCommand::Verify { source, store_secret_file, chosen, json } => {
            let backup = chosen.open(&source, &files::read_store_secret(&store_secret_file)?.0).await?;
            let manifest = backup.manifest();
            backup.verify().await.map_err(|error| format!("backup {} fails the check: {error}. --id chooses another", manifest.id))?;
            print(
                json,
                &answer(manifest, None),
                &format!("backup {} of cluster {} is intact: {}", manifest.id, manifest.cluster, extent(manifest)),
            );
        }
        BackupCommand::Release { ids, all, flags } => {
            let operator = flags.store.connect()?;
            let released: Vec<_> = operator.release_backups((!all).then_some(&ids[..])).await?.iter().map(BackupId::to_string).collect();
            let held = operator.backups(now() + ANSWER_WAIT).await?.summary.held_bytes;
            let others = held.filter(|bytes| *bytes > 0).map(|bytes| format!("; other backups still hold {}", size(bytes)));
            let text = format!("released {}{}", count(released.len() as u64, "hold"), others.unwrap_or_default());
            print(flags.json, &ReleaseAnswer { released, held_bytes: held }, &text);
        }
    }
    Ok(())
}

impl CreateFlags {
    async fn run(self) -> Result<(), Failure> {
        let operator = self.flags.store.connect()?;
        let store = match &self.folder {
            Some(folder) => open_folder(folder)?,
            None => operator.backup_remote(&self.to.expect("clap requires it")).await?,
        };
        let progress = |file: &GroupFile| errln!("group {}: {}, {}", file.group, count(file.rows, "row"), size(file.bytes));
        let taken = operator.create_backup(&store, BackupRequest { hold: self.hold, keep: self.keep }, progress).await;
        let taken = taken.map_err(|error| format!("the backup failed: {error}"))?;
        let (manifest, pruned) = (&taken.manifest, Vec::from_iter(taken.pruned.iter().flatten().map(BackupId::to_string)));
        let mut text = format!("backup {} is in {}, and was read back: {}", manifest.id, store.label(), extent(manifest));
        text.extend(pruned.iter().map(|id| format!("\nbackup {id} is released and deleted")));
        print(self.flags.json, &answer(manifest, Some(pruned)), &text);
        errln!(
            "Data that is deleted from now on keeps its space until {}, or `keepstone backup release`.",
            format_iso(manifest.hold_until_ms)
        );
        errln!("Keep the backup and the store secret (`keepstone encryption-key export`) away from the cluster's machines.");
        taken.pruned.map(drop).map_err(|error| format!("the backup is complete, but older ones were not deleted: {error}").into())
    }
}

impl ScheduleFlags {
    async fn run(self) -> Result<(), Failure> {
        let ScheduleFlags { to, store_secret_file, every, keep, hold, off, flags } = self;
        let operator = flags.store.connect()?;
        let text = if off {
            operator.unschedule_backups(now() + ANSWER_WAIT).await?;
            "no backups are scheduled; existing ones keep their files and holds".to_owned()
        } else {
            let (remote, copy) = to.zip(store_secret_file).expect("clap requires them");
            let secret = files::read_store_secret(&copy)?;
            if let Some(config) = &flags.store.config
                && files::mark_of(&files::read_node_config(config)?.secret_files.store)? == files::mark_of(&copy)?
            {
                return Err(
                    "that is the node's own file: give a copy from `keepstone encryption-key export`, and keep it on another machine"
                        .into(),
                );
            }
            operator
                .schedule_backups(&remote, every, keep, hold, &secret)
                .await
                .map_err(|error| format!("nothing was scheduled: {error}"))?;
            errln!("A restore needs the store secret, and the remote's address and keys. Keep them away from the cluster's machines.");
            let delay = lasting((every * keep).min(hold));
            format!("a backup goes to {remote} now and every {}; deleted data keeps its space for up to {delay}", lasting(every))
        };
        print(flags.json, &operator.backups(now() + ANSWER_WAIT).await?.summary, &text);
        Ok(())
    }
}

fn open_folder(folder: &Path) -> Result<Store, Failure> {
    if folder.to_string_lossy().contains("://") {
        return Err("DIR must be a folder. For a bucket, run `keepstone remote add --backup`, and give its name with --to".into());
    }
    let folder = std::path::absolute(folder)?;
    if let Some(drive) = folder.ancestors().find(|above| files::exists(&above.join("raft")) && files::exists(&above.join("slots"))) {
        return Err(format!("{} is a drive, so the backup could be lost with the metadata: choose another folder", drive.display()).into());
    }
    files::create_folder(&folder)?;
    Ok(Store::folder(runtime::disk::open_folder(&folder).map_err(|error| format!("cannot use the folder {error}"))?))
}

fn print(is_json: bool, answer: &impl Serialize, text: &str) {
    if is_json { outln!("{}", json(answer)) } else { outln!("{text}") }
}

/// A backup in a folder or a bucket.
#[derive(Serialize)]
struct FoundBackup {
    id: String,
    cluster: String,
}

impl Listed for FoundBackup {
    const KEY: &'static str = "backups";
    const HEADER: &'static [&'static str] = &["ID", "CLUSTER"];
    const NONE: &'static str = NONE;

    fn cells(&self) -> Vec<String> {
        vec![self.id.clone(), self.cluster.clone()]
    }
}

fn cells(backup: &ListedBackup) -> Vec<String> {
    let hold = backup.held_until_ms.map(|until_ms| format!("holds {} until {}", size(backup.held_bytes), format_iso(until_ms)));
    let outcome = backup.failure.clone().or(hold).unwrap_or_else(|| "no hold".to_owned());
    vec![backup.id.clone(), backup.state.to_owned(), optional(backup.destination.as_ref()), optional(backup.bytes.map(size)), outcome]
}

fn extent(manifest: &Manifest) -> String {
    let rows = count(manifest.groups.iter().map(|file| file.rows).sum(), "row");
    format!("{}, {rows}, {}", count(manifest.groups.len() as u64, "group"), size(manifest.bytes()))
}

#[derive(Serialize)]
struct BackupAnswer {
    id: String,
    cluster: String,
    level: u32,
    started_ms: u64,
    completed_ms: u64,
    held_until_ms: u64,
    bytes: u64,
    groups: Vec<GroupExtent>,
    /// The older backups that `create` has deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<Vec<String>>,
}

#[derive(Serialize)]
struct GroupExtent {
    group: u64,
    rows: u64,
    bytes: u64,
}

#[derive(Serialize)]
struct ReleaseAnswer {
    released: Vec<String>,
    held_bytes: Option<u64>,
}

fn answer(manifest: &Manifest, deleted: Option<Vec<String>>) -> BackupAnswer {
    BackupAnswer {
        id: manifest.id.to_string(),
        cluster: manifest.cluster.to_string(),
        level: manifest.level,
        started_ms: manifest.started_ms,
        completed_ms: manifest.completed_ms,
        held_until_ms: manifest.hold_until_ms,
        bytes: manifest.bytes(),
        groups: manifest.groups.iter().map(|file| GroupExtent { group: file.group.0, rows: file.rows, bytes: file.bytes }).collect(),
        deleted,
    }
}
