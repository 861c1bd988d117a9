//! The certificate of the S3 port: read from the operator's files, and again whenever they change.
//!
//! Always holds: a certificate that works is never replaced by files that do not.

use crate::cli::files;
use protocol::lifecycle::DAY_MS;
use runtime::time;
use runtime::tls::{Acceptor, Certificate, Pem};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How often the files are read.
const RELOAD_EVERY: Duration = Duration::from_secs(5);
/// Warnings begin this many days before a certificate expires.
const WARNING_DAYS: u64 = 14;

/// TLS cannot be served from these files.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Files(#[from] files::Error),
    #[error("cannot use the certificate {chain} with the key {key}: {reason}")]
    Unusable { chain: PathBuf, key: PathBuf, reason: std::io::Error },
    #[error("the certificate in {0} has expired or is not valid yet")]
    NotValid(PathBuf),
    #[error("{0}. If only root may read it, restart after each renewal, or let the user of the store's folder read it")]
    NotRenewed(files::Error),
}

/// The two files, and the certificate that is served from them.
pub(crate) struct CertificateFiles {
    chain: PathBuf,
    key: PathBuf,
    served: Pem,
    acceptor: Acceptor,
    /// See [`Self::open_mounted`].
    is_mounted: bool,
}

impl CertificateFiles {
    /// Fails if the files are unusable, or if others may read the key. An expired certificate is served: the cluster needs the node's
    /// drives all the same.
    pub(crate) fn open(chain: &Path, key: &Path) -> Result<CertificateFiles, Error> {
        let served = files::read_pem(chain, key)?;
        let acceptor = Acceptor::new(parse(&served, chain, key)?);
        Ok(CertificateFiles { chain: chain.to_path_buf(), key: key.to_path_buf(), served, acceptor, is_mounted: false })
    }

    /// The same for files that may be mounted in a container, before the process leaves root. A key that others may read gets only a
    /// warning, because engines mount secrets so. A key that only root may read is not needed again until the chain changes.
    pub(crate) fn open_mounted(chain: &Path, key: &Path) -> Result<CertificateFiles, Error> {
        let served = Pem { chain: files::read_pem_file(chain)?, key: files::read_pem_file(key)? };
        if let Err(exposed) = files::check_private(key) {
            tracing::warn!("{exposed}");
        }
        let acceptor = Acceptor::new(parse(&served, chain, key)?);
        Ok(CertificateFiles { chain: chain.to_path_buf(), key: key.to_path_buf(), served, acceptor, is_mounted: true })
    }

    /// For the gateway. It follows the files while [`Self::watch`] runs.
    pub(crate) fn acceptor(&self) -> Acceptor {
        self.acceptor.clone()
    }

    /// The file of the certificate.
    pub(crate) fn path(&self) -> &Path {
        &self.chain
    }

    /// Follows the files for ever. A problem is logged when it appears, and then once a day.
    pub(crate) async fn watch(mut self) {
        let mut logged = Vec::new();
        loop {
            let now_ms = time::wall_ms();
            let kept = self.reload(now_ms).err().map(|error| format!("{error}; the previous certificate stays in use"));
            let problems: Vec<_> = kept.into_iter().chain(self.warning(now_ms)).map(|text| (now_ms / DAY_MS, text)).collect();
            for (_, text) in problems.iter().filter(|problem| !logged.contains(*problem)) {
                tracing::warn!("{text}");
            }
            logged = problems;
            time::sleep(RELOAD_EVERY).await;
        }
    }

    fn reload(&mut self, now_ms: u64) -> Result<(), Error> {
        let found =
            if self.is_mounted { self.read_mounted().map_err(Error::NotRenewed)? } else { files::read_pem(&self.chain, &self.key)? };
        if found == self.served {
            return Ok(());
        }
        let certificate = parse(&found, &self.chain, &self.key)?;
        if !certificate.valid_ms().contains(&now_ms) && self.acceptor.certificate().valid_ms().contains(&now_ms) {
            return Err(Error::NotValid(self.chain.clone()));
        }
        self.acceptor.replace(certificate);
        self.served = found;
        tracing::info!(file = %self.chain.display(), "serving a new certificate");
        Ok(())
    }

    fn read_mounted(&self) -> Result<Pem, files::Error> {
        let chain = files::read_pem_file(&self.chain)?;
        let key = if chain == self.served.chain { self.served.key.clone() } else { files::read_pem_file(&self.key)? };
        Ok(Pem { chain, key })
    }

    /// What is wrong with the validity of the served certificate, or will be soon.
    fn warning(&self, now_ms: u64) -> Option<String> {
        let valid_ms = self.acceptor.certificate().valid_ms();
        let state = match valid_ms.end.saturating_sub(now_ms).div_ceil(DAY_MS) {
            _ if now_ms < valid_ms.start => "is not valid yet: check this machine's clock".to_string(),
            0 => "has expired, and clients refuse it: renew it".to_string(),
            1 => "expires within a day: renew it".to_string(),
            days @ 2..=WARNING_DAYS => format!("expires within {days} days: renew it"),
            _ => return None,
        };
        Some(format!("the certificate from {} {state}", self.chain.display()))
    }
}

fn parse(pem: &Pem, chain: &Path, key: &Path) -> Result<Certificate, Error> {
    Certificate::parse(pem).map_err(|reason| Error::Unusable { chain: chain.to_path_buf(), key: key.to_path_buf(), reason })
}

/// For a port without TLS: warns if other machines can reach it. `remedy` says how to turn TLS on.
pub(crate) fn warn_if_exposed(listen: SocketAddr, remedy: &str) {
    if !listen.ip().to_canonical().is_loopback() {
        tracing::warn!("S3 is served at {listen} without TLS, so requests can be read and replayed on the network: {remedy}");
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use std::ops::Range;

    fn pem(days: Range<u64>) -> Pem {
        Pem::self_signed(&["localhost".to_string()], days.start * DAY_MS..days.end * DAY_MS).unwrap()
    }

    fn opened(folder: &Path, pem: &Pem) -> CertificateFiles {
        let (chain, key) = (folder.join("chain"), folder.join("key"));
        files::write_pem(&chain, &key, pem).unwrap();
        CertificateFiles::open(&chain, &key).unwrap()
    }

    #[test]
    fn only_a_pair_that_works_replaces_the_served_one() {
        let folder = tempfile::tempdir().unwrap();
        let (first, next) = (pem(10..100), pem(60..200));
        let mut watched = opened(folder.path(), &first);
        let acceptor = watched.acceptor();
        let mut last_day_after = |pem: &Pem, day: u64| {
            files::write_pem(&watched.chain, &watched.key, pem).unwrap();
            (watched.reload(day * DAY_MS).is_ok(), acceptor.certificate().valid_ms().end / DAY_MS)
        };
        assert_eq!(last_day_after(&Pem { chain: next.chain.clone(), key: first.key }, 70), (false, 100), "one file of two");
        assert_eq!(last_day_after(&pem(10..20), 70), (false, 100), "expired");
        assert_eq!(last_day_after(&next, 59), (false, 100), "not valid yet");
        assert_eq!(last_day_after(&next, 60), (true, 200));
    }

    #[test]
    fn a_mounted_key_may_have_any_mode_and_is_missed_only_at_a_renewal() {
        let folder = tempfile::tempdir().unwrap();
        let CertificateFiles { chain, key, served, .. } = opened(folder.path(), &pem(10..100));
        files::write_durably(&key, &served.key, 0o644).unwrap();
        let mut watched = CertificateFiles::open_mounted(&chain, &key).unwrap();
        files::remove(&key).unwrap();
        watched.reload(70 * DAY_MS).unwrap();
        files::write_durably(&chain, &pem(60..200).chain, 0o644).unwrap();
        assert!(matches!(watched.reload(70 * DAY_MS), Err(Error::NotRenewed(_))));
    }

    #[test]
    fn warnings_begin_two_weeks_before_the_end() {
        let folder = tempfile::tempdir().unwrap();
        let watched = opened(folder.path(), &pem(10..100));
        assert_eq!(watched.warning(86 * DAY_MS - 1), None);
        for (day, expected) in [(9, "not valid yet"), (86, "within 14 days"), (99, "within a day"), (100, "has expired")] {
            assert!(watched.warning(day * DAY_MS).unwrap().contains(expected), "{day}");
        }
    }
}
