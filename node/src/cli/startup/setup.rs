//! What `init`, `node join` and `node adopt` share: their flags, their checks, and the files that they write.
//!
//! Always holds: the node file appears last, so a machine that has one is set up. Until then a marker says that the files beside it are
//! this command's. Without the marker no file is overwritten: it may hold the only copy of a store secret.

use crate::cli::commands::cluster::drive;
use crate::cli::flags::admin_flags::{AdminFlags, NEEDS_TLS};
use crate::cli::output::json;
use crate::cli::startup::first_login;
use crate::cli::startup::node_folders::{NodeFolders, name_apart, resolved};
use crate::cli::{Failure, files};
use control::Bootstrap;
use control::policy::stand_in::StandIns;
use node_local::config::{self, MetricsAddress, Repair};
use node_local::secrets::Secrets;
use protocol::NodeId;
use runtime::disk::Disk;
use runtime::rpc::Secret;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

pub(crate) const CLUSTER_FILE: &str = "cluster.toml";
pub(crate) const CLUSTER_SECRET: &str = "cluster.secret";
pub(crate) const STORE_SECRET: &str = "store.secret";
pub(crate) const CREDENTIALS: &str = "credentials.toml";
/// What the cluster file of a joined node has in place of the founders.
pub(crate) const NO_NODES: &str = "# `keepstone node list` shows the nodes.\nnode = []";
const FOLDERS_MAX: usize = 64;

#[derive(clap::Args)]
pub(crate) struct SetupFlags {
    /// Where other nodes reach this one. A host name is resolved at each connection
    #[arg(long, value_name = "HOST:PORT", value_parser = config::dial_address)]
    pub address: String,
    /// Where this node listens for other nodes. Default: the IP address of --address, or all interfaces for a host name
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = config::listen_address)]
    pub rpc_listen: Option<SocketAddr>,
    /// The rack within the zone. Default: one of its own
    #[arg(long, value_name = "NAME", value_parser = crate::cli::flags::label::parse)]
    pub rack: Option<String>,
    /// Address of the S3 endpoint. A port alone listens on localhost; `:PORT` listens on all interfaces
    #[arg(long, default_value = ":9000", value_name = "ADDRESS:PORT", value_parser = config::listen_address)]
    pub listen: SocketAddr,
    /// Address for Prometheus metrics, or `off`. Default: 127.0.0.1:9180, if it is free
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = config::metrics_at)]
    pub metrics: Option<MetricsAddress>,
    #[command(flatten)]
    pub admin: AdminFlags,
    /// The node file to write; the other files go beside it. Default: $KEEPSTONE_CONFIG, or /etc/keepstone/node.toml
    #[arg(long, value_name = "FILE", conflicts_with = "data")]
    pub config: Option<PathBuf>,
    /// Short for --config DIR/node.toml
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// The folder for the node's own state. Default: /var/lib/keepstone for /etc/keepstone/node.toml, else a folder beside the node file
    #[arg(long, value_name = "DIR")]
    pub state: Option<PathBuf>,
    /// Check and say what would happen, but change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// What `node join` adds to the node file: whole lines for its top and for two sections, and the files of a certificate.
#[derive(Default)]
pub(crate) struct MoreLines {
    pub top: String,
    pub s3: String,
    pub metrics: String,
    pub certificate: Option<(PathBuf, PathBuf)>,
}

#[derive(Serialize)]
struct ExistingNode<'a> {
    changed: bool,
    cluster: &'a str,
    node: u64,
}

impl SetupFlags {
    pub(crate) fn node_file(&self) -> PathBuf {
        let given = self.data.as_ref().map(|data| data.join(files::NODE_FILE)).or(self.config.clone());
        given.or_else(files::named_by_environment).unwrap_or_else(|| files::STANDARD_NODE_FILE.into())
    }

    /// The file of this name beside the node file.
    pub(crate) fn beside(&self, name: &str) -> PathBuf {
        self.node_file().with_file_name(name)
    }

    /// `command` is `init`, `join` or `adopt`: none may finish another's work.
    fn marker(&self, command: &str) -> PathBuf {
        self.node_file().with_extension(format!("unfinished-{command}"))
    }

    /// Whether an earlier `command` was interrupted.
    pub(crate) fn is_resumed(&self, command: &str) -> bool {
        files::exists(&self.marker(command))
    }

    /// Whether this machine is set up already, which it then says. Fails if that was with other folders.
    pub(crate) fn report_if_done(&self, folders: &[PathBuf]) -> Result<bool, Failure> {
        let path = self.node_file();
        if !files::exists(&path) {
            return Ok(false);
        }
        let config = files::read_node_config(&path)?;
        let (node, cluster) = (config.file.node, &config.cluster.id);
        let done = format!("{} exists: this machine is node {node} of cluster {cluster}. Nothing was changed", path.display());
        if let Some(new) = folders.iter().find(|folder| config.folders().find(folder).is_none()) {
            return Err(format!("{done}. To add a drive, run `keepstone drive add {}`", new.display()).into());
        }
        self.report(&done, &ExistingNode { changed: false, cluster, node });
        Ok(true)
    }

    pub(crate) fn report(&self, text: &str, answer: &impl Serialize) {
        outln!("{}", if self.json { json(answer) } else { text.to_owned() });
    }

    /// Checks, without changing anything, that no file is in the way and that the folders are distinct. Their node id is a founder's.
    pub(crate) fn check(&self, command: &str, folders: &[PathBuf]) -> Result<NodeFolders, Failure> {
        if folders.len() > FOLDERS_MAX {
            return Err(format!("{} folders were given; a node starts with at most {FOLDERS_MAX}", folders.len()).into());
        }
        if let Some(used) = folders.iter().find(|folder| drive::has_superblock(folder) && !self.is_resumed(command)) {
            let all = Vec::from_iter(folders.iter().map(|folder| folder.display().to_string())).join(" ");
            return Err(format!(
                "{} is not empty: it holds a Keepstone drive, so nothing was changed. If this machine has lost its files, run \
                 `keepstone node adopt {all}`. Empty the drive only if no store needs it",
                used.display()
            )
            .into());
        }
        self.check_absent(command, &[CLUSTER_FILE, CLUSTER_SECRET, STORE_SECRET, CREDENTIALS, first_login::FILE])?;
        self.check_folders(folders)
    }

    /// Fails if a file with one of these names is in the way.
    pub(crate) fn check_absent(&self, command: &str, names: &[&str]) -> Result<(), Failure> {
        let mut written = names.iter().map(|name| self.beside(name));
        if let Some(file) = written.find(|file| *file == self.node_file() || (files::exists(file) && !self.is_resumed(command))) {
            let advice = "It may belong to another store: move it away, or choose another folder with --data";
            return Err(format!("{} is in the way, so nothing was changed. {advice}", file.display()).into());
        }
        Ok(())
    }

    /// The part of [`check`](Self::check) that looks at no content.
    pub(crate) fn check_folders(&self, folders: &[PathBuf]) -> Result<NodeFolders, Failure> {
        if self.admin.section().needs_tls() {
            return Err(format!("{NEEDS_TLS}. Add --admin-plain, or set `[admin] listen` once the node's file names a certificate").into());
        }
        let state = std::path::absolute(self.state.clone().unwrap_or_else(|| files::default_state(&self.node_file())))?;
        let mut listed = Vec::new();
        for folder in folders {
            listed.push(name_apart(folder, &listed, &[&state, &self.node_file()])?);
        }
        Ok(NodeFolders::new(NodeId(1), state, listed))
    }

    /// Creates the folders and the marker. The returned state folder is locked, which keeps out a second command.
    pub(crate) fn begin(&self, command: &str, folders: &NodeFolders) -> Result<Arc<dyn Disk>, Failure> {
        files::create_folder(&std::path::absolute(self.node_file())?.with_file_name(""))?;
        let state = folders.open_state()?;
        if files::exists(&self.node_file()) {
            return Err("another command has just set this machine up".into());
        }
        folders.listed.iter().try_for_each(|folder| files::create_folder(folder))?;
        if !self.is_resumed(command) {
            folders.clear_state()?;
            files::write_synced(&self.marker(command), "")?;
        }
        Ok(state)
    }

    /// Writes the node file in the place of the marker.
    pub(crate) fn finish(
        &self,
        command: &str,
        folders: &NodeFolders,
        repair: &Repair,
        seeds: &BTreeMap<NodeId, String>,
        more: &MoreLines,
    ) -> Result<(), Failure> {
        let drives = folders.listed.iter().map(|folder| quoted(folder.display())).collect::<Vec<_>>().join(", ");
        let rpc_listen = self.rpc_listen.map_or("# listen = \":7100\"".to_owned(), |listen| format!("listen = \"{listen}\""));
        let metrics = match self.metrics.unwrap_or_default() {
            MetricsAddress::Usual => format!("# listen = \"{}\"", config::METRICS),
            MetricsAddress::Address(address) => format!("listen = \"{address}\""),
            MetricsAddress::Nowhere => "listen = \"off\"".to_owned(),
        };
        let state = self.state.as_ref().map_or(String::new(), |_| format!("state = {}\n", quoted(folders.state.display())));
        let seeds: String = seeds.iter().map(|(node, address)| format!("seeds.{node} = {}\n", quoted(address))).collect();
        let (node, listen, admin, repair) = (folders.node, self.listen, self.admin.text(), toml::to_string(repair)?);
        let MoreLines { top, s3, metrics: more_metrics, certificate } = more;
        let certificate = match certificate {
            Some((chain, key)) => format!("tls_certificate = {}\ntls_key = {}", quoted(chain.display()), quoted(key.display())),
            None => "# tls_certificate = \"s3.crt\"\n# tls_key = \"s3.key\"".to_owned(),
        };
        let text = format!(
            r#"# This machine's settings. Restart the node after a change.
cluster_file = "{CLUSTER_FILE}"
node = {node}
# `keepstone drive add FOLDER` adds a drive without a change here.
drives = [{drives}]
{state}{top}
[s3]
listen = "{listen}"
credentials_file = "{CREDENTIALS}"
{s3}# Without these two, S3 is plain HTTP.
{certificate}

[admin]
# The console and the admin API. Beyond loopback they need the certificate above, or `plain = true`.
{admin}

[metrics]
{metrics}
{more_metrics}
[repair]
# An edit of a delay changes it for the whole cluster.
{repair}
[rpc]
# By default the node listens at its address, or on all interfaces if that is a host name.
{rpc_listen}
{seeds}"#
        );
        files::write_synced(&self.marker(command), &text)?;
        files::rename(&self.marker(command), &self.node_file())?;
        self.warn_of_owner(folders);
        Ok(())
    }

    /// The package makes the folder of the node file for its service's user, which cannot open the files of root.
    fn warn_of_owner(&self, folders: &NodeFolders) {
        let file = resolved(&self.node_file());
        let home = file.with_file_name("");
        if let Some(user) = files::owner(&home).filter(|user| *user != 0 && files::owner(&file) == Some(0)) {
            let made: Vec<String> =
                [&home, &folders.state].into_iter().chain(&folders.listed).map(|path| path.display().to_string()).collect();
            let (home, made) = (home.display(), made.join(", "));
            errln!(
                "keepstone: {home} belongs to user {user}, but the new files to root. If the node runs as that user, first run `chown -R {user}` on {made}"
            );
        }
    }

    /// The command that starts the node.
    pub(crate) fn start_command(&self) -> String {
        let usual = files::named_by_environment().unwrap_or_else(|| files::STANDARD_NODE_FILE.into());
        let file = self.node_file();
        if file == usual { "keepstone node".to_owned() } else { format!("keepstone node --config {}", file.display()) }
    }
}

/// Fails if one of the folders holds anything, or is a mount point without its disk.
pub(crate) fn check_empty(folders: &NodeFolders) -> Result<(), String> {
    folders.listed.iter().filter(|folder| files::exists(folder)).try_for_each(|folder| drive::check(folder))
}

/// The text of a cluster file, which ends with `nodes`. Those of `cluster` are not written.
pub(crate) fn cluster_text(cluster: &Bootstrap, stand_ins: StandIns, nodes: &str) -> String {
    let Bootstrap { map, partitions, scheme, best_effort, region } = cluster;
    let (id, partitions, region) = (map.cluster, partitions.len(), quoted(region));
    let stand_ins = toml::Value::try_from(stand_ins).expect("it is a name");
    format!(
        r#"id = "{id}"
secret_file = "{CLUSTER_SECRET}"
# Keep a copy of this secret elsewhere. Encrypted objects and identities need it.
store_secret_file = "{STORE_SECRET}"
encryption = "require"
# "full-parity" refuses writes during an outage rather than store them with less parity.
stand_ins = {stand_ins}

# The rest says how the cluster was founded. Commands change the cluster, and edits do not.
scheme = "{scheme}"
best_effort = {best_effort}
partitions = {partitions}
region = {region}
{nodes}
"#
    )
}

/// The names and the texts of the files with the two secrets.
pub(crate) fn secret_texts(secrets: &Secrets) -> [(&'static str, String); 2] {
    let line = |secret: &Secret| format!("{}\n", hex::encode(&secret.0));
    [(CLUSTER_SECRET, [&secrets.cluster].into_iter().chain(&secrets.second).map(line).collect()), (STORE_SECRET, line(&secrets.store))]
}

/// `text` as a TOML string.
pub(crate) fn quoted(text: impl Display) -> String {
    toml::Value::String(text.to_string()).to_string()
}
