//! `keepstone node`: one node of a cluster.

use crate::cli::endpoint::served;
use crate::cli::files::{self, NodeConfig};
use crate::cli::flags::admin_flags::NEEDS_TLS;
use crate::cli::startup::certificate::{self, CertificateFiles};
use crate::cli::startup::first_login;
use crate::cli::startup::node_folders::NodeFolders;
use crate::cli::startup::running::{StopFlags, run_until, shut_down};
use crate::cli::startup::secret_watch::SecretWatch;
use crate::cli::{Failure, journal, startup};
use control::Bootstrap;
use node_local::discovery::Contacts;
use node_local::settings::{self, Settings};
use node_local::stated_settings::{self, StatedSettings};
use protocol::NodeId;
use runtime::process::stop_requested;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tracing::Level;

/// Serves until a signal asks the process to stop.
pub(crate) async fn run(
    config: &Path,
    status_file: Option<PathBuf>,
    lifecycle_every: Option<Duration>,
    stop_flags: StopFlags,
) -> Result<(), Failure> {
    let first_login = config.with_file_name(first_login::FILE);
    let node_file = config;
    let config = files::read_node_config(node_file)?;
    if let Some(fault) = config.credentials_fault {
        return Err(fault.into());
    }
    let hold_level = crate::cli::startup::level_hold::read()?;
    let (Contacts { configured: cluster, addresses, .. }, faults) = config.contacts()?;
    let node = NodeId(config.file.node);
    let configured = cluster.region.clone();
    let listed_drives = count_drives(&cluster);
    let certificate = config.tls.as_ref().map(|(chain, key)| CertificateFiles::open(chain, key)).transpose()?;
    if certificate.is_none() {
        certificate::warn_if_exposed(config.file.s3.listen, "set `tls_certificate` and `tls_key` under `[s3]`");
    }
    let scheme = if certificate.is_some() { "https" } else { "http" };
    let folders = config.folders();
    let mut settings = node_settings(&config, &folders, cluster, faults, certificate.as_ref())?;
    settings.addresses = addresses;
    settings.hold_level = hold_level;
    settings.lifecycle_every = lifecycle_every.unwrap_or(settings.lifecycle_every);
    let website = config.file.website.as_ref().map(|website| website.listen);
    let admin = node_admin::Settings::new(&config.file.admin, &settings.gateway, config.file.s3.public_url.clone(), website)
        .ok_or_else(|| format!("{NEEDS_TLS}. Set `tls_certificate` and `tls_key` under `[s3]`, or `plain = true` under `[admin]`"))?;
    let admin = admin.with_commands(served::calls()).with_store_flag("--config", node_file);
    let admin = first_login::add_to(admin, &first_login);
    let slots = startup::open_folders(node, &folders.drives());
    if !config.sets_body_memory {
        settings.gateway.bytes_max = node_local::memory::DefaultMemory::of_node(slots.len()).body_bytes;
    }
    settings.state = folders.state_for_node();
    // One listener for all phases: a signal between two listeners would be lost.
    let mut stop = std::pin::pin!(stop_requested());
    // A new cluster waits here for all of its nodes.
    let mut running = runtime::select! {
        stopped = &mut stop => return Ok(stopped?),
        started = node::Node::start(settings, slots) => started?,
    };
    if let Some(url) = running.serve_admin(admin).await.map_err(|error| format!("{error}; see `[admin]` in the node's file"))?.url() {
        outln!("node {node} has its console at {url}; `keepstone console` prints a link that logs in");
    }
    let tell_metrics = |address| outln!("node {node} serves metrics at http://{address}/metrics");
    let told = running.metrics_address();
    told.into_iter().for_each(tell_metrics);
    outln!("node {node} runs; waiting for a quorum of the root group");
    crate::cli::startup::wide_scheme::suggest(running.map_note().as_deref(), &config.drives);
    let lacks_a_drive = !running.refused().is_empty() || !running.without_replicas().is_empty();
    if lacks_a_drive && running.map_note().is_some_and(|note| note.map.head.voters == 2) {
        outln!(
            "a drive is out of service, and the metadata is on two. If S3 does not start in two minutes, run `keepstone drive failover`"
        );
    }
    let mut secrets = SecretWatch { cluster_file: config.secret_files.cluster_file.clone(), in_use: config.secrets.clone() };
    let credentials_file = files::beside(node_file, &config.file.s3.credentials_file);
    let report = running.credentials_reporter();
    let mut credentials = Box::pin(startup::credentials_watch::follow(Some(credentials_file), running.root_key(), report));
    let waiting = async {
        let endpoint = running.ready().await.map_err(|error| format!("{error}; see `[s3]` in the node's configuration file"))?;
        // The cluster file of a joined node lists no drives, and a founder may not have the map yet.
        if running.map_note().map_or(listed_drives, |note| count_drives(&note.founding)) == 2 {
            Box::pin(startup::new_mirror::await_second_voters(&running, || ())).await?;
        }
        running.open();
        if let Some(website) = &config.file.website {
            let address = running.serve_websites(website).await.map_err(|error| format!("{error}; see `[website]` in the node's file"))?;
            outln!("node {node} serves websites at {scheme}://{address}");
        }
        outln!("node {node} serves S3 at {scheme}://{endpoint}");
        running.metrics_address().filter(|_| told.is_none()).into_iter().for_each(tell_metrics);
        if let Some(founded) = running.region().filter(|founded| *founded != configured) {
            journal::say(
                Level::WARN,
                format!("the cluster's file says region {configured}: the cluster keeps its original region, {founded}"),
            );
        }
        Ok::<(), Failure>(())
    };
    runtime::select! {
        stopped = &mut stop => { stopped?; return shut_down(running, stop_flags).await; }
        why = running.removed() => return Err(why.into()),
        why = running.moved() => return Err(why.into()),
        why = running.displaced() => return Err(why.into()),
        why = running.jobs().fatal_panic() => return Err(why.into()),
        served = waiting => served?,
        () = secrets.run(&running) => {}
        never = &mut credentials => match never {},
    }
    runtime::select! {
        ended = run_until(stop, running, certificate, Some(secrets), status_file, stop_flags) => ended,
        never = credentials => match never {},
    }
}

fn count_drives(cluster: &Bootstrap) -> usize {
    cluster.map.nodes.iter().map(|node| node.drives.len()).sum()
}

fn node_settings(
    config: &NodeConfig,
    folders: &NodeFolders,
    cluster: Bootstrap,
    faults: Vec<settings::Error>,
    certificate: Option<&CertificateFiles>,
) -> Result<Settings, stated_settings::Error> {
    let s3 = &config.file.s3;
    let gateway = gateway::Settings {
        tls: certificate.map(CertificateFiles::acceptor),
        bytes_max: s3.bytes_max,
        cache_bytes: s3.cache_bytes,
        connections_max: s3.connections_max,
        starts_closed: true,
        ..gateway::Settings::new(s3.listen, &cluster.region, &config.credentials.access_key, &config.credentials.secret_key)
    };
    if config.file.repair.scrub_days == 0 {
        tracing::warn!("`[repair] scrub_days = 0` counts as 1: the scrub cannot be turned off. To run one now, use `keepstone scrub`");
    }
    Ok(Settings {
        faults,
        metrics: config.file.metrics.listen,
        consensus: consensus::Settings::within(config.file.metadata.bytes_max),
        stated: StatedSettings::of_files(&config.file, &config.cluster, config.written.clone())?,
        scrub_within: Duration::from_secs(86_400 * u64::from(config.file.repair.scrub_days.max(1))),
        rpc_listen: config.file.rpc.listen,
        audit: config.file.audit_settings(),
        auto_failover: config.file.auto_failover,
        ..folders.node_settings(config.secrets.clone(), cluster, gateway)
    })
}
