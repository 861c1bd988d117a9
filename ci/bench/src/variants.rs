//! [`Variant`]: Keepstone under other conditions, measured beside the plain `keepstone up` in the same run.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use jepsen_like::s3::{Request, Source};

use crate::cells::{self, BUCKET};
use crate::servers::{self, Server};

const ENCRYPTION: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
    <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";

/// Every request is matched against both denials, and neither applies.
const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": ["arn:aws:s3:::bench", "arn:aws:s3:::bench/*"],
     "Condition": {"NotIpAddress": {"aws:SourceIp": ["10.0.0.0/8", "127.0.0.0/8"]}}},
    {"Effect": "Deny", "Principal": "*", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": "arn:aws:s3:::bench/*/private/*"}]}"#;

/// Objects between two lines of progress.
const FILLING_STEP: u64 = 500_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Variant {
    /// The bucket encrypts by default, with SSE-S3.
    Encrypted,
    /// The caller is a user with a policy, and the bucket has a policy too.
    Policies,
    /// The bucket holds so many empty objects before the first cell. They are written once, and all rounds use that store.
    Stored(u64),
    /// Six processes in three zones, asked through one of them.
    Zones,
    /// The client uses HTTPS.
    Tls,
    /// Both of these.
    ZonesTls,
}

impl Variant {
    /// From the value of `--also`.
    pub(crate) fn parse(text: &str) -> Result<Variant, String> {
        match text {
            "encrypted" => Ok(Variant::Encrypted),
            "policies" => Ok(Variant::Policies),
            "zones" => Ok(Variant::Zones),
            "tls" => Ok(Variant::Tls),
            "zones-tls" => Ok(Variant::ZonesTls),
            _ => (text.strip_prefix("stored=").and_then(|count| count.parse().ok()).filter(|count| *count > 0).map(Variant::Stored))
                .ok_or_else(|| format!("--also takes encrypted, policies, tls, zones, zones-tls or stored=NUMBER, not \"{text}\"")),
        }
    }

    /// The name of its columns.
    pub(crate) fn name(self) -> String {
        match self {
            Variant::Encrypted => "encrypted".to_owned(),
            Variant::Policies => "with policies".to_owned(),
            Variant::Stored(count) => format!("with {count} objects"),
            Variant::Zones => "three zones".to_owned(),
            Variant::Tls => "over TLS".to_owned(),
            Variant::ZonesTls => "three zones over TLS".to_owned(),
        }
    }

    /// Start `binary` in `folder`, and create the bucket of the cells.
    pub(crate) async fn start(self, binary: &Path, folder: &Path) -> Result<Server, String> {
        let mut server = match self {
            Variant::Zones | Variant::ZonesTls => servers::three_zones(binary, folder, self == Variant::ZonesTls)?,
            Variant::Tls => servers::keepstone_with_tls(binary, folder).await?,
            Variant::Stored(count) => return filled(binary, &folder.with_file_name(format!("stored-{count}")), count).await,
            _ => servers::keepstone(binary, folder).await?,
        };
        cells::create_bucket(&server).await?;
        match self {
            Variant::Encrypted => encrypt(&server).await?,
            Variant::Policies => {
                configure(&server, "policy", POLICY).await?;
                let mut create = Command::new(binary);
                create.args(["access-key", "create", "--policy", "read-write", "--data"]).arg(server.data());
                server.client = server.client.with_credentials(servers::credentials(&mut create)?);
            }
            Variant::Stored(_) | Variant::Zones | Variant::Tls | Variant::ZonesTls => {}
        }
        Ok(server)
    }
}

/// Make the bucket of the cells encrypt by default, and check that it does.
pub(crate) async fn encrypt(server: &Server) -> Result<(), String> {
    configure(server, "encryption", ENCRYPTION).await?;
    let put = Request::object("PUT", BUCKET, "encrypted").source("probe");
    let (headers, _) = server.client.call_whole(&put).await.map_err(|error| format!("PUT: {error}"))?;
    headers.contains_key("x-amz-server-side-encryption").ok_or_else(|| "the bucket does not encrypt a PUT".to_owned())
}

async fn configure(server: &Server, subresource: &str, document: &'static str) -> Result<(), String> {
    let request = Request::bucket("PUT", BUCKET).query(subresource, "").source(document);
    server.client.call_whole(&request).await.map(drop).map_err(|error| format!("setting the bucket's {subresource}: {error}"))
}

/// Start on `folder`, and write `count` objects if it is new.
async fn filled(binary: &Path, folder: &Path, count: u64) -> Result<Server, String> {
    if folder.exists() {
        return servers::keepstone_again(binary, folder, &[]).await;
    }
    let server = servers::keepstone(binary, folder).await?;
    cells::create_bucket(&server).await?;
    for first in (0..count).step_by(FILLING_STEP as usize) {
        let client = server.client.clone();
        let put = move |index| {
            let (client, key) = (client.clone(), format!("stored/{:012}", first + index));
            async move { client.put(BUCKET, &key, Source::Empty).await.map(drop).map_err(|error| format!("PUT: {error}")) }
        };
        let step = FILLING_STEP.min(count - first);
        let rate = step as f64 / cells::measure(Duration::MAX, servers::CONNECTIONS, step, put).await?.seconds;
        eprintln!("  {} of {count} objects stored, {rate:.0} a second, {} MiB resident", first + step, server.resident_peak() >> 20);
    }
    Ok(server)
}
