//! Where the Transit engine of Vault or OpenBao is, and which keys of the ring are on their way to it or back.
//!
//! A *move* gives a key a generation that is wrapped elsewhere. It is finished once no object is under a former generation.
//!
//! Always holds:
//! - The engine stays recorded while a key of the ring is wrapped by it, or a move is unfinished.
//! - No row holds a token.

use super::key_ring::{RingKey, record};
use crate::{Client, Directory, Edit, Error, Row};
use protocol::encryption::{DEFAULT_KEY, Fingerprint, MasterKey};
use runtime::time::Instant;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The name of the only row of its table.
const ENGINE: &str = "engine";

/// How nodes reach the Transit engine. The order of fields is a disk format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TransitEngine {
    /// `https://HOST[:PORT]` or `http://HOST[:PORT]`.
    pub address: String,
    /// The absolute path of the file with the token, the same on every node. It is read for each call.
    pub token_file: String,
    /// The path at which the engine is enabled.
    pub mount: String,
    /// Sent as `X-Vault-Namespace`.
    pub namespace: Option<String>,
    /// PEM text with the only certificates to trust. `None`: the system's.
    pub trusted: Option<String>,
}

impl TransitEngine {
    /// The engine at its default path, `transit`.
    pub fn new(address: &str, token_file: &str) -> TransitEngine {
        TransitEngine { address: address.into(), token_file: token_file.into(), mount: "transit".into(), namespace: None, trusted: None }
    }
}

impl Row for TransitEngine {
    const TABLE: &'static str = "transit";
    const ROWS_MAX: usize = 1;
}

/// Marks the key of the same name: its move is unfinished.
#[derive(Serialize, Deserialize)]
struct MovingKey;

impl Row for MovingKey {
    const TABLE: &'static str = "moving-key";
    const ROWS_MAX: usize = RingKey::ROWS_MAX;
}

impl Directory {
    /// The Transit engine, if an operator has set one.
    pub fn transit_engine(&self) -> Option<Arc<TransitEngine>> {
        self.get(ENGINE)
    }

    /// The current generations that the Transit engine wraps.
    pub fn transit_generations(&self) -> Vec<MasterKey> {
        let wrapped = self.all::<RingKey>().into_iter().filter(|(_, key)| key.current.transit_key().is_some());
        wrapped.map(|(_, key)| key.current.clone()).collect()
    }

    /// The names of the keys whose move is unfinished.
    pub fn moving_keys(&self) -> Vec<String> {
        self.all::<MovingKey>().into_iter().map(|(name, _)| name).collect()
    }
}

impl Client {
    /// Records the Transit engine, in the place of any other.
    #[runtime::boxed]
    pub async fn set_transit_engine(&self, engine: &TransitEngine, deadline: Instant) -> Result<(), Error> {
        let set = |_: &Directory, edit: &mut Edit| {
            edit.put(ENGINE, engine);
            Ok(())
        };
        self.edit(deadline, set).await
    }

    /// Forgets the Transit engine. Refused while objects may need it.
    #[runtime::boxed]
    pub async fn remove_transit_engine(&self, deadline: Instant) -> Result<(), Error> {
        let remove = |directory: &Directory, edit: &mut Edit| {
            let wrapped = directory.transit_generations().pop().map(|master| master.key_name().to_owned());
            if let Some(name) = wrapped.or_else(|| directory.moving_keys().pop()) {
                return Err(Error::Refused(format!(
                    "objects of key {name} may need the Transit engine: run `keepstone encryption-key move {name} --to-store-secret` first"
                )));
            }
            if directory.transit_engine().is_some() {
                edit.remove::<TransitEngine>(ENGINE);
            }
            Ok(())
        };
        self.edit(deadline, remove).await
    }

    /// Makes `next` the current generation of its key, wherever that was wrapped. Only the default key need not exist.
    /// Refused without an engine, or unless `held` is the fingerprint of the store secret.
    #[runtime::boxed]
    pub async fn begin_key_move(&self, next: &MasterKey, held: Fingerprint, deadline: Instant) -> Result<(), Error> {
        let name = next.key_name();
        let begin = |directory: &Directory, edit: &mut Edit| {
            record(directory, edit, held)?;
            // The engine's row also proves the level.
            if directory.transit_engine().is_none() {
                return Err(Error::Refused("no Transit engine is set: run `keepstone encryption-key transit set` first".into()));
            }
            let former = directory.get::<RingKey>(name);
            if former.is_none() && name != DEFAULT_KEY {
                return Err(Error::Refused(format!("there is no key {name:?}")));
            }
            if former.as_ref().is_none_or(|former| former.current != *next) {
                edit.put(name, &RingKey::after(former.as_deref(), next.clone()));
                edit.put(name, &MovingKey);
            }
            Ok(())
        };
        self.edit(deadline, begin).await
    }

    /// Records that all objects of a key are under the generation `walked`. Refused unless that is still the current one.
    #[runtime::boxed]
    pub async fn finish_key_move(&self, walked: &MasterKey, deadline: Instant) -> Result<(), Error> {
        let name = walked.key_name();
        let finish = |directory: &Directory, edit: &mut Edit| {
            if directory.get::<RingKey>(name).is_none_or(|key| key.current != *walked) {
                return Err(Error::Refused(format!("key {name} got another generation meanwhile: run the command again")));
            }
            if directory.get::<MovingKey>(name).is_some() {
                edit.remove::<MovingKey>(name);
            }
            Ok(())
        };
        self.edit(deadline, finish).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::encryption::WrappedKey;
    use protocol::wire::encode;

    #[test]
    fn the_bytes_of_the_rows_and_of_a_generation_stay_as_documented() {
        let engine = TransitEngine { namespace: Some("n".into()), ..TransitEngine::new("a", "/t") };
        assert_eq!(encode(&engine), b"\x01\x01a\x02/t\x07transit\x01\x01n\x00".to_vec());
        assert_eq!(encode(&MovingKey), [1]);
        let master = MasterKey::of_transit("s3", "k", "vault:v1:x", WrappedKey { salt: [4; 16], encrypted: [5; 32], tag: [6; 16] });
        assert_eq!(encode(&master), [&[1, 15][..], b"s3:k:vault:v1:x", &[0; 8], &[4; 16], &[5; 32], &[6; 16]].concat());
        assert_eq!((master.key_name(), master.transit_fact()), ("s3", Some(("k", "vault:v1:x"))));
    }
}
