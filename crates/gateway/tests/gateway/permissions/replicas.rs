//! Requests with the replica header: which keys may send them, and what they keep.

use super::*;
use control::directory::tenants::Quota;
use control::rows::replication::SenderKind;
use gateway::replication_setting::{accept, finish_import, withdraw};
use jepsen_like::s3::{Rewording, Tamper};
use protocol::RankedId;
use protocol::lifecycle::DAY_MS;
use remote::replica::{FOREIGN_ID, HEADER, ReplicaHeader, codes};
use runtime::process::block_on;
use runtime::time::wall_ms;
use std::sync::atomic::Ordering;

const ANN: &str = "00000000000000000ann";
const KEPT_ETAG: &str = "00112233445566778899aabbccddeeff";

/// An object of 9 September 2001.
fn replica(name: u64) -> ReplicaHeader {
    let modified_ms = 1_000_000_000_000 + name;
    ReplicaHeader { name, rank: RankedId::rank_at(modified_ms), modified_ms, etag: Some(KEPT_ETAG.into()), ..ReplicaHeader::default() }
}

fn sent(line: &str, replica: &ReplicaHeader) -> Request {
    ask(line).header(HEADER, replica.to_string())
}

fn change(path: &str, colour: &str, replica: &ReplicaHeader) -> Request {
    tagging(path, colour).query("versionId", replica.version_id()).header(HEADER, replica.to_string())
}

impl Site {
    /// A bucket of ann with object lock, which accepts replicas from `access_key`.
    pub(super) async fn destination(&self, bucket: &str, access_key: &str) {
        self.ann.may(ask(&format!("PUT /{bucket}")).header("x-amz-bucket-object-lock-enabled", "true")).await;
        accept(&self.control, &self.metadata, bucket, access_key, SenderKind::Replication).await.unwrap();
    }
}

#[test]
fn the_header_needs_an_accepted_key_a_policy_and_a_signature() {
    block_on(async {
        let site = Site::start().await;
        let Site { ann, nobody, control, metadata, .. } = &site;
        let put = || sent("PUT /copy/key", &replica(1));
        let (writer, key) = (site.user("w", &[allow("", "PutObject*Tagging", "copy/*")]).await, format!("{:0>20}", "w"));
        site.destination("copy", &key).await;
        ann.gets(put(), 403, codes::NOT_ACCEPTED).await;
        ann.gets(ask("GET /copy?versioning").header(HEADER, "probe"), 200, "cluster=4d&bucket=1&accepted=0&old=0&lock=1").await;
        writer.may_not(put()).await;
        site.set_policy("copy", &[allow("*", "PutObject", "copy/*")]).await;
        nobody.may_not(put()).await;
        let add: Rewording = |_, headers| headers.push((HEADER.into(), replica(1).to_string()));
        writer.gets(ask("PUT /copy/key").tamper(Tamper { reword: Some(add), ..Default::default() }), 403, "not signed").await;
        for (auth, status) in [(Auth::Query { expires_s: 60 }, 403), (Auth::QueryV2 { expires_s: 60 }, 403), (Auth::HeaderV2, 400)] {
            assert_eq!(writer.client.send(&put().auth(auth)).await.unwrap().status, status);
        }
        writer.gets(sent("PUT /copy/key", &ReplicaHeader { import: true, ..replica(1) }), 403, codes::NOT_ACCEPTED).await;
        writer.may(put()).await;
        writer.may(change("/copy/key", "red", &replica(1))).await;
        writer.may_not(change("/copy/key", "red", &replica(1)).header("x-amz-object-lock-legal-hold", "ON")).await;

        accept(control, metadata, "copy", ANN, SenderKind::Replication).await.unwrap();
        assert!(withdraw(control, metadata, "copy", &key).await.unwrap() && !withdraw(control, metadata, "copy", &key).await.unwrap());
        writer.gets(put(), 403, codes::NOT_ACCEPTED).await;
        let removal = format!("DELETE /copy/key?versionId={}", replica(1).version_id());
        for wrong in [
            sent(&removal, &replica(1)),
            put().header("x-amz-copy-source", "copy/key"),
            put().header("if-none-match", "*"),
            ask("PUT /copy/key").header(HEADER, "probe"),
            tagging("/copy/key", "red").header(HEADER, replica(1).to_string()),
        ] {
            ann.gets(wrong, 400, ">InvalidArgument<").await;
        }
        ann.may(ask(&removal)).await;
        ann.may(ask("DELETE /copy")).await;
        site.destination("copy", &key).await;
        ann.gets(put(), 403, codes::NOT_ACCEPTED).await;
    });
}

#[test]
fn a_replica_keeps_id_time_and_etag_and_is_otherwise_an_ordinary_write() {
    block_on(async {
        let site = Site::start().await;
        let holder = Holder::User { account: site.ann.account, name: "s".into(), policies: Some(vec!["bucket:copy:replica".into()]) };
        let (ann, sender) = (&site.ann, Person::new(&site.control, &site.ann.client, "s", site.ann.account, holder).await);
        site.destination("copy", &format!("{:0>20}", "s")).await;
        let (first, body) = (replica(1), "x".repeat(20_000));
        let put = || sent("PUT /copy/key", &first).header("x-amz-server-side-encryption", "aws:kms").source(body.clone());
        sender.gets(put().header("x-amz-checksum-crc32", "AAAAAA=="), 400, ">BadDigest<").await;
        sender.gets(change("/copy/key", "red", &first), 404, ">NoSuchVersion<").await;
        let ended =
            put().header("x-amz-object-lock-mode", "COMPLIANCE").header("x-amz-object-lock-retain-until-date", "2002-01-01T00:00:00Z");
        for request in [ended, put()] {
            sender.gets(request, 200, &first.to_string()).await;
        }
        assert!(!sender.gets(put().source("other"), 409, codes::CONFLICT).await.contains(HEADER));
        let tagged = ReplicaHeader { tags_rank: first.rank + 2, ..first.clone() };
        sender.gets(change("/copy/key", "red", &tagged).header("x-amz-object-lock-legal-hold", "ON"), 200, HEADER).await;
        let read = ann.gets(ask("GET /copy/key"), 200, &body).await;
        for part in [first.version_id().as_str(), KEPT_ETAG, "09 Sep 2001", "REPLICA", "aws:kms", "\"ON\"", "tagging-count"] {
            assert!(read.contains(part), "{part}");
        }
        assert!(!ann.gets(ask("PUT /copy/twin").header("x-amz-copy-source", "copy/key"), 200, "<ETag>").await.contains("REPLICA"));

        let upload = sender.begin(sent("POST /copy/key", &replica(2))).await;
        sender.gets(sent(&format!("PUT {upload}&partNumber=1"), &replica(2)), 200, HEADER).await;
        let part = "<Part><PartNumber>1</PartNumber><ETag>d41d8cd98f00b204e9800998ecf8427e</ETag></Part>";
        let complete =
            sent(&format!("POST {upload}"), &replica(2)).source(format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>"));
        assert!(sender.gets(complete, 200, &replica(2).version_id()).await.contains(&replica(2).to_string()));
        ann.gets(ask("HEAD /copy/key"), 200, KEPT_ETAG).await;
        sender.gets(sent("DELETE /copy/key", &ReplicaHeader { etag: None, ..replica(3) }), 204, HEADER).await;
        ann.gets(ask("GET /copy/key"), 404, &replica(3).version_id()).await;
        assert_eq!(ann.may(ask("GET /copy?versions&prefix=key")).await.matches("<LastModified>2001-09-09").count(), 3);
        sender.may_not(ask(&format!("DELETE /copy/key?versionId={}", replica(2).version_id()))).await;

        let (id, quota) = (site.control.bucket("copy", later()).await.unwrap().id, Quota { bytes: Some(1), ..Default::default() });
        let limit = |_: &control::Directory, edit: &mut control::Edit| {
            edit.put(&Quota::row_name(id), &quota);
            Ok(())
        };
        site.control.edit(later(), limit).await.unwrap();
        site.control.directory_now(later()).await.unwrap();
        sender.gets(sent("PUT /copy/key", &replica(4)).source("more"), 403, ">QuotaExceeded<").await;
    });
}

#[test]
fn an_import_keeps_foreign_ids_spares_the_writes_of_clients_and_ends_for_good() {
    block_on(async {
        let site = Site::start().await;
        let Site { ann, control, metadata, .. } = &site;
        site.bucket("moved", "ObjectWriter").await;
        assert!(accept(control, metadata, "moved", ANN, SenderKind::Replication).await.unwrap_err().to_string().contains("versioning"));
        accept(control, metadata, "moved", ANN, SenderKind::Import).await.unwrap();
        let null = ReplicaHeader { import: true, null: true, ..replica(1) };
        ann.gets(sent("PUT /moved/key", &null), 409, codes::CONFLICT).await;
        ann.gets(sent("DELETE /moved/key?versionId=null", &null), 409, codes::CONFLICT).await;
        assert!(!ann.may(sent("PUT /moved/new", &null)).await.contains("REPLICA"));
        ann.gets(ask("PUT /moved/twin").header("x-amz-copy-source", "moved/new"), 200, "<ETag>").await;
        ann.may(sent("DELETE /moved/new?versionId=null", &null)).await;
        ann.gets(ask("GET /moved/new"), 404, "").await;

        ann.may(versioning("moved")).await;
        let foreign = "3f2a9c1e-7b4d-4e8a-9c0f-1a2b3c4d5e6f";
        let aliased = ReplicaHeader { name: metadata::alias_of(foreign), import: true, alias: true, ..replica(2) };
        ann.may(sent("PUT /moved/new", &aliased).source("imported")).await;
        ann.gets(ask(&format!("GET /moved/new?versionId={foreign}")), 200, "imported").await;
        ann.gets(ask("PUT /moved/twin").header("x-amz-copy-source", format!("moved/new?versionId={foreign}")), 200, "<ETag>").await;
        finish_import(control, metadata, "moved").await.unwrap();
        ann.gets(sent("PUT /moved/new", &aliased), 403, codes::NOT_ACCEPTED).await;
        assert!(accept(control, metadata, "moved", ANN, SenderKind::Import).await.is_err());
    });
}

#[test]
fn an_imported_version_shows_its_foreign_id_everywhere_and_an_earlier_import_its_own() {
    block_on(async {
        let site = Site::start().await;
        let Site { ann, control, metadata, .. } = &site;
        ann.may(ask("PUT /moved").header("x-amz-bucket-object-lock-enabled", "true")).await;
        accept(control, metadata, "moved", ANN, SenderKind::Import).await.unwrap();
        let imported = |id: &str, number| ReplicaHeader { name: metadata::alias_of(id), import: true, alias: true, ..replica(number) };
        let (earlier, object, marker) = (imported("earlier", 1), imported("ob.ject", 2), imported("mar.ker", 3));
        ann.may(sent("PUT /moved/k", &earlier)).await;
        ann.may(sent("PUT /moved/k", &earlier).header(FOREIGN_ID, "earlier")).await;
        ann.gets(sent("PUT /moved/k", &object).header(FOREIGN_ID, "another"), 400, ">InvalidArgument<").await;
        ann.may(sent("PUT /moved/k", &object).header(FOREIGN_ID, "ob.ject")).await;
        for request in [
            ask("GET /moved/k"),
            ask(&format!("HEAD /moved/k?versionId={}", object.version_id())),
            ask("GET /moved/k?tagging"),
            tagging("/moved/k", "red"),
            ask("PUT /moved/twin").header("x-amz-copy-source", "moved/k"),
        ] {
            ann.gets(request, 200, "ob.ject").await;
        }
        ann.gets(ask("GET /moved/k?versionId=earlier"), 200, &earlier.version_id()).await;
        ann.may(sent("DELETE /moved/k", &ReplicaHeader { etag: None, ..marker }).header(FOREIGN_ID, "mar.ker")).await;
        ann.gets(ask("GET /moved/k"), 404, "mar.ker").await;
        ann.gets(tagging("/moved/k", "red"), 405, "mar.ker").await;
        let mut behind = String::new();
        for id in ["mar.ker", "ob.ject", &earlier.version_id()] {
            ann.gets(ask(&format!("GET /moved?versions&max-keys=1{behind}")), 200, &format!("<VersionId>{id}<")).await;
            behind = format!("&key-marker=k&version-id-marker={id}");
        }
        let page = ann.may(ask("GET /moved?versions&max-keys=2")).await;
        ann.gets(ask("DELETE /moved/k?versionId=ob.ject"), 204, "ob.ject").await;
        let next = between(&page, "<NextVersionIdMarker>", "<");
        let rest = ann.gets(ask(&format!("GET /moved?versions&key-marker=k&version-id-marker={next}")), 200, &earlier.version_id()).await;
        assert!(!rest.contains("mar.ker"), "the page behind a deleted version repeats the key: {rest}");
    });
}

#[test]
fn no_time_from_the_future_enters_a_ranked_bucket() {
    block_on(async {
        let site = Site::start().await;
        let ann = &site.ann;
        let set_lag = async |lag_ms: u64| {
            site.clock_lag_ms.store(lag_ms, Ordering::Relaxed);
            let deadline = later();
            while site.control.majority_clock_ms(deadline).await.unwrap().abs_diff(wall_ms() - lag_ms) > 60_000 {
                runtime::time::sleep(Duration::from_millis(50)).await;
            }
        };
        set_lag(20 * 60_000).await;
        site.bucket("plain", "BucketOwnerEnforced").await;
        site.destination("copy", ANN).await;
        let ahead_ms = wall_ms() + DAY_MS;
        ann.gets(sent("PUT /copy/key", &ReplicaHeader { modified_ms: ahead_ms, ..replica(1) }), 400, codes::AHEAD).await;
        ann.gets(sent("PUT /copy/key", &ReplicaHeader { tags_rank: u64::MAX, ..replica(1) }), 400, codes::AHEAD).await;
        let inherited = RankedId::rank_at(ahead_ms + 30 * DAY_MS);
        ann.may(sent("PUT /copy/spoiled", &ReplicaHeader { rank: inherited, tags_rank: inherited, ..replica(1) })).await;
        ann.may(sent("PUT /copy/key", &ReplicaHeader { rank: RankedId::rank_at(ahead_ms - DAY_MS / 2), ..replica(1) })).await;
        let upload = ann.begin(ask("POST /copy/key")).await;
        ann.may(ask(&format!("PUT {upload}&partNumber=1"))).await;
        let parts = "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>e</ETag></Part></CompleteMultipartUpload>";
        for write in
            [ask("PUT /copy/key"), ask("DELETE /copy/key"), tagging("/copy/key", "red"), ask(&format!("POST {upload}")).source(parts)]
        {
            ann.gets(write, 503, "15 minutes ahead").await;
        }
        set_lag(10 * 60_000).await;
        ann.finish(&upload).await;
    });
}
