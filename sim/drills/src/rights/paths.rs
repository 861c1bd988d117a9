//! A bucket policy names a user with the user's own path, and with no other.

use jepsen_like::s3::Tamper;
use serde_json::json;
use sim::rights::asker::{Asker, DONE, OK};
use sim::rights::tenant::{Tenant, call, policy, statement, with};

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let home = Tenant::create(asker, "paths").await?;
    home.user(asker, "ann", &[]).await?;
    asker.settle().await;
    let update = call("UpdateUser").tamper(Tamper { service: Some("iam".to_owned()), ..Tamper::default() });
    for request in [home.bucket("PUT"), update.query("UserName", "ann").query("NewPath", "/staff/")] {
        asker.expect(&home.root, request, OK).await;
    }
    asker.settle().await;
    for (user, outcome) in [("user/stuff/ann", (400, "MalformedPolicy")), ("user/staff/ann", DONE)] {
        let by_path = with(statement("Allow", "s3:GetObject", "*"), "Principal", json!({ "AWS": home.arn(user) }));
        asker.expect(&home.root, home.setting("PUT", "policy").source(policy(&[by_path])), outcome).await;
    }
    Some(())
}
