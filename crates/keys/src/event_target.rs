//! A target of events: a row of the root group's directory, named `ACCOUNT/NAME`. A target of audit records has a table of its own, so
//! no bucket can name it.
//!
//! Always holds: user, password, path, query and token are stored only encrypted, under a key derived from the store secret.

mod authorization;

use std::io;
use std::time::Duration;

use access::AccountId;
use protocol::wire;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use runtime::fetch::{Client, Url};
use serde::{Deserialize, Serialize};

use crate::secret_keys::SecretKeys;

const TRUSTED_BYTES_MAX: usize = 32 << 10;
/// How long a target may take to answer.
const POST_WAIT: Duration = Duration::from_secs(10);

/// Where events are posted. It has no `Debug`, because URL and token are secrets.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    /// A user and password in it are sent as `Authorization: Basic`, unless there is a token.
    pub url: String,
    /// One word is sent as `Authorization: Bearer`. Two words are the whole value of that header.
    pub token: Option<String>,
    /// PEM certificates to trust in place of the system's.
    pub trusted: Option<String>,
}

/// A [`Webhook`] as it is stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Target {
    /// Scheme, host and port, to be shown.
    pub host: String,
    nonce: [u8; 12],
    webhook: Vec<u8>,
}

impl control::Row for Target {
    const TABLE: &'static str = "target";
    const ROWS_MAX: usize = 100;
}

/// A webhook to which every node posts its audit records. The order of the fields is a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AuditTarget {
    pub target: Target,
    /// When it was first added, in milliseconds since 1970. This tells it from a removed one of the same name.
    pub added_ms: u64,
    /// Most records of one post.
    pub batch_size: u16,
}

impl control::Row for AuditTarget {
    const TABLE: &'static str = "audit-target";
    const ROWS_MAX: usize = 8;
}

impl AuditTarget {
    pub const BATCH_SIZE_MAX: u16 = 1000;
}

impl Target {
    /// Fails if the URL is not `http` or `https`, or if token or certificates cannot be used. The error quotes none of them.
    pub fn new(webhook: &Webhook, keys: &SecretKeys) -> io::Result<Target> {
        if webhook.url.contains('#') {
            return Err(io::Error::other("the URL must have no fragment. In a password, write # as %23"));
        }
        let (url, token) = authorization::to_stored(&webhook.url, webhook.token.as_deref())?;
        let webhook = &Webhook { url, token, trusted: webhook.trusted.clone() };
        let url = Url::parse(&webhook.url)?;
        let is_usable = |pem: &str| url.is_tls() && pem.len() <= TRUSTED_BYTES_MAX && pem.contains("-----BEGIN CERTIFICATE-----");
        if !webhook.trusted.as_deref().is_none_or(is_usable) {
            return Err(io::Error::other("certificates must be at most 32 KiB of PEM, and need an https URL"));
        }
        let (mut nonce, mut webhook) = ([0; 12], wire::encode(webhook));
        runtime::entropy::fill(&mut nonce);
        key(keys).seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut webhook).expect("it is short");
        Ok(Target { host: url.to_string(), nonce, webhook })
    }

    /// The name of a target's row. Rules and queues know the target by it.
    pub fn row_name(account: AccountId, name: &str) -> String {
        format!("{account}/{name}")
    }

    /// The ARN of the target in the row `row_name`. `service` is `sqs` or `sns`: both mean the same target.
    pub fn arn(service: &str, region: &str, row_name: &str) -> String {
        format!("arn:aws:{service}:{region}:{}", row_name.replacen('/', ":", 1))
    }

    /// A user and password of the URL come back as a token of two words. Fails if the row was written under another store secret.
    pub fn webhook(&self, keys: &SecretKeys) -> io::Result<Webhook> {
        let stored = self.unseal(keys)?;
        Ok(Webhook { token: stored.token.as_deref().map(authorization::given_token).map(str::to_owned), ..stored })
    }

    /// The webhook with its token in the stored form.
    fn unseal(&self, keys: &SecretKeys) -> io::Result<Webhook> {
        let mut bytes = self.webhook.clone();
        let plain = key(keys).open_in_place(Nonce::assume_unique_for_key(self.nonce), Aad::empty(), &mut bytes);
        let plain = plain.map_err(|_| io::Error::other("the webhook was added under another store secret"))?;
        wire::decode(plain).map_err(io::Error::other)
    }

    /// Fails as [`Target::webhook`] does.
    pub fn open(&self, keys: &SecretKeys) -> io::Result<Poster> {
        let Webhook { url, token, trusted } = self.unseal(keys)?;
        Ok(Poster { client: Client::new(Url::parse(&url)?, trusted), authorization: token.as_deref().map(authorization::header) })
    }
}

/// Posts messages to one target.
pub struct Poster {
    client: Client,
    authorization: Option<String>,
}

impl Poster {
    /// Fails unless the target answers 2xx in time.
    pub async fn post(&mut self, json: &str) -> io::Result<()> {
        self.post_as("application/json", json).await
    }

    /// The same for JSON objects that each have one line.
    pub async fn post_lines(&mut self, lines: &[String]) -> io::Result<()> {
        self.post_as("application/x-ndjson", &(lines.join("\n") + "\n")).await
    }

    async fn post_as(&mut self, content_type: &str, body: &str) -> io::Result<()> {
        let mut headers = vec![("content-type", content_type)];
        headers.extend(self.authorization.as_deref().map(|value| ("authorization", value)));
        self.client.post(&headers, body, POST_WAIT).await
    }
}

fn key(keys: &SecretKeys) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &keys.derive(b"keepstone targets 1")).expect("32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_bytes_do_not_change() {
        let target = Target { host: "h".into(), nonce: [7; 12], webhook: vec![9] };
        assert_eq!(hex::encode(wire::encode(&target)), "0101680707070707070707070707070109");
        let audit = AuditTarget { target, added_ms: 300, batch_size: 5 };
        assert_eq!(hex::encode(wire::encode(&audit)), "0101680707070707070707070707070109ac0205");
        let webhook = Webhook { url: "u".into(), token: Some("t".into()), trusted: None };
        assert_eq!(hex::encode(wire::encode(&webhook)), "01017501017400");
    }
}
