//! The actions that each operation needs, by the names that policies use.
//!
//! Always holds: a new operation does not compile until it has its action.

use access::Action;

use crate::gate::operation::Operation;
use crate::gate::permitted::GRANTS;

/// What a request must be allowed.
#[derive(Clone, Debug, Default)]
pub(super) struct Need {
    /// All of them. Empty for DeleteObjects, which asks for each key.
    pub actions: Vec<Action>,
    /// `None`: the resource is the bucket.
    pub key: Option<String>,
    /// The version id as the client gave it.
    pub version: Option<String>,
    /// The account that the client says owns the bucket.
    pub expected_owner: Option<String>,
    /// The owner, ACL and tags of an existing version take part in the decision.
    pub is_of_a_version: bool,
}

impl Need {
    /// Without what headers add: see [`of_headers`].
    pub(super) fn of(operation: Operation, key: Option<&str>, version: Option<&str>, expected_owner: Option<&str>) -> Need {
        Need {
            actions: of_operation(operation, version.is_some()),
            key: key.map(str::to_owned),
            version: version.map(str::to_owned),
            expected_owner: expected_owner.map(str::to_owned),
            is_of_a_version: is_of_a_version(operation),
        }
    }
}

fn is_of_a_version(operation: Operation) -> bool {
    use Operation::*;
    matches!(operation, GetObject | HeadObject | SelectObjectContent | GetObjectAttributes | GetObjectAcl | PutObjectAcl)
        || matches!(operation, GetObjectTagging | PutObjectTagging | DeleteObjectTagging | RestoreObject)
        || matches!(operation, GetObjectRetention | PutObjectRetention | GetObjectLegalHold | PutObjectLegalHold)
}

fn of_operation(operation: Operation, names_version: bool) -> Vec<Action> {
    use {Action as A, Operation::*};
    let either = |current, named| if names_version { named } else { current };
    vec![match operation {
        ListBuckets => A::ListAllMyBuckets,
        CreateBucket => A::CreateBucket,
        DeleteBucket => A::DeleteBucket,
        HeadBucket | ListObjects | ListObjectsV2 => A::ListBucket,
        ListObjectVersions => A::ListBucketVersions,
        ListMultipartUploads => A::ListBucketMultipartUploads,

        PutObject | CopyObject | CreateMultipartUpload | UploadPart | UploadPartCopy | CompleteMultipartUpload => A::PutObject,
        AbortMultipartUpload => A::AbortMultipartUpload,
        ListParts => A::ListMultipartUploadParts,
        GetObject | HeadObject | SelectObjectContent => either(A::GetObject, A::GetObjectVersion),
        GetObjectAttributes => {
            return vec![either(A::GetObject, A::GetObjectVersion), either(A::GetObjectAttributes, A::GetObjectVersionAttributes)];
        }
        DeleteObject => either(A::DeleteObject, A::DeleteObjectVersion),
        DeleteObjects => return Vec::new(),
        GetObjectTagging => either(A::GetObjectTagging, A::GetObjectVersionTagging),
        PutObjectTagging => either(A::PutObjectTagging, A::PutObjectVersionTagging),
        DeleteObjectTagging => either(A::DeleteObjectTagging, A::DeleteObjectVersionTagging),
        GetObjectAcl => either(A::GetObjectAcl, A::GetObjectVersionAcl),
        PutObjectAcl => either(A::PutObjectAcl, A::PutObjectVersionAcl),
        GetObjectRetention => A::GetObjectRetention,
        PutObjectRetention => A::PutObjectRetention,
        GetObjectLegalHold => A::GetObjectLegalHold,
        PutObjectLegalHold => A::PutObjectLegalHold,
        RestoreObject => A::RestoreObject,

        GetBucketLocation => A::GetBucketLocation,
        GetBucketVersioning => A::GetBucketVersioning,
        PutBucketVersioning => A::PutBucketVersioning,
        ListTagsForResource => A::ListTagsForResource,
        TagResource => A::TagResource,
        UntagResource => A::UntagResource,
        GetBucketTagging => A::GetBucketTagging,
        PutBucketTagging | DeleteBucketTagging => A::PutBucketTagging,
        GetBucketLifecycleConfiguration => A::GetLifecycleConfiguration,
        PutBucketLifecycleConfiguration | DeleteBucketLifecycle => A::PutLifecycleConfiguration,
        GetBucketAcl => A::GetBucketAcl,
        PutBucketAcl => A::PutBucketAcl,
        GetBucketPolicy => A::GetBucketPolicy,
        PutBucketPolicy => A::PutBucketPolicy,
        DeleteBucketPolicy => A::DeleteBucketPolicy,
        GetBucketPolicyStatus => A::GetBucketPolicyStatus,
        GetPublicAccessBlock => A::GetBucketPublicAccessBlock,
        PutPublicAccessBlock | DeletePublicAccessBlock => A::PutBucketPublicAccessBlock,
        GetBucketOwnershipControls => A::GetBucketOwnershipControls,
        PutBucketOwnershipControls | DeleteBucketOwnershipControls => A::PutBucketOwnershipControls,
        GetBucketCors => A::GetBucketCORS,
        PutBucketCors | DeleteBucketCors => A::PutBucketCORS,
        GetBucketEncryption => A::GetEncryptionConfiguration,
        PutBucketEncryption | DeleteBucketEncryption => A::PutEncryptionConfiguration,
        GetObjectLockConfiguration => A::GetBucketObjectLockConfiguration,
        PutObjectLockConfiguration => A::PutBucketObjectLockConfiguration,
        GetBucketLogging => A::GetBucketLogging,
        PutBucketLogging => A::PutBucketLogging,
        GetBucketNotificationConfiguration => A::GetBucketNotification,
        PutBucketNotificationConfiguration => A::PutBucketNotification,
        GetBucketWebsite => A::GetBucketWebsite,
        PutBucketWebsite => A::PutBucketWebsite,
        DeleteBucketWebsite => A::DeleteBucketWebsite,
        GetBucketReplication => A::GetReplicationConfiguration,
        PutBucketReplication | DeleteBucketReplication => A::PutReplicationConfiguration,
        GetBucketRequestPayment => A::GetBucketRequestPayment,
        PutBucketRequestPayment => A::PutBucketRequestPayment,
        GetBucketAccelerateConfiguration => A::GetAccelerateConfiguration,
        PutBucketAccelerateConfiguration => A::PutAccelerateConfiguration,
        ListBucketAnalyticsConfigurations | GetBucketAnalyticsConfiguration => A::GetAnalyticsConfiguration,
        DeleteBucketAnalyticsConfiguration => A::PutAnalyticsConfiguration,
        ListBucketIntelligentTieringConfigurations | GetBucketIntelligentTieringConfiguration => A::GetIntelligentTieringConfiguration,
        DeleteBucketIntelligentTieringConfiguration => A::PutIntelligentTieringConfiguration,
        ListBucketInventoryConfigurations | GetBucketInventoryConfiguration => A::GetInventoryConfiguration,
        DeleteBucketInventoryConfiguration => A::PutInventoryConfiguration,
        ListBucketMetricsConfigurations | GetBucketMetricsConfiguration => A::GetMetricsConfiguration,
        DeleteBucketMetricsConfiguration => A::PutMetricsConfiguration,
    }]
}

/// The further actions that a request's headers ask for. `header` gives a value that is not empty.
pub(super) fn of_headers<'a>(operation: Operation, header: impl Fn(&str) -> Option<&'a str>) -> Vec<Action> {
    let has = |name: &str| header(name).is_some();
    let is = |name: &str, value: &str| header(name).is_some_and(|given| given.eq_ignore_ascii_case(value));
    // These two canned ACLs let nobody in but the writer and the bucket's owner.
    let grants = || {
        (has("x-amz-acl") && !is("x-amz-acl", "private") && !is("x-amz-acl", "bucket-owner-full-control"))
            || GRANTS.iter().any(|(name, _)| has(name))
    };
    // The answer tells whether a guess at the content is right.
    let guesses = || has("if-match") || (has("if-none-match") && !is("if-none-match", "*"));
    let asked: &[(bool, Action)] = match operation {
        Operation::CreateBucket => &[
            (grants(), Action::PutBucketAcl),
            (has("x-amz-object-ownership"), Action::PutBucketOwnershipControls),
            (is("x-amz-bucket-object-lock-enabled", "true"), Action::PutBucketObjectLockConfiguration),
            (is("x-amz-bucket-object-lock-enabled", "true"), Action::PutBucketVersioning),
        ],
        Operation::PutObject | Operation::CopyObject | Operation::CreateMultipartUpload => &[
            (grants(), Action::PutObjectAcl),
            (has("x-amz-tagging"), Action::PutObjectTagging),
            (has("x-amz-object-lock-mode") || has("x-amz-object-lock-retain-until-date"), Action::PutObjectRetention),
            (has("x-amz-object-lock-legal-hold"), Action::PutObjectLegalHold),
            (guesses(), Action::GetObject),
        ],
        // The gate hides these headers, except from the change of a replica.
        Operation::PutObjectTagging => &[
            (has("x-amz-object-lock-mode"), Action::PutObjectRetention),
            (has("x-amz-object-lock-legal-hold"), Action::PutObjectLegalHold),
        ],
        Operation::CompleteMultipartUpload => &[(guesses(), Action::GetObject)],
        _ => &[],
    };
    asked.iter().filter(|(is_asked, _)| *is_asked).map(|(_, action)| *action).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_each_operation_is_its_action_or_suggests_it() {
        for row in &crate::gate::operation::TABLE {
            let name = format!("s3:{:?}", row.operation);
            let needed = of_operation(row.operation, false).pop().unwrap_or(Action::DeleteObject);
            assert_eq!(Action::parse(access::suggest_action(&name).unwrap_or(&name)), Some(needed), "{name}");
        }
    }
}
