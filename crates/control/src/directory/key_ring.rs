//! The key ring: the current generation of each master key, and the fingerprint of the store secret. Both are rows of the directory.
//!
//! Always holds:
//! - Every key of the ring is wrapped under the store secret whose fingerprint is recorded, or by the Transit engine.
//! - Only writes need the ring. An object carries its own generation, so no change or loss here makes it unreadable.

use super::FINGERPRINT;
use crate::{Client, Directory, Edit, Error, Row};
use protocol::encryption::{Fingerprint, KEY_NAME_BYTES_MAX, MasterKey, is_key_name};
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

/// A key of the ring. Its row has its name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RingKey {
    /// The generation that new objects get.
    pub current: MasterKey,
    /// How often it was rotated. Only shown to people.
    pub rotations: u64,
    /// When the current generation was made, in milliseconds since 1970 by its maker's clock. Only shown to people.
    pub since_ms: u64,
}

impl Row for RingKey {
    const TABLE: &'static str = "ring";
    const ROWS_MAX: usize = 1000;
}

impl RingKey {
    pub(super) fn after(former: Option<&RingKey>, current: MasterKey) -> RingKey {
        RingKey { current, rotations: former.map_or(0, |former| former.rotations + 1), since_ms: runtime::time::wall_ms() }
    }
}

impl Row for Fingerprint {
    const TABLE: &'static str = "store-secret";
    const ROWS_MAX: usize = 1;
}

/// Marks the key of the same name: some of its objects may be wrapped under the lost store secret with this fingerprint.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct LostSecret(Fingerprint);

impl Row for LostSecret {
    const TABLE: &'static str = "lost-secret";
    const ROWS_MAX: usize = RingKey::ROWS_MAX;
}

impl Directory {
    /// The fingerprint of the store secret, once a node has recorded it.
    pub fn fingerprint(&self) -> Option<Fingerprint> {
        self.get::<Fingerprint>(FINGERPRINT).map(|recorded| *recorded)
    }

    /// The names of the keys that may have unreadable objects, because another store secret was adopted.
    pub fn keys_of_lost_secrets(&self) -> Vec<String> {
        self.all::<LostSecret>().into_iter().map(|(name, _)| name).collect()
    }

    /// [`Error::Refused`], with advice, if another fingerprint than `held` is recorded.
    pub fn check_fingerprint(&self, held: Fingerprint) -> Result<(), Error> {
        match self.fingerprint() {
            Some(recorded) if recorded != held => Err(Error::Refused(format!(
                "the store secret here has the fingerprint {held}, but the store's has {recorded}. Restore it from another node or a \
                 backup, and restart the node. If it is lost for good, see `keepstone encryption-key adopt --help`"
            ))),
            _ => Ok(()),
        }
    }
}

pub(super) fn record(directory: &Directory, edit: &mut Edit, held: Fingerprint) -> Result<(), Error> {
    if directory.fingerprint().is_none() {
        edit.put(FINGERPRINT, &held);
    }
    directory.check_fingerprint(held)
}

impl Client {
    /// Records the fingerprint of the store secret. Refused if another one is recorded.
    #[runtime::boxed]
    pub async fn record_fingerprint(&self, held: Fingerprint, deadline: Instant) -> Result<(), Error> {
        self.edit(deadline, |directory, edit| record(directory, edit, held)).await
    }

    /// Adds a key with the generation `first`, unless one has its name. Returns the current generation either way.
    #[runtime::boxed]
    pub async fn create_ring_key(&self, first: &MasterKey, deadline: Instant) -> Result<MasterKey, Error> {
        if !is_key_name(&first.name) {
            return Err(Error::Refused(format!("a key's name has 1 to {KEY_NAME_BYTES_MAX} letters, digits, `-`, `_` and `.`")));
        }
        let create = |directory: &Directory, edit: &mut Edit| {
            record(directory, edit, first.fingerprint)?;
            if let Some(known) = directory.get::<RingKey>(&first.name) {
                return Ok(known.current.clone());
            }
            edit.put(&first.name, &RingKey::after(None, first.clone()));
            Ok(first.clone())
        };
        self.edit(deadline, create).await
    }

    /// Makes `next` the current generation of its key. Refused if there is no such key, or if `next` is wrapped elsewhere than it.
    #[runtime::boxed]
    pub async fn rotate_ring_key(&self, next: &MasterKey, deadline: Instant) -> Result<(), Error> {
        let rotate = |directory: &Directory, edit: &mut Edit| {
            if next.transit_key().is_none() {
                record(directory, edit, next.fingerprint)?;
            }
            let name = next.key_name();
            let former = directory.get::<RingKey>(name).ok_or_else(|| Error::Refused(format!("there is no key {name:?}")))?;
            if former.current.transit_key() != next.transit_key() {
                return Err(Error::Refused(format!("key {name} was moved meanwhile, so it is not rotated: try again")));
            }
            if former.current != *next {
                edit.put(name, &RingKey::after(Some(&former), next.clone()));
            }
            Ok(())
        };
        self.edit(deadline, rotate).await
    }

    /// Records that all objects of the key `name` are under the store secret `held`. Refused if that is not the store's.
    #[runtime::boxed]
    pub async fn forget_lost_secret(&self, name: &str, held: Fingerprint, deadline: Instant) -> Result<(), Error> {
        let forget = |directory: &Directory, edit: &mut Edit| {
            if directory.get::<LostSecret>(name).is_some() {
                edit.remove::<LostSecret>(name);
            }
            directory.check_fingerprint(held)
        };
        self.edit(deadline, forget).await
    }

    /// Records `held` in the place of `lost`, and rotates its keys to generations that `draw` wraps under the new secret.
    /// Refused unless `lost` is what is recorded.
    pub async fn adopt_store_secret(
        &self,
        lost: Fingerprint,
        held: Fingerprint,
        draw: impl Fn(&str) -> MasterKey + Send + Sync,
        deadline: Instant,
    ) -> Result<(), Error> {
        let adopt = |directory: &Directory, edit: &mut Edit| {
            if directory.fingerprint() == Some(held) {
                return Ok(());
            }
            if directory.fingerprint() != Some(lost) {
                return Err(Error::Refused(format!("{lost} is not the fingerprint of this store's secret")));
            }
            edit.put(FINGERPRINT, &held);
            for (name, former) in directory.all::<RingKey>() {
                let is_under_secret = former.current.transit_key().is_none();
                if is_under_secret {
                    edit.put(&name, &RingKey::after(Some(&former), draw(&name)));
                }
                if is_under_secret || directory.moving_keys().contains(&name) {
                    edit.put(&name, &LostSecret(lost));
                }
            }
            Ok(())
        };
        self.edit(deadline, adopt).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::encryption::WrappedKey;

    #[test]
    fn the_bytes_of_a_ring_row_stay_as_documented() {
        let wrapped = WrappedKey { salt: [4; 16], encrypted: [5; 32], tag: [6; 16] };
        let row =
            RingKey { current: MasterKey { name: "s3".into(), fingerprint: Fingerprint([3; 8]), wrapped }, rotations: 7, since_ms: 8 };
        assert_eq!(protocol::wire::encode(&row), [&[1, 2, b's', b'3'][..], &[3; 8], &[4; 16], &[5; 32], &[6; 16], &[7, 8]].concat());
        assert_eq!(protocol::wire::encode(&LostSecret(Fingerprint([3; 8]))), [1, 3, 3, 3, 3, 3, 3, 3, 3]);
    }
}
