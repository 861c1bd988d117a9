//! [`Endpoint`]: where the judged store listens, and the environment variables that say how to sign for it and what to trust.

use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use jepsen_like::s3::{Client, Credentials};

/// The region that needs no location when a bucket is created.
pub(super) const DEFAULT_REGION: &str = "us-east-1";
/// Where Debian, Red Hat, SUSE and Alpine keep their certificates.
const BUNDLES: [&str; 4] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"];

/// A URL of the form `http://HOST[:PORT]` or `https://HOST[:PORT]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Endpoint {
    is_tls: bool,
    /// Host and port as they were typed: the signature covers them.
    authority: String,
    host: String,
    port: u16,
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(url: &str) -> Result<Endpoint, String> {
        let form = || "write it as http://HOST[:PORT] or https://HOST[:PORT], without user, bucket or path".to_owned();
        let Some((scheme @ ("http" | "https"), rest)) = url.split_once("://") else { return Err(form()) };
        let (is_tls, authority) = (scheme == "https", rest.trim_end_matches('/'));
        let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((host, port)) => (host, port.parse().map_err(|_| form())?),
            None => (authority, if is_tls { 443 } else { 80 }),
        };
        if host.is_empty() || host.contains(['/', '@', '?', '#', ' ']) {
            return Err(form());
        }
        Ok(Endpoint { is_tls, authority: authority.to_owned(), host: host.trim_matches(['[', ']']).to_owned(), port })
    }
}

impl Endpoint {
    /// A client with the keys that `variable` finds. Fails if a key is missing, the host has no address, or HTTPS has nothing to trust.
    ///
    /// The token may be meant for another store, so it is sent only with `session_token`.
    pub(super) fn client(
        &self,
        variable: impl Fn(&str) -> Option<String>,
        session_token: bool,
        ca_file: Option<&Path>,
    ) -> Result<Client, String> {
        let key = |name: &str| variable(name).ok_or_else(|| format!("set {name} to a key that may create buckets in this store"));
        let credentials = Credentials::new(key("AWS_ACCESS_KEY_ID")?, key("AWS_SECRET_ACCESS_KEY")?);
        let addresses = (self.host.as_str(), self.port).to_socket_addrs().map_err(|error| format!("{}: {error}", self.host))?;
        // `localhost` has both kinds of address, and most servers listen on IPv4 alone.
        let address = addresses.min_by_key(std::net::SocketAddr::is_ipv6).ok_or_else(|| format!("{} has no address", self.host))?;
        let mut client = Client::new(address, credentials, region(&variable)).with_host(&self.authority);
        if self.is_tls {
            client = client.with_tls(&self.host, trusted(&variable, ca_file)?);
        } else if ca_file.is_some() {
            return Err(format!("http://{} shows no certificate: write https://, or leave out --ca-file", self.authority));
        }
        if !session_token {
            return Ok(client);
        }
        let token = variable("AWS_SESSION_TOKEN").ok_or("set AWS_SESSION_TOKEN, or leave out --session-token")?;
        Ok(client.with_header("x-amz-security-token", token))
    }
}

/// The PEM text of `ca_file`, or else of `SSL_CERT_FILE`, or else of the system's bundle.
fn trusted(variable: impl Fn(&str) -> Option<String>, ca_file: Option<&Path>) -> Result<String, String> {
    let named = ca_file.map(Path::to_owned).or_else(|| variable("SSL_CERT_FILE").map(PathBuf::from));
    let path = named.or_else(|| BUNDLES.into_iter().map(PathBuf::from).find(|bundle| bundle.exists()));
    let path = path.ok_or("the system has no trusted certificates: install them, or pass --ca-file")?;
    let pem = std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}; pass a PEM file as --ca-file", path.display()))?;
    if !pem.contains("-----BEGIN CERTIFICATE-----") {
        return Err(format!("{} holds no certificate; pass a PEM file as --ca-file", path.display()));
    }
    Ok(pem)
}

/// The region to sign for, from the environment variables that `variable` finds.
pub(super) fn region(variable: impl Fn(&str) -> Option<String>) -> String {
    variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")).unwrap_or_else(|| DEFAULT_REGION.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scheme_host_and_port_make_an_endpoint() {
        for (url, host, port) in [
            ("http://s:9000/", "s", 9000),
            ("http://s", "s", 80),
            ("http://[::1]:9", "::1", 9),
            ("http://[::1]", "::1", 80),
            ("https://s", "s", 443),
        ] {
            let endpoint: Endpoint = url.parse().unwrap();
            assert_eq!((endpoint.host.as_str(), endpoint.port), (host, port));
        }
        for url in ["", "s:9000", "ftp://s", "http://", "http://s/bucket", "http://s:9/bucket", "http://u:p@s:9", "http://s:70000"] {
            assert!(url.parse::<Endpoint>().is_err(), "{url}");
        }
    }

    #[test]
    fn a_missing_key_is_named() {
        let endpoint: Endpoint = "http://127.0.0.1".parse().unwrap();
        let error = endpoint.client(|name| (name == "AWS_ACCESS_KEY_ID").then(|| "key".to_owned()), false, None).err().unwrap();
        assert!(error.contains("AWS_SECRET_ACCESS_KEY"), "{error}");
    }

    #[test]
    fn a_ca_file_that_cannot_be_used_is_refused() {
        let empty = tempfile::NamedTempFile::new().unwrap();
        let refusal = |url: &str| url.parse::<Endpoint>().unwrap().client(|_| Some("value".to_owned()), false, Some(empty.path())).err();
        assert!(refusal("https://127.0.0.1").unwrap().contains("holds no certificate"));
        assert!(refusal("http://127.0.0.1").unwrap().contains("write https://"));
    }
}
