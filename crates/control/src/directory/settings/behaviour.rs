//! [`Behaviour`]: the values of all settings of the cluster at one moment. A request uses one of them from its start to its end.

use super::key::{AuditMode, SettingKey, SettingValue};
use crate::policy::stand_in::{StandInRules, StandIns};
use access::Network;
use std::time::Duration;

/// A whole zone waits this many times as long as a drive, unless it has a delay of its own.
const ZONE_FACTOR: u32 = 6;

/// How the cluster answers clients, and how it looks after its data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Behaviour {
    /// Base domains of virtual-host style requests. All others are path style.
    pub domains: Vec<String>,
    /// Peers whose `X-Forwarded-For` and `X-Forwarded-Proto` are believed.
    pub trusted_proxies: Vec<Network>,
    /// Accept presigned queries of signature version 2.
    pub presigned_v2: bool,
    /// Accept signatures and new buckets for any region. Answers and policies still see the cluster's region.
    pub any_region: bool,
    /// The origins that a bucket without CORS rules allows, each with at most one `*`.
    pub cors_origins: Vec<String>,
    /// Serve the key `/a//b` as `a/b`, as MinIO does, once a scan has found no key or policy with a leading slash.
    pub drop_leading_slash: bool,
    /// Base domains of websites. Any other host is the name of a bucket.
    pub website_domains: Vec<String>,
    /// Follow MinIO where S3 refuses. Where ACLs are off, an upload or CreateBucket may state any ACL, which is not stored, and
    /// PutBucketAcl accepts `private`. A caller without `s3:ListAllMyBuckets` gets the buckets that it may list.
    /// The S3 port also serves MinIO's admin API.
    pub like_minio: bool,
    /// The schemes that may stand in for the class during an outage.
    pub stand_ins: StandIns,
    /// Take all writes while only one drive is online, unless [`Behaviour::stand_ins`] demands full parity.
    pub single_copy_writes: bool,
    /// The delay before the slots of a closed drive or a silent node are rebuilt elsewhere. Most reboots take less than the default.
    pub rebuild_after: Duration,
    /// The same for a whole zone. Read it through [`Behaviour::zone_delay`].
    pub rebuild_zone_after: Option<Duration>,
    /// The minimum delay before the space of deleted objects is reclaimed. Reads in progress extend it.
    pub collect_after: Duration,
    /// The most buckets that the metrics name. With 0, nothing is counted by bucket.
    pub metrics_buckets: u16,
    pub audit: AuditMode,
    /// How long audit records are kept.
    pub audit_days: u32,
}

impl Default for Behaviour {
    fn default() -> Behaviour {
        Behaviour {
            domains: Vec::new(),
            trusted_proxies: Vec::new(),
            presigned_v2: true,
            any_region: false,
            cors_origins: Vec::new(),
            drop_leading_slash: false,
            website_domains: Vec::new(),
            like_minio: false,
            stand_ins: StandIns::Any,
            single_copy_writes: false,
            rebuild_after: Behaviour::REBUILD_AFTER,
            rebuild_zone_after: None,
            collect_after: Behaviour::COLLECT_AFTER,
            metrics_buckets: 0,
            audit: AuditMode::Changes,
            audit_days: 90,
        }
    }
}

impl Behaviour {
    /// The default of [`Behaviour::rebuild_after`].
    pub const REBUILD_AFTER: Duration = Duration::from_mins(10);
    /// The default of [`Behaviour::collect_after`].
    pub const COLLECT_AFTER: Duration = Duration::from_secs(60);

    /// The value of `key`, as it is stored and compared.
    pub fn get(&self, key: SettingKey) -> SettingValue {
        match key {
            SettingKey::Domains => SettingValue::list(&self.domains),
            SettingKey::TrustedProxies => SettingValue::list(&self.trusted_proxies),
            SettingKey::PresignedV2 => SettingValue::Flag(self.presigned_v2),
            SettingKey::AnyRegion => SettingValue::Flag(self.any_region),
            SettingKey::CorsOrigins => SettingValue::list(&self.cors_origins),
            SettingKey::DropLeadingSlash => SettingValue::Flag(self.drop_leading_slash),
            SettingKey::WebsiteDomains => SettingValue::list(&self.website_domains),
            SettingKey::LikeMinio => SettingValue::Flag(self.like_minio),
            SettingKey::StandIns => SettingValue::Word(if self.stand_ins == StandIns::Any { "any" } else { "full-parity" }.to_owned()),
            SettingKey::SingleCopyWrites => SettingValue::Flag(self.single_copy_writes),
            SettingKey::RebuildAfter => SettingValue::Delay(Some(self.rebuild_after)),
            SettingKey::RebuildZoneAfter => SettingValue::Delay(self.rebuild_zone_after),
            SettingKey::CollectAfter => SettingValue::Delay(Some(self.collect_after)),
            SettingKey::MetricsBuckets => SettingValue::Count(self.metrics_buckets.into()),
            SettingKey::Audit => SettingValue::Word(self.audit.to_string()),
            SettingKey::AuditDays => SettingValue::Count(self.audit_days),
        }
    }

    /// Takes `value` for `key`. If the key cannot have that value, [`get`](Self::get) returns another afterwards.
    pub fn set(&mut self, key: SettingKey, value: &SettingValue) {
        use SettingValue::{Count, Delay, Flag, List, Word};
        match (key, value) {
            (SettingKey::Domains, List(list)) => self.domains.clone_from(list),
            (SettingKey::TrustedProxies, List(list)) => {
                self.trusted_proxies = list.iter().filter_map(|text| Network::parse(text)).collect()
            }
            (SettingKey::PresignedV2, Flag(flag)) => self.presigned_v2 = *flag,
            (SettingKey::AnyRegion, Flag(flag)) => self.any_region = *flag,
            (SettingKey::CorsOrigins, List(list)) => self.cors_origins.clone_from(list),
            (SettingKey::DropLeadingSlash, Flag(flag)) => self.drop_leading_slash = *flag,
            (SettingKey::WebsiteDomains, List(list)) => self.website_domains.clone_from(list),
            (SettingKey::LikeMinio, Flag(flag)) => self.like_minio = *flag,
            (SettingKey::StandIns, Word(word)) => self.stand_ins = if word == "any" { StandIns::Any } else { StandIns::FullParity },
            (SettingKey::SingleCopyWrites, Flag(flag)) => self.single_copy_writes = *flag,
            (SettingKey::RebuildAfter, Delay(Some(delay))) => self.rebuild_after = *delay,
            (SettingKey::RebuildZoneAfter, Delay(delay)) => self.rebuild_zone_after = *delay,
            (SettingKey::CollectAfter, Delay(Some(delay))) => self.collect_after = *delay,
            (SettingKey::MetricsBuckets, Count(count)) => self.metrics_buckets = u16::try_from(*count).unwrap_or(u16::MAX),
            (SettingKey::Audit, Word(word)) => self.audit = word.parse().unwrap_or(self.audit),
            (SettingKey::AuditDays, Count(count)) => self.audit_days = *count,
            _ => {}
        }
    }

    /// The rules for writing during an outage.
    pub fn stand_in_rules(&self) -> StandInRules {
        StandInRules::new(self.stand_ins, self.single_copy_writes)
    }

    /// The delay before a whole zone is rebuilt. It is never below that of a drive, although two files may have set one delay each.
    pub fn zone_delay(&self) -> Duration {
        self.rebuild_zone_after.map_or(self.rebuild_after.saturating_mul(ZONE_FACTOR), |zone| zone.max(self.rebuild_after))
    }
}

impl SettingKey {
    /// The value that applies unless a file or a command gives another.
    pub fn default_value(self) -> SettingValue {
        Behaviour::default().get(self)
    }
}
