//! The certificates that a TLS client trusts: those of authorities, or a server's own.
//!
//! webpki refuses a server's certificate that is marked as an authority or has only a common name, and `openssl req -x509` makes such
//! certificates. One that is trusted byte for byte needs no chain. Its name, its validity and the server's signature are still checked.

use std::io;
use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::x509;

type Verified = Result<HandshakeSignatureValid, Error>;

#[derive(Debug)]
pub(super) struct TrustedCertificates {
    all: Vec<CertificateDer<'static>>,
    /// Only the first of `all` is trusted, for any name and at any time.
    is_pinned: bool,
    chains: Arc<WebPkiServerVerifier>,
}

impl TrustedCertificates {
    pub(super) fn new(
        all: Vec<CertificateDer<'static>>,
        is_pinned: bool,
        provider: Arc<CryptoProvider>,
    ) -> io::Result<TrustedCertificates> {
        let mut roots = RootCertStore::empty();
        for certificate in &all {
            roots.add(certificate.clone()).map_err(io::Error::other)?;
        }
        let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build().map_err(io::Error::other)?;
        Ok(TrustedCertificates { all, is_pinned, chains })
    }
}

impl ServerCertVerifier for TrustedCertificates {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.is_pinned {
            let is_same = self.all.first().is_some_and(|pinned| pinned[..] == shown[..]);
            return if is_same { Ok(ServerCertVerified::assertion()) } else { Err(CertificateError::UnknownIssuer.into()) };
        }
        if !self.all.iter().any(|trusted| trusted[..] == shown[..]) {
            return self.chains.verify_server_cert(shown, intermediates, name, ocsp, now);
        }
        let (valid_ms, now_ms) = (x509::validity(shown).ok_or(CertificateError::BadEncoding)?, now.as_secs() * 1000);
        if now_ms < valid_ms.start {
            return Err(CertificateError::NotValidYet.into());
        }
        if now_ms > valid_ms.end {
            return Err(CertificateError::Expired.into());
        }
        let is_common_name = x509::common_name(shown).is_some_and(|common| common.eq_ignore_ascii_case(name.to_str().as_bytes()));
        match verify_server_name(&ParsedCertificate::try_from(shown)?, name) {
            Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }))
                if presented.is_empty() && is_common_name => {}
            other => other?,
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], shown: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Verified {
        self.chains.verify_tls12_signature(message, shown, signed)
    }

    fn verify_tls13_signature(&self, message: &[u8], shown: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Verified {
        self.chains.verify_tls13_signature(message, shown, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
