//! The directory: the root group's small tables of named rows, such as accounts, users and policies. Every node holds all of it.
//!
//! Always holds: a [`Directory`] is the state of all tables at one moment. An [`Edit`] is applied only if no table changed since the
//! directory that it was made from. So whoever edits can check any rule across tables, and a new table needs no new command.

mod account_limits;
pub mod accounts;
pub mod backups;
pub(crate) mod binding;
pub(crate) mod counted_orphans;
pub(crate) mod diverged;
pub(crate) mod doubts;
mod entities;
pub mod iam;
pub mod imported_keys;
pub(crate) mod key_description;
pub(crate) mod key_ring;
pub mod key_terms;
pub mod minio_policy;
pub(crate) mod missed_restores;
pub(crate) mod restriction;
pub mod roles;
pub mod settings;
pub mod tenants;
pub(crate) mod transit;
pub(crate) mod unreadable;
pub(crate) mod upload_expiry;

use crate::Error;
use access::{AccountId, Caller, CanonicalId, Policy};
use protocol::wire;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, OnceLock};

/// Longest encoded row.
pub(crate) const ROW_BYTES_MAX: usize = 128 << 10;
/// Longest key of a row: its table, a slash, and a name of up to 512 bytes.
pub(crate) const KEY_BYTES_MAX: usize = 544;

/// The type of the rows of one table. Its encoding is a disk format, of at most 128 KiB.
pub trait Row: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Unique among all tables, at most 31 bytes, without a slash.
    const TABLE: &'static str;
    /// An edit that would exceed this many rows is refused.
    const ROWS_MAX: usize;
    /// The same below level 9. An earlier release could not edit a table that has more.
    const LEVEL_8_ROWS_MAX: usize = Self::ROWS_MAX;
}

/// The limit of a table at a level.
pub(crate) type RowLimit = fn(u32) -> usize;

pub(crate) fn rows_max<R: Row>(level: u32) -> usize {
    if level > 8 { R::ROWS_MAX } else { R::LEVEL_8_ROWS_MAX }
}

/// The name of the row with the fingerprint of the store secret.
pub(crate) const FINGERPRINT: &str = "fingerprint";

/// The encoding of a row. Some rows hold tokens, so `Debug` shows only the length.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncodedRow(pub(crate) Vec<u8>);

/// A row as the root group stores it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredRow {
    /// The root group's revision that wrote it.
    pub revision: u64,
    pub value: EncodedRow,
}

/// What holds for the whole cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterStanding {
    /// See [`crate::level`].
    pub level: u32,
    /// The root group's revision that last changed the directory; 0 if none did.
    pub edited: u64,
    /// The root group was recovered or has taken over settings, and no operator has confirmed its permissions since.
    pub unconfirmed: bool,
}

/// An edit on its way to the root group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Writes {
    /// [`ClusterStanding::edited`] of the directory that the edit was made from.
    pub seen: u64,
    /// By key. `None` removes the row.
    pub rows: BTreeMap<String, Option<EncodedRow>>,
}

/// All tables at one moment.
pub struct Directory {
    cluster: [u8; 16],
    pub(crate) standing: ClusterStanding,
    pub(crate) rows: BTreeMap<String, Arc<LoadedRow>>,
    /// By access key, or by the key of a role's row. Made at first use.
    pub(crate) callers: Mutex<BTreeMap<String, Arc<Caller>>>,
    pub(crate) canonical_ids: OnceLock<BTreeMap<CanonicalId, AccountId>>,
}

/// A row, and what was computed from it. Successive directories share it while it is unchanged.
pub(crate) struct LoadedRow {
    pub stored: StoredRow,
    decoded: OnceLock<Option<Arc<dyn Any + Send + Sync>>>,
    /// Used by the tables of policies alone.
    pub compiled: OnceLock<Arc<Policy>>,
    /// The inline policies of a profile, by name.
    pub inline: OnceLock<BTreeMap<String, Arc<Policy>>>,
}

/// Changes to several rows, which take effect together or not at all.
#[derive(Default)]
pub struct Edit {
    rows: BTreeMap<String, Option<EncodedRow>>,
    /// [`Row::ROWS_MAX`] of the tables that are written to.
    limits: BTreeMap<&'static str, RowLimit>,
}

impl Directory {
    pub(crate) fn new(cluster: [u8; 16], standing: ClusterStanding, rows: BTreeMap<String, Arc<LoadedRow>>) -> Directory {
        Directory { cluster, standing, rows, callers: Mutex::default(), canonical_ids: OnceLock::new() }
    }

    /// The cluster's id, big-endian.
    pub fn cluster(&self) -> &[u8; 16] {
        &self.cluster
    }

    /// The cluster's [level](crate::level) at that moment.
    pub fn level(&self) -> u32 {
        self.standing.level
    }

    /// [`Error::Unavailable`] while no right may be derived from these rows, because a group recovery may have lost its withdrawal.
    pub fn trusted(&self) -> Result<(), Error> {
        if self.standing.unconfirmed {
            return Err(Error::Unavailable("after a recovery or a takeover, all permissions wait for `keepstone policy confirm`".into()));
        }
        Ok(())
    }

    /// The row of this name. One that does not decode is logged and counts as absent, but no edit overwrites it.
    pub fn get<R: Row>(&self, name: &str) -> Option<Arc<R>> {
        self.rows.get(&key::<R>(name))?.decode()
    }

    /// The root group's revision that wrote the row of this name.
    pub fn revision_of<R: Row>(&self, name: &str) -> Option<u64> {
        self.rows.get(&key::<R>(name)).map(|row| row.stored.revision)
    }

    /// All rows of a table, by name.
    pub fn all<R: Row>(&self) -> Vec<(String, Arc<R>)> {
        self.table(R::TABLE).filter_map(|(name, row)| Some((name.to_owned(), row.decode()?))).collect()
    }

    /// The tables in which a reader has met a row that cannot be decoded, and took it for absent.
    pub fn undecodable_tables(&self) -> std::collections::BTreeSet<String> {
        let failed = self.rows.iter().filter(|(_, row)| matches!(row.decoded.get(), Some(None)));
        failed.filter_map(|(key, _)| Some(key.split_once('/')?.0.to_owned())).collect()
    }

    /// `table` may go on with `/ACCOUNT`, for the rows of that account.
    fn table<'a>(&'a self, table: &str) -> impl Iterator<Item = (&'a str, &'a LoadedRow)> + use<'a> {
        let start = table.len() + 1;
        self.rows.range(format!("{table}/")..format!("{table}0")).map(move |(key, row)| (&key[start..], &**row))
    }
}

impl LoadedRow {
    pub(crate) fn new(stored: StoredRow) -> Arc<LoadedRow> {
        Arc::new(LoadedRow { stored, decoded: OnceLock::new(), compiled: OnceLock::new(), inline: OnceLock::new() })
    }

    pub(crate) fn decode<R: Row>(&self) -> Option<Arc<R>> {
        let decoded = self.decoded.get_or_init(|| match wire::decode::<R>(&self.stored.value.0) {
            Ok(row) => Some(Arc::new(row)),
            Err(error) => {
                tracing::error!(table = R::TABLE, %error, "cannot decode a row of the account directory; it cannot be used or changed");
                None
            }
        });
        Some(decoded.clone()?.downcast().expect("a table has one type of row"))
    }
}

impl Edit {
    /// Create or replace a row. Its name has at most 512 bytes.
    pub fn put<R: Row>(&mut self, name: &str, row: &R) {
        self.limits.insert(R::TABLE, rows_max::<R>);
        self.rows.insert(key::<R>(name), Some(EncodedRow::of(row)));
    }

    /// For a table in which a missing row means the default: write or remove the row, if that changes it.
    pub fn put_unless_default<R: Row + Default + PartialEq>(&mut self, directory: &Directory, name: &str, row: &R) {
        match (*row != R::default()).then_some(row) {
            wanted if wanted == directory.get::<R>(name).as_deref() => {}
            Some(row) => self.put(name, row),
            None => self.remove::<R>(name),
        }
    }

    /// Remove a row, if it exists.
    pub fn remove<R: Row>(&mut self, name: &str) {
        self.rows.insert(key::<R>(name), None);
    }

    /// The writes of this edit of `directory`, or why it is refused.
    pub(crate) fn finish(self, directory: &Directory) -> Result<Writes, Error> {
        for (table, limit) in self.limits {
            let limit = limit(directory.level());
            let written = self.rows.range(format!("{table}/")..format!("{table}0"));
            let replaced = written.clone().filter(|(key, _)| directory.rows.contains_key(*key)).count();
            if directory.table(table).count() - replaced + written.filter(|(_, value)| value.is_some()).count() > limit {
                return Err(Error::Refused(format!("a cluster has at most {limit} entries of type `{table}`: remove one first")));
            }
        }
        let is_unreadable = |key: &&String| directory.rows.get(*key).is_some_and(|row| matches!(row.decoded.get(), Some(None)));
        if let Some(key) = self.rows.keys().find(is_unreadable) {
            return Err(Error::Refused(format!("this release cannot read {key}, so it cannot change it")));
        }
        Ok(Writes { seen: directory.standing.edited, rows: self.rows })
    }
}

impl EncodedRow {
    pub(crate) fn of<R: Row>(row: &R) -> EncodedRow {
        EncodedRow(wire::encode(row))
    }
}

impl fmt::Debug for EncodedRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Default for ClusterStanding {
    fn default() -> ClusterStanding {
        ClusterStanding { level: 1, edited: 0, unconfirmed: false }
    }
}

pub(crate) fn key<R: Row>(name: &str) -> String {
    [R::TABLE, "/", name].concat()
}
