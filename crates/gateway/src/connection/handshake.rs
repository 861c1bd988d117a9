//! The first bytes on a port that serves TLS: a handshake, or plain HTTP from a client with the wrong URL.

use std::io;

use runtime::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Duplex};
use runtime::tls::Acceptor;

use super::socket::Socket;

/// SDKs show this message and do not retry. A TLS alert would look like a broken network to them.
const USE_HTTPS: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?><Error><Code>InvalidRequest</Code>\
    <Message>This port serves TLS. Use https:// in the endpoint's URL.</Message></Error>";

/// The decrypted stream and its version of TLS, bounded by the caller's timeout.
/// `None`: the client left without a byte, as checks of a port do.
pub(crate) async fn accept(acceptor: &Acceptor, socket: Socket) -> io::Result<Option<(Box<dyn Duplex>, &'static str)>> {
    // Holds only the byte that is looked at. Later reads pass it by.
    let mut socket = BufReader::with_capacity(1, socket);
    let Ok(&[first]) = socket.fill_buf().await else { return Ok(None) };
    // An HTTP method begins with a letter, and no TLS record does.
    if !first.is_ascii_uppercase() {
        return acceptor.accept(Box::new(socket)).await.map(Some);
    }
    let head = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: application/xml";
    socket.write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{USE_HTTPS}", USE_HTTPS.len()).as_bytes()).await?;
    socket.shutdown().await?;
    Err(io::Error::new(io::ErrorKind::InvalidData, "the client sent plain HTTP; its URL must begin with https://"))
}
