//! `keepstone node invite` and `keepstone node join`.

use crate::cli::commands::cluster::drive_add::DriveFlags;
use crate::cli::flags::duration;
use crate::cli::flags::store_flags::StoreFlags;
use crate::cli::output::json;
use crate::cli::startup::certificate::CertificateFiles;
use crate::cli::startup::data_folder;
use crate::cli::startup::node_folders::NodeFolders;
use crate::cli::startup::setup::{self, CLUSTER_FILE, CREDENTIALS, MoreLines, SetupFlags};
use crate::cli::{Failure, files};
use clap::value_parser;
use control::LiveMap;
use control::settings::SettingKey;
use node_local::plural::count;
use node_local::stated_settings;
use node_local::units::lasting;
use node_server::start::joining::{self, Applicant, JoinTerms, Token, Welcome};
use protocol::NodeId;
use runtime::time::now;
use serde::Serialize;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

const COMMAND: &str = "join";
const WITNESS_ZONE: &str = "witness";
const TOKEN_BYTES_MAX: usize = 8 << 10;
/// A new cluster needs some seconds until it stores its map.
const INVITE_WAIT: Duration = Duration::from_secs(30);

/// Print an invitation that lets a machine join. Keep it private: until it expires, it gives access to all secrets of the cluster
#[derive(clap::Args)]
pub(crate) struct Invite {
    /// The zone that the machine must join, new or existing. Default: the machine chooses, with `node join --zone`
    #[arg(long, value_name = "NAME", value_parser = crate::cli::flags::label::parse)]
    zone: Option<String>,
    /// Instead, let this node get its lost files back with `node adopt`
    #[arg(long, value_name = "NODE", conflicts_with_all = ["zone", "uses", "dry_run"])]
    adopt: Option<u64>,
    /// How many machines may join with it
    #[arg(long, default_value_t = 1, value_name = "NUMBER", value_parser = value_parser!(u32).range(1..=1000))]
    uses: u32,
    /// How long it is valid, from 1m to 7d
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration::between(duration::parse, "1m", "7d"))]
    expires: Duration,
    /// Check that the cluster can take a machine, and make no invitation
    #[arg(long)]
    dry_run: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreFlags,
}

/// Make this machine a node of the cluster that invited it, and run the node
///
/// The command can be interrupted and repeated. Once the node file exists, it needs no invitation and only runs the node
#[derive(clap::Args)]
pub(crate) struct Join {
    /// Empty folders, each on a disk of its own. Without any, the node serves S3 but stores nothing
    #[arg(value_name = "FOLDER")]
    folders: Vec<PathBuf>,
    /// The file with the invitation, or `-` for standard input
    #[arg(long, value_name = "FILE")]
    token_file: PathBuf,
    /// This machine's availability zone. Default: that of the invitation, or the cluster's only one
    #[arg(long, value_name = "NAME", value_parser = crate::cli::flags::label::parse)]
    zone: Option<String>,
    /// Join as the tiebreaker of two data machines, with one folder that holds only metadata, in the zone `witness`. It stores the
    /// cluster's secrets, all object names, and objects of up to 8 KiB
    #[arg(long, requires = "folders", conflicts_with_all = ["zone", "holds", "media", "best_effort"])]
    witness: bool,
    /// Exit once the files are written. Start `keepstone node` within a day: it adds the drives
    #[arg(long)]
    no_serve: bool,
    /// The PEM file with the certificate chain for S3
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_certificate: Option<PathBuf>,
    /// The PEM file with its private key
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
    /// Serve plain HTTP although other nodes have certificates
    #[arg(long, conflicts_with = "tls_certificate")]
    plain: bool,
    /// Stop trying to reach the cluster after this time
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration::between(duration::or_seconds, "1s", "1d"))]
    wait: Duration,
    #[command(flatten)]
    drives: DriveFlags,
    #[command(flatten)]
    setup: SetupFlags,
}

#[derive(Serialize)]
struct InvitationAnswer {
    /// `None` in a dry run.
    token: Option<String>,
    zone: Option<String>,
    uses: u32,
    minutes: u64,
    addresses: Vec<String>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum JoinAnswer<'a> {
    Planned { changed: bool, cluster: &'a str, zone: &'a str },
    Joined { changed: bool, cluster: &'a str, node: NodeId, zone: &'a str, waiting: Option<String> },
}

impl Invite {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Invite { zone, adopt, uses, expires: lifetime, dry_run, json: is_json, store } = self;
        let minutes = lifetime.as_secs() / 60;
        let (operator, deadline) = (store.connect()?, now() + INVITE_WAIT);
        let (token, addresses) = if dry_run {
            (None, operator.addresses_to_join(deadline).await?)
        } else {
            let token = match adopt {
                Some(node) => operator.invite_to_adopt(NodeId(node), lifetime, deadline).await?,
                None => operator.invite(zone.clone(), uses, lifetime, deadline).await?,
            };
            (Some(token.encode()), token.addresses)
        };
        let identity = store.config.is_none().then(|| data_folder::identity_of(&data_folder::find(&store.data)));
        if adopt.is_none() && matches!(&identity, Some(Ok(Some(found))) if found.is_sealed()) {
            errln!(
                "The store secret is sealed under MinIO's master key only on this machine. One that joins keeps it unsealed beside its \
                 node file: put that on another disk than its drives, or on an encrypted one."
            );
        }
        match token {
            token if is_json => outln!("{}", json(&InvitationAnswer { token, zone, uses, minutes, addresses })),
            None => outln!("no invitation was made; one would lead to {}", addresses.join(", ")),
            Some(token) => {
                outln!("{token}");
                errln!("Keep this secret. It admits {} within {}. There, run:", count(uses.into(), "machine"), lasting(lifetime));
                let command = if adopt.is_some() { "adopt --token-file FILE" } else { "join --token-file FILE --address HOST:7100" };
                errln!("  keepstone node {command} FOLDER...");
            }
        }
        Ok(())
    }
}

impl Join {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        if !self.setup.report_if_done(&self.folders)? {
            self.enter().await?;
        }
        if self.no_serve || self.setup.dry_run {
            Ok(())
        } else {
            crate::cli::commands::cluster::node::run(&self.setup.node_file(), None, None, Default::default()).await
        }
    }

    async fn enter(&self) -> Result<(), Failure> {
        let setup = &self.setup;
        if self.witness && self.folders.len() > 1 {
            return Err("a witness needs only one vote: give it one folder".into());
        }
        let folders = setup.check(COMMAND, &self.folders)?;
        setup::check_empty(&folders)?;
        let token = read_token(&self.token_file)?;
        let certificate = self.certificate()?;
        for warning in folders.disk_warnings() {
            errln!("keepstone: {warning}");
        }
        let listen = setup.rpc_listen.or_else(|| node_local::discovery::default_listen(&setup.address)).expect("the address was checked");
        let zone = self.witness.then(|| WITNESS_ZONE.to_owned()).or_else(|| self.zone.clone());
        let applicant = Applicant { address: setup.address.clone(), listen, zone, rack: setup.rack.clone() };
        let (cluster, drives) = (token.cluster.to_string(), count(self.folders.len() as u64, "drive"));
        // Each question gets the whole time: the inviting node may hold back the terms while a new cluster raises its level.
        let deadline = || now() + self.wait;
        if setup.dry_run {
            self.check_tls(&joining::fetch_terms(&token, deadline()).await?)?;
            let zone = joining::check(&token, &applicant, deadline()).await?;
            let text = format!("nothing was changed; this machine would join cluster {cluster} in zone {zone}, with {drives}");
            setup.report(&text, &JoinAnswer::Planned { changed: false, cluster: &cluster, zone: &zone });
            return Ok(());
        }
        let state = setup.begin(COMMAND, &folders)?;
        // Before the invitation is spent: a folder may be unwritable, or in use.
        let disks = folders.listed.iter().map(|folder| runtime::disk::open_folder(folder)).collect::<Result<Vec<_>, _>>()?;
        let terms = joining::fetch_terms(&token, deadline()).await?;
        self.check_tls(&terms)?;
        let welcome = joining::join(&token, &applicant, &state, deadline()).await?;
        let (node, mut map): (_, LiveMap) = (welcome.node, welcome.note.map.clone());
        for disk in &disks {
            let mut request = self.drives.request(None);
            if self.witness {
                request.holds = control::Holds::Metadata;
            }
            map = map.edited(&request.edit(node, disk.label().to_owned(), disk.space()?.total))?;
            node_local::drives::addition::request(disk, &request)?;
        }
        self.write_files(&welcome, &NodeFolders { node, ..folders }, &MoreLines { certificate, ..self.more_lines(&terms) })?;
        let (zone, waiting) = (map.nodes.get(&node).map_or("", |row| &row.zone), map.waiting_advice());
        let joined = format!("this machine is node {node} of cluster {cluster}, in zone {zone}, with {drives}");
        let lines = [Some(joined), waiting.clone(), self.no_serve.then(|| format!("start the node with: {}", setup.start_command()))];
        let text = lines.into_iter().flatten().collect::<Vec<_>>().join("\n");
        setup.report(&text, &JoinAnswer::Joined { changed: true, cluster: &cluster, node, zone, waiting });
        Ok(())
    }

    /// The files of chain and key, by absolute paths. Fails if the node could not start with them.
    fn certificate(&self) -> Result<Option<(PathBuf, PathBuf)>, Failure> {
        let (Some(chain), Some(key)) = (&self.tls_certificate, &self.tls_key) else { return Ok(None) };
        CertificateFiles::open(chain, key)?;
        Ok(Some((std::path::absolute(chain)?, std::path::absolute(key)?)))
    }

    /// Below the level of the settings, the node would serve as before, so this only warns.
    fn check_tls(&self, terms: &JoinTerms) -> Result<(), Failure> {
        let Some(node) = terms.certified_node.filter(|_| self.tls_certificate.is_none() && !self.plain) else { return Ok(()) };
        let fault = format!("node {node} serves S3 over TLS, and this machine has no certificate");
        if !terms.has_settings {
            errln!("keepstone: {fault}, so it will serve plain HTTP");
        } else if self.no_serve {
            errln!("keepstone: {fault}. Its S3 port stays closed until `[s3]` has `tls_certificate` and `tls_key`, or `plain = true`");
        } else {
            return Err(format!("{fault}. Give --tls-certificate and --tls-key, or --plain. The invitation was not used").into());
        }
        Ok(())
    }

    /// The lines by which this node behaves as the one that admitted it, where the cluster has no value.
    fn more_lines(&self, terms: &JoinTerms) -> MoreLines {
        let mut more = MoreLines::default();
        if self.plain && terms.has_settings {
            more.s3 += "plain = true\n";
        }
        for (key, value) in &terms.unsettled {
            let section = match key {
                // The welcome has the first four, and this node has no website port.
                SettingKey::StandIns
                | SettingKey::RebuildAfter
                | SettingKey::RebuildZoneAfter
                | SettingKey::CollectAfter
                | SettingKey::WebsiteDomains => continue,
                SettingKey::LikeMinio | SettingKey::Audit | SettingKey::AuditDays if !terms.has_settings => {
                    errln!("keepstone: the inviting node has `{key}`, and this one has not: release 0.5.0 could not read that line");
                    continue;
                }
                SettingKey::LikeMinio | SettingKey::Audit | SettingKey::AuditDays | SettingKey::SingleCopyWrites => &mut more.top,
                SettingKey::MetricsBuckets => &mut more.metrics,
                SettingKey::Domains
                | SettingKey::TrustedProxies
                | SettingKey::PresignedV2
                | SettingKey::AnyRegion
                | SettingKey::CorsOrigins
                | SettingKey::DropLeadingSlash => &mut more.s3,
            };
            section.extend(stated_settings::line(*key, value).map(|line| line + "\n"));
            errln!("keepstone: the cluster has no value for `{key}`, so this node takes {:?} from the inviting node", key.print(value));
        }
        more
    }

    fn write_files(&self, welcome: &Welcome, folders: &NodeFolders, more: &MoreLines) -> Result<(), Failure> {
        let (setup, secrets) = (&self.setup, welcome.secrets());
        setup::secret_texts(&secrets).iter().try_for_each(|(name, text)| files::write_secret(&setup.beside(name), text))?;
        files::write_secret(&setup.beside(CREDENTIALS), &toml::to_string(&welcome.credentials)?)?;
        let text = setup::cluster_text(&welcome.note.founding, welcome.stand_ins, setup::NO_NODES);
        files::write_durably(&setup.beside(CLUSTER_FILE), &text, 0o644)?;
        // A machine that takes this one's place has only these files, and must know where to listen.
        let mut seeds = welcome.seeds.clone();
        seeds.insert(welcome.node, setup.address.clone());
        setup.finish(COMMAND, folders, &welcome.repair, &seeds, more)
    }
}

/// The invitation in `file`, or in standard input for `-`.
pub(crate) fn read_token(file: &Path) -> Result<Token, Failure> {
    let mut text = String::new();
    match file.to_str() {
        Some("-") => _ = std::io::stdin().take(TOKEN_BYTES_MAX as u64).read_to_string(&mut text)?,
        // An error about the file would print it.
        Some(name) if Token::appears_in(name) => return Err("--token-file takes a file or `-`, not the invitation itself".into()),
        _ => text = files::read_lines(file, TOKEN_BYTES_MAX)?,
    }
    Ok(Token::decode(&text)?)
}
