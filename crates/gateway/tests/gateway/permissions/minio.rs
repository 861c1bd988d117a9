//! What MinIO's clients may see and do beyond S3.

use super::*;
use control::settings::{Behaviour, LiveSettings};

#[test]
fn minios_requests_get_no_more_than_their_caller_may_have() {
    runtime::process::block_on(async {
        let cluster = Cluster::start().await;
        let mut settings = cluster.parts.0.clone();
        settings.live = LiveSettings::fixed(Behaviour { like_minio: true, any_region: true, ..crate::cluster::behaviour() });
        let gateway = gateway::Gateway::start(settings, cluster.parts.1.clone()).await.unwrap();
        let mut site = Site::on(cluster).await;
        let client = Client::new(gateway.address(), Credentials::new("key", "secret"), "US").with_timeout(Duration::from_secs(90));
        site.ann = Person::new(&site.control, &client, "root", site.ann.account, Holder::Root(site.ann.account)).await;
        site.bucket("shown", "BucketOwnerEnforced").await;
        site.bucket("hidden", "BucketOwnerEnforced").await;
        Box::pin(odd_regions_need_the_secret(&client)).await;
        Box::pin(listings_show_what_may_be_read(&site)).await;
        Box::pin(only_listable_buckets_are_shown(&site)).await;
        Box::pin(acls_of_uploads_are_authorised_and_not_stored(&site)).await;
        Box::pin(acls_of_buckets_are_authorised_and_not_stored(&site)).await;
    });
}

async fn odd_regions_need_the_secret(client: &Client) {
    for auth in [Auth::Header, Auth::Query { expires_s: 600 }] {
        for (secret, status) in [("secret", 200), ("wrong", 403)] {
            let signer = client.with_credentials(Credentials::new("key", secret));
            assert_eq!(signer.send(&ask("GET /").auth(auth.clone())).await.unwrap().status, status);
        }
    }
}

async fn listings_show_what_may_be_read(site: &Site) {
    for key in ["a", "b", "c"] {
        let put = ask(&format!("PUT /shown/{key}")).header("x-amz-meta-name", key);
        site.ann.may(put.header("x-amz-tagging", format!("name={key}"))).await;
    }
    let statements = [
        allow("", "List*", "shown"),
        allow("", "GetObject", "shown/a"),
        allow("", "GetObjectVersion", "shown/a"),
        allow("", "GetObject*Tagging", "shown/b"),
        statement("Allow", "", "*", "shown*", r#""StringEquals":{"s3:delimiter":"/"}"#),
    ];
    let user = site.user("lister", &statements).await;
    for kind in ["list-type=2", "versions"] {
        let page = user.may(ask(&format!("GET /shown?{kind}&delimiter=/&metadata=true"))).await;
        assert!(between(&page, "<Key>a<", "<Key>").contains("<X-Amz-Meta-Name>a<"), "{page}");
        assert!(between(&page, "<Key>b<", "<Key>").contains("<UserTags>name=b<"), "{page}");
        assert_eq!(page.matches("<User").count(), 2, "{page}");
        assert!(!site.ann.may(ask(&format!("GET /shown?{kind}"))).await.contains("<User"));
    }
}

async fn only_listable_buckets_are_shown(site: &Site) {
    let statements = [allow("", "ListBucket", "shown"), statement("Deny", "", "ListAllMyBuckets", "*", "").replace("arn:aws:s3:::", "")];
    let page = site.user("one", &statements[..1]).await.gets(ask("GET /?max-buckets=1"), 200, "<Name>shown<").await;
    assert!(!page.contains("hidden"), "{page}");
    site.user("denied", &statements).await.may_not(ask("GET /")).await;
    site.user("none", &[]).await.may_not(ask("GET /")).await;
}

/// The two ways in which a header lets everybody read.
const PUBLIC_ACLS: [(&str, &str); 2] =
    [("x-amz-acl", "public-read"), ("x-amz-grant-read", "uri=http://acs.amazonaws.com/groups/global/AllUsers")];

async fn turn_acls_on(site: &Site, bucket: &str) {
    let controls = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
    site.ann.may(ask(&format!("PUT /{bucket}?ownershipControls")).source(controls)).await;
}

async fn acls_of_uploads_are_authorised_and_not_stored(site: &Site) {
    let writer = site.user("writer", &[allow("", "PutObject", "shown/*")]).await;
    for (name, value) in PUBLIC_ACLS {
        let put = ask(&format!("PUT /shown/{name}")).header(name, value);
        writer.may_not(put.clone()).await;
        site.ann.may(put).await;
    }
    turn_acls_on(site, "shown").await;
    for (name, _) in PUBLIC_ACLS {
        site.nobody.may_not(ask(&format!("GET /shown/{name}"))).await;
    }
}

async fn acls_of_buckets_are_authorised_and_not_stored(site: &Site) {
    let creator = site.user("creator", &[allow("", "CreateBucket", "*")]).await;
    for (name, value) in PUBLIC_ACLS {
        let bucket = format!("by-{name}");
        let create = ask(&format!("PUT /{bucket}")).header(name, value);
        let set_acl = ask(&format!("PUT /{bucket}?acl"));
        creator.may_not(create.clone()).await;
        site.ann.may(create.clone()).await;
        // rclone repeats the request before each copy.
        site.ann.may(create.clone()).await;
        site.ann.may(set_acl.clone().header("x-amz-acl", "private")).await;
        site.ann.gets(set_acl.clone().header(name, value), 400, ">AccessControlListNotSupported<").await;

        turn_acls_on(site, &bucket).await;
        site.ann.gets(create.clone(), 409, ">BucketAlreadyOwnedByYou<").await;
        site.nobody.may_not(ask(&format!("GET /{bucket}"))).await;
        site.ann.may(set_acl.header(name, value)).await;
        site.ann.may(create).await;
    }
    site.ann.may(ask("PUT /with-acls").header("x-amz-acl", "public-read").header("x-amz-object-ownership", "ObjectWriter")).await;
    site.nobody.may(ask("GET /with-acls")).await;
}
