//! TLS 1.3 between nodes. Both ends show the same Ed25519 key as a raw public key (RFC 7250), so there is no certificate and no clock.
//!
//! Always holds: the listening end shows a key only to a peer that names it, and no session is resumed.

use sha2::{Digest, Sha256};
use std::io;
use std::sync::Arc;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use tokio_rustls::rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, NamedGroup, ServerConfig, SignatureScheme,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::burst_reads::BurstReads;
use crate::io::Duplex;

/// The first byte that a dialling end sends: the type of a handshake record.
pub(crate) const FIRST_BYTE: u8 = 0x16;
/// What stands before the 32 bytes of an Ed25519 key in PKCS #8 (RFC 8410).
const PKCS8_PREFIX: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
/// The label of the value that identifies one connection (RFC 9266).
const EXPORTER_LABEL: &[u8] = b"EXPORTER-Channel-Binding";
/// How far rustls encrypts ahead of the socket, and so the size of a write. With its default of 64 KiB, each write would exceed the
/// kernel's largest packet by a few bytes. A writer holds its frames until they are flushed, so what bounds those bounds this memory too.
const WRITE_BYTES_MAX: usize = 320 << 10;

/// The keys of one end, one for each cluster secret.
pub(crate) struct PeerTls {
    keys: Arc<Keys>,
    acceptor: TlsAcceptor,
    connectors: Vec<(ServerName<'static>, TlsConnector)>,
}

impl PeerTls {
    pub(crate) fn new(seeds: &[[u8; 32]]) -> PeerTls {
        let keys = Arc::new(Keys::new(seeds));
        let builder = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]).expect("ring has TLS 1.3");
        let mut config = builder.with_client_cert_verifier(keys.clone()).with_cert_resolver(keys.clone());
        config.send_tls13_tickets = 0;
        let connector = |(name, key): &(String, Arc<CertifiedKey>)| {
            let builder = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]).expect("ring has TLS 1.3");
            let builder = builder.dangerous().with_custom_certificate_verifier(keys.clone());
            let mut config = builder.with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(key.clone())));
            config.resumption = Resumption::disabled();
            (ServerName::try_from(name.clone()).expect("letters and digits"), TlsConnector::from(Arc::new(config)))
        };
        PeerTls {
            keys: keys.clone(),
            acceptor: TlsAcceptor::from(Arc::new(config)),
            connectors: keys.named.iter().map(connector).collect(),
        }
    }

    /// The dialling side, with the key at `index`. Returns the stream and its exporter value. `InvalidData`: the peer refused that key, or
    /// does not have it.
    pub(crate) async fn connect(&self, stream: impl Duplex + 'static, index: usize) -> io::Result<(Box<dyn Duplex>, [u8; 32])> {
        let (name, connector) = &self.connectors[index];
        let mut stream = connector.connect(name.clone(), BurstReads::new(stream)).await?;
        stream.get_mut().1.set_buffer_limit(Some(WRITE_BYTES_MAX));
        let binding = stream.get_ref().1.export_keying_material([0; 32], EXPORTER_LABEL, None).map_err(io::Error::other)?;
        Ok((Box::new(stream), binding))
    }

    /// The listening side, after the caller has read [`FIRST_BYTE`]. Results as for [`PeerTls::connect`].
    pub(crate) async fn accept(&self, stream: impl Duplex + 'static) -> io::Result<(Box<dyn Duplex>, [u8; 32])> {
        let accepting = self.acceptor.accept_with(BurstReads::new(stream), |connection| {
            connection.read_tls(&mut [FIRST_BYTE].as_slice()).expect("an empty buffer takes a byte");
        });
        let mut stream = accepting.await?;
        stream.get_mut().1.set_buffer_limit(Some(WRITE_BYTES_MAX));
        let binding = stream.get_ref().1.export_keying_material([0; 32], EXPORTER_LABEL, None).map_err(io::Error::other)?;
        Ok((Box::new(stream), binding))
    }

    /// The first key, as a SubjectPublicKeyInfo.
    pub(crate) fn public_key(&self) -> Vec<u8> {
        self.keys.accepted[0].clone()
    }

    /// The listening side of [`connect_pinned`]. The peer proves nothing.
    pub(crate) async fn accept_anonymous(&self, stream: impl Duplex + 'static) -> io::Result<Box<dyn Duplex>> {
        let builder = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]).expect("ring has TLS 1.3");
        let mut config = builder.with_no_client_auth().with_cert_resolver(self.keys.clone());
        config.send_tls13_tickets = 0;
        Ok(Box::new(TlsAcceptor::from(Arc::new(config)).accept(stream).await?))
    }
}

/// Dials without a key of its own, and accepts only a peer that has `public_key`.
pub(crate) async fn connect_pinned(stream: impl Duplex + 'static, public_key: &[u8]) -> io::Result<Box<dyn Duplex>> {
    let pinned = Arc::new(Keys { accepted: vec![public_key.to_vec()], ..Keys::new(&[]) });
    let builder = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]).expect("ring has TLS 1.3");
    let config = builder.dangerous().with_custom_certificate_verifier(pinned).with_no_client_auth();
    let name = ServerName::try_from(server_name(public_key)).expect("letters and digits");
    Ok(Box::new(TlsConnector::from(Arc::new(config)).connect(name, stream).await?))
}

/// Has only X25519, which is as strong as the keys. In whatever order the groups are offered, a rustls server picks P-384. That takes most
/// of a handshake's time, and `status` dials every node.
fn provider() -> Arc<CryptoProvider> {
    let mut provider = super::tls::provider();
    Arc::make_mut(&mut provider).kx_groups.retain(|group| group.name() == NamedGroup::X25519);
    provider
}

fn server_name(public_key: &[u8]) -> String {
    format!("{:032x}.keepstone", u128::from_be_bytes(Sha256::digest(public_key)[..16].try_into().expect("16 bytes")))
}

/// The keys that this end shows and accepts, each under the server name by which a dialling end asks for it.
struct Keys {
    named: Vec<(String, Arc<CertifiedKey>)>,
    accepted: Vec<Vec<u8>>,
    algorithms: WebPkiSupportedAlgorithms,
}

type Verified = Result<HandshakeSignatureValid, Error>;

impl Keys {
    fn new(seeds: &[[u8; 32]]) -> Keys {
        let provider = provider();
        let named = seeds.iter().map(|seed| {
            let encoded = PrivateKeyDer::Pkcs8([&PKCS8_PREFIX[..], seed].concat().into());
            let key = provider.key_provider.load_private_key(encoded).expect("any 32 bytes are an Ed25519 key");
            let public = key.public_key().expect("ring knows the public key").to_vec();
            (server_name(&public), Arc::new(CertifiedKey::new(vec![public.into()], key)))
        });
        let named: Vec<_> = named.collect();
        let accepted = named.iter().map(|(_, key)| key.cert[0].to_vec()).collect();
        Keys { named, accepted, algorithms: provider.signature_verification_algorithms }
    }

    fn check(&self, shown: &CertificateDer<'_>) -> Result<(), Error> {
        self.accepted.iter().any(|key| key[..] == shown[..]).ok_or_else(|| CertificateError::UnknownIssuer.into())
    }

    fn verify(&self, message: &[u8], shown: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Verified {
        verify_tls13_signature_with_raw_key(message, &shown.as_ref().into(), signed, &self.algorithms)
    }
}

impl std::fmt::Debug for Keys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Keys(..)")
    }
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let wanted = hello.server_name()?;
        self.named.iter().find(|(name, _)| name == wanted).map(|(_, key)| key.clone())
    }

    fn only_raw_public_keys(&self) -> bool {
        true
    }
}

impl ServerCertVerifier for Keys {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(shown).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Verified {
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(&self, message: &[u8], shown: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Verified {
        self.verify(message, shown, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for Keys {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(&self, shown: &CertificateDer<'_>, _: &[CertificateDer<'_>], _: UnixTime) -> Result<ClientCertVerified, Error> {
        self.check(shown).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Verified {
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(&self, message: &[u8], shown: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Verified {
        self.verify(message, shown, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{AsyncReadExt, duplex};
    use tokio_rustls::rustls::HandshakeKind;

    /// The exporter value at the dialling and the listening end, where the handshake succeeds.
    async fn meet(dialling: &PeerTls, listening: &PeerTls) -> (Option<[u8; 32]>, Option<[u8; 32]>) {
        let (near, mut far) = duplex(1 << 16);
        let accepting = async {
            assert_eq!(far.read_u8().await.unwrap(), FIRST_BYTE);
            listening.accept(far).await
        };
        let (near, far) = futures::join!(dialling.connect(near, 0), accepting);
        (near.ok().map(|end| end.1), far.ok().map(|end| end.1))
    }

    #[tokio::test]
    async fn both_ends_of_a_connection_and_no_other_share_an_exporter_value() {
        let tls = PeerTls::new(&[[1; 32]]);
        let (near, far) = meet(&tls, &tls).await;
        assert!(near.is_some() && near == far);
        assert_ne!(meet(&tls, &tls).await.0, near);
    }

    #[tokio::test]
    async fn a_handshake_uses_x25519_without_a_second_round_trip() {
        let (tls, (near, far)) = (PeerTls::new(&[[1; 32]]), duplex(1 << 16));
        let (name, connector) = &tls.connectors[0];
        let (near, _far) = futures::try_join!(connector.connect(name.clone(), near), tls.acceptor.accept(far)).unwrap();
        let connection = near.get_ref().1;
        let group = connection.negotiated_key_exchange_group().map(|group| group.name());
        assert_eq!((group, connection.handshake_kind()), (Some(NamedGroup::X25519), Some(HandshakeKind::Full)));
    }

    #[tokio::test]
    async fn naming_a_key_does_not_replace_having_it() {
        let listening = PeerTls::new(&[[1; 32]]);
        // The first refuses the listener's key. The second accepts it, and shows one that the listener refuses.
        for (seeds, dialler_accepts) in [(&[[2; 32]][..], false), (&[[2; 32], [1; 32]], true)] {
            let mut dialling = PeerTls::new(seeds);
            dialling.connectors[0].0 = listening.connectors[0].0.clone();
            let (near, far) = meet(&dialling, &listening).await;
            assert_eq!((near.is_some(), far), (dialler_accepts, None));
        }
    }
}
