//! Stores a policy of MinIO for users and groups: its translated parts, and its [original text](MinioPolicy).
//!
//! Always holds: the parts, the original and the attachments of all holders change in one edit. So no holder ever has the Allows of one
//! version without its Denies.

use super::glob::covers;
use super::policy::TranslatedPolicy;
use super::rule::{AccessRule, identity_policies};
use crate::operator::{Error, Operator};
use access::{AccountId, Kind, Policy};
use control::directory::accounts::StoredPolicy;
use control::directory::minio_policy::MinioPolicy;
use control::{Directory, Edit, feature};
use runtime::time::{Instant, wall_ms};
use serde_json::Value;

/// As at MinIO.
const TEXT_BYTES_MAX: usize = 20 << 10;
/// The only part of a policy without rights in S3, so that it can be attached. No bucket can have this name.
const INERT: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::-/-"}]}"#;
/// The actions of S3 that MinIO takes in a policy.
const KNOWN_ACTIONS: &str = "AbortMultipartUpload BypassGovernanceRetention CreateBucket DeleteBucket DeleteBucketCors DeleteBucketPolicy \
    DeleteObject DeleteObjectTagging DeleteObjectVersion DeleteObjectVersionTagging ForceDeleteBucket GetBucketCors GetBucketLocation \
    GetBucketNotification GetBucketObjectLockConfiguration GetBucketPolicy GetBucketPolicyStatus GetBucketTagging GetBucketVersioning \
    GetEncryptionConfiguration GetLifecycleConfiguration GetObject GetObjectAttributes GetObjectLegalHold GetObjectRetention \
    GetObjectTagging GetObjectVersion GetObjectVersionAttributes GetObjectVersionForReplication GetObjectVersionTagging \
    GetReplicationConfiguration HeadBucket ListAllMyBuckets ListBucket ListBucketMultipartUploads ListBucketVersions \
    ListMultipartUploadParts ListenBucketNotification ListenNotification PutBucketCors PutBucketNotification \
    PutBucketObjectLockConfiguration PutBucketPolicy PutBucketTagging PutBucketVersioning PutEncryptionConfiguration \
    PutLifecycleConfiguration PutObject PutObjectFanOut PutObjectLegalHold PutObjectRetention PutObjectTagging PutObjectVersionTagging \
    PutReplicationConfiguration ReplicateDelete ReplicateObject ReplicateTags ResetBucketReplicationState RestoreObject";

/// A policy of MinIO that is ready to be stored.
pub(crate) struct StorablePolicy {
    text: String,
    rules: Vec<AccessRule>,
}

impl StorablePolicy {
    /// Fails with the reason if MinIO would refuse `text`, or if it would not keep its whole meaning here.
    pub(crate) fn parse(text: &str) -> Result<StorablePolicy, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("it has more than {TEXT_BYTES_MAX} bytes"));
        }
        let document: Value = serde_json::from_str(text).map_err(|error| format!("it is not JSON: {error}"))?;
        if document["Version"] != "2012-10-17" {
            return Err("its Version must be 2012-10-17".to_owned());
        }
        if document["Statement"].as_array().is_none_or(Vec::is_empty) {
            return Err("it needs a list of statements".to_owned());
        }
        check_statements(&document)?;
        let policy = TranslatedPolicy::new(&document, None)?;
        if !policy.losses.is_empty() {
            return Err(Vec::from_iter(policy.losses).join("; "));
        }
        Ok(StorablePolicy { text: text.to_owned(), rules: policy.rules })
    }

    /// Creates or replaces the policy `name`, and returns the names of its parts. If that changes nothing, nothing is written.
    pub(crate) fn write(&self, name: &str, directory: &Directory, edit: &mut Edit) -> Result<Vec<String>, control::Error> {
        let refused = control::Error::Refused;
        let first = MinioPolicy::first_part(name);
        let mut parts = identity_policies(&first, &self.rules);
        parts.entry(first).or_insert_with(|| INERT.to_owned());
        let is_usable = |part: &String| access::is_valid_name(part) && MinioPolicy::name_of_part(part) == Some(name);
        if name.is_empty() || name.contains(',') || !parts.keys().all(is_usable) {
            let rule = "the name of a policy has 1 to 55 letters, digits and characters of +=.@_-, and does not end in a plus and a number";
            return Err(refused(rule.to_owned()));
        }
        let names = Vec::from_iter(parts.keys().cloned());
        let former = directory.minio_parts(name);
        let mut is_changed = former != names;
        for (part, text) in &parts {
            let policy =
                Policy::parse(Kind::Identity, text).map_err(|error| refused(format!("its translation cannot be used: {error}")))?;
            let row = StoredPolicy { text: policy.text_to_store(&Kind::Identity.stored_form(text)) };
            if directory.get::<StoredPolicy>(part).as_deref() != Some(&row) {
                edit.put(part, &row);
                is_changed = true;
            }
        }
        for part in former.iter().filter(|part| !names.contains(part)) {
            edit.remove::<StoredPolicy>(part);
        }
        let holders = former.iter().filter(|_| is_changed).flat_map(|part| directory.holders_of_policy(part));
        for holder in holders {
            // All accounts share the stored policies, but this change comes from only one of them.
            if holder.account != AccountId::FIRST {
                return Err(refused(format!("another account holds the policy {name}: change it with `keepstone policy put`")));
            }
            if former != names {
                let others = directory.attachments(&holder).into_iter().flatten().filter(|entry| !former.contains(entry));
                edit.set_attachments(directory, &holder, others.chain(names.clone()).collect())?;
            }
        }
        let present = directory.get::<MinioPolicy>(name);
        if present.as_ref().is_none_or(|present| present.text != self.text) {
            let updated_ms = wall_ms();
            let created_ms = present.map_or(updated_ms, |present| present.created_ms);
            edit.put(name, &MinioPolicy { text: self.text.clone(), created_ms, updated_ms });
        }
        Ok(names)
    }
}

impl Operator {
    /// [Writes](StorablePolicy::write) `policy`, which is the translation of `text`, whatever it has lost. It needs level 11.
    pub(super) async fn put_minio_policy(
        &self,
        name: &str,
        text: &str,
        policy: &TranslatedPolicy,
        deadline: Instant,
    ) -> Result<Vec<String>, Error> {
        self.control().require_level_of(feature::MINIO_ADMIN, deadline).await?;
        let policy = StorablePolicy { text: text.to_owned(), rules: policy.rules.clone() };
        Ok(self.control().edit(deadline, |directory, edit| policy.write(name, directory, edit)).await?)
    }
}

/// Refuses the slips that MinIO refuses, and that the translation would pass over: it takes an unknown effect for Deny, and drops an
/// unknown action, even from a Deny.
pub(super) fn check_statements(document: &Value) -> Result<(), String> {
    for statement in document["Statement"].as_array().into_iter().flatten() {
        if !matches!(statement["Effect"].as_str(), Some("Allow" | "Deny")) {
            return Err("the Effect of each statement must be Allow or Deny".to_owned());
        }
        let actions = [actions_in(&statement["Action"]), actions_in(&statement["NotAction"])].concat();
        if actions.is_empty() || !statement["Principal"].is_null() {
            return Err("each statement needs an Action, and can have no Principal".to_owned());
        }
        let is_known = |action: &str| match action.split_once(':') {
            Some(("admin" | "kms" | "sts", _)) => true,
            _ => KNOWN_ACTIONS.split(' ').any(|known| covers(action, &format!("s3:{known}"))),
        };
        if let Some(unknown) = actions.into_iter().find(|action| !is_known(action)) {
            return Err(format!("unsupported action '{unknown}'"));
        }
    }
    Ok(())
}

/// Whether MinIO's policy `text` may deny an action outside S3, under any condition. True if it cannot be read.
pub(crate) fn denies_administration(text: &str) -> bool {
    let Ok(document) = serde_json::from_str::<Value>(text) else { return true };
    let mut denials = document["Statement"].as_array().into_iter().flatten().filter(|statement| statement["Effect"] != "Allow");
    denials.any(|statement| {
        !actions_in(&statement["NotAction"]).is_empty() || actions_in(&statement["Action"]).iter().any(|action| !action.starts_with("s3:"))
    })
}

/// One value, or a list. What is no text becomes an empty name.
fn actions_in(field: &Value) -> Vec<&str> {
    let values = field.as_array().map_or(std::slice::from_ref(field), Vec::as_slice);
    values.iter().filter(|value| !value.is_null()).map(|value| value.as_str().unwrap_or_default()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn policy(effect: &str, field: &str, action: &str, resource: &str) -> String {
        let statement = json!({ "Effect": effect, field: [action], "Resource": [format!("arn:aws:s3:::{resource}")] });
        json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string()
    }

    #[test]
    fn a_slip_or_a_loss_is_refused_with_its_reason() {
        assert!(StorablePolicy::parse(&policy("Deny", "Action", "s3:Get*", "pay/*")).is_ok());
        assert!(Policy::parse(Kind::Identity, INERT).is_ok());
        for (text, reason) in [
            ("[]".to_owned(), "Version"),
            (r#"{"Version":"2012-10-17","Statement":[]}"#.to_owned(), "statements"),
            (policy("allow", "Action", "s3:GetObject", "pay/*"), "Effect"),
            (policy("Deny", "Action", "s3:getobject", "pay/*"), "unsupported action"),
            (policy("Allow", "Action", "s3:GetObject", "pay/${jwt:sub}/*"), "no equivalent"),
        ] {
            assert!(StorablePolicy::parse(&text).is_err_and(|why| why.contains(reason)), "{reason}");
        }
    }

    #[test]
    fn only_a_deny_that_reaches_beyond_s3_denies_administration() {
        for (effect, field, action, expected) in [
            ("Deny", "Action", "admin:CreateServiceAccount", true),
            ("Deny", "Action", "*", true),
            ("Deny", "NotAction", "s3:GetObject", true),
            ("Deny", "Action", "s3:*", false),
            ("Allow", "Action", "admin:*", false),
        ] {
            assert_eq!(denies_administration(&policy(effect, field, action, "*")), expected, "{effect} {field} {action}");
        }
    }
}
