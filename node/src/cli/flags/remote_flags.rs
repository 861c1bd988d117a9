//! The flags by which a command gets access to another S3 store.

use crate::cli::files;
use clap::Args;
use node_operator::operator::RemoteSettings;
use remote::{Credentials, Endpoint};
use std::path::{Path, PathBuf};

const TRUSTED_BYTES_MAX: usize = 32 << 10;

#[derive(Args)]
pub(crate) struct RemoteFlags {
    /// A private file with one key pair of the other store: Keepstone's or AWS's credentials file, environment lines, or JSON
    #[arg(long, value_name = "FILE")]
    pub credentials_file: Option<PathBuf>,
    /// Trust these PEM certificates in place of the system's
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// The other store's region, if it does not report one
    #[arg(long, value_name = "REGION")]
    pub remote_region: Option<String>,
}

impl RemoteFlags {
    /// Reads the files, for the store at `origin`.
    pub(crate) fn endpoint(&self, origin: &str) -> Result<Endpoint, String> {
        let RemoteSettings { credentials, region, trusted, .. } = self.settings()?;
        let credentials = credentials.ok_or_else(|| format!("give --credentials-file, with a key pair for {origin}"))?;
        if trusted.is_some() && !origin.starts_with("https:") {
            return Err("--ca-file needs an https URL".into());
        }
        Ok(Endpoint { url: origin.to_owned(), region: region.unwrap_or_else(|| "us-east-1".into()), credentials, trusted })
    }

    /// Reads the files that were named.
    pub(crate) fn settings(&self) -> Result<RemoteSettings, String> {
        let credentials = self.credentials_file.as_deref().map(read_credentials).transpose()?;
        let trusted = self.ca_file.as_deref().map(read_trusted).transpose()?;
        Ok(RemoteSettings { credentials, region: self.remote_region.clone(), trusted, ..RemoteSettings::default() })
    }
}

fn read_credentials(file: &Path) -> Result<Credentials, String> {
    let decoded = files::read_secret_text(file).map_err(|error| error.to_string())?;
    let credentials = Credentials::parse(&decoded.text).map_err(|why| format!("{}: {why}", file.display()))?;
    if decoded.is_damaged(&credentials.secret_key) {
        return Err(format!("{}: the secret key is not UTF-8 text: save the file as UTF-8", file.display()));
    }
    Ok(credentials)
}

fn read_trusted(file: &Path) -> Result<String, String> {
    let pem = files::read_lines(file, TRUSTED_BYTES_MAX).map_err(|error| error.to_string())?;
    if pem.contains("-----BEGIN CERTIFICATE-----") { Ok(pem) } else { Err(format!("{}: it holds no PEM certificate", file.display())) }
}
