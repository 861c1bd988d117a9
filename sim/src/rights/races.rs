//! Rights that end while a request is under way.

use super::asker::{Asker, DENIED, DONE, OK, send};
use super::tenant::{Tenant, policy, statement, tagging, with};
use futures::future::join;
use jepsen_like::s3::Tamper;
use runtime::time;
use serde_json::json;
use std::time::Duration;

const RACES: usize = 12;

pub async fn work(asker: &mut Asker) -> Option<()> {
    let home = Tenant::furnished(asker).await?;
    let tag = |team: &str| home.object("PUT", "key").query("tagging", "").source(tagging("team", team));
    let while_red = json!({ "StringEquals": { "s3:ExistingObjectTag/team": "red" } });
    let guest = home.confined(asker, &[with(statement("Allow", "s3:PutObjectTagging", "*"), "Condition", while_red)]).await;
    // In either order the owner's tag stays: the guest may change only a red object.
    for _ in 0..RACES {
        let began = time::now();
        asker.expect(&home.root, tag("red"), OK).await;
        let delay = time::since(began) * asker.one(&[0, 0, 1, 2]) / 4;
        let (one, other) = (asker.client(), asker.client());
        let owner = async {
            time::sleep(delay).await;
            send(&one, &home.root, &tag("blue")).await
        };
        let (owned, raced) = join(owner, send(&other, &guest, &tag("green"))).await;
        if !owned.is(OK) || matches!(raced.status, 0 | 503) {
            asker.give_up();
        }
        if !raced.is(OK) && !raced.is(DENIED) {
            asker.wrong(&raced, "it is either allowed or denied");
        }
        let read = asker.expect(&home.root, home.object("GET", "key").query("tagging", ""), OK).await;
        asker.same(&read, "the tag after a race", read.text(&["TagSet", "Tag", "Value"]), "blue");
    }

    // A document is decided again once it has arrived. The gateway that made the change knows it at once.
    asker.note.clear();
    let gateway = asker.pin();
    let (client, pace) = (asker.client_of(gateway), Some((8, Duration::from_millis(400))));
    let slow = tag("late").tamper(Tamper { pace, ..Tamper::default() });
    let deny = with(statement("Deny", "s3:PutObjectTagging", &home.resource("/*")), "Principal", json!("*"));
    let began = time::now();
    let denying = async {
        time::sleep(Duration::from_millis(500)).await;
        asker.expect(&home.root, home.setting("PUT", "policy").source(policy(&[deny])), DONE).await;
        time::since(began)
    };
    let (late, took) = join(send(&client, &home.root, &slow), denying).await;
    if took < Duration::from_secs(3) && late.is(OK) {
        asker.wrong(&late, "it was denied before its document had arrived");
    }
    Some(())
}
