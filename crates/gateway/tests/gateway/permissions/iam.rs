//! The IAM API: who may call it, what its rights do to requests of S3, and its limits.

mod denials;
mod every_action;
mod service_accounts;

use super::sessions::{assume, call};
use super::*;
use control::directory::iam::{EntityKind, KeyExpiry};
use gateway::gate::signing::format_iso;
use jepsen_like::s3::Tamper;
use runtime::process::block_on;

const GET: &str = "GET /bucket/key";
const READ: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}}"#;
const DENY: &str = r#"{"Statement":{"Effect":"Deny","Action":"s3:GetObject","Resource":"*"}}"#;
const OPERATOR: &str = "arn:aws:iam::aws:policy";

/// `ACTION NAME=VALUE ...`, with no space in a value.
pub(super) fn iam(line: &str) -> Request {
    let (action, rest) = line.split_once(' ').unwrap_or((line, ""));
    let given = rest.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    let parameters: Vec<(&str, &str)> = [("Action", action), ("Version", "2010-05-08")].into_iter().chain(given).collect();
    call(&parameters).tamper(Tamper { service: Some("iam".into()), ..Tamper::default() })
}

fn trust(account: AccountId) -> String {
    format!(r#"{{"Statement":{{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{{"AWS":"{account}"}}}}}}"#)
}

impl Person {
    async fn does(&self, line: &str) -> String {
        self.may(iam(line)).await
    }

    async fn fails(&self, line: &str, status: u16, code: &str) {
        self.gets(iam(line), status, &format!("<Code>{code}</Code>")).await;
    }

    /// Changes of identities reach a gateway by its watch.
    async fn comes_to(&self, request: Request, status: u16, part: &str) {
        let deadline = later();
        loop {
            let (answered, text) = self.send(&request).await;
            if answered == status && text.contains(part) {
                return;
            }
            assert!(now() < deadline, "{status} {part} expected: {answered} {text}");
            runtime::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// A new key of `user`, and its id.
    async fn key_of(&self, user: &str) -> (Person, String) {
        let answer = self.does(&format!("CreateAccessKey UserName={user}")).await;
        let (id, secret) = (between(&answer, "<AccessKeyId>", "<"), between(&answer, "<SecretAccessKey>", "<"));
        let client = self.client.with_credentials(Credentials::new(id, secret));
        let holder = Person { client, auth: Auth::Header, account: self.account, canonical_id: String::new() };
        holder.comes_to(call(&[("Action", "GetCallerIdentity")]), 200, user).await;
        (holder, id.to_owned())
    }
}

impl Site {
    /// A user that the operator makes, with one policy.
    async fn holder_of(&self, account: AccountId, name: &str, policy: &str) -> Person {
        let holder = Holder::User { account, name: name.to_owned(), policies: Some(vec![policy.to_owned()]) };
        Person::new(&self.control, &self.ann.client, name, account, holder).await
    }
}

#[test]
fn what_a_tenant_gives_and_takes_counts_within_its_limits() {
    block_on(async {
        let site = Site::start().await;
        site.bucket("bucket", "BucketOwnerEnforced").await;
        each_way_to_a_right_gives_it_and_takes_it_away(&site).await;
        a_key_ends_with_its_sessions(&site).await;
        a_right_reaches_only_as_far_as_its_policy(&site).await;
        the_operator_sees_and_overrides_what_a_tenant_made(&site).await;
        a_stored_policy_with_a_ready_made_name_keeps_its_meaning(&site).await;
        the_policies_of_aws_end_at_the_account(&site).await;
        nothing_is_left_for_a_namesake(&site).await;
        bad_input_changes_nothing(&site).await;
        lists_come_in_pages_and_limits_hold(&site).await;
    });
}

async fn each_way_to_a_right_gives_it_and_takes_it_away(site: &Site) {
    let (ann, read) = (&site.ann, format!("PolicyArn=arn:aws:iam::{}:policy/read", site.ann.account));
    let created = ann.does("CreateUser UserName=app").await;
    let (app, _) = ann.key_of("app").await;
    app.gets(call(&[("Action", "GetCallerIdentity")]), 200, between(&created, "<UserId>", "<")).await;
    app.may_not(ask(GET)).await;
    for (line, status) in [
        (format!("CreatePolicy PolicyName=read PolicyDocument={READ}"), 403),
        (format!("AttachUserPolicy UserName=app {read}"), 200),
        (format!("CreatePolicyVersion {read} PolicyDocument={DENY}"), 200),
        (format!("SetDefaultPolicyVersion {read} VersionId=v2"), 403),
        (format!("CreatePolicyVersion {read} PolicyDocument={READ} SetAsDefault=true"), 200),
        (format!("DetachUserPolicy UserName=app {read}"), 403),
        (format!("PutUserPolicy UserName=app PolicyName=own PolicyDocument={READ}"), 200),
        ("DeleteUserPolicy UserName=app PolicyName=own".into(), 403),
        ("CreateGroup GroupName=team".into(), 403),
        (format!("AttachGroupPolicy GroupName=team PolicyArn={OPERATOR}/AmazonS3ReadOnlyAccess"), 403),
        ("AddUserToGroup GroupName=team UserName=app".into(), 200),
        (format!("PutGroupPolicy GroupName=team PolicyName=own PolicyDocument={DENY}"), 403),
        ("DeleteGroupPolicy GroupName=team PolicyName=own".into(), 200),
        ("RemoveUserFromGroup GroupName=team UserName=app".into(), 403),
        (format!("AttachUserPolicy UserName=app PolicyArn={OPERATOR}/bucket:bucket:read-only"), 200),
    ] {
        ann.does(&line).await;
        assert_eq!(app.send(&ask(GET)).await.0, status, "{line}");
    }
    ann.does(&format!("CreateRole RoleName=job AssumeRolePolicyDocument={}", trust(ann.account))).await;
    let job = ann.session(assume(ann.account, "job", &[])).await.holder;
    for (line, of_s3, of_iam) in [
        (format!("PutRolePolicy RoleName=job PolicyName=own PolicyDocument={READ}"), 200, 403),
        (format!("AttachRolePolicy RoleName=job PolicyArn={OPERATOR}/iam-admin"), 200, 200),
        ("DeleteRolePolicy RoleName=job PolicyName=own".into(), 403, 200),
        (format!("DetachRolePolicy RoleName=job PolicyArn={OPERATOR}/iam-admin"), 403, 403),
    ] {
        ann.does(&line).await;
        assert_eq!((job.send(&ask(GET)).await.0, job.send(&iam("ListUsers")).await.0), (of_s3, of_iam), "{line}");
    }
}

async fn a_key_ends_with_its_sessions(site: &Site) {
    let (ann, (app, id)) = (&site.ann, site.ann.key_of("app").await);
    let (session, key) = (app.session(call(&[("Action", "GetSessionToken")])).await.holder, format!("UserName=app AccessKeyId={id}"));
    ann.fails("CreateAccessKey UserName=app", 409, "LimitExceeded").await;
    for (change, status) in [
        ("Expiration=2200-01-01T01:00:00.5+01:00", 200),
        ("Status=Inactive", 403),
        ("Status=Active", 200),
        (&*format!("Expiration={}", format_iso(runtime::time::wall_ms())), 403),
        ("Status=Active Expiration=", 200),
    ] {
        ann.does(&format!("UpdateAccessKey {key} {change}")).await;
        app.comes_to(ask(GET), status, "").await;
        session.comes_to(ask(GET), status, "").await;
        if change.starts_with("Status") && !change.contains("Expiration") {
            ann.gets(iam("ListAccessKeys UserName=app"), 200, "<Expiration>2200-01-01T00:00:00Z<").await;
        }
    }
    assert!(!ann.does("ListAccessKeys UserName=app").await.contains("Expiration"));
    ann.does(&format!("UpdateAccessKey {key} Expiration=2200-01-01T00:00:00Z")).await;
    ann.does(&format!("DeleteAccessKey {key}")).await;
    app.comes_to(ask(GET), 403, "InvalidAccessKeyId").await;
    assert!(site.control.directory_now(later()).await.unwrap().all::<KeyExpiry>().is_empty());
    let foreign = format!("AttachUserPolicy UserName=app PolicyArn=arn:aws:iam::{}:policy/p", site.bob.account);
    ann.fails(&foreign, 403, "AccessDenied").await;
    ann.fails("CreateAccessKey UserName=app Expiration=2001-01-01T00:00:00Z", 400, "ValidationError").await;

    let (own, of_bob) = (format!("AccessKeyId={:0>20}", "ann"), format!("AccessKeyId={:0>20}", "bob"));
    for line in ["CreateAccessKey".to_owned(), format!("UpdateAccessKey {own} Status=Inactive"), format!("DeleteAccessKey {own}")] {
        ann.fails(&line, 403, "AccessDenied").await;
    }
    for key in [own, of_bob] {
        ann.fails(&format!("DeleteAccessKey UserName=app {key}"), 404, "NoSuchEntity").await;
    }
}

async fn a_right_reaches_only_as_far_as_its_policy(site: &Site) {
    let own_keys = r#"{"Effect":"Allow","Action":"iam:*AccessKey*","Resource":"arn:aws:iam::*:user/${aws:username}"}"#.to_owned();
    let condition = format!(r#""Condition":{{"ArnEquals":{{"iam:PolicyARN":"{OPERATOR}/read-only"}}}}"#);
    let attach = format!(r#"{{"Effect":"Allow","Action":"iam:AttachUserPolicy","Resource":"*",{condition}}}"#);
    site.ann.does("CreateUser UserName=lead").await;
    site.ann.does(&format!("PutUserPolicy UserName=lead PolicyName=own PolicyDocument={}", document(&[own_keys, attach]))).await;
    let (lead, id) = site.ann.key_of("lead").await;
    lead.gets(iam("ListAccessKeys"), 200, &id).await;
    lead.does(&format!("AttachUserPolicy UserName=lead PolicyArn={OPERATOR}/read-only")).await;
    for line in [
        "CreateAccessKey UserName=app",
        "CreateAccessKey UserName=absent",
        &format!("AttachUserPolicy UserName=lead PolicyArn={OPERATOR}/full"),
    ] {
        lead.fails(line, 403, "AccessDenied").await;
    }
}

async fn the_operator_sees_and_overrides_what_a_tenant_made(site: &Site) {
    let (ann, control, account) = (&site.ann, &site.control, site.ann.account);
    ann.does("CreateUser UserName=seen").await;
    ann.does("AddUserToGroup GroupName=team UserName=seen").await;
    ann.does(&format!("PutUserPolicy UserName=seen PolicyName=own PolicyDocument={READ}")).await;
    let (seen, id) = ann.key_of("seen").await;
    let user = control.directory_now(later()).await.unwrap().get::<control::directory::accounts::User>(&format!("{account}/seen")).unwrap();
    assert_eq!(user.policies, ["group:team", "inline:own"]);
    control.restrict_key(&id, None, &[], later()).await.unwrap();
    seen.may_not(ask(GET)).await;
    ann.fails("GetUserPolicy UserName=seen PolicyName=own", 404, "NoSuchEntity").await;
    for missing in ["inline:own", "group:absent", "account:absent"] {
        control.set_attached(account, "seen", missing, true, later()).await.unwrap_err();
    }

    control.put_policy("offered", READ, later()).await.unwrap();
    let attach = format!("AttachGroupPolicy GroupName=team PolicyArn={OPERATOR}/offered");
    ann.fails(&attach, 404, "NoSuchEntity").await;
    control.set_attached(account, "seen", "offered", true, later()).await.unwrap();
    ann.does(&attach).await;
    ann.does(&format!("DetachUserPolicy UserName=seen PolicyArn={OPERATOR}/offered")).await;
    assert!(ann.does("ListPolicies").await.contains("offered") && !site.bob.does("ListPolicies").await.contains("offered"));
    site.bob.fails(&format!("GetPolicyVersion PolicyArn={OPERATOR}/offered VersionId=v1"), 404, "NoSuchEntity").await;
    let shared = format!("PolicyArn={OPERATOR}/AmazonS3ReadOnlyAccess");
    assert!(!site.bob.does(&format!("ListEntitiesForPolicy {shared}")).await.contains("team"));
    site.bob.gets(iam(&format!("GetPolicy {shared}")), 200, "<AttachmentCount>0<").await;
    ann.fails(&format!("CreatePolicyVersion PolicyArn={OPERATOR}/offered PolicyDocument={DENY}"), 403, "AccessDenied").await;
    assert!(control.remove_policy("offered", later()).await.unwrap_err().to_string().contains("--user group:team"));
    control.set_attached(account, "group:team", "offered", false, later()).await.unwrap();
    control.remove_policy("offered", later()).await.unwrap();
}

async fn a_stored_policy_with_a_ready_made_name_keeps_its_meaning(site: &Site) {
    site.control.put_policy("iam-admin", &READ.replace("s3:GetObject", "*"), later()).await.unwrap();
    let holder = site.holder_of(site.ann.account, "earlier", "iam-admin").await;
    holder.may(ask(GET)).await;
    holder.fails("ListUsers", 403, "AccessDenied").await;
    site.control.put_policy("AmazonS3ReadOnlyAccess", READ, later()).await.unwrap_err();
}

async fn the_policies_of_aws_end_at_the_account(site: &Site) {
    let other = site.control.create_account("invited", None, later()).await.unwrap().id;
    site.set_policy("bucket", &[allow(&other.to_string(), "GetObject", "bucket/*")]).await;
    site.holder_of(other, "invited", "read-only").await.may(ask(GET)).await;
    for (name, policy, statuses) in [
        ("chief", "AdministratorAccess", [200, 200, 200, 200, 200]),
        ("viewer", "ReadOnlyAccess", [200, 200, 200, 403, 403]),
        ("auditor", "IAMReadOnlyAccess", [200, 403, 403, 403, 403]),
    ] {
        let holder = site.holder_of(site.ann.account, name, policy).await;
        let show = iam(&format!("GetPolicy PolicyArn={OPERATOR}/{policy}"));
        let requests = [show, ask("GET /"), ask(GET), ask("PUT /bucket/new"), iam(&format!("UpdateUser UserName={name}"))];
        for (request, status) in requests.into_iter().zip(statuses) {
            holder.gets(request, status, "").await;
        }
        site.holder_of(other, &format!("other{name}"), policy).await.may_not(ask(GET)).await;
    }
}

async fn nothing_is_left_for_a_namesake(site: &Site) {
    let (ann, control) = (&site.ann, &site.control);
    ann.does("CreateUser UserName=twice Path=/a/ Tags.member.1.Key=colour Tags.member.1.Value=red").await;
    ann.does("AddUserToGroup GroupName=team UserName=twice").await;
    ann.does(&format!("PutUserPolicy UserName=twice PolicyName=own PolicyDocument={READ}")).await;
    site.set_policy("bucket", &[allow(&format!("arn:aws:iam::{}:user/twice", ann.account), "GetObject", "bucket/*")]).await;
    for line in [
        "DeleteUser UserName=twice",
        "DeleteGroup GroupName=team",
        &format!("DeletePolicy PolicyArn=arn:aws:iam::{}:policy/read", ann.account),
    ] {
        ann.fails(line, 409, "DeleteConflict").await;
    }
    control.remove_user(ann.account, "twice", later()).await.unwrap();
    control.create_user(ann.account, "twice", &[], later()).await.unwrap();
    let shown = ann.does("GetUser UserName=twice").await + &ann.does("ListUserPolicies UserName=twice").await;
    assert!(!shown.contains("<member>") && !shown.contains("/a/"), "{shown}");
    ann.key_of("twice").await.0.may_not(ask(GET)).await;

    let account = control.create_account("brief", None, later()).await.unwrap().id;
    let root = Person::new(control, &ann.client, "brief", account, Holder::Root(account)).await;
    for line in ["CreateUser UserName=u", "CreateGroup GroupName=g", &format!("CreatePolicy PolicyName=p PolicyDocument={READ}")] {
        root.does(line).await;
    }
    root.does(&format!("CreateRole RoleName=r AssumeRolePolicyDocument={}", trust(account))).await;
    control.remove_identity(&format!("{:0>20}", "brief"), later()).await.unwrap();
    control.remove_role(account, "r", later()).await.unwrap();
    control.remove_account(account, later()).await.unwrap();
    let directory = control.directory_now(later()).await.unwrap();
    assert!([EntityKind::User, EntityKind::Group, EntityKind::Policy].iter().all(|kind| directory.entities(account, *kind).is_empty()));
    assert!(directory.all::<control::directory::iam::Profile>().iter().all(|(row, _)| !row.starts_with(&account.to_string())));
}

async fn bad_input_changes_nothing(site: &Site) {
    let (ann, long) = (&site.ann, READ.replace('*', &format!("arn:aws:s3:::{}", "x".repeat(7000))));
    let before = ann.does("ListUsers").await;
    for (line, status, code) in [
        ("CreateUser UserName=APP".to_owned(), 409, "EntityAlreadyExists"),
        ("CreateUser UserName=a/b".into(), 400, "ValidationError"),
        ("CreateUser UserName=new UserName=other".into(), 400, "ValidationError"),
        ("CreateUser UserName=new Path=team".into(), 400, "ValidationError"),
        ("CreateUser UserName=new Tags.member.1.Key=aws:a Tags.member.1.Value=b".into(), 400, "InvalidInput"),
        (format!("CreateUser UserName=new PermissionsBoundary={OPERATOR}/read-only"), 501, "NotImplemented"),
        ("UpdateUser UserName=app NewUserName=new".into(), 501, "NotImplemented"),
        (format!("AttachUserPolicy UserName=app PolicyArn={OPERATOR}/group:team"), 400, "InvalidInput"),
        (format!("AttachUserPolicy UserName=app PolicyArn={OPERATOR}/absent"), 404, "NoSuchEntity"),
        (format!("DetachUserPolicy UserName=app PolicyArn={OPERATOR}/full"), 404, "NoSuchEntity"),
        ("PutUserPolicy UserName=app PolicyName=p PolicyDocument={}".into(), 400, "MalformedPolicyDocument"),
        (format!("PutUserPolicy UserName=app PolicyName=p PolicyDocument={long}"), 409, "LimitExceeded"),
        (format!("CreateRole RoleName=new AssumeRolePolicyDocument={}", trust(AccountId(7))), 400, "MalformedPolicyDocument"),
        ("CreateOpenIDConnectProvider".into(), 400, "InvalidAction"),
        ("ListUsers MaxItems=0".into(), 400, "ValidationError"),
    ] {
        ann.fails(&line, status, code).await;
    }
    assert_eq!(between(&ann.does("ListUsers").await, "<Users>", "</Users>"), between(&before, "<Users>", "</Users>"));
}

async fn lists_come_in_pages_and_limits_hold(site: &Site) {
    let bob = &site.bob;
    bob.does("CreateUser UserName=member").await;
    for number in 0..50 {
        bob.does(&format!("CreateGroup GroupName=g{number:02} Path=/{}/", number % 2)).await;
    }
    bob.fails("CreateGroup GroupName=more", 409, "LimitExceeded").await;
    site.ann.does("CreateGroup GroupName=more").await;
    let (mut names, mut marker) = (Vec::new(), String::new());
    loop {
        let page = bob.does(&format!("ListGroups PathPrefix=/1/ MaxItems=5 Marker={marker}")).await;
        names.extend(page.split("<GroupName>").skip(1).map(|rest| rest[..3].to_owned()));
        if page.contains("<IsTruncated>false<") {
            break;
        }
        marker = between(&page, "<Marker>", "<").to_owned();
        bob.does(&format!("DeleteGroup GroupName={}", names.last().unwrap())).await;
    }
    assert_eq!(names, Vec::from_iter((1..50).step_by(2).map(|number| format!("g{number:02}"))));

    let tags: String = (1..=50).map(|number| format!(" Tags.member.{number}.Key=k{number} Tags.member.{number}.Value=")).collect();
    bob.does(&format!("TagUser UserName=member{tags}")).await;
    bob.does("TagUser UserName=member Tags.member.1.Key=K1 Tags.member.1.Value=replaced").await;
    bob.fails("TagUser UserName=member Tags.member.1.Key=more Tags.member.1.Value=", 409, "LimitExceeded").await;
    let (large, policy) =
        (READ.replace('*', &format!("arn:aws:s3:::{}", "é".repeat(2900))), format!("PolicyArn=arn:aws:iam::{}:policy/p", bob.account));
    bob.does(&format!("CreatePolicy PolicyName=p PolicyDocument={READ}")).await;
    for (line, count) in [
        (format!("CreatePolicyVersion {policy} PolicyDocument={READ}"), 4),
        (format!("PutUserPolicy UserName=member PolicyName=p@ PolicyDocument={large}"), 2),
        (format!("AttachUserPolicy UserName=member PolicyArn={OPERATOR}/bucket:name@"), 18),
    ] {
        for number in 0..count {
            bob.does(&line.replace('@', &number.to_string())).await;
        }
        bob.fails(&line.replace('@', "last"), 409, "LimitExceeded").await;
    }
    for number in 1..100 {
        let key = format!("many{number:016}");
        site.control.issue_key(&key, "", Default::default(), &Holder::Root(bob.account), later()).await.unwrap();
    }
    bob.gets(iam("CreateAccessKey UserName=member"), 409, "at most 100 access keys").await;
}
