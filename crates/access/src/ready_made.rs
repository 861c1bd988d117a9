//! The policies that every account has without writing them.

use serde_json::{Value, json};

/// The document of `full`, `read-write`, `read-only`, `bucket:NAME`, `bucket:NAME:read-only` or `bucket:NAME:replica`; else `None`.
pub fn ready_made(name: &str) -> Option<String> {
    let allow = |actions: &[&str], resources: Value| json!({ "Effect": "Allow", "Action": actions, "Resource": resources });
    let read = ["s3:Get*", "s3:List*"];
    let write = ["s3:CreateBucket", "s3:PutObject", "s3:PutObject*Tagging", "s3:DeleteObject*", "s3:AbortMultipartUpload"];
    let statements = match name.split(':').collect::<Vec<_>>()[..] {
        ["full"] => vec![allow(&["*"], json!("*"))],
        ["read-only"] => vec![allow(&read, json!("*"))],
        ["read-write"] => {
            // Many tools send one of these with every upload. Neither opens an object to a third party.
            let mut harmless_acls = allow(&["s3:PutObjectAcl"], json!("*"));
            harmless_acls["Condition"] = json!({ "StringEquals": { "s3:x-amz-acl": ["private", "bucket-owner-full-control"] } });
            vec![allow(&read, json!("*")), allow(&write, json!("*")), harmless_acls]
        }
        ["bucket", bucket] => vec![allow(&["s3:*"], bucket_and_objects(bucket)?)],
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

/// `None` for text that no bucket is called, and that could be a wildcard or a variable.
fn bucket_and_objects(bucket: &str) -> Option<Value> {
    let is_name = (3..=63).contains(&bucket.len()) && bucket.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-'));
    is_name.then(|| json!([format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/*")]))
}
