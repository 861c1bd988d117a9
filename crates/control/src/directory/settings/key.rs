//! The keys of the cluster's settings, and the form in which their values are stored. Both are disk formats.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// One setting of the cluster. Each is a field of [`Behaviour`](super::Behaviour).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum SettingKey {
    Domains,
    TrustedProxies,
    PresignedV2,
    AnyRegion,
    CorsOrigins,
    DropLeadingSlash,
    WebsiteDomains,
    LikeMinio,
    StandIns,
    SingleCopyWrites,
    RebuildAfter,
    RebuildZoneAfter,
    CollectAfter,
    MetricsBuckets,
    Audit,
    AuditDays,
}

/// The value of a key. Values that mean the same are equal, so a list is sorted and has no entry twice.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SettingValue {
    Flag(bool),
    Count(u32),
    /// `None` for a delay that follows from another.
    Delay(Option<Duration>),
    List(Vec<String>),
    Word(String),
}

/// Which S3 requests the audit stream records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AuditMode {
    Off,
    #[default]
    Changes,
    All,
}

impl SettingKey {
    pub const ALL: [SettingKey; 16] = [
        SettingKey::Domains,
        SettingKey::TrustedProxies,
        SettingKey::PresignedV2,
        SettingKey::AnyRegion,
        SettingKey::CorsOrigins,
        SettingKey::DropLeadingSlash,
        SettingKey::WebsiteDomains,
        SettingKey::LikeMinio,
        SettingKey::StandIns,
        SettingKey::SingleCopyWrites,
        SettingKey::RebuildAfter,
        SettingKey::RebuildZoneAfter,
        SettingKey::CollectAfter,
        SettingKey::MetricsBuckets,
        SettingKey::Audit,
        SettingKey::AuditDays,
    ];

    /// Its path in the configuration files.
    pub fn name(self) -> &'static str {
        match self {
            SettingKey::Domains => "s3.domains",
            SettingKey::TrustedProxies => "s3.trusted_proxies",
            SettingKey::PresignedV2 => "s3.presigned_v2",
            SettingKey::AnyRegion => "s3.any_region",
            SettingKey::CorsOrigins => "s3.cors_origins",
            SettingKey::DropLeadingSlash => "s3.drop_leading_slash",
            SettingKey::WebsiteDomains => "website.domains",
            SettingKey::LikeMinio => "like_minio",
            SettingKey::StandIns => "stand_ins",
            SettingKey::SingleCopyWrites => "single_copy_writes",
            SettingKey::RebuildAfter => "repair.after_minutes",
            SettingKey::RebuildZoneAfter => "repair.zone_after_minutes",
            SettingKey::CollectAfter => "repair.reclaim_after_seconds",
            SettingKey::MetricsBuckets => "metrics.buckets",
            SettingKey::Audit => "audit",
            SettingKey::AuditDays => "audit_days",
        }
    }

    /// `value` as an operator would write it after `KEY=`.
    pub fn print(self, value: &SettingValue) -> String {
        let unit_s = if self == SettingKey::CollectAfter { 1.0 } else { 60.0 };
        match value {
            SettingValue::Flag(flag) => flag.to_string(),
            SettingValue::Count(count) => count.to_string(),
            SettingValue::Delay(Some(delay)) => (delay.as_secs_f64() / unit_s).to_string(),
            SettingValue::Delay(None) => "auto".to_owned(),
            SettingValue::List(entries) => entries.join(","),
            SettingValue::Word(word) => word.clone(),
        }
    }
}

impl SettingValue {
    /// A list of `entries`, sorted and without repeats.
    pub fn list<T: ToString>(entries: &[T]) -> SettingValue {
        let sorted: std::collections::BTreeSet<String> = entries.iter().map(ToString::to_string).collect();
        SettingValue::List(sorted.into_iter().collect())
    }
}

impl fmt::Display for SettingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for SettingKey {
    type Err = String;

    fn from_str(text: &str) -> Result<SettingKey, String> {
        if matches!(text, "root-key" | "root_key" | "access_key" | "secret_key" | "s3.credentials_file") {
            return Err("the root key is not changed here: use `keepstone access-key rotate`, or edit the credentials file".to_owned());
        }
        let unknown = || format!("{text:?} is no setting of the cluster. These are: {}", SettingKey::ALL.map(SettingKey::name).join(", "));
        SettingKey::ALL.into_iter().find(|key| key.name() == text).ok_or_else(unknown)
    }
}

impl fmt::Display for AuditMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            AuditMode::Off => "off",
            AuditMode::Changes => "changes",
            AuditMode::All => "all",
        })
    }
}

impl FromStr for AuditMode {
    type Err = String;

    fn from_str(text: &str) -> Result<AuditMode, String> {
        let found = [AuditMode::Off, AuditMode::Changes, AuditMode::All].into_iter().find(|mode| mode.to_string() == text);
        found.ok_or_else(|| format!("{text:?} is none of `changes`, `all` and `off`"))
    }
}
