//! `keepstone recover`: finds the store or its stopped drives, and prints the plan.

use crate::cli::commands::cluster::{adopt, drive};
use crate::cli::commands::recovery::backup::SourceFlags;
use crate::cli::commands::recovery::metadata_group;
use crate::cli::flags::preview::{PreviewFlags, apply_help};
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::startup::node_folders::NodeFolders;
use crate::cli::startup::{data_folder, start_obstacles};
use crate::cli::{FIND_WAIT, Failure, files, output};
use clap::{Args, FromArgMatches};
use node_health::cause::CauseKind;
use node_local::store_folders::layout;
use node_operator::operator::Operator;
use node_operator::recovery::{FolderState, LocalMachine, Recovery, RecoveryPlan, StoppedStore, plan_after_adoption, plan_without_nodes};
use protocol::{ClusterId, DriveId, NodeId};
use runtime::rpc::Secret;
use runtime::time::now;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// Say what has happened to the store, what would bring it back, and what that loses. Changes nothing without --apply
///
/// Run it on any node, with as many nodes started as possible. It chooses among `drive failover`, `drive replace`, `metadata-group restore`
/// and the others, and is safe to repeat. It exits with 0 if all is well, or if --apply has carried out a step
#[derive(clap::Args)]
#[command(mut_args = apply_help("Carry out the steps that lose nothing"))]
pub(crate) struct Flags {
    #[command(flatten)]
    store: StoreFlags,
    /// The drives of a node that cannot start, or that has lost its configuration
    #[arg(value_name = "DIR", conflicts_with_all = ["finish", "backup"])]
    drives: Vec<PathBuf>,
    #[command(flatten)]
    mode: PreviewFlags,
    /// Also carry out the step that formats, gives up or loses something. It is refused unless the plan still has this digest
    #[arg(long, value_name = "DIGEST", requires = "apply", conflicts_with = "preview")]
    accept: Option<String>,
    /// End a recovery: first confirm the permissions, and then the deletion of what has lost its metadata.
    /// Even its preview may enter forgotten volumes into the metadata again
    #[arg(long, conflicts_with = "backup")]
    finish: bool,
    /// Restore from this folder of backups, or the URL of their bucket. Default: the metadata copy on the drives
    #[arg(long, value_name = "SOURCE")]
    backup: Option<String>,
    #[command(flatten)]
    source: SourceFlags,
    /// To adopt the drives, or to read their metadata copies: your copy of the store secret
    #[arg(long, value_name = "FILE", requires = "drives")]
    store_secret_file: Option<PathBuf>,
    /// To adopt the drives of a cluster's node: its invitation from `node invite --adopt`, or `-` for standard input
    #[arg(long, value_name = "FILE", requires = "drives", conflicts_with_all = ["store_secret_file", "cluster_secret_file"])]
    token_file: Option<PathBuf>,
    /// To adopt them while the cluster has no quorum: a copy of another node's cluster secret
    #[arg(long, value_name = "FILE", requires = "drives")]
    cluster_secret_file: Option<PathBuf>,
    /// Print the plan as JSON
    #[arg(long)]
    json: bool,
}

impl Flags {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        // Any folder of `server` has the store's files, so the loss of one calls for no adoption.
        if self.store.config.is_none() && !layout::has_identity(&crate::cli::startup::minio_drives::store_folder(&self.store.data)) {
            let mut named = self.drives.iter().flat_map(|drive| drive.ancestors().take(2));
            let folder = named.find(|folder| matches!(data_folder::identity_of(folder), Ok(Some(_))));
            self.store.data = folder.unwrap_or(&self.store.data).to_owned();
        }
        if self.backup.is_none() && self.source.has_id() {
            return Err("--id chooses a backup: add --backup SOURCE".into());
        }
        let plan = if self.drives.is_empty() { self.of_nodes(self.mode.apply).await? } else { self.of_drives().await? };
        if self.json {
            outln!("{}", output::json(&plan));
        } else {
            out!("{plan}");
        }
        if plan.well || !plan.done.is_empty() {
            return Ok(());
        }
        // Either way the exit code tells scripts that the store is not well.
        Err(if self.mode.apply { "no step was carried out" } else { "this is only the plan; the store is not well yet" }.into())
    }

    async fn of_nodes(&self, apply: bool) -> Result<RecoveryPlan, Failure> {
        if self.configured_cluster()?.is_none() {
            let advice = "Name them with --config or --data: any folder of `server` will do. If they are lost, name the drives: `keepstone recover DIR...`";
            return Err(format!("the store's configuration files were not found. {advice}").into());
        }
        let contacts = match self.store.contacts_to_watch() {
            Ok((_, contacts)) => contacts,
            Err(error) if matches!(error.downcast_ref(), Some(data_folder::Error::NotRunning { .. })) => {
                let obstacles = self.folders().map(|folders| start_obstacles::of_folders(&folders)).unwrap_or_default();
                return Ok(plan_without_nodes().with_diagnosis(obstacles));
            }
            Err(error) => return Err(error),
        };
        let machine = self.folders()?;
        let of_addresses = match &self.store.config {
            Some(file) => start_obstacles::of_addresses(&files::read_node_config_to_watch(file)?).await,
            None => Vec::new(),
        };
        let obstacles = || [of_addresses.clone(), start_obstacles::of_folders(&machine)].concat();
        let mut backup = None;
        if let Some(source) = &self.backup {
            errln!("reading the backup through");
            backup.insert(self.source.open(source, &contacts.secrets.store.0).await?).verify().await?;
        }
        errln!("asking all nodes");
        let operator = Operator::find_at(contacts, now() + FIND_WAIT).await;
        let recovery =
            Recovery::new(&operator, &machine).with_start_obstacles(&obstacles).with_backup(backup.as_ref()).finishing(self.finish);
        Ok(if apply { recovery.apply(self.accept.as_deref(), remark).await? } else { recovery.plan(remark).await })
    }

    async fn of_drives(&self) -> Result<RecoveryPlan, Failure> {
        let open = |open: fn(&Path) -> _| -> Result<StoppedStore, Failure> {
            let advice = "Name only drives of stopped nodes, or run `keepstone recover` without any";
            let drives = metadata_group::drives_at(&adopt::drives_in(&self.drives), open).map_err(|why| format!("{why}. {advice}"))?;
            Ok(StoppedStore::new(drives)?)
        };
        let drives = open(runtime::disk::read_only::open_folder)?;
        let configured = self.configured_cluster().map_err(|why| why.to_string());
        if configured != Ok(Some(drives.cluster())) {
            let mut plan = drives.plan_adoption().await;
            plan.causes.extend(configured.err());
            return if self.mode.apply && plan.is_due(self.accept.as_deref()) { self.adopt(plan.digest.is_some()).await } else { Ok(plan) };
        }
        let of_nodes = self.of_nodes(false).await?;
        if of_nodes.diagnosis.iter().any(|cause| cause.kind == CauseKind::OlderCommand) {
            return Ok(of_nodes);
        }
        if !of_nodes.finds_no_node {
            let advice = "Run `keepstone recover` without folders, or first stop all nodes";
            return Err(format!("other nodes of this store answer, so these drives alone decide nothing. {advice}").into());
        }
        errln!("reading the metadata replicas on the drives");
        let mut diagnosis = of_nodes.diagnosis;
        if diagnosis.iter().any(|cause| cause.kind == CauseKind::DriveMissing) {
            diagnosis.extend(start_obstacles::of_paths(&self.folders()?, drives.drives()));
        }
        let accepted = self.accept.as_ref().filter(|_| !diagnosis.iter().any(|cause| cause.kind.forbids_losses()));
        let secret = self.store_secret()?;
        let Some(digest) = accepted else { return Ok(drives.plan(&secret).await.with_diagnosis(diagnosis)) };
        // That releases their shared locks.
        drop(drives);
        Ok(open(runtime::disk::open_folder)?.apply(&secret, digest, remark).await?)
    }

    /// A data folder's contacts would not do: they need the address of its last run, which a moved or copied folder lacks.
    fn store_secret(&self) -> Result<Secret, Failure> {
        if let Some(file) = &self.store_secret_file {
            return Ok(files::read_store_secret(file)?);
        }
        if self.store.config.is_some() {
            return Ok(self.store.contacts_to_watch()?.1.secrets.store);
        }
        Ok(data_folder::store_secret(&self.store.data)?)
    }

    /// The node's folders, also if its store secret is missing.
    fn folders(&self) -> Result<NodeFolders, Failure> {
        let Some(file) = &self.store.config else { return self.store.folders() };
        Ok(files::read_node_config_to_watch(file)?.folders())
    }

    /// Runs `keepstone node adopt`.
    async fn adopt(&self, is_unchecked: bool) -> Result<RecoveryPlan, Failure> {
        let StoreFlags { config, data } = &self.store;
        let flags = [
            ("--config", config.as_ref()),
            ("--data", Some(data).filter(|data| config.is_none() && data.as_path() != Path::new(data_folder::DATA))),
            ("--store-secret-file", self.store_secret_file.as_ref()),
            ("--cluster-secret-file", self.cluster_secret_file.as_ref()),
            ("--token-file", self.token_file.as_ref()),
        ];
        let mut words = vec![OsStr::new("adopt")];
        words.extend(flags.into_iter().filter_map(|(flag, path)| Some([OsStr::new(flag), path?.as_os_str()])).flatten());
        words.extend(is_unchecked.then_some("--unchecked").into_iter().chain(["--"]).map(OsStr::new));
        words.extend(self.drives.iter().map(|folder| folder.as_os_str()));
        let matches = adopt::Adopt::augment_args(clap::Command::new("adopt")).try_get_matches_from(words)?;
        match adopt::Adopt::from_arg_matches(&matches)?.run_quietly().await {
            Ok((true, notes)) => Ok(plan_after_adoption(notes)),
            Ok((false, notes)) => Err(format!("nothing was changed: {}", notes.join("; ")).into()),
            Err(why) => Err(format!("{why}\nFor other flags than the secrets, run `keepstone node adopt` itself").into()),
        }
    }

    /// `None` if the flags lead to no file.
    fn configured_cluster(&self) -> Result<Option<ClusterId>, Failure> {
        Ok(match &self.store.config {
            Some(file) if files::exists(file) => Some(self.store.contacts_to_watch()?.1.configured.map.cluster),
            Some(_) => None,
            None => match data_folder::identity_of(&data_folder::find(&self.store.data))? {
                Some(identity) => Some(identity.proved()?.0),
                None => None,
            },
        })
    }
}

fn remark(line: &str) {
    errln!("{line}");
}

impl LocalMachine for NodeFolders {
    fn node(&self) -> NodeId {
        self.node
    }

    fn folders(&self) -> Vec<String> {
        self.drives().iter().map(|folder| folder.display().to_string()).collect()
    }

    fn state_of(&self, folder: &str) -> FolderState {
        let folder = Path::new(folder);
        match drive::check(folder).and_then(|()| drive::read_note(&folder.join(::drive::REQUEST))) {
            _ if drive::has_superblock(folder) => FolderState::Drive,
            _ if layout::is_on_empty_disk(folder) => FolderState::Empty,
            Ok(request) => request.map_or(FolderState::Empty, FolderState::Requested),
            Err(why) => FolderState::Unusable(why),
        }
    }

    fn request_replacement(&self, folder: &str, lost: DriveId) -> Result<(), String> {
        drive::request(Path::new(folder), Some(lost)).map(drop)
    }
}
