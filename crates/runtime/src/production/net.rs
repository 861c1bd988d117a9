//! Sockets of the system, with TCP_NODELAY.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::task::{Context, Poll};

use crate::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Unsent bytes in a short queue: 21 ms at 100 Mbit/s.
const UNSENT_BYTES_MAX: u32 = 256 << 10;
/// Connections that may wait to be accepted. One more would try again only after a second. `net.core.somaxconn` may allow fewer.
const BACKLOG: u32 = 4096;

pub(crate) struct TcpListener(tokio::net::TcpListener);

pub(crate) struct TcpStream(tokio::net::TcpStream);

impl TcpListener {
    pub(crate) async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
        let socket = if address.is_ipv4() { tokio::net::TcpSocket::new_v4() } else { tokio::net::TcpSocket::new_v6() }?;
        // A restart must not wait for the closed connections of the last process.
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        Ok(TcpListener(socket.listen(BACKLOG)?))
    }

    /// Whether a listener on `[::]` gets the connections of both IPv4 and IPv6.
    pub(crate) fn has_dual_stack() -> bool {
        let Ok(socket) = socket2::Socket::new(socket2::Domain::IPV6, socket2::Type::STREAM, None) else { return false };
        // Where IPv6 is switched off, as in most containers, the socket exists but the loopback address does not.
        matches!(socket.only_v6(), Ok(false)) && socket.bind(&SocketAddr::from((Ipv6Addr::LOCALHOST, 0)).into()).is_ok()
    }

    pub(crate) async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let (stream, mut peer) = self.0.accept().await?;
        // A listener on both families sees an IPv4 client as `::ffff:a.b.c.d`.
        peer.set_ip(peer.ip().to_canonical());
        stream.set_nodelay(true)?;
        Ok((TcpStream(stream), peer))
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

impl TcpStream {
    pub(crate) async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
        let stream = tokio::net::TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(TcpStream(stream))
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        let mut address = self.0.local_addr()?;
        // As for the peer in `accept`.
        address.set_ip(address.ip().to_canonical());
        Ok(address)
    }

    pub(crate) fn keep_queue_short(&self) {
        // Some sandboxes lack the option, which costs only latency.
        let _ = socket2::SockRef::from(&self.0).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        let mut bytes: libc::c_int = 0;
        // SAFETY: the descriptor is open while `self` lives. On a socket this request is `SIOCOUTQ` of tcp(7), which writes one `int`.
        let result = unsafe { libc::ioctl(self.0.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
        if result == 0 { usize::try_from(bytes).unwrap_or(0) } else { 0 }
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, context: &mut Context<'_>, parts: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
