//! The port of the websites, and which bucket a host name means there. There is no path style: all sites would share one origin.

use std::io;
use std::net::SocketAddr;
use std::sync::OnceLock;

use runtime::net::{TcpListener, TcpStream};
use runtime::sync::Notify;

use super::page::host_name;

/// A gateway's second port, closed until [`open`](Self::open). It shares certificate, trusted proxies and limits with the S3 port.
#[derive(Default)]
pub struct WebsitePort {
    listener: OnceLock<TcpListener>,
    opened: Notify,
}

/// The domains under which `BUCKET.DOMAIN` is a site. Longest first.
pub(crate) struct SiteDomains(Vec<String>);

impl WebsitePort {
    /// Serve websites at `listen`, as `BUCKET.DOMAIN` for the cluster's website domains and `localhost`, and under the bucket's own name.
    /// Returns the bound address. Fails if it cannot be bound, or if the port is open already.
    pub async fn open(&self, listen: SocketAddr) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind(listen).await?;
        let address = listener.local_addr()?;
        self.listener.set(listener).map_err(|_| io::Error::other("websites are served already"))?;
        self.opened.notify_one();
        Ok(address)
    }

    /// The next visitor. For one caller at a time; cancelling it loses none.
    pub(crate) async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        loop {
            match self.listener.get() {
                Some(listener) => return listener.accept().await,
                None => self.opened.notified().await,
            }
        }
    }
}

impl SiteDomains {
    pub(crate) fn new(domains: &[String]) -> SiteDomains {
        let mut domains: Vec<String> = domains.iter().filter_map(|domain| host_name(domain)).chain(["localhost".to_owned()]).collect();
        domains.sort_by_key(|domain| std::cmp::Reverse(domain.len()));
        SiteDomains(domains)
    }

    /// The bucket of a [`host_name`]. A domain itself is no site: the owner of that bucket would stand above all other sites.
    pub(crate) fn bucket<'a>(&self, host: &'a str) -> Option<&'a str> {
        let below = self.0.iter().find_map(|domain| host.strip_suffix(domain.as_str())?.strip_suffix('.'));
        let is_domain = self.0.iter().any(|domain| domain == host);
        Some(below.unwrap_or(host)).filter(|bucket| !is_domain && s3s::path::check_bucket_name(bucket))
    }
}
