//! The actions that policies name, and sets of them.

/// What kind of resource an action is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Account,
    Bucket,
    Object,
    Role,
}

macro_rules! actions {
    ($($prefix:literal $target:ident: $($name:ident)*;)*) => {
        /// What a request needs permission for, under AWS's name. Never stored.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Action { $($($name,)*)* }

        impl Action {
            /// Every action that can be asked for.
            pub const ALL: &'static [Action] = &[$($(Action::$name,)*)*];

            /// As policies spell it: `s3:GetObject`.
            pub fn name(self) -> &'static str {
                match self { $($(Action::$name => concat!($prefix, stringify!($name)),)*)* }
            }

            pub(crate) fn target(self) -> Target {
                match self { $($(Action::$name)|* => Target::$target,)* }
            }
        }
    };
}

actions! {
    "s3:" Account: ListAllMyBuckets;
    "s3:" Bucket:
        CreateBucket DeleteBucket GetBucketLocation ListBucket ListBucketVersions ListBucketMultipartUploads
        GetBucketPolicy PutBucketPolicy DeleteBucketPolicy GetBucketPolicyStatus GetBucketAcl PutBucketAcl GetBucketCORS PutBucketCORS
        GetBucketVersioning PutBucketVersioning GetBucketTagging PutBucketTagging GetBucketLogging PutBucketLogging
        GetBucketNotification PutBucketNotification GetBucketWebsite PutBucketWebsite DeleteBucketWebsite
        GetBucketRequestPayment PutBucketRequestPayment GetBucketPublicAccessBlock PutBucketPublicAccessBlock
        GetBucketOwnershipControls PutBucketOwnershipControls GetBucketObjectLockConfiguration PutBucketObjectLockConfiguration
        GetLifecycleConfiguration PutLifecycleConfiguration GetEncryptionConfiguration PutEncryptionConfiguration
        GetReplicationConfiguration PutReplicationConfiguration GetAccelerateConfiguration PutAccelerateConfiguration
        GetAnalyticsConfiguration PutAnalyticsConfiguration GetInventoryConfiguration PutInventoryConfiguration
        GetMetricsConfiguration PutMetricsConfiguration GetIntelligentTieringConfiguration PutIntelligentTieringConfiguration;
    "s3:" Object:
        GetObject GetObjectVersion GetObjectAttributes GetObjectVersionAttributes PutObject DeleteObject DeleteObjectVersion
        AbortMultipartUpload ListMultipartUploadParts GetObjectAcl PutObjectAcl GetObjectVersionAcl PutObjectVersionAcl
        GetObjectTagging PutObjectTagging DeleteObjectTagging GetObjectVersionTagging PutObjectVersionTagging DeleteObjectVersionTagging
        GetObjectRetention PutObjectRetention GetObjectLegalHold PutObjectLegalHold BypassGovernanceRetention;
    "sts:" Role: AssumeRole AssumeRoleWithWebIdentity;
    "s3:" Bucket: TagResource UntagResource ListTagsForResource;
    "s3:" Object: RestoreObject;
}

/// Actions of AWS that no request here asks for. Policies written for AWS may name them; any other name is a mistake.
pub(crate) const NEVER_ASKED: &str = "
    s3:GetObjectTorrent s3:GetObjectVersionTorrent s3:GetObjectVersionForReplication s3:ReplicateObject
    s3:ReplicateDelete s3:ReplicateTags s3:InitiateReplication s3:PauseReplication s3:ObjectOwnerOverrideToBucketOwner
    s3:GetAccountPublicAccessBlock s3:PutAccountPublicAccessBlock
    s3:CreateAccessPoint s3:DeleteAccessPoint s3:GetAccessPoint s3:ListAccessPoints s3:ListMultiRegionAccessPoints
    s3:GetAccessPointPolicy s3:PutAccessPointPolicy s3:DeleteAccessPointPolicy s3:GetAccessPointPolicyStatus
    s3:CreateJob s3:DescribeJob s3:ListJobs s3:UpdateJobPriority s3:UpdateJobStatus s3:GetJobTagging s3:PutJobTagging s3:DeleteJobTagging
    s3:GetStorageLensConfiguration s3:PutStorageLensConfiguration s3:DeleteStorageLensConfiguration s3:ListStorageLensConfigurations
    sts:GetSessionToken sts:GetCallerIdentity sts:GetFederationToken sts:AssumeRoleWithSAML sts:TagSession sts:SetSourceIdentity";
/// More of them, which releases before cluster level 9 refuse.
pub(crate) const NEVER_ASKED_LATER: &str = "
    s3:AllowVendedLogDeliveryForResource s3:AssociateAccessGrantsIdentityCenter s3:CreateAccessGrant s3:CreateAccessGrantsInstance
    s3:CreateAccessGrantsLocation s3:CreateAccessPointForObjectLambda s3:CreateBucketMetadataTableConfiguration
    s3:CreateMultiRegionAccessPoint s3:CreateStorageLensGroup s3:DeleteAccessGrant s3:DeleteAccessGrantsInstance
    s3:DeleteAccessGrantsInstanceResourcePolicy s3:DeleteAccessGrantsLocation s3:DeleteAccessPointForObjectLambda
    s3:DeleteAccessPointPolicyForObjectLambda s3:DeleteBucketMetadataTableConfiguration s3:DeleteMultiRegionAccessPoint
    s3:DeleteObjectAnnotation s3:DeleteObjectVersionAnnotation s3:DeleteStorageLensConfigurationTagging s3:DeleteStorageLensGroup
    s3:DescribeMultiRegionAccessPointOperation s3:DissociateAccessGrantsIdentityCenter s3:GetAccessGrant s3:GetAccessGrantsInstance
    s3:GetAccessGrantsInstanceForPrefix s3:GetAccessGrantsInstanceResourcePolicy s3:GetAccessGrantsLocation
    s3:GetAccessPointConfigurationForObjectLambda s3:GetAccessPointForObjectLambda s3:GetAccessPointPolicyForObjectLambda
    s3:GetAccessPointPolicyStatusForObjectLambda s3:GetBucketAbac s3:GetBucketMetadataTableConfiguration s3:GetDataAccess
    s3:GetMultiRegionAccessPoint s3:GetMultiRegionAccessPointPolicy s3:GetMultiRegionAccessPointPolicyStatus
    s3:GetMultiRegionAccessPointRoutes s3:GetObjectAnnotation s3:GetObjectVersionAnnotation s3:GetObjectVersionAnnotationForReplication
    s3:GetStorageLensConfigurationTagging s3:GetStorageLensDashboard s3:GetStorageLensGroup s3:ListAccessGrants
    s3:ListAccessGrantsInstances s3:ListAccessGrantsLocations s3:ListAccessPointsForObjectLambda s3:ListCallerAccessGrants
    s3:ListObjectAnnotations s3:ListObjectVersionAnnotations s3:ListStorageLensGroups s3:PutAccessGrantsInstanceResourcePolicy
    s3:PutAccessPointConfigurationForObjectLambda s3:PutAccessPointPolicyForObjectLambda s3:PutAccessPointPublicAccessBlock
    s3:PutBucketAbac s3:PutMultiRegionAccessPointPolicy s3:PutObjectAnnotation s3:PutObjectVersionAnnotation
    s3:PutStorageLensConfigurationTagging s3:ReplicateObjectAnnotation s3:SubmitMultiRegionAccessPointRoutes s3:UpdateAccessGrantsLocation
    s3:UpdateBucketMetadataAnnotationTableConfiguration s3:UpdateBucketMetadataInventoryTableConfiguration
    s3:UpdateBucketMetadataJournalTableConfiguration s3:UpdateObjectEncryption s3:UpdateStorageLensGroup
    sts:GetServiceBearerToken sts:SetContext sts:TagGetWebIdentityToken sts:AssumeRoot sts:DecodeAuthorizationMessage sts:GetAccessKeyInfo
    sts:GetDelegatedAccessToken sts:GetWebIdentityToken";

impl Action {
    /// The inverse of [`Action::name`], in any case of letters.
    pub fn parse(name: &str) -> Option<Action> {
        Action::ALL.iter().copied().find(|action| action.name().eq_ignore_ascii_case(name))
    }

    /// Whether `s3:ExistingObjectTag` has a value. In S3 tags cannot protect an object from being replaced or deleted.
    pub(crate) fn sees_tags(self) -> bool {
        use Action::*;
        self.target() == Target::Object
            && !matches!(
                self,
                PutObject
                    | DeleteObject
                    | DeleteObjectVersion
                    | AbortMultipartUpload
                    | ListMultipartUploadParts
                    | BypassGovernanceRetention
            )
    }
}

/// One bit for each action.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ActionSet(u128);

const _: () = assert!(Action::ALL.len() <= u128::BITS as usize);

impl ActionSet {
    pub(crate) fn insert(&mut self, action: Action) {
        self.0 |= 1 << action as u32;
    }

    pub(crate) fn contains(self, action: Action) -> bool {
        self.0 & (1 << action as u32) != 0
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn complement(self) -> ActionSet {
        ActionSet(!self.0)
    }

    /// The actions that decide whether a statement is valid. Those added later do not: earlier releases accept any resource and
    /// condition with them, and all releases must agree on whether a stored policy can be read.
    pub(crate) fn validated(self) -> impl Iterator<Item = Action> {
        let is_later =
            |action| matches!(action, Action::TagResource | Action::UntagResource | Action::ListTagsForResource | Action::RestoreObject);
        Action::ALL.iter().copied().filter(move |action| self.contains(*action) && !is_later(*action))
    }
}
