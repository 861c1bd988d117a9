#![doc = include_str!("../README.md")]

mod access_log;
pub mod admin;
pub mod audit;
mod auth;
mod background;
mod blobs;
mod body;
mod buckets;
mod connection;
mod cors;
mod documents;
pub mod encryption;
mod error;
pub mod events;
mod form;
mod frames;
pub mod gate;
pub mod health;
pub mod http;
mod iam;
pub mod inspect;
mod leading_slash;
mod log_limit;
mod memory;
mod metrics;
pub mod operations;
mod outcomes;
mod permission;
mod quotas;
pub mod replication;
mod request;
mod stopping;
mod sts;
mod tenants;
mod values;
mod website;

pub use access_log::Spool;
pub use auth::identity;
pub use blobs::copier::{Copier, MoveOutcome};
pub use blobs::orphans::FailedWrites;
pub use blobs::reads::Reads;
pub use blobs::space_forecast::SpaceForecast;
pub use blobs::space_wait::SpaceOutlook;
pub use buckets::replication as replication_setting;
pub use buckets::restoring::restoring_commands;
pub use buckets::takeover;
pub use health::Health;
pub use leading_slash::rule::{SlashRule, SlashScan};
pub use metrics::Figures;
pub use metrics::buckets::{BucketFigures, BucketTraffic, TrafficByBucket};
pub use metrics::drops::RecentDrops;
pub use operations::{Operations, is_bucket_name};
pub use outcomes::{FailingRequests, RequestOutcomes};
pub use request::facts::RequestFacts;
pub use stopping::OrderlyStop;
pub use values::version::{parse_version_id, shown as version_id};
pub use website::port::WebsitePort;

use control::settings::LiveSettings;
use keys::secret_keys::SecretKeys;
use std::net::SocketAddr;
use std::sync::Arc;

/// What a gateway needs.
#[derive(Clone)]
pub struct Settings {
    pub listen: SocketAddr,
    /// With an acceptor the port serves HTTPS only; without one, plain HTTP.
    pub tls: Option<runtime::tls::Acceptor>,
    pub region: String,
    /// Access key and secret of this gateway's own identity, which exists beside those in the root group.
    pub access_key: String,
    pub secret_key: runtime::rpc::Secret,
    /// Most bytes of object bodies held at once.
    pub bytes_max: usize,
    /// Memory for blobs that are read repeatedly, beside `bytes_max`. 0 turns that cache off.
    pub cache_bytes: usize,
    /// Most connections of clients at once; less if the process may not open as many files.
    pub connections_max: usize,
    /// Objects up to this size are stored inline in their record.
    pub inline_bytes_max: usize,
    pub blob_bytes: usize,
    /// Length of a lifecycle day in milliseconds: [`protocol::lifecycle::DAY_MS`], except in tests.
    pub day_ms: u64,
    /// The settings of the cluster. A change counts from the next request on.
    pub live: LiveSettings,
    /// Leave clients waiting, and be unready, until [`Health::open`]. Commands and the console are served meanwhile.
    pub starts_closed: bool,
    /// Takes the records of requests and expiries. Without it there are none.
    pub audit: Option<Arc<audit::AuditStream>>,
}

impl Settings {
    /// The root key that the node was started with.
    pub fn root_pair(&self) -> control::settings::RootPair {
        let secret_key = String::from_utf8_lossy(&self.secret_key.0).into_owned();
        control::settings::RootPair { access_key: self.access_key.clone(), secret_key }
    }

    /// Plain HTTP with the default limits, and the behaviour of S3.
    pub fn new(listen: SocketAddr, region: &str, access_key: &str, secret_key: &str) -> Settings {
        Settings {
            listen,
            tls: None,
            region: region.to_owned(),
            access_key: access_key.to_owned(),
            secret_key: runtime::rpc::Secret(Arc::from(secret_key.as_bytes())),
            bytes_max: protocol::limits::GATEWAY_BYTES_MAX,
            cache_bytes: 0,
            connections_max: http::CONNECTIONS_MAX,
            inline_bytes_max: protocol::limits::INLINE_BYTES_MAX,
            blob_bytes: protocol::limits::BLOB_BYTES,
            day_ms: protocol::lifecycle::DAY_MS,
            live: LiveSettings::default(),
            starts_closed: false,
            audit: None,
        }
    }
}

/// The clients of the services below.
#[derive(Clone)]
pub struct Cluster {
    pub control: control::Client,
    pub metadata: metadata::Client,
    pub storage: storage::Client,
    pub writer: protocol::WriterId,
    /// Where objects are recorded.
    pub partitions: protocol::Lineages,
    /// Derives the secret keys of the root group's identities.
    pub secret_keys: SecretKeys,
}

/// A running gateway; ends when dropped.
pub struct Gateway {
    /// The bound address, and the task that serves it.
    port: std::sync::OnceLock<(SocketAddr, runtime::task::Task<()>)>,
    configured_address: SocketAddr,
    memory: BodyMemory,
    reads: Arc<Reads>,
    health: Arc<Health>,
    figures: Figures,
    delivery: Arc<background::events::Delivery>,
    log_lines: Arc<access_log::queue::Queue>,
    log_writer: Operations,
    audit: Option<Arc<audit::AuditStream>>,
    websites: Arc<WebsitePort>,
    console: Arc<admin::ConsoleEntry>,
    slash_rule: Arc<SlashRule>,
    _own_scan: runtime::task::Task<()>,
}

/// The memory that requests hold for bodies.
#[derive(Clone)]
pub struct BodyMemory {
    admission: Arc<memory::admission::Admission>,
    budgets: memory::budget::RequestBudgets,
}

impl BodyMemory {
    /// Bytes of bodies that are held at present, as they were admitted.
    pub fn held_bytes(&self) -> usize {
        self.admission.held_bytes() + self.budgets.held_bytes()
    }
}

impl Gateway {
    /// Listen and serve. Fails if the keys or the region are unusable, or if the address cannot be bound.
    #[runtime::boxed]
    pub async fn start(settings: Settings, cluster: Cluster) -> std::io::Result<Gateway> {
        let gateway = Gateway::without_port(settings, cluster)?;
        gateway.listen().await?;
        Ok(gateway)
    }

    /// A gateway that can run its jobs, and takes no client until [`listen`](Self::listen). Fails if the keys or the region are unusable.
    pub fn without_port(settings: Settings, cluster: Cluster) -> std::io::Result<Gateway> {
        let gate = Gateway::gate(&settings, &cluster)?;
        let health = Health::new(cluster.metadata.clone(), &cluster.partitions).with_root(cluster.control.clone());
        let health = Arc::new(health.with_probe(health::ClusterProbe::new(cluster.clone(), settings.live.clone())));
        health.is_closed.send_replace(settings.starts_closed);
        let control = cluster.control.clone();
        let operations = Operations::new(settings.clone(), cluster.clone());
        let log_writer = operations.without_permit();
        let (admission, reads) = (operations.admission().clone(), operations.reads().clone());
        admission.follow(health.stop.clone());
        let limits = http::Limits { connections: connections(settings.connections_max), ..http::Limits::default() };
        let edge = http::Edge::new(gate, operations, limits).with_health(health.clone()).with_tls(settings.tls);
        let buckets = Arc::new(BucketFigures::new(settings.live.clone()));
        let figures = edge.figures().with_buckets(buckets.clone()).with_cache(log_writer.cache_figures());
        let slash_rule = Arc::new(SlashRule::new(settings.live.clone()));
        let own_scan = control.job("scan-leading-slashes").spawn_vital(leading_slash::scan::for_node(cluster.clone(), slash_rule.clone()));
        let edge =
            edge.with_settings(settings.live.clone()).with_slash_rule(slash_rule.clone()).with_outcomes(log_writer.outcomes().clone());
        let log_lines = Arc::new(access_log::queue::Queue::new(figures.logs.clone()));
        let recorder = access_log::logged_request::Recorder {
            queue: log_lines.clone(),
            trace: figures.trace().clone(),
            audit: settings.audit.clone(),
            buckets,
            control: control.clone(),
            cluster: cluster.secret_keys.cluster().0.to_be_bytes(),
        };
        let edge = Arc::new(edge.with_access_logs(recorder).with_control(control));
        let memory = BodyMemory { admission, budgets: edge.budgets().clone() };
        let delivery = Arc::new(background::events::Delivery { cluster, region: settings.region, figures: figures.events.clone() });
        Ok(Gateway {
            websites: edge.websites().clone(),
            console: Arc::new(admin::ConsoleEntry(edge)),
            port: std::sync::OnceLock::new(),
            configured_address: settings.listen,
            memory,
            reads,
            health,
            figures,
            delivery,
            log_lines,
            log_writer,
            audit: settings.audit,
            slash_rule,
            _own_scan: own_scan,
        })
    }

    /// Binds the S3 port and serves it. Call it once.
    pub async fn listen(&self) -> std::io::Result<()> {
        let wanted = self.configured_address;
        let listener = runtime::net::TcpListener::bind(wanted).await;
        let listener = listener.map_err(|error| std::io::Error::new(error.kind(), format!("cannot listen on {wanted}: {error}")))?;
        let address = listener.local_addr()?;
        let job = self.delivery.cluster.control.job("serve-s3");
        self.port.get_or_init(|| (address, job.spawn_vital(self.console.0.clone().serve(listener))));
        Ok(())
    }

    /// The gate for `settings`. Refuses settings under which no request could be signed.
    fn gate(settings: &Settings, cluster: &Cluster) -> std::io::Result<gate::Gate> {
        let invalid = |why: &str| std::io::Error::new(std::io::ErrorKind::InvalidInput, why.to_owned());
        let secret_key = std::str::from_utf8(&settings.secret_key.0).map_err(|_| invalid("the secret key is not UTF-8"))?;
        if settings.access_key.is_empty() || settings.access_key.contains('/') || secret_key.is_empty() {
            return Err(invalid("access key and secret key must not be empty, and the access key must have no slash"));
        }
        if settings.region.is_empty() || settings.region.contains('/') {
            return Err(invalid("the region must not be empty and must have no slash"));
        }
        let behaviour = settings.live.behaviour();
        Ok(gate::Gate {
            identities: identity::Identities::following(
                settings.root_pair(),
                settings.live.clone(),
                cluster.control.clone(),
                cluster.secret_keys.clone(),
            ),
            region: settings.region.clone(),
            hosts: gate::target::Hosts::new(&behaviour.domains),
            presigned_v2: behaviour.presigned_v2,
        })
    }

    /// Post the events of the partitions that `led` names, for ever.
    pub async fn deliver_events(&self, led: impl Fn() -> Vec<protocol::GroupId>) {
        self.delivery.clone().run(led).await;
    }

    /// Move the blobs of the partitions that `led` names to the volumes of their classes, for ever.
    pub async fn move_blobs(&self, pace: Arc<storage::Pace>, led: impl Fn() -> Vec<protocol::GroupId>) {
        background::mover::Mover::new(&self.delivery.cluster, self.log_writer.copier(pace)).run(led).await;
    }

    /// Tell partitions which versions of INTELLIGENT_TIERING were read here, for ever.
    pub async fn note_reads(&self) {
        self.log_writer.read_notes().run().await;
    }

    /// Send the replication tasks of the partitions that `led` names, for ever.
    pub async fn replicate(&self, led: impl Fn() -> Vec<protocol::GroupId>) {
        self.log_writer.replicate(led).await;
    }

    /// Add what lifecycles have expired to the audit stream and to the access logs of its buckets, until all senders are dropped.
    #[runtime::boxed]
    pub async fn log_expiries(&self, expiries: runtime::sync::Receiver<(protocol::BucketId, Vec<metadata::ExpiredItem>)>) {
        access_log::expiries::log(&self.delivery.cluster, &self.log_lines, self.audit.as_deref(), expiries).await;
    }

    /// Scan the store for leading slashes whenever the cluster's settings demand it, and store the result, for ever. `ask_nodes` gets a
    /// revision of the settings. It must succeed only if all nodes have that revision and take no key literally, and else say why not.
    pub async fn scan_for_cluster<F: Future<Output = Result<(), String>>>(
        &self,
        leads_root: impl Fn() -> bool,
        ask_nodes: impl Fn(u64) -> F,
    ) {
        leading_slash::scan::for_cluster(&self.delivery.cluster, &self.slash_rule, leads_root, ask_nodes).await;
    }

    /// Keep the keys of OIDC providers up to date while `leads_root` says so, for ever.
    pub async fn refresh_provider_keys(&self, leads_root: impl Fn() -> bool) {
        keys::oidc::refresh_all(&self.delivery.cluster.control, leads_root).await;
    }

    /// Lets writes that a full store refuses wait while `outlook` says that space is returning. Without this call they get 507 at once.
    /// `outlook` must end within a few seconds. Only the first call counts.
    pub fn await_returning_space<F: Future<Output = SpaceOutlook> + Send + 'static>(
        &self,
        outlook: impl Fn() -> F + Send + Sync + 'static,
    ) {
        self.log_writer.write_path().space.follow(Box::new(move || Box::pin(outlook())));
    }

    /// The spool for this gateway's access logs, on the drives that `disks` names. No log is written unless it is run.
    pub fn spool(&self, disks: impl Fn() -> Vec<Arc<dyn runtime::disk::Disk>> + Send + Sync + 'static) -> Spool {
        Spool::new(self.log_lines.clone(), self.log_writer.without_permit(), self.delivery.region.clone(), Box::new(disks))
    }

    /// The memory held for bodies. A clone stays current after the gateway is moved elsewhere.
    pub fn memory(&self) -> &BodyMemory {
        &self.memory
    }

    /// Reads of objects that are under way.
    pub fn reads(&self) -> &Arc<Reads> {
        &self.reads
    }

    /// Whether objects can be read here.
    pub fn health(&self) -> &Arc<Health> {
        &self.health
    }

    /// Stops this gateway without cutting requests.
    pub fn stop(&self) -> &OrderlyStop {
        &self.health.stop
    }

    /// Follows the deletion of the blobs that this gateway's failed writes have left.
    pub fn failed_writes(&self) -> FailedWrites {
        self.log_writer.failed_writes()
    }

    /// The metrics of this gateway.
    pub fn figures(&self) -> &Figures {
        &self.figures
    }

    /// The kinds of request that keep failing here.
    pub fn outcomes(&self) -> &Arc<RequestOutcomes> {
        self.log_writer.outcomes()
    }

    /// The port for static websites.
    pub fn websites(&self) -> &Arc<WebsitePort> {
        &self.websites
    }

    /// The console's way into this gateway.
    pub fn console(&self) -> &Arc<admin::ConsoleEntry> {
        &self.console
    }

    /// The rule that drops the slash before a key, whether or not it is on.
    pub fn slash_rule(&self) -> &Arc<SlashRule> {
        &self.slash_rule
    }

    /// The address that is served.
    pub fn address(&self) -> SocketAddr {
        self.port.get().map_or(self.configured_address, |(address, _)| *address)
    }
}

/// Half of the files that may be open are left to drives, and to connections between nodes.
fn connections(wanted: usize) -> usize {
    let possible = runtime::process::open_files_max().map_or(usize::MAX, |files| (files / 2).max(1));
    if possible < wanted {
        tracing::warn!(
            wanted,
            possible,
            "the limit of open files allows fewer S3 connections than configured: raise it (`LimitNOFILE`, `ulimit -Hn`)"
        );
    }
    wanted.clamp(1, possible)
}
