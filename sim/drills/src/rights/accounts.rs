//! The operator's commands for accounts, users and policies: the rules that they keep, and the rights that follow.

use access::{AccountId, Ownership};
use control::Holder;
use futures::future::join;
use jepsen_like::s3::Request;
use serde_json::json;
use sim::rights::asker::{Asker, DENIED, DONE, OK, Signer, UNKNOWN_KEY, soon};
use sim::rights::tenant::{Tenant, key, names, policy, role, statement, tagging, with};

/// Ready-made and stored policies, and whether each allows the requests of [`probe`].
const POLICIES: [(&str, [u8; 8]); 7] = [
    ("full", [1, 1, 1, 1, 1, 1, 1, 1]),
    ("read-only", [1, 1, 0, 0, 0, 0, 1, 0]),
    ("read-write", [1, 1, 1, 1, 1, 0, 1, 0]),
    ("bucket:accounts-home", [1, 1, 1, 1, 1, 1, 0, 1]),
    ("bucket:accounts-home:read-only", [1, 1, 0, 0, 0, 0, 0, 0]),
    ("bucket:accounts", [0; 8]),
    ("own-folder", [0, 0, 1, 0, 1, 0, 0, 0]),
];

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let (home, operator) = (Tenant::furnished(asker).await?, asker.operator.clone());
    let (control, id) = (operator.control(), home.id);
    let own_folder = policy(&[statement("Allow", "s3:*", &home.resource("/${aws:username}/*"))]);
    asker.done("policy put", control.put_policy("own-folder", &own_folder, soon()).await)?;
    let [first, second, third] = <[_; 3]>::try_from(asker.some(3, POLICIES)).ok()?;
    let user = |name: &str, policies: Option<&[&str]>| Holder::User { account: id, name: name.to_owned(), policies: policies.map(names) };

    // Ann has two keys and loses one. Bob was a root. Cyd is removed, and made again without her policy and role.
    let (lost, ann) = (home.user(asker, "ann", &[first.0]).await?, key(asker, user("ann", None)).await?);
    let refused = operator.issue_key("third", |_| user("ann", Some(&[second.0])), soon()).await;
    asker.refused("a key with other policies than its user's", refused);
    let refused = control.restrict_key(ann.access_key(), None, &names(&[second.0]), soon()).await;
    asker.refused("restricting a key whose user has another", refused);
    asker.done("identity remove", operator.remove_identity(lost.access_key(), soon()).await)?;
    asker.done("policy attach", control.set_attached(id, "ann", second.0, true, soon()).await)?;
    let bob = key(asker, Holder::Root(id)).await?;
    asker.done("identity restrict", control.restrict_key(bob.access_key(), Some("bob"), &names(&[third.0]), soon()).await)?;
    let former = home.user(asker, "cyd", &["own-folder"]).await?;
    asker.refused("removing an attached policy", control.remove_policy("own-folder", soon()).await);
    let trusts_cyd = [with(home.trusted(), "Principal", json!({ "AWS": home.arn("user/cyd") }))];
    home.role(asker, "of-cyd", &trusts_cyd, &[]).await?;
    asker.refused("removing a user with a key", control.remove_user(id, "cyd", soon()).await);
    asker.done("identity remove", operator.remove_identity(former.access_key(), soon()).await)?;
    asker.done("user remove", control.remove_user(id, "cyd", soon()).await)?;
    asker.refused("trusting a removed user", control.put_role(id, "other", &role(policy(&trusts_cyd), &[], 3600), soon()).await);
    let cyd = key(asker, user("cyd", None)).await?;
    asker.done("account set", control.change_account(id, |account| account.new_buckets = Ownership::ObjectWriter, soon()).await)?;

    // Each of two commands at once would be right by itself.
    let issue = |policy| operator.issue_key(policy, move |_| user("dan", Some(&[policy])), soon());
    let (one, other) = join(issue("full"), issue("read-only")).await;
    asker.refused("one of two keys with different policies for a new user", one.and(other));

    let trust = policy(&[home.trusted()]);
    asker.refused("a name twice", control.create_account(&home.name, None, soon()).await);
    asker.refused("a number as a name", control.create_account("123", None, soon()).await);
    asker.refused("an address twice", control.create_account("accounts-other", Some("Accounts-Home@example.test"), soon()).await);
    asker.refused("removing the first account", control.remove_account(AccountId::FIRST, soon()).await);
    asker.refused("replacing a ready-made policy", control.put_policy("full", &own_folder, soon()).await);
    asker.refused("a malformed policy", control.put_policy("malformed", &trust, soon()).await);
    asker.refused("attaching an unknown policy", control.set_attached(id, "ann", "unknown", true, soon()).await);
    asker.refused("detaching what is not attached", control.set_attached(id, "cyd", "read-only", false, soon()).await);
    asker.refused("a role with an unknown policy", control.put_role(id, "other", &role(trust.clone(), &["unknown"], 3600), soon()).await);
    asker.refused("a role with short sessions", control.put_role(id, "other", &role(trust, &[], 899), soon()).await);
    asker.refused("a key of no account", operator.issue_key("none", |_| Holder::Root(AccountId(2)), soon()).await);

    // An account goes only when it has nothing left.
    let (leaver, keeps) = (Tenant::create(asker, "leaver").await?, asker.one(&["bucket", "role", "key", "nothing"]));
    if keeps == "role" {
        leaver.role(asker, "left", &[leaver.trusted()], &[]).await?;
    }
    asker.settle().await;
    if keeps == "bucket" {
        asker.expect(&leaver.root, leaver.bucket("PUT"), OK).await;
    }
    if keeps != "key" {
        asker.done("identity remove", operator.remove_identity(leaver.root.access_key(), soon()).await)?;
    }
    match (keeps, control.remove_account(leaver.id, soon()).await) {
        ("nothing", removed) => asker.done("account remove", removed)?,
        (_, removed) => asker.refused(&format!("removing an account with a {keeps}"), removed),
    }

    probe(asker, &home, ("ann", &ann), std::array::from_fn(|index| first.1[index] | second.1[index])).await;
    probe(asker, &home, ("bob", &bob), third.1).await;
    probe(asker, &home, ("cyd", &cyd), POLICIES[0].1).await;
    asker.expect(&cyd, home.assume("of-cyd"), DENIED).await;
    asker.expect_for_good(&lost, home.bucket("HEAD"), UNKNOWN_KEY).await;
    asker.expect(&cyd, Request::bucket("PUT", "accounts-second"), OK).await;
    let shown = asker.expect_for_good(&home.root, Request::bucket("GET", "accounts-second").query("ownershipControls", ""), OK).await;
    asker.same(&shown, "the ownership", shown.text(&["Rule", "ObjectOwnership"]), "ObjectWriter");
    let listed = asker.expect_for_good(&cyd, Request::new("GET", "/"), OK).await;
    let buckets = listed.xml.all("Buckets").flat_map(|all| all.all("Bucket")).map(|bucket| bucket.text_of("Name"));
    asker.same(&listed, "the list", buckets.collect(), vec!["accounts-home", "accounts-second"]);
    Some(())
}

async fn probe(asker: &mut Asker, home: &Tenant, (name, user): (&str, &Signer), allowed: [u8; 8]) {
    let own = format!("{name}/file");
    let requests = [
        (home.object("GET", "key"), OK),
        (home.bucket("GET"), OK),
        (home.object("PUT", &own), OK),
        (home.object("PUT", "key").query("tagging", "").source(tagging("team", "red")), OK),
        (home.object("DELETE", &own), DONE),
        (home.setting("DELETE", "policy"), DONE),
        (Request::new("GET", "/"), OK),
        (home.object("PUT", "key").query("acl", "").header("x-amz-acl", "public-read"), (400, "AccessControlListNotSupported")),
    ];
    asker.note = format!("The rights of {name} are {allowed:?}");
    for ((request, outcome), allowed) in requests.into_iter().zip(allowed) {
        asker.expect(user, request, if allowed == 1 { outcome } else { DENIED }).await;
    }
}
