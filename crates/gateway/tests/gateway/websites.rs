//! Static websites, through all layers.

use crate::cluster::served_with_websites;
use jepsen_like::s3::{Auth, Client, Credentials, Request};
use runtime::process::block_on;
use serde_json::json;

const REDIRECT: &str = "x-amz-website-redirect-location";
const INDEX: &str = "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>";
const MOVED: &str = "<RedirectAllRequestsTo><HostName>other.test:81</HostName></RedirectAllRequestsTo>";

struct Site {
    owner: Client,
    /// It has the owner's keys, which must not count.
    visitor: Client,
}

impl Site {
    async fn send(&self, request: Request) {
        self.owner.call(&request).await.unwrap();
    }

    /// The status, and the location or else the body.
    async fn visit(&self, request: Request) -> String {
        let reply = self.visitor.send(&request).await.unwrap();
        let head = format!("{} {}", reply.status, reply.header("location"));
        head + std::str::from_utf8(&reply.bytes(1 << 20).await.unwrap()).unwrap()
    }

    async fn expect(&self, pages: &[(&str, &str)]) {
        for (path, expected) in pages {
            assert_eq!(self.visit(get(path)).await, *expected, "{path}");
        }
    }

    async fn expect_own_page(&self, request: Request, status: u16, code: &str) {
        let page = self.visit(request).await;
        assert!(page.starts_with(&format!("{status} <!DOCTYPE")) && page.contains(code), "{page}");
    }

    async fn allow(&self, actions: &[&str]) {
        let (bucket, all) = ("arn:aws:s3:::bucket", "arn:aws:s3:::bucket/*");
        let from_elsewhere = json!({"StringEquals": {"aws:Referer": "elsewhere"}});
        let is_draft = json!({"StringEquals": {"s3:ExistingObjectTag/draft": "yes"}});
        let statements = json!([
            {"Effect": "Allow", "Principal": "*", "Action": actions, "Resource": [bucket, all]},
            {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": format!("{bucket}/private/*")},
            {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": all, "Condition": from_elsewhere},
            {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": all, "Condition": is_draft},
        ]);
        self.send(setting("PUT", "policy").source(json!({"Version": "2012-10-17", "Statement": statements}).to_string())).await;
    }
}

fn get(path: &str) -> Request {
    Request::new("GET", path).auth(Auth::Anonymous)
}

fn object(method: &str, key: &str) -> Request {
    Request::object(method, "bucket", key)
}

fn setting(method: &str, name: &str) -> Request {
    Request::bucket(method, "bucket").query(name, "")
}

fn configure(elements: &str) -> Request {
    setting("PUT", "website").source(format!("<WebsiteConfiguration>{elements}</WebsiteConfiguration>"))
}

/// The index, and rules whose condition and redirect are written as `Element=text,Element=text`.
fn rules(rules: &[(&str, &str)]) -> String {
    let xml = |pairs: &str| -> String {
        pairs.split(',').filter_map(|pair| pair.split_once('=')).map(|(name, text)| format!("<{name}>{text}</{name}>")).collect()
    };
    let rule = |(when, to): &(&str, &str)| {
        format!("<RoutingRule><Condition>{}</Condition><Redirect>{}</Redirect></RoutingRule>", xml(when), xml(to))
    };
    format!("{INDEX}<RoutingRules>{}</RoutingRules>", rules.iter().map(rule).collect::<String>())
}

#[test]
fn a_website_serves_what_is_public_as_its_configuration_says() {
    block_on(async {
        let (owner, port, _server) = served_with_websites().await;
        let address = port.open("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let site =
            Site { owner, visitor: Client::new(address, Credentials::new("key", "secret"), "us-east-1").with_host("bucket.sites.test") };
        for key in ["index.html", "error", "a ü/index.html", "/other.test/index.html", "private/index.html", "health/live"] {
            site.send(object("PUT", key).header("cache-control", "max-age=60").source(key.to_owned())).await;
        }
        only_public_objects_are_served(&site).await;
        hosts_and_paths_select_the_page(&site).await;
        ranges_conditions_and_cors_apply(&site).await;
        objects_redirect(&site).await;
        wrong_configurations_change_nothing(&site).await;
        rules_redirect(&site).await;
        site.send(setting("DELETE", "website")).await;
        site.expect_own_page(get("/index.html"), 404, "NoSuchWebsiteConfiguration").await;
    });
}

async fn only_public_objects_are_served(site: &Site) {
    site.send(configure(&format!("{INDEX}<ErrorDocument><Key>error</Key></ErrorDocument>"))).await;
    for request in
        [get("/"), get("/a%20%C3%BC"), Request::new("GET", "/index.html"), get("/index.html").auth(Auth::Query { expires_s: 60 })]
    {
        site.expect_own_page(request, 403, "AccessDenied").await;
    }
    site.allow(&["s3:GetObject"]).await;
    site.expect(&[("/", "200 index.html"), ("/missing", "404 error"), ("/private/", "403 error"), ("/private/missing", "403 error")]).await;
    site.send(object("PUT", "draft").header("x-amz-tagging", "draft=yes").header(REDIRECT, "/secret")).await;
    site.send(object("PUT", "sealed").header("x-amz-server-side-encryption", "aws:kms")).await;
    site.send(configure(INDEX)).await;
    let missing = site.visit(get("/missing")).await;
    assert!(missing.starts_with("404 ") && missing.contains("NoSuchKey"), "{missing}");
    site.expect(&[("/draft", &missing), ("/sealed", &missing), ("/private", &missing)]).await;
    site.send(configure(&format!("{INDEX}<ErrorDocument><Key>error</Key></ErrorDocument>"))).await;
    site.expect_own_page(get("/").header("referer", "elsewhere"), 403, "AccessDenied").await;
    site.allow(&["s3:*"]).await;
    site.send(object("PUT", "archived").header("x-amz-storage-class", "GLACIER").source("old")).await;
    site.expect(&[("/archived", "403 error")]).await;
    site.expect(&[("/missing", "404 error"), ("/missing/", "404 error"), ("/private", "404 error")]).await;
    site.expect_own_page(Request::new("DELETE", "/index.html"), 405, "MethodNotAllowed").await;
    for name in ["acl", "list-type", "versionId", "response-content-type"] {
        assert_eq!(site.visit(get("/").query(name, "2")).await, "200 index.html");
    }
}

async fn hosts_and_paths_select_the_page(site: &Site) {
    site.expect(&[("/a%20%C3%BC/", "200 a ü/index.html"), ("//other.test", "302 /%2Fother.test/"), ("/health/live", "200 health/live")])
        .await;
    assert_eq!(site.visit(get("/a%20%C3%BC").query("q", "1")).await, "302 /a%20%C3%BC/?q=1");
    site.expect_own_page(get(&"/k".repeat(600)), 400, "InvalidURI").await;
    for host in ["bucket", "Bucket.Sites.Test.:80", "bucket.localhost"] {
        assert_eq!(site.visit(get("/").header("host", host)).await, "200 index.html", "{host}");
    }
    site.owner.create_bucket("sites.test").await.unwrap();
    for host in ["127.0.0.1", "sites.test", "bucket/private", "bucket.other.test"] {
        site.expect_own_page(get("/bucket/index.html").header("host", host), 404, "NoSuchBucket").await;
    }
}

async fn ranges_conditions_and_cors_apply(site: &Site) {
    let rule = "<CORSRule><AllowedMethod>GET</AllowedMethod><AllowedMethod>HEAD</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule>";
    site.send(setting("PUT", "cors").source(format!("<CORSConfiguration>{rule}</CORSConfiguration>"))).await;
    for (request, status, name, value) in [
        (Request::new("HEAD", "/"), 200, "content-length", "10"),
        (get("/").header("range", "bytes=1-2"), 206, "content-range", "bytes 1-2/10"),
        (get("/").header("range", "bytes=20-"), 416, "content-range", "bytes */10"),
        (get("/").header("if-none-match", "*"), 304, "cache-control", "max-age=60"),
        (get("/missing"), 404, "cache-control", ""),
        (get("/missing").header("range", "bytes=1-2").header("if-none-match", "*"), 404, "content-length", "5"),
        (Request::new("OPTIONS", "/").header("access-control-request-method", "GET"), 200, "access-control-allow-methods", "GET, HEAD"),
    ] {
        let reply = site.visitor.send(&request.header("origin", "https://page.test")).await.unwrap();
        assert_eq!((reply.status, reply.header(name), reply.header("access-control-allow-origin")), (status, value, "*"));
    }
}

async fn objects_redirect(site: &Site) {
    for wrong in ["new", "//other.test", "javascript:1", &"/k".repeat(1025)] {
        assert_eq!(
            site.owner.call_whole(&object("PUT", "old").header(REDIRECT, wrong)).await.unwrap_err().code(),
            Some("InvalidRedirectLocation")
        );
    }
    site.send(object("PUT", "old").header(REDIRECT, "/new").header("x-amz-meta-Location", "/attic")).await;
    site.send(object("PUT", "private/old").header(REDIRECT, "/new")).await;
    let head = site.owner.call(&object("HEAD", "old")).await.unwrap();
    assert_eq!([REDIRECT, "x-amz-meta-location", "x-amz-missing-meta"].map(|name| head.header(name)), ["/new", "/attic", ""]);
    for (name, value) in [("accept", "*/*"), ("if-none-match", "*"), ("range", "bytes=5-")] {
        assert_eq!(site.visit(get("/old").header(name, value)).await, "301 /new");
        assert_eq!(site.visit(get("/private/old").header(name, value)).await, "403 error");
    }
    site.send(object("PUT", "copy").header("x-amz-copy-source", "bucket/old")).await;
    site.send(object("PUT", "old").header("x-amz-copy-source", "bucket/old").header(REDIRECT, "https://other.test/?a#b")).await;
    let upload = site.owner.call(&object("POST", "parts").query("uploads", "").header(REDIRECT, "/whole")).await.unwrap();
    let id = upload.xml().await.unwrap().text_of("UploadId").to_owned();
    let part = site.owner.call(&object("PUT", "parts").query("uploadId", &id).query("partNumber", "1").source("x")).await.unwrap();
    let part = format!("<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>", part.header("etag"));
    let complete =
        object("POST", "parts").query("uploadId", id).source(format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>"));
    site.owner.call_whole(&complete).await.unwrap();
    site.expect(&[("/copy", "200 "), ("/old", "301 https://other.test/?a#b"), ("/parts", "301 /whole")]).await;
    site.send(object("PUT", "error").header(REDIRECT, "/help/")).await;
    site.expect(&[("/missing", "301 /help/")]).await;
    site.send(object("PUT", "error").source("error")).await;
}

async fn wrong_configurations_change_nothing(site: &Site) {
    let (prefix, host) = ("KeyPrefixEquals=a", "HostName=a");
    let redirects = ["", "Protocol=ftp", "HostName=https://a", "HttpRedirectCode=200", "ReplaceKeyWith=a,ReplaceKeyPrefixWith=b"];
    let mut cases = redirects.map(|to| (rules(&[(prefix, to)]), "InvalidRequest")).to_vec();
    cases.extend([
        (String::new(), "InvalidArgument"),
        (format!("{INDEX}{MOVED}"), "InvalidArgument"),
        (INDEX.replace("index.", "a/"), "InvalidArgument"),
        (format!("{INDEX}<ErrorDocument><Key/></ErrorDocument>"), "InvalidArgument"),
        (rules(&[("", host)]), "InvalidRequest"),
        (rules(&[("HttpErrorCodeReturnedEquals=200", host)]), "InvalidRequest"),
        (rules(&[("Prefix=a", host)]), "MalformedXML"),
        (rules(&[(prefix, host); 51]), "InvalidRequest"),
        (rules(&[(&prefix.repeat(4000), host)]), "MaxMessageLengthExceeded"),
    ]);
    for (elements, code) in cases {
        assert_eq!(site.owner.call_whole(&configure(&elements)).await.unwrap_err().code(), Some(code), "{elements:.300}");
    }
    site.expect(&[("/missing", "404 error")]).await;
}

async fn rules_redirect(site: &Site) {
    let routed = rules(&[
        ("HttpErrorCodeReturnedEquals=404", "HostName=app.test,HttpRedirectCode=302,ReplaceKeyPrefixWith=#!/"),
        ("KeyPrefixEquals=docs/one", "Protocol=https,ReplaceKeyWith=two"),
        ("KeyPrefixEquals=docs/", "ReplaceKeyPrefixWith="),
    ]);
    let by_rules = [
        ("/", "200 index.html"),
        ("/missing", "302 http://app.test/#!/missing"),
        ("/docs/one", "301 https://bucket.sites.test/two"),
        ("/docs/..%2Fother", "301 /..%2Fother"),
        ("/docs/a%3Fb", "301 /a%3Fb"),
        ("/docs//other.test", "301 /%2Fother.test"),
    ];
    for (elements, pages) in [(routed.as_str(), &by_rules[..]), (MOVED, &[("/a%20b", "301 http://other.test:81/a%20b")])] {
        site.send(configure(elements)).await;
        site.expect(pages).await;
        let (_, shown) = site.owner.call_whole(&setting("GET", "website")).await.unwrap();
        assert!(String::from_utf8_lossy(&shown).contains(elements), "{shown:?}");
    }
}
