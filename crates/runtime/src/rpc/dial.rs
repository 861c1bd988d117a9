//! Dials a peer: finds a secret that both ends accept.
//!
//! Invariant: a silent peer costs one timeout, however many secrets there are.

use protocol::NodeId;
use std::io::ErrorKind;
use std::time::Duration;

use super::Class;
use super::handshake::{self, Error, Session, Verdict};
use super::trust::{Identity, Trust};
use crate::io::Duplex;
use crate::net::TcpStream;
use crate::time::timeout;

/// The longest that each of connecting, TLS and the handshake may take.
const STEP_WAIT: Duration = Duration::from_secs(1);

/// Whom to dial, and as whom.
pub(crate) struct Dial<'a> {
    pub own: &'a Identity,
    pub to: NodeId,
    pub class: Class,
    pub address: &'a str,
}

impl Dial<'_> {
    /// Makes at most one attempt for each secret.
    pub(super) async fn connect(&self) -> Result<(Box<dyn Duplex>, Session), Error> {
        let trust = self.own.trust();
        let mut index = 0;
        loop {
            match self.attempt(&trust, index).await {
                Err(Error::Key(_) | Error::Refused(Verdict::Secret)) if index + 1 < trust.secrets.len() => index += 1,
                outcome => return outcome,
            }
        }
    }

    /// See [`Rpc::runs_first_release`](super::Rpc::runs_first_release).
    pub(super) async fn finds_first_release(&self) -> bool {
        if !matches!(self.connect().await, Err(Error::NoTls(_))) {
            return false;
        }
        let Ok(mut socket) = TcpStream::dial(self.address, STEP_WAIT).await else { return false };
        matches!(step("answer", handshake::answers_as_first_release(&mut socket)).await, Ok(Ok(true)))
    }

    async fn attempt(&self, trust: &Trust, index: usize) -> Result<(Box<dyn Duplex>, Session), Error> {
        let socket = TcpStream::dial(self.address, STEP_WAIT).await.map_err(|error| match error.kind() {
            ErrorKind::TimedOut => Error::Silent { awaited: "answer", wait: STEP_WAIT },
            _ => Error::Io(error),
        })?;
        socket.keep_queue_short();
        let (mut stream, binding) = step("handshake", trust.tls.connect(socket, index)).await?.map_err(Error::of_tls)?;
        let greeting = handshake::dial(&mut stream, binding, self.own, &trust.secrets[index], self.to, self.class);
        let session = step("handshake", greeting).await??;
        Ok((stream, session))
    }
}

async fn step<T>(awaited: &'static str, future: impl Future<Output = T>) -> Result<T, Error> {
    timeout(STEP_WAIT, future).await.map_err(|_| Error::Silent { awaited, wait: STEP_WAIT })
}
