//! `keepstone export`: the objects on the drives of stopped nodes, as plain files.

mod tree;

use crate::cli::commands::data_management::transit::ExportEngineFlags;
use crate::cli::commands::recovery::backup::SourceFlags;
use crate::cli::startup::data_folder::{self, Identity};
use crate::cli::startup::minio_drives;
use crate::cli::startup::node_folders::{NodeFolders, resolved};
use crate::cli::{Failure, files, output};
use node_local::plural::count;
use node_local::store_folders::layout;
use node_local::units::size;
use node_recovery::export::{ExportProgress, ExportReport, ExportRequest, export};
use protocol::{GroupId, ReplicaId};
use runtime::disk::{Disk, Reason, read_only};
use runtime::rpc::Secret;
use runtime::time::{now, since, sleep};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tree::FileTree;

/// The time between two lines of progress.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);
/// Most remarks, doubts and skipped versions that are printed. The folder lists all.
const PRINTED_MAX: usize = 20;

/// Write the objects on the drives of stopped nodes to plain files. Exits with 0 only if none is missing or possibly out of date
///
/// It needs no cluster and no quorum, and changes nothing on the drives. Each object is verified before it appears as OUT/BUCKET/KEY.
/// Older versions, and keys that cannot be paths, go to OUT/_other. OUT/_index.jsonl lists all of them with their headers. After an
/// interruption, or with more drives, run it again: it keeps the files that are done. `keepstone import OUT` brings them back
#[derive(clap::Args)]
pub(crate) struct Flags {
    /// Drive folders, or folders that hold them, such as the data folder of `keepstone up`. Give all that can be read, of all nodes
    #[arg(required = true, value_name = "DIR")]
    folders: Vec<PathBuf>,
    /// A new or empty folder, or that of an earlier run. Only you will be able to read it
    #[arg(long, value_name = "OUT")]
    to: PathBuf,
    /// Also write older versions, and list delete markers
    #[arg(long)]
    versions: bool,
    /// Write only this bucket. May be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = clap::builder::NonEmptyStringValueParser::new())]
    bucket: Vec<String>,
    /// Write only the keys that begin with this. May be repeated
    #[arg(long, value_name = "PREFIX")]
    prefix: Vec<String>,
    /// The store secret, for encrypted objects and the metadata copy. Default: that of the data folder, or of this machine's node
    #[arg(long, value_name = "FILE")]
    store_secret_file: Option<PathBuf>,
    /// Write only the objects in this metadata replica, such as one that has diverged
    #[arg(long, value_name = "GROUP:REPLICA", value_parser = parse_replica)]
    replica: Option<(GroupId, ReplicaId)>,
    /// Write only the objects in the metadata copy, such as one that is ahead of the store
    #[arg(long, conflicts_with_all = ["replica", "backup"])]
    copy: bool,
    /// A metadata backup, for partitions of which the drives have nothing newer: a folder, or https://HOST/BUCKET/PREFIX
    #[arg(long, value_name = "SOURCE")]
    backup: Option<String>,
    /// Write only the objects in that backup, also those that were deleted since, as long as it holds their data
    #[arg(long, requires = "backup", conflicts_with_all = ["replica", "copy"])]
    only_backup: bool,
    #[command(flatten)]
    chosen: SourceFlags,
    #[command(flatten)]
    transit: ExportEngineFlags,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let transit_engine = flags.transit.load()?;
    let progress = ExportProgress::default();
    progress.begin("opening the drives".into());
    let printer = runtime::task::spawn(print_progress(progress.clone()));
    let paths = drives_in(&flags.folders)?;
    check_apart(&flags.to, &paths)?;
    let drives = open_drives(&paths)?;
    let folders = node_of(&paths).map(|(folders, _)| folders);
    let store_secret = find_store_secret(flags.store_secret_file.as_deref(), &paths)?;
    let backup = match &flags.backup {
        Some(source) => Some(flags.chosen.open(source, &store_secret.as_ref().ok_or("--backup needs --store-secret-file")?.0).await?),
        None if flags.chosen.has_id() => return Err("--id needs --backup".into()),
        None => None,
    };
    let mut tree = FileTree::open(&flags.to, &progress).map_err(|error| format!("cannot export to {}: {error}", flags.to.display()))?;
    let mut request = ExportRequest::new(drives, tree.scratch());
    (request.store_secret, request.backup, request.all_versions, request.replica) = (store_secret, backup, flags.versions, flags.replica);
    request.transit_engine = transit_engine;
    request.only_copy = flags.copy;
    request.only_backup = flags.only_backup;
    request.buckets.extend(flags.bucket.iter().cloned());
    request.prefixes.clone_from(&flags.prefix);
    // A node that runs on other drives has it locked, and then it vouches for nothing.
    request.state = folders.or_else(|| data_folder_of(&paths)).and_then(|own| Some((own.node, read_only::open_folder(&own.state).ok()?)));
    let report = export(request, &mut tree, &progress).await?;
    progress.begin("syncing the last files".into());
    let report = tree.close(report)?;
    drop(printer);
    print_report(&report, &flags)
}

fn parse_replica(text: &str) -> Result<(GroupId, ReplicaId), &'static str> {
    let parsed = text.split_once(':').and_then(|(group, replica)| Some((GroupId(group.parse().ok()?), ReplicaId(replica.parse().ok()?))));
    parsed.ok_or("give the numbers of the group and of its replica, as in 3:2")
}

fn drives_in(folders: &[PathBuf]) -> Result<BTreeSet<PathBuf>, String> {
    let is_drive = |folder: &PathBuf| ["superblock-a", "superblock-b", "slots"].iter().any(|name| files::exists(&folder.join(name)));
    let mut drives = BTreeSet::new();
    for folder in folders {
        let folder = &minio_drives::store_folder(folder);
        if matches!(folder.try_exists(), Ok(false)) {
            return Err(format!("{}: there is no such folder", folder.display()));
        }
        // A data folder may have links to its drives, and drives that this user cannot enter.
        let within = folder.read_dir().into_iter().flatten().flatten().filter(|_| !is_drive(folder));
        let within = within.filter(|entry| is_drive(&entry.path()) || layout::is_drive(&entry.file_name().to_string_lossy()));
        let within = Vec::from_iter(within.map(|entry| resolved(&entry.path())));
        drives.extend(if within.is_empty() { vec![resolved(folder)] } else { within });
    }
    Ok(drives)
}

fn check_apart(out: &Path, drives: &BTreeSet<PathBuf>) -> Result<(), Failure> {
    let out = std::path::absolute(out)?;
    let existing = resolved(out.ancestors().find(|folder| files::exists(folder)).unwrap_or(&out));
    match drives.iter().find(|drive| existing.starts_with(drive)) {
        Some(drive) => Err(format!("--to lies in {}, which is only to be read: name a folder elsewhere", drive.display()).into()),
        None => Ok(()),
    }
}

/// A drive that has failed is passed over. One that the operator can make readable is not.
fn open_drives(paths: &BTreeSet<PathBuf>) -> Result<Vec<Arc<dyn Disk>>, String> {
    let mut drives = Vec::new();
    for path in paths {
        match read_only::open_folder(path).map_err(|error| (Reason::decode(&error.to_string()), error)) {
            Ok(disk) => drives.push(disk),
            Err((Some(Reason::InUse), _)) => return Err(format!("{} is in use: stop its node first", path.display())),
            Err((Some(Reason::PermissionDenied), error)) => return Err(format!("{error}. Run this as the node's user, or as root")),
            Err((_, error)) => errln!("note: going on without {error}"),
        }
    }
    Ok(drives)
}

/// The store secret for the `drives`, whose paths are resolved: that in `file`, in their data folder, or of this machine's node.
pub(crate) fn find_store_secret(file: Option<&Path>, drives: &BTreeSet<PathBuf>) -> Result<Option<Secret>, Failure> {
    let named = file.map(files::read_store_secret).transpose()?;
    Ok(named.or_else(|| secret_beside(drives)).or_else(|| node_of(drives).map(|(_, secret)| secret)))
}

/// The secret in a data folder that holds one of the drives.
fn secret_beside(drives: &BTreeSet<PathBuf>) -> Option<Secret> {
    let named = drives.iter().flat_map(|drive| [layout::IDENTITY, layout::IDENTITY_COPY].map(|name| drive.with_file_name(name)));
    let mut identities = named.filter_map(|file| files::read_secret_toml::<Identity>(&file).ok());
    identities.find_map(|identity| identity.unsealed().inspect_err(|why| errln!("note: {why}")).ok()).map(|(_, secrets)| secrets.store)
}

/// The data folder that holds one of the drives.
fn data_folder_of(drives: &BTreeSet<PathBuf>) -> Option<NodeFolders> {
    let data = drives.iter().filter_map(|drive| drive.parent()).find(|data| files::exists(&data.join(layout::IDENTITY)))?;
    data_folder::node_folders(data).ok()
}

/// This machine's node and its store secret, if it has one of the drives.
fn node_of(drives: &BTreeSet<PathBuf>) -> Option<(NodeFolders, Secret)> {
    let config = files::read_node_config(&files::named_by_environment().unwrap_or_else(|| files::STANDARD_NODE_FILE.into())).ok()?;
    config.folders().drives().iter().any(|drive| drives.contains(&resolved(drive))).then(|| (config.folders(), config.secrets.store))
}

async fn print_progress(progress: ExportProgress) {
    let mut bytes = 0;
    loop {
        let began = now();
        sleep(PROGRESS_EVERY).await;
        let (step, report) = progress.now();
        let rate = (report.bytes - bytes) as f64 / since(began).as_secs_f64();
        errln!("{step}: {}, {}/s", amounts(&report), size(rate as u64));
        bytes = report.bytes;
    }
}

fn amounts(report: &ExportReport) -> String {
    let kept = if report.kept > 0 { format!(", {} there already", report.kept) } else { String::new() };
    let scope = report.only_replica.map(|(group, replica)| format!(", of metadata replica {group}:{replica} alone")).unwrap_or_default();
    format!("{} written ({}){kept}, {} skipped{scope}", count(report.files, "file"), size(report.bytes), report.skipped)
}

fn print_report(report: &ExportReport, flags: &Flags) -> Result<(), Failure> {
    report.remarks.iter().take(PRINTED_MAX).for_each(|remark| errln!("note: {remark}"));
    if report.older_versions > 0 {
        errln!("note: {} left out; --versions writes them", count(report.older_versions, "older version"));
    }
    if report.uploads > 0 {
        errln!("note: {} left out", count(report.uploads, "unfinished multipart upload"));
    }
    if !(report.only_buckets.is_empty() && report.only_prefixes.is_empty()) {
        errln!("note: this is not the whole store, but only what --bucket and --prefix have chosen");
    }
    if let Some(backup) = &report.only_backup {
        errln!("note: these are the objects of backup {backup}, without any later change");
    } else if let Some(newest) = report.newest_ms.map(remote::format_time) {
        errln!("note: the newest object on these drives is from {newest}. If you expect later ones, the drives may be old snapshots");
    }
    report.doubts.iter().take(PRINTED_MAX).for_each(|doubt| errln!("WARNING: {doubt}"));
    outln!(
        "{}",
        if flags.json { output::json(&tree::Summary::of(report)) } else { format!("{}: {}", flags.to.display(), amounts(report)) }
    );
    if report.is_complete() {
        return Ok(());
    }
    let (verb, file) = if report.skipped > 0 { ("is", tree::INDEX) } else { ("may be", tree::SUMMARY) };
    Err(format!("the export {verb} incomplete, so keep the drives. {} has all reasons", flags.to.join(file).display()).into())
}
