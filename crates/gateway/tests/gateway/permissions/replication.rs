//! Replication configurations. Each remote is another bucket of the same store, and no worker runs.

use super::*;
use control::rows::replication::{ReplicationChange, SenderKind};
use control::{AccessPart, Directory, Edit};
use keys::remotes::{Remote, RemoteKind};
use runtime::process::block_on;

const ANN: &str = "00000000000000000ann";
const NO_MARKERS: &str = "<DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>";
const TAG: &str = "<Tag><Key>colour</Key><Value>red</Value></Tag>";

fn rule(remote: &str, rest: &str) -> String {
    format!("<Rule><Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::{remote}</Bucket></Destination>{rest}</Rule>")
}

fn put(bucket: &str, rules: &str) -> Request {
    ask(&format!("PUT /{bucket}?replication"))
        .source(format!("<ReplicationConfiguration><Role>any</Role>{rules}</ReplicationConfiguration>"))
}

impl Site {
    /// With ann's versioned bucket `source`, and her remote `dr`.
    async fn with_remote() -> Site {
        let site = Site::start().await;
        site.bucket("source", "BucketOwnerEnforced").await;
        site.destination("copy", ANN).await;
        site.add_remote(site.ann.account, "dr", "copy").await;
        site.ann.gets(put("source", &rule("dr", "")), 400, "Versioning must be").await;
        site.ann.may(versioning("source")).await;
        site
    }

    async fn add_remote(&self, account: AccountId, name: &str, bucket: &str) {
        let secret_key = secret_keys().of(&self.control.identity_even_if_new(ANN, later()).await.unwrap().unwrap());
        let credentials = remote::Credentials { access_key: ANN.into(), secret_key, session_token: None };
        let endpoint = remote::Endpoint {
            url: format!("http://{}", self.ann.client.endpoint()),
            region: "us-east-1".into(),
            credentials,
            trusted: None,
        };
        let row = Remote::new(&endpoint, bucket, RemoteKind::Keepstone, &secret_keys());
        let add = |_: &Directory, edit: &mut Edit| {
            edit.put(&Remote::row_name(account, name), &row);
            Ok(())
        };
        self.control.edit(later(), add).await.unwrap();
    }

    /// Whether HEAD shows a new object as pending. PUT must agree.
    async fn is_replicated(&self, key: &str, tags: &str) -> bool {
        let written = self.ann.may(Request::object("PUT", "source", key).header("x-amz-tagging", tags)).await.contains("PENDING");
        assert_eq!(self.ann.may(Request::object("HEAD", "source", key)).await.contains("PENDING"), written, "{key}");
        written
    }
}

#[test]
fn rules_govern_all_partitions_read_back_and_keep_versioning_enabled() {
    block_on(async {
        let site = Site::with_remote().await;
        let ann = &site.ann;
        let filter = format!("<Filter><And><Prefix>t/&amp;\u{1f600} </Prefix>{TAG}</And></Filter>");
        let tagged = rule("dr", &format!("<ID>rule-1</ID><Priority>2</Priority>{filter}{NO_MARKERS}"));
        ann.may(put("source", &(rule("dr", "<Prefix>a/</Prefix>") + &tagged))).await;
        let read = ann.gets(ask("GET /source?replication"), 200, &filter).await;
        assert!(read.contains("<Role>any</Role>") && read.contains("<ID>rule-2</ID><Prefix>a/</Prefix>"), "{read}");
        assert!(site.is_replicated("t/&\u{1f600} 1", "colour=red").await && !site.is_replicated("t/&\u{1f600} 2", "colour=blue").await);
        let suspend = || versioning("source").source("<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>");
        ann.gets(suspend(), 409, "replication configuration is present").await;

        let view = site.control.bucket_view_now("source", later()).await.unwrap();
        ann.gets(ask("DELETE /source?replication"), 204, "").await;
        ann.gets(ask("GET /source?replication"), 404, "ReplicationConfigurationNotFoundError").await;
        assert!(!site.is_replicated("a/0", "").await);

        // A gateway stores the rules again, and dies before any partition has them.
        let (former, directory) = (view.access.replication.clone().unwrap(), site.control.directory_now(later()).await.unwrap());
        let change = ReplicationChange::set_rules(former.rules.unwrap(), former.remotes, &directory);
        site.control.set_bucket_access("source", view.bucket.id, AccessPart::Replication { seed: 0, change }, later()).await.unwrap();
        ann.may(ask("GET /source?replication")).await;
        for number in 0..12 {
            assert!(site.is_replicated(&format!("a/{number}"), "").await);
        }
        assert_eq!(site.control.replicated_buckets(later()).await.unwrap().len(), 2);
        ann.may(ask("DELETE /source?replication")).await;
        ann.may(suspend()).await;
    });
}

#[test]
fn what_cannot_be_honoured_is_refused() {
    block_on(async {
        let site = Site::with_remote().await;
        site.add_remote(site.bob.account, "bobs", "copy").await;
        for name in ["bare", "closed", "used"] {
            site.bucket(name, "BucketOwnerEnforced").await;
            site.add_remote(site.ann.account, name, name).await;
        }
        site.add_remote(site.ann.account, "loop", "source").await;
        site.add_remote(site.ann.account, "gone", "missing").await;
        site.ann.may(versioning("closed")).await;
        site.ann.may(versioning("used")).await;
        gateway::replication_setting::accept(&site.control, &site.metadata, "used", ANN, SenderKind::Replication).await.unwrap();
        let to = |inside: &str| rule("dr", "").replace("</Bucket>", &format!("</Bucket>{inside}"));
        let without_kms = "<SseKmsEncryptedObjects><Status>Disabled</Status></SseKmsEncryptedObjects>";
        for (rules, status, part) in [
            (rule("bobs", ""), 400, "no remote of this name"),
            (rule("bare", ""), 400, "versioning enabled"),
            (rule("closed", ""), 400, "replication accept"),
            (rule("used", ""), 400, "no common order"),
            (rule("loop", ""), 400, "this bucket itself"),
            (rule("gone", ""), 503, "cannot be checked"),
            (["dr", "bare", "closed", "used", "loop"].map(|name| rule(name, "")).concat(), 400, "at most 4"),
            (rule("dr", "").repeat(101), 400, "1 to 100"),
            (String::new(), 400, "MalformedXML"),
            (rule("dr", "") + &rule("dr", "<Prefix>a</Prefix>"), 400, "duplicate priority"),
            (rule("dr", "<ID>a</ID>").repeat(2), 400, "must be unique"),
            (rule("dr", "<Priority>1,000</Priority>"), 400, "whole number"),
            (rule("dr", "").replace("Enabled", "enabled"), 400, "Enabled or Disabled"),
            (rule("dr", "<Filter/>"), 400, "must be specified"),
            (rule("dr", "<Filter/><Prefix/>"), 400, "not both"),
            (rule("dr", &format!("<Filter><Prefix/>{TAG}</Filter>")), 400, "one of Prefix"),
            (rule("dr", &format!("<Filter>{TAG}</Filter>{NO_MARKERS}")).replace("Disabled", "Enabled"), 400, "Tag filter"),
            (rule("dr", "<DeleteReplication/>"), 400, "DeleteReplication"),
            (rule("dr", &format!("<SourceSelectionCriteria>{without_kms}</SourceSelectionCriteria>")), 501, "SseKms"),
            (to("<StorageClass>COLD</StorageClass>"), 400, "InvalidStorageClass"),
            (to("<EncryptionConfiguration/>"), 501, "EncryptionConfiguration"),
            (to("<ReplicationTime><Status>Enabled</Status><Time><Minutes>15</Minutes></Time></ReplicationTime>"), 501, "ReplicationTime"),
        ] {
            site.ann.gets(put("source", &rules), status, part).await;
        }
        site.ann.gets(ask("GET /source?replication"), 404, "").await;
        // A bucket without older versions does not depend on the remote's answer.
        site.ann.may(put("copy", &(rule("gone", "") + &rule("used", "")))).await;
    });
}

#[test]
fn a_rule_covers_only_what_its_author_may_read() {
    block_on(async {
        let site = Site::with_remote().await;
        let read = |resource| allow("", "GetObjectVersion", resource);
        let but = |action, resource, condition| vec![read("*"), statement("Deny", "", action, resource, condition)];
        let unless_red = r#""StringNotEquals":{"s3:ExistingObjectTag/colour":"red"}"#;
        let cases = [
            (vec![read("source/a*")], 200),
            (but("GetObject*", "source/b/*", ""), 200),
            (vec![], 403),
            (vec![read("source/a/")], 403),
            (vec![read("source/a/b*")], 403),
            (vec![read("source/*/")], 403),
            (vec![statement("Allow", "", "GetObjectVersion", "*", unless_red)], 403),
            (vec![read("source/a/secret").replace("Resource", "NotResource")], 403),
            (but("GetObjectVersion", "source/a/secret", ""), 403),
            (but("GetObject", "source/*.pem", ""), 403),
            (but("GetObjectVersion", "*", r#""StringEquals":{"s3:ExistingObjectTag/colour":"red"}"#), 403),
            (but("GetObjectVersion", "*", r#""StringEquals":{"s3:VersionId":"null"}"#), 403),
        ];
        let (request, mut users) = (put("source", &rule("dr", "<Prefix>a/</Prefix>")), Vec::new());
        for (index, (mut statements, status)) in cases.into_iter().enumerate() {
            statements.extend([allow("", "PutReplicationConfiguration", "source"), allow("", "PutObject", "dr/a/*")]);
            users.push(site.user(&format!("u{index}"), &statements).await);
            assert_eq!(users[index].send(&request).await.0, status, "{statements:?}");
        }
        site.ann.may(ask("DELETE /source?ownershipControls")).await;
        users[0].may_not(request.clone()).await;
        site.ann.may(request).await;
    });
}

#[test]
fn all_rights_in_one_bucket_do_not_open_the_remotes_of_its_account() {
    block_on(async {
        let site = Site::with_remote().await;
        let user = site.user("confined", &[allow("", "*", "source*"), allow("", "PutObject", "dr/a/*")]).await;
        user.gets(put("source", &rule("dr", "")), 403, "s3:PutObject on arn:aws:s3:::dr/*").await;
        user.may(put("source", &rule("dr", "<Prefix>a/</Prefix>"))).await;
    });
}
