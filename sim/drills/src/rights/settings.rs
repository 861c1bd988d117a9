//! The documents of ACLs, ownership, encryption, events and logs: the rarer sound ones, and both sides of their limits.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use control::{Directory, Edit};
use jepsen_like::s3::{Request, iso_date};
use keys::event_target::Target;
use runtime::time;
use sim::receiver::Receiver;
use sim::rights::asker::{Asker, DENIED, DONE, INVALID, MALFORMED_XML, OK, Outcome, UNSUPPORTED, soon};
use sim::rights::tenant::{CUSTOMER_KEY, Tenant, statement};

const SSE: &str = "x-amz-server-side-encryption";
const CONTEXT: &str = "x-amz-server-side-encryption-context";
const BAD_ACL: Outcome = (400, "MalformedACLError");
const BAD_REQUEST: Outcome = (400, "InvalidRequest");

pub(super) async fn work(asker: &mut Asker) -> Option<()> {
    let home = Tenant::furnished(asker).await?;
    asker.pin();
    acls(asker, &home).await;
    blocks(asker, &home).await;
    encryption(asker, &home).await;
    contexts(asker, &home).await;
    logging(asker, &home).await;
    // No event is ever sent to the target: its test is skipped, and nothing changes in the bucket.
    let row = Target::row_name(home.id, "hook");
    let target = Target::new(&Receiver::webhook("hook", 0), asker.operator.secret_keys()).expect("the webhook is sound");
    let put = |_: &Directory, edit: &mut Edit| {
        edit.put(&row, &target);
        Ok(())
    };
    let added = asker.operator.control().edit(soon(), put).await;
    asker.done("target add", added);
    events(asker, &home).await;
    let remove = |_: &Directory, edit: &mut Edit| {
        edit.remove::<Target>(&row);
        Ok(())
    };
    let removed = asker.operator.control().edit(soon(), remove).await;
    asker.done("target remove", removed)
}

fn within(element: &str, inner: &str) -> String {
    format!("<{element}>{inner}</{element}>")
}

fn set(home: &Tenant, name: &str, root: &str, inner: &str) -> Request {
    home.setting("PUT", name).source(within(root, inner))
}

async fn acls(asker: &mut Asker, home: &Tenant) {
    let shown = asker.expect(&home.root, home.setting("GET", "acl"), OK).await;
    let named = within("ID", shown.text(&["Owner", "ID"])) + &within("DisplayName", &home.name);
    let acl = |inner: &str| set(home, "acl", "AccessControlPolicy", inner);
    let listing = |grants: &str| acl(&(within("Owner", &named) + &within("AccessControlList", grants)));
    let grant = |kind: &str, name: &str, permission: &str| {
        let typed = format!(r#"xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="{kind}""#);
        format!("<Grant><Grantee {typed}>{name}</Grantee><Permission>{permission}</Permission></Grant>")
    };
    let own = grant("CanonicalUser", &named, "FULL_CONTROL");
    let granting = |list: &str| home.setting("PUT", "acl").header("x-amz-grant-read", list);
    let owning = |rules: &[&str]| {
        let rules: Vec<String> = rules.iter().map(|mode| within("Rule", &within("ObjectOwnership", mode))).collect();
        set(home, "ownershipControls", "OwnershipControls", &rules.concat())
    };
    let again = |canned: &str| home.bucket("PUT").header("x-amz-object-ownership", "ObjectWriter").header("x-amz-acl", canned);
    let (disabled, taken) = ((400, "AccessControlListNotSupported"), (409, "BucketAlreadyOwnedByYou"));
    let cases = vec![
        (listing(&own), disabled),
        (listing(""), disabled),
        (listing(&grant("CanonicalUser", &named, "READ")), disabled),
        (again("private"), OK),
        (again("public-read"), taken),
        (owning(&["ObjectWriter", "ObjectWriter"]), MALFORMED_XML),
        (owning(&["Nobody"]), MALFORMED_XML),
        (owning(&["ObjectWriter"]), OK),
        // What was read can be put back.
        (home.setting("PUT", "acl").source(shown.body.clone()), OK),
        (listing(&own).header("x-amz-acl", ""), OK),
        (listing(&own.repeat(100)), OK),
        (listing(&own.repeat(101)), BAD_ACL),
        (acl(&within("AccessControlList", &own)), BAD_ACL),
        (acl(&within("Owner", &named)), BAD_ACL),
        (listing(&grant("CanonicalUser", &named, "ALL")), BAD_ACL),
        (listing(&grant("Group", &named, "READ")), BAD_ACL),
        (listing(&grant("AmazonCustomerByEmail", &named, "READ")), BAD_ACL),
        (listing(&grant("Group", "<URI>http://example.test/group</URI>", "READ")), INVALID),
        (listing("<Grant><Permission>READ</Permission></Grant>"), BAD_ACL),
        (granting("keepstone"), INVALID),
        (granting("name=keepstone"), INVALID),
        (granting("ID = \"keepstone\" ,id=keepstone"), OK),
        (listing(""), OK),
        // Creating it again changes nothing, so it must ask for nothing else.
        (home.setting("PUT", "acl").header("x-amz-acl", "authenticated-read"), OK),
        (again("authenticated-read"), OK),
        (again("private"), taken),
        (home.bucket("PUT"), OK),
    ];
    asker.expect_all(&home.root, cases).await;
    let shown = asker.expect(&home.root, home.setting("GET", "acl"), OK).await;
    asker.same(&shown, "the number of grants", shown.body.matches("<Grant>").count(), 2);
}

/// A switch that is left out is off.
async fn blocks(asker: &mut Asker, home: &Tenant) {
    let switches = ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];
    for on in asker.some(2, switches) {
        asker.expect(&home.root, set(home, "publicAccessBlock", "PublicAccessBlockConfiguration", &within(on, "true")), OK).await;
        let shown = asker.expect(&home.root, home.setting("GET", "publicAccessBlock"), OK).await;
        asker.same(&shown, "what is on", switches.map(|name| shown.text(&[name]) == "true"), switches.map(|name| name == on));
    }
}

async fn encryption(asker: &mut Asker, home: &Tenant) {
    let default = |rules: &str| set(home, "encryption", "ServerSideEncryptionConfiguration", rules);
    let rule = |method: &str, id: &str| {
        within("Rule", &within("ApplyServerSideEncryptionByDefault", &(within("SSEAlgorithm", method) + &within("KMSMasterKeyID", id))))
    };
    let put = || home.object("PUT", "secret").source("content");
    let by_customer = |request: Request| CUSTOMER_KEY.iter().fold(request, |request, (name, value)| request.header(name, *value));
    let once =
        || by_customer(home.object("PUT", "once").source("content")).header("if-none-match", "*").header("amz-sdk-invocation-id", "once");
    let cases = vec![
        (default(&rule("AES256", "").repeat(2)), MALFORMED_XML),
        (default("<Rule><BucketKeyEnabled>true</BucketKeyEnabled></Rule>"), MALFORMED_XML),
        (default(&rule("aws:kms", "no name")), (400, "KMS.NotFoundException")),
        (default(&rule("aws:kms", &"k".repeat(257))), INVALID),
        (default(&rule("AES256", "").replace("</Rule>", "<BlockedEncryptionTypes/></Rule>")), OK),
        (default(&rule("AES256", "")), OK),
        // The key of a default is looked for at the write.
        (default(&rule("aws:kms", "unknown")), OK),
        (put(), (400, "KMS.NotFoundException")),
        (put().header(SSE, "").header(CUSTOMER_KEY[1].0, ""), (400, "KMS.NotFoundException")),
        (put().header(SSE, "aws:kms"), OK),
        (once(), OK),
        (once(), OK),
        (by_customer(home.object("GET", "once")).query("attributes", "").header("x-amz-object-attributes", "ETag"), OK),
        (home.object("GET", "once").query("tagging", ""), OK),
        (home.object("GET", "once").header("if-none-match", "*"), BAD_REQUEST),
        (home.object("HEAD", "once").header("range", "bytes=99-"), BAD_REQUEST),
        (home.object("GET", "secret").header(CONTEXT, "e30="), INVALID),
        (home.object("GET", "secret").header(&format!("{SSE}-aws-kms-key-id"), "s3"), INVALID),
    ];
    asker.expect_all(&home.root, cases).await;
    let shown = asker.expect(&home.root, home.setting("GET", "encryption"), OK).await;
    asker.same(&shown, "whether bucket keys are on", shown.text(&["Rule", "BucketKeyEnabled"]), "false");
    asker.expect(&home.root, home.setting("DELETE", "encryption"), DONE).await;
    // An ETag that is no MD5 still tells contents apart, and does not show that two keys have the same.
    let mut etags = Vec::new();
    for (key, body) in [("a", "content"), ("a", "other"), ("b", "content")] {
        etags.push(asker.expect(&home.root, home.object("PUT", key).source(body).header(SSE, "aws:kms"), OK).await);
    }
    let are_equal = [1, 2].map(|other| etags[0].header("etag") == etags[other].header("etag"));
    asker.same(&etags[0], "whether its ETag is that of other bytes, or of another key", are_equal, [false; 2]);
}

/// A part may repeat the context of its upload, and name no other.
async fn contexts(asker: &mut Asker, home: &Tenant) {
    let under =
        |request: Request, value: &str| request.header(SSE, "aws:kms").header(CONTEXT, BASE64.encode(format!(r#"{{"a":"{value}"}}"#)));
    let longest = "b".repeat(2040);
    let begun = asker.expect(&home.root, under(home.object("POST", "parts").query("uploads", ""), &longest), OK).await;
    let part = || home.object("PUT", "parts").query("uploadId", begun.text(&["UploadId"])).query("partNumber", "1").source("part");
    let cases = vec![(under(part(), &longest), OK), (part().header(SSE, "aws:kms"), OK), (under(part(), "other"), BAD_REQUEST)];
    asker.expect_all(&home.root, cases).await;
}

async fn logging(asker: &mut Asker, home: &Tenant) {
    let to = |target: &str, more: &str| {
        let enabled = within("TargetBucket", target) + &within("TargetPrefix", "logs/") + more;
        set(home, "logging", "BucketLoggingStatus", &within("LoggingEnabled", &enabled))
    };
    let partitioned = |inner: &str| to(&home.name, &within("TargetObjectKeyFormat", &within("PartitionedPrefix", inner)));
    let cases = vec![
        (to("No Name", ""), (400, "InvalidTargetBucketForLogging")),
        (to(&home.name, "<TargetGrants/>"), UNSUPPORTED),
        (to(&home.name, "<TargetObjectKeyFormat/>"), MALFORMED_XML),
        (partitioned(&within("PartitionDateSource", "Never")), MALFORMED_XML),
    ];
    asker.expect_all(&home.root, cases).await;
    // The caller must be allowed to write the keys of all years.
    let year: String = iso_date(time::wall_ms()).chars().take(4).collect();
    for keys in [format!("/logs/{year}*"), "/logs/1970*".to_owned(), "/other/*".to_owned()] {
        let rights = [statement("Allow", "s3:PutBucketLogging", "*"), statement("Allow", "s3:PutObject", &home.resource(&keys))];
        let session = home.confined(asker, &rights).await;
        asker.expect(&session, to(&home.name, ""), DENIED).await;
    }
    let shown = asker.expect(&home.root, home.setting("GET", "logging"), OK).await;
    asker.same(&shown, "the number of elements", shown.xml.children.len(), 0);
    asker.note.clear();
}

async fn events(asker: &mut Asker, home: &Tenant) {
    let rules =
        |rules: &str| set(home, "notification", "NotificationConfiguration", rules).header("x-amz-skip-destination-validation", "true");
    let rule = |id: &str, filter: &str| {
        let filter = within("Filter", &within("S3Key", &within("FilterRule", filter)));
        let queue = within("Queue", &format!("arn:aws:sqs:us-east-1:{}:hook", home.id));
        within("QueueConfiguration", &(within("Id", id) + &queue + "<Event>s3:ObjectAcl:Put</Event>" + &filter))
    };
    let under = |id: &str, prefix: &str| rule(id, &(within("Name", "prefix") + &within("Value", prefix)));
    let many = |count: usize, bytes: usize| rules(&(0..count).map(|number| under("", &format!("{number:0bytes$}"))).collect::<String>());
    let cases = vec![
        (many(101, 3), INVALID),
        (many(100, 3), OK),
        (many(70, 1000), INVALID),
        (many(1, 1025), INVALID),
        (many(1, 1024), OK),
        (rules(&under(&"i".repeat(255), "a")), OK),
        (rules(&rule("a", &within("Name", "prefix"))), MALFORMED_XML),
        (rules(&under("a", "a").replace("us-east-1", "elsewhere")), INVALID),
        (rules("<EventBridgeConfiguration/>"), UNSUPPORTED),
        (rules("<CloudFunctionConfiguration/>"), UNSUPPORTED),
        (many(3, 1), OK),
    ];
    asker.expect_all(&home.root, cases).await;
    // Each rule without an id gets one.
    let shown = asker.expect_for_good(&home.root, home.setting("GET", "notification"), OK).await;
    asker.same(&shown, "the number of ids", shown.xml.all("QueueConfiguration").filter(|rule| !rule.text_of("Id").is_empty()).count(), 3);
}
