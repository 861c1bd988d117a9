//! TLS by rustls, with the ciphers of ring.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use ::time::OffsetDateTime;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair};
use tokio_rustls::rustls::crypto::{CryptoProvider, SupportedKxGroup};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{self, ClientConfig, NamedGroup, ServerConfig};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use super::burst_reads::READ_BUFFER_BYTES;
use super::large_writes::LargeWrites;
use super::trusted::TrustedCertificates;
use super::x509;
use crate::io::{BufReader, Duplex};

pub(crate) struct Certificate {
    /// One for each group of key exchange. Given several, rustls picks P-384 whichever key the client has sent, and asks for another.
    configs: Vec<(NamedGroup, Arc<ServerConfig>)>,
    leaf: CertificateDer<'static>,
    valid_ms: Range<u64>,
}

impl Certificate {
    pub(crate) fn parse(chain: &str, key: &str) -> io::Result<Certificate> {
        let chain = certificates(chain)?;
        let leaf = chain[0].clone();
        let not_x509 = || invalid("the first certificate is not valid X.509 of version 3");
        let valid_ms = x509::validity(&leaf).ok_or_else(not_x509)?;
        // The parser's own errors may quote a line.
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| invalid("the key must be PEM, without a passphrase"))?;
        let with_group = |group: &&'static dyn SupportedKxGroup| {
            let mut provider = provider();
            Arc::make_mut(&mut provider).kx_groups = vec![*group];
            let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
            let config = builder.map_err(io::Error::other)?.with_no_client_auth().with_single_cert(chain.clone(), key.clone_key());
            let mut config = config.map_err(|error| match error {
                rustls::Error::InconsistentKeys(_) => invalid("the key does not belong to the first certificate"),
                rustls::Error::InvalidCertificate(_) => not_x509(),
                _ => invalid("the key must be RSA of 2048 to 4096 bits, ECDSA on P-256 or P-384, or Ed25519"),
            })?;
            // A client that offers only other protocols is refused, and some health checks speak HTTP/1.0.
            config.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
            Ok((group.name(), Arc::new(config)))
        };
        let configs = provider().kx_groups.iter().map(with_group).collect::<io::Result<_>>()?;
        Ok(Certificate { configs, leaf, valid_ms })
    }

    pub(crate) fn valid_ms(&self) -> Range<u64> {
        self.valid_ms.clone()
    }

    pub(crate) fn covers(&self, name: &str) -> bool {
        let (Ok(leaf), Ok(name)) = (ParsedCertificate::try_from(&self.leaf), server_name(name)) else { return false };
        rustls::client::verify_server_name(&leaf, &name).is_ok()
    }

    pub(crate) async fn accept(&self, stream: Box<dyn Duplex>) -> io::Result<(Box<dyn Duplex>, &'static str)> {
        let stream = BufReader::with_capacity(READ_BUFFER_BYTES, stream);
        let begun = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await?;
        // A client sends a key of the group that it prefers.
        let with_group = |group: &NamedGroup| self.configs.iter().find(|(own, _)| own == group);
        let preferred = begun.client_hello().named_groups().unwrap_or_default().iter().find_map(with_group);
        let stream = begun.into_stream(preferred.unwrap_or(&self.configs[0]).1.clone()).await?;
        let version = if stream.get_ref().1.protocol_version() == Some(rustls::ProtocolVersion::TLSv1_3) { "1.3" } else { "1.2" };
        Ok((Box::new(LargeWrites::new(stream)), version))
    }
}

/// Certificate and key. `number` makes the subject unique: clients look trusted certificates up by it.
pub(crate) fn self_signed(names: &[String], valid_ms: Range<u64>, number: u64) -> io::Result<(String, String)> {
    for name in names {
        server_name(name.trim_prefix("*."))?;
    }
    let at = |ms: u64| OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000).map_err(io::Error::other);
    let mut params = CertificateParams::new(names).map_err(io::Error::other)?;
    (params.not_before, params.not_after) = (at(valid_ms.start)?, at(valid_ms.end)?);
    params.distinguished_name.push(DnType::CommonName, format!("Keepstone {number:016x}"));
    params.is_ca = IsCa::ExplicitNoCa;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate().map_err(io::Error::other)?;
    Ok((params.self_signed(&key).map_err(io::Error::other)?.pem(), key.serialize_pem()))
}

pub(crate) async fn connect(stream: Box<dyn Duplex>, name: &str, trusted: &str, is_pinned: bool) -> io::Result<Box<dyn Duplex>> {
    let trusted = Arc::new(TrustedCertificates::new(certificates(trusted)?, is_pinned, provider())?);
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let config = builder.map_err(io::Error::other)?.dangerous().with_custom_certificate_verifier(trusted).with_no_client_auth();
    Ok(Box::new(TlsConnector::from(Arc::new(config)).connect(server_name(name)?, stream).await?))
}

#[allow(deprecated, reason = "rustls deprecates ring because it has no post-quantum key exchange; docs/operating/tls.md names that limit")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// At least one.
fn certificates(pem: &str) -> io::Result<Vec<CertificateDer<'static>>> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    all.ok().filter(|all| !all.is_empty()).ok_or_else(|| invalid("the certificate must be PEM, from BEGIN CERTIFICATE to END CERTIFICATE"))
}

fn server_name(name: &str) -> io::Result<ServerName<'static>> {
    ServerName::try_from(name.to_owned()).map_err(|_| invalid(&format!("`{name}` is neither a host name nor an IP address")))
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::HandshakeKind;

    #[test]
    fn a_large_write_is_taken_whole_and_reported_only_once_the_socket_has_it() {
        use crate::io::{AsyncReadExt, AsyncWriteExt};
        let (chain, key) = self_signed(&["s3.test".to_owned()], 0..2 * crate::time::wall_ms(), 1).unwrap();
        let certificate = Certificate::parse(&chain, &key).unwrap();
        let sent: Vec<u8> = (0..=250).cycle().take(512 << 10).collect();
        crate::process::block_on(async {
            let (near, far) = crate::io::duplex(32 << 10);
            let connecting = connect(Box::new(near), "s3.test", &chain, false);
            let (mut client, (mut server, _)) = futures::future::try_join(connecting, certificate.accept(Box::new(far))).await.unwrap();
            let mut writing = std::pin::pin!(server.write(&sent));
            assert!(futures::poll!(&mut writing).is_pending());
            let mut received = vec![0; sent.len()];
            let counts = futures::future::try_join(writing, client.read_exact(&mut received)).await.unwrap();
            assert!(counts == (sent.len(), sent.len()) && received == sent);
        });
    }

    #[test]
    fn bytes_that_join_a_pending_large_write_arrive_once_and_so_does_the_tail() {
        use crate::io::{AsyncReadExt, AsyncWriteExt};
        let (chain, key) = self_signed(&["s3.test".to_owned()], 0..2 * crate::time::wall_ms(), 1).unwrap();
        let certificate = Certificate::parse(&chain, &key).unwrap();
        let sent: Vec<u8> = (0..=250).cycle().take(1_500_000).collect();
        crate::process::block_on(async {
            let (near, far) = crate::io::duplex(32 << 10);
            let connecting = connect(Box::new(near), "s3.test", &chain, false);
            let (mut client, (mut server, _)) = futures::future::try_join(connecting, certificate.accept(Box::new(far))).await.unwrap();
            // More than the socket takes, so the large write finds bytes in the buffer.
            let head = server.write(&sent[..60_000]).await.unwrap();
            assert!(futures::poll!(std::pin::pin!(server.write(&sent[head..400_000]))).is_pending());
            let writing = async {
                server.write_all(&sent[head..]).await?;
                server.shutdown().await
            };
            let mut received = Vec::new();
            futures::future::try_join(writing, client.read_to_end(&mut received)).await.unwrap();
            assert!(received == sent);
        });
    }

    #[test]
    fn a_client_needs_no_second_round_trip_whichever_group_it_prefers() {
        use NamedGroup::{X25519, secp256r1, secp384r1};
        let (chain, key) = self_signed(&["s3.test".to_owned()], 0..2 * crate::time::wall_ms(), 1).unwrap();
        let certificate = Certificate::parse(&chain, &key).unwrap();
        for first in [X25519, secp256r1, secp384r1] {
            let mut preferring = provider();
            Arc::make_mut(&mut preferring).kx_groups.sort_by_key(|group| group.name() != first);
            let trusted = Arc::new(TrustedCertificates::new(certificates(&chain).unwrap(), false, provider()).unwrap());
            let builder = ClientConfig::builder_with_provider(preferring).with_safe_default_protocol_versions().unwrap();
            let client = TlsConnector::from(Arc::new(builder.dangerous().with_custom_certificate_verifier(trusted).with_no_client_auth()));
            crate::process::block_on(async {
                let listener = crate::net::TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
                let near = crate::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
                let (far, _) = listener.accept().await.unwrap();
                let connecting = client.connect(server_name("s3.test").unwrap(), near);
                let (connected, _accepted) = futures::future::try_join(connecting, certificate.accept(Box::new(far))).await.unwrap();
                assert_eq!(connected.get_ref().1.handshake_kind(), Some(HandshakeKind::Full), "{first:?}");
            });
        }
    }
}
