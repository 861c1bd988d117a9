//! Rights that end while a request is under way.

use futures::future::join;
use jepsen_like::s3::{Request, Tamper};
use runtime::time;
use serde_json::json;
use sim::rights::asker::{Asker, DENIED, DONE, OK, Signer, send, soon};
use sim::rights::tenant::{Tenant, policy, statement, tagging, with};
use std::time::Duration;

const RACES: usize = 12;

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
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

    asker.note.clear();
    key_ends(asker, &home).await?;
    bucket_changes_hands(asker, &home).await;

    // A document is decided again once it has arrived. The gateway that made the change knows it at once.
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

/// `request`, with a body that takes at least `seconds` to arrive.
fn slowly(request: Request, seconds: u64) -> Request {
    let pieces = u32::try_from(request.source.length() - 1).expect("a short body");
    request.tamper(Tamper { pace: Some((1, Duration::from_secs(seconds) / pieces)), ..Tamper::default() })
}

/// A key that ends while its document is on its way changes nothing.
async fn key_ends(asker: &mut Asker, home: &Tenant) -> Option<()> {
    let ann = home.user(asker, "ann", &["full"]).await?;
    asker.settle().await;
    let slow = slowly(home.object("PUT", "key").query("tagging", "").source(tagging("team", "late")), 8);
    let (client, operator, rotates, began) = (asker.client(), asker.operator.clone(), asker.draws.once_in(2), time::now());
    let ending = async {
        time::sleep(Duration::from_millis(500)).await;
        let ended = match rotates {
            true => operator.rotate_identity(ann.access_key(), soon()).await.map(drop),
            false => operator.remove_identity(ann.access_key(), soon()).await,
        };
        (ended, time::since(began))
    };
    let (late, (ended, took)) = join(send(&client, &ann, &slow), ending).await;
    asker.done("identity rotate or remove", ended)?;
    // Every gateway obeys within 5 s, and so before the document ends.
    if took < Duration::from_secs(2) && !matches!(late.status, 0 | 403 | 503) {
        asker.wrong(&late, "it is forbidden, as its key had ended before its document had arrived");
    }
    Some(())
}

/// A bucket is deleted while a body arrives, and another account takes its name. The former owner has no right there, on any gateway.
async fn bucket_changes_hands(asker: &mut Asker, home: &Tenant) {
    let (bucket, object) = (|method| Request::bucket(method, "races-moved"), |method, key| Request::object(method, "races-moved", key));
    asker.expect(&home.root, bucket("PUT"), OK).await;
    let (client, slow) = (asker.client(), slowly(object("PUT", "late").source("a few bytes"), 3));
    let taking = async {
        time::sleep(Duration::from_millis(500)).await;
        // On slow links the body comes first.
        if !asker.expect_any(&home.root, bucket("DELETE"), &[DONE, (409, "BucketNotEmpty")]).await.is(DONE) {
            return false;
        }
        // Other gateways may still take it for the former owner's, or for missing.
        asker.pin();
        asker.expect_all(&Signer::Node, vec![(bucket("PUT"), OK), (object("PUT", "theirs"), OK)]).await;
        asker.pinned = None;
        let tries = [object("GET", "theirs"), object("DELETE", "theirs"), object("PUT", "late"), bucket("GET"), bucket("DELETE")];
        for request in asker.some(3, tries) {
            asker.expect_any(&home.root, request, &[DENIED, (404, "NoSuchBucket"), (409, "OperationAborted")]).await;
        }
        true
    };
    let (late, is_taken) = join(send(&client, &home.root, &slow), taking).await;
    if is_taken {
        asker.same(&late, "whether it is stored in a bucket that is gone", late.is(OK), false);
        asker.settle().await;
        asker.expect_all(&Signer::Node, vec![(object("HEAD", "late"), (404, "")), (object("HEAD", "theirs"), OK)]).await;
    }
}
