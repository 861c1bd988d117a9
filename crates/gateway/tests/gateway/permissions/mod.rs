//! Owners, ACLs and policies, with several accounts. The cases of a test share one store, and each has its own bucket.

mod acls;
mod bucket_tags;
mod budgets;
mod iam;
mod leading_slash;
mod minio;
mod namesakes;
mod owners;
mod policies;
mod private;
mod replicas;
mod replication;
mod sessions;

use crate::cluster::{Cluster, secret_keys};
use access::{AccountId, CanonicalId};
use control::Holder;
use gateway::gate::Gate;
use gateway::gate::target::Hosts;
use gateway::http::{Edge, Limits};
use gateway::identity::{Identities, Identity};
use jepsen_like::s3::{Auth, Client, Credentials, Request};
use runtime::net::TcpListener;
use runtime::task::Task;
use runtime::time::{Instant, now};
use std::sync::Arc;
use std::time::Duration;

struct Site {
    /// The roots of two accounts.
    ann: Person,
    bob: Person,
    nobody: Person,
    control: control::Client,
    metadata: metadata::Client,
    clock_lag_ms: Arc<std::sync::atomic::AtomicU64>,
    _server: Task<()>,
}

struct Person {
    client: Client,
    auth: Auth,
    account: AccountId,
    canonical_id: String,
}

fn later() -> Instant {
    now() + Duration::from_secs(60)
}

impl Site {
    async fn start() -> Site {
        Site::on(Cluster::start().await).await
    }

    async fn on(cluster: Cluster) -> Site {
        let (control, metadata, clock_lag_ms) = (cluster.control.clone(), cluster.metadata.clone(), cluster.clock_lag_ms.clone());
        let identities = Identities::new(Identity::new("key", "secret"), control.clone(), secret_keys());
        let gate = Gate { identities, region: "us-east-1".into(), hosts: Hosts::default(), presigned_v2: true };
        let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let client = Client::new(listener.local_addr().unwrap(), Credentials::new("key", "secret"), "us-east-1");
        let client = client.with_timeout(Duration::from_secs(90));
        let _server = runtime::task::spawn(async move {
            let cluster = cluster;
            let _watch = cluster.control.watch();
            Arc::new(Edge::new(gate, cluster.operations, Limits::default())).serve(listener).await;
        });
        let root = async |name: &str| {
            let account = control.create_account(name, Some(&format!("{name}@example.com")), later()).await.unwrap().id;
            Person::new(&control, &client, name, account, Holder::Root(account)).await
        };
        let (ann, bob) = (root("ann").await, root("bob").await);
        let nobody = Person { client, auth: Auth::Anonymous, account: AccountId(0), canonical_id: String::new() };
        Site { ann, bob, nobody, control, metadata, clock_lag_ms, _server }
    }

    /// A user of ann's account, with a policy of these statements if there are any.
    async fn user(&self, name: &str, statements: &[String]) -> Person {
        let mut policies = Vec::new();
        if !statements.is_empty() {
            self.control.put_policy(name, &document(statements), later()).await.unwrap();
            policies.push(name.to_owned());
        }
        let holder = Holder::User { account: self.ann.account, name: name.to_owned(), policies: Some(policies) };
        Person::new(&self.control, &self.ann.client, name, self.ann.account, holder).await
    }

    /// A bucket of ann with the private object `key`.
    async fn bucket(&self, name: &str, ownership: &str) {
        self.ann.may(ask(&format!("PUT /{name}")).header("x-amz-object-ownership", ownership)).await;
        self.ann.may(ask(&format!("PUT /{name}/key")).source("the bytes")).await;
    }

    async fn set_policy(&self, bucket: &str, statements: &[String]) {
        self.ann.may(ask(&format!("PUT /{bucket}?policy")).source(document(statements))).await;
    }
}

impl Person {
    async fn new(control: &control::Client, client: &Client, name: &str, account: AccountId, holder: Holder) -> Person {
        let identity = control.issue_key(&format!("{name:0>20}"), name, Default::default(), &holder, later()).await.unwrap();
        let client = client.with_credentials(Credentials::new(&identity.access_key, secret_keys().of(&identity)));
        let canonical_id = CanonicalId::of(control.directory(later()).await.unwrap().cluster(), account).to_string();
        Person { client, auth: Auth::Header, account, canonical_id }
    }

    /// The status, and the headers and body as one text.
    async fn send(&self, request: &Request) -> (u16, String) {
        let reply = self.client.send(&request.clone().auth(self.auth.clone())).await.unwrap();
        let (status, headers) = (reply.status, format!("{:?}", reply.headers));
        (status, format!("{headers}\n{}", String::from_utf8_lossy(&reply.bytes(1 << 20).await.unwrap())))
    }

    async fn gets(&self, request: Request, status: u16, part: &str) -> String {
        let (answered, text) = self.send(&request).await;
        assert!(answered == status && text.contains(part), "{status} {part} expected of {request:?}: {answered} {text}");
        text
    }

    async fn may(&self, request: Request) -> String {
        let (status, text) = self.send(&request).await;
        assert!(status < 300, "{request:?}: {status} {text}");
        text
    }

    async fn may_not(&self, request: Request) {
        let part = if request.method == "HEAD" { "" } else { ">AccessDenied<" };
        let text = self.gets(request, 403, part).await;
        assert!(
            ["etag", "x-keepstone-revision", "x-amz-version-id", "x-amz-delete-marker"].iter().all(|told| !text.contains(told)),
            "{text}"
        );
    }

    /// Begin an upload, and return the path and query that name it.
    async fn begin(&self, request: Request) -> String {
        let path = request.path.clone();
        format!("{path}?uploadId={}", between(&self.may(request.query("uploads", "")).await, "<UploadId>", "<"))
    }

    /// Complete an upload with one empty part.
    async fn finish(&self, upload: &str) {
        self.may(ask(&format!("PUT {upload}&partNumber=1"))).await;
        let part = "<Part><PartNumber>1</PartNumber><ETag>d41d8cd98f00b204e9800998ecf8427e</ETag></Part>";
        self.may(ask(&format!("POST {upload}")).source(format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>"))).await;
    }
}

/// `METHOD /path?name=value&name`
fn ask(line: &str) -> Request {
    let (method, target) = line.split_once(' ').unwrap();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let pairs = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.fold(Request::new(method, path), |request, (name, value)| request.query(name, value))
}

fn between<'a>(text: &'a str, before: &str, after: &str) -> &'a str {
    text.split_once(before).unwrap().1.split_once(after).unwrap().0
}

fn document(statements: &[String]) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":[{}]}}"#, statements.join(","))
}

/// An empty `principal` or `condition` is left out.
fn statement(effect: &str, principal: &str, action: &str, resource: &str, condition: &str) -> String {
    let principal = if principal.is_empty() { String::new() } else { format!(r#","Principal":{{"AWS":"{principal}"}}"#) };
    let condition = if condition.is_empty() { String::new() } else { format!(r#","Condition":{{{condition}}}"#) };
    format!(r#"{{"Effect":"{effect}","Action":"s3:{action}","Resource":"arn:aws:s3:::{resource}"{principal}{condition}}}"#)
}

fn allow(principal: &str, action: &str, resource: &str) -> String {
    statement("Allow", principal, action, resource, "")
}

fn block(bucket: &str, switch: &str) -> Request {
    let document = format!("<PublicAccessBlockConfiguration><{switch}>true</{switch}></PublicAccessBlockConfiguration>");
    ask(&format!("PUT /{bucket}?publicAccessBlock")).source(document)
}

fn versioning(bucket: &str) -> Request {
    ask(&format!("PUT /{bucket}?versioning")).source("<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
}

fn tagging(path: &str, colour: &str) -> Request {
    ask(&format!("PUT {path}?tagging"))
        .source(format!("<Tagging><TagSet><Tag><Key>colour</Key><Value>{colour}</Value></Tag></TagSet></Tagging>"))
}

fn deletion(bucket: &str, keys: &[&str]) -> Request {
    let document = format!("<Delete><Object><Key>{}</Key></Object></Delete>", keys.join("</Key></Object><Object><Key>"));
    let checksum = jepsen_like::s3::Checksum::Crc32.of(document.as_bytes());
    ask(&format!("POST /{bucket}?delete")).header("x-amz-checksum-crc32", checksum).source(document)
}
