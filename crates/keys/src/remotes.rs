//! A remote: one bucket of another store, as a row of the root group's directory. The row is named `ACCOUNT/NAME`, or `backup/NAME`.
//!
//! Always holds: the key pair is stored only encrypted, under a key derived from the store secret. It opens only with the address and the
//! bucket that it was stored with. A rule can name only rows of its bucket's account.

use std::collections::BTreeMap;
use std::io;

use access::AccountId;
use protocol::wire;
use remote::Endpoint;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

use crate::secret_keys::SecretKeys;

/// What the other store was found to be. The order of variants is a disk format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RemoteKind {
    /// It keeps ids, times and ETags.
    Keepstone,
    /// Any S3 bucket with versioning.
    Plain,
    /// A mirror: an overwrite or a delete marker destroys its copy.
    Unversioned,
}

/// A remote as it is stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Remote {
    /// Scheme, host and port, to be shown.
    pub host: String,
    pub bucket: String,
    pub kind: RemoteKind,
    /// Of a Keepstone: the id of its cluster, and the incarnation of the bucket.
    pub peer: Option<(u128, u64)>,
    /// The most that each link sends to it.
    pub bytes_per_second: Option<u64>,
    nonce: [u8; 12],
    endpoint: Vec<u8>,
}

impl control::Row for Remote {
    const TABLE: &'static str = "remote";
    const ROWS_MAX: usize = 1000;
}

/// What replication must leave out or rename for a remote. The row has the remote's name, and is absent while all is the default.
/// The order of fields is a disk format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RemoteOptions {
    /// The store refuses tags, so none are sent.
    pub no_tags: bool,
    /// The remote's KMS keys, by the name of the key here. The empty name stands for all keys that are not listed.
    pub kms_keys: BTreeMap<String, String>,
}

impl control::Row for RemoteOptions {
    const TABLE: &'static str = "remote-options";
    const ROWS_MAX: usize = <Remote as control::Row>::ROWS_MAX;
}

impl RemoteOptions {
    /// Those of the remote whose row is `row`.
    pub fn of(directory: &control::Directory, row: &str) -> RemoteOptions {
        directory.get::<RemoteOptions>(row).as_deref().cloned().unwrap_or_default()
    }

    /// What the remote calls the KMS key `name`, if the operator has said so.
    pub fn kms_key(&self, name: &str) -> Option<&str> {
        self.kms_keys.get(name).or(self.kms_keys.get("")).map(String::as_str)
    }
}

impl Remote {
    /// Encrypts `endpoint`. The remote has no `peer` and no rate yet.
    pub fn new(endpoint: &Endpoint, bucket: &str, kind: RemoteKind, keys: &SecretKeys) -> Remote {
        let (host, mut nonce, mut endpoint) = (endpoint.url.clone(), [0; 12], wire::encode(endpoint));
        runtime::entropy::fill(&mut nonce);
        key(keys).seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(bucket), &mut endpoint).expect("it is short");
        Remote { host, bucket: bucket.to_owned(), kind, peer: None, bytes_per_second: None, nonce, endpoint }
    }

    /// The row of a remote that the buckets of `account` may replicate to.
    pub fn row_name(account: AccountId, name: &str) -> String {
        format!("{account}/{name}")
    }

    /// The row of a remote for backups of the metadata.
    pub fn backup_row_name(name: &str) -> String {
        format!("backup/{name}")
    }

    /// Address and key pair. Fails if the row was written under another store secret.
    pub fn endpoint(&self, keys: &SecretKeys) -> io::Result<Endpoint> {
        let mut bytes = self.endpoint.clone();
        let plain = key(keys).open_in_place(Nonce::assume_unique_for_key(self.nonce), Aad::from(&self.bucket), &mut bytes);
        let advice = "the remote was added under another store secret: give its keys again with `keepstone remote set --credentials-file`";
        wire::decode(plain.map_err(|_| io::Error::other(advice))?).map_err(io::Error::other)
    }

    /// A client with connections of its own. Fails as [`Remote::endpoint`] does.
    pub fn open(&self, keys: &SecretKeys) -> io::Result<remote::Bucket> {
        Ok(remote::Client::new(&self.endpoint(keys)?).map_err(io::Error::other)?.bucket(&self.bucket))
    }
}

fn key(keys: &SecretKeys) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &keys.derive(b"keepstone remotes 1")).expect("32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_bytes_do_not_change() {
        let (host, bucket, kind) = ("h".into(), "b".into(), RemoteKind::Unversioned);
        let remote = Remote { host, bucket, kind, peer: Some((3, 4)), bytes_per_second: Some(5), nonce: [7; 12], endpoint: vec![9] };
        assert_eq!(hex::encode(wire::encode(&remote)), "01016801620201030401050707070707070707070707070109");
        let credentials = remote::Credentials { access_key: "a".into(), secret_key: "s".into(), session_token: Some("t".into()) };
        let endpoint = Endpoint { url: "u".into(), region: "r".into(), credentials, trusted: None };
        assert_eq!(hex::encode(wire::encode(&endpoint)), "01017501720161017301017400");
        let options = RemoteOptions { no_tags: true, kms_keys: [("a".into(), "b".into())].into() };
        assert_eq!(hex::encode(wire::encode(&options)), "01010101610162");
    }
}
