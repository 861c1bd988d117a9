//! Requests whose bodies take their time, while another client deletes their bucket and recreates it, sets its versioning, or deletes what is being read. Whatever
//! the answer is, it must be true: what was acknowledged is there, and what was refused is not.

use std::time::Duration;

use futures::future::join;
use runtime::time;

use super::ask::{Answer, Calm};
use super::object::Object;
use crate::s3::{Client, Payload, Request, Tamper, Verifier};

/// Pieces of a body, and the pause between two of them: other requests are done long before it has come.
const PIECES: u64 = 8;
const PAUSE: Duration = Duration::from_millis(120);
/// Since when the body is on its way, before anything happens to its bucket.
const BEGUN: Duration = Duration::from_millis(100);
/// What was done so long before the answer was there when the body ended.
const LONG_BEFORE: Duration = Duration::from_millis(300);
/// Longer than sockets hold, so that most of it is read after it was deleted.
const READ_BYTES: u64 = 2 << 20;
/// All of it takes so long: more than deleted bytes stay at least where no client reads them.
const READ_TIME: Duration = Duration::from_secs(20);

/// How the body comes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Form {
    Put,
    PutIfAbsent,
    Part,
}

pub(super) async fn work(calm: &mut Calm) {
    let blob = calm.borders.inline_bytes.max(30_000) + 1;
    made_anew(calm, Form::Put, blob).await;
    let (form, bytes) = [(Form::PutIfAbsent, blob), (Form::Part, blob), (Form::Put, 100)][calm.draws.one_of(3)];
    made_anew(calm, form, bytes).await;
    if calm.draws.once_in(2) {
        set_meanwhile(calm, blob).await;
    }
    if calm.draws.once_in(3) && calm.borders.memory_bytes >= 4 * READ_BYTES {
        read_while_deleted(calm).await;
    }
}

/// The request that sends `object` slowly.
fn slow(object: &Object, request: Request) -> Request {
    let piece = usize::try_from(object.bytes().div_ceil(PIECES)).unwrap_or(usize::MAX);
    let tamper = Tamper { pace: Some((piece, PAUSE)), ..Tamper::default() };
    request.source(object.contents[0]).payload(Payload::Unsigned).tamper(tamper)
}

/// The bucket that the body is for is deleted, and another one has its name before all of it has come.
async fn made_anew(calm: &mut Calm, form: Form, bytes: u64) {
    let number = calm.content_number();
    let bucket = calm.bucket(&format!("under-way-{number}")).await;
    let object = calm.object(&bucket, "comes late", bytes);
    let gateway = calm.draws.one_of(calm.gateways());
    // The gateway knows the bucket.
    calm.ask_of(gateway, &object.request("HEAD")).await;
    let mut request = object.request("PUT");
    match form {
        Form::Put => {}
        Form::PutIfAbsent => request = request.header("if-none-match", "*"),
        Form::Part => {
            let begun = calm.good(object.request("POST").query("uploads", "")).await;
            request = request.query("partNumber", "1").query("uploadId", begun.xml().text_of("UploadId"));
        }
    }
    let request = slow(&object, request);
    let anew = async {
        time::sleep(BEGUN).await;
        let gone = calm.ask_of(gateway + 1, &Request::bucket("DELETE", &bucket)).await;
        (gone, calm.ask_of(gateway + 1, &Request::bucket("PUT", &bucket)).await)
    };
    let (answer, (gone, made)) = join(calm.ask_of(gateway, &request), anew).await;
    // On slow links the body may have come first, and keeps its bucket.
    if gone.is_good() && made.is_good() {
        is_true(calm, form, &object, &answer).await;
    }
}

/// What was acknowledged is there for every client, and what was refused is not.
async fn is_true(calm: &mut Calm, form: Form, object: &Object, answer: &Answer) {
    if form == Form::Part || !answer.is_good() {
        if answer.is_good() || !matches!(answer.status, 404 | 409) {
            calm.wrong(answer, &format!("{form:?} to a bucket that was recreated meanwhile is answered {} {}", answer.status, answer.code));
        }
        return calm.shows_nothing_now(object).await;
    }
    for read in calm.everywhere(&object.request("GET"), 200, "").await {
        calm.holds(&read, object.contents.clone());
    }
}

/// Versioning is enabled before the body has come: the object is a version with an id.
async fn set_meanwhile(calm: &mut Calm, bytes: u64) {
    let bucket = calm.bucket("set-meanwhile").await;
    let mut object = calm.object(&bucket, "comes late", bytes);
    let gateway = calm.draws.one_of(calm.gateways());
    calm.ask_of(gateway, &object.request("HEAD")).await;
    let request = slow(&object, object.request("PUT"));
    let document = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    let setting = async {
        time::sleep(BEGUN).await;
        let set = calm.ask_of(gateway + 1, &Request::bucket("PUT", &bucket).query("versioning", "").source(document)).await;
        (set, time::now())
    };
    let (answer, (set, at)) = join(calm.ask_of(gateway, &request), setting).await;
    calm.same(&answer, "whether it is done", answer.is_good(), true);
    calm.same(&set, "whether it is done", set.is_good(), true);
    object.version = answer.headers.get("x-amz-version-id").cloned();
    if time::since(at) > LONG_BEFORE && object.version.as_deref().is_none_or(|id| id == "null") {
        calm.wrong(&answer, "versioning was enabled before the body had come, and the object has no version of its own");
    }
    calm.shows_for_good(&object).await;
}

/// A read of an object gets all of it, although it is deleted meanwhile.
async fn read_while_deleted(calm: &mut Calm) {
    let bucket = calm.bucket("read-while-deleted").await;
    let mut object = calm.object(&bucket, "read slowly", READ_BYTES);
    calm.put(&mut object).await;
    let mut other = (calm.borders.memory_bytes >= 16 * READ_BYTES).then(|| calm.object(&bucket, "read beside it", READ_BYTES));
    if let Some(other) = &mut other {
        calm.put(other).await;
    }
    let client = calm.client();
    let mut verifier = Verifier::of(object.contents.clone());
    let reply = client.call(&object.request("GET")).await;
    let reading = async {
        let mut reply = reply?;
        while let Some(piece) = reply.next().await? {
            verifier.feed(&piece)?;
            time::sleep(READ_TIME.mul_f64(piece.len() as f64 / READ_BYTES as f64)).await;
        }
        Ok::<(), crate::s3::Error>(verifier.finish()?)
    };
    let deleting = async {
        time::sleep(BEGUN).await;
        let deleted = calm.ask_of(0, &object.request("DELETE")).await;
        if let Some(other) = &other {
            begin_reads(&client, other).await;
        }
        deleted
    };
    let (read, deleted) = join(reading, deleting).await;
    calm.same(&deleted, "whether it is done", deleted.is_good(), true);
    if let Err(error) = read {
        calm.find("right-answer", format!("a GET of {bucket}/{} that began before it was deleted: {error}", object.key));
    }
}

/// Keep a young read under way at the gateway of `client` for [`READ_TIME`], as a busy gateway has. Each is broken off.
async fn begin_reads(client: &Client, object: &Object) {
    let (until, mut _under_way) = (time::now() + READ_TIME, None);
    while time::now() < until {
        _under_way = client.call(&object.request("GET")).await.ok();
        time::sleep(READ_TIME / 10).await;
    }
}

impl Calm {
    /// No client finds the key.
    async fn shows_nothing_now(&mut self, object: &Object) {
        self.everywhere(&Request::object("GET", &object.bucket, &object.key), 404, "NoSuchKey").await;
    }
}
