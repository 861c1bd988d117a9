//! The policies that every account has without writing them.

use serde_json::{Value, json};

/// The ready-made policies that came with the IAM API, at cluster level 8. They are compiled
/// [with its actions](crate::Policy::parse_with_iam). A stored policy may have one of these names, and then takes precedence.
pub const IAM_READY_MADE: [&str; 4] = ["AmazonS3FullAccess", "AmazonS3ReadOnlyAccess", "IAMFullAccess", "iam-admin"];
/// More of them, from level 9 on. They allow nothing outside their holder's account.
const WITHIN_ACCOUNT: [&str; 3] = ["AdministratorAccess", "IAMReadOnlyAccess", "ReadOnlyAccess"];

/// [`IAM_READY_MADE`], and those of later levels, for which the same holds.
pub fn iam_ready_made() -> impl Iterator<Item = &'static str> {
    IAM_READY_MADE.into_iter().chain(WITHIN_ACCOUNT)
}

/// Whether `name` is one of [`iam_ready_made`].
pub fn is_iam_ready_made(name: &str) -> bool {
    iam_ready_made().any(|known| known == name)
}

/// The document of `full`, `read-write`, `read-only`, one of [`iam_ready_made`], or `bucket:NAME`, which may end in `:read-write`,
/// `:read-only` or `:replica`; else `None`.
pub fn ready_made(name: &str) -> Option<String> {
    let allow = |actions: &[&str], resources: Value| json!({ "Effect": "Allow", "Action": actions, "Resource": resources });
    let read = ["s3:Get*", "s3:List*"];
    let write = ["s3:PutObject", "s3:PutObject*Tagging", "s3:DeleteObject*", "s3:AbortMultipartUpload"];
    // Many tools send one of these with every upload. Neither opens an object to a third party.
    let harmless_acls = |resources: Value| {
        let mut statement = allow(&["s3:PutObjectAcl"], resources);
        statement["Condition"] = json!({ "StringEquals": { "s3:x-amz-acl": ["private", "bucket-owner-full-control"] } });
        statement
    };
    let read_iam = ["iam:Get*", "iam:List*"];
    let within_account = |actions: &[&str]| {
        let mut statement = allow(actions, json!("*"));
        statement["Condition"] = json!({ "StringEquals": { "aws:ResourceAccount": "${aws:PrincipalAccount}" } });
        statement
    };
    let statements = match name.split(':').collect::<Vec<_>>()[..] {
        ["full"] => vec![allow(&["*"], json!("*"))],
        ["iam-admin" | "IAMFullAccess"] => vec![allow(&["iam:*"], json!("*"))],
        ["AdministratorAccess"] => vec![within_account(&["*"])],
        ["ReadOnlyAccess"] => vec![within_account(&[read, read_iam].concat())],
        ["IAMReadOnlyAccess"] => vec![allow(&read_iam, json!("*"))],
        ["AmazonS3FullAccess"] => vec![allow(&["s3:*"], json!("*"))],
        ["read-only" | "AmazonS3ReadOnlyAccess"] => vec![allow(&read, json!("*"))],
        ["read-write"] => {
            vec![allow(&read, json!("*")), allow(&[&["s3:CreateBucket"][..], &write].concat(), json!("*")), harmless_acls(json!("*"))]
        }
        ["bucket", bucket] => vec![allow(&["s3:*"], bucket_and_objects(bucket)?)],
        // It cannot create the bucket: a deleted one would come back without its quota.
        ["bucket", bucket, "read-write"] => {
            let resources = bucket_and_objects(bucket)?;
            vec![allow(&[&read[..], &write].concat(), resources.clone()), harmless_acls(resources)]
        }
        ["bucket", bucket, "read-only"] => vec![allow(&read, bucket_and_objects(bucket)?)],
        // What a sender of replicas needs. It can remove no version, and change no setting.
        ["bucket", bucket, "replica"] => {
            let add = ["s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"];
            let amend = ["s3:PutObject*Tagging", "s3:PutObjectRetention", "s3:PutObjectLegalHold"];
            vec![allow(&[&read[..], &add, &amend].concat(), bucket_and_objects(bucket)?)]
        }
        _ => return None,
    };
    Some(format!("{:#}", json!({ "Version": "2012-10-17", "Statement": statements })))
}

/// The bucket that a ready-made policy is confined to, if it is one of that kind.
pub fn bucket_of_ready_made(name: &str) -> Option<&str> {
    name.split(':').nth(1).filter(|_| ready_made(name).is_some())
}

/// `None` for text that no bucket is called, and that could be a wildcard or a variable.
fn bucket_and_objects(bucket: &str) -> Option<Value> {
    let is_name = (3..=63).contains(&bucket.len()) && bucket.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-'));
    is_name.then(|| json!([format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/*")]))
}
