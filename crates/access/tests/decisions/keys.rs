//! AWS's global and S3 condition keys. Each has a value, or is about something that no request here has, or is refused.

use super::*;
use std::borrow::Cow;

const EVALUATED: &str = "
    aws:CurrentTime aws:EpochTime aws:FederatedProvider aws:MultiFactorAuthPresent aws:PrincipalAccount aws:PrincipalArn
    aws:PrincipalIsAWSService aws:PrincipalTag/a aws:PrincipalType aws:Referer aws:RequestedRegion aws:ResourceAccount
    aws:SecureTransport aws:SourceIp aws:TokenIssueTime aws:UserAgent aws:ViaAWSService aws:userid aws:username s3:ExistingObjectTag/a
    s3:ObjectCreationOperation s3:RequestObjectTag/a s3:RequestObjectTagKeys s3:ResourceAccount s3:TlsVersion s3:authType s3:delimiter
    s3:if-match s3:if-none-match s3:locationconstraint s3:max-keys s3:object-lock-legal-hold s3:object-lock-mode
    s3:object-lock-remaining-retention-days s3:object-lock-retain-until-date s3:prefix s3:signatureAge s3:signatureversion s3:versionid
    s3:x-amz-acl s3:x-amz-content-sha256 s3:x-amz-copy-source s3:x-amz-grant-full-control s3:x-amz-grant-read s3:x-amz-grant-read-acp
    s3:x-amz-grant-write s3:x-amz-grant-write-acp s3:x-amz-metadata-directive s3:x-amz-object-ownership s3:x-amz-server-side-encryption
    s3:x-amz-server-side-encryption-aws-kms-key-id s3:x-amz-server-side-encryption-customer-algorithm s3:x-amz-storage-class
    s3:x-amz-website-redirect-location";
/// AWS has no value for them either, unless a request uses a feature that this store lacks.
const ABSENT: &str = "
    aws:CalledVia aws:CalledViaFirst aws:CalledViaLast aws:MultiFactorAuthAge aws:PrincipalOrgID aws:PrincipalOrgPaths
    aws:PrincipalServiceName aws:PrincipalServiceNamesList aws:ResourceOrgID aws:ResourceOrgPaths aws:SourceAccount aws:SourceArn
    aws:SourceIdentity aws:SourceOrgID aws:SourceOrgPaths aws:SourceOwner aws:SourceVpc aws:SourceVpce aws:VpcSourceIp
    s3:AccessGrantsInstanceArn s3:AccessPointNetworkOrigin s3:DataAccessPointAccount s3:DataAccessPointArn s3:ExistingJobOperation
    s3:ExistingJobPriority s3:InventoryAccessibleOptionalFields s3:JobSuspendedCause s3:RequestJobOperation s3:RequestJobPriority
    s3:destinationRegion s3:isReplicationPauseRequest sts:SourceIdentity";
const REFUSED: &str = "
    aws:AssumedRoot aws:CalledViaAWSMCP aws:ChatbotSourceArn aws:Ec2InstanceSourcePrivateIPv4 aws:Ec2InstanceSourceVpc
    aws:IsMcpServiceAction aws:RequestTag/a aws:ResourceTag/a aws:SourceVpcArn aws:TagKeys aws:ViaAWSMCPService aws:VpceAccount
    aws:VpceOrgID aws:VpceOrgPaths codebuild:BuildArn codebuild:ProjectArn ec2:RoleDelivery ec2:SourceInstanceArn
    glue:CredentialIssuingService glue:RoleAssumedBy identitystore:UserId lambda:SourceFunctionArn s3:AccessGrantScope
    s3:AccessGrantsLocationScope s3:AccessPointTag/a s3:BucketTag/a s3:annotation-prefix s3:deliverySourceArn s3:logType
    s3:max-annotation-results s3:object-lock-event-hold s3:object-lock-event-hold-duration-days s3:resourceArnBeingAuthorized
    s3:x-amz-bucket-namespace s3:x-amz-object-annotation-directive s3:x-amz-object-if-match ssm:SourceInstanceArn";

/// A request that has all that a request can have.
struct EveryValue;

impl Values for EveryValue {
    fn get(&self, _: &RequestKey) -> Vec<Cow<'_, str>> {
        vec!["1".into()]
    }
}

/// Whether a Deny applies if `key` has any value, and whether one does unless it has a certain one. `None` if it is refused.
fn denies(kind: Kind<'_>, action: Action, key: &str) -> [Option<bool>; 2] {
    [json!({ "StringLike": { key: "*" } }), json!({ "StringNotEquals": { key: "other" } })].map(|condition| {
        let mut statement = json!({ "Effect": "Deny", "Action": action.name(), "Condition": condition });
        if kind != Kind::Trust {
            statement["Resource"] = json!("arn:aws:s3:::b/*");
        }
        if matches!(kind, Kind::Bucket(_) | Kind::Trust) {
            statement["Principal"] = json!("*");
        }
        let (policy, tags) = (Policy::parse(kind, &document(&[statement])).ok()?, [("a".to_owned(), "b".to_owned())]);
        let user = Caller::new(Principal::User { account: AccountId::FIRST, name: "app".into() }, &[0; 16], vec![Arc::new(policy)]);
        let web = Some(WebIdentity { provider: "own.test".into(), subject: "s".into(), audience: "a".into() });
        let caller = Caller { session: Some(Session { web, ..Session::default() }), ..user.with_attributes("/", &tags.clone().into()) };
        let facts = Facts { bucket: None, object: Some(ObjectFacts { acl: &Acl::default(), tags: &tags }) };
        Some(decide(&caller, &Ask { action, resource: Resource::Object("b", "k"), values: &EveryValue }, &facts).is_explicit_deny())
    })
}

#[test]
fn no_key_weakens_a_deny_silently() {
    for (keys, expected) in [(EVALUATED, [Some(true); 2]), (ABSENT, [Some(false), Some(true)]), (REFUSED, [None; 2])] {
        for key in keys.split_whitespace() {
            for kind in [Kind::Bucket("b"), Kind::Identity, Kind::Session] {
                assert_eq!(denies(kind, Action::GetObject, key), expected, "{key} in {kind:?}");
                // Any key is stored with this action.
                assert_eq!(denies(kind, Action::RestoreObject, key), expected.map(|one| one.or(Some(true))), "{key} in {kind:?}");
            }
            let of_trust = if key.starts_with("s3:ExistingObjectTag") { [None; 2] } else { expected };
            assert_eq!(denies(Kind::Trust, Action::AssumeRole, key), of_trust, "{key}");
        }
    }
}

#[test]
fn a_value_that_the_store_cannot_see_passes_no_deny() {
    for (operator, key, operand, given, expected) in [
        ("IpAddress", "aws:SourceIp", "2001:db8::/32", ("aws:SourceIp", "0.0.0.0"), (false, true)),
        ("NotIpAddress", "aws:SourceIp", "192.0.2.0/24", ("aws:SourceIp", "0.0.0.0"), (false, true)),
        ("IpAddress", "aws:SourceIp", "0.0.0.0/0", ("aws:SourceIp", "0.0.0.0"), (true, true)),
        ("NumericGreaterThan", "s3:signatureAge", "600000", ("s3:signatureversion", "AWS"), (false, true)),
        ("NumericLessThan", "s3:TlsVersion", "1.3", ("aws:SecureTransport", "true"), (false, true)),
        ("NumericGreaterThan", "s3:TlsVersion", "1.1", ("aws:SecureTransport", "true"), (false, true)),
        ("NumericLessThan", "s3:TlsVersion", "1.2", ("aws:SecureTransport", "true"), (false, false)),
        ("NumericLessThan", "s3:TlsVersion", "1.3", ("aws:SecureTransport", "false"), (false, false)),
    ] {
        assert_eq!(applies(&json!({ operator: { key: operand } }), &[given]), expected, "{operator} {key} {operand}");
    }
}
