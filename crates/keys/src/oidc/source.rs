//! Where a provider publishes its keys, and how they are fetched.
//!
//! Always holds: plain HTTP is refused except on loopback, because forged keys would open every role. A bearer token goes only to the
//! scheme, host and port that the operator named. It is neither stored nor shown.

use std::io;
use std::time::Duration;

use runtime::fetch::{self, Client, Url};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::CLAIM_BYTES_MAX;
use super::key_set::{KEY_SET_BYTES_MAX, KeySet};

/// How long a provider may take to send a document.
const FETCH_WAIT: Duration = Duration::from_secs(4);
const TOKEN_WAIT: Duration = Duration::from_secs(1);

/// Where a provider publishes its keys.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeySource {
    pub url: String,
    /// PEM certificates to trust in place of the system's.
    pub trusted: Option<String>,
}

/// The absolute path, on every node, of a file with the bearer token for a [`KeySource`]. It is read for each fetch, so it may rotate.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TokenFile(pub String);

impl KeySource {
    /// The URL of the discovery document of `issuer`.
    pub fn discovery_url(issuer: &str) -> String {
        format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'))
    }

    /// The keys that the provider publishes now. Fails for plain HTTP except on loopback, and after 4 s.
    pub async fn fetch_keys(&self) -> io::Result<KeySet> {
        KeySet::parse(&self.fetch(None).await?)
    }

    /// As [`KeySource::fetch_keys`], but the URL may also be that of the discovery document of `issuer`. Returns the keys, the source of the
    /// key set itself, and `token_file` if its token may go there. Fails if the document is another issuer's.
    pub async fn discover(self, issuer: &str, token_file: Option<TokenFile>) -> io::Result<(KeySet, KeySource, Option<TokenFile>)> {
        let bytes = self.fetch(token_file.as_ref()).await?;
        let document: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let Some(url) = document["jwks_uri"].as_str().filter(|_| document["keys"].is_null()) else {
            return Ok((KeySet::parse(&bytes)?, self, token_file));
        };
        if document["issuer"] != issuer {
            let named = document["issuer"].as_str().unwrap_or_default();
            let named = &named[..named.floor_char_boundary(CLAIM_BYTES_MAX)];
            return Err(io::Error::other(format!("the discovery document is of the issuer {named:?}: the two must be exactly the same")));
        }
        let (first, second) = (Url::parse(&self.url)?, Url::parse(url).map_err(|error| io::Error::other(format!("jwks_uri: {error}")))?);
        if first.is_tls() && !second.is_tls() {
            return Err(io::Error::other("the discovery document's jwks_uri must be https"));
        }
        let is_withheld = token_file.is_some() && !second.has_origin_of(&first);
        let (source, token_file) = (KeySource { url: url.to_owned(), ..self }, token_file.filter(|_| !is_withheld));
        let hint = if is_withheld { "; the token is not sent to another host, unless you name the key set with --keys-url" } else { "" };
        let keys = source.fetch(token_file.as_ref()).await.and_then(|bytes| KeySet::parse(&bytes));
        Ok((keys.map_err(|error| io::Error::other(format!("jwks_uri at {second}: {error}{hint}")))?, source, token_file))
    }

    /// The document at the URL.
    pub(super) async fn fetch(&self, token_file: Option<&TokenFile>) -> io::Result<Vec<u8>> {
        let url = Url::parse(&self.url)?;
        if !url.is_tls() && !url.is_loopback() {
            return Err(io::Error::other("the URL must be https, unless its host is loopback"));
        }
        let mut client = Client::new(url, self.trusted.clone());
        let Some(TokenFile(path)) = token_file else { return client.get(KEY_SET_BYTES_MAX, FETCH_WAIT).await };
        let token = runtime::time::timeout(TOKEN_WAIT, fetch::read_token(path)).await.unwrap_or(Err(io::ErrorKind::TimedOut.into()));
        let token = token.map_err(|error| io::Error::other(format!("the token file {path}: {error}")))?;
        client.get_with(&[("authorization", &format!("Bearer {token}"))], KEY_SET_BYTES_MAX, FETCH_WAIT).await
    }
}
