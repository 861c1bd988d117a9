//! Walks through every action, as each kind of caller.

use super::*;
use access::IamAction;
use std::collections::BTreeSet;

/// A call, and behind `>` a part of its answer. It creates all that it deletes. `$OWN` begins the ARNs of the account.
const WALK: &str = "
    CreateUser UserName=walker Path=/a/ Tags.member.1.Key=k Tags.member.1.Value=v > <Arn>$OWN:user/walker<
    UpdateUser UserName=walker NewUserName=walker NewPath=/b/ > <UpdateUserResponse xmlns=\"https://iam.amazonaws.com/doc/2010-05-08/\">
    GetUser UserName=walker > <Path>/b/<
    ListUsers PathPrefix=/b/ > <Users><member><Path>/b/</Path><UserName>walker<
    CreateGroup GroupName=walkers > <GroupId>AGPA
    UpdateGroup GroupName=walkers NewPath=/c/ >
    ListGroups > <Path>/c/</Path><GroupName>walkers<
    AddUserToGroup GroupName=walkers UserName=walker >
    GetGroup GroupName=walkers > <UserName>walker<
    ListGroupsForUser UserName=walker > <GroupName>walkers<
    CreateRole RoleName=walking AssumeRolePolicyDocument=$TRUST Description=first > <MaxSessionDuration>3600<
    UpdateRole RoleName=walking MaxSessionDuration=7200 > <UpdateRoleResult>
    UpdateRoleDescription RoleName=walking Description=a<b > <Description>a&lt;b<
    UpdateAssumeRolePolicy RoleName=walking PolicyDocument=$TRUST >
    GetRole RoleName=walking > <AssumeRolePolicyDocument>%7B%22Statement%22
    ListRoles > <MaxSessionDuration>7200<
    CreatePolicy PolicyName=walk PolicyDocument=$READ > <Arn>$OWN:policy/walk<
    CreatePolicyVersion $POLICY PolicyDocument=$READ > <VersionId>v2</VersionId><IsDefaultVersion>false<
    SetDefaultPolicyVersion $POLICY VersionId=v2 >
    ListPolicyVersions $POLICY > <Versions><member><VersionId>v2</VersionId><IsDefaultVersion>true<
    GetPolicyVersion $POLICY VersionId=v1 > s3%3AGetObject
    DeletePolicyVersion $POLICY VersionId=v1 >
    Attach%Policy $HOLDER $POLICY >
    ListAttached%Policies $HOLDER > <PolicyArn>$OWN:policy/walk<
    GetPolicy $POLICY > <DefaultVersionId>v2</DefaultVersionId><AttachmentCount>3<
    ListPolicies Scope=Local OnlyAttached=true > <Policies><member><PolicyName>walk<
    ListEntitiesForPolicy $POLICY > <PolicyRoles><member><RoleName>walking<
    Detach%Policy $HOLDER $POLICY >
    Put%Policy $HOLDER PolicyName=own PolicyDocument=$READ >
    Get%Policy $HOLDER PolicyName=own > s3%3AGetObject
    List%Policies $HOLDER > <PolicyNames><member>own<
    Delete%Policy $HOLDER PolicyName=own >
    TagUser UserName=walker Tags.member.1.Key=l Tags.member.1.Value=w >
    UntagUser UserName=walker TagKeys.member.1=k >
    ListUserTags UserName=walker > <Tags><member><Key>l</Key><Value>w</Value></member></Tags>
    TagRole RoleName=walking Tags.member.1.Key=l Tags.member.1.Value=w >
    ListRoleTags RoleName=walking > <Key>l<
    UntagRole RoleName=walking TagKeys.member.1=l >
    TagPolicy $POLICY Tags.member.1.Key=l Tags.member.1.Value=w >
    ListPolicyTags $POLICY > <Key>l<
    UntagPolicy $POLICY TagKeys.member.1=l >
    CreateAccessKey UserName=walker Expiration=2200-01-01T00:00:00Z > <Expiration>2200-01-01T00:00:00Z<
    UpdateAccessKey UserName=walker AccessKeyId=$KEY Status=Inactive >
    ListAccessKeys UserName=walker > <AccessKeyId>$KEY</AccessKeyId><Status>Inactive<
    UpdateAccessKey UserName=walker AccessKeyId=$KEY Description=a<b >
    ListAccessKeys UserName=walker > <Description>a&lt;b<
    GetAccessKeyLastUsed AccessKeyId=$KEY > <UserName>walker</UserName><AccessKeyLastUsed><ServiceName>N/A<
    DeleteAccessKey UserName=walker AccessKeyId=$KEY >
    ListOpenIDConnectProviders > <Arn>$OWN:oidc-provider/cluster.test<
    GetOpenIDConnectProvider OpenIDConnectProviderArn=$OWN:oidc-provider/cluster.test > <ClientIDList><member>keepstone<
    ListInstanceProfilesForRole RoleName=walking > <InstanceProfiles></
    ListSSHPublicKeys UserName=walker > <SSHPublicKeys></
    ListMFADevices UserName=walker > <MFADevices></
    ListVirtualMFADevices AssignmentStatus=Assigned > <VirtualMFADevices></
    ListSigningCertificates UserName=walker > <Certificates></
    ListServiceSpecificCredentials UserName=walker > <ServiceSpecificCredentials></
    GetLoginProfile UserName=walker > login profile
    DeleteLoginProfile UserName=walker > login profile
    RemoveUserFromGroup GroupName=walkers UserName=walker >
    DeletePolicy $POLICY >
    Delete% $HOLDER >";

/// The lines of [`WALK`], with each `%` in an action once for each holder.
fn steps(account: AccountId) -> Vec<(String, String)> {
    let mut steps = Vec::new();
    for line in WALK.lines().skip(1) {
        let line = line.replace("$POLICY", "PolicyArn=$OWN:policy/walk").replace("$OWN", &format!("arn:aws:iam::{account}"));
        let line = line.replace("$READ", READ).replace("$TRUST", &trust(account));
        let (line, part) = line.trim().split_once(" >").unwrap();
        let holders = [("User", "walker"), ("Group", "walkers"), ("Role", "walking")];
        for (kind, name) in holders.into_iter().take(if line.contains('%') { 3 } else { 1 }) {
            steps.push((line.replace('%', kind).replace("$HOLDER", &format!("{kind}Name={name}")), part.trim().to_owned()));
        }
    }
    steps
}

/// Its owner makes the same call next, and would notice a change.
async fn another_account_sees_nothing(other: &Person, line: &str, owner: AccountId) {
    let (action, parameters) = line.split_once(' ').unwrap_or((line, ""));
    if let Some(kind @ ("User" | "Group" | "Role" | "Policy")) = action.strip_prefix("Create") {
        // Its namesake is another entity.
        let answer = other.does(line).await;
        let arn = between(&answer, "<Arn>", "<");
        assert!(arn.contains(&other.account.to_string()), "{answer}");
        let subject = if kind == "Policy" { format!("PolicyArn={arn}") } else { parameters.split(' ').next().unwrap().to_owned() };
        other.does(&format!("Delete{kind} {subject}")).await;
    } else if parameters.starts_with("PolicyArn=") || parameters.starts_with("OpenID") {
        other.fails(line, 403, "AccessDenied").await;
    } else if parameters.contains("Name=") || parameters.starts_with("AccessKeyId=") {
        other.fails(line, 404, "NoSuchEntity").await;
    } else {
        let answer = other.does(line).await;
        assert!(!answer.contains("<member>") && !answer.contains(&owner.to_string()), "{line}: {answer}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn every_action_serves_a_root_and_an_iam_admin_and_no_lesser_caller_or_other_account() {
        block_on(async {
            let site = Site::start().await;
            let (account, control) = (site.ann.account, &site.control);
            let walked: BTreeSet<_> =
                steps(account).iter().map(|(line, _)| IamAction::parse(line.split(' ').next().unwrap()).unwrap()).collect();
            assert_eq!(Vec::from_iter(walked), IamAction::ALL);
            site.provider("keepstone", include_str!("../../../../../keys/tests/oidc/keys.json"), None).await;

            let admin = site.holder_of(account, "admin", "iam-admin").await;
            let restricted = Person::new(control, &site.ann.client, "restricted", account, Holder::Root(account)).await;
            control.restrict_key(&format!("{:0>20}", "restricted"), None, &["full".to_owned()], later()).await.unwrap();
            let stored =
                [r#""Action":"iam:*""#, r#""NotAction":"s3:*""#].map(|action| format!(r#"{{"Effect":"Allow",{action},"Resource":"*"}}"#));
            site.role("earlier", "full", serde_json::json!({ "AWS": account.to_string() }), serde_json::json!({})).await;
            let lesser = [
                site.holder_of(account, "full", "full").await,
                site.user("stored", &stored).await,
                restricted,
                site.ann.session(call(&[("Action", "GetSessionToken")])).await.holder,
                site.ann.session(call(&[("Action", "AssumeRole")])).await.holder,
                admin.session(call(&[("Action", "GetSessionToken")])).await.holder,
                site.ann.session(assume(account, "earlier", &[])).await.holder,
            ];

            for (caller, lesser) in [(&site.ann, &lesser[..]), (&admin, &[][..])] {
                let mut key = String::new();
                for (line, part) in steps(account) {
                    let line = line.replace("$KEY", &key);
                    for other in lesser {
                        other.fails(&line, 403, "AccessDenied").await;
                    }
                    if !lesser.is_empty() {
                        another_account_sees_nothing(&site.bob, &line, account).await;
                    }
                    let answer =
                        caller.gets(iam(&line), if line.contains("LoginProfile") { 404 } else { 200 }, &part.replace("$KEY", &key)).await;
                    if line.starts_with("CreateAccessKey") {
                        key = between(&answer, "<AccessKeyId>", "<").to_owned();
                    }
                }
            }
        });
    }
}
