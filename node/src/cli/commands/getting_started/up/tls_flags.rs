//! TLS for `keepstone up`: its flags, and the self-signed certificate that it keeps in the data folder.
//!
//! Always holds: a kept certificate is never replaced unasked, because clients were told to trust it.

use crate::cli::files;
use crate::cli::startup::certificate::{self, CertificateFiles};
use clap::Args;
use protocol::lifecycle::DAY_MS;
use runtime::tls::Pem;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// The validity of a self-signed certificate. Apple's systems refuse more than 825 days.
const VALID_DAYS: u64 = 820;
pub(super) const SELF_SIGNED: &str = "self-signed.crt";
pub(super) const SELF_SIGNED_KEY: &str = "self-signed.key";
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

// No doc comment: clap would show it as the description of `up`.
#[derive(Args, Debug, Clone, Default)]
pub(crate) struct TlsFlags {
    /// Serve HTTPS. Without --tls-certificate, a self-signed certificate is made at the first start and kept in DIR/self-signed.crt
    #[arg(long)]
    tls: bool,
    /// A host name or IP address for the self-signed certificate, besides localhost and the address of the S3 endpoint. May be
    /// repeated
    #[arg(long, value_name = "NAME", requires = "tls", conflicts_with = "tls_certificate")]
    tls_name: Vec<String>,
    /// Serve HTTPS with this PEM certificate chain. Needs --tls-key. Both files are reloaded when they change
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_certificate: Option<PathBuf>,
    /// The PEM private key of --tls-certificate, mode 0600 or 0440
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
}

/// There is no certificate for these flags.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Files(#[from] files::Error),
    #[error(transparent)]
    Certificate(#[from] certificate::Error),
    #[error("cannot make a certificate: {0}")]
    Make(std::io::Error),
    #[error(
        "{chain} was not made for {name}: delete it and {SELF_SIGNED_KEY}, in each folder of the store, to get a new certificate, and \
         give that to the clients"
    )]
    NotCovered { chain: PathBuf, name: String },
}

impl TlsFlags {
    /// Whether HTTPS is served.
    pub(crate) fn is_on(&self) -> bool {
        self.tls || self.tls_certificate.is_some()
    }

    /// As if `--tls-certificate` and `--tls-key` had named these files.
    pub(crate) fn set_files(&mut self, chain: PathBuf, key: PathBuf) {
        (self.tls_certificate, self.tls_key) = (Some(chain), Some(key));
    }

    /// The given certificate, if there is one, as [`CertificateFiles::open_mounted`] reads it.
    pub(crate) fn open_mounted(&self) -> Result<Option<CertificateFiles>, certificate::Error> {
        let given = self.tls_certificate.as_ref().zip(self.tls_key.as_ref());
        given.map(|(chain, key)| CertificateFiles::open_mounted(chain, key)).transpose()
    }

    /// Whether the certificate is one that `up` makes.
    pub(crate) fn is_self_signed(&self) -> bool {
        self.tls && self.tls_certificate.is_none()
    }

    /// The given certificate, or the one in `data`, which is made if it is missing. `None`: no TLS was asked for.
    pub(crate) fn certificate(&self, data: &Path, listen: SocketAddr, domains: &[String]) -> Result<Option<CertificateFiles>, Error> {
        match (&self.tls_certificate, &self.tls_key) {
            (Some(chain), Some(key)) => Ok(Some(CertificateFiles::open(chain, key)?)),
            _ if self.tls => self.self_signed(data, listen, domains).map(Some),
            _ => {
                if files::exists(&data.join(SELF_SIGNED)) {
                    tracing::warn!("this store served HTTPS before and serves plain HTTP now: add --tls, or delete {SELF_SIGNED}");
                }
                certificate::warn_if_exposed(listen, "add --tls");
                Ok(None)
            }
        }
    }

    fn self_signed(&self, data: &Path, listen: SocketAddr, domains: &[String]) -> Result<CertificateFiles, Error> {
        // The path is printed for clients that run in other folders.
        let data = std::path::absolute(data).map_err(Error::Make)?;
        let (chain, key) = (data.join(SELF_SIGNED), data.join(SELF_SIGNED_KEY));
        let mut names = self.tls_name.clone();
        names.extend(LOOPBACK.map(String::from));
        names.extend((!listen.ip().is_unspecified()).then(|| listen.ip().to_string()));
        let hosts = domains.iter().filter_map(|domain| domain.split(':').next());
        names.extend(hosts.flat_map(|host| [host.to_owned(), format!("*.{host}")]));
        names.sort();
        names.dedup();
        if !files::exists(&chain) {
            // From yesterday, for clients whose clock is behind.
            let from_ms = runtime::time::wall_ms().saturating_sub(DAY_MS);
            let pem = Pem::self_signed(&names, from_ms..from_ms + VALID_DAYS * DAY_MS).map_err(Error::Make)?;
            files::write_pem(&chain, &key, &pem)?;
        }
        let kept = CertificateFiles::open(&chain, &key)?;
        match names.into_iter().find(|name| !kept.acceptor().certificate().covers(&name.replacen("*.", "bucket.", 1))) {
            Some(name) => Err(Error::NotCovered { chain, name }),
            None => Ok(kept),
        }
    }
}
