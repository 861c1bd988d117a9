//! Starts a node's S3 gateway.
//!
//! Always holds: S3 is served only after the root group has entered the base level, and given this start a writer id.

use crate::endpoint::S3Endpoint;
use crate::start::identity_check::IdentityCheck;
use node_health::overview::ClusterView;
use node_local::drives::DriveTable;
use node_local::progress_watch::NotedProgress;
use node_local::report::{self, Reporter};
use node_local::state_folder::StateFolder;
use runtime::sync::watch;
use runtime::time;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// One try to get a writer id from the root group.
pub(crate) const WRITER_TRY: Duration = Duration::from_secs(10);
/// How long the nodes may take to say whether they still store keys with a leading slash.
const REPORT_WAIT: Duration = Duration::from_secs(5);

/// What a gateway uses of its own node.
pub(crate) struct Local {
    pub pace: Arc<storage::Pace>,
    /// Access logs are spooled there.
    pub drive_table: Arc<DriveTable>,
    /// The state folder. It takes the spool if no drive does.
    pub state: Arc<StateFolder>,
    /// The partitions that the node leads. It delivers their events and moves their blobs.
    pub led: Box<dyn Fn() -> Vec<protocol::GroupId> + Send + Sync>,
    /// Whether the node leads the root group. It then refreshes the keys of OIDC providers.
    pub leads_root: Box<dyn Fn() -> bool + Send + Sync>,
    /// What the node's lifecycle walks expire, for access logs.
    pub expiries: repair::Expiries,
    pub identity: Arc<IdentityCheck>,
    pub reporter: Arc<Reporter>,
    /// Writes that a full store refuses ask it whether space is returning.
    pub view: ClusterView,
    /// Gets the spool of access logs before the S3 port opens, because expiries are logged while it is closed too.
    pub spools: watch::Sender<Weak<gateway::Spool>>,
}

/// Get a writer id, then run the gateway's jobs for as long as the node lives. Serve S3 as soon as the TLS rule allows it.
pub(crate) async fn serve_s3(
    mut settings: gateway::Settings,
    control: control::Client,
    groups: consensus::Client,
    storage: storage::Client,
    secret_keys: keys::secret_keys::SecretKeys,
    Local { pace, drive_table, state, led, leads_root, expiries, identity, reporter, view, spools }: Local,
    ready: watch::Sender<Option<Result<S3Endpoint, String>>>,
) {
    let writer = loop {
        match control.open_writer(time::now() + WRITER_TRY).await {
            Ok(writer) => break writer,
            Err(error) => tracing::warn!(%error, "waiting for the root group"),
        }
        time::sleep(Duration::from_millis(200)).await;
    };
    reporter.note_writer(writer);
    // Every gateway serves the region of the bootstrap record, whatever its configuration says.
    let control::Bootstrap { region, partitions, .. } = loop {
        match control.founding(time::now() + WRITER_TRY).await {
            Ok(founding) => break founding,
            Err(error) => tracing::warn!(%error, "waiting for the bootstrap record"),
        }
        time::sleep(Duration::from_millis(200)).await;
    };
    if region != settings.region {
        tracing::error!(founded = region, configured = settings.region, "ignoring the configured region: it cannot change after bootstrap");
        settings.region = region.clone();
    }
    identity.confirmed_soon().await;
    NotedProgress::until_rights_compared(&groups).await;
    let metadata = metadata::Client::new(groups, writer);
    let jobs = control.clone();
    let cluster = gateway::Cluster { control, metadata, storage, writer, partitions, secret_keys };
    let (tls, live) = (settings.tls.clone(), settings.live.clone());
    match gateway::Gateway::without_port(settings, cluster) {
        Ok(gateway) => {
            reporter.note_slash_rule(gateway.slash_rule().clone());
            let nodes = view.clone();
            let ask_nodes = move |revision| require_no_literal_keys(nodes.clone(), revision);
            reporter.note_outcomes(gateway.outcomes().clone());
            reporter.note_figures(gateway.figures().clone());
            let refusals = Arc::downgrade(&reporter);
            gateway.await_returning_space(move || {
                refusals.upgrade().iter().for_each(|reporter| reporter.note_refused_write());
                let view = view.clone();
                async move { view.space_outlook().await }
            });
            let moving_pace = pace.clone();
            // Small objects reach no slot, so only the gateway knows their latency.
            gateway.figures().listen(move |changed, took| {
                let kind = if changed { storage::Kind::Changed } else { storage::Kind::Asked };
                pace.note(kind, time::now().checked_sub(took).unwrap_or_else(time::now));
            });
            let disks = move || drive_table.disks().into_iter().chain(state.disk()).collect();
            let spool = Arc::new(gateway.spool(disks));
            spools.send_replace(Arc::downgrade(&spool));
            // The website port and the console reach the gateway only through `ready`, so they stay closed with the S3 port.
            let opening = async {
                live.until_serving().await;
                if let Err(error) = gateway.listen().await {
                    return error;
                }
                ready.send_replace(Some(Ok(S3Endpoint {
                    address: gateway.address(),
                    memory: gateway.memory().clone(),
                    reads: gateway.reads().clone(),
                    health: gateway.health().clone(),
                    stop: gateway.stop().clone(),
                    failed_writes: gateway.failed_writes(),
                    figures: gateway.figures().clone(),
                    region,
                    websites: Arc::downgrade(gateway.websites()),
                    console: Arc::downgrade(gateway.console()),
                    tls,
                })));
                std::future::pending().await
            };
            // Held for as long as this task runs: until the node is dropped.
            runtime::select! {
                error = opening => {
                    ready.send_replace(Some(Err(error.to_string())));
                }
                () = jobs.job("deliver-events").keep(|| gateway.deliver_events(&led)) => {}
                () = jobs.job("move-blobs").keep(|| gateway.move_blobs(moving_pace.clone(), &led)) => {}
                () = jobs.job("replicate").keep(|| gateway.replicate(&led)) => {}
                () = jobs.job("note-reads").keep(|| gateway.note_reads()) => {}
                () = gateway.log_expiries(expiries) => {}
                () = jobs.job("scan-leading-slashes").keep(|| gateway.scan_for_cluster(&leads_root, ask_nodes.clone())) => {}
                () = spool.run() => {}
                () = jobs.job("refresh-oidc-keys").keep(|| gateway.refresh_provider_keys(&leads_root)) => {}
            }
        }
        Err(error) => {
            ready.send_replace(Some(Err(error.to_string())));
        }
    }
}

/// Succeeds if every node has confirmed this `revision` of the settings, and can no longer store a key with a leading slash. A silent node
/// may still serve by older settings, so it counts against that.
async fn require_no_literal_keys(view: ClusterView, revision: u64) -> Result<(), String> {
    let map = view.control.live_map_now(time::now() + REPORT_WAIT).await.map_err(|error| format!("cannot read the map: {error}"))?;
    let nodes = Vec::from_iter(map.members().map(|node| node.id));
    let answers = report::ask(&view.rpc, &nodes, time::now() + REPORT_WAIT).await;
    for node in nodes {
        let Some(report) = answers.get(&node).and_then(report::ReportAnswer::report) else {
            return Err(format!("it waits for node {node}, which does not answer. Start that node, or remove it"));
        };
        if report.facts.settings_revision.is_none_or(|confirmed| confirmed < revision) {
            return Err(format!("it waits for node {node} to confirm the settings"));
        }
        if report.facts.slash_scan.as_ref().is_none_or(|scan| scan.takes_literal_keys) {
            return Err(format!("it waits for node {node} to end the uploads that began before the setting was on"));
        }
    }
    Ok(())
}
