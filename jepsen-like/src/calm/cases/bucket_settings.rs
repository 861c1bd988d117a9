//! Creating buckets, the document of versioning, and the configurations that no bucket can have.

use super::super::ask::Calm;
use super::case::{Case, Place, answered, bad_document, good, refused, unsupported};
use crate::s3::Request;

const NAMES_REFUSED: [&str; 12] = [
    "ab",
    "calm-a..b",
    "calm-end-",
    "192.168.5.4",
    "xn--calm",
    "sthree-calm",
    "amzn-s3-demo-calm",
    "calm-s3alias",
    "calm--ol-s3",
    "calm.mrap",
    "calm--x-s3",
    "calm--table-s3",
];

pub(super) async fn work(calm: &mut Calm) {
    let place = Place::new(calm, "settings").await;
    calm.cases(creations(&place)).await;
    // The first region has no name there.
    let location = calm.case(good(place.setting("GET", "location"))).await;
    calm.same(&location, "the location", location.xml().text.as_str(), "");
    // A repeat must not ask for what the bucket lacks.
    let locked = place.bucket("PUT").header("x-amz-bucket-object-lock-enabled", "true");
    if calm.ask_of(0, &locked).await.status != 503 {
        calm.case(refused(locked, 409, "BucketAlreadyOwnedByYou")).await;
    }
    calm.cases(versioning(&place)).await;
    calm.cases(fixed(&place)).await;
    calm.case(place.untouched()).await;
}

fn creations(place: &Place) -> Vec<Case> {
    let configured = |name: &str, inner: &str| {
        Request::bucket("PUT", name).source(format!("<CreateBucketConfiguration>{inner}</CreateBucketConfiguration>"))
    };
    let longest = format!("{:x<63}", place.name);
    let invalid = |name: &str| refused(Request::bucket("PUT", name), 400, "InvalidBucketName");
    let mut cases: Vec<Case> = NAMES_REFUSED.map(invalid).into();
    cases.extend([
        invalid(&format!("{longest}x")),
        refused(configured(&longest, "<LocationConstraint>eu-west-1</LocationConstraint>"), 400, "IllegalLocationConstraintException"),
        unsupported(configured(&longest, "<Bucket><Type>Directory</Type></Bucket>")),
        refused(Request::bucket("DELETE", &longest), 404, "NoSuchBucket"),
        good(configured(&longest, "<LocationConstraint>us-east-1</LocationConstraint>")).header("location", format!("/{longest}")),
        answered(Request::bucket("DELETE", &longest), 204),
        // In this region it succeeds again.
        good(place.bucket("PUT")),
        good(configured(&place.name, "<LocationConstraint/>")),
        good(place.bucket("PUT").source(" \n").header("x-amz-bucket-object-lock-enabled", "false")),
        unsupported(configured(&longest, "<Location><Name>a</Name><Type>AvailabilityZone</Type></Location>")),
        good(configured(&place.name, "<Tags/>")),
        good(place.bucket("HEAD")).header("x-amz-bucket-region", "us-east-1"),
        refused(place.bucket("DELETE"), 409, "BucketNotEmpty"),
        refused(place.setting("GET", "tagging"), 404, "NoSuchTagSet"),
    ]);
    cases
}

fn versioning(place: &Place) -> Vec<Case> {
    let set =
        |inner: &str| place.setting("PUT", "versioning").source(format!("<VersioningConfiguration>{inner}</VersioningConfiguration>"));
    let illegal = |inner: &str| refused(set(inner), 400, "IllegalVersioningConfigurationException");
    vec![
        illegal(""),
        refused(set("<Status>Disabled</Status>"), 400, "MalformedXML"),
        unsupported(set("<Status>Enabled</Status><MfaDelete>Enabled</MfaDelete>")),
        good(place.setting("GET", "versioning")).text("Status", ""),
        good(set("<Status>Suspended</Status><MfaDelete>Disabled</MfaDelete>")),
        good(place.setting("GET", "versioning")).text("Status", "Suspended"),
    ]
}

fn fixed(place: &Place) -> Vec<Case> {
    let payer = |name: &str| {
        place
            .setting("PUT", "requestPayment")
            .source(format!("<RequestPaymentConfiguration><Payer>{name}</Payer></RequestPaymentConfiguration>"))
    };
    let accelerate = |status: &str| {
        place.setting("PUT", "accelerate").source(format!("<AccelerateConfiguration><Status>{status}</Status></AccelerateConfiguration>"))
    };
    let missing = |request: Request, code: &'static str| refused(request, 404, code).text("BucketName", &place.name);
    let mut cases = vec![
        good(payer("BucketOwner")),
        unsupported(payer("Requester")),
        bad_document(payer("Nobody")),
        good(place.setting("GET", "requestPayment")).text("Payer", "BucketOwner"),
        good(accelerate("Suspended")),
        unsupported(accelerate("Enabled")),
        good(place.setting("GET", "accelerate")).text("Status", ""),
        missing(place.setting("GET", "website"), "NoSuchWebsiteConfiguration"),
        missing(place.setting("GET", "replication"), "ReplicationConfigurationNotFoundError"),
        missing(place.setting("GET", "lifecycle"), "NoSuchLifecycleConfiguration"),
        answered(place.setting("DELETE", "website"), 204),
        answered(place.setting("DELETE", "replication"), 204),
        refused(Request::bucket("GET", "calm-nowhere").query("requestPayment", ""), 404, "NoSuchBucket"),
        refused(Request::bucket("DELETE", "calm-nowhere").query("website", ""), 404, "NoSuchBucket"),
    ];
    for name in ["analytics", "intelligent-tiering", "inventory", "metrics"] {
        cases.push(good(place.setting("GET", name)).text("IsTruncated", false));
        cases.extend(["GET", "DELETE"].map(|method| missing(place.setting(method, name).query("id", "1"), "NoSuchConfiguration")));
    }
    cases
}
