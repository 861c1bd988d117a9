//! [`StatedSettings`]: what one node's file, flags and variables say about the [settings of the cluster](control::settings).
//!
//! The cluster obeys a line that was added, changed or removed. So it matters which keys have a line, and not only what their values are.

use crate::config::{self, ClusterFile, NodeFile, Repair};
use control::settings::{Behaviour, SettingKey, SettingValue, Statement};
use placement::RebuildDelays;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most entries of a list, and the longest entry, in a command. Four such lists fit into the row.
const ENTRIES_MAX: usize = 100;
const ENTRY_BYTES_MAX: usize = 270;

/// The longest delay for a zone that an operator may set: 30 days.
const ZONE_AFTER_MINUTES_MAX: u32 = 30 * 1440;

/// The age of the oldest read reaches the collector in two messages, and each may be 10 s late. A configured delay must cover both.
const RECLAIM_AFTER_SECONDS_MIN: u32 = 30;
/// The delay starts over with each new partition leader, so a much longer one might never end.
const RECLAIM_AFTER_SECONDS_MAX: u32 = 86_400;

/// A delay is out of its bounds.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("`[repair] zone_after_minutes` is {zone}, but must be at least `after_minutes` ({drive}): a zone waits no less than a drive")]
    ZoneBeforeDrive { zone: u32, drive: u32 },
    #[error("`[repair] zone_after_minutes` is {0}, but must be at most {ZONE_AFTER_MINUTES_MAX} (30 days)")]
    ZoneTooLate(u32),
    #[error("`[repair] reclaim_after_seconds` is {0}, but must be at least {RECLAIM_AFTER_SECONDS_MIN}, or reads under way could fail")]
    ReclaimTooSoon(u32),
    #[error("`[repair] reclaim_after_seconds` is {0}, but must be at most {RECLAIM_AFTER_SECONDS_MAX} (a day)")]
    ReclaimTooLate(u32),
}

/// The default states nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StatedSettings {
    /// What the node would do by itself. Each value that is not the default counts as a line.
    pub values: Behaviour,
    /// The keys that count as a line whatever their value is.
    pub written: BTreeSet<SettingKey>,
    /// The node may begin to serve plain HTTP although other nodes have certificates.
    pub is_plain: bool,
    pub serves_websites: bool,
    /// The node has generated its root key, at this start or an earlier one, because it found none.
    pub has_generated_root_key: bool,
}

impl StatedSettings {
    /// Of a node with these files. `written` comes from [`written_keys`].
    pub fn of_files(file: &NodeFile, cluster: &ClusterFile, written: BTreeSet<SettingKey>) -> Result<StatedSettings, Error> {
        let s3 = &file.s3;
        // Earlier releases start with any text here, so an invalid one must not stop an upgrade.
        let domain =
            |text: &String| config::domain(text).inspect_err(|fault| tracing::warn!("ignoring a part of `[s3] domains`: {fault}")).ok();
        let delays = rebuild_after(&file.repair)?;
        let values = Behaviour {
            domains: s3.domains.iter().filter_map(domain).collect(),
            trusted_proxies: s3.trusted_proxies.clone(),
            presigned_v2: s3.presigned_v2,
            any_region: s3.any_region,
            cors_origins: s3.cors_origins.clone(),
            drop_leading_slash: s3.drop_leading_slash,
            website_domains: file.website.iter().flat_map(|website| website.domains.clone()).collect(),
            like_minio: file.like_minio,
            stand_ins: cluster.stand_ins,
            single_copy_writes: file.single_copy_writes,
            rebuild_after: delays.drive,
            rebuild_zone_after: file.repair.zone_after_minutes.map(|_| delays.zone),
            collect_after: collect_after(&file.repair)?,
            metrics_buckets: file.metrics.buckets,
            audit: file.audit,
            audit_days: file.audit_settings().days,
        };
        Ok(StatedSettings { values, written, is_plain: s3.plain, serves_websites: file.website.is_some(), has_generated_root_key: false })
    }

    /// The keys that it has a line for, with their values.
    pub fn lines(&self) -> BTreeMap<SettingKey, SettingValue> {
        let all = SettingKey::ALL.into_iter().map(|key| (key, self.values.get(key)));
        all.filter(|(key, value)| self.written.contains(key) || *value != key.default_value()).collect()
    }

    /// As the root group stores it.
    pub fn statement(&self, has_certificate: bool) -> Statement {
        Statement {
            values: self.lines(),
            has_certificate,
            is_plain: self.is_plain,
            serves_websites: self.serves_websites,
            ..Statement::default()
        }
    }
}

/// Validates the delays before a rebuild. An `after_minutes` of 0 counts as 1.
fn rebuild_after(repair: &Repair) -> Result<RebuildDelays, Error> {
    let minutes = |count: u32| Duration::from_secs(60 * u64::from(count));
    let drive = repair.after_minutes.max(1);
    match repair.zone_after_minutes {
        None => Ok(minutes(drive).into()),
        Some(zone) if zone < drive => Err(Error::ZoneBeforeDrive { zone, drive }),
        Some(zone) if zone > ZONE_AFTER_MINUTES_MAX => Err(Error::ZoneTooLate(zone)),
        Some(zone) => Ok(RebuildDelays { drive: minutes(drive), zone: minutes(zone) }),
    }
}

/// Validates the delay before deleted space is reclaimed.
fn collect_after(repair: &Repair) -> Result<Duration, Error> {
    match repair.reclaim_after_seconds {
        seconds if seconds < RECLAIM_AFTER_SECONDS_MIN => Err(Error::ReclaimTooSoon(seconds)),
        seconds if seconds > RECLAIM_AFTER_SECONDS_MAX => Err(Error::ReclaimTooLate(seconds)),
        seconds => Ok(Duration::from_secs(u64::from(seconds))),
    }
}

/// The keys that have a line in one of these configuration files.
pub fn written_keys(files: &[&toml::Table]) -> BTreeSet<SettingKey> {
    let has = |file: &toml::Table, key: SettingKey| match key.name().split_once('.') {
        Some((section, name)) => file.get(section).is_some_and(|section| section.get(name).is_some()),
        None => file.contains_key(key.name()),
    };
    SettingKey::ALL.into_iter().filter(|key| files.iter().any(|file| has(file, *key))).collect()
}

/// Reads what an operator wrote after `KEY=`, by the rules of the files. Commas separate the entries of a list.
pub fn parse_value(key: SettingKey, text: &str) -> Result<SettingValue, String> {
    parse(key, text.trim()).map_err(|fault| format!("`{key}`: {fault}"))
}

fn parse(key: SettingKey, text: &str) -> Result<SettingValue, String> {
    let number = |least: u32, most: u32| {
        let number = text.parse::<u32>().ok().filter(|number| (least..=most).contains(number));
        number.ok_or_else(|| format!("{text:?} is not a whole number from {least} to {most}"))
    };
    let delay = |delay: Result<Duration, Error>| delay.map(|delay| SettingValue::Delay(Some(delay))).map_err(|error| error.to_string());
    match key {
        SettingKey::Domains | SettingKey::WebsiteDomains => parse_list(text, config::domain),
        SettingKey::TrustedProxies => parse_list(text, config::network),
        SettingKey::CorsOrigins => parse_list(text, config::cors_origin),
        SettingKey::PresignedV2
        | SettingKey::AnyRegion
        | SettingKey::DropLeadingSlash
        | SettingKey::LikeMinio
        | SettingKey::SingleCopyWrites => {
            text.parse::<bool>().map(SettingValue::Flag).map_err(|_| format!("{text:?} is neither `true` nor `false`"))
        }
        SettingKey::StandIns if matches!(text, "any" | "full-parity") => Ok(SettingValue::Word(text.to_owned())),
        SettingKey::StandIns => Err(format!("{text:?} is neither `any` nor `full-parity`")),
        SettingKey::RebuildAfter => {
            let repair = Repair { after_minutes: number(0, u32::MAX)?, ..Repair::default() };
            delay(rebuild_after(&repair).map(|delays| delays.drive))
        }
        SettingKey::RebuildZoneAfter if text == "auto" => Ok(SettingValue::Delay(None)),
        SettingKey::RebuildZoneAfter => {
            let repair = Repair { after_minutes: 1, zone_after_minutes: Some(number(1, u32::MAX)?), ..Repair::default() };
            delay(rebuild_after(&repair).map(|delays| delays.zone))
        }
        SettingKey::CollectAfter => delay(collect_after(&Repair { reclaim_after_seconds: number(0, u32::MAX)?, ..Repair::default() })),
        SettingKey::MetricsBuckets => number(0, u16::MAX.into()).map(SettingValue::Count),
        SettingKey::Audit => text.parse::<control::settings::AuditMode>().map(|mode| SettingValue::Word(mode.to_string())),
        SettingKey::AuditDays => number(1, gateway::audit::AuditSettings::DAYS_MAX).map(SettingValue::Count),
    }
}

fn parse_list<T: ToString>(text: &str, entry: fn(&str) -> Result<T, String>) -> Result<SettingValue, String> {
    let texts: Vec<&str> = text.split(',').filter(|text| !text.trim().is_empty()).collect();
    if texts.len() > ENTRIES_MAX || texts.iter().any(|text| text.len() > ENTRY_BYTES_MAX) {
        return Err(format!("a list has at most {ENTRIES_MAX} entries of at most {ENTRY_BYTES_MAX} bytes"));
    }
    let entries = texts.into_iter().map(entry).collect::<Result<Vec<T>, String>>()?;
    Ok(SettingValue::list(&entries))
}

/// The line that states `value` in its section of a configuration file. `None` for a value that only a missing line gives.
pub fn line(key: SettingKey, value: &SettingValue) -> Option<String> {
    let text = match value {
        SettingValue::Delay(None) => return None,
        SettingValue::List(entries) => toml::Value::from(entries.clone()).to_string(),
        SettingValue::Word(word) => toml::Value::from(word.clone()).to_string(),
        SettingValue::Flag(_) | SettingValue::Count(_) | SettingValue::Delay(Some(_)) => key.print(value),
    };
    Some(format!("{} = {text}", key.name().rsplit('.').next()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    fn stated(top: &str, rest: &str) -> StatedSettings {
        let node = format!("{top}cluster_file='c'\nnode=1\ndrives=[]\n[s3]\nlisten='1'\ncredentials_file='k'\n{rest}");
        let cluster = "id='i'\nsecret_file='s'\nscheme='rs(4,2)'\nnode=[]\n";
        let path = Path::new("n");
        let written = written_keys(&[&config::parse(path, &node).unwrap(), &config::parse(path, cluster).unwrap()]);
        StatedSettings::of_files(&config::parse(path, &node).unwrap(), &config::parse(path, cluster).unwrap(), written).unwrap()
    }

    #[test]
    fn a_file_states_exactly_its_lines_even_one_with_the_default() {
        assert_eq!(stated("", ""), StatedSettings::default());
        let domains = SettingValue::list(&["a.test", "b.test"]);
        let stated =
            stated("like_minio=true\n", &format!("plain=true\nany_region=false\n{}", line(SettingKey::Domains, &domains).unwrap()));
        let lines = [
            (SettingKey::Domains, domains),
            (SettingKey::AnyRegion, SettingValue::Flag(false)),
            (SettingKey::LikeMinio, SettingValue::Flag(true)),
        ];
        assert_eq!(stated.lines(), BTreeMap::from(lines));
        assert!(stated.is_plain);
    }

    #[test]
    fn a_command_takes_what_is_printed_and_keeps_the_bounds_of_the_file() {
        for key in SettingKey::ALL {
            assert_eq!(parse_value(key, &key.print(&key.default_value())), Ok(key.default_value()));
            assert!(parse_value(key, "what?").is_err(), "{key}");
        }
        assert_eq!(parse_value(SettingKey::Domains, "B.test, *.a.test,b.test"), Ok(SettingValue::list(&["a.test", "b.test"])));
        assert_eq!(parse_value(SettingKey::TrustedProxies, "10.0.0.1/32,10.0.0.0/8"), Ok(SettingValue::list(&["10.0.0.0/8", "10.0.0.1"])));
        assert!(parse_value(SettingKey::CollectAfter, "29").is_err() && parse_value(SettingKey::RebuildZoneAfter, "43201").is_err());
        assert!(parse_value(SettingKey::Domains, &"a.test,".repeat(ENTRIES_MAX + 1)).is_err());
    }

    #[test]
    fn a_wrong_number_of_audit_days_is_refused_with_the_true_range() {
        for wrong in ["1.5", "0", "3651"] {
            let error = parse_value(SettingKey::AuditDays, wrong).unwrap_err();
            assert!(error.ends_with("from 1 to 3650"), "{error}");
        }
    }

    fn repair(text: &str) -> Repair {
        crate::config::parse(std::path::Path::new("node.toml"), text).unwrap()
    }

    #[test]
    fn a_zone_waits_six_times_as_long_as_a_drive_unless_it_has_its_own_delay() {
        let minutes = |text: &str| rebuild_after(&repair(text)).map(|after| (after.drive.as_secs() / 60, after.zone.as_secs() / 60));
        assert_eq!(rebuild_after(&repair("")), Ok(Behaviour::REBUILD_AFTER.into()));
        assert_eq!(minutes(""), Ok((10, 60)));
        assert_eq!(minutes("after_minutes = 15"), Ok((15, 90)));
        assert_eq!(minutes("after_minutes = 0"), Ok((1, 6)));
        assert_eq!(minutes("after_minutes = 100000"), Ok((100_000, 600_000)));
        assert_eq!(minutes("zone_after_minutes = 10"), Ok((10, 10)));
        assert_eq!(minutes("zone_after_minutes = 43200"), Ok((10, 43_200)));
        assert_eq!(minutes("zone_after_minutes = 9"), Err(Error::ZoneBeforeDrive { zone: 9, drive: 10 }));
        assert_eq!(minutes("after_minutes = 0\nzone_after_minutes = 0"), Err(Error::ZoneBeforeDrive { zone: 0, drive: 1 }));
        assert_eq!(minutes("zone_after_minutes = 43201"), Err(Error::ZoneTooLate(43_201)));
    }

    #[test]
    fn the_delay_for_deleted_space_is_settable_within_safe_bounds() {
        let after = |seconds: u32| collect_after(&repair(&format!("reclaim_after_seconds = {seconds}")));
        assert_eq!(collect_after(&repair("")), Ok(Behaviour::COLLECT_AFTER));
        assert_eq!(after(30), Ok(Duration::from_secs(30)));
        assert_eq!(after(86_400), Ok(Duration::from_hours(24)));
        assert_eq!(after(86_401), Err(Error::ReclaimTooLate(86_401)));
        let error = after(29).unwrap_err().to_string();
        assert!(error.contains("`[repair] reclaim_after_seconds` is 29, but must be at least 30"), "{error}");
    }
}
