//! `keepstone metadata-group`: the metadata groups of a running cluster, and their recovery on the drives of stopped nodes.

mod confirm;
mod restore;

use crate::cli::commands::data_management::export::find_store_secret;
use crate::cli::flags::duration;
use crate::cli::flags::list::{ListFlags, json_list};
use crate::cli::flags::preview::{PreviewFlags, apply_help};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::startup::node_folders::resolved;
use crate::cli::{ANSWER_WAIT, Failure, files};
use clap::Subcommand;
use node_local::drives;
use node_local::plural::count;
use node_operator::answers::GroupRow;
use protocol::{DriveId, GroupId, ReplicaId};
use runtime::disk::Disk;
use runtime::rpc::Secret;
use runtime::time::now;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

#[derive(Subcommand)]
pub(crate) enum GroupCommand {
    /// Show each group's replicas, its leader, and replacements in progress
    Status(ListFlags),
    /// Declare a drive permanently lost, and wait until its metadata replicas are rebuilt on other drives.
    ///
    /// Use this only if the drive's data will not come back: the drive never gets a replica again. Each group needs a majority without it.
    /// The command is safe to repeat
    Replace {
        #[command(flatten)]
        store: StoreFlags,
        /// The drive's number, as `metadata-group status` prints it
        #[arg(long, value_name = "NUMBER")]
        drive: u64,
        /// Stop waiting after this time; the replacement continues
        #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::or_seconds)]
        wait: Duration,
    },
    /// Read the drives of stopped nodes. Show each group's replicas, which one a recovery would use, and what it might lose. Changes
    /// nothing
    Inspect {
        #[command(flatten)]
        secret: SecretFlag,
        /// Drive folders, from as many nodes as possible
        #[arg(required = true, value_name = "DIR")]
        drives: Vec<PathBuf>,
    },
    /// Recover a group from one replica after most of its replicas are PERMANENTLY lost. Changes nothing without --apply
    ///
    /// This is the last resort. Changes that only the lost replicas had are gone, even acknowledged ones. Stop the nodes first, and pass
    /// every drive that can be read. The group is recovered from the newest replica, on that replica's drive. Recover each group that has
    /// no quorum, the root group (0) first. Then start the nodes: the root group adds new replicas
    #[command(mut_args = apply_help("Carry out the recovery. Without this flag, only print the plan and what would be lost"))]
    Recover {
        /// The group's number, as `metadata-group inspect` prints it
        #[arg(long, value_name = "NUMBER")]
        group: u64,
        /// The permanently lost replicas, as `metadata-group inspect` prints them. With --from, it may include replicas on these drives, to give up
        /// their data
        #[arg(long, value_name = "REPLICA", value_delimiter = ',')]
        lost: Vec<u64>,
        /// Recover from this replica instead of the best one
        #[arg(long, value_name = "REPLICA")]
        from: Option<u64>,
        #[command(flatten)]
        secret: SecretFlag,
        #[command(flatten)]
        mode: PreviewFlags,
        /// Drive folders
        #[arg(required = true, value_name = "DIR")]
        drives: Vec<PathBuf>,
    },
    /// Restore groups that have permanently lost their quorum: from a backup, from a surviving replica, or empty. Changes nothing without
    /// --apply
    ///
    /// Start all nodes, then run this on any one machine. Groups that answer are left alone, and a surviving replica is preferred if it
    /// is newer than the backup. The command deletes nothing, and is safe to repeat
    Restore(restore::Flags),
    /// Accept what a group recovery or restore has lost, so that space is reclaimed and lifecycles resume. Deletes nothing without --apply
    ///
    /// It first prints what would be deleted. To count that, even the preview enters forgotten volumes into the metadata again.
    /// Also run it if `status` reports blobs that no object references
    Confirm(confirm::Flags),
}

#[derive(clap::Args)]
pub(crate) struct SecretFlag {
    /// The store secret, to compare the metadata copies with the replicas. Default: that of the data folder, or of this machine's node
    #[arg(long, value_name = "FILE")]
    store_secret_file: Option<PathBuf>,
}

impl SecretFlag {
    fn read(&self, drives: &[PathBuf]) -> Result<Option<Secret>, Failure> {
        find_store_secret(self.store_secret_file.as_deref(), &drives.iter().map(|drive| resolved(drive)).collect())
    }
}

/// The way that keeps a metadata copy which is newer than the replicas.
const BY_RESTORE: &str = "recover no group here: start the nodes, and follow `keepstone recover`, which restores from the copy";

pub(crate) async fn run(command: GroupCommand) -> Result<(), Failure> {
    match command {
        GroupCommand::Inspect { secret, drives } => inspect_groups(&drives, secret.read(&drives)?).await,
        GroupCommand::Recover { group, lost, from, secret, mode, drives } => {
            let lost = lost.into_iter().map(ReplicaId).collect();
            let wish = node_recovery::offline::RecoveryRequest { from: from.map(ReplicaId), lost };
            recover_group(GroupId(group), &wish, mode.apply, &drives, secret.read(&drives)?).await
        }
        GroupCommand::Restore(flags) => restore::run(flags).await,
        GroupCommand::Confirm(flags) => confirm::run(flags).await,
        GroupCommand::Status(flags) => group_status(flags).await,
        GroupCommand::Replace { store, drive, wait } => replace_drive(&store, DriveId(drive), wait).await,
    }
}

async fn group_status(ListFlags { store, json }: ListFlags) -> Result<(), Failure> {
    let status = store.find().await?.status(now() + ANSWER_WAIT).await?;
    if json {
        outln!("{}", json_list("groups", &Vec::from_iter(status.groups.into_iter().map(GroupRow::from))));
    } else {
        out!("{status}");
    }
    Ok(())
}

async fn replace_drive(store: &StoreFlags, drive: DriveId, wait: Duration) -> Result<(), Failure> {
    let operator = store.find().await?;
    let until = now() + wait;
    operator.lose_drive(drive, now() + ANSWER_WAIT).await?;
    let progress = |left, obstacle: Option<&str>| {
        outln!("drive {drive}: {} left to replace", count(left as u64, "replica"));
        if let Some(obstacle) = obstacle {
            outln!("waiting: {obstacle}");
        }
    };
    Ok(operator.follow_replacement(drive, progress, until).await?)
}

async fn inspect_groups(paths: &[PathBuf], store_secret: Option<Secret>) -> Result<(), Failure> {
    let drives = drives_at(paths, runtime::disk::open_folder)?;
    let (surveys, unreadable) = node_recovery::survey::survey(&drives);
    surveys.iter().for_each(|survey| out!("{survey}"));
    unreadable.iter().for_each(|reason| outln!("{reason}"));
    // A group that has its quorum here needs no recovery.
    let lost = surveys.iter().filter(|survey| !survey.has_quorum(&Default::default()));
    let sources = Vec::from_iter(lost.filter_map(|survey| Some(survey.best()?.as_source(survey.group))));
    let copies = node_recovery::offline::find_newer_copies(&drives, store_secret.as_ref(), &sources).await;
    node_recovery::warnings::describe_newer_copies(&copies, Some(BY_RESTORE)).iter().for_each(|line| outln!("{line}"));
    outln!("other drives may hold newer replicas: inspect all readable drives together before you decide");
    Ok(())
}

async fn recover_group(
    group: GroupId,
    wish: &node_recovery::offline::RecoveryRequest,
    apply: bool,
    paths: &[PathBuf],
    store_secret: Option<Secret>,
) -> Result<(), Failure> {
    let drives = drives_at(paths, runtime::disk::open_folder)?;
    let (surveys, unreadable) = node_recovery::survey::survey(&drives);
    unreadable.iter().for_each(|reason| outln!("{reason}"));
    let survey = surveys.into_iter().find(|survey| survey.group == group).ok_or(node_recovery::offline::Refusal::Nothing)?;
    out!("{survey}");
    let plan = node_recovery::offline::plan(&survey, wish, runtime::time::wall_ms() / 1000, runtime::entropy::u64())?;
    out!("{plan}");
    let copies = node_recovery::offline::find_newer_copies(&drives, store_secret.as_ref(), std::slice::from_ref(&plan.source)).await;
    node_recovery::warnings::describe_newer_copies(&copies, Some(BY_RESTORE)).iter().for_each(|line| outln!("{line}"));
    if !apply {
        outln!("nothing was changed; add --apply to recover the group");
        return Ok(());
    }
    let done = node_recovery::offline::carry_out(&plan, &drives, &consensus::Settings::default())?;
    let to = plan.refounding.whole_to;
    let new = done.members.voters.first().map_or(ReplicaId(0), |voter| voter.replica);
    outln!(
        "group {group} is recovered as replica {new} on {}, with all entries to {to}: start its node; the root group will add voters",
        plan.label
    );
    outln!(
        "see `keepstone metadata-group status`; for each lost drive, run: keepstone metadata-group replace --config FILE --drive NUMBER"
    );
    outln!("if it gets a new disk, run `keepstone drive replace FOLDER` instead; at the end, run `keepstone metadata-group confirm`");
    Ok(())
}

type Drives = Vec<(DriveId, Arc<dyn Disk>)>;

/// Opens and locks the drives in these folders.
pub(crate) fn drives_at(paths: &[PathBuf], open: fn(&Path) -> runtime::disk::Result<Arc<dyn Disk>>) -> Result<Drives, String> {
    let mut drives = Vec::new();
    for path in paths {
        let told = |reason: String| format!("{}: {}", path.display(), drives::without_label(&path.display().to_string(), &reason));
        if !files::exists(path) {
            return Err(told("there is no such folder".to_owned()));
        }
        let disk = open(path).map_err(|error| told(error.to_string()))?;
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
