//! `keepstone server`: `up` in the words of MinIO's command line and variables.
//!
//! Always holds: data that it would not show, and a variable that asks for protection, stop it before it has written anything.

mod environment;
mod folders;
mod minio;
mod parity;
mod volumes;
mod webhooks;

pub(crate) use minio::{EarlyStop, forecast_space};

use crate::cli::commands::getting_started::up::{self, ServeFlags, Store};
use crate::cli::flags::variables;
use crate::cli::startup::{data_folder, run_as};
use crate::cli::{Failure, files};
use environment::Environment;
use minio::{MinioFlags, MinioFolders, Probes};
use node_local::config::{self, AdminSection, MetricsAddress};
use node_local::store_folders::layout::{Layout, has_identity};
use std::io::IsTerminal;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

const PORT: u16 = 9000;
/// MinIO's default for both keys.
const WELL_KNOWN_KEY: &str = "minioadmin";

/// Run a store in place of `minio server`, with its command line and variables
///
/// It is `keepstone up` with one drive in each folder. It accepts signatures for any region unless one is set, and buckets without CORS
/// rules allow any origin. The keys are MINIO_ROOT_USER and MINIO_ROOT_PASSWORD. The first start on MinIO's own
/// drives converts them into DIR/.keepstone, which takes as much space again, and serves once all is compared. MinIO's files stay as they are
#[derive(clap::Args)]
pub(crate) struct Server {
    /// The folders, such as /data or /mnt/disk{1...4}. Other commands take any of them as --data. $MINIO_VOLUMES wins, unless these hold
    /// a store. Default: $KEEPSTONE_UP_DATA
    #[arg(value_name = "DIR")]
    folders: Vec<String>,
    /// Address of the S3 endpoint. Default: :9000, on all interfaces, with IPv4 and IPv6
    #[arg(long = "address", value_name = "ADDRESS:PORT", value_parser = listen_address)]
    listen: Option<SocketAddr>,
    /// Address of the console and the admin API, or `off`. Without TLS or --admin-plain only 127.0.0.1 gets them, and other addresses
    /// get health checks and a page that says so. Default: 127.0.0.1:9280
    #[arg(long = "console-address", value_name = "ADDRESS:PORT", value_parser = config::metrics_at)]
    admin: Option<MetricsAddress>,
    /// Serve the console without TLS even if other machines can reach it, such as behind a proxy
    #[arg(long)]
    admin_plain: bool,
    /// Serve HTTPS with public.crt and private.key from this folder, if it has them. Default: ~/.minio/certs
    #[arg(long, short = 'S', value_name = "DIR", conflicts_with_all = ["tls", "tls_certificate"])]
    certs_dir: Option<PathBuf>,
    /// Look for a certificate in DIR/certs too. Nothing else is read there
    #[arg(long, short = 'C', value_name = "DIR")]
    config_dir: Option<PathBuf>,
    /// Print no keys and no link that logs in
    #[arg(long)]
    anonymous: bool,
    /// Has no effect but a warning: the log stays text
    #[arg(long)]
    json: bool,
    /// Print no banner. Warnings, and the announcement of a new store, remain
    #[arg(long)]
    quiet: bool,
    #[command(flatten)]
    minio: MinioFlags,
    #[command(flatten)]
    flags: ServeFlags,
}

/// Serves until a signal asks the process to stop.
pub(crate) async fn run(mut server: Server) -> Result<(), Failure> {
    let mut environment = Environment::of_process()?;
    let named = volumes::choose(&server.folders, &mut environment)?;
    // All of them, if the store is new.
    let folders = node_local::store_folders::answering(&named);
    let minio = MinioFolders::find(&folders, named.len(), server.minio.clone())?;
    let early_stop = minio.is_some().then(EarlyStop::begin);
    let (named, folders) = if minio.is_some() { (minio::homes(&named), minio::homes(&folders)) } else { (named, folders) };
    let is_new = !folders.iter().any(|folder| has_identity(folder));
    let is_sealed = |folder: &PathBuf| matches!(data_folder::identity_of(folder), Ok(Some(identity)) if identity.is_sealed());
    folders.iter().for_each(|folder| folders::protect_secrets(folder));
    let data = node_local::store_folders::first_member(&folders, data_folder::read_identity).unwrap_or_else(|| folders[0].clone());
    // Any other store would not be protected by the key, so there the variable stops the start.
    if (minio.is_some() && is_new) || folders.iter().any(is_sealed) {
        environment.take_master_key()?;
    }
    server.flags.leniency.drop_leading_slash |= minio.is_some();
    server.adopt(&mut environment)?;
    server.find_certificate();
    let asked_parity = environment.take(&[parity::VARIABLE], parity::parse)?;
    let webhooks = webhooks::take(&mut environment)?;
    let audit_webhooks = webhooks::take_audit(&mut environment)?;
    if !audit_webhooks.is_empty() {
        server.flags.audit.default_to_all();
    }
    environment.judge_rest(server.flags.tls.is_on())?;
    server.settle_region(&data);
    let (admin, admin_notice_ip) = server.admin_port();
    let mut declaration = server.flags.declaration()?;
    let empty_folders = folders::find_empty(&folders);
    let scheme = asked_parity.map(|asked| parity::scheme(asked, named.len()));
    // A store with an identity may still be founded now, if its first start was cut short.
    let scheme = if is_new { scheme.transpose()? } else { scheme.and_then(Result::ok) };
    // Often only root may read the key.
    let certificate = server.flags.tls.open_mounted()?;

    declaration.add_webhooks(webhooks);
    let (listen, layout) = (server.listen.unwrap_or((runtime::net::all_interfaces(), PORT).into()), Layout::Spread(named[1..].to_vec()));
    let mut store = Store {
        data: named[0].clone(),
        layout,
        listen,
        listen_flag: "--address",
        admin,
        admin_flag: "--console-address",
        admin_notice_ip,
        declaration,
        scheme,
        certificate,
        flags: server.flags,
    };
    let converted = match minio {
        Some(minio) => {
            let probes = Probes::open(&store).await?;
            let Some(mark) = minio.find_mark(&store)? else { return minio.convert(store, asked_parity).await };
            let converted = minio.prepare_start(mark, &store).await?;
            probes.close().await;
            Some(converted)
        }
        None => {
            run_as::leave_root(&folders, &[], folders::is_of_store, |_| ())?;
            None
        }
    };
    store.declaration.add_buckets(folders::first_buckets(&data, is_new.then_some(&empty_folders[..]))?);
    let mut running = store.start().await?;
    // Clients are not let in yet.
    webhooks::store_audit(&data, running.node.control(), &audit_webhooks).await?;
    folders::finish_buckets(&data, &empty_folders, running.node.control()).await?;
    let shortfall = match is_new {
        true => parity::judge_new(&running.bootstrap, asked_parity, named.len()),
        false => {
            let stored = running.node.map_note().map_or(running.bootstrap.scheme, |note| note.map.head.class.scheme);
            asked_parity.and_then(|asked| parity::judge_existing(stored, asked))
        }
    };
    if let Some(shortfall) = shortfall {
        tracing::warn!("{shortfall}");
    }
    let url = running.url.clone();
    if server.quiet {
        running.banner = up::warnings(&running.banner);
    } else if server.anonymous {
        running.banner = format!("Keepstone serves S3 at  {url}\n{}", up::warnings(&running.banner));
    }
    running.banner += "An ACL on an upload or a new bucket is accepted and not stored, as at MinIO, unless the bucket has ACLs enabled.\n";
    if let Some(line) = converted.as_ref().and_then(|converted| converted.describe_files()) {
        running.banner += &format!("{line}.\n");
    }
    let report_minio = running.node.minio_setter();
    // Polled second, when clients are let in and signals are listened for.
    let announced = async {
        drop(early_stop);
        announce(&url);
        if let Some(converted) = converted {
            Box::pin(converted.watch(&data, report_minio)).await;
        }
        if is_new {
            folders::create_late_buckets(&data, empty_folders).await;
        }
        std::future::pending::<std::convert::Infallible>().await
    };
    runtime::select! {
        ended = up::serve(running) => ended,
        never = announced => match never {},
    }
}

/// Tells the programs that wait for MinIO that S3 is served at `url`.
fn announce(url: &str) {
    outln!("API: {url}");
    // MinIO has moved this line from one stream to the other, so each has its watchers. A reader of both needs it once.
    if !std::io::stderr().is_terminal() && !files::outputs_are_joined() {
        errln!("API: {url}");
    }
    if let Err(error) = runtime::process::notify_ready() {
        tracing::warn!(%error, "cannot write to NOTIFY_SOCKET, so systemd goes on waiting for this start. Give the unit Type=exec");
    }
}

/// As [`config::listen_address`], but `:PORT` covers IPv6 too.
fn listen_address(text: &str) -> Result<SocketAddr, String> {
    let address = config::listen_address(text)?;
    Ok(if text.starts_with(':') { (runtime::net::all_interfaces(), address.port()).into() } else { address })
}

impl Server {
    /// Takes from MinIO's variables what Keepstone's own flags and variables leave open.
    fn adopt(&mut self, environment: &mut Environment) -> Result<(), Failure> {
        fn list(parse: fn(&str) -> Result<String, String>) -> impl Fn(&str) -> Result<Vec<String>, String> {
            move |text| text.split(',').map(parse).collect()
        }
        let flags = &mut self.flags;
        flags.keys.known = flags.keys.given()?.map_or_else(|| environment.take_keys(), |own| Ok(Some(own)))?;
        match &flags.keys.known {
            None => tracing::warn!("MINIO_ROOT_USER is not set, so the keys are generated ones, and not {WELL_KNOWN_KEY}"),
            Some((keys, _)) if keys.secret_key == WELL_KNOWN_KEY => tracing::warn!(
                "the root has MinIO's well-known secret key, so any client can read and delete everything. Except in tests, set \
                 MINIO_ROOT_USER and MINIO_ROOT_PASSWORD"
            ),
            Some(_) => {}
        }
        if self.json {
            tracing::warn!("ignoring --json: the log stays text");
        }
        let region = |text: &str| control::root::map::check_region(text).map(|()| text.to_owned());
        environment.fill(&mut flags.region, &["MINIO_SITE_REGION", "MINIO_REGION", "MINIO_REGION_NAME"], region)?;
        environment.fill(&mut flags.public_url, &["MINIO_SERVER_URL"], config::origin)?;
        environment.fill(&mut self.listen, &["MINIO_ADDRESS"], listen_address)?;
        environment.fill(&mut self.listen, &["MINIO_API_PORT_NUMBER"], |port| listen_address(&format!(":{port}")))?;
        environment.fill(&mut self.admin, &["MINIO_CONSOLE_ADDRESS"], config::metrics_at)?;
        if environment.take(&["MINIO_BROWSER"], |text| variables::switch(text).ok_or("write on or off".to_owned()))? == Some(false) {
            self.admin = Some(MetricsAddress::Nowhere);
        }
        flags.domains.extend(environment.take(&["MINIO_DOMAIN"], list(config::domain))?.unwrap_or_default());
        flags.bucket.extend(environment.take_buckets()?);
        flags.leniency.like_minio = true;
        if flags.leniency.cors_origin.is_empty() {
            let origins = environment.take(&["MINIO_API_CORS_ALLOW_ORIGIN"], list(config::cors_origin))?;
            flags.leniency.cors_origin = origins.unwrap_or_else(|| vec!["*".to_owned()]);
        }
        Ok(())
    }

    /// MinIO turns TLS on wherever it finds a certificate, so no flag need show that a set-up relies on it.
    fn find_certificate(&mut self) {
        // Releases of MinIO differ on whether --config-dir moves the certificates, so both places count.
        let places = [self.config_dir.take(), variables::get("HOME").map(|home| Path::new(&home).join(".minio"))];
        let mut places = places.into_iter().flatten().map(|folder| folder.join("certs"));
        let usual = places.find(|folder| !self.flags.tls.is_on() && may_hold_certificate(folder));
        let Some(folder) = self.certs_dir.clone().or(usual) else { return };
        if may_hold_certificate(&folder) {
            self.flags.tls.set_files(folder.join("public.crt"), folder.join("private.key"));
        } else if self.certs_dir.is_some() {
            // MinIO's chart names the folder even if TLS is off.
            tracing::warn!("{} has no public.crt, so S3 is served WITHOUT TLS. To stop instead, set MINIO_SCHEME=https", folder.display());
        }
    }

    /// MinIO's region can change. Ours cannot, but clients of the new one must work.
    fn settle_region(&mut self, data: &Path) {
        if let Some(stored) = data_folder::region_of(data)
            && let Some(given) = self.flags.region.take_if(|given| *given != stored)
        {
            tracing::warn!("the store keeps the region of its first start, {stored}. It accepts {given} too, and any other");
        }
        self.flags.leniency.any_region |= self.flags.region.is_none();
    }

    /// Where the console is served, and the address that gets only a notice because it would lack TLS.
    fn admin_port(&self) -> (AdminSection, Option<IpAddr>) {
        let section = AdminSection { listen: self.admin.unwrap_or_default(), plain: self.admin_plain, public_url: None };
        match section.listen {
            MetricsAddress::Address(address) if section.needs_tls() && !self.flags.tls.is_on() => {
                tracing::warn!(
                    "the console stays on loopback, because its passwords would cross the network unencrypted. Other addresses \
                     get only health checks and a page that says so. To reach the console from outside this machine or container, add \
                     --tls or --admin-plain"
                );
                let listen = MetricsAddress::Address((Ipv4Addr::LOCALHOST, address.port()).into());
                (AdminSection { listen, ..section }, Some(address.ip()))
            }
            _ => (section, None),
        }
    }
}

/// A folder that cannot be searched counts: the start then fails on the certificate, and does not serve without it.
fn may_hold_certificate(folder: &Path) -> bool {
    folder.join("public.crt").try_exists().unwrap_or_else(|_| files::exists(folder))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_certificate_that_is_certainly_absent_leaves_tls_off() {
        let folder = tempfile::tempdir().unwrap();
        assert!(!may_hold_certificate(folder.path()));
        // A loop of links fails for root too.
        std::os::unix::fs::symlink("public.crt", folder.path().join("public.crt")).unwrap();
        assert!(may_hold_certificate(folder.path()));
    }
}
