//! What an action is asked for, and its ARN.

use std::fmt;

use crate::account::{AccountId, is_valid_name};

/// Shown as its ARN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// `*`, for ListBuckets.
    All,
    Bucket(&'a str),
    /// Bucket and key.
    Object(&'a str, &'a str),
    /// The name follows the role's path, if it has one: `admin/boss`.
    Role(AccountId, &'a str),
}

impl<'a> Resource<'a> {
    /// Reads `*`, or the ARN of a bucket, an object or a role.
    pub fn parse(arn: &'a str) -> Option<Resource<'a>> {
        if arn == "*" {
            return Some(Resource::All);
        }
        if let Some(path) = arn.strip_prefix("arn:aws:s3:::").filter(|path| !path.is_empty()) {
            return Some(path.split_once('/').map_or(Resource::Bucket(path), |(bucket, key)| Resource::Object(bucket, key)));
        }
        let (account, role) = arn.strip_prefix("arn:aws:iam::")?.split_once(":role/")?;
        is_valid_name(role).then_some(Resource::Role(AccountId::parse(account)?, role))
    }

    /// The last of the six parts of its ARN.
    pub(crate) fn path(self) -> String {
        match self {
            Resource::All => "*".to_owned(),
            Resource::Bucket(bucket) => bucket.to_owned(),
            Resource::Object(bucket, key) => [bucket, "/", key].concat(),
            Resource::Role(_, role) => ["role/", role].concat(),
        }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Resource::All => formatter.write_str("*"),
            Resource::Role(account, _) => write!(formatter, "arn:aws:iam::{account}:{}", self.path()),
            Resource::Bucket(_) | Resource::Object(..) => write!(formatter, "arn:aws:s3:::{}", self.path()),
        }
    }
}
