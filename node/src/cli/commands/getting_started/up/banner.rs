//! What `keepstone up` prints once it serves S3: endpoint, keys, protection, and lines to paste.
//!
//! A terminal gets half the lines. Programs read the full form from a pipe.

use super::key_flags::HiddenSecret;
use crate::cli::flags::leniency::LeniencyFlags;
use crate::cli::flags::mirror_flags::MirrorFlags;
use crate::cli::startup::first_login;
use node::Node;
use node_local::config::{Credentials, Website};
use node_local::plural::count;
use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

/// How clients reach S3.
pub(super) struct Endpoint<'a> {
    pub scheme: &'static str,
    pub address: SocketAddr,
    /// The certificate that they must be told to trust.
    pub self_signed: Option<&'a Path>,
    /// The website port, if it is open.
    pub websites: Option<Website>,
}

impl Endpoint<'_> {
    /// The URL for a client on this machine.
    pub(super) fn local_url(&self) -> String {
        format!("{}://{}", self.scheme, reachable(self.address))
    }
}

/// What else there is to say about this start.
pub(super) struct Circumstances<'a> {
    pub is_new: bool,
    /// All founding drives lie in the data folder.
    pub is_on_one_disk: bool,
    /// The output is a terminal.
    pub is_brief: bool,
    /// The folders that hold the founding drives.
    pub data_folders: &'a [&'a Path],
    pub leniency: &'a LeniencyFlags,
    pub mirror: &'a MirrorFlags,
    /// `None`: the secret key is printed.
    pub hidden_secret: Option<&'a HiddenSecret>,
}

/// The whole text, for the store in the folder `data`.
pub(super) fn banner(
    data: &Path,
    endpoint: &Endpoint<'_>,
    credentials: &Credentials,
    bootstrap: &control::Bootstrap,
    node: &Node,
    console: Option<String>,
    &Circumstances { is_new, is_on_one_disk, is_brief, data_folders, leniency, mirror, hidden_secret }: &Circumstances<'_>,
) -> String {
    let operator = first_login::describe(&data.join(first_login::FILE));
    let access = &credentials.access_key;
    let secret = hidden_secret.map_or_else(|| credentials.secret_key.clone(), |hidden| format!("(in {})", hidden.place));
    let region = &bootstrap.region;
    let data = listed(data_folders);
    let impaired = node.refused().len() + node.without_replicas().len();
    // The founding record tells the protection only while the store has exactly its drives and its scheme.
    let changed = node.map_note().filter(|note| {
        note.has_grown() || note.map.head.class.scheme != bootstrap.scheme || note.map.drives.values().any(|drive| drive.lost)
    });
    let protection = match changed {
        Some(_) => "see `keepstone status`".to_owned(),
        None if impaired > 0 => format!("REDUCED by the {} named below: see `keepstone status`", count(impaired as u64, "folder")),
        None if bootstrap.map.nodes[0].drives.len() == 1 => {
            "NO REDUNDANCY: one copy on one drive. `keepstone drive add` and `keepstone class set` add more".to_owned()
        }
        // A mirror is founded with one voter, and has got its second by now.
        None if bootstrap.map.nodes[0].drives.len() == 2 => {
            let place = if is_on_one_disk { " on one disk" } else { "" };
            format!("{} over two folders{place}: {}", bootstrap.scheme, node_health::survival::Survival::at_bootstrap(bootstrap))
        }
        None if is_brief && is_on_one_disk => format!("none against a disk failure: {} over folders on one disk", bootstrap.scheme),
        None => control::describe(&bootstrap.map, bootstrap.scheme, is_on_one_disk),
    };
    let Endpoint { scheme, address, self_signed, websites } = endpoint;
    let mut text = format!(
        "Keepstone serves S3 at  {scheme}://{address}\n\
         \x20 access key            {access}\n\
         \x20 secret key            {secret}\n\
         \x20 region                {region}\n\
         \x20 data                  {data}\n\
         \x20 protection            {protection}\n"
    );
    if is_new {
        let _ = writeln!(text, "  first start           this store is NEW and empty. If you expected data, check the folder and its mount");
    }
    if is_new && bootstrap.map.nodes[0].drives.len() == 2 && !mirror.takes_single_copies() {
        let _ = writeln!(text, "  mirror                {}", MirrorFlags::founding_advice("--single-copy-writes"));
    }
    if leniency.any_region {
        let _ = writeln!(text, "  signatures            accepted for any region");
    }
    if leniency.drop_leading_slash {
        let _ = writeln!(text, "  leading slashes       dropped from keys: /a/b is served as a/b");
    }
    if !leniency.cors_origin.is_empty() {
        let origins = leniency.cors_origin.iter().map(|origin| if origin == "*" { "any origin" } else { origin });
        let _ = writeln!(text, "  CORS                  buckets without rules allow {}", Vec::from_iter(origins).join(", "));
    }
    if let Some(file) = self_signed {
        let _ = writeln!(text, "  certificate           {}", file.display());
        let _ = writeln!(text, "                        self-signed: clients must trust this file, as below or with `curl --cacert`");
    }
    if let Some(Website { listen, domains }) = websites {
        let domain = domains.first().and_then(|domain| domain.split(':').next()).unwrap_or("localhost");
        let _ = writeln!(text, "  websites              {scheme}://BUCKET.{domain}:{}", listen.port());
    }
    if let Some(address) = node.metrics_address() {
        let _ = writeln!(text, "  metrics               http://{address}/metrics");
    }
    if let Some(link) = console {
        let _ = writeln!(text, "  console               {link}");
        if !is_brief {
            let _ = writeln!(text, "                        `keepstone console` prints a new link that logs in for an hour");
        }
        let _ = writeln!(text, "  operator              {operator}");
    }
    for drive in node.refused() {
        let _ = writeln!(text, "  REFUSED               {}: {}", drive.label, drive.reason);
    }
    for drive in node.without_replicas() {
        let _ = writeln!(text, "  WITHOUT METADATA      {}: {}; its objects' shards are served", drive.label, drive.reason);
    }
    let snippets = snippets(endpoint, credentials, hidden_secret, region, is_brief);
    let _ = match is_brief {
        true => write!(text, "Ctrl-C stops it, and the data stays. To try it, paste this into another shell:\n{snippets}"),
        false => write!(text, "\n{snippets}\nCtrl-C stops it; the data stays in {data}.\n"),
    };
    text
}

/// Up to four folders in full; of more, the first and the last.
fn listed(folders: &[&Path]) -> String {
    match folders {
        [first, _, _, _, .., last] => format!("{} folders, from {} to {}", folders.len(), first.display(), last.display()),
        _ => Vec::from_iter(folders.iter().map(|folder| folder.display().to_string())).join(", "),
    }
}

/// The lines of a `banner` that a quiet start prints too.
pub(crate) fn warnings(banner: &str) -> String {
    let labels = ["protection", "first start", "mirror", "signatures", "CORS", "REFUSED", "WITHOUT METADATA"];
    banner.split_inclusive('\n').filter(|line| labels.iter().any(|label| line.trim_start().starts_with(label))).collect()
}

/// Lines to paste into a shell and into Python, one after the other: without indentation, each with a bucket of its own, and with nothing
/// that has to be there already but the variable of a `hidden` secret key. With `is_brief`, only those for a shell.
fn snippets(endpoint: &Endpoint<'_>, credentials: &Credentials, hidden: Option<&HiddenSecret>, region: &str, is_brief: bool) -> String {
    let Credentials { access_key, secret_key } = credentials;
    let url = endpoint.local_url();
    let escaped = |text: &str| (text.replace('\'', r"'\''"), text.replace('\\', r"\\").replace('\'', r"\'"));
    let (for_shell, for_python) = match hidden.map(|hidden| hidden.variable) {
        // A shell that lacks the variable says so, where an empty key would fail later with a misleading error.
        Some(variable) => (format!("\"${{{variable}:?set it to the secret key}}\""), format!("os.environ['{variable}']")),
        None => {
            let (shell, python) = escaped(secret_key);
            (format!("'{shell}'"), format!("'{python}'"))
        }
    };
    let modules = if hidden.is_some() { "os, boto3" } else { "boto3" };
    let trusted = endpoint.self_signed.map(|file| escaped(&file.to_string_lossy()));
    let (bundle, verify) =
        trusted.map(|(shell, python)| (format!(" AWS_CA_BUNDLE='{shell}'"), format!(", verify='{python}'"))).unwrap_or_default();
    let exports = format!(
        "export AWS_ACCESS_KEY_ID='{access_key}' AWS_SECRET_ACCESS_KEY={for_shell}\n\
         export AWS_DEFAULT_REGION={region} AWS_ENDPOINT_URL={url}{bundle}"
    );
    if is_brief {
        return format!("{exports}\naws s3 mb s3://photos; echo hello | aws s3 cp - s3://photos/greeting.txt\n");
    }
    format!(
        "awscli:\n\
         {exports}\n\
         aws s3 mb s3://photos\n\
         echo hello | aws s3 cp - s3://photos/greeting.txt\n\
         aws s3 ls s3://photos\n\
         \n\
         boto3:\n\
         import {modules}\n\
         s3 = boto3.client('s3', endpoint_url='{url}'{verify}, region_name='{region}', aws_access_key_id='{access_key}', aws_secret_access_key={for_python})\n\
         s3.create_bucket(Bucket='letters')\n\
         s3.put_object(Bucket='letters', Key='hello', Body=b'world')\n\
         print(s3.get_object(Bucket='letters', Key='hello')['Body'].read())\n"
    )
}

/// An address that a local client can connect to: a wildcard address becomes loopback.
fn reachable(endpoint: SocketAddr) -> SocketAddr {
    match endpoint.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => SocketAddr::from((Ipv4Addr::LOCALHOST, endpoint.port())),
        // It covers both families, and the published port of a container often has only IPv4.
        ip if ip == runtime::net::all_interfaces() => SocketAddr::from((Ipv4Addr::LOCALHOST, endpoint.port())),
        IpAddr::V6(ip) if ip.is_unspecified() => SocketAddr::from((Ipv6Addr::LOCALHOST, endpoint.port())),
        _ => endpoint,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pasted_lines_carry_any_secret_to_where_clients_can_connect() {
        let credentials = Credentials { access_key: "a-b_c".into(), secret_key: r"it's\n".into() };
        let plain = Endpoint { scheme: "http", address: "0.0.0.0:9000".parse().unwrap(), self_signed: None, websites: None };
        let text = snippets(&plain, &credentials, None, "us-east-1", false);
        assert!(text.contains(r"AWS_SECRET_ACCESS_KEY='it'\''s\n'"), "{text}");
        assert!(text.contains(r"aws_secret_access_key='it\'s\\n'"), "{text}");
        assert!(!text.contains("0.0.0.0") && text.contains("http://127.0.0.1:9000"), "{text}");
        assert!(text.lines().all(|line| !line.starts_with(' ')), "{text}");
        let brief = snippets(&plain, &credentials, None, "us-east-1", true);
        assert!(brief.lines().count() == 3 && brief.lines().take(2).eq(text.lines().skip(1).take(2)), "{brief}");
        let text = snippets(&plain, &credentials, Some(&HiddenSecret::in_variable("PASSWORD")), "us-east-1", false);
        assert!(text.contains("AWS_SECRET_ACCESS_KEY=\"${PASSWORD:?set it to the secret key}\"\n"), "{text}");
        assert!(text.contains("import os, boto3\n") && text.contains("aws_secret_access_key=os.environ['PASSWORD'])"), "{text}");
        let secure = Endpoint { scheme: "https", self_signed: Some(Path::new("/jo's/c")), ..plain };
        let text = snippets(&secure, &credentials, None, "us-east-1", false);
        assert!(text.contains(r"=https://127.0.0.1:9000 AWS_CA_BUNDLE='/jo'\''s/c'") && text.contains(r"verify='/jo\'s/c'"), "{text}");
    }
}
