//! The conditions and variables that MinIO and this store judge alike. Whatever is not listed here is taken to differ.

use super::actions::Actions;
use super::glob::{Patterns, covers};
use access::Action;

pub(super) const USER_NAME: &str = "${aws:username}";
/// Keys that have a value at both stores exactly if the request has that parameter or header.
const OF_REQUEST: &str = "s3:prefix s3:delimiter s3:x-amz-server-side-encryption s3:x-amz-server-side-encryption-customer-algorithm \
    s3:x-amz-storage-class s3:x-amz-metadata-directive";

/// `text` with this store's variables, or `None`. At MinIO a user's id is its name. An unsigned request has neither.
pub(super) fn translate_variables(text: &str, is_signed: bool) -> Option<String> {
    let text = text.replace("${aws:userid}", USER_NAME);
    let known = if is_signed { text.matches(USER_NAME).count() } else { 0 };
    (text.matches("${").count() == known).then_some(text)
}

/// The key and the values that mean the same here, in a statement about `actions`.
pub(super) fn translate(operator: &str, key: &str, values: &Patterns, actions: &Actions, is_signed: bool) -> Option<(String, Patterns)> {
    let key = if key == "aws:userid" { "aws:username" } else { key };
    // MinIO negates after it quantifies, and S3 before.
    let is_text = operator.starts_with("String") || matches!(operator, "ForAnyValue:StringEquals" | "ForAnyValue:StringLike");
    let is_alike = match key {
        "aws:SourceIp" => matches!(operator, "IpAddress" | "NotIpAddress"),
        "aws:SecureTransport" => operator == "Bool",
        "aws:CurrentTime" => operator.starts_with("Date"),
        // At MinIO a missing number is not even unequal.
        "aws:EpochTime" | "s3:max-keys" => operator.starts_with("Numeric") && operator != "NumericNotEquals",
        // At MinIO these headers are empty if they are missing.
        "aws:Referer" | "aws:UserAgent" => is_text && !values.iter().any(|value| covers(value, "")),
        "aws:username" => is_text && is_signed,
        _ if key.starts_with("s3:ExistingObjectTag/") => is_text && actions.iter().copied().all(sees_tags_at_both),
        _ => OF_REQUEST.split_whitespace().any(|known| known == key) && (is_text || operator == "Null"),
    };
    let values: Patterns = values.iter().map(|value| translate_variables(value, is_signed)).collect::<Option<_>>()?;
    (is_alike && !values.is_empty()).then(|| (key.to_owned(), values))
}

fn sees_tags_at_both(action: Action) -> bool {
    matches!(action, Action::GetObject | Action::GetObjectVersion | Action::GetObjectTagging | Action::GetObjectVersionTagging)
}
