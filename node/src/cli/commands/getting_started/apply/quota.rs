//! The declared quota of an account or a bucket.

use crate::cli::flags::maximum::{Maximum, changed};
use control::directory::tenants::Quota;
use serde::{Deserialize, Deserializer};

/// A limit that is not named stays.
#[derive(Deserialize, Default, Clone, Copy)]
#[serde(deny_unknown_fields, default, expecting = "a table such as { bytes = '500GB' }")]
pub(super) struct DeclaredQuota {
    #[serde(deserialize_with = "bytes")]
    bytes: Option<Maximum>,
    #[serde(deserialize_with = "number")]
    objects: Option<Maximum>,
    #[serde(deserialize_with = "number")]
    pub buckets: Option<Maximum>,
}

impl DeclaredQuota {
    /// `old` with the limits that are declared.
    pub(super) fn over(self, old: Quota) -> Quota {
        Quota {
            bytes: changed(self.bytes, old.bytes),
            objects: changed(self.objects, old.objects),
            buckets: changed(self.buckets, old.buckets),
        }
    }

    /// The limits of `old` that are not declared.
    pub(super) fn leaves(self, old: Quota) -> Quota {
        Quota {
            bytes: old.bytes.filter(|_| self.bytes.is_none()),
            objects: old.objects.filter(|_| self.objects.is_none()),
            buckets: old.buckets.filter(|_| self.buckets.is_none()),
        }
    }
}

fn bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Maximum>, D::Error> {
    Maximum::bytes(&spelling(deserializer)?).map(Some).map_err(serde::de::Error::custom)
}

fn number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Maximum>, D::Error> {
    Maximum::count(&spelling(deserializer)?).map(Some).map_err(serde::de::Error::custom)
}

/// A value as a flag would have it.
fn spelling<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    toml::Value::deserialize(deserializer).map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}
