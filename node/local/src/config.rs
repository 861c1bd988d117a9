//! The TOML configuration files. They are parsed here and validated in [`crate::settings`]. Unknown keys are refused.
//!
//! There are two files. The cluster file is the same on every node. The node file points to it.

use crate::memory::DefaultMemory;
use gateway::audit::{AuditMode, AuditSettings};
use protocol::NodeId;
use runtime::text::is_blank;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

/// A configuration file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read {path}: {reason}")]
    Read { path: PathBuf, reason: String },
    #[error("{path}: {reason}")]
    Parse { path: PathBuf, reason: String },
}

/// The node's own file, for `keepstone node --config FILE`.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeFile {
    /// Path of the cluster's file, relative to this file.
    pub cluster_file: PathBuf,
    /// This node's id: that of a `[[node]]` of the cluster's file, or the one that it got when it joined.
    pub node: u64,
    /// Folders of this node's drives, in the order of the cluster's file; relative to this file.
    pub drives: Vec<PathBuf>,
    /// The folder for what the node remembers outside its drives, relative to this file.
    pub state: Option<PathBuf>,
    #[serde(default)]
    pub rpc: RpcSection,
    pub s3: S3,
    #[serde(default)]
    pub metadata: Metadata,
    #[serde(default)]
    pub repair: Repair,
    #[serde(default)]
    pub metrics: Metrics,
    /// Without it the node serves no websites.
    pub website: Option<Website>,
    #[serde(default)]
    pub admin: AdminSection,
    /// Whether reads resume by themselves after one of exactly two drives has failed.
    #[serde(default = "yes")]
    pub auto_failover: bool,
    /// Take writes while only one drive is left.
    #[serde(default)]
    pub single_copy_writes: bool,
    /// See [`control::settings::Behaviour::like_minio`].
    #[serde(default)]
    pub like_minio: bool,
    /// What the audit stream records.
    #[serde(default)]
    pub audit: AuditMode,
    #[serde(default, deserialize_with = "audit_days")]
    pub audit_days: Option<u32>,
    #[serde(default, deserialize_with = "audit_bytes")]
    pub audit_bytes: Option<u64>,
}

impl NodeFile {
    pub fn audit_settings(&self) -> AuditSettings {
        AuditSettings { mode: self.audit, days: self.audit_days.unwrap_or(AuditSettings::DAYS), bytes: self.audit_bytes }
    }
}

fn audit_days<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u32>, D::Error> {
    AuditSettings::check_days(u32::deserialize(deserializer)?).map(Some).map_err(serde::de::Error::custom)
}

fn audit_bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    AuditSettings::check_bytes(u64::deserialize(deserializer)?).map(Some).map_err(serde::de::Error::custom)
}

/// The `[admin]` section: the port of the console and the admin API.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AdminSection {
    /// Parsed by [`metrics_at`]. Here the usual address is [`ADMIN`].
    #[serde(deserialize_with = "metrics_listen")]
    pub listen: MetricsAddress,
    /// Serve plain HTTP even beyond loopback.
    pub plain: bool,
    /// Where browsers reach the port, for the links that are printed. It may have a path.
    #[serde(deserialize_with = "some_url")]
    pub public_url: Option<String>,
}

/// The default admin address. Only this machine can reach it.
pub const ADMIN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9280);

impl AdminSection {
    /// Whether the port serves HTTPS.
    pub fn needs_tls(&self) -> bool {
        !self.plain && matches!(self.listen, MetricsAddress::Address(address) if !address.ip().to_canonical().is_loopback())
    }
}

/// The `[website]` section: the port that serves buckets as static websites.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Website {
    /// Parsed by [`listen_address`].
    #[serde(deserialize_with = "listen")]
    pub listen: SocketAddr,
    /// Base domains of sites (`bucket.domain`), each read by [`domain`]. Any other host is the name of a bucket.
    #[serde(default, deserialize_with = "domains")]
    pub domains: Vec<String>,
}

/// The `[rpc]` section. Its tables give `HOST:PORT` by node id.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RpcSection {
    /// Parsed by [`listen_address`]. By default it follows from the node's address.
    #[serde(deserialize_with = "some_listen")]
    pub listen: Option<SocketAddr>,
    /// Where nodes are dialled while the map is unknown, or has no address for them.
    #[serde(deserialize_with = "addresses")]
    pub seeds: BTreeMap<NodeId, String>,
    /// Where nodes are dialled whatever the map says.
    #[serde(deserialize_with = "addresses")]
    pub peers: BTreeMap<NodeId, String>,
}

/// The `[metrics]` section.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Metrics {
    /// Parsed by [`metrics_at`].
    #[serde(deserialize_with = "metrics_listen")]
    pub listen: MetricsAddress,
    /// So many of the largest buckets get metrics of their own.
    pub buckets: u16,
}

/// Where a node serves its metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum MetricsAddress {
    /// [`METRICS`], if it is free when S3 starts.
    #[default]
    Usual,
    Address(SocketAddr),
    Nowhere,
}

/// The default metrics address. Only this machine can reach it.
pub const METRICS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9180);

/// `off`, or an address as [`listen_address`] reads it.
pub fn metrics_at(text: &str) -> Result<MetricsAddress, String> {
    if text == "off" { Ok(MetricsAddress::Nowhere) } else { listen_address(text).map(MetricsAddress::Address) }
}

/// The `[repair]` section. All keys but `scrub_days` are settings of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Repair {
    /// Minutes before the shards of a closed drive or a silent node are rebuilt elsewhere.
    pub after_minutes: u32,
    /// The same for a whole zone, or another large outage. By default six times `after_minutes`.
    pub zone_after_minutes: Option<u32>,
    /// Seconds for which the shards of a deleted object stay, beyond the reads that are under way.
    pub reclaim_after_seconds: u32,
    /// Days within which every shard on this node's drives is read and verified. 0 counts as 1.
    pub scrub_days: u32,
}

impl Default for Repair {
    fn default() -> Repair {
        Repair { after_minutes: 10, zone_after_minutes: None, reclaim_after_seconds: 60, scrub_days: 14 }
    }
}

/// The replicas of metadata groups on a node.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Metadata {
    /// Memory for pages of their databases (two thirds) and entries of their logs (one third), in bytes.
    pub bytes_max: usize,
}

impl Default for Metadata {
    fn default() -> Metadata {
        Metadata { bytes_max: DefaultMemory::of_process().metadata_bytes }
    }
}

/// The S3 front end of a node.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct S3 {
    /// Parsed by [`listen_address`].
    #[serde(deserialize_with = "listen")]
    pub listen: SocketAddr,
    /// File with `access_key` and `secret_key`, private, relative to the node's file.
    pub credentials_file: PathBuf,
    /// PEM file with the certificate chain, relative to the node's file. With it and `tls_key`, the port serves HTTPS only.
    pub tls_certificate: Option<PathBuf>,
    /// PEM file with the certificate's private key, private, relative to the node's file.
    pub tls_key: Option<PathBuf>,
    /// Begin to serve plain HTTP although other nodes have certificates.
    #[serde(default)]
    pub plain: bool,
    /// Base domains of virtual-host style requests (`bucket.domain`); all others are path style. Each is read by [`domain`].
    #[serde(default)]
    pub domains: Vec<String>,
    /// Addresses or networks of proxies whose `X-Forwarded-For` and `X-Forwarded-Proto` are believed.
    #[serde(default, deserialize_with = "networks")]
    pub trusted_proxies: Vec<access::Network>,
    /// Accept presigned URLs of signature version 2, which boto3, awscli v1 and s3cmd make by default.
    #[serde(default = "yes")]
    pub presigned_v2: bool,
    /// Most bytes of object bodies that this gateway holds at once.
    #[serde(default = "default_bytes_max")]
    pub bytes_max: usize,
    /// Memory for blobs that are read repeatedly. 0 turns that cache off.
    #[serde(default = "default_cache_bytes")]
    pub cache_bytes: usize,
    /// Most client connections at once. At the limit, idle ones are closed.
    #[serde(default = "default_connections_max")]
    pub connections_max: usize,
    /// Where others reach S3, for the links that the console shares. Parsed by [`origin`].
    #[serde(default, deserialize_with = "some_origin")]
    pub public_url: Option<String>,
    /// Accept requests that are signed for any region.
    #[serde(default)]
    pub any_region: bool,
    /// The origins that may call buckets without CORS rules, each read by [`cors_origin`].
    #[serde(default, deserialize_with = "cors_origins")]
    pub cors_origins: Vec<String>,
    /// Serve the key `/a/b` as `a/b`, as MinIO does.
    #[serde(default)]
    pub drop_leading_slash: bool,
}

/// The cluster's file: identity, protection, and the nodes of the static bootstrap.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterFile {
    /// 32 hex digits, random, made once.
    pub id: String,
    /// File with the cluster secret (64 hex digits), private, relative to this file. During a change it has two, one on each line.
    pub secret_file: PathBuf,
    /// File with the store secret, in the same form. Without it, the cluster secret is the store secret too, and must not change.
    pub store_secret_file: Option<PathBuf>,
    #[serde(default)]
    pub encryption: Encryption,
    /// Scheme of the storage class STANDARD: `rs(k,m)` or `replicas(n)`.
    pub scheme: String,
    /// Accept a scheme that has no spare left after the widest failure domain is lost.
    #[serde(default)]
    pub best_effort: bool,
    /// Which schemes new objects may get while too few drives are online for `scheme`.
    #[serde(default)]
    pub stand_ins: control::policy::stand_in::StandIns,
    /// Metadata partitions.
    #[serde(default = "default_partitions")]
    pub partitions: u16,
    /// The region that clients sign for, at every gateway.
    #[serde(default = "default_region")]
    pub region: String,
    pub node: Vec<ClusterNode>,
}

/// A value that cluster files may still have. Connections between nodes have TLS with either.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Encryption {
    #[default]
    Accept,
    Require,
}

/// A node in the cluster's file.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterNode {
    pub id: u64,
    pub zone: String,
    /// Defaults to a rack of its own.
    pub rack: Option<String>,
    /// Where the node's RPC port is reached. A host name appears here as `0.0.0.0`; [`host_names`] has it.
    #[serde(deserialize_with = "node_address")]
    pub address: SocketAddr,
    /// Number of its drives.
    pub drives: u16,
}

/// The keys of the identity in a node's credentials file.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Credentials {
    pub access_key: String,
    pub secret_key: String,
}

impl Credentials {
    /// The first field that not every S3 client can carry, and the rule that it breaks. Neither quotes a key.
    pub fn fault(&self) -> Option<(&'static str, &'static str)> {
        let Credentials { access_key, secret_key } = self;
        if !(3..=128).contains(&access_key.len()) || !access_key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".@_-".contains(&byte))
        {
            return Some(("access_key", "the access key must have 3 to 128 letters, digits and characters of .@_-"));
        }
        // Clients trim the values in their files.
        let is_printable = secret_key.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ') && secret_key.trim() == secret_key;
        if !(8..=128).contains(&secret_key.len()) || !is_printable {
            return Some(("secret_key", "the secret key must have 8 to 128 printable ASCII characters, without spaces at its ends"));
        }
        None
    }
}

/// `us-east-1`, the default region of S3 clients.
pub fn default_region() -> String {
    "us-east-1".to_string()
}

/// Parses `ADDRESS:PORT`, `localhost:PORT`, a port alone (also localhost), or `:PORT` for all interfaces.
pub fn listen_address(text: &str) -> Result<SocketAddr, String> {
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    let (host, port) = text.rsplit_once(':').unwrap_or(("localhost", text));
    let ip = match host {
        "" | "*" => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        "localhost" => IpAddr::from(Ipv4Addr::LOCALHOST),
        _ => return Err("an IP address and a port are needed, such as 192.168.1.10:9000, localhost:9000, :9000 or 9000".to_string()),
    };
    // `parse` would take a sign.
    let digits = port.bytes().all(|byte| byte.is_ascii_digit());
    let port = port.parse().ok().filter(|_| digits).ok_or_else(|| format!("`{port}` is not a port: use a number from 0 to 65535"))?;
    Ok(SocketAddr::new(ip, port))
}

/// The base domain that `text` means, as `HOST` or `HOST:PORT`. It may be written as a wildcard or a URL. Fails if it could match no host.
pub fn domain(text: &str) -> Result<String, String> {
    let lower = text.trim_matches(is_blank).trim_end_matches('/').to_ascii_lowercase();
    // Clients leave a scheme's default port out of `Host`.
    let authority = match lower.split_once("://") {
        Some(("http", rest)) => rest.trim_end_matches(":80"),
        Some(("https", rest)) => rest.trim_end_matches(":443"),
        _ => &lower,
    };
    let domain = authority.trim_start_matches("*.").trim_matches('.');
    let host = domain.split_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(domain, |(host, _)| host);
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if !host.split('.').all(is_label) || host.parse::<IpAddr>().is_ok() {
        return Err(format!("{text:?} is not a domain: write one host name in ASCII, such as s3.example.com"));
    }
    Ok(domain.to_owned())
}

/// Parses `http://HOST[:PORT]` or `https://HOST[:PORT]`, and writes the host as browsers send it.
pub fn origin(text: &str) -> Result<String, String> {
    let lower = text.trim_end_matches('/').to_ascii_lowercase();
    let is_host = |host: &str| !host.contains('@') && host.parse::<http::uri::Authority>().is_ok();
    match lower.split_once("://") {
        Some(("http", host)) if is_host(host) => Ok(lower.trim_end_matches(":80").to_owned()),
        Some(("https", host)) if is_host(host) => Ok(lower.trim_end_matches(":443").to_owned()),
        _ => Err("expected a scheme and a host, such as https://s3.example.com".to_owned()),
    }
}

fn some_origin<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    origin(&String::deserialize(deserializer)?).map(Some).map_err(serde::de::Error::custom)
}

fn some_url<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    base_url(&String::deserialize(deserializer)?).map(Some).map_err(serde::de::Error::custom)
}

/// Parses an [`origin`] with an optional path, and drops a final slash.
pub fn base_url(text: &str) -> Result<String, String> {
    let (start, path) = text.split_at(text.match_indices('/').nth(2).map_or(text.len(), |(at, _)| at));
    Ok(origin(start)? + path.trim_end_matches('/'))
}

/// Parses `*`, or an origin with at most one `*`, and writes it as browsers send it.
pub fn cors_origin(text: &str) -> Result<String, String> {
    let origin = origin(text.trim()).unwrap_or_else(|_| text.trim().to_ascii_lowercase());
    let is_plain = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-._:[]*".contains(&byte));
    let is_pattern = origin.split_once("://").is_some_and(|(scheme, host)| is_plain(scheme) && is_plain(host));
    if origin == "*" || (is_pattern && origin.matches('*').count() <= 1) {
        return Ok(origin);
    }
    Err(format!("{text:?} is no origin: write `*`, or a scheme and a host with at most one `*`, such as https://*.example.com"))
}

/// A list of [`cors_origin`]s.
pub fn cors_origins<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    Vec::<String>::deserialize(deserializer)?.iter().map(|text| cors_origin(text).map_err(serde::de::Error::custom)).collect()
}

/// Parses an IP address, or a network in CIDR notation.
pub fn network(text: &str) -> Result<access::Network, String> {
    access::Network::parse(text.trim_matches(is_blank))
        .ok_or_else(|| format!("{text:?} is neither an IP address nor a network such as 10.0.0.0/8"))
}

fn listen<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SocketAddr, D::Error> {
    listen_address(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}

fn some_listen<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<SocketAddr>, D::Error> {
    listen(deserializer).map(Some)
}

/// Parses an address that other nodes dial: `HOST:PORT` or `IP:PORT`.
pub fn dial_address(text: &str) -> Result<String, String> {
    runtime::net::check_address(text).map(|()| text.to_owned())
}

/// The addresses in the `text` of a valid cluster file that are host names.
pub fn host_names(text: &str) -> BTreeMap<NodeId, String> {
    let named = |node: &toml::Value| {
        let address = node.get("address")?.as_str().filter(|address| runtime::net::host_and_port(address).is_some())?;
        Some((NodeId(node.get("id")?.as_integer()?.try_into().ok()?), address.to_owned()))
    };
    let file: toml::Table = text.parse().unwrap_or_default();
    // Of two nodes with one id, the first counts.
    file.get("node").and_then(toml::Value::as_array).into_iter().flatten().rev().filter_map(named).collect()
}

fn node_address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SocketAddr, D::Error> {
    let text = String::deserialize(deserializer)?;
    let named = runtime::net::host_and_port(&text).map(|(_, port)| SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)));
    named.or(text.parse().ok()).ok_or_else(|| serde::de::Error::custom("write HOST:PORT, such as node1.example.com:7100 or 10.0.0.1:7100"))
}

fn addresses<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<NodeId, String>, D::Error> {
    let entry =
        |(id, address): (String, String)| Ok((NodeId(id.parse().map_err(|_| format!("{id:?} is no node id"))?), dial_address(&address)?));
    BTreeMap::<String, String>::deserialize(deserializer)?
        .into_iter()
        .map(entry)
        .collect::<Result<_, String>>()
        .map_err(serde::de::Error::custom)
}

fn metrics_listen<'de, D: Deserializer<'de>>(deserializer: D) -> Result<MetricsAddress, D::Error> {
    metrics_at(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}

fn networks<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<access::Network>, D::Error> {
    Vec::<String>::deserialize(deserializer)?.iter().map(|text| network(text).map_err(serde::de::Error::custom)).collect()
}

fn domains<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    Vec::<String>::deserialize(deserializer)?.iter().map(|text| domain(text).map_err(serde::de::Error::custom)).collect()
}

fn yes() -> bool {
    true
}

fn default_bytes_max() -> usize {
    DefaultMemory::of_process().body_bytes
}

fn default_cache_bytes() -> usize {
    DefaultMemory::of_process().cache_bytes
}

fn default_connections_max() -> usize {
    gateway::http::CONNECTIONS_MAX
}

fn default_partitions() -> u16 {
    4
}

/// Parse the TOML `text` of `path`.
pub fn parse<T: serde::de::DeserializeOwned>(path: &Path, text: &str) -> Result<T, Error> {
    toml::from_str(text).map_err(|error| Error::Parse { path: path.to_path_buf(), reason: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn unknown_keys_are_refused_by_name() {
        let text = "cluster_file='c'\nnode=1\ndrives=[]\ncolour='red'\n[s3]\nlisten='127.0.0.1:1'\ncredentials_file='k'\n";
        let error = parse::<NodeFile>(Path::new("n.toml"), text).unwrap_err().to_string();
        assert!(error.contains("colour"), "{error}");
    }

    /// A node's file with `top` before its sections, and `rest` from line 7 on, which is still under `[s3]`.
    fn node_file(top: &str, rest: &str) -> Result<NodeFile, String> {
        let text = format!("{top}cluster_file='c'\nnode=1\ndrives=[]\n[s3]\nlisten='1'\ncredentials_file='k'\n{rest}");
        parse(Path::new("n"), &text).map_err(|error| error.to_string())
    }

    #[test]
    fn a_node_is_lenient_only_by_keys_that_are_written_correctly() {
        let s3 = node_file("", "any_region=true\ncors_origins=['HTTPS://*.a.test:443/', 'tauri://localhost']").unwrap().s3;
        assert!(s3.any_region && s3.cors_origins == ["https://*.a.test", "tauri://localhost"], "{s3:?}");
        assert!(!s3.drop_leading_slash && node_file("", "drop_leading_slash=true").unwrap().s3.drop_leading_slash);
        for wrong in ["any_regoin=true", "any_region='yes'", "cors_origins=['a.test']", "cors_origins=['https://a.test/page']"] {
            assert!(node_file("", wrong).unwrap_err().contains("line 7"), "{wrong}");
        }
    }

    #[test]
    fn a_node_file_names_no_bucket_unless_it_has_the_key() {
        let read = |rest: &str| node_file("", rest).ok().map(|file| file.metrics.buckets);
        assert_eq!(read(""), Some(0));
        assert_eq!(read("[metrics]\nlisten='2'\nbuckets=20"), Some(20));
        assert_eq!(read("[metrics]\nbuckets=-1"), None);
        assert_eq!(read("[metrics]\nbukets=20"), None);
    }

    #[test]
    fn a_node_audits_changes_unless_its_file_says_otherwise() {
        let read = |top: &str| node_file(top, "").map(|file| file.audit_settings());
        assert_eq!(read(""), Ok(AuditSettings { mode: AuditMode::Changes, days: 90, bytes: None }));
        let all = AuditSettings { mode: AuditMode::All, days: 7, bytes: Some(2_000_000) };
        assert_eq!(read("audit='all'\naudit_days=7\naudit_bytes=2000000\n"), Ok(all));
        for wrong in ["audit='on'\n", "audit_days=0\n", "audit_bytes=1000\n"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_mirror_fails_over_and_takes_no_single_copy_unless_its_file_says_otherwise() {
        let read = |top: &str| node_file(top, "").map(|file| (file.auto_failover, file.single_copy_writes));
        assert_eq!(read(""), Ok((true, false)));
        assert_eq!(read("auto_failover=false\nsingle_copy_writes=true\n"), Ok((false, true)));
    }

    #[test]
    fn an_address_to_listen_on_may_be_as_short_as_people_write_it() {
        for (text, address) in [
            ("127.0.0.1:9000", "127.0.0.1:9000"),
            ("[::1]:9000", "[::1]:9000"),
            ("localhost:9000", "127.0.0.1:9000"),
            ("9000", "127.0.0.1:9000"),
            (":9000", "0.0.0.0:9000"),
            ("*:9000", "0.0.0.0:9000"),
        ] {
            assert_eq!(listen_address(text), Ok(address.parse().unwrap()), "{text}");
            let file = format!("cluster_file='c'\nnode=1\ndrives=['d']\n[s3]\nlisten='{text}'\ncredentials_file='k'\n");
            assert_eq!(parse::<NodeFile>(Path::new("n.toml"), &file).unwrap().s3.listen, address.parse().unwrap());
        }
        for wrong in ["", ":", "localhost", "localhost:", "example.com:9000", "+9000", "90000", "::1", "1.2.3:80"] {
            assert!(listen_address(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_domain_is_taken_as_it_is_meant() {
        for text in ["s3.test", "*.s3.test", " .S3.Test. ", "https://s3.test", "HTTP://*.s3.test:80/", "https://s3.test:443"] {
            assert_eq!(domain(text).as_deref(), Ok("s3.test"), "{text}");
        }
        assert_eq!(domain("http://s3.test:9000/").as_deref(), Ok("s3.test:9000"));
        for wrong in ["", "*", "s3.*.test", "a.test, b.test", "https://s3.test/path", "s3.test:port", "10.0.0.1", "bücher.test"] {
            assert!(domain(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn access_keys_may_have_what_people_put_between_words() {
        let fault = |access_key: &str| Credentials { access_key: access_key.into(), secret_key: "x".repeat(8) }.fault();
        assert_eq!(fault("my-app_1@example.com"), None);
        for wrong in ["ab", "a b c", "a/b", "a=b&c", "ä-ö-ü"] {
            assert!(fault(wrong).is_some(), "{wrong}");
        }
    }

    #[test]
    fn defaults_hold() {
        let text = "cluster_file='c'\nnode=1\ndrives=['d']\n[s3]\nlisten='127.0.0.1:1'\ncredentials_file='k'\n";
        let file: NodeFile = parse(Path::new("n.toml"), text).unwrap();
        assert!(file.s3.presigned_v2);
        assert_eq!(file.metadata.bytes_max, DefaultMemory::of_process().metadata_bytes);
        let file: NodeFile = parse(Path::new("n.toml"), &format!("{text}[metadata]\nbytes_max=1\n")).unwrap();
        assert_eq!(file.metadata.bytes_max, 1);
        assert_eq!(Duration::from_secs(60 * u64::from(file.repair.after_minutes)), crate::settings::REBUILD_AFTER);
        let file: NodeFile = parse(Path::new("n.toml"), &format!("{text}[repair]\nafter_minutes=60\n")).unwrap();
        assert_eq!(file.repair.after_minutes, 60);
        let text = "id='i'\nsecret_file='s'\nscheme='rs(4,2)'\nnode=[]\n";
        let file: ClusterFile = parse(Path::new("c.toml"), text).unwrap();
        assert_eq!((file.region.as_str(), file.partitions), ("us-east-1", 4));
    }
}
