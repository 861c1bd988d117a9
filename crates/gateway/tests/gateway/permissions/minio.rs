//! What MinIO's clients may see and do beyond S3.

use super::*;

#[test]
fn minios_requests_get_no_more_than_their_caller_may_have() {
    runtime::process::block_on(async {
        let cluster = Cluster::start().await;
        let mut options = gateway::Options::default();
        options.like_minio = true;
        options.any_region = true;
        let gateway = gateway::Gateway::start_with(cluster.parts.0.clone(), options, cluster.parts.1.clone()).await.unwrap();
        let mut site = Site::on(cluster).await;
        let client = Client::new(gateway.address(), Credentials::new("key", "secret"), "US").with_timeout(Duration::from_secs(90));
        site.ann = Person::new(&site.placement, &client, "root", site.ann.account, Holder::Root(site.ann.account)).await;
        site.bucket("shown", "BucketOwnerEnforced").await;
        site.bucket("hidden", "BucketOwnerEnforced").await;
        Box::pin(odd_regions_need_the_secret(&client)).await;
        Box::pin(listings_show_what_may_be_read(&site)).await;
        Box::pin(only_listable_buckets_are_shown(&site)).await;
        Box::pin(canned_acls_are_authorised_and_not_stored(&site)).await;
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

async fn canned_acls_are_authorised_and_not_stored(site: &Site) {
    let put = ask("PUT /shown/public").header("x-amz-acl", "public-read");
    site.user("writer", &[allow("", "PutObject", "shown/*")]).await.may_not(put.clone()).await;
    site.ann.may(put).await;
    let controls = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
    site.ann.may(ask("PUT /shown?ownershipControls").source(controls)).await;
    site.nobody.may_not(ask("GET /shown/public")).await;
}
