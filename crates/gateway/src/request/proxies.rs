//! Where a request comes from. Anybody can send `X-Forwarded-For` and `X-Forwarded-Proto`, so they count only from a trusted proxy.

use std::net::IpAddr;

use access::Network;
use http::HeaderMap;

/// The client, as policies see it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Source {
    pub address: IpAddr,
    /// Whether the client's own connection has TLS.
    pub is_secure: bool,
}

/// The source of a request that came over a connection from `peer`.
pub(crate) fn source(trusted: &[Network], peer: IpAddr, is_tls: bool, headers: &HeaderMap) -> Source {
    let is_trusted = |address: IpAddr| trusted.iter().any(|network| network.contains(address));
    let mut address = peer.to_canonical();
    if !is_trusted(address) {
        return Source { address, is_secure: is_tls };
    }
    // Each proxy appends its own peer. What stands before the first untrusted one was written by the client.
    for entry in last_first(headers, "x-forwarded-for") {
        let bare = entry.strip_circumfix('[', ']').unwrap_or(entry);
        let parsed = bare.parse().or_else(|_| entry.parse().map(|with_port: std::net::SocketAddr| with_port.ip()));
        // An unknown client must not get the rights of the proxy's address. Policies take this one to be in any network that they deny.
        address = parsed.unwrap_or(IpAddr::from([0; 4])).to_canonical();
        if !is_trusted(address) {
            break;
        }
    }
    let scheme = last_first(headers, "x-forwarded-proto").next();
    let is_secure = scheme.map_or(is_tls, |scheme| scheme.eq_ignore_ascii_case("https"));
    Source { address, is_secure }
}

fn last_first<'a>(headers: &'a HeaderMap, name: &'static str) -> impl Iterator<Item = &'a str> {
    let entries = headers.get_all(name).into_iter().rev().flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
    entries.map(|entry| std::str::from_utf8(entry).unwrap_or_default().trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_trusted_proxies_wrote_counts() {
        let trusted = [Network::parse("10.0.0.0/8").unwrap()];
        for (peer, lines, address, is_secure) in [
            ("192.0.2.1", &["198.51.100.1"][..], "192.0.2.1", false),
            ("10.0.0.1", &[], "10.0.0.1", true),
            ("::ffff:10.0.0.1", &["198.51.100.1, 192.0.2.1, 10.0.0.2"], "192.0.2.1", true),
            ("10.0.0.1", &["198.51.100.1", "[2001:db8::1]:80"], "2001:db8::1", true),
            ("10.0.0.1", &["[2001:db8::1], [::ffff:10.0.0.2]"], "2001:db8::1", true),
            ("10.0.0.1", &["198.51.100.1, unknown"], "0.0.0.0", true),
        ] {
            let mut headers = HeaderMap::new();
            headers.append("x-forwarded-proto", "https".parse().unwrap());
            for line in lines {
                headers.append("x-forwarded-for", line.parse().unwrap());
            }
            assert_eq!(source(&trusted, peer.parse().unwrap(), false, &headers), Source { address: address.parse().unwrap(), is_secure });
        }
    }
}
