//! [`Identity`]: an S3 identity whose secret key the operator rotates. A rotation is acknowledged data too: nothing may undo it.

use jepsen_like::s3::{Client, Credentials};
use runtime::time;

use super::clients::{PATIENCE, PAUSE};
use super::failure::{Failure, violation};

/// All keys that were issued, the valid one last.
#[derive(Default)]
pub(super) struct Identity {
    issued: Vec<Credentials>,
}

impl Identity {
    /// `None` before the identity is created.
    pub(super) fn access_key(&self) -> Option<String> {
        self.issued.first().map(|keys| keys.access_key.clone())
    }

    /// Notes the keys that `access-key create` or `access-key rotate` printed.
    pub(super) fn issue(&mut self, printed: &str) -> Result<(), Failure> {
        let table: toml::Table = printed.parse().unwrap_or_default();
        let [Some(access_key), Some(secret_key)] = ["access_key", "secret_key"].map(|key| table.get(key)?.as_str()) else {
            return violation("command-succeeds", "`keepstone access-key` printed no credentials file".to_owned());
        };
        self.issued.push(Credentials::new(access_key, secret_key));
        Ok(())
    }

    /// The gateway of `node` must come to accept the latest key, and to refuse all earlier ones.
    pub(super) async fn check(&self, node: usize, gateway: &Client) -> Result<(), Failure> {
        for (age, keys) in self.issued.iter().rev().enumerate() {
            let (check, expected) = if age == 0 { ("good-identity-served", Ok(())) } else { ("ended-identity-refused", Err(Some(403))) };
            let deadline = time::now() + PATIENCE;
            loop {
                let answer = gateway.with_credentials(keys.clone()).list_buckets().await;
                if answer.as_ref().map(|_| ()).map_err(jepsen_like::s3::Error::status) == expected {
                    break;
                }
                if time::now() >= deadline {
                    return violation(check, format!("node {node} answers the key of {age} rotations ago with {answer:?}"));
                }
                time::sleep(PAUSE).await;
            }
        }
        Ok(())
    }
}
