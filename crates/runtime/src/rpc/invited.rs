//! Connections of machines that have an invitation, but not the cluster secret. Each carries one request and its reply.
//!
//! Invariants:
//! - The request is sent only inside TLS, to an end that has proved the cluster's key.
//! - It reaches [`JOIN`] and no other method. That service authenticates the caller.

use bytes::Bytes;
use protocol::NodeId;
use std::io;
use std::time::Duration;

use super::services::Services;
use super::trust::Identity;
use super::{Method, Request};
use crate::io::{AsyncReadExt, AsyncWriteExt, Duplex};
use crate::net::TcpStream;
use crate::side::peer_tls::connect_pinned;
use crate::time::{now, timeout};

/// The only method that an invited machine can call. Its requests come from node 0, and only the meta of its replies is sent.
pub const JOIN: Method = Method(0x0601);
pub(super) const FIRST_BYTE: u8 = b'J';
/// Requests that a node works on at once. Further connections are closed.
pub(super) const CALLS_MAX: usize = 16;
const REQUEST_BYTES_MAX: u32 = 4 << 10;
/// A reply holds the cluster's map.
const REPLY_BYTES_MAX: u32 = protocol::limits::FRAME_BODY_BYTES_MAX as u32;
/// The longest that each of connecting and TLS may take.
const STEP_WAIT: Duration = Duration::from_secs(3);
const SERVICE_WAIT: Duration = Duration::from_secs(15);
const REPLY_WAIT: Duration = Duration::from_secs(20);

/// Calls [`JOIN`] with at most 4 KiB at `address`, if the node there has this [public key](super::Rpc::public_key). After an error the
/// request may have been carried out.
pub async fn call_invited(address: &str, public_key: &[u8], request: &[u8]) -> io::Result<Bytes> {
    let mut socket = TcpStream::dial(address, STEP_WAIT).await?;
    socket.write_all(&[FIRST_BYTE]).await?;
    let foreign = |error: io::Error| io::Error::new(error.kind(), format!("it did not show the key of the inviting cluster ({error})"));
    let mut stream = within(STEP_WAIT, connect_pinned(socket, public_key)).await.map_err(foreign)?;
    within(STEP_WAIT, write(&mut stream, request)).await?;
    within(REPLY_WAIT, read(&mut stream, REPLY_BYTES_MAX)).await
}

/// Reads the request, after the caller has read [`FIRST_BYTE`].
pub(super) async fn accept(socket: TcpStream, own: &Identity) -> io::Result<(Box<dyn Duplex>, Bytes)> {
    let mut stream = own.trust().tls.accept_anonymous(socket).await?;
    let request = read(&mut stream, REQUEST_BYTES_MAX).await?;
    Ok((stream, request))
}

pub(super) async fn answer(mut stream: Box<dyn Duplex>, meta: Bytes, services: &Services) -> io::Result<()> {
    let serve = services.find(JOIN).map_err(io::Error::other)?;
    let request = Request { from: NodeId(0), method: JOIN, epoch: 0, deadline: now() + SERVICE_WAIT, meta, body: Bytes::new() };
    let answering = async {
        let reply = serve(request).await;
        write(&mut stream, &reply.meta).await?;
        // The caller closes first, so that no reset can overtake the reply.
        let _ = stream.read_u8().await;
        Ok(())
    };
    within(REPLY_WAIT, answering).await
}

async fn write(stream: &mut Box<dyn Duplex>, message: &[u8]) -> io::Result<()> {
    stream.write_u32_le(u32::try_from(message.len()).map_err(io::Error::other)?).await?;
    stream.write_all(message).await?;
    stream.flush().await
}

async fn read(stream: &mut Box<dyn Duplex>, bytes_max: u32) -> io::Result<Bytes> {
    let bytes = stream.read_u32_le().await?;
    if bytes > bytes_max {
        return Err(io::Error::other(format!("a message of {bytes} bytes; at most {bytes_max} are read")));
    }
    let mut message = vec![0; bytes as usize];
    stream.read_exact(&mut message).await?;
    Ok(message.into())
}

async fn within<T>(wait: Duration, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(wait, step).await.map_err(|_| io::ErrorKind::TimedOut)?
}
