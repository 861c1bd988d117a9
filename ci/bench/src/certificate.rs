//! [`CertificateFiles`]: a self-signed certificate for a store that is measured over TLS.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use jepsen_like::s3::Client;
use runtime::tls::Pem;

use crate::namespace;

pub(crate) const FOLDER: &str = "certificates";
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Named and arranged as MinIO's `--certs-dir` expects. All paths are absolute.
pub(crate) struct CertificateFiles {
    pub chain: PathBuf,
    pub key: PathBuf,
    trusted: String,
}

impl CertificateFiles {
    /// Write a new one to [`FOLDER`] in `parent`. It covers both addresses on which stores listen.
    pub(crate) fn write(parent: &Path) -> Result<CertificateFiles, String> {
        let write = || -> std::io::Result<CertificateFiles> {
            let (names, now_ms) = (["127.0.0.1".to_owned(), namespace::SECOND_ADDRESS.to_string()], runtime::time::wall_ms());
            let pem = Pem::self_signed(&names, now_ms - DAY_MS..now_ms + 365 * DAY_MS)?;
            let folder = std::path::absolute(parent.join(FOLDER))?;
            let (chain, key) = (folder.join("public.crt"), folder.join("private.key"));
            std::fs::create_dir_all(folder.join("CAs"))?;
            std::fs::write(folder.join("CAs/public.crt"), &pem.chain)?;
            std::fs::write(&chain, &pem.chain)?;
            std::fs::write(&key, &pem.key)?;
            std::fs::set_permissions(&key, PermissionsExt::from_mode(0o600))?;
            Ok(CertificateFiles { chain, key, trusted: pem.chain.clone() })
        };
        write().map_err(|error| format!("writing a certificate in {}: {error}", parent.display()))
    }

    /// The same client over HTTPS, trusting only this certificate.
    pub(crate) fn secure(&self, client: &Client) -> Client {
        client.with_tls(client.endpoint().ip().to_string(), self.trusted.clone())
    }
}
