//! Usage, quotas and rate limits, as an operator sets them for a running `keepstone up` and as S3 then obeys them.

use crate::accounts::{Commands, becomes};
use crate::identities::printed;
use crate::machines::eventually;
use crate::server::Up;
use crate::watched::get;
use futures::future::join_all;
use jepsen_like::s3::{Auth, Client, Content, Error, Request};
use runtime::process::block_on;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

#[track_caller]
fn assert_over_quota<T>(result: Result<T, Error>) {
    let error = result.map(drop).unwrap_err();
    assert_eq!((error.status(), error.code()), (Some(403), Some("QuotaExceeded")), "{error}");
}

fn body(bytes: u64) -> Content {
    Content::new(1, bytes)
}

#[test]
fn every_write_obeys_the_quota_to_the_byte_and_usage_shows_it() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (up, commands) = (Up::start(&data), Commands(&data));
    let usage = || serde_json::from_str::<Value>(&commands.ok("usage --account shop --json")).unwrap()["accounts"][0]["usage"].clone();
    commands.ok("account create shop");
    commands.ok("quota set --account shop --bytes 100kB");
    commands.ok("quota set --account shop --buckets 2");
    let shop = up.client().with_credentials(printed(&commands.ok("access-key create --account shop --root")));
    block_on(async {
        shop.create_bucket("one").await.unwrap();
        shop.put("one", "a", body(40_000)).await.unwrap();
        shop.create_bucket("two").await.unwrap();
        assert_over_quota(shop.create_bucket("three").await);
        let upload = shop.create_upload("two", "b").await.unwrap();
        shop.upload_part("two", "b", &upload, 1, body(50_000)).await.unwrap();
        let etag = shop.upload_part("two", "b", &upload, 1, body(60_000)).await.unwrap();
        assert_eq!(usage()["part_bytes"], 60_000);
        assert_over_quota(shop.put("one", "c", body(1)).await);
        assert_over_quota(shop.put("one", "a", body(40_001)).await);
        assert_over_quota(shop.copy("one", "a", "two", "c").await);
        assert_over_quota(shop.upload_part("two", "b", &upload, 2, body(1)).await);
        assert_over_quota(shop.upload_part_copy("two", "b", &upload, 2, ("one", "a"), None).await);
        shop.put("one", "a", body(40_000)).await.unwrap();
        shop.complete_upload("two", "b", &upload, &[(1, etag)]).await.unwrap();

        let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        shop.call(&Request::bucket("PUT", "one").query("versioning", "").source(enabled)).await.unwrap();
        assert_over_quota(shop.put("one", "a", body(1)).await);
        shop.delete("one", "a").await.unwrap();
        shop.delete("two", "b").await.unwrap();
        let put =
            |key: u32| Request::object("PUT", "two", &key.to_string()).header("x-amz-storage-class", "STANDARD_IA").source(body(20_000));
        assert_eq!(join_all((0..12).map(|key| shop.put_with(put(key)))).await.iter().flatten().count(), 3);
    });
    let classes = json!({"STANDARD": {"objects": 1, "bytes": 40_000}, "STANDARD_IA": {"objects": 3, "bytes": 60_000}});
    let expected = json!({"bytes": 100_000, "objects": 4, "noncurrent_objects": 1, "noncurrent_bytes": 40_000, "delete_markers": 1,
        "uploads": 0, "part_bytes": 0, "metadata_bytes": 5 * 512, "classes": classes, "counting": false});
    assert_eq!(usage(), expected);
    let (_, page) = get(up.metrics(), "/metrics");
    assert!(page.lines().any(|line| line.starts_with("keepstone_account_bytes{") && line.contains("} 100000")), "{page}");
    let status = || Some(commands.run("status")).filter(|status| status.success).ok_or_else(|| "the store is not well".to_owned());
    let warns = |is_expected: bool| {
        eventually(|| {
            let text = status()?.stdout;
            if text.contains("warning: account shop has used ") == is_expected { Ok(()) } else { Err(text) }
        })
    };
    warns(true);
    // The overview that an idle store builds for its metrics lists no buckets.
    eventually(|| {
        let (_, page) = get(up.metrics(), "/metrics");
        let is_unasked = page.lines().any(|line| line.contains(r#"code="quotas-have-room""#) && line.contains("} -1"));
        if is_unasked { Ok(()) } else { Err(page) }
    });
    commands.ok("quota set --account shop --bytes none");
    // It still has all the buckets that it may have.
    warns(false);
    assert_eq!(commands.rows("quota list"), ["account shop - - 2"]);
    becomes(&shop, &Request::object("PUT", "one", "c").source("x"), 200);
}

#[test]
fn usage_breaks_the_bucket_of_a_tenant_down_by_folder_over_several_pages() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (up, commands) = (Up::start(&data), Commands(&data));
    commands.ok("account create shop");
    let shop = up.client().with_credentials(printed(&commands.ok("access-key create --account shop --root")));
    commands.ok("bucket create one --account shop --versioning");
    becomes(&shop, &Request::object("PUT", "one", "top").source("x"), 200);
    block_on(async {
        for (key, bytes) in [("a/x", 10), ("a/x", 20), ("a/y/z", 5), ("b\u{1b}/x", 100)] {
            shop.put("one", key, body(bytes)).await.unwrap();
        }
        // The first page ends among the markers of this key.
        let markers = format!("<Delete>{}</Delete>", "<Object><Key>a/gone</Key></Object>".repeat(600));
        for _ in 0..2 {
            shop.call_whole(&Request::bucket("POST", "one").query("delete", "").source(markers.clone())).await.unwrap();
        }
    });
    let usage = |flags: &str| serde_json::from_str::<Value>(&commands.ok(&format!("usage --bucket one {flags}"))).unwrap();
    let top = usage("--json --prefix=");
    let a = json!({"prefix": "a/", "bytes": 35, "objects": 3, "noncurrent_objects": 1, "noncurrent_bytes": 10, "delete_markers": 1200});
    assert_eq!((&top["folders"][0]["bytes"], &top["folders"][1], &top["in_no_folder"]["bytes"]), (&json!(100), &a, &json!(1)), "{top}");
    let counted = usage("--json");
    for (name, figure) in top["total"].as_object().unwrap() {
        assert_eq!(figure, &counted["buckets"][0]["usage"][name], "{name}");
    }
    let inner = usage("--json --prefix a/");
    assert_eq!((&inner["folders"][0]["prefix"], &inner["total"]["bytes"]), (&json!("a/y/"), &json!(35)));
    assert!(commands.ok("usage --bucket one --prefix=").contains("b?/\n"));
    commands.fails("usage --bucket two --prefix=", "no such bucket");
    commands.fails("usage --prefix a/", "--bucket");
}

#[test]
fn the_quota_of_a_bucket_counts_uploads_outlasts_a_kill_and_ends_with_the_bucket() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (up, commands) = (Up::start(&data), Commands(&data));
    commands.fails("quota set --bucket one --objects 1", "no such bucket");
    commands.fails("quota set --bucket one --bytes lots", "such as 500MB");
    becomes(&up.client(), &Request::bucket("PUT", "one"), 200);
    commands.ok("quota set --bucket one --objects 1");
    block_on(async { up.client().create_upload("one", "a").await.unwrap() });
    up.kill();
    let up = Up::start(&data);
    let client = up.client();
    block_on(async {
        assert_over_quota(client.put("one", "b", "").await);
        assert_over_quota(client.create_upload("one", "b").await);
        client.delete_bucket("one").await.unwrap();
        client.create_bucket("one").await.unwrap();
        client.put("one", "a", "").await.unwrap();
        client.put("one", "b", "").await.unwrap();
    });
    commands.ok("quota set --bucket one --objects 2");
    becomes(&client, &Request::object("POST", "one", "c").query("uploads", ""), 403);
    // An upload gets no credit for the object under its key.
    block_on(async { assert_over_quota(client.create_upload("one", "a").await) });
}

/// The key of one of restic's index files.
fn index(number: u32) -> String {
    format!("host/index/{number:064x}")
}

/// Waits until the bucket `one` refuses ordinary objects.
fn wait_until_full(client: &Client) {
    eventually(|| match block_on(client.put("one", "probe", "x")) {
        Err(error) if error.code() == Some("QuotaExceeded") => Ok(()),
        other => Err(format!("{:?}, and its deletion {:?}", other.map(drop), block_on(client.delete("one", "probe")).map(drop))),
    });
}

#[test]
fn far_above_a_quota_of_bytes_the_allowance_is_given_once_and_follows_the_usage_down() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (up, commands) = (Up::start(&data), Commands(&data));
    let client = up.client();
    becomes(&client, &Request::bucket("PUT", "one"), 200);
    block_on(client.put("one", "kept", body(100_000))).unwrap();
    block_on(client.put("one", "pruned", body(18_000_000))).unwrap();
    commands.ok("quota set --bucket one --bytes 1000");
    wait_until_full(&client);
    block_on(async {
        for (key, bytes) in [("index/page", 1), ("locks", 1), ("locks/a/b", 1), ("clocks/a", 1), ("locks/large", 8193)] {
            assert_over_quota(client.put("one", key, body(bytes)).await);
        }
        let pack = client.put("one", &format!("data/00/{:064x}", 1), "x").await.map(drop).unwrap_err();
        assert!(pack.to_string().contains("--max-repack-size 0"), "{pack}");
        client.put("one", &index(1), body((16 << 20) + 181_000)).await.unwrap();
    });
    up.kill();
    let up = Up::start(&data);
    let client = up.client();
    block_on(async {
        assert_over_quota(client.put("one", &index(2), "x").await);
        for number in 0..16 {
            client.put("one", &format!("locks/{number}"), body(8192)).await.unwrap();
        }
        assert_over_quota(client.put("one", "locks/more", "x").await);
        let pruned = Vec::from_iter((0..16).map(|number| format!("locks/{number}")).chain([index(1), "pruned".to_owned()]));
        assert_eq!(client.delete_objects("one", &pruned).await.unwrap(), []);
        client.put("one", &index(2), body((16 << 20) + 1000)).await.unwrap();
        assert_over_quota(client.put("one", &index(3), "x").await);
    });
}

#[test]
fn the_allowance_of_an_account_counts_objects_in_all_its_buckets_and_begins_anew_with_its_quota() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (up, commands) = (Up::start(&data), Commands(&data));
    commands.ok("account create shop");
    let shop = up.client().with_credentials(printed(&commands.ok("access-key create --account shop --root")));
    becomes(&shop, &Request::bucket("PUT", "one"), 200);
    becomes(&shop, &Request::bucket("PUT", "two"), 200);
    let stored = |keys: Vec<String>| {
        keys.iter().zip(["one", "two"].iter().cycle()).filter(|(key, bucket)| block_on(shop.put(bucket, key, "")).is_ok()).count()
    };
    assert_eq!(stored(Vec::from_iter((0..60).map(|number| number.to_string()))), 60);
    commands.ok("quota set --account shop --objects 2");
    wait_until_full(&shop);
    assert_eq!(stored(Vec::from_iter((0..34).map(index))), 32);
    assert_eq!(stored(Vec::from_iter((0..18).map(|number| format!("{number}/locks/a")))), 16);
    commands.ok("quota set --account shop --objects 3");
    becomes(&shop, &Request::object("PUT", "one", &index(100)), 200);
}

/// Creates the bucket `one` with versioning and this quota, and waits until S3 obeys that.
fn limit_versioned(up: &Up, commands: &Commands<'_>, quota: &str) {
    let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    becomes(&up.client(), &Request::bucket("PUT", "probe"), 200);
    // This waits for the level. A bucket from before it would be counted in the background, and too low meanwhile.
    commands.ok("quota set --bucket probe --bytes 1GB");
    becomes(&up.client(), &Request::bucket("PUT", "one"), 200);
    becomes(&up.client(), &Request::bucket("PUT", "one").query("versioning", "").source(enabled), 200);
    commands.ok(&format!("quota set --bucket one {quota}"));
    commands.ok("quota set --bucket probe --bytes 0");
    let mut bytes = 0;
    eventually(|| {
        bytes += 1;
        let put = block_on(up.client().put("probe", "a", body(bytes)));
        put.is_err_and(|error| error.status() == Some(403)).ok_or_else(|| "no quota holds".to_owned())
    });
}

fn usage_of_one(commands: &Commands<'_>) -> Value {
    serde_json::from_str::<Value>(&commands.ok("usage --bucket one --json")).unwrap()["buckets"][0]["usage"].clone()
}

#[test]
fn delete_markers_are_bounded_and_objects_are_deleted_at_a_full_quota() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (up, commands) = (Up::start(&data), Commands(&data));
    limit_versioned(&up, &commands, "--objects 3");
    let (client, markers) = (up.client(), || usage_of_one(&commands)["delete_markers"].clone());
    let delete = |key: &str, version: Option<&str>| {
        let request = version.into_iter().fold(Request::object("DELETE", "one", key), |request, id| request.query("versionId", id));
        let (headers, _) = block_on(client.call_whole(&request)).unwrap();
        headers.get("x-amz-version-id").map(|id| id.to_str().unwrap().to_owned())
    };
    block_on(client.put("one", "a", "x")).unwrap();
    let missing: Vec<String> = (0..40).map(|key| key.to_string()).collect();
    assert_eq!(block_on(client.delete_objects("one", &missing)).unwrap(), []);
    assert_eq!((delete("missing", None), markers()), (None, json!(3)));
    block_on(client.put("one", "b", "x")).unwrap();

    let marker = delete("a", None).unwrap();
    assert_eq!(block_on(client.get("one", "a")).map(drop).unwrap_err().status(), Some(404));
    assert_eq!((delete("a", None), markers()), (None, json!(4)));
    // Or else each round of a write and two deletions would leave one more marker.
    assert_over_quota(block_on(client.put("one", "c", "x")));
    delete("a", Some(&marker));
    block_on(client.put("one", "c", "x")).unwrap();
}

#[test]
fn metadata_tags_uploads_parts_and_markers_obey_a_quota_on_bytes() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (up, commands) = (Up::start(&data), Commands(&data));
    limit_versioned(&up, &commands, "--bytes 64KiB");
    let (client, weight) = (up.client(), || usage_of_one(&commands)["metadata_bytes"].as_u64().unwrap());
    let heavy = |key: u32| Request::object("PUT", "one", &key.to_string()).header("x-amz-meta-m", "v".repeat(2045)).source("");
    let tagging = |value: &str| {
        let document = format!("<Tagging><TagSet><Tag><Key>k</Key><Value>{value}</Value></Tag></TagSet></Tagging>");
        Request::object("PUT", "one", "10").query("tagging", "").source(document)
    };
    let upload = block_on(client.create_upload("one", "parts")).unwrap();
    let stored = (10..50).take_while(|key| block_on(client.put_with(heavy(*key))).is_ok()).count();
    assert_eq!((stored, weight()), (31, 512 + 31 * 2048));
    block_on(async {
        assert_over_quota(client.put_with(heavy(50)).await);
        assert_over_quota(client.copy("one", "10", "one", "copy").await);
        client.call(&tagging(&"v".repeat(255))).await.unwrap();
        client.upload_part("one", "parts", &upload, 1, "").await.unwrap();
        client.upload_part("one", "parts", &upload, 2, "").await.unwrap();
        assert_over_quota(client.upload_part("one", "parts", &upload, 3, "").await);
        client.upload_part("one", "parts", &upload, 2, "").await.unwrap();
        assert_over_quota(client.create_upload("one", "more").await);
        client.delete("one", "missing").await.unwrap();
    });
    assert_eq!(weight(), 65_536 - 256);
    block_on(async {
        assert_over_quota(client.call(&tagging(&"語".repeat(255))).await);
        client.delete("one", "11").await.unwrap();
        client.call(&tagging("")).await.unwrap();
        client.abort_upload("one", "parts", &upload).await.unwrap();
        client.put("one", "light", "").await.unwrap();
    });
    assert_eq!(weight(), 31 * 2048 + 1 + 2 * 512);
    assert!(commands.ok("usage --bucket one").contains("METADATA"));
}

#[test]
fn a_rate_limit_paces_and_refuses_only_what_its_account_has_signed() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (up, commands) = (Up::start(&data), Commands(&data));
    commands.ok("account create shop");
    commands.fails("rate-limit set --account shop --read 100", "at least 1MB");
    commands.ok("rate-limit set --account shop --requests 2 --read 1MB --write 1MB");
    let keys = printed(&commands.ok("access-key create --account shop --root"));
    let forger = up.client().with_credentials(jepsen_like::s3::Credentials::new(&keys.access_key, "wrong"));
    let shop = up.client().with_credentials(keys);
    block_on(async {
        for (client, refusal) in [(&forger, Some(403)), (&up.client(), None), (&shop, Some(503))] {
            let answers = join_all((0..40).map(|_| client.list_buckets())).await;
            assert_eq!(answers.iter().filter_map(|answer| answer.as_ref().err()?.status()).max(), refusal);
        }
        shop.create_bucket("one").await.unwrap();
        let begun = Instant::now();
        let put = Request::object("PUT", "one", "a").header("x-amz-server-side-encryption", "AES256").source(body(4_000_000));
        shop.put_with(put).await.unwrap();
        shop.get_stream("one", "a").await.unwrap().verify(body(4_000_000)).await.unwrap();
        assert!(begun.elapsed() >= Duration::from_secs(6), "in each direction, only the first second is free");
    });
}

#[test]
fn anonymous_visitors_are_limited_without_spending_the_allowance_of_the_owner() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (up, commands) = (Up::start(&data), Commands(&data));
    commands.ok("account create shop");
    commands.ok("rate-limit set --account shop --requests 2");
    let shop = up.client().with_credentials(printed(&commands.ok("access-key create --account shop --root")));
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::one"},
    ]});
    let (signed, anonymous) = (Request::bucket("GET", "one"), Request::bucket("GET", "one").auth(Auth::Anonymous));
    becomes(&shop, &Request::bucket("PUT", "one"), 200);
    becomes(&shop, &Request::bucket("DELETE", "one").query("publicAccessBlock", ""), 200);
    becomes(&shop, &Request::bucket("PUT", "one").query("policy", "").source(policy.to_string()), 200);
    becomes(&shop, &anonymous, 200);
    block_on(async {
        let requests = [&anonymous; 40].into_iter().chain([&signed; 2]);
        let answers = join_all(requests.map(|request| shop.call_whole(request))).await;
        let (of_visitors, of_owner) = answers.split_at(40);
        assert_eq!(of_visitors.iter().filter_map(|answer| answer.as_ref().err()?.status()).max(), Some(503));
        assert!(of_owner.iter().all(Result::is_ok));
    });
}
