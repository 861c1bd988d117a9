//! The root key as a setting of the cluster.

use crate::directory::imported_keys::ImportedSecret;
use serde::{Deserialize, Serialize};

/// A part of the [row](super::SettingsRow). It holds no secret in clear.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredRootKey {
    /// As [`StoredSetting::changed`](super::StoredSetting::changed).
    pub changed: u64,
    pub access_key: String,
    pub secret: ImportedSecret,
}
