//! What the system knows of other hosts: their addresses, and the certificates to trust.

use std::io;
use std::net::SocketAddr;

/// Where Debian, Red Hat, SUSE and Alpine keep their certificates.
const BUNDLES: [&str; 4] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"];

pub(crate) async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    Ok(tokio::net::lookup_host((host, port)).await?.collect())
}

/// PEM text. It is read for each connection, so a changed bundle needs no restart.
pub(crate) async fn trusted() -> io::Result<String> {
    if let Some(path) = std::env::var_os("SSL_CERT_FILE") {
        return read(path).await.map_err(|error| io::Error::other(format!("SSL_CERT_FILE: {error}")));
    }
    for path in BUNDLES {
        if let Ok(pem) = read(path).await {
            return Ok(pem);
        }
    }
    Err(io::Error::other("the system has no trusted certificates: install them, or set SSL_CERT_FILE"))
}

async fn read(path: impl AsRef<std::path::Path>) -> io::Result<String> {
    Ok(crate::text::trim_lines(&crate::text::decode(&tokio::fs::read(path).await?).text))
}

/// Opening a pipe or reading a device might never end.
pub(crate) async fn read_short(path: &str, bytes_max: u64) -> io::Result<String> {
    let file = tokio::fs::metadata(path).await?;
    if !file.is_file() || file.len() > bytes_max {
        return Err(io::Error::other(format!("it must be a regular file of at most {bytes_max} bytes")));
    }
    read(path).await
}
