//! Sockets: those of the system, or of the simulated network. TCP_NODELAY is set on every stream: without it a small reply
//! waits 40 ms for a delayed ACK.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::io::{AsyncRead, AsyncWrite, ReadBuf};
use crate::side;
use crate::time::timeout;

/// The longest wait for a name server.
const RESOLVE_WAIT: Duration = Duration::from_secs(6);
/// The most addresses of one name that are tried.
const ADDRESSES_MAX: usize = 4;

/// Checks that `address` is `HOST:PORT` or `IP:PORT`, and could be dialled. No name is resolved.
pub fn check_address(address: &str) -> Result<(), String> {
    let is_sound = match address.parse::<SocketAddr>() {
        Ok(literal) => literal.port() != 0 && !literal.ip().is_unspecified(),
        Err(_) => host_and_port(address).is_some(),
    };
    if is_sound {
        Ok(())
    } else {
        Err(format!("{address:?} cannot be dialled: write HOST:PORT, such as node1.example.com:7100 or 10.0.0.1:7100"))
    }
}

/// The parts of `HOST:PORT`. `None` for anything else, also for an IP address.
pub fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let is_label =
        |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    let name = host.trim_suffix('.');
    let is_name = name.len() <= 253 && name.split('.').all(is_label) && !name.split('.').all(is_number);
    port.parse().ok().filter(|number| is_name && is_number(port) && *number != 0).map(|port| (host, port))
}

async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(literal) = address.parse() {
        return Ok(vec![literal]);
    }
    let (host, port) = host_and_port(address).ok_or_else(|| io::Error::other("not HOST:PORT"))?;
    timeout(RESOLVE_WAIT, side::hosts::resolve(host, port)).await.map_err(|_| io::ErrorKind::TimedOut)?
}

/// The address at which one listener serves all interfaces: `::` where that covers IPv4 and IPv6, and else `0.0.0.0`.
pub fn all_interfaces() -> IpAddr {
    #[cfg(not(madsim))]
    if side::TcpListener::has_dual_stack() {
        return IpAddr::from([0_u8; 16]);
    }
    IpAddr::from([0_u8; 4])
}

/// Whether `message` quotes the error of [`TcpListener::bind`] for an address that this machine does not have. The error is known by its
/// number, because C libraries differ in their words.
pub fn is_foreign_address(message: &str) -> bool {
    let number = || message.rsplit_once("(os error ")?.1.split_once(')')?.0.parse::<i32>().ok();
    number().is_some_and(|number| io::Error::from_raw_os_error(number).kind() == io::ErrorKind::AddrNotAvailable)
}

/// A listening socket.
pub struct TcpListener(side::TcpListener);

/// A connection.
pub struct TcpStream(side::TcpStream);

impl TcpListener {
    /// Listen on `address`.
    pub async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
        Ok(TcpListener(side::TcpListener::bind(address).await?))
    }

    /// The next connection and its peer.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let (stream, peer) = self.0.accept().await?;
        Ok((TcpStream(stream), peer))
    }

    /// The address that was bound (the port, if 0 was asked for).
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

impl TcpStream {
    /// Connect to `address`. Bounded by the caller's timeout.
    pub async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
        Ok(TcpStream(side::TcpStream::connect(address).await?))
    }

    /// Lets the kernel hold few unsent bytes, so that what is written next does not wait behind megabytes. Bytes in flight are not limited.
    pub(crate) fn keep_queue_short(&self) {
        // A simulated socket holds no more than that anyway.
        #[cfg(not(madsim))]
        self.0.keep_queue_short();
    }

    /// The bytes that were written and that the peer has not acknowledged yet. They can be megabytes, and a full socket takes more only
    /// once a third of them is gone. So this number shows the progress of a slow peer long before a write does. 0 if it is not known.
    pub fn queued_bytes(&self) -> usize {
        self.0.queued_bytes()
    }

    /// Resolves `HOST:PORT` or `IP:PORT` now, and gives each of its first four addresses `wait` to answer. Silence is `TimedOut`.
    pub async fn dial(address: &str, wait: Duration) -> io::Result<TcpStream> {
        let mut failure = io::Error::other("the name has no address");
        for resolved in resolve(address).await?.into_iter().take(ADDRESSES_MAX) {
            match timeout(wait, TcpStream::connect(resolved)).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(_)) if failure.kind() == io::ErrorKind::TimedOut => {}
                Ok(Err(error)) => failure = error,
                Err(_) => failure = io::ErrorKind::TimedOut.into(),
            }
        }
        Err(failure)
    }

    /// The address of this end. For an accepted connection it is the one that the client dialled, even if the listener has all interfaces.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        let polled = Pin::new(&mut self.0).poll_read(cx, buffer);
        if let Poll::Ready(Ok(())) = polled {
            side::note("bytes read", &buffer.filled()[filled..]);
        }
        polled
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, parts: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_foreign_address_is_decoded_from_the_error_and_from_the_released_text() {
        let text = |number| format!("cannot listen: {}", io::Error::from_raw_os_error(number));
        assert!(is_foreign_address(&text(libc::EADDRNOTAVAIL)));
        assert!(!is_foreign_address(&text(libc::EADDRINUSE)));
        if cfg!(target_os = "linux") {
            assert!(is_foreign_address("Cannot assign requested address (os error 99)"));
        }
    }
}
