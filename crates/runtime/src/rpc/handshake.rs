//! The handshake: both ends prove that they know the cluster secret, and derive a key for each direction. The format is in
//! `docs/internals/formats/rpc.md`.
//!
//! Invariants:
//! - The listening end sends its proof only after it has verified that of the dialling end.
//! - No proof is sent or accepted outside of TLS.
//! - Every proof and key covers both nonces, both node ids, the cluster, the class and TLS's exporter value. So none can be reused or
//!   relayed.

use hmac::Mac;
use protocol::NodeId;
use std::io;
use std::time::Duration;

use super::frame::Seal;
use super::trust::{Admission, Identity, Trust, prove};
use super::{Class, OPERATOR_ID_MIN, Secret};
use crate::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, Duplex};
use crate::side::peer_tls::FIRST_BYTE;

/// The highest cluster level that this build knows. Both ends of a connection announce it; releases before level 3 announce 0.
pub const ANNOUNCED_LEVEL: u8 = 11;
/// Where a hello and an answer have it.
const LEVEL_AT: usize = 6;
/// Where they say that their nonce begins with the founding mark. Older releases send 0, and take the mark for random bytes.
const MARKED_AT: usize = 7;
const MARK_BYTES: usize = 16;
const MAGIC: [u8; 4] = *b"KSHK";
const VERSION: u8 = 2;
/// The version of the first release, which has no TLS. It is only recognised, so that an operator learns what to upgrade.
const PLAIN_VERSION: u8 = 1;
const HELLO_BYTES: usize = 72;
const ANSWER_BYTES: usize = 40;
const NONCE_BYTES: usize = 32;

/// TLS's exporter value.
type Binding = [u8; 32];

/// An authenticated connection.
pub(crate) struct Session {
    pub peer: NodeId,
    pub class: Class,
    pub admission: Admission,
    /// Key of what we send.
    pub send: Seal,
    /// Key of what we receive.
    pub receive: Seal,
}

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the peer does not speak this protocol")]
    Magic,
    #[error("handshake version {got} was not asked for")]
    Version { got: u8 },
    #[error("refused: {0}")]
    Refused(Verdict),
    #[error("the peer does not know the cluster secret")]
    Secret,
    #[error("refused: another cluster secret, or another cluster (TLS: {0})")]
    Key(io::Error),
    #[error("the peer hung up on TLS: it is stopping, or runs an older release ({0})")]
    NoTls(io::Error),
    #[error("{}, without TLS, which this cluster no longer accepts: upgrade it", OLDER_PEER)]
    Plain,
    #[error("{}, which does not know this cluster's level: upgrade it", OLDER_PEER)]
    Level,
    #[error("no {awaited} within {wait:?}")]
    Silent { awaited: &'static str, wait: Duration },
}

impl Error {
    /// What the failure of a TLS handshake means.
    pub(super) fn of_tls(error: io::Error) -> Error {
        if error.kind() == io::ErrorKind::InvalidData { Error::Key(error) } else { Error::NoTls(error) }
    }
}

/// The words with which a handshake refuses a peer whose release is too old for the cluster.
pub const OLDER_PEER: &str = "the peer runs an older release";

/// What the text of a failed handshake means, where a caller acts on it. Nodes pass such texts on, so their words stay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HandshakeReason {
    /// This end has refused the release of its peer.
    OlderPeer,
    /// The peer has refused the release of this end.
    VersionRefused,
}

impl HandshakeReason {
    /// That of a message which quotes the error of a call.
    pub fn decode(message: &str) -> Option<HandshakeReason> {
        if message.contains(OLDER_PEER) {
            return Some(HandshakeReason::OlderPeer);
        }
        message.contains(&Error::Refused(Verdict::Version).to_string()).then_some(HandshakeReason::VersionRefused)
    }
}

/// Whether the listening end accepts the dialling end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(crate) enum Verdict {
    Welcome = 0,
    Version = 1,
    Cluster = 2,
    Node = 3,
    Secret = 4,
    Twin = 5,
    Removed = 6,
    Mark = 7,
    Unclear = 255,
}

impl Verdict {
    fn from_byte(byte: u8) -> Verdict {
        [
            Verdict::Welcome,
            Verdict::Version,
            Verdict::Cluster,
            Verdict::Node,
            Verdict::Secret,
            Verdict::Twin,
            Verdict::Removed,
            Verdict::Mark,
        ]
        .into_iter()
        .find(|verdict| *verdict as u8 == byte)
        .unwrap_or(Verdict::Unclear)
    }
}

impl std::fmt::Display for Verdict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Verdict::Welcome => "welcome",
            Verdict::Version => "another version of the protocol",
            Verdict::Cluster => "another cluster",
            Verdict::Node => "another node listens at this address: check the configured addresses",
            Verdict::Secret => "another cluster secret",
            Verdict::Twin => "both ends claim the same node id",
            Verdict::Removed => "the node was removed from the cluster",
            Verdict::Mark => "another founding mark, or none yet: one end may have been founded again with this cluster's id",
            Verdict::Unclear => "for a reason that this build does not know",
        })
    }
}

/// The dialling side: send the hello and our proof, then verify the proof of `peer`.
pub(crate) async fn dial(
    stream: &mut impl Duplex,
    binding: Binding,
    own: &Identity,
    secret: &Secret,
    peer: NodeId,
    class: Class,
) -> Result<Session, Error> {
    let mut transcript = vec![0; HELLO_BYTES + ANSWER_BYTES];
    encode_hello(&mut transcript[..HELLO_BYTES], own, peer, class);
    send(stream, &transcript[..HELLO_BYTES]).await?;
    stream.read_exact(&mut transcript[HELLO_BYTES..]).await?;
    check_answer(&transcript[HELLO_BYTES..])?;
    let level = transcript[HELLO_BYTES + LEVEL_AT];
    if level < own.trust().level_min {
        return Err(Error::Level);
    }
    let mark = decode_mark(&transcript[HELLO_BYTES..]);
    check_member(&own.trust(), peer, mark).map_err(Error::Refused)?;
    transcript.extend(binding);

    send(stream, &prove(secret, b"keepstone rpc 1 dialling", &transcript).finalize().into_bytes()).await?;
    let mut answer = [0; ANSWER_BYTES];
    stream.read_exact(&mut answer).await?;
    check_answer(&answer)?;
    prove(secret, b"keepstone rpc 1 listening", &transcript).verify_slice(&answer[8..]).map_err(|_| Error::Secret)?;

    let (to_listener, to_dialler) = keys(secret, &transcript);
    let admission = Admission { secret: secret.clone(), level, peer, mark };
    Ok(Session { peer, class, admission, send: to_listener, receive: to_dialler })
}

/// Whether the listener answers a hello without TLS, and announces no level. The hello names no cluster and no node, and nothing follows it.
pub(super) async fn answers_as_first_release(socket: &mut impl Duplex) -> io::Result<bool> {
    let mut hello = [0; HELLO_BYTES];
    hello[0..4].copy_from_slice(&MAGIC);
    hello[4] = PLAIN_VERSION;
    send(socket, &hello).await?;
    let mut answer = [0; ANSWER_BYTES];
    socket.read_exact(&mut answer).await?;
    Ok(answer[0..4] == MAGIC && answer[LEVEL_AT] == 0)
}

/// The listening side: TLS, and then the handshake. The caller has read the `first` byte. Calls `greeted` after a valid hello.
pub(crate) async fn accept(
    mut socket: impl Duplex + 'static,
    first: u8,
    own: &Identity,
    greeted: impl FnOnce(),
) -> Result<(Box<dyn Duplex>, Session), Error> {
    let mut hello = [0; HELLO_BYTES];
    if first != FIRST_BYTE {
        hello[0] = first;
        socket.read_exact(&mut hello[1..]).await?;
        if hello[0..4] != MAGIC {
            return Err(Error::Magic);
        }
        send(&mut socket, &encode_answer(Verdict::Version, &[0; 32])).await?;
        return Err(Error::Plain);
    }
    let trust = own.trust();
    let (mut stream, binding) = trust.tls.accept(socket).await.map_err(Error::of_tls)?;
    stream.read_exact(&mut hello).await?;
    let session = answer_hello(&mut stream, binding, own, &trust, &hello, greeted).await?;
    Ok((stream, session))
}

/// Verify the peer's proof, then send ours.
async fn answer_hello(
    stream: &mut impl Duplex,
    binding: Binding,
    own: &Identity,
    trust: &Trust,
    hello: &[u8; HELLO_BYTES],
    greeted: impl FnOnce(),
) -> Result<Session, Error> {
    let mark = decode_mark(hello);
    let judged = decode_hello(hello, own)?.and_then(|(peer, class)| check_member(trust, peer, mark).map(|()| (peer, class)));
    let level = hello[LEVEL_AT];
    if level < trust.level_min {
        send(stream, &encode_answer(Verdict::Version, &[0; 32])).await?;
        return Err(Error::Level);
    }
    let mut nonce = [0; NONCE_BYTES];
    crate::entropy::fill(&mut nonce);
    let mut challenge = encode_answer(judged.err().unwrap_or(Verdict::Welcome), &nonce);
    encode_mark(&mut challenge, trust.mark);
    send(stream, &challenge).await?;
    let (peer, class) = judged.map_err(Error::Refused)?;
    greeted();
    let mut transcript = [&hello[..], &challenge].concat();
    transcript.extend(binding);

    let mut proof = [0; 32];
    stream.read_exact(&mut proof).await?;
    let proved = trust.secrets.iter().find(|secret| prove(secret, b"keepstone rpc 1 dialling", &transcript).verify_slice(&proof).is_ok());
    let Some(secret) = proved else {
        send(stream, &encode_answer(Verdict::Secret, &[0; 32])).await?;
        return Err(Error::Secret);
    };
    let own_proof = prove(secret, b"keepstone rpc 1 listening", &transcript).finalize().into_bytes();
    send(stream, &encode_answer(Verdict::Welcome, &own_proof)).await?;

    let (to_listener, to_dialler) = keys(secret, &transcript);
    let admission = Admission { secret: secret.clone(), level, peer, mark };
    Ok(Session { peer, class, admission, send: to_dialler, receive: to_listener })
}

async fn send<S: AsyncWrite + Unpin>(stream: &mut S, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

fn encode_hello(target: &mut [u8], own: &Identity, peer: NodeId, class: Class) {
    target[0..4].copy_from_slice(&MAGIC);
    target[4] = VERSION;
    target[5] = class as u8;
    target[LEVEL_AT] = ANNOUNCED_LEVEL;
    target[8..24].copy_from_slice(&own.cluster.0.to_le_bytes());
    target[24..32].copy_from_slice(&own.node.0.to_le_bytes());
    target[32..40].copy_from_slice(&peer.0.to_le_bytes());
    crate::entropy::fill(&mut target[40..HELLO_BYTES]);
    encode_mark(target, own.trust().mark);
}

/// `message` is a hello or a challenge. Both end with their nonce.
fn encode_mark(message: &mut [u8], mark: Option<u128>) {
    if let Some(mark) = mark {
        let nonce_at = message.len() - NONCE_BYTES;
        message[MARKED_AT] = 1;
        message[nonce_at..][..MARK_BYTES].copy_from_slice(&mark.to_le_bytes());
    }
}

fn decode_mark(message: &[u8]) -> Option<u128> {
    let bytes = message[message.len() - NONCE_BYTES..][..MARK_BYTES].try_into().expect("16 bytes");
    (message[MARKED_AT] == 1).then_some(u128::from_le_bytes(bytes))
}

fn check_member(trust: &Trust, peer: NodeId, mark: Option<u128>) -> Result<(), Verdict> {
    if trust.contradicts(mark) || (mark.is_none() && trust.mark_required && peer.0 < OPERATOR_ID_MIN) {
        Err(Verdict::Mark)
    } else if trust.expelled.contains(&peer) {
        Err(Verdict::Removed)
    } else {
        Ok(())
    }
}

/// The node and connection class in a hello, or the reason to refuse it.
fn decode_hello(hello: &[u8], own: &Identity) -> Result<Result<(NodeId, Class), Verdict>, Error> {
    if hello[0..4] != MAGIC {
        return Err(Error::Magic);
    }
    let class = match hello[5] {
        0 => Class::Control,
        1 => Class::Bulk,
        _ => return Ok(Err(Verdict::Version)),
    };
    let number = |at: usize| u64::from_le_bytes(hello[at..at + 8].try_into().expect("8 bytes"));
    let cluster = u128::from_le_bytes(hello[8..24].try_into().expect("16 bytes"));
    let peer = NodeId(number(24));
    Ok(if hello[4] != VERSION {
        Err(Verdict::Version)
    } else if cluster != own.cluster.0 {
        Err(Verdict::Cluster)
    } else if number(32) != own.node.0 {
        Err(Verdict::Node)
    } else if peer == own.node {
        Err(Verdict::Twin)
    } else {
        Ok((peer, class))
    })
}

fn encode_answer(verdict: Verdict, content: &[u8]) -> [u8; ANSWER_BYTES] {
    let mut target = [0; ANSWER_BYTES];
    target[0..4].copy_from_slice(&MAGIC);
    target[4] = VERSION;
    target[5] = verdict as u8;
    target[LEVEL_AT] = ANNOUNCED_LEVEL;
    target[8..].copy_from_slice(content);
    target
}

fn check_answer(answer: &[u8]) -> Result<(), Error> {
    if answer[0..4] != MAGIC {
        return Err(Error::Magic);
    }
    match Verdict::from_byte(answer[5]) {
        Verdict::Welcome if answer[4] == VERSION => Ok(()),
        Verdict::Welcome => Err(Error::Version { got: answer[4] }),
        verdict => Err(Error::Refused(verdict)),
    }
}

/// The keys of what the dialling end sends, and of what the listening end sends.
fn keys(secret: &Secret, transcript: &[u8]) -> (Seal, Seal) {
    let key = |label| Seal::new(&prove(secret, label, transcript).finalize().into_bytes().into());
    (key(b"keepstone rpc 1 frames to the listening end"), key(b"keepstone rpc 1 frames to the dialling end"))
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;
    use futures::FutureExt;
    use protocol::ClusterId;

    fn end(node: u64) -> Identity {
        Identity::new(NodeId(node), ClusterId(7), Secret(b"secret".as_slice().into()))
    }

    #[test]
    fn refusals_of_a_release_are_decoded_from_the_errors_and_from_the_released_texts() {
        let decode = |error: Error| HandshakeReason::decode(&error.to_string());
        assert_eq!(decode(Error::Plain), Some(HandshakeReason::OlderPeer));
        assert_eq!(decode(Error::Level), Some(HandshakeReason::OlderPeer));
        assert_eq!(decode(Error::Refused(Verdict::Version)), Some(HandshakeReason::VersionRefused));
        assert_eq!(decode(Error::Refused(Verdict::Secret)), None);
        assert_eq!(decode(Error::NoTls(io::ErrorKind::UnexpectedEof.into())), None, "the peer may only be stopping");
        for (released, reason) in [
            ("the peer runs an older release, without TLS, which this cluster no longer accepts: upgrade it", HandshakeReason::OlderPeer),
            ("the peer runs an older release, which does not know this cluster's level: upgrade it", HandshakeReason::OlderPeer),
            ("refused: another version of the protocol", HandshakeReason::VersionRefused),
        ] {
            assert_eq!(HandshakeReason::decode(released), Some(reason), "{released}");
        }
    }

    /// The listener's outcome, where each end sees the given binding.
    async fn meet(dialling: Binding, listening: Binding, listener: &Identity) -> Result<Session, Error> {
        let (mut near, mut far) = crate::io::duplex(1024);
        let (dialler, trust) = (end(1), listener.trust());
        let answering = async {
            let mut hello = [0; HELLO_BYTES];
            far.read_exact(&mut hello).await?;
            answer_hello(&mut far, listening, listener, &trust, &hello, || ()).await
        };
        let (near, far) = futures::join!(dial(&mut near, dialling, &dialler, &trust.secrets[0], listener.node, Class::Bulk), answering);
        assert_eq!(near.is_ok(), far.is_ok());
        far
    }

    #[tokio::test]
    async fn a_proof_holds_only_on_the_connection_that_it_was_made_for() {
        let (one, other) = ([1; 32], [2; 32]);
        assert!(meet(one, one, &end(2)).await.is_ok());
        assert!(matches!(meet(one, other, &end(2)).await, Err(Error::Secret)));
    }

    #[tokio::test]
    async fn a_peer_below_the_level_loses_its_connections_and_gets_no_new_one() {
        let (listener, binding) = (end(2), [1; 32]);
        let admission = meet(binding, binding, &listener).await.unwrap().admission;
        assert!(listener.revoked(admission.clone()).now_or_never().is_none());
        listener.refuse_below(ANNOUNCED_LEVEL + 1);
        assert!(listener.revoked(admission).now_or_never().is_some());
        assert!(matches!(meet(binding, binding, &listener).await, Err(Error::Level)));
    }

    #[tokio::test]
    async fn a_new_end_refuses_a_peer_of_level_9() {
        let (listener, (mut near, mut far)) = (end(2), crate::io::duplex(1024));
        let mut hello = [0; HELLO_BYTES];
        encode_hello(&mut hello, &end(1), listener.node, Class::Bulk);
        hello[LEVEL_AT] = 9;
        // Without a proof to read, a listener that has admitted the hello fails with another error.
        near.shutdown().await.unwrap();
        let outcome = answer_hello(&mut far, [1; 32], &listener, &listener.trust(), &hello, || ()).await;
        assert!(matches!(outcome, Err(Error::Level)));
    }

    #[tokio::test]
    async fn a_hello_without_tls_is_refused_and_not_as_the_first_release_would() {
        let (listener, (mut near, mut far)) = (end(2), crate::io::duplex(1024));
        let accepting = async {
            let first = far.read_u8().await?;
            accept(far, first, &listener, || ()).await
        };
        let (is_first_release, accepted) = futures::join!(answers_as_first_release(&mut near), accepting);
        assert!(!is_first_release.unwrap());
        assert!(matches!(accepted, Err(Error::Plain)));
    }
}
