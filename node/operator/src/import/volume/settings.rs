//! The settings of MinIO's buckets and of its server, as this store takes them.
//!
//! Always holds: a document that is unknown or unreadable is a loss, because it may protect something. Only what narrows rights or
//! deletes less is a warning.

use super::finding::{Severity, VolumeFinding};
use crate::import::bucket_settings::{self, LateSettings};
use crate::import::minio::lifecycle::TranslatedLifecycle;
use crate::import::minio::policy::TranslatedPolicy;
use crate::import::minio::quota;
use crate::import::obstacle::{Attempt, ImportObstacle};
use crate::import::pass::BucketPass;
use crate::operator::Operator;
use access::{Kind, Policy};
use bytes::Bytes;
use control::BucketView;
use minio_volume::BucketSettings;
use remote::Element;
use serde::Deserialize;
use std::collections::BTreeMap;

const UNREADABLE: &str = "it cannot be read";
/// Subsystems of `config.json`, each with the key that turns it on, and what it is.
const SUBSYSTEMS: [(&str, &str, Severity, &str); 10] = [
    ("audit_webhook", "endpoint", Severity::Loss, "an audit target: add it here"),
    ("audit_kafka", "brokers", Severity::Loss, "an audit target: add a webhook here"),
    ("policy_plugin", "url", Severity::Loss, "a plugin that judged requests: only policies do that here"),
    ("policy_opa", "url", Severity::Loss, "a plugin that judged requests: only policies do that here"),
    ("etcd", "endpoints", Severity::Loss, "the users and policies in etcd"),
    ("identity_ldap", "server_addr", Severity::Warning, "users from LDAP cannot sign in"),
    ("identity_openid", "config_url", Severity::Warning, "users from OpenID Connect cannot sign in until the provider is added here"),
    ("identity_plugin", "url", Severity::Warning, "users from a plugin cannot sign in"),
    ("site", "region", Severity::Warning, "set this region here too"),
    ("region", "name", Severity::Warning, "set this region here too"),
];

#[derive(Clone, Default, Debug)]
pub(super) struct TranslatedSettings {
    /// `Enabled` or `Suspended`.
    versioning: Option<&'static str>,
    has_lock: bool,
    encryption: Option<Bytes>,
    /// By subresource.
    late: BTreeMap<&'static str, Bytes>,
    quota_bytes: Option<u64>,
}

/// One line of a subsystem.
#[derive(Deserialize)]
struct ServerSetting {
    key: String,
    value: String,
}

/// By subsystem and target.
type ServerSettings = BTreeMap<String, Option<BTreeMap<String, Option<Vec<ServerSetting>>>>>;

impl TranslatedSettings {
    /// For a bucket whose settings cannot be read. With versioning, it takes all versions, and no client destroys one by mistake.
    pub(super) fn unknown() -> TranslatedSettings {
        TranslatedSettings { versioning: Some("Enabled"), ..TranslatedSettings::default() }
    }

    /// It does no I/O.
    pub(super) fn new(bucket: &str, stored: &BucketSettings) -> (TranslatedSettings, Vec<VolumeFinding>) {
        let mut settings = TranslatedSettings { has_lock: stored.has_lock_flag, ..TranslatedSettings::default() };
        let mut findings = Vec::new();
        for (name, bytes) in &stored.documents {
            let finding = |severity, why: &str| VolumeFinding::new(severity, format!("its setting {name}: {why}")).in_bucket(bucket);
            match settings.add(bucket, name, bytes) {
                Ok(warnings) => findings.extend(warnings.iter().map(|why| finding(Severity::Warning, why))),
                Err(why) => findings.push(finding(Severity::Loss, why)),
            }
        }
        if settings.has_lock {
            settings.versioning = Some("Enabled");
        }
        (settings, findings)
    }

    /// Returns warnings. Fails with the reason for a loss.
    fn add(&mut self, bucket: &str, name: &str, bytes: &[u8]) -> Result<Vec<String>, &'static str> {
        let document = || Element::parse(bytes).map_err(|_| UNREADABLE);
        let mut warnings = Vec::new();
        match name {
            "VersioningConfigXML" => {
                let document = document()?;
                self.versioning = ["Enabled", "Suspended"].into_iter().find(|status| document.text_of("Status") == Some(*status));
                if document.child("ExcludedPrefixes").is_some() || document.text_of("ExcludeFolders") == Some("true") {
                    warnings.push("the prefixes and folders that it excludes get versions here too".to_owned());
                }
            }
            "ObjectLockConfigXML" => {
                self.has_lock |= document()?.text_of("ObjectLockEnabled") == Some("Enabled");
                self.late.insert("object-lock", Bytes::copy_from_slice(bytes));
            }
            "TaggingConfigXML" => _ = self.late.insert("tagging", Bytes::copy_from_slice(bytes)),
            "EncryptionConfigXML" => self.encryption = Some(Bytes::copy_from_slice(bytes)),
            "QuotaConfigJSON" => self.quota_bytes = quota::decode(bytes).map_err(|_| UNREADABLE)?,
            "LifecycleConfigXML" => {
                let lifecycle = TranslatedLifecycle::new(&document()?);
                self.late.extend(lifecycle.document.map(|text| ("lifecycle", Bytes::from(text))));
                warnings.extend(lifecycle.losses.into_iter().chain(lifecycle.delays));
            }
            "PolicyConfigJSON" => {
                let original: serde_json::Value = serde_json::from_slice(bytes).map_err(|_| UNREADABLE)?;
                // At MinIO it applies only to unsigned requests. Untranslated, it would give its rights to every key.
                let policy = TranslatedPolicy::new(&original, Some(bucket));
                let checked = policy.and_then(|policy| {
                    let text = policy.to_bucket_policy();
                    warnings.extend(policy.losses);
                    text.map(|text| Policy::parse(Kind::Bucket(bucket), &text).map(|_| text.clone()).map_err(|why| why.to_string()))
                        .transpose()
                });
                match checked {
                    Ok(text) => self.late.extend(text.map(|text| ("policy", Bytes::from(text)))),
                    Err(why) => warnings.push(format!("{why}. The bucket is private here")),
                }
            }
            "NotificationConfigXML" if document().is_ok_and(|document| document.children.is_empty()) => {}
            "NotificationConfigXML" => warnings.push("no events are sent until notifications are set up here".to_owned()),
            "ReplicationConfigXML" => return Err("nothing is replicated until replication is set up here"),
            // They only name the remotes of the replication rules.
            "BucketTargetsConfigJSON" | "BucketTargetsConfigMetaJSON" => {}
            _ => return Err("this release does not know it"),
        }
        Ok(warnings)
    }

    /// Sets versioning and object lock, which the copies need.
    pub(super) async fn protect(&self, pass: &BucketPass<()>, view: &BucketView) -> Attempt<()> {
        bucket_settings::protect(pass, view, self.versioning, self.has_lock).await
    }

    /// Sets the others, and logs those that the store refuses. They come after the last copy: a default retention or encryption would
    /// apply to objects that had none at MinIO.
    pub(super) async fn apply(&self, pass: &BucketPass<()>, operator: &Operator, view: &BucketView) -> Attempt<()> {
        match bucket_settings::encrypt(pass, view, self.encryption.clone()).await {
            Err(obstacle) if obstacle.ends_pass() => return Err(obstacle),
            Err(obstacle) => pass.log.note_obstacle(None, None, &ImportObstacle::LeftOut(format!("its `encryption` setting: {obstacle}"))),
            Ok(()) => {}
        }
        self.late_settings().apply(pass, operator).await
    }

    pub(super) fn late_settings(&self) -> LateSettings {
        LateSettings::translated(&self.late, self.quota_bytes)
    }
}

/// What the store does not take over from the JSON of `config.json`. No finding quotes a value, which may be a secret.
pub(super) fn server_findings(json: &[u8]) -> Vec<VolumeFinding> {
    let Ok(settings) = serde_json::from_slice::<ServerSettings>(json) else {
        return vec![VolumeFinding::new(Severity::Loss, "MinIO's config.json has an unknown form")];
    };
    let mut findings = Vec::new();
    for (subsystem, targets) in &settings {
        for (target, lines) in targets.iter().flatten() {
            let value = |key: &str| lines.iter().flatten().find(|line| line.key == key).map_or("", |line| line.value.as_str());
            let known = SUBSYSTEMS.into_iter().find(|(name, key, ..)| *name == subsystem.as_str() && !value(key).is_empty());
            let (severity, what) = match known {
                _ if value("enable") == "off" => continue,
                Some((_, _, severity, what)) => (severity, what),
                None if subsystem == "api" && value("root_access") == "off" => {
                    (Severity::Loss, "the root key was disabled, but works here")
                }
                None if subsystem.starts_with("notify_") => (Severity::Warning, "this target gets no events until it is added here"),
                None => continue,
            };
            let suffix = if target == "_" { String::new() } else { format!(":{target}") };
            findings.push(VolumeFinding::new(severity, format!("MinIO's setting {subsystem}{suffix}: {what}")));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn translate(name: &str, document: &str) -> (TranslatedSettings, Vec<Severity>) {
        let stored = BucketSettings { documents: [(name.to_owned(), document.as_bytes().to_vec())].into(), ..BucketSettings::default() };
        let (settings, findings) = TranslatedSettings::new("site", &stored);
        (settings, findings.iter().map(|finding| finding.severity).collect())
    }

    #[test]
    fn a_public_policy_gives_nothing_to_signed_requests() {
        let statement =
            json!({ "Effect": "Allow", "Principal": { "AWS": ["*"] }, "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::site/*"] });
        let (settings, findings) = translate("PolicyConfigJSON", &json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string());
        assert!(findings.is_empty(), "{findings:?}");
        assert!(str::from_utf8(&settings.late["policy"]).unwrap().contains("Condition"));
    }

    #[test]
    fn what_may_protect_a_bucket_is_a_loss_if_it_cannot_be_brought() {
        for (name, document) in
            [("ObjectLockConfigXML", "<"), ("QuotaConfigJSON", "{"), ("ReplicationConfigXML", "<a/>"), ("NewConfig", "a")]
        {
            assert_eq!(translate(name, document).1, [Severity::Loss], "{name}");
        }
    }

    #[test]
    fn only_the_server_settings_that_are_on_are_named_and_without_their_values() {
        let line = |key: &str, value: &str| json!({ "key": key, "value": value });
        let settings = json!({
            "api": { "_": [line("root_access", "off")] },
            "audit_webhook": { "_": [line("enable", "off"), line("endpoint", "secret")], "log": [line("endpoint", "secret")] },
            "cache": { "_": null },
            "notify_nats": { "_": [line("enable", "off")], "bus": [line("enable", "on")] },
            "policy_plugin": { "_": [line("url", "")] },
        });
        let findings = server_findings(settings.to_string().as_bytes());
        assert_eq!(Vec::from_iter(findings.iter().map(|finding| finding.severity)), [Severity::Loss, Severity::Loss, Severity::Warning]);
        assert!(findings[1].reason.contains("audit_webhook:log") && !findings[1].reason.contains("secret"));
    }
}
