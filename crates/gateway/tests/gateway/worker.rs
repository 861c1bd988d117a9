//! The replication worker against a remote whose every answer the test gives.

mod plain_stores;

use crate::cluster::{Cluster, secret_keys};
use crate::unset::expect;
use jepsen_like::s3::{Checksum, Client, Credentials, Request};
use keys::remotes::{Remote, RemoteKind};
use metadata::Walks;
use metadata::replication::{LinkStatus, Queue, TaskReport, TaskResult};
use protocol::GroupId;
use runtime::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Duplex};
use runtime::net::TcpListener;
use runtime::process::block_on;
use runtime::sync::{Receiver, Sender, channel, oneshot};
use runtime::task::spawn;
use runtime::time::{Instant, now, sleep, timeout, wall_ms};
use runtime::tls::{Acceptor, Certificate, Pem};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const WRITTEN: &str = "etag: \"e\"\r\nx-amz-version-id: theirs\r\n";
const HAS_LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
const OPENED: &str = "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>";
const RULES: &str = "<ReplicationConfiguration><Role>r</Role><Rule><Status>Enabled</Status><Priority>1</Priority><Filter></Filter>\
    <DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>\
    <Destination><Bucket>arn:aws:s3:::dr</Bucket></Destination></Rule></ReplicationConfiguration>";
const STATUS: &str = "x-amz-replication-status";
const ENCRYPTION: &str = "x-amz-server-side-encryption";

fn soon() -> Instant {
    now() + Duration::from_secs(30)
}

/// A request that has arrived whole.
struct RemoteCall {
    text: String,
    answer: oneshot::Sender<String>,
}

impl RemoteCall {
    fn answer(self, status: u16, headers: &str, body: &str) -> String {
        let _ =
            self.answer.send(format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len()));
        self.text
    }

    fn refuse(self, status: u16, code: &str) {
        self.answer(status, "", &format!("<Error><Code>{code}</Code></Error>"));
    }
}

/// Answers a probe, and passes on any other request.
async fn serve(stream: Box<dyn Duplex>, calls: Sender<RemoteCall>, is_versioned: Arc<AtomicBool>) -> Option<()> {
    let (mut stream, mut text) = (BufReader::new(stream), String::new());
    while !text.ends_with("\r\n\r\n") {
        stream.read_line(&mut text).await.ok().filter(|read| *read > 0)?;
    }
    let mut body = vec![0; text.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0)];
    stream.read_exact(&mut body).await.ok()?;
    let (answer, answered) = oneshot::channel();
    let call = RemoteCall { text: text + &String::from_utf8_lossy(&body), answer };
    if call.text.starts_with("GET /b?versioning") {
        let status = if is_versioned.load(Ordering::Relaxed) { "Enabled" } else { "Suspended" };
        let probe = "x-amz-keepstone-replica: cluster=1&bucket=1&accepted=1&old=0&lock=0\r\n";
        call.answer(200, probe, &format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"));
    } else {
        calls.send(call).await.ok()?;
    }
    stream.write_all(answered.await.ok()?.as_bytes()).await.ok()?;
    stream.shutdown().await.ok()
}

/// A bucket with object lock that replicates to the remote.
struct Link {
    client: Client,
    walks: Walks,
    control: control::Client,
    calls: Receiver<RemoteCall>,
    is_versioned: Arc<AtomicBool>,
}

fn with_link(kind: RemoteKind, scheme: &str, test: impl AsyncFnOnce(Link)) {
    block_on(async {
        let pem = Pem::self_signed(&["127.0.0.1".to_owned()], 0..2 * wall_ms()).unwrap();
        let tls = (scheme == "https").then(|| Acceptor::new(Certificate::parse(&pem).unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let url = format!("{scheme}://{}", listener.local_addr().unwrap());
        let ((sender, calls), is_versioned) = (channel(8), Arc::new(AtomicBool::new(true)));
        let setting = is_versioned.clone();
        let _remote = spawn(async move {
            let mut connections = Vec::new();
            loop {
                let mut stream: Box<dyn Duplex> = Box::new(listener.accept().await.unwrap().0);
                if let Some(tls) = &tls {
                    stream = tls.accept(stream).await.unwrap().0;
                }
                connections.push(spawn(serve(stream, sender.clone(), setting.clone())));
            }
        });

        let cluster = Cluster::start().await;
        let credentials = remote::Credentials::parse("access_key=a\nsecret_key=s").unwrap();
        let row =
            Remote::new(&remote::Endpoint { url, region: "r".into(), credentials, trusted: Some(pem.chain) }, "b", kind, &secret_keys());
        let added = cluster.control.edit(soon(), |_, edit| {
            edit.put(&Remote::row_name(access::AccountId::FIRST, "dr"), &row);
            Ok(())
        });
        added.await.unwrap();
        let gateway = gateway::Gateway::start(cluster.parts.0.clone(), cluster.parts.1.clone()).await.unwrap();
        let client = Client::new(gateway.address(), Credentials::new("key", "secret"), "us-east-1").with_timeout(Duration::from_secs(90));
        expect(&client, Request::bucket("PUT", "bucket").header("x-amz-bucket-object-lock-enabled", "true"), 200, "").await;
        expect(&client, with_body(Request::bucket("PUT", "bucket").query("replication", ""), RULES), 200, "").await;
        let _worker = spawn(async move { gateway.replicate(|| (1..=3).map(GroupId).collect()).await });
        let link = Link { client, walks: cluster.metadata.walks(), control: cluster.control.clone(), calls, is_versioned };
        timeout(Duration::from_secs(120), Box::pin(test(link))).await.expect("the test hangs");
    });
}

fn object(method: &str) -> Request {
    Request::object(method, "bucket", "k")
}

fn with_body(request: Request, body: &str) -> Request {
    request.header(Checksum::Crc32.header(), Checksum::Crc32.of(body.as_bytes())).source(body.to_owned())
}

fn held() -> Request {
    object("PUT").header("x-amz-object-lock-legal-hold", "ON")
}

impl Link {
    async fn put(&self, request: Request, body: &str) {
        expect(&self.client, with_body(request, body), 200, "").await;
    }

    /// An object of the one part 3.
    async fn put_in_parts(&self) {
        let upload = self.client.create_upload("bucket", "k").await.unwrap();
        let part = with_body(object("PUT").query("uploadId", &upload).query("partNumber", "3"), "part");
        let etag = self.client.call_whole(&part).await.unwrap().0["etag"].to_str().unwrap().to_owned();
        self.client.complete_upload("bucket", "k", &upload, &[(3, etag)]).await.unwrap();
    }

    async fn tag(&self) {
        self.put(object("PUT").query("tagging", ""), "<Tagging><TagSet><Tag><Key>a</Key><Value>1</Value></Tag></TagSet></Tagging>").await;
    }

    /// The remote's next request, which must have this method and target.
    async fn next(&mut self, line: &str) -> RemoteCall {
        let call = self.calls.recv().await.unwrap();
        assert!(call.text.starts_with(&format!("{line} ")), "expected {line}: {}", call.text);
        call
    }

    /// Answer a look at the key. `latest` is the element and the id of its current version, which has 5 bytes.
    async fn list(&mut self, latest: Option<(&str, &str)>) {
        let call = self.calls.recv().await.unwrap();
        assert!(call.text.starts_with("GET /b?") && call.text.contains("versions="), "expected a listing: {}", call.text);
        let (element, id) = latest.unwrap_or(("DeleteMarker", "old"));
        let entry = format!(
            "<{element}><Key>k</Key><VersionId>{id}</VersionId><IsLatest>true</IsLatest>\
             <LastModified>2026-01-01T00:00:00Z</LastModified><ETag>e</ETag><Size>5</Size></{element}>"
        );
        call.answer(200, "", &format!("<ListVersionsResult><IsTruncated>false</IsTruncated>{entry}</ListVersionsResult>"));
    }

    /// Waits for this status of the current version. The remote must get no request meanwhile.
    async fn until_status(&mut self, status: &str) {
        while self.client.call_whole(&object("HEAD")).await.unwrap().0[STATUS] != status {
            self.pause().await;
        }
    }

    /// The same for the state of the link in some partition.
    async fn until(&mut self, holds: impl Fn(&LinkStatus) -> bool) -> (GroupId, LinkStatus) {
        loop {
            for partition in (1..=3).map(GroupId) {
                if let Some(status) = self.walks.links(partition, None, soon()).await.unwrap().into_iter().find(&holds) {
                    return (partition, status);
                }
            }
            self.pause().await;
        }
    }

    async fn pause(&mut self) {
        sleep(Duration::from_millis(50)).await;
        assert_eq!(self.calls.try_recv().ok().map(|call| call.text), None);
    }

    async fn complete_as_another_leader(&mut self) {
        let (partition, status) = self.until(|status| status.pending.versions > 0).await;
        let queued = self.walks.queued_tasks(partition, status.link(), Queue::Pending, 0, soon()).await.unwrap();
        let sent = self.walks.assignment(partition, status.link(), &queued[0], soon()).await.unwrap().unwrap();
        let report = TaskReport { place: sent.place, change: sent.task.change, result: TaskResult::Completed(None) };
        self.walks.report_tasks(partition, status.link(), vec![report], soon()).await.unwrap();
    }
}

#[test]
fn a_write_that_another_leader_has_completed_is_not_finished_at_a_plain_remote() {
    with_link(RemoteKind::Plain, "http", async |mut link| {
        for body in ["old", ""] {
            link.put(held(), body).await;
            let question = link.next("GET /b?object-lock=").await;
            link.complete_as_another_leader().await;
            link.put(object("PUT"), "new").await;
            question.answer(200, "", HAS_LOCK);
            // The fault makes the worker ask about object lock again.
            assert!(link.next("PUT /b/k").await.answer(503, "", "").ends_with("new"));
            link.list(None).await;
            link.next("PUT /b/k").await.answer(200, WRITTEN, "");
        }
        link.put_in_parts().await;
        link.next("POST /b/k?uploads=").await.answer(200, "", OPENED);
        let part = link.next("PUT /b/k?partNumber=3&uploadId=u").await;
        link.complete_as_another_leader().await;
        link.put(object("PUT"), "new").await;
        part.answer(200, WRITTEN, "");
        link.next("PUT /b/k").await;
    });
}

#[test]
fn a_version_that_the_remote_would_weaken_or_denies_fails_alone() {
    with_link(RemoteKind::Plain, "http", async |mut link| {
        link.put(object("PUT").header(ENCRYPTION, "AES256"), "secret").await;
        link.until_status("FAILED").await;
        link.put(held(), "locked").await;
        link.next("GET /b?object-lock=").await.refuse(404, "ObjectLockConfigurationNotFoundError");
        link.put(object("PUT"), "denied").await;
        link.next("PUT /b/k").await.refuse(403, "AccessDenied");
        link.until(|status| status.failed.versions == 3).await;
        link.put(object("PUT").header("x-amz-storage-class", "GLACIER"), "archived").await;
        let sent = link.next("PUT /b/k").await.answer(200, WRITTEN, "");
        assert!(sent.ends_with("archived") && sent.contains("content-md5: ") && !sent.contains("GLACIER"), "{sent}");
        link.until_status("COMPLETED").await;
    });
}

#[test]
fn a_copy_that_the_remote_did_not_encrypt_is_taken_back_and_sent_again_only_after_a_resume() {
    with_link(RemoteKind::Plain, "https", async |mut link| {
        link.put(object("PUT").header(ENCRYPTION, "aws:kms"), "secret").await;
        let sent = link.next("PUT /b/k").await.answer(200, WRITTEN, "");
        assert!(sent.ends_with("secret") && sent.contains("content-md5: Xr4ilOzQ4PCOq3aQ0qbuaQ==") && sent.contains(": aws:kms"), "{sent}");
        link.next("HEAD /b/k?versionId=theirs").await.answer(200, "", "");
        link.next("DELETE /b/k?versionId=theirs").await.answer(204, "", "");
        link.until_status("FAILED").await;

        // Backdating the failure makes its hourly retry due.
        let (partition, status) = link.until(|status| status.failed.versions == 1).await;
        let queued = link.walks.queued_tasks(partition, status.link(), Queue::Failed, 0, soon()).await.unwrap();
        let failed = link.walks.assignment(partition, status.link(), &queued[0], soon()).await.unwrap().unwrap();
        let result = TaskResult::Failed { at_ms: 0, reason: failed.task.failure.unwrap().1 };
        let report = TaskReport { place: failed.place, change: failed.task.change, result };
        link.walks.report_tasks(partition, status.link(), vec![report], soon()).await.unwrap();
        link.until(|status| status.first_failed.is_some_and(|(_, failed_ms)| failed_ms > 0)).await;
        let bucket = metadata::BucketRef { id: status.bucket, partitions: [partition].into() };
        link.walks.set_link_paused(&bucket, &status.remote, false, soon()).await.unwrap();
        link.next("PUT /b/k").await;
    });
}

#[test]
fn a_change_goes_to_the_remotes_own_version_loosens_no_lock_and_creates_nothing() {
    with_link(RemoteKind::Plain, "http", async |mut link| {
        let retention =
            |year: u32| format!("<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>{year}-01-01T00:00:00Z</RetainUntilDate></Retention>");
        link.put(held(), "bytes").await;
        link.next("GET /b?object-lock=").await.answer(200, "", HAS_LOCK);
        let put = link.next("PUT /b/k").await;
        link.put(object("PUT").query("legal-hold", ""), "<LegalHold><Status>OFF</Status></LegalHold>").await;
        link.put(object("PUT").query("retention", ""), &retention(2100)).await;
        put.answer(200, WRITTEN, "");
        for theirs in [2101, 2099] {
            link.next("PUT /b/k?tagging=&versionId=theirs").await.answer(200, "", "");
            link.next("GET /b/k?retention=&versionId=theirs").await.answer(200, "", &retention(theirs));
            if theirs < 2100 {
                assert!(link.next("PUT /b/k?retention=&versionId=theirs").await.answer(200, "", "").contains("2100-"));
            }
            link.until_status("COMPLETED").await;
            link.tag().await;
        }
        link.next("PUT /b/k?tagging=&versionId=theirs").await.refuse(404, "NoSuchVersion");
        link.until(|status| (status.sent.versions, status.pending.versions, status.failed.versions) == (1, 0, 0)).await;
    });
}

#[test]
fn a_remote_that_stops_keeping_versions_gets_nothing_more() {
    with_link(RemoteKind::Plain, "http", async |mut link| {
        link.put(object("PUT"), "bytes").await;
        expect(&link.client, object("DELETE"), 204, "").await;
        let put = link.next("PUT /b/k").await;
        link.is_versioned.store(false, Ordering::Relaxed);
        put.answer(200, "etag: \"e\"\r\n", "");
        link.until(|status| status.problem.as_ref().is_some_and(|problem| problem.contains("enable versioning"))).await;
        sleep(Duration::from_secs(2)).await;
        link.pause().await;
        link.is_versioned.store(true, Ordering::Relaxed);
        link.next("PUT /b/k").await.answer(200, WRITTEN, "");
        for status in [200, 404] {
            link.next("DELETE /b/k").await.answer(204, "", "");
            link.next("HEAD /b/k").await.answer(status, "", "");
        }
        link.until(|status| status.sent.versions == 2 && status.problem.is_none()).await;
        link.put(Request::object("PUT", "bucket", "folder/"), "").await;
        link.next("PUT /b/folder/").await.answer(200, "etag: \"e\"\r\n", "");
        while link.client.call_whole(&Request::object("HEAD", "bucket", "folder/")).await.unwrap().0[STATUS] != "COMPLETED" {
            link.pause().await;
        }
    });
}

#[test]
fn an_error_within_a_200_completes_nothing_and_the_upload_resumes() {
    with_link(RemoteKind::Plain, "http", async |mut link| {
        link.put_in_parts().await;
        link.next("POST /b/k?uploads=").await.answer(200, "", OPENED);
        link.next("PUT /b/k?partNumber=3&uploadId=u").await.answer(200, WRITTEN, "");
        link.tag().await;
        link.next("POST /b/k?uploadId=u").await.answer(200, WRITTEN, "<Error><Code>InternalError</Code></Error>");
        let parts = "<ListPartsResult><Part><PartNumber>3</PartNumber><ETag>e</ETag><Size>4</Size></Part></ListPartsResult>";
        link.next("GET /b/k?part-number-marker=0&uploadId=u").await.answer(200, "", parts);
        link.list(None).await;
        let result = "<CompleteMultipartUploadResult><ETag>e</ETag></CompleteMultipartUploadResult>";
        link.next("POST /b/k?uploadId=u").await.answer(200, WRITTEN, result);
        link.next("PUT /b/k?tagging=&versionId=theirs").await.answer(200, "", "");
        link.until_status("COMPLETED").await;
    });
}

#[test]
fn a_keepstone_has_a_version_only_once_it_echoes_the_header() {
    with_link(RemoteKind::Keepstone, "http", async |mut link| {
        link.put(object("PUT"), "bytes").await;
        let sent = link.next("PUT /b/k").await.answer(200, WRITTEN, "");
        let echo = sent.lines().find(|line| line.starts_with(remote::replica::HEADER)).unwrap();
        link.next("PUT /b/k").await.answer(200, &format!("{WRITTEN}{echo}\r\n"), "");
        link.until_status("COMPLETED").await;
    });
}
