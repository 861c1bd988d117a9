//! A user or role that takes the name of a removed one.

use super::sessions::{assume, call};
use super::*;
use runtime::process::block_on;
use serde_json::json;

#[test]
fn a_name_in_a_policy_favours_only_its_holder_at_that_time() {
    block_on(async {
        let site = Site::start().await;
        a_user_keeps_with_a_new_key_what_its_namesake_lacks(&site).await;
        a_role_inherits_nothing(&site).await;
        principals_must_exist(&site).await;
    });
}

async fn id_of(person: &Person) -> String {
    between(&person.may(call(&[("Action", "GetCallerIdentity")])).await, "<UserId>", "<").to_owned()
}

async fn a_user_keeps_with_a_new_key_what_its_namesake_lacks(site: &Site) {
    let (account, control) = (site.ann.account, &site.control);
    let holder = || Holder::User { account, name: "joe".into(), policies: Some(Vec::new()) };
    let joe = |key| Person::new(control, &site.ann.client, key, account, holder());
    let (first, arn) = (joe("first").await, format!("arn:aws:iam::{account}:user/joe"));
    let id = id_of(&first).await;
    let statements = [
        allow(&arn, "PutObject", "joes/named"),
        allow("*", "PutObject", "joes/${aws:userid}"),
        allow("*", "PutObject", "joes/open/*"),
        statement("Deny", &arn, "PutObject", "joes/open/denied", ""),
        statement("Deny", &arn, "PutObject", "joes/open/spared", "").replace("Principal", "NotPrincipal"),
    ];
    site.bucket("joes", "BucketOwnerEnforced").await;
    site.set_policy("joes", &statements).await;
    let trust = |rights| site.role("joes", rights, json!({"AWS": arn}), json!({"StringEquals": {"sts:RoleSessionName": "job"}}));
    trust("full").await;
    let by_name = [ask("PUT /joes/named"), ask("PUT /joes/open/spared"), assume(account, "joes", &[])];
    let by_id = [ask(&format!("PUT /joes/{id}")), ask(&format!("GET {}", first.begin(ask("POST /joes/named")).await))];
    let all_get = async |person: &Person, requests: &[Request], status| {
        for request in requests {
            person.gets(request.clone(), status, "").await;
        }
    };

    control.remove_identity(&format!("{:0>20}", "first"), later()).await.unwrap();
    all_get(&joe("second").await, &[&by_name[..], &by_id].concat(), 200).await;
    site.ann.gets(ask("GET /joes?policy"), 200, &format!("\n{}", document(&statements))).await;

    control.remove_identity(&format!("{:0>20}", "second"), later()).await.unwrap();
    control.remove_user(account, "joe", later()).await.unwrap();
    let namesake = joe("third").await;
    // These write the rows that hold the policies, and must not bind them anew.
    trust("read-only").await;
    control.end_role_sessions(account, "joes", later()).await.unwrap();
    site.ann.may(block("joes", "IgnorePublicAcls")).await;
    all_get(&namesake, &by_name, 403).await;
    namesake.may(ask("PUT /joes/open/other")).await;
    namesake.may_not(ask("PUT /joes/open/denied")).await;
    let shown = site.ann.may(ask("GET /joes?policy")).await.split_once('\n').unwrap().1.to_owned();
    assert_eq!(shown.matches(&format!("removed:{arn}")).count(), 2, "{shown}");
    site.ann.gets(ask("PUT /joes?policy").source(shown), 400, "Invalid principal in policy").await;

    site.set_policy("joes", &statements).await;
    trust("read-only").await;
    all_get(&namesake, &by_name, 200).await;
    all_get(&namesake, &by_id, 403).await;
}

async fn a_role_inherits_nothing(site: &Site) {
    let account = site.ann.account;
    let begin = async || {
        site.role("job", "bucket:other", json!({"AWS": account.to_string()}), json!({"StringEquals": {"sts:RoleSessionName": "job"}}))
            .await;
        site.ann.session(assume(account, "job", &[])).await.holder
    };
    let id = id_of(&begin().await).await;
    site.ann.gets(assume(account, "job", &[]), 200, &format!("<AssumedRoleId>{id}<")).await;
    site.bucket("jobs", "BucketOwnerEnforced").await;
    let (role, session) = (format!("arn:aws:iam::{account}:role/job"), format!("arn:aws:sts::{account}:assumed-role/job/job"));
    site.set_policy("jobs", &[allow(&role, "GetObject", "jobs/*"), allow(&session, "PutObject", "jobs/*")]).await;
    for status in [200, 403] {
        let holder = begin().await;
        holder.gets(ask("GET /jobs/key"), status, "").await;
        holder.gets(ask("PUT /jobs/key"), status, "").await;
        assert_eq!(id_of(&holder).await == id, status == 200);
        site.control.remove_role(account, "job", later()).await.unwrap();
    }
}

async fn principals_must_exist(site: &Site) {
    site.bucket("typo", "BucketOwnerEnforced").await;
    let (account, deny) = (site.ann.account, |principal: &str| statement("Deny", principal, "GetObject", "typo/*", ""));
    for wrong in [
        deny("123456789012"),
        deny(&format!("arn:aws:iam::{account}:user/Joe")),
        deny(&format!("arn:aws:iam::{account}:role/joe")).replace("Principal", "NotPrincipal"),
        deny(&format!("arn:aws:sts::{account}:assumed-role/none/job")),
        deny(&"a".repeat(64)).replace("AWS", "CanonicalUser"),
    ] {
        site.ann.gets(ask("PUT /typo?policy").source(document(&[wrong])), 400, ">MalformedPolicy<").await;
    }
}
