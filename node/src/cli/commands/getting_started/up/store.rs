//! Founds or opens a [`Store`] in the folders of one machine, starts its node, and serves.

use super::banner::{Circumstances, Endpoint, banner};
use super::folder_watch::FolderWatch;
use super::key_flags::{self, HiddenSecret};
use super::serve_flags::ServeFlags;
use super::tls_flags::{SELF_SIGNED, SELF_SIGNED_KEY, TlsFlags};
use super::website_flags::WebsiteFlags;
use crate::cli::commands::getting_started::apply::{self, Declaration};
use crate::cli::commands::getting_started::server::EarlyStop;
use crate::cli::endpoint::served;
use crate::cli::flags::admin_flags::NEEDS_TLS;
use crate::cli::startup::certificate::CertificateFiles;
use crate::cli::startup::data_folder::{Identity, THIS, bootstrap, read_identity, write_list};
use crate::cli::startup::node_folders::NodeFolders;
use crate::cli::startup::open_folders;
use crate::cli::startup::running::{StopFlags, run_until};
use crate::cli::startup::setup::CREDENTIALS;
use crate::cli::startup::{credentials_watch, first_login, new_mirror, wide_scheme};
use crate::cli::{Failure, author, files, output};
use control::settings::Behaviour;
use keys::admin_token::AdminScope;
use node::Node;
use node_local::config::{AdminSection, Credentials, MetricsAddress, Website};
use node_local::discovery::AddressBook;
use node_local::drives;
use node_local::notes::map_note::MapNote;
use node_local::notes::state_memory;
use node_local::settings::{self, ListenPolicy, Settings};
use node_local::stated_settings::StatedSettings;
use node_local::store_folders::layout::{self, IDENTITY, Layout, STATE};
use node_local::store_folders::{FOLDER_WAIT, FolderKeeper, StoreFolders};
use runtime::process::stop_requested;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// On this machine alone.
const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// A store on this machine, as a command line describes it.
pub(crate) struct Store {
    /// The folder that is named first.
    pub data: PathBuf,
    pub layout: Layout,
    pub listen: SocketAddr,
    /// The flag that sets `listen`, for error messages. `up` and `server` have different ones.
    pub listen_flag: &'static str,
    pub admin: AdminSection,
    /// The flag that sets the address in `admin`.
    pub admin_flag: &'static str,
    /// Where the admin port also listens, but only for health checks and a page that says how to open the console.
    pub admin_notice_ip: Option<IpAddr>,
    /// It is applied before clients are served.
    pub declaration: Declaration,
    /// The scheme of a new store, in place of the default for its drives.
    pub scheme: Option<protocol::Scheme>,
    /// The certificate of `flags`, if it has been read already.
    pub certificate: Option<CertificateFiles>,
    pub flags: ServeFlags,
}

/// `up` cannot start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Files(#[from] files::Error),
    #[error(transparent)]
    Identity(#[from] crate::cli::startup::data_folder::Error),
    /// A port cannot be opened. The text is the flag that sets its address.
    #[error("{0}; {1} takes another address")]
    Address(node_server::start::Error, &'static str),
    #[error("{NEEDS_TLS}. Add --tls or a certificate, or else --admin-plain")]
    AdminExposed,
    #[error("{0}")]
    Region(String),
    #[error("{0}")]
    Grown(String),
}

/// A started one-machine cluster.
pub(crate) struct RunningCluster {
    status_file: Option<PathBuf>,
    stop: StopFlags,
    pub node: Node,
    /// The record that the store is founded with.
    pub bootstrap: control::Bootstrap,
    /// Where a client on this machine reaches S3.
    pub url: String,
    /// For people: endpoint, keys, protection, snippets.
    pub banner: String,
    differences: apply::Differences,
    /// With TLS: the files to watch.
    certificate: Option<CertificateFiles>,
    /// The file that the root key was read from, if any.
    credentials_file: Option<PathBuf>,
    folders: FolderWatch,
    /// Listens for signals until [`serve`] does, if the start had to wait.
    early_stop: Option<EarlyStop>,
}

impl Store {
    /// The same store for a run without clients: S3 on some loopback port, no other port but that of commands, no declaration, and no
    /// lifecycle rules.
    pub(crate) fn without_clients(mut self) -> Store {
        self.flags.tls = TlsFlags::default();
        self.flags.websites = WebsiteFlags::default();
        self.flags.metrics = Some(MetricsAddress::Nowhere);
        self.flags.lifecycle_every = Duration::from_hours(365 * 24);
        let admin = AdminSection { listen: MetricsAddress::Nowhere, ..AdminSection::default() };
        Store { listen: ANY_PORT, admin, admin_notice_ip: None, declaration: Declaration::default(), certificate: None, ..self }
    }

    /// Starts everything, and applies the declaration. Clients wait until [`serve`].
    pub(crate) async fn start(mut self) -> Result<RunningCluster, Failure> {
        let hold_level = crate::cli::startup::level_hold::read()?;
        let found = StoreFolders::find(&self.data, &self.layout, read_identity)?;
        self.data.clone_from(&found.home);
        let mut folders = NodeFolders::new(THIS, self.data.join(STATE), found.drives.clone());
        folders.gathered = found.is_spread().then(|| found.added_drives());
        crate::cli::startup::level_hold::check_folders(hold_level, &folders)?;
        let identity = self.identity(&found)?;
        let keys_folder = found.folder_with(CREDENTIALS, |file| files::read_credentials(file).is_ok());
        let tls_folder =
            found.folder_with(SELF_SIGNED, |chain| CertificateFiles::open(chain, &chain.with_file_name(SELF_SIGNED_KEY)).is_ok());
        // Read once: the file may be a pipe.
        self.flags.keys.known = self.flags.keys.given()?;
        let own_file = self.flags.keys.known.is_none().then(|| keys_folder.join(CREDENTIALS));
        let (cluster, secrets) = identity.unsealed()?;
        let (credentials, placeholder) = self.credentials(&found, keys_folder, cluster)?;
        let has_generated_root_key = own_file.as_deref().map_or(Ok(false), |file| key_flags::is_generated(file, cluster, &credentials))?;
        let credentials_file = own_file.or_else(|| self.flags.keys.credentials_file.clone());
        let domains = [&self.flags.domains[..], &self.flags.websites.website_domains[..]].concat();
        let certificate = match self.certificate.take() {
            None => self.flags.tls.certificate(tls_folder, self.listen, &domains)?,
            read => read,
        };
        let watch = self.watch_folders(&found, &identity, &folders, keys_folder, tls_folder)?;
        let paths = folders.listed.clone();
        let mut bootstrap = bootstrap(cluster, ANY_PORT, &paths, &identity.region);
        let note = folders.read_note(cluster);
        // Data may lie on added drives, or on other nodes that are to refill these folders.
        let is_replaced =
            note.as_ref().is_some_and(MapNote::has_grown) && paths.iter().any(|path| files::exists(&path.join(drive::REQUEST)));
        let is_drained = note.as_ref().is_some_and(|note| note.map.drives_of(THIS).next().is_none());
        // A store of `server` that has run is never founded again: its drives may only be unmounted.
        let has_run = found.has_stand_in_home() || (note.is_some() && (found.is_spread() || matches!(self.layout, Layout::Spread(_))));
        let first_start = found.is_complete && !has_run && !is_replaced && !is_drained && folders.drives() == paths && is_unused(&paths);
        if first_start {
            folders.permit_founding(cluster).map_err(Error::Grown)?;
            folders.clear_state()?;
            first_login::make(&self.data.join(first_login::FILE))?;
            for path in &paths {
                files::create_folder(path)?;
            }
        }
        // The node reports any scheme but the stored one as an edit that is not in force.
        let stored_scheme = if first_start { None } else { folders.founding_scheme(cluster, note.as_ref()) };
        bootstrap.scheme = stored_scheme.or(self.scheme).or_else(|| wide_scheme::for_folders(&paths)).unwrap_or(bootstrap.scheme);
        if !first_start && self.scheme.is_none() {
            wide_scheme::suggest(note.as_ref(), &paths);
        }
        let is_on_one_disk = paths.iter().all(|path| path.starts_with(&self.data));
        if !is_on_one_disk {
            let traced = folders.clone();
            let warnings = runtime::disk::unless_blocked(files::LOOK_WAIT, move || traced.disk_warnings());
            warnings.iter().flatten().for_each(|warning| tracing::warn!("{warning}"));
        }
        let slots = open_folders(THIS, &folders.drives());
        if first_start && drives::is_first_start(&slots) {
            drives::bootstrap(cluster, THIS, &slots)?;
        }
        watch.keeper.keep_at_start(&slots);
        let (addresses, listens) = self.rpc_settings(note.as_ref());
        let mut state = folders.state_for_node();
        if found.has_stand_in_home() {
            // The store may have run on another state folder since it last used this one.
            let forgets = |state| matches!(runtime::disk::unless_blocked(FOLDER_WAIT, move || state_memory::forget(&state)), Some(Ok(())));
            state = state.filter(|state| forgets(state.clone()));
        }
        let gateway = gateway::Settings {
            tls: certificate.as_ref().map(CertificateFiles::acceptor),
            bytes_max: node_local::memory::DefaultMemory::of_node(slots.len()).body_bytes,
            cache_bytes: self.flags.cache_bytes.unwrap_or_else(|| node_local::memory::DefaultMemory::of_process().cache_bytes),
            connections_max: self.flags.connections_max,
            day_ms: self.flags.test_day_ms,
            starts_closed: true,
            ..gateway::Settings::new(self.listen, &identity.region, &credentials.access_key, &credentials.secret_key)
        };
        let website = self.flags.websites.section();
        let audit = self.flags.audit.settings();
        let values = Behaviour {
            domains: self.flags.domains,
            trusted_proxies: self.flags.trusted_proxies,
            presigned_v2: !self.flags.no_presigned_v2,
            any_region: self.flags.leniency.any_region,
            cors_origins: self.flags.leniency.cors_origin.clone(),
            drop_leading_slash: self.flags.leniency.drop_leading_slash,
            website_domains: website.iter().flat_map(|website| website.domains.clone()).collect(),
            like_minio: self.flags.leniency.like_minio,
            single_copy_writes: self.flags.mirror.takes_single_copies(),
            metrics_buckets: self.flags.metrics_buckets,
            audit: audit.mode,
            audit_days: audit.days,
            ..Behaviour::default()
        };
        let stated = StatedSettings {
            values,
            is_plain: self.flags.plain,
            serves_websites: website.is_some(),
            has_generated_root_key,
            ..StatedSettings::default()
        };
        let admin = node_admin::Settings::new(&self.admin, &gateway, self.flags.public_url, website.as_ref().map(|one| one.listen));
        let admin = admin.ok_or(Error::AdminExposed)?.with_commands(served::calls()).with_notice_at(self.admin_notice_ip);
        let admin = first_login::add_to(admin.with_store_flag("--data", &self.data), &self.data.join(first_login::FILE));
        let settings = Settings {
            listens,
            metrics: self.flags.metrics.unwrap_or_default(),
            consensus: consensus::Settings::within(node_local::memory::DefaultMemory::of_process().metadata_bytes),
            lifecycle_every: self.flags.lifecycle_every,
            scrub_within: self.flags.scrub_within.map_or(settings::SCRUB_WITHIN, |time| time.max(Duration::from_secs(1))),
            state,
            addresses,
            rpc_listen: self.flags.rpc_listen,
            zone: self.flags.zone.clone(),
            audit,
            auto_failover: self.flags.mirror.fails_over_by_itself(),
            stated,
            secret_keeper: watch.keeper.for_node(),
            hold_level,
            ..folders.node_settings(secrets, bootstrap.clone(), gateway)
        };
        let mut node = Node::start(settings, slots).await?;
        let admin = node.serve_admin(admin).await.map_err(|error| Error::Address(error, self.admin_flag))?;
        // Before S3 is served: with too many folders missing it never is, and `keepstone status` says which.
        if node.rpc_address().is_some_and(|address| !watch.keeper.announce(address)) {
            // Serve S3 anyway: on a full disk, clients must be able to delete.
            tracing::warn!(
                "cannot write the address file, so `keepstone status` will not find this process. Check the folder's free space"
            );
        }
        let endpoint = Endpoint {
            scheme: if certificate.is_some() { "https" } else { "http" },
            address: node.ready().await.map_err(|error| Error::Address(error, self.listen_flag))?,
            self_signed: certificate.as_ref().filter(|_| self.flags.tls.is_self_signed()).map(CertificateFiles::path),
            websites: match website {
                Some(website) => {
                    let listen = node.serve_websites(&website).await.map_err(|error| Error::Address(error, "--website"))?;
                    Some(Website { listen, ..website })
                }
                None => None,
            },
        };
        let mut early_stop = None;
        if paths.len() == 2 {
            Box::pin(new_mirror::await_second_voters(&node, || early_stop = Some(EarlyStop::begin()))).await?;
        }
        let (credentials, placeholder) = key_flags::in_force(&node.root_key(), credentials, placeholder);
        let differences = apply::at_start(&self.data, self.declaration, &credentials.access_key, first_start, &node).await?;
        // Programs read the keys from what is printed; but a journal or a container's log keeps them, and others read it.
        let is_kept = std::env::var_os("KEEPSTONE_HIDE_SECRET_KEY").is_some() || files::prints_to_journal();
        let hidden = is_kept.then(|| HiddenSecret::in_file("credentials.toml of the data folder, or as given"));
        let console = match !is_kept && (placeholder.is_none() || output::is_terminal()) {
            true => admin.link(AdminScope::Admin, &author::name()),
            false => admin.url(),
        };
        let data_folders = match found.is_spread() {
            true => found.drives.iter().filter_map(|drive| drive.parent()).collect(),
            false => vec![self.data.as_path()],
        };
        let circumstances = Circumstances {
            is_new: first_start,
            is_on_one_disk,
            is_brief: output::is_terminal(),
            data_folders: &data_folders,
            leniency: &self.flags.leniency,
            mirror: &self.flags.mirror,
            hidden_secret: placeholder.as_ref().or(hidden.as_ref()),
        };
        let banner = banner(&self.data, &endpoint, &credentials, &bootstrap, &node, console, &circumstances);
        Ok(RunningCluster {
            status_file: self.flags.status_file,
            stop: self.flags.stop,
            node,
            bootstrap,
            url: endpoint.local_url(),
            banner,
            differences,
            certificate,
            credentials_file,
            folders: watch,
            early_stop,
        })
    }

    /// As [`KeyFlags::credentials`]. Release 0.3.0 kept generated keys only beside `drive-1`, so they may be away with it.
    fn credentials(
        &self,
        found: &StoreFolders,
        keys_folder: &Path,
        cluster: protocol::ClusterId,
    ) -> Result<(Credentials, Option<HiddenSecret>), Failure> {
        if self.flags.keys.known.is_none() && found.has_stand_in_home() && !files::exists(&keys_folder.join(CREDENTIALS)) {
            tracing::warn!(
                "no folder that works has {CREDENTIALS}, so a store of one node gets a NEW root key. To keep the former one, give it at the \
                 start, or copy that file to all folders"
            );
        }
        Ok(self.flags.keys.credentials(keys_folder, cluster)?)
    }

    /// Keys and a certificate are copied from these folders only if the store has made them.
    fn watch_folders(
        &self,
        found: &StoreFolders,
        identity: &Identity,
        folders: &NodeFolders,
        keys_folder: &Path,
        tls_folder: &Path,
    ) -> Result<FolderWatch, Failure> {
        let in_use = identity.proved()?;
        let added = folders.gathered.clone().unwrap_or_default();
        let write = |path: &Path, content: &[u8], mode| files::write_durably(path, content, mode).map_err(|error| error.to_string());
        let mut keeper = FolderKeeper::new(found, in_use.clone(), identity.text(), added, read_identity, write);
        if self.flags.keys.known.is_none() {
            keeper.add_key_file(keys_folder, CREDENTIALS, 0o600)?;
        }
        if self.flags.tls.is_self_signed() {
            keeper.add_key_file(tls_folder, SELF_SIGNED_KEY, 0o600)?;
            keeper.add_key_file(tls_folder, SELF_SIGNED, 0o644)?;
        }
        Ok(FolderWatch { keeper: Arc::new(keeper), only_identity: (!found.is_spread()).then(|| found.home.join(IDENTITY)), in_use })
    }

    fn rpc_settings(&self, note: Option<&MapNote>) -> (AddressBook, ListenPolicy) {
        let stored = note.and_then(|note| note.map.nodes.get(&THIS)?.address.as_ref());
        if let Some((given, stored)) = self.flags.rpc.as_ref().zip(stored).filter(|(given, stored)| given != stored) {
            tracing::warn!("other nodes still dial {stored}; to change that, run `keepstone node set {THIS} --address {given}`");
        }
        let addresses =
            AddressBook { overrides: self.flags.rpc.iter().map(|address| (THIS, address.clone())).collect(), ..AddressBook::default() };
        // Without other machines, only commands need the port.
        let listens = if self.flags.rpc.is_some() || stored.is_some() { ListenPolicy::Always } else { ListenPolicy::IfPossible };
        (addresses, listens)
    }

    /// Read or make the cluster's identity.
    fn identity(&self, found: &StoreFolders) -> Result<Identity, Error> {
        let path = found.identity_file.clone().unwrap_or_else(|| found.home.join(IDENTITY));
        if found.identity_file.is_none() {
            let (mut id, mut secret) = ([0; 16], [0; 32]);
            runtime::entropy::fill(&mut id);
            runtime::entropy::fill(&mut secret);
            let region = self.flags.region.clone().unwrap_or_else(node_local::config::default_region);
            // The region is permanent, so check it before it is written.
            control::root::map::check_region(&region).map_err(Error::Region)?;
            files::create_folder(&found.home)?;
            if !layout::read(&found.home).is_ok_and(|listed| listed == found.drives) {
                write_list(&found.home, IDENTITY, &found.drives)?;
            }
            Identity::new(&found.drives, &hex::encode(id), &secret, &region)?.write(&path)?;
        }
        let identity: Identity = files::read_secret_toml(&path)?;
        match &self.flags.region {
            Some(region) if *region != identity.region => {
                Err(Error::Region(format!("--region {region}: this cluster's region is {}, and it cannot change", identity.region)))
            }
            _ => Ok(identity),
        }
    }
}

/// Lets clients in, prints the banner, and serves until a signal asks the process to stop.
pub(crate) async fn serve(running: RunningCluster) -> Result<(), Failure> {
    let (status_file, stop) = (running.status_file, running.stop);
    running.node.open();
    let report = running.node.credentials_reporter();
    let credentials = Box::pin(credentials_watch::follow(running.credentials_file, running.node.root_key(), report));
    // Polled second, when signals are listened for: a script may answer the banner with one at once.
    let announced = async {
        drop(running.early_stop);
        out!("{}", running.banner);
        running.folders.watch().await
    };
    runtime::select! {
        ended = run_until(stop_requested(), running.node, running.certificate, None, status_file, stop) => ended,
        never = announced => match never {},
        never = credentials => match never {},
        never = Box::pin(running.differences.watch()) => match never {},
    }
}

/// Whether none of the folders that exist holds anything of a mounted drive: a first start that was cut short.
fn is_unused(paths: &[PathBuf]) -> bool {
    // One used drive settles it, so a folder that hangs is asked only after the others. These looks take no lock, which could outlast them.
    let has_run = |path: PathBuf| runtime::disk::unless_blocked(files::LOOK_WAIT, move || files::exists(&path.join("raft"))) == Some(true);
    if paths.iter().cloned().any(has_run) {
        return false;
    }
    paths.iter().filter(|path| files::exists(path)).all(|path| match runtime::disk::open_folder(path) {
        Ok(disk) => match drive::inspect(&disk) {
            Ok(drive::Inspection::Empty) => true,
            Ok(drive::Inspection::Formatted(identity)) => identity.mounts == 0,
            Ok(_) | Err(_) => false,
        },
        Err(_) => false,
    })
}
