//! The flags that `up` and `server` have in common.

use super::key_flags::KeyFlags;
use super::tls_flags::TlsFlags;
use super::website_flags::WebsiteFlags;
use crate::cli::Failure;
use crate::cli::commands::getting_started::apply::{Declaration, DeclaredBucket};
use crate::cli::flags::audit_flags::AuditFlags;
use crate::cli::flags::duration;
use crate::cli::flags::leniency::LeniencyFlags;
use crate::cli::flags::mirror_flags::MirrorFlags;
use crate::cli::startup::running::StopFlags;
use clap::Args;
use node_local::config::MetricsAddress;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

// No doc comment: clap would show it as the description of both commands.
#[derive(Args)]
pub(crate) struct ServeFlags {
    #[command(flatten)]
    pub tls: TlsFlags,
    /// Begin to serve plain HTTP although other nodes of the cluster have certificates
    #[arg(long)]
    pub plain: bool,
    #[command(flatten)]
    pub keys: KeyFlags,
    /// Create this bucket if it is missing, before clients are served. With `:public`, anybody may read its objects. May be repeated
    #[arg(long, value_name = "NAME[:public]", value_delimiter = ',', value_parser = DeclaredBucket::of_flag)]
    pub bucket: Vec<DeclaredBucket>,
    /// Apply this file of buckets, users and keys before clients are served, as `keepstone apply` does
    #[arg(long, value_name = "FILE")]
    apply: Option<PathBuf>,
    #[command(flatten)]
    pub leniency: LeniencyFlags,
    #[command(flatten)]
    pub(super) mirror: MirrorFlags,
    #[command(flatten)]
    pub audit: AuditFlags,
    #[command(flatten)]
    pub(super) websites: WebsiteFlags,
    /// Where others reach S3, for the links that the console shares. Default: the address of the S3 endpoint
    #[arg(long, value_name = "URL", value_parser = node_local::config::origin)]
    pub public_url: Option<String>,
    /// Trust `X-Forwarded-For` and `X-Forwarded-Proto` from these IP addresses or networks. Separate them by commas, or repeat the flag
    #[arg(long, value_name = "NETWORK", value_delimiter = ',', value_parser = node_local::config::network)]
    pub trusted_proxies: Vec<access::Network>,
    /// Serve virtual-host requests (BUCKET.DOMAIN) under these domains. Separate them by commas, or repeat the flag
    #[arg(long, value_name = "DOMAIN", value_delimiter = ',', value_parser = node_local::config::domain)]
    pub domains: Vec<String>,
    /// Region that clients must sign for. It cannot change after the first start. Default: us-east-1
    #[arg(long)]
    pub region: Option<String>,
    /// Where other machines reach this one, so that they can join. It is remembered after the first one has joined
    #[arg(long, value_name = "HOST:PORT", value_parser = node_local::config::dial_address)]
    pub rpc: Option<String>,
    /// Where to listen for other machines. Default: the IP address of --rpc, or all interfaces for a host name
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = node_local::config::listen_address)]
    pub rpc_listen: Option<SocketAddr>,
    /// This machine's availability zone. After another machine has joined, `keepstone node set` changes it
    #[arg(long, value_name = "NAME", value_parser = crate::cli::flags::label::parse)]
    pub zone: Option<String>,
    /// Refuse presigned URLs of signature version 2 (boto3, awscli v1 and s3cmd make them by default)
    #[arg(long)]
    pub no_presigned_v2: bool,
    /// Maximum number of client connections. At the limit, idle ones are closed
    #[arg(long, value_name = "NUMBER", default_value_t = gateway::http::CONNECTIONS_MAX)]
    pub connections_max: usize,
    /// Bytes of memory for objects that are read repeatedly, or 0 for none. Default: a sixteenth of the memory, on machines with 4 GiB or more
    #[arg(long, value_name = "BYTES")]
    pub cache_bytes: Option<usize>,
    /// Address for Prometheus metrics, or `off`. Default: 127.0.0.1:9180, if it is free
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = node_local::config::metrics_at)]
    pub metrics: Option<MetricsAddress>,
    /// Export metrics for this many of the largest buckets, and one sum for the others. The metrics port then shows their names
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    pub metrics_buckets: u16,
    /// Write this node's status to FILE as JSON every second
    #[arg(long, value_name = "FILE")]
    pub status_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) stop: StopFlags,
    /// How often lifecycle rules are applied. A short time lets you try out rules
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration::between(duration::or_seconds, "1s", "1d"))]
    pub lifecycle_every: Duration,
    /// Only for tests: the length of a day for access tiers, restores, and the lifecycle rules that are set meanwhile
    #[arg(long, value_name = "MILLISECONDS", hide = true, default_value_t = protocol::lifecycle::DAY_MS)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=protocol::lifecycle::DAY_MS))]
    pub test_day_ms: u64,
    /// Scrub every shard within this time, to measure the effect on clients
    #[arg(long, value_name = "DURATION", hide = true, value_parser = duration::or_seconds)]
    pub scrub_within: Option<Duration>,
}

impl ServeFlags {
    /// What `--apply` and `--bucket` ask for.
    pub(crate) fn declaration(&self) -> Result<Declaration, Failure> {
        let mut declaration = self.apply.as_deref().map(Declaration::read).transpose()?.unwrap_or_default();
        declaration.add_buckets(self.bucket.clone());
        Ok(declaration)
    }
}
