//! A Deny holds by a path or a tag, and through the operator's commands.

use super::*;
use control::directory::accounts::User;
use control::directory::roles::Role;
use serde_json::json;

const ALL: &str = r#"{"Effect":"Allow","Action":"*","Resource":"*"}"#;
const GUEST: &str = "Path=/guests/ Tags.member.1.Key=Team Tags.member.1.Value=red";
const BY_TAG: &str = r#""StringEquals":{"aws:PrincipalTag/team":"red"}"#;

#[test]
fn a_deny_holds() {
    block_on(async {
        let site = Site::start().await;
        site.bucket("bucket", "BucketOwnerEnforced").await;
        site.ann.does(&format!("CreateUser UserName=guest {GUEST}")).await;
        site.ann.does(&format!("PutUserPolicy UserName=guest PolicyName=own PolicyDocument={}", document(&[ALL.into()]))).await;
        let (guest, id) = site.ann.key_of("guest").await;
        by_the_path_or_tag_of_the_caller(&site, &guest).await;
        by_the_path_of_the_resource(&site, &guest).await;
        after_a_restriction(&site, &guest, &id).await;
        after_a_slip_in_case(&site, &id).await;
        of_plain_connections_unless_an_import_is_local(&site).await;
    });
}

async fn by_the_path_or_tag_of_the_caller(site: &Site, guest: &Person) {
    let (ann, account) = (&site.ann, site.ann.account);
    ann.does(&format!("CreateRole RoleName=job {GUEST} AssumeRolePolicyDocument={}", trust(account))).await;
    ann.does(&format!("AttachRolePolicy RoleName=job PolicyArn={OPERATOR}/full")).await;
    let job = guest.session(assume(account, "job", &[])).await.holder;
    let session = guest.session(call(&[("Action", "GetSessionToken")])).await.holder;
    for condition in [r#""ArnLike":{"aws:PrincipalArn":"arn:aws:iam::*:*/guests/*"}"#, BY_TAG] {
        site.set_policy("bucket", &[statement("Deny", "*", "GetObject", "bucket/*", condition)]).await;
        ann.may(ask(GET)).await;
        for caller in [guest, &job, &session] {
            caller.may_not(ask(GET)).await;
        }
    }
    ann.does("UntagRole RoleName=job TagKeys.member.1=team").await;
    job.may(ask(GET)).await;
    site.set_policy("bucket", &[statement("Deny", &format!("arn:aws:iam::{account}:role/guests/job"), "GetObject", "bucket/*", "")]).await;
    job.may_not(ask(GET)).await;
    guest.may(ask(GET)).await;
}

async fn by_the_path_of_the_resource(site: &Site, guest: &Person) {
    let (ann, account, admin) = (&site.ann, site.ann.account, "arn:aws:iam::*:*/admin/*");
    ann.does(&format!("CreateRole RoleName=boss Path=/admin/ AssumeRolePolicyDocument={}", trust(account))).await;
    ann.does(&format!("CreatePolicy PolicyName=read Path=/admin/ PolicyDocument={READ}")).await;
    ann.does("CreateUser UserName=chief Path=/admin/a/").await;
    let guard = json!({ "Statement": [
        { "Effect": "Deny", "Action": ["iam:*", "sts:*"], "Resource": admin },
        { "Effect": "Deny", "Action": "iam:Attach*", "Resource": "*", "Condition": { "ArnLike": { "iam:PolicyARN": admin } } },
    ] });
    site.control.put_policy("guard", &guard.to_string(), later()).await.unwrap();
    site.control.set_attached(account, "guest", "guard", true, later()).await.unwrap();
    guest.does("CreateUser UserName=plain Path=/other/").await;
    guest.does(&format!("AttachUserPolicy UserName=plain PolicyArn={OPERATOR}/read-only")).await;
    guest.may_not(assume(account, "boss", &[])).await;
    for line in [
        "CreateAccessKey UserName=chief",
        "CreateGroup GroupName=new Path=/admin/",
        "UpdateUser UserName=chief NewPath=/",
        "UpdateUser UserName=plain NewPath=/admin/",
        &format!("DeletePolicy PolicyArn=arn:aws:iam::{account}:policy/read"),
        &format!("AttachUserPolicy UserName=plain PolicyArn=arn:aws:iam::{account}:policy/read"),
    ] {
        guest.fails(line, 403, "AccessDenied").await;
    }
}

async fn after_a_restriction(site: &Site, guest: &Person, id: &str) {
    let (ann, control, account) = (&site.ann, &site.control, site.ann.account);
    let mixed = |key: &str| document(&[ALL.into(), statement("Deny", "", "GetObject", &format!("bucket/{key}"), "")]);
    site.set_policy("bucket", &[statement("Deny", "*", "GetObject", "bucket/e", BY_TAG)]).await;
    control.put_policy("mixed", &mixed("a"), later()).await.unwrap();
    control.set_attached(account, "guest", "mixed", true, later()).await.unwrap();
    ann.does("CreateGroup GroupName=team").await;
    ann.does("AddUserToGroup GroupName=team UserName=guest").await;
    ann.does(&format!("PutGroupPolicy GroupName=team PolicyName=one PolicyDocument={}", mixed("b"))).await;
    ann.does(&format!("PutGroupPolicy GroupName=team PolicyName=two PolicyDocument={}", mixed("c"))).await;
    ann.does(&format!("PutUserPolicy UserName=guest PolicyName=own PolicyDocument={}", mixed("d"))).await;
    let denial = document(&[statement("Deny", "", "GetObject", "bucket/f", "")]);
    ann.does("CreateGroup GroupName=barred").await;
    ann.does("AddUserToGroup GroupName=barred UserName=guest").await;
    ann.does(&format!("PutGroupPolicy GroupName=barred PolicyName=one PolicyDocument={denial}")).await;
    let many: Vec<String> = (0..20).map(|number| format!("bucket:bucket-{number}")).collect();
    let refusal = control.restrict_key(id, None, &many, later()).await.unwrap_err().to_string();
    assert!(["each Deny", "keeps all its rights", "access-key disable"].iter().all(|part| refusal.contains(part)), "{refusal}");
    assert!(control.restrict_key(id, Some("plain"), &[], later()).await.unwrap_err().to_string().contains("lacks the path"));
    for user in ["guest", "guest", "moved", "guest"] {
        control.restrict_key(id, Some(user), &["read-only".into()], later()).await.unwrap();
        let left = control.directory_now(later()).await.unwrap().get::<User>(&User::row_name(account, user)).unwrap();
        assert_eq!(
            left.policies.join(" "),
            "inline:deny-of-group-barred inline:deny-of-group-team inline:deny-of-group-team-2 inline:deny-of-guard \
             inline:deny-of-mixed inline:own read-only"
        );
        guest.gets(ask("GET /bucket/absent"), 404, "NoSuchKey").await;
        guest.may_not(ask("PUT /bucket/new")).await;
        for key in ["a", "b", "c", "d", "e", "f"] {
            guest.may_not(ask(&format!("GET /bucket/{key}"))).await;
        }
    }
}

async fn after_a_slip_in_case(site: &Site, id: &str) {
    let (control, account) = (&site.control, site.ann.account);
    let holder = Holder::User { account, name: "Guest".into(), policies: None };
    let role = Role { trust: trust(account), policies: Vec::new(), duration_s_max: 900, mark: Default::default() };
    for outcome in [
        control.issue_key(&format!("{:0>20}", "twin"), "", Default::default(), &holder, later()).await.map(drop),
        control.create_user(account, "Guest", &[], later()).await.map(drop),
        control.restrict_key(id, Some("Guest"), &[], later()).await,
        control.put_role(account, "Job", &role, later()).await,
    ] {
        assert!(outcome.unwrap_err().to_string().contains("only in case"));
    }
}

async fn of_plain_connections_unless_an_import_is_local(site: &Site) {
    let account = site.ann.account;
    site.set_policy("bucket", &[statement("Deny", "*", "GetObject", "bucket/*", r#""Bool":{"aws:SecureTransport":"false"}"#)]).await;
    site.ann.may_not(ask(GET)).await;
    let (key, label) = ("I".repeat(20), gateway::admin::IMPORT_KEY_LABEL);
    let identity = site.control.issue_key(&key, label, Default::default(), &Holder::Root(account), later()).await.unwrap();
    let client = site.ann.client.with_credentials(Credentials::new(key, crate::cluster::secret_keys().of(&identity)));
    let import = Person { client, auth: Auth::Header, account, canonical_id: String::new() };
    import.comes_to(ask(GET), 200, "").await;
    import.may_not(ask(GET).header("x-forwarded-for", "192.0.2.1")).await;
}
