//! The rise from level 8 to 9. It gives no right by a path or a tag; putting the policy again does. What older nodes would misread waits.

use control::directory::roles::Role;
use jepsen_like::s3::{Request, Tamper};
use serde_json::{Value, json};
use sim::rights::asker::{Asker, DENIED, DONE, OK, Signer, UNSUPPORTED, soon};
use sim::rights::tenant::{Tenant, call, policy, session, statement, with};

/// Each kind of policy is about the key of its name.
const KINDS: [&str; 4] = ["bucket", "stored", "inline", "managed"];

/// An account with a user `ann`, whose policies select it by its path or its tag.
pub(crate) struct SelectedUser {
    home: Tenant,
    ann: Signer,
    /// Requests that only those policies allow.
    requests: Vec<(Signer, Request)>,
}

fn iam(action: &str, parameters: &[(&str, &str)]) -> Request {
    let request = call(action).tamper(Tamper { service: Some("iam".to_owned()), ..Tamper::default() });
    parameters.iter().fold(request, |request, (name, value)| request.query(name, *value))
}

/// Before the rise: two users alike, of which the first will keep its policies.
pub(crate) async fn before(asker: &mut Asker) -> Option<[SelectedUser; 2]> {
    let users = [SelectedUser::create(asker, "kept").await?, SelectedUser::create(asker, "renewed").await?];
    let home = &users[0].home;
    let (foreign, malformed) = (policy(&[statement("Deny", "ec2:*", "*")]), (400, "MalformedPolicyDocument"));
    let by_path = with(statement("Allow", "s3:GetObject", "*"), "Principal", json!({ "AWS": home.arn("user/staff/ann") }));
    let early = vec![
        (home.object("POST", "parts").query("uploads", "").header("if-none-match", "*"), UNSUPPORTED),
        (home.setting("PUT", "policy").source(policy(&[by_path])), UNSUPPORTED),
        (iam("CreatePolicy", &[("PolicyName", "early"), ("PolicyDocument", &foreign)]), malformed),
        (call("AssumeRole").query("Policy", &foreign), malformed),
        (iam("GetPolicy", &[("PolicyArn", "arn:aws:iam::aws:policy/ReadOnlyAccess")]), (404, "NoSuchEntity")),
    ];
    asker.expect_all(&home.root, early).await;
    let control = asker.operator.control().clone();
    asker.refused("policy put", control.put_policy("early", &foreign, soon()).await);
    asker.refused("policy attach", control.set_attached(home.id, "ann", "ReadOnlyAccess", true, soon()).await);
    // The ready-made policy of this name must not take its place.
    let own = policy(&[statement("Allow", "s3:ListAllMyBuckets", "*")]);
    asker.done("policy put", control.put_policy("AdministratorAccess", &own, soon()).await)?;
    asker.done("policy attach", control.set_attached(home.id, "ann", "AdministratorAccess", true, soon()).await)?;
    Some(users)
}

/// After the rise.
pub(crate) async fn after(asker: &mut Asker, [kept, mut renewed]: [SelectedUser; 2]) -> Option<()> {
    // These write the rows that hold a policy, and put none.
    for request in [
        iam("TagUser", &[("UserName", "ann"), ("Tags.member.1.Key", "floor"), ("Tags.member.1.Value", "1")]),
        iam("UpdateRole", &[("RoleName", "job"), ("MaxSessionDuration", "3600")]),
        iam("SetDefaultPolicyVersion", &[("PolicyArn", &kept.home.arn("policy/managed")), ("VersionId", "v2")]),
    ] {
        asker.expect(&kept.home.root, request, OK).await;
    }
    let mut job = Role::clone(&*asker.operator.role(kept.home.id, "job", soon()).await.ok()?);
    // As `role get` prints it.
    (job.trust, job.duration_s_max) = (format!("{}\n", job.trust), 7200);
    let put = asker.operator.control().put_role(kept.home.id, "job", &job, soon()).await;
    asker.done("role put", put)?;
    for (user, outcome) in [("user/stuff/ann", (400, "MalformedPolicy")), ("user/staff/ann", DONE)] {
        let by_path = with(statement("Allow", "s3:GetObject", "*"), "Principal", json!({ "AWS": renewed.home.arn(user) }));
        asker.expect(&renewed.home.root, renewed.home.setting("PUT", "policy").source(policy(&[by_path])), outcome).await;
    }
    renewed.put_policies(asker, true).await?;
    for (user, outcome) in [(&kept, DENIED), (&renewed, OK)] {
        for (signer, request) in &user.requests {
            asker.expect_for_good(signer, request.clone(), outcome).await;
        }
        asker.expect(&user.ann, user.home.assume("job"), outcome).await;
    }
    let reader = kept.home.user(asker, "reader", &["ReadOnlyAccess"]).await?;
    asker.settle().await;
    asker.expect_for_good(&reader, kept.home.object("GET", "bucket"), OK).await;
    Some(())
}

impl SelectedUser {
    async fn create(asker: &mut Asker, name: &str) -> Option<SelectedUser> {
        let home = Tenant::create(asker, name).await?;
        let ann = home.user(asker, "ann", &[]).await?;
        asker.settle().await;
        let (user, own) = (("UserName", "ann"), policy(&[statement("Allow", "s3:GetObject", &home.resource("/session"))]));
        let setup = [
            home.bucket("PUT"),
            home.object("PUT", "session"),
            iam("UpdateUser", &[user, ("NewPath", "/staff/")]),
            iam("TagUser", &[user, ("Tags.member.1.Key", "team"), ("Tags.member.1.Value", "red")]),
            iam("PutUserPolicy", &[user, ("PolicyName", "session"), ("PolicyDocument", &own)]),
            iam("CreatePolicy", &[("PolicyName", "managed"), ("PolicyDocument", &own)]),
            iam("AttachUserPolicy", &[user, ("PolicyArn", &home.arn("policy/managed"))]),
        ];
        for request in setup.into_iter().chain(KINDS.map(|key| home.object("PUT", key))) {
            asker.expect(&home.root, request, OK).await;
        }
        let mut selected = SelectedUser { home, ann, requests: Vec::new() };
        selected.put_policies(asker, false).await?;
        Some(selected)
    }

    async fn put_policies(&mut self, asker: &mut Asker, has_risen: bool) -> Option<()> {
        let (home, control) = (&self.home, asker.operator.control().clone());
        let by_path = json!({ "ArnLike": { "aws:PrincipalArn": home.arn("user/staff/*") } });
        let drawn = asker.one(&[by_path.clone(), json!({ "StringEquals": { "aws:PrincipalTag/team": "red" } })]);
        let of_iam = if has_risen { &drawn } else { &by_path };
        let allow =
            |key: &str, condition: &Value| with(statement("Allow", "s3:GetObject", &home.resource(key)), "Condition", condition.clone());
        let to_ann = |statement| with(statement, "Principal", json!({ "AWS": home.arn("user/ann") }));
        let (of_bucket, stored) = (policy(&[to_ann(allow("/bucket", &drawn))]), policy(&[allow("/stored", &drawn)]));
        asker.expect(&home.root, home.setting("PUT", "policy").source(of_bucket.clone()), DONE).await;
        asker.done("policy put", control.put_policy(&home.name, &stored, soon()).await)?;
        asker.done("policy attach", control.set_attached(home.id, "ann", &home.name, true, soon()).await)?;
        home.role(asker, "job", &[to_ann(with(home.trusted(), "Condition", drawn.clone()))], &[]).await?;
        let (inline, managed) = ([("UserName", "ann"), ("PolicyName", "inline")], home.arn("policy/managed"));
        let version = iam("CreatePolicyVersion", &[("PolicyArn", &managed), ("SetAsDefault", "true")]);
        for (request, key) in [(iam("PutUserPolicy", &inline), "/inline"), (version, "/managed")] {
            asker.expect(&home.root, request.query("PolicyDocument", policy(&[allow(key, of_iam)])), OK).await;
        }
        let confined = session(asker, &self.ann, call("AssumeRole").query("Policy", policy(&[allow("/session", &drawn)]))).await;
        self.requests = KINDS.map(|key| (self.ann.clone(), home.object("GET", key))).into();
        self.requests.push((confined, home.object("GET", "session")));
        asker.settle().await;
        let shown = asker.expect(&home.root, home.setting("GET", "policy"), OK).await;
        asker.same(&shown, "the policy", &shown.body, &of_bucket);
        for request in [iam("GetUserPolicy", &inline), iam("GetRole", &[("RoleName", "job")])] {
            let shown = asker.expect(&home.root, request, OK).await;
            asker.same(&shown, "that the document begins with a brace", shown.body.contains("Document>%7B"), true);
        }
        Some(())
    }
}
