//! A declared bucket, and S3's documents for its settings.

use super::document::{element, is_same, leaves};
use super::events::{self, DeclaredEventRule};
use super::inputs::{Inputs, require};
use super::quota::DeclaredQuota;
use crate::cli::Failure;
use access::{Kind, Policy};
use control::BucketView;
use node_local::plural::count;
use serde::Deserialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::path::PathBuf;

const NAME_RULE: &str = "a bucket's name has 3 to 63 lower-case letters, digits, dots and hyphens, and none of S3's reserved forms";
const METHODS: [&str; 5] = ["GET", "PUT", "POST", "DELETE", "HEAD"];

/// A setting that is not named stays as it is.
#[derive(Deserialize, Default, Clone)]
#[serde(deny_unknown_fields, expecting = "a table with `name`")]
pub(crate) struct DeclaredBucket {
    pub(super) name: String,
    pub(super) account: Option<String>,
    pub(super) versioning: Option<bool>,
    pub(super) object_lock: Option<bool>,
    retention: Option<Retention>,
    pub(super) encryption: Option<bool>,
    encryption_key: Option<String>,
    pub(super) public: Option<BTreeSet<PublicRight>>,
    pub(super) policy: Option<String>,
    policy_file: Option<PathBuf>,
    tags: Option<BTreeMap<String, String>>,
    cors: Option<Vec<CorsRule>>,
    lifecycle: Option<Vec<LifecycleRule>>,
    website: Option<Website>,
    pub(super) events: Option<Vec<DeclaredEventRule>>,
    #[serde(default)]
    pub(super) quota: DeclaredQuota,
    /// It comes from a flag, so a restart must not undo what was set since.
    #[serde(skip)]
    pub(super) is_only_if_missing: bool,
}

/// What anybody may do in a bucket, without a key.
#[derive(Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "lowercase")]
pub(crate) enum PublicRight {
    Read,
    List,
    Write,
}

#[derive(Deserialize, Clone)]
#[serde(deny_unknown_fields, expecting = "a table with `mode` and `days`")]
struct Retention {
    mode: String,
    days: NonZeroU16,
}

#[derive(Deserialize, Clone)]
#[serde(deny_unknown_fields, expecting = "a table with `origins` and `methods`")]
struct CorsRule {
    #[serde(deserialize_with = "node_local::config::cors_origins")]
    origins: Vec<String>,
    methods: Vec<String>,
    #[serde(default)]
    headers: Vec<String>,
    #[serde(default)]
    expose: Vec<String>,
    max_age_seconds: Option<u32>,
}

#[derive(Deserialize, Clone)]
#[serde(deny_unknown_fields, expecting = "a table such as { expire_days = 7 }")]
struct LifecycleRule {
    #[serde(default)]
    prefix: String,
    expire_days: Option<NonZeroU16>,
    noncurrent_expire_days: Option<NonZeroU16>,
    abort_uploads_days: Option<NonZeroU16>,
    transition: Option<Transition>,
}

#[derive(Deserialize, Clone)]
#[serde(deny_unknown_fields, expecting = "a table with `days` and `class`")]
struct Transition {
    days: u16,
    class: String,
}

#[derive(Deserialize, Clone)]
#[serde(deny_unknown_fields, expecting = "a table with `index`")]
struct Website {
    index: String,
    error: Option<String>,
}

/// One setting of a bucket.
pub(super) struct Setting {
    /// S3's name for it.
    pub subresource: &'static str,
    pub document: String,
    /// What it does, for people.
    pub effect: String,
}

impl DeclaredBucket {
    /// Parses `NAME[:public]`.
    pub(crate) fn of_flag(text: &str) -> Result<DeclaredBucket, String> {
        match text.split_once(':') {
            None => DeclaredBucket::if_missing(text, &[]),
            Some((name, "public")) => DeclaredBucket::if_missing(name, &[PublicRight::Read]),
            Some(_) => Err("write NAME or NAME:public".to_owned()),
        }
    }

    /// A bucket that is created with these `rights`, unless it exists.
    pub(crate) fn if_missing(name: &str, rights: &[PublicRight]) -> Result<DeclaredBucket, String> {
        if !gateway::is_bucket_name(name) {
            return Err(format!("{name:?}: {NAME_RULE}"));
        }
        let public = (!rights.is_empty()).then(|| rights.iter().copied().collect());
        Ok(DeclaredBucket { name: name.to_owned(), public, is_only_if_missing: true, ..DeclaredBucket::default() })
    }

    /// Reads its policy, and checks its settings.
    pub(super) fn resolve(&mut self, inputs: &mut Inputs<'_>) -> Result<(), Failure> {
        require(gateway::is_bucket_name(&self.name), NAME_RULE)?;
        let policies = [self.public.is_some(), self.policy.is_some(), self.policy_file.is_some()];
        require(policies.into_iter().filter(|given| *given).count() <= 1, "give only one of `public`, `policy` and `policy_file`")?;
        if let Some(file) = &self.policy_file {
            self.policy = Some(inputs.document(file)?);
        }
        self.policy.as_ref().map(|text| Policy::parse(Kind::Bucket(&self.name), text)).transpose()?;
        if self.object_lock == Some(true) {
            require(*self.versioning.get_or_insert(true), "Object Lock needs versioning")?;
        }
        if let Some(Retention { mode, .. }) = &mut self.retention {
            mode.make_ascii_uppercase();
            require(matches!(mode.as_str(), "GOVERNANCE" | "COMPLIANCE"), "the mode of `retention` is governance or compliance")?;
            require(self.object_lock == Some(true), "`retention` needs `object_lock = true`")?;
        }
        require(self.encryption_key.is_none() || self.encryption == Some(true), "`encryption_key` needs `encryption = true`")?;
        require(self.quota.buckets.is_none(), "only an account can have a quota on buckets")?;
        let lengths = [self.tags.as_ref().map(BTreeMap::len), self.cors.as_ref().map(Vec::len), self.lifecycle.as_ref().map(Vec::len)];
        require(
            !lengths.contains(&Some(0)),
            "`tags`, `cors` and `lifecycle` must not be empty. To remove a lifecycle, leave it out and give --prune",
        )?;
        events::check(self.events.as_deref().unwrap_or_default())?;
        for CorsRule { origins, methods, .. } in self.cors.iter_mut().flatten() {
            methods.iter_mut().for_each(|method| method.make_ascii_uppercase());
            let is_valid = !origins.is_empty() && !methods.is_empty() && methods.iter().all(|method| METHODS.contains(&method.as_str()));
            require(is_valid, "a CORS rule needs `origins`, and `methods` out of GET, PUT, POST, DELETE and HEAD")?;
        }
        require(
            self.lifecycle.iter().flatten().all(|rule| !rule.actions().is_empty()),
            "a lifecycle rule needs an action, such as `expire_days`",
        )
    }

    /// In the order in which to set them: those that protect objects first, and last the policy, which may deny further changes.
    pub(super) fn settings(&self) -> Vec<Setting> {
        let mut settings = Vec::new();
        let mut add = |subresource, root: &str, content: String, effect: String| {
            settings.push(Setting { subresource, document: element(root, &content), effect });
        };
        if let Some(Retention { mode, days }) = &self.retention {
            let rule = element("Rule", &element("DefaultRetention", &(leaves("Mode", [mode]) + &leaves("Days", [days]))));
            let effect = format!("new versions are locked for {} in {mode} mode", count(days.get().into(), "day"));
            add("object-lock", "ObjectLockConfiguration", leaves("ObjectLockEnabled", ["Enabled"]) + &rule, effect);
        }
        if self.encryption == Some(true) {
            let algorithm = leaves("SSEAlgorithm", [if self.encryption_key.is_some() { "aws:kms" } else { "AES256" }]);
            let applied = element("ApplyServerSideEncryptionByDefault", &(algorithm + &leaves("KMSMasterKeyID", &self.encryption_key)));
            let rule = element("Rule", &(applied + &leaves("BucketKeyEnabled", [false])));
            add("encryption", "ServerSideEncryptionConfiguration", rule, "new objects are encrypted".to_owned());
        }
        if let Some(tags) = &self.tags {
            let set: String = tags.iter().map(|(key, value)| element("Tag", &(leaves("Key", [key]) + &leaves("Value", [value])))).collect();
            add("tagging", "Tagging", element("TagSet", &set), count(tags.len() as u64, "tag"));
        }
        if let Some(rules) = &self.cors {
            let origins = Vec::from_iter(rules.iter().map(|rule| rule.origins.join(", "))).join("; ");
            add("cors", "CORSConfiguration", rules.iter().map(CorsRule::document).collect(), format!("for {origins}"));
        }
        if let Some(Website { index, error }) = &self.website {
            let error: String = error.iter().map(|key| element("ErrorDocument", &leaves("Key", [key]))).collect();
            add("website", "WebsiteConfiguration", element("IndexDocument", &leaves("Suffix", [index])) + &error, format!("index {index}"));
        }
        if let Some(rules) = &self.lifecycle {
            let (documents, effects): (String, Vec<_>) = rules.iter().zip(1..).map(|(rule, number)| rule.describe(number)).unzip();
            add("lifecycle", "LifecycleConfiguration", documents, effects.join("; "));
        }
        settings.extend(self.policy.clone().map(|document| {
            let is_public = Policy::parse(Kind::Bucket(&self.name), &document).is_ok_and(|policy| policy.is_public());
            Setting { subresource: "policy", document, effect: if is_public { "PUBLIC" } else { "not public" }.to_owned() }
        }));
        settings.extend(self.public.iter().filter(|rights| !rights.is_empty()).map(|rights| self.granting(rights.iter().copied())));
        settings
    }

    /// Whether it has a document for the setting of this name.
    pub(super) fn declares(&self, subresource: &str) -> bool {
        self.settings().iter().any(|setting| setting.subresource == subresource)
    }

    /// Whether it declares an encryption, lock or policy that `present` is not seen to have. A view shows no key and no retention.
    pub(super) fn may_lack_protection(&self, present: Option<&BucketView>) -> bool {
        let is_encrypted = self.encryption_key.is_none() && present.is_some_and(|view| view.access.encryption.is_some());
        let is_locked = self.retention.is_none() && present.is_some_and(|view| view.access.lock.is_some());
        let old_policy = present.and_then(|view| view.access.policy.as_deref()).map_or("", access::unmarked);
        (self.encryption == Some(true) && !is_encrypted)
            || (self.object_lock == Some(true) && !is_locked)
            || self.policy.as_ref().is_some_and(|policy| !is_same(policy, old_policy))
    }

    /// Whether `policy` is one that `public` makes, so that nothing else is lost with it.
    pub(super) fn is_made_by_public(&self, policy: &str) -> bool {
        self.rights_of(policy).is_some()
    }

    /// Whether an earlier `public` may still grant what this one takes away. `policy` is the bucket's, or `None` if that is not known.
    pub(super) fn may_stay_too_public(&self, policy: Option<&str>) -> bool {
        let Some(declared) = self.public.as_ref().filter(|_| !self.is_only_if_missing) else { return false };
        policy.is_none_or(|policy| self.rights_of(policy).is_some_and(|granted| !granted.is_subset(declared)))
    }

    /// The value of `public` that makes `policy`.
    fn rights_of(&self, policy: &str) -> Option<BTreeSet<PublicRight>> {
        let all = [(1, PublicRight::Read), (2, PublicRight::List), (4, PublicRight::Write)];
        let subset = |bits: u8| all.into_iter().filter(move |(bit, _)| bits & bit != 0).map(|(_, right)| right);
        (1..8u8).find(|bits| is_same(&self.granting(subset(*bits)).document, policy)).map(|bits| subset(bits).collect())
    }

    fn granting(&self, rights: impl Iterator<Item = PublicRight>) -> Setting {
        let (mut verbs, mut statements) = (Vec::new(), Vec::new());
        for right in rights {
            // `mc anonymous get` reports a bucket as writable only if it grants all of these actions.
            let (verb, on_bucket, on_objects): (&str, &[&str], &[&str]) = match right {
                PublicRight::Read => ("read", &[], &["s3:GetObject"]),
                PublicRight::List => ("list", &["s3:GetBucketLocation", "s3:ListBucket"], &[]),
                PublicRight::Write => (
                    "WRITE and DELETE",
                    &["s3:GetBucketLocation", "s3:ListBucketMultipartUploads"],
                    &["s3:AbortMultipartUpload", "s3:DeleteObject", "s3:ListMultipartUploadParts", "s3:PutObject"],
                ),
            };
            verbs.push(verb);
            for (actions, below) in [(on_bucket, ""), (on_objects, "/*")].into_iter().filter(|(actions, _)| !actions.is_empty()) {
                let resource = format!("arn:aws:s3:::{}{below}", self.name);
                statements.push(json!({"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": actions, "Resource": [resource]}));
            }
        }
        let document = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
        Setting { subresource: "policy", document, effect: format!("ANYBODY may {} its objects", verbs.join(", ")) }
    }
}

impl CorsRule {
    fn document(&self) -> String {
        let lists = [
            ("AllowedOrigin", &self.origins),
            ("AllowedMethod", &self.methods),
            ("AllowedHeader", &self.headers),
            ("ExposeHeader", &self.expose),
        ];
        let lists = lists.map(|(name, texts)| leaves(name, texts.iter().map(|text| text.trim())));
        element("CORSRule", &(lists.concat() + &leaves("MaxAgeSeconds", self.max_age_seconds)))
    }
}

impl LifecycleRule {
    /// Its element and its effect.
    fn describe(&self, number: u32) -> (String, String) {
        let (actions, effects): (String, Vec<_>) = self.actions().into_iter().unzip();
        let head = leaves("ID", [format!("rule-{number}")])
            + &leaves("Status", ["Enabled"])
            + &element("Filter", &leaves("Prefix", [&self.prefix]));
        let place = if self.prefix.is_empty() { "in the whole bucket".to_owned() } else { format!("under {:?}", self.prefix) };
        (element("Rule", &(head + &actions)), format!("{place}, {}", effects.join(", ")))
    }

    /// The element and the effect of each action.
    fn actions(&self) -> Vec<(String, String)> {
        let endings = [
            (self.expire_days, "Expiration", "Days", "objects are DELETED"),
            (self.noncurrent_expire_days, "NoncurrentVersionExpiration", "NoncurrentDays", "old versions are DELETED"),
            (self.abort_uploads_days, "AbortIncompleteMultipartUpload", "DaysAfterInitiation", "uploads are aborted"),
        ];
        let endings = endings.into_iter().filter_map(|(days, action, field, effect)| {
            Some((element(action, &leaves(field, days)), format!("{effect} after {}", count(days?.get().into(), "day"))))
        });
        let moves = self.transition.iter().map(|Transition { days, class }| {
            let effect = format!("objects move to {class} after {}", count((*days).into(), "day"));
            (element("Transition", &(leaves("Days", [days]) + &leaves("StorageClass", [class]))), effect)
        });
        moves.chain(endings).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::PublicRight::{Read, Write};
    use super::{DeclaredBucket, PublicRight};

    #[test]
    fn a_bucket_stays_too_public_only_if_its_file_takes_a_right_away() {
        let by_flag = DeclaredBucket::if_missing("site", &[Read]).unwrap();
        let by_file = DeclaredBucket { is_only_if_missing: false, ..by_flag.clone() };
        let policy = |rights: &[PublicRight]| by_file.granting(rights.iter().copied()).document;
        assert!(by_file.may_stay_too_public(Some(policy(&[Read, Write]).as_str())));
        assert!(by_file.may_stay_too_public(None));
        assert!(!by_file.may_stay_too_public(Some(policy(&[Read]).as_str())));
        assert!(!by_file.may_stay_too_public(Some("")));
        assert!(!by_flag.may_stay_too_public(None));
    }
}
