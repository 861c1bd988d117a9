//! Routes for the settings of the cluster.

use crate::call::{Call, Outcome, Page};
use crate::fault::Fault;
use crate::schema::Schema::{Described, List, Object, Text};
use crate::schema::{COUNT, Fields, Schema};
use crate::state::ANSWER_WAIT;
use control::settings::SettingKey;
use node_local::stated_settings::parse_value;
use node_operator::operator::{SettingsChange, ShownSetting};

pub(super) const SETTING: Fields =
    &[("key", Text), ("value?", Text), ("source", Text), ("default", Text), ("nodes", Described("Each node's value, if they differ"))];
pub(super) const CHANGED: Schema = Object(&[("revision", COUNT), ("unconfirmed", List(&COUNT))]);
pub(super) const CHANGE: Fields = &[
    ("s3.domains?", Text),
    ("s3.trusted_proxies?", Text),
    ("s3.presigned_v2?", Text),
    ("s3.any_region?", Text),
    ("s3.cors_origins?", Text),
    ("s3.drop_leading_slash?", Text),
    ("website.domains?", Text),
    ("like_minio?", Text),
    ("stand_ins?", Text),
    ("single_copy_writes?", Text),
    ("repair.after_minutes?", Text),
    ("repair.zone_after_minutes?", Text),
    ("repair.reclaim_after_seconds?", Text),
    ("metrics.buckets?", Text),
    ("audit?", Text),
    ("audit_days?", Text),
];

pub(super) async fn list_settings(call: &Call) -> Outcome<Page<ShownSetting>> {
    Ok(call.page(call.operator().settings(ANSWER_WAIT).await?, |setting| setting.key.to_owned()))
}

pub(super) async fn change_settings(call: &Call) -> Outcome<SettingsChange> {
    let mut changes = Vec::new();
    for key in SettingKey::ALL.into_iter().filter(|key| call.input.get(key.name()).is_some()) {
        let value = call.optional(key.name()).map(|text| parse_value(key, text)).transpose();
        changes.push((key, value.map_err(|why| Fault::invalid(&why))?));
    }
    Ok(call.operator().change_settings(&changes, ANSWER_WAIT).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_route_takes_every_setting() {
        assert_eq!(Vec::from_iter(CHANGE.iter().map(|(name, _)| name.trim_end_matches('?'))), SettingKey::ALL.map(SettingKey::name));
    }
}
