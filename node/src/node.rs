//! A node: the server's roles, and the admin port above them. Two callers start one: the `keepstone` binary and the simulator.

use node_admin::AdminPort;
use node_local::drives::{DriveFolder, RefusedDrive};
use node_local::notes::map_note::MapNote;
use node_local::secrets::Secrets;
use node_local::settings::Settings;
use node_server::start::{Error, Roles};
use protocol::{DriveId, Volume, VolumeId};
use runtime::jobs::Jobs;
use runtime::time::Instant;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A running node; ends when dropped.
pub struct Node(Roles);

impl Node {
    /// Mounts `drives`, recovers and runs. Returns before the node is part of a quorum; [`ready`](Self::ready) waits for S3. In a new
    /// cluster, this waits until all nodes have taken part in the bootstrap.
    pub async fn start(settings: Settings, drives: Vec<DriveFolder>) -> Result<Node, Error> {
        let mut roles = Roles::start(settings, drives).await?;
        node_operator::auto_failover::attach(&mut roles);
        Ok(Node(roles))
    }

    /// Lets clients in, if the gateway [started closed](gateway::Settings::starts_closed). Call it after [`ready`](Self::ready).
    pub fn open(&self) {
        self.0.ready.borrow().iter().flatten().for_each(|served| served.health.open());
    }

    /// As [`open`](Self::open), but only for an operator's commands.
    pub fn open_privately(&self) {
        self.0.ready.borrow().iter().flatten().for_each(|served| served.health.open_privately());
    }

    /// Where the console's logins enter the gateway, once that serves. The simulator uses it in place of an admin port.
    pub fn console(&self) -> Option<Arc<gateway::admin::ConsoleEntry>> {
        self.0.ready.borrow().iter().flatten().find_map(|served| served.console.upgrade())
    }

    /// Waits until S3 is served, and returns its address. The metrics address is known by then too.
    pub async fn ready(&self) -> Result<SocketAddr, Error> {
        self.0.ready().await
    }

    /// Waits until S3 is served, then opens the website port and returns its address. Fails if that is taken, or at a second call.
    pub async fn serve_websites(&self, website: &node_local::config::Website) -> Result<SocketAddr, Error> {
        self.0.serve_websites(website).await
    }

    /// Opens the admin port unless it is off, and begins to answer `keepstone trace`, `keepstone console` and the audit lines of commands.
    /// It needs no quorum. Fails if a configured address is taken. Call it at most once.
    pub async fn serve_admin(&mut self, settings: node_admin::Settings) -> Result<AdminPort, Error> {
        node_admin::serve(&mut self.0, settings).await
    }

    /// The cluster's region, once S3 is served. It comes from the bootstrap record, not from this node's configuration.
    pub fn region(&self) -> Option<String> {
        self.0.region()
    }

    /// Accepts these cluster secrets from now on, and closes connections under any other. The store secret stays as it was.
    pub fn trust(&self, secrets: &Secrets) {
        self.0.trust(secrets)
    }

    /// The root key on this node.
    pub fn root_key(&self) -> keys::root_key::RootKey {
        self.0.root_key()
    }

    /// Returns a function that tells `status` why the credentials file is refused, or that it no longer is.
    pub fn credentials_reporter(&self) -> impl Fn(Option<String>) + use<> {
        self.0.credentials_reporter()
    }

    /// The map as this node knows it; `None` until the cluster stores one.
    pub fn map_note(&self) -> Option<Arc<MapNote>> {
        self.0.map_note()
    }

    /// A function that sets what the node reports as declared but not applied. While there is a line, the store is not well.
    pub fn unapplied_setter(&self) -> Box<dyn Fn(Vec<String>) + Send + Sync> {
        self.0.unapplied_setter()
    }

    /// A function that sets what the node reports about the MinIO whose folders it uses.
    pub fn minio_setter(&self) -> Box<dyn Fn(node_local::facts::MinioReport) + Send + Sync> {
        self.0.minio_setter()
    }

    /// The node's current report.
    pub fn report(&self) -> node_local::report::NodeReport {
        self.0.report()
    }

    /// The node's audit stream.
    pub fn audit(&self) -> &Arc<gateway::audit::AuditStream> {
        &self.0.audit
    }

    /// The node's background jobs. Its owner must end the process after a [fatal panic](Jobs::fatal_panic).
    pub fn jobs(&self) -> &Jobs {
        self.0.rpc.jobs()
    }

    /// The node's client of the root group.
    pub fn control(&self) -> &control::Client {
        &self.0.control
    }

    /// Where it listens to other nodes and operators, if it does.
    pub fn rpc_address(&self) -> Option<SocketAddr> {
        self.0.rpc.address()
    }

    /// The metrics address, if it is open.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.0.metrics_address()
    }

    /// Drives that are not used, and why.
    pub fn refused(&self) -> &[RefusedDrive] {
        &self.0.refused
    }

    /// Drives whose shards are served and whose replicas are not, as their log was damaged at the start, and why.
    pub fn without_replicas(&self) -> &[RefusedDrive] {
        &self.0.without_replicas
    }

    /// The replicas of this node.
    pub fn host(&self) -> &consensus::Host {
        &self.0.host
    }

    /// The slots of this node.
    pub fn storage(&self) -> &storage::Server {
        &self.0.storage
    }

    /// The cached buckets and volumes that a watch on the root group keeps current.
    pub fn covered(&self) -> (Vec<Arc<control::Bucket>>, Vec<Arc<Volume>>) {
        self.0.control.covered()
    }

    /// The cached identities, or `None` unless a watch keeps them current.
    pub fn covered_identities(&self) -> Option<Vec<control::Identity>> {
        self.0.control.covered_identities()
    }

    /// Seals a volume and fences its slots. Every rewrite of a volume begins with this.
    pub async fn seal_volume(&self, volume: VolumeId, deadline: Instant) -> Result<repair::SealedVolume, repair::Error> {
        repair::seal(&self.0.control, &self.0.shards, volume, deadline).await
    }

    /// Declares a drive permanently lost. Its replicas are rebuilt elsewhere.
    pub async fn lose_drive(&self, drive: DriveId, deadline: Instant) -> Result<(), control::Error> {
        self.0.control.lose_drive(drive, deadline).await
    }

    /// Give running requests 5 s, unless [`finish_requests`](Self::finish_requests) has, hand leadership away, checkpoint, and end.
    pub async fn shut_down(self) {
        self.0.shut_down().await
    }

    /// Turns unready, and serves on for `delay`, so that load balancers notice. Then closes the S3 port, and gives running requests `wait`
    /// to end. Those that are left are cut when the node ends. A call after the port was closed returns at once.
    pub async fn finish_requests(&self, delay: Duration, wait: Duration) {
        self.0.finish_requests(delay, wait).await
    }

    /// Waits until this node has been removed from the cluster and has noted that. Returns what to tell the operator.
    pub async fn removed(&self) -> String {
        self.0.removed().await
    }

    /// Waits until this node has noted a new address of its own, at which it does not listen. Returns what to tell the operator.
    ///
    /// The caller must then end the node: its heartbeats would pass for health, although no peer reaches it. Its next start listens there.
    pub async fn moved(&self) -> String {
        self.0.moved().await
    }

    /// Waits until the other nodes are found to reach another process as this node, as when one is a cloned VM. Returns what to tell the
    /// operator. This process uses its drives no more, and the caller must end it.
    pub async fn displaced(&self) -> String {
        self.0.displaced().await
    }
}
