//! The settings of the cluster: what all nodes must do alike, such as which host names mean a bucket.
//!
//! The row `settings` holds the values. Each node also stores a *statement*: what its file, flags and variables said at its last start.
//! By comparing the two statements of a node, the cluster tells an edit, which it obeys, from a stale file, which it ignores.
//! A key without a value in the row is *unsettled*, and each node then uses its own.
//!
//! Always holds: the row is written only from level 11 on, and a key never returns to an earlier change.

mod behaviour;
mod key;
mod live;
mod root_key;
mod root_key_rules;
mod rows;
mod source;
mod tables;

pub use behaviour::Behaviour;
pub use key::{AuditMode, SettingKey, SettingValue};
pub use live::{LiveSettings, SettingsInForce};
pub use root_key::{EncryptedPair, PairFingerprint, RootKeyOffer, RootPair, StoredRootKey};
pub use rows::{ROW_NAME, SETTLED, SettingsRow, SlashCheck, Statement, StoredSetting};
pub use source::SettingSource;
pub use tables::{SettingsTables, UnsettledSetting};
