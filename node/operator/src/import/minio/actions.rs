//! Which of this store's actions a statement of MinIO means. MinIO has fewer: it judges a version as its object, for example.

use super::glob::{Patterns, covers};
use access::Action;
use std::collections::BTreeSet;

pub(super) type Actions = BTreeSet<Action>;

/// MinIO lacks these settings. Where it answers for one, it asks for the right on the bucket's policy.
const LIKE_POLICY: &str = "Acl Logging Website RequestPayment PublicAccessBlock Ownership Accelerate Analytics Inventory Metrics Tiering";
/// They keep a translated policy within its limit of size.
const ABBREVIATIONS: &str = "s3:* s3:Get* s3:Put* s3:List* s3:*Bucket* s3:*Configuration s3:GetBucket* s3:PutBucket* s3:*Object*Acl";

/// All actions of S3.
pub(super) fn all() -> impl Iterator<Item = Action> {
    Action::ALL.iter().copied().filter(|action| action.name().starts_with("s3:"))
}

/// Those of a statement with this `Action` and `NotAction`.
pub(super) fn translate(listed: &Patterns, excepted: &Patterns, denies: bool) -> Actions {
    let has = |patterns: &Patterns, name: &str| {
        patterns.iter().any(|pattern| covers(pattern, name) || (pattern == "s3:GetObjectVersion" && name == "s3:GetObject"))
    };
    let names = |name: &str| (has(listed, name) || (listed.is_empty() && !excepted.is_empty())) && !has(excepted, name);
    let applies = |action: &Action| match action {
        Action::ListBucketVersions if !denies => names(action.name()) || names("s3:ListBucket"),
        Action::GetObjectVersionAttributes if denies => names(action.name()) || names("s3:GetObjectVersion"),
        Action::GetObjectVersionAttributes => names(action.name()) && names("s3:GetObjectVersion"),
        // A Deny also holds under the action's own name. MinIO looks for that only before it deletes a version.
        _ => names(asked_by_minio(*action)) || (denies && names(action.name())),
    };
    all().filter(applies).collect()
}

fn asked_by_minio(action: Action) -> &'static str {
    let name = action.name();
    match action {
        Action::GetObjectVersion => "s3:GetObject",
        Action::DeleteObjectVersion => "s3:DeleteObject",
        Action::GetObjectVersionTagging => "s3:GetObjectTagging",
        Action::PutObjectVersionTagging => "s3:PutObjectTagging",
        Action::DeleteObjectVersionTagging => "s3:DeleteObjectTagging",
        Action::ListBucketVersions => "s3:ListBucket",
        Action::ListTagsForResource => "s3:GetBucketTagging",
        Action::TagResource | Action::UntagResource => "s3:PutBucketTagging",
        Action::GetBucketCORS => "s3:GetBucketCors",
        Action::PutBucketCORS => "s3:PutBucketCors",
        _ if !LIKE_POLICY.split(' ').any(|setting| name.contains(setting)) => name,
        _ if name.starts_with("s3:Get") => "s3:GetBucketPolicy",
        _ => "s3:PutBucketPolicy",
    }
}

pub(super) fn is_of_object(action: Action) -> bool {
    (action.name().contains("Object") && !action.name().contains("Bucket"))
        || matches!(action, Action::AbortMultipartUpload | Action::ListMultipartUploadParts | Action::BypassGovernanceRetention)
}

pub(super) fn is_of_object_acl(action: Action) -> bool {
    covers("s3:*Object*Acl", action.name())
}

/// Names and patterns that match exactly `actions`.
pub(super) fn spell(actions: &Actions) -> Vec<&'static str> {
    let mut left = actions.clone();
    let mut names = Vec::new();
    for pattern in ABBREVIATIONS.split(' ') {
        let matched: Actions = all().filter(|action| covers(pattern, action.name())).collect();
        if matched.is_subset(actions) && !matched.is_disjoint(&left) {
            left = &left - &matched;
            names.push(pattern);
        }
    }
    names.extend(left.into_iter().map(Action::name));
    names
}
