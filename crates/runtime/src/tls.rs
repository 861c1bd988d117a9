//! TLS 1.2 and 1.3 for HTTP/1.1, over any stream. A simulation has a stand-in that encrypts nothing.
//!
//! Always holds: no error quotes a key.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use crate::io::Duplex;
use crate::side;

/// A certificate chain, the server's own certificate first, and its private key. Both are PEM text.
#[derive(Clone, PartialEq, Eq)]
pub struct Pem {
    pub chain: String,
    pub key: String,
}

impl Pem {
    /// A new P-256 key, and a certificate for these host names and IP addresses that cannot sign other certificates. `valid_ms` is in
    /// milliseconds since 1970. A host name may begin with `*.`. Fails for any other name.
    pub fn self_signed(names: &[String], valid_ms: Range<u64>) -> io::Result<Pem> {
        let (chain, key) = side::tls::self_signed(names, valid_ms, crate::entropy::u64())?;
        Ok(Pem { chain, key })
    }
}

/// A certificate chain with the key that belongs to it. Clones are cheap.
#[derive(Clone)]
pub struct Certificate(Arc<side::tls::Certificate>, Arc<str>);

impl Certificate {
    /// Fails if chain or key cannot be read, or do not belong together. An expired certificate is no error here.
    pub fn parse(pem: &Pem) -> io::Result<Certificate> {
        // The file of a chain may hold the key too.
        let from_leaf = &pem.chain[pem.chain.find("-----BEGIN CERTIFICATE-----").unwrap_or(0)..];
        let leaf = from_leaf.split_inclusive("-----END CERTIFICATE-----").next().unwrap_or_default();
        side::tls::Certificate::parse(&pem.chain, &pem.key).map(|parsed| Certificate(Arc::new(parsed), leaf.into()))
    }

    /// The server's own certificate as PEM text, for a client to pin.
    pub fn leaf(&self) -> &str {
        &self.1
    }

    /// When the server's own certificate is valid, in milliseconds since 1970.
    pub fn valid_ms(&self) -> Range<u64> {
        self.0.valid_ms()
    }

    /// Whether clients accept it for this host name or IP address.
    pub fn covers(&self, name: &str) -> bool {
        self.0.covers(name)
    }
}

/// The server's side of handshakes. Clones share one certificate.
#[derive(Clone)]
pub struct Acceptor(Arc<Mutex<Certificate>>);

impl Acceptor {
    /// Shows `certificate` to every client, whatever name the client asks for.
    pub fn new(certificate: Certificate) -> Acceptor {
        Acceptor(Arc::new(Mutex::new(certificate)))
    }

    /// The certificate that the next client gets.
    pub fn certificate(&self) -> Certificate {
        self.0.lock().expect("nothing panics under this lock").clone()
    }

    /// Show another certificate from now on. Open connections are not touched.
    pub fn replace(&self, certificate: Certificate) {
        *self.0.lock().expect("nothing panics under this lock") = certificate;
    }

    /// The handshake, bounded by the caller's timeout. Returns the stream and its version of TLS: `1.2` or `1.3`.
    ///
    /// The returned stream holds up to 64 KiB of written bytes until it is flushed. A write that was pending must be repeated
    /// with the same bytes. If the client closes without TLS's `close_notify`, a
    /// read fails with `UnexpectedEof`.
    pub async fn accept(&self, stream: Box<dyn Duplex>) -> io::Result<(Box<dyn Duplex>, &'static str)> {
        self.certificate().0.accept(stream).await
    }
}

/// The client's side of a handshake, bounded by the caller's timeout. Fails unless the server's certificate covers `name` and is, or is
/// signed by, one in the PEM text `trusted`.
pub async fn connect(stream: Box<dyn Duplex>, name: &str, trusted: &str) -> io::Result<Box<dyn Duplex>> {
    side::tls::connect(stream, name, trusted, false).await
}
