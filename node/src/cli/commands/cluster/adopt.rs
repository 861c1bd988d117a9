//! `keepstone node adopt`: writes the files of a machine that has only its drives left.
//!
//! Always holds: no drive is changed, and no secret is overwritten. The file that lets the node start is written last.

mod data_folder;
mod node_files;

use crate::cli::commands::cluster::{drive, join};
use crate::cli::flags::admin_flags::AdminFlags;
use crate::cli::output::json;
use crate::cli::startup::node_folders::name_apart;
use crate::cli::{Failure, files};
use node_local::config::{self, MetricsAddress};
use node_local::discovery::AddressBook;
use node_local::plural::count;
use node_local::secrets::Secrets;
use node_server::start::adoption::Adoption;
use node_server::start::joining::Token;
use protocol::NodeId;
use runtime::disk::read_only;
use runtime::rpc::Secret;
use runtime::time::now;
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

const INVITED_WAIT: Duration = Duration::from_secs(30);

/// Write a node's lost files anew from its drives, as after the loss of the system disk. It changes no drive
///
/// A store on one machine needs --store-secret-file. A node of a larger cluster needs an invitation from `node invite --adopt`, or both
/// secret files. Files that are still in their places are kept and used. The command can be interrupted and repeated
#[derive(clap::Args)]
pub(crate) struct Adopt {
    /// The node's drives, or the folders that `up` or `server` was given
    #[arg(value_name = "DIR", required = true)]
    folders: Vec<PathBuf>,
    /// Your copy of the store secret
    #[arg(long, value_name = "FILE")]
    store_secret_file: Option<PathBuf>,
    /// The store secret is PERMANENTLY lost: use a new one. SSE-S3 and SSE-KMS objects, backups and secret keys are lost with it
    #[arg(long)]
    secret_lost: bool,
    /// The file with an invitation for this node, or `-` for standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["store_secret_file", "cluster_secret_file", "secret_lost"])]
    token_file: Option<PathBuf>,
    /// A copy of another node's cluster secret, if the cluster has no quorum to invite this one
    #[arg(long, value_name = "FILE")]
    cluster_secret_file: Option<PathBuf>,
    /// Adopt one drive of a mirror without the other, which may have newer writes
    #[arg(long)]
    unchecked: bool,
    /// Where other nodes reach this one. Default: its former address
    #[arg(long, value_name = "HOST:PORT", value_parser = config::dial_address)]
    address: Option<String>,
    /// The address of a founding node, if only the lost cluster file had it. May be repeated
    #[arg(long, value_name = "ID=HOST:PORT", value_parser = peer)]
    peer: Vec<(NodeId, String)>,
    /// Where this node listens for other nodes. Default: the IP address of --address, or all interfaces for a host name
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = config::listen_address)]
    rpc_listen: Option<SocketAddr>,
    /// Address of the S3 endpoint. Default: 127.0.0.1:9000, because the TLS settings are lost
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = config::listen_address)]
    listen: Option<SocketAddr>,
    /// Address for Prometheus metrics, or `off`. Default: 127.0.0.1:9180, if it is free
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = config::metrics_at)]
    metrics: Option<MetricsAddress>,
    #[command(flatten)]
    admin: AdminFlags,
    /// The node file to write; the other files go beside it. Default: $KEEPSTONE_CONFIG, or /etc/keepstone/node.toml
    #[arg(long, value_name = "FILE", conflicts_with = "data")]
    config: Option<PathBuf>,
    /// Short for --config DIR/node.toml. For a store of `up` or `server`: its data folder, by default that of its first drive
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// The folder for the node's own state. Default: /var/lib/keepstone for /etc/keepstone/node.toml, else a folder beside the node file
    #[arg(long, value_name = "DIR")]
    state: Option<PathBuf>,
    /// Check and say what would happen, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// One run of the command.
struct AdoptionRun<'a> {
    flags: &'a Adopt,
    /// Absolute.
    drives: Vec<PathBuf>,
    found: Adoption,
    /// What the operator must know, or do next.
    notes: Vec<String>,
}

/// Where the secrets come from.
enum SecretSource<T> {
    Files(T),
    /// It is checked, and used only after all other checks.
    Invitation(Token),
}

#[derive(Serialize)]
struct AdoptAnswer {
    changed: bool,
    cluster: String,
    node: NodeId,
    missing_drives: Vec<u64>,
    notes: Vec<String>,
}

/// `folders`, with each that is no drive replaced by the drives in it, if it has any.
pub(crate) fn drives_in(folders: &[PathBuf]) -> Vec<PathBuf> {
    let expand = |folder: &PathBuf| {
        let folder = &crate::cli::startup::minio_drives::store_folder(folder);
        let inner = Vec::from_iter(files::subfolders(folder).into_iter().filter(|inner| drive::has_superblock(inner)));
        if inner.is_empty() || drive::has_superblock(folder) { vec![folder.clone()] } else { inner }
    };
    folders.iter().flat_map(expand).collect()
}

fn peer(text: &str) -> Result<(NodeId, String), String> {
    let (id, address) = text.split_once('=').and_then(|(id, address)| Some((id.parse().ok()?, address))).ok_or("write ID=HOST:PORT")?;
    Ok((NodeId(id), config::dial_address(address)?))
}

impl Adopt {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.write_files().await.map(|(run, changed)| run.report(changed))
    }

    /// Prints no result. Returns whether files were written, and what the operator must know.
    pub(crate) async fn run_quietly(&self) -> Result<(bool, Vec<String>), Failure> {
        self.write_files().await.map(|(run, changed)| (changed, run.notes))
    }

    async fn write_files(&self) -> Result<(AdoptionRun<'_>, bool), Failure> {
        let mut drives = Vec::new();
        for folder in drives_in(&self.folders) {
            drives.push(name_apart(&folder, &drives, &[])?);
        }
        // No node starts on them while they are open.
        let disks = drives.iter().map(|folder| read_only::open_folder(folder)).collect::<Result<Vec<_>, _>>()?;
        let mut run = AdoptionRun { flags: self, drives, found: Adoption::read(&disks).await?, notes: Vec::new() };
        let changed = if run.is_of_data_folder() { run.write_data_folder().await? } else { run.write_node_files().await? };
        Ok((run, changed))
    }
}

impl AdoptionRun<'_> {
    /// The invitation, if one is given, and where its cluster dials each node. The folder `state` need not exist.
    async fn check_invitation(&mut self, state: &Path) -> Result<Option<(Token, BTreeMap<NodeId, String>)>, Failure> {
        let Some(file) = &self.flags.token_file else { return Ok(None) };
        let (token, state) = (join::read_token(file)?, read_only::open_folder(state).ok());
        let seeds = self.found.check_invitation(&token, state.as_ref(), now() + INVITED_WAIT).await?;
        Ok(Some((token, seeds)))
    }

    /// The given store secret, or else the one that is `left` in its place, or a new one.
    fn store_secret(&mut self, left: Option<Secret>) -> Result<Secret, Failure> {
        let given = self.flags.store_secret_file.as_deref().map(files::read_store_secret).transpose()?.or(left);
        let Some(secret) = given.or_else(|| self.flags.secret_lost.then(new_secret)) else {
            let alone = "give your copy of the store secret with --store-secret-file. If it is lost for good, see --secret-lost";
            return Err(if self.found.is_alone() { alone.into() } else { self.lacks_secrets().into() });
        };
        match (self.found.check_store_secret(&secret), self.found.fingerprint) {
            (Err(why), _) if !self.flags.secret_lost => return Err(format!("nothing was changed: {why}").into()),
            (Err(_), Some(lost)) => self.notes.push(format!(
                "S3 is not served until all nodes run with the new store secret, and you run: keepstone encryption-key adopt --lost {lost}"
            )),
            (_, None) => self.notes.push("these drives cannot check the store secret: `keepstone status` tells after the start".into()),
            (Ok(()), Some(_)) => {}
        }
        Ok(secret)
    }

    fn lacks_secrets(&self) -> String {
        format!(
            "these are drives of node {0} of a cluster. Run `keepstone node invite --adopt {0}` on another node, and give its output with \
             --token-file. Without a quorum, give that node's two secrets with --store-secret-file and --cluster-secret-file",
            self.found.node
        )
    }

    /// Does the checks that an invitation leaves to the cluster.
    async fn ask_peers(&mut self, secrets: &Secrets, addresses: AddressBook) -> Result<(), Failure> {
        if !self.found.is_alone() {
            errln!("asking the other nodes");
            let silence = self.found.ask_peers(secrets.clone(), addresses).await?;
            self.notes.extend(silence.map(|why| format!("WARNING: no other node answers, so the cluster secret is unchecked: {why}")));
        }
        Ok(())
    }

    fn check_drives(&mut self) -> Result<(), String> {
        if !self.flags.unchecked {
            self.found.check_mirror()?;
        }
        let missing = self.found.missing().into_iter();
        self.notes.extend(
            missing.map(|drive| format!("WARNING: {drive} is missing: mount it there, or run `keepstone recover` after the start")),
        );
        Ok(())
    }

    /// Notes that `file` exists, which lets a node start. Fails if that is another one.
    fn accept_existing(&mut self, file: &Path, cluster: protocol::ClusterId, node: NodeId) -> Result<(), String> {
        if (cluster, node) != (self.found.note.map.head.cluster, self.found.node) {
            return Err(format!("{} belongs to node {node} of cluster {cluster}: choose another folder with --data", file.display()));
        }
        self.notes.push(format!("{} exists already. To write it anew, move it away", file.display()));
        Ok(())
    }

    fn report(self, changed: bool) {
        let (node, cluster) = (self.found.node, self.found.note.map.head.cluster.to_string());
        if self.flags.json {
            let missing_drives = self.found.missing().iter().map(|drive| drive.id.0).collect();
            return outln!("{}", json(&AdoptAnswer { changed, cluster, node, missing_drives, notes: self.notes }));
        }
        let done = if changed { "adopted" } else { "nothing was changed; found" };
        outln!("{done} {} of node {node} of cluster {cluster}", count(self.drives.len() as u64, "drive"));
        self.notes.iter().for_each(|note| outln!("{note}"));
    }
}

fn new_secret() -> Secret {
    Secret(hex::decode(files::new_cluster_secret()).expect("it is hex").into())
}
