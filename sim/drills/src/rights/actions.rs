//! Each operation needs its own actions on its own resource. A session that is allowed just those must pass, and one that is denied just
//! one of them must not. A request passes with any answer but 403 or a failure.

use jepsen_like::s3::Request;
use sim::rights::asker::{Asker, DENIED, OK};
use sim::rights::tenant::{Tenant, statement, tagging};

const TAKEN: usize = 40;

/// Method, key or `-` for the bucket, parameters, headers, and actions. `-` stands for none. Documents are empty, so nothing changes.
const TABLE: &str = "
    HEAD - - - ListBucket
    GET - - - ListBucket
    GET - list-type=2 - ListBucket
    GET - versions - ListBucketVersions
    GET - uploads - ListBucketMultipartUploads
    DELETE - - - DeleteBucket
    PUT - - - CreateBucket
    PUT - - x-amz-acl=private CreateBucket
    PUT - - x-amz-acl=public-read CreateBucket PutBucketAcl
PUT - - x-amz-grant-write=id=keepstone CreateBucket PutBucketAcl
PUT - - x-amz-bucket-object-lock-enabled=false CreateBucket
    PUT - - x-amz-object-ownership=Unknown CreateBucket PutBucketOwnershipControls
    GET - location - GetBucketLocation
    GET - policyStatus - GetBucketPolicyStatus
    DELETE - policy - DeleteBucketPolicy
    DELETE - website - DeleteBucketWebsite
    GET - website - GetBucketWebsite
    PUT - website - PutBucketWebsite
    GET - replication - GetReplicationConfiguration
    PUT - replication - PutReplicationConfiguration
    DELETE - replication - PutReplicationConfiguration
    GET key - - GetObject
    HEAD key - - GetObject
    GET key versionId=null - GetObjectVersion
    HEAD key versionId=null - GetObjectVersion
    GET key attributes x-amz-object-attributes=ETag GetObject GetObjectAttributes
    GET key attributes,versionId=null x-amz-object-attributes=ETag GetObjectVersion GetObjectVersionAttributes
    GET key acl - GetObjectAcl
    GET key acl,versionId=null - GetObjectVersionAcl
    PUT key acl x-amz-acl=private PutObjectAcl
    PUT key acl,versionId=null x-amz-acl=private PutObjectVersionAcl
    GET key tagging - GetObjectTagging
    GET key tagging,versionId=null - GetObjectVersionTagging
    PUT key tagging - PutObjectTagging
    PUT key tagging,versionId=null - PutObjectVersionTagging
    DELETE key tagging - DeleteObjectTagging
    DELETE key tagging,versionId=null - DeleteObjectVersionTagging
    GET key retention - GetObjectRetention
    PUT key retention - PutObjectRetention
    GET key legal-hold - GetObjectLegalHold
    PUT key legal-hold - PutObjectLegalHold
    PUT new - - PutObject
    PUT new - x-amz-acl=private PutObject
    PUT new - x-amz-acl=bucket-owner-full-control PutObject
    PUT new - x-amz-acl=public-read PutObject PutObjectAcl
    PUT new - x-amz-grant-read=id=keepstone PutObject PutObjectAcl
    PUT new - x-amz-tagging=a=b PutObject PutObjectTagging
    PUT new - x-amz-object-lock-mode=GOVERNANCE PutObject PutObjectRetention
    PUT new - x-amz-object-lock-retain-until-date=2999-01-01T00:00:00Z PutObject PutObjectRetention
    PUT new - x-amz-object-lock-legal-hold=ON PutObject PutObjectLegalHold
    PUT new - if-none-match=* PutObject
    PUT new - if-match=\"other\" PutObject GetObject
    PUT new - if-none-match=\"other\" PutObject GetObject
    POST new uploads - PutObject
    POST new uploads x-amz-tagging=a=b PutObject PutObjectTagging
    POST new uploads x-amz-acl=public-read PutObject PutObjectAcl
POST new uploads x-amz-object-lock-legal-hold=ON PutObject PutObjectLegalHold
    PUT new uploadId=none,partNumber=1 - PutObject
    POST new uploadId=none - PutObject
    POST new uploadId=none if-match=\"other\" PutObject GetObject
    GET new uploadId=none - ListMultipartUploadParts
    DELETE new uploadId=none - AbortMultipartUpload
    DELETE new - - DeleteObject
DELETE new - if-match=* DeleteObject
DELETE new - x-amz-bypass-governance-retention=true DeleteObject
    DELETE new - if-match=\"other\" DeleteObject GetObject
    DELETE new versionId=null - DeleteObjectVersion";

/// A bucket's setting, its actions behind `Get` and `Put`, and the methods. DELETE needs the action of PUT.
const SETTINGS: &str = "
    versioning BucketVersioning GET PUT
    tagging BucketTagging GET PUT DELETE
    lifecycle LifecycleConfiguration GET PUT DELETE
    acl BucketAcl GET PUT
    policy BucketPolicy GET PUT
    publicAccessBlock BucketPublicAccessBlock GET PUT DELETE
    ownershipControls BucketOwnershipControls GET PUT DELETE
    cors BucketCORS GET PUT DELETE
    encryption EncryptionConfiguration GET PUT DELETE
    object-lock BucketObjectLockConfiguration GET PUT
    logging BucketLogging GET PUT
    notification BucketNotification GET PUT
    requestPayment BucketRequestPayment GET PUT
    accelerate AccelerateConfiguration GET PUT
    analytics AnalyticsConfiguration GET
    analytics,id=x AnalyticsConfiguration GET DELETE
    intelligent-tiering IntelligentTieringConfiguration GET
    intelligent-tiering,id=x IntelligentTieringConfiguration GET DELETE
    inventory InventoryConfiguration GET
    inventory,id=x InventoryConfiguration GET DELETE
    metrics MetricsConfiguration GET
    metrics,id=x MetricsConfiguration GET DELETE";

/// A request, and each action that it needs with its resource.
type Case = (Request, Vec<(String, String)>);

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let home = Tenant::furnished(asker).await?;
    // The tags of `key` come and go.
    asker.expect(&home.root, home.object("PUT", "source").header("x-amz-tagging", "team=red"), OK).await;
    for (request, needs) in asker.some(TAKEN, cases(&home)) {
        let allows: Vec<_> = needs.iter().map(|(action, resource)| statement("Allow", action, resource)).collect();
        let session = home.confined(asker, &allows).await;
        let answer = asker.ask(&session, &request).await;
        if answer.status == 403 || answer.status >= 500 {
            asker.wrong(&answer, "its actions are allowed");
        }
        let (action, resource) = asker.one(&needs);
        let session = home.confined(asker, &[statement("Allow", "*", "*"), statement("Deny", &action, &resource)]).await;
        asker.expect(&session, request, DENIED).await;
    }
    Some(())
}

fn cases(home: &Tenant) -> Vec<Case> {
    let mut lines: Vec<String> = TABLE.trim().lines().map(str::to_owned).collect();
    for line in SETTINGS.trim().lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let verb = |method: &str| if method == "GET" { "Get" } else { "Put" };
        lines.extend(words[2..].iter().map(|method| format!("{method} - {} - {}{}", words[0], verb(method), words[1])));
    }
    let mut cases: Vec<Case> = lines.iter().map(|line| case(home, line)).collect();
    let need = |action: &str, rest: &str| (format!("s3:{action}"), home.resource(rest));
    let copy = home.object("PUT", "copy").header("x-amz-copy-source", format!("{}/key", home.name));
    cases.push((copy.header("x-amz-tagging-directive", "REPLACE"), vec![need("PutObject", "/copy"), need("GetObject", "/key")]));
    let tagged = home.object("PUT", "copy").header("x-amz-copy-source", format!("{}/source?versionId=null", home.name));
    let of_source = ["GetObjectVersion", "GetObjectVersionTagging"].map(|action| need(action, "/source"));
    cases.push((tagged, [of_source, ["PutObject", "PutObjectTagging"].map(|action| need(action, "/copy"))].concat()));
    let locked = Request::bucket("PUT", "actions-s3alias").header("x-amz-bucket-object-lock-enabled", "true");
    let actions = ["s3:CreateBucket", "s3:PutBucketObjectLockConfiguration", "s3:PutBucketVersioning"];
    cases.push((locked, actions.map(|action| (action.to_owned(), "arn:aws:s3:::actions-s3alias".to_owned())).to_vec()));
    cases.push((Request::new("GET", "/"), vec![("s3:ListAllMyBuckets".to_owned(), "*".to_owned())]));
    cases
}

fn case(home: &Tenant, line: &str) -> Case {
    let words: Vec<&str> = line.split_whitespace().collect();
    let pairs = |list: &str| -> Vec<(String, String)> {
        let pairs = list.split(',').filter(|pair| *pair != "-").map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    };
    let (request, resource) = match words[1] {
        "-" => (home.bucket(words[0]), home.resource("")),
        key => (home.object(words[0], key), home.resource(&format!("/{key}"))),
    };
    let mut request = Request { query: pairs(words[2]), headers: pairs(words[3]), ..request };
    if words[..2] == ["PUT", "key"] && words[2].starts_with("tagging") {
        request = request.source(tagging("team", "red"));
    }
    (request, words[4..].iter().map(|action| (format!("s3:{action}"), resource.clone())).collect())
}
