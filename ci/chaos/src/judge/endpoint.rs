//! [`Endpoint`]: where the judged store listens, and the AWS environment variables that say how to sign for it.

use std::net::ToSocketAddrs;
use std::str::FromStr;

use jepsen_like::s3::{Client, Credentials};

/// The region that needs no location when a bucket is created.
pub const DEFAULT_REGION: &str = "us-east-1";

/// A URL of the form `http://HOST[:PORT]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Host and port as they were typed: the signature covers them.
    authority: String,
    host: String,
    port: u16,
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(url: &str) -> Result<Endpoint, String> {
        if url.starts_with("https://") {
            return Err("https is not supported: give the store's http:// address".to_owned());
        }
        let form = || "write it as http://HOST[:PORT], without user, bucket or path".to_owned();
        let authority = url.strip_prefix("http://").ok_or_else(form)?.trim_end_matches('/');
        let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((host, port)) => (host, port.parse().map_err(|_| form())?),
            None => (authority, 80),
        };
        if host.is_empty() || host.contains(['/', '@', '?', '#', ' ']) {
            return Err(form());
        }
        Ok(Endpoint { authority: authority.to_owned(), host: host.trim_matches(['[', ']']).to_owned(), port })
    }
}

impl Endpoint {
    /// A client with the keys that `variable` finds. Fails if a key is missing or the host has no address.
    ///
    /// The token travels unencrypted and may be meant for another store, so it is sent only with `session_token`.
    pub fn client(&self, variable: impl Fn(&str) -> Option<String>, session_token: bool) -> Result<Client, String> {
        let key = |name: &str| variable(name).ok_or_else(|| format!("set {name} to a key that may create buckets in this store"));
        let credentials = Credentials::new(key("AWS_ACCESS_KEY_ID")?, key("AWS_SECRET_ACCESS_KEY")?);
        let addresses = (self.host.as_str(), self.port).to_socket_addrs().map_err(|error| format!("{}: {error}", self.host))?;
        // `localhost` has both kinds of address, and most servers listen on IPv4 alone.
        let address = addresses.min_by_key(std::net::SocketAddr::is_ipv6).ok_or_else(|| format!("{} has no address", self.host))?;
        let client = Client::new(address, credentials, region(&variable)).with_host(&self.authority);
        if !session_token {
            return Ok(client);
        }
        let token = variable("AWS_SESSION_TOKEN").ok_or("set AWS_SESSION_TOKEN, or leave out --session-token")?;
        Ok(client.with_header("x-amz-security-token", token))
    }
}

/// The region to sign for, from the environment variables that `variable` finds.
pub fn region(variable: impl Fn(&str) -> Option<String>) -> String {
    variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")).unwrap_or_else(|| DEFAULT_REGION.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_http_url_is_an_endpoint() {
        for (url, host, port) in
            [("http://s:9000/", "s", 9000), ("http://s", "s", 80), ("http://[::1]:9", "::1", 9), ("http://[::1]", "::1", 80)]
        {
            let endpoint: Endpoint = url.parse().unwrap();
            assert_eq!((endpoint.host.as_str(), endpoint.port), (host, port));
        }
        for url in ["", "s:9000", "https://s", "http://", "http://s/bucket", "http://s:9/bucket", "http://u:p@s:9", "http://s:70000"] {
            assert!(url.parse::<Endpoint>().is_err(), "{url}");
        }
    }

    #[test]
    fn a_missing_key_is_named() {
        let endpoint: Endpoint = "http://127.0.0.1".parse().unwrap();
        let error = endpoint.client(|name| (name == "AWS_ACCESS_KEY_ID").then(|| "key".to_owned()), false).err().unwrap();
        assert!(error.contains("AWS_SECRET_ACCESS_KEY"), "{error}");
    }
}
