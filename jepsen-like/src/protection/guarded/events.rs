//! The events that changes must make, and the judge of what the targets received.
//!
//! Always holds: the targets are judged as a consumer must work. An event whose sequencer is not above the last of its key is a repeat.

use super::ask::{Answer, Caller, OK, date_ms, with_bytes, with_document};
use super::rules::{ALL_TO, Rule, TARGETS, rules_document};
use super::{ACCOUNT, Guarded, Place, REGION, Versioning};
use crate::s3::Request;
use runtime::time::{self, Instant};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

/// A target that refuses everything.
pub const DEAF_TARGET: &str = "deaf";

const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The principal in the event of an expiry.
const SERVICE: &str = "s3.amazonaws.com";
/// Buckets in which everything expires: one without versioning, and one with object lock.
const EXPIRING: [&str; 2] = ["guarded-expiring", "guarded-expiring-locked"];
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration>\
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>\
    <AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule>\
    </LifecycleConfiguration>";

/// A message that a target has accepted.
pub struct Post {
    pub target: String,
    pub body: String,
}

/// By target, bucket and key as events show it.
type Stream = (String, String, String);

#[derive(Default)]
pub(super) struct Events {
    expected: BTreeMap<Stream, Vec<Expected>>,
    /// Without repeats.
    received: BTreeMap<Stream, Vec<Value>>,
    /// Buckets and keys whose change in doubt has happened.
    one_more: BTreeSet<(String, String)>,
    /// Target, bucket and request id of test events.
    tests: BTreeSet<Stream>,
    /// The principals of the owner's and of the member's requests, once an event has shown them.
    principals: [Option<String>; 2],
}

struct Expected {
    /// A null stands for any value.
    record: Value,
    /// `None` for the store's own changes.
    caller: Option<Caller>,
    clock_ms: RangeInclusive<u64>,
}

impl Events {
    pub(super) fn expect_one_more(&mut self, bucket: &str, key: &str) {
        self.one_more.insert((bucket.to_owned(), form_encoded(key)));
    }

    fn expect(&mut self, rule: &Rule, bucket: &str, event: &str, mut object: Value, answer: Option<(&Answer, &str)>) {
        let key = form_encoded(object["key"].as_str().unwrap_or_default());
        (object["key"], object["sequencer"]) = (json!(key), Value::Null);
        let is_old_kind = event.starts_with("ObjectCreated") || event.starts_with("ObjectRemoved");
        let record = json!({
            "eventVersion": if is_old_kind { "2.1" } else { "2.3" },
            "eventSource": "aws:s3",
            "awsRegion": REGION,
            "eventTime": null,
            "eventName": event,
            "userIdentity": { "principalId": answer.is_none().then_some(SERVICE) },
            "requestParameters": { "sourceIPAddress": answer.map_or(SERVICE, |(_, source)| source) },
            "responseElements": { "x-amz-request-id": answer.map(|(answer, _)| answer.header("x-amz-request-id")), "x-amz-id-2": "" },
            "s3": {
                "s3SchemaVersion": "1.0",
                "configurationId": rule.id,
                "bucket": { "name": bucket, "ownerIdentity": { "principalId": ACCOUNT }, "arn": format!("arn:aws:s3:::{bucket}") },
                "object": object,
            },
        });
        let caller = answer.map(|(answer, _)| if event.ends_with(":Post") { Caller::Member } else { answer.caller });
        let clock_ms = answer.map_or(1..=u64::MAX, |(answer, _)| answer.clock_ms.clone());
        self.expected.entry((rule.target.to_owned(), bucket.to_owned(), key)).or_default().push(Expected { record, caller, clock_ms });
    }

    /// Returns what is wrong with `post`.
    fn take_in(&mut self, Post { target, body }: Post) -> Option<String> {
        let message: Value = serde_json::from_str(&body).unwrap_or_default();
        if message["Event"] == "s3:TestEvent" && message["Records"].is_null() {
            self.tests.insert((target, text(&message["Bucket"]), text(&message["RequestId"])));
            return None;
        }
        let Some([record]) = message["Records"].as_array().map(Vec::as_slice) else { return Some(format!("{body} has not one record")) };
        let sequencer = |record: &Value| text(&record["s3"]["object"]["sequencer"]);
        let stream = (target, text(&record["s3"]["bucket"]["name"]), text(&record["s3"]["object"]["key"]));
        let received = self.received.entry(stream).or_default();
        if received.last().is_none_or(|last| sequencer(last) < sequencer(record)) {
            received.push(record.clone());
            return None;
        }
        (!received.contains(record)).then(|| format!("{record} is no repeat, and comes after an event with a sequencer as great"))
    }

    /// An event that must come and has not.
    fn missing(&self) -> Option<String> {
        let count = |stream: &Stream| self.received.get(stream).map_or(0, Vec::len);
        if let Some((stream, event)) = self.expected.iter().find_map(|(stream, events)| Some((stream, events.get(count(stream))?))) {
            return Some(format!("target {} lacks {}", stream.0, event.record));
        }
        let lacks = |(bucket, key): &&(String, String)| self.surplus(bucket, key) == 0;
        self.one_more.iter().find(lacks).map(|(bucket, key)| format!("{key} of {bucket} has changed without an event"))
    }

    /// How many more events of a key have come than are expected.
    fn surplus(&self, bucket: &str, key: &str) -> usize {
        let of_target = |target: &&str| {
            let stream = ((*target).to_owned(), bucket.to_owned(), key.to_owned());
            self.received.get(&stream).map_or(0, Vec::len).saturating_sub(self.expected.get(&stream).map_or(0, Vec::len))
        };
        TARGETS.iter().map(of_target).sum()
    }

    /// Received events that differ from the expected ones.
    fn differing(&mut self) -> Vec<String> {
        let mut wrong = Vec::new();
        for (stream, received) in &self.received {
            for (got, Expected { record, caller, clock_ms }) in received.iter().zip(self.expected.get(stream).into_iter().flatten()) {
                let principal = text(&got["userIdentity"]["principalId"]);
                let is_callers = caller.is_none_or(|caller| {
                    let is_same = *self.principals[caller as usize].get_or_insert_with(|| principal.clone()) == principal;
                    is_same && principal.starts_with(&format!("arn:aws:iam::{ACCOUNT}:")) && self.principals[0] != self.principals[1]
                });
                if !is_callers || !fits(got, record) || !date_ms(&text(&got["eventTime"])).is_some_and(|ms| clock_ms.contains(&ms)) {
                    wrong.push(format!("target {} got {got}, not {record} of {caller:?} at {clock_ms:?}", stream.0));
                }
            }
        }
        wrong
    }
}

impl Guarded {
    /// `answer` made a change to the version `id`.
    pub(super) fn expect_event(&mut self, answer: &Answer, place: &Place, event: &str, id: &str) {
        let mut object = json!({ "key": place.key });
        if let Some(made) = self.object_mut(place, id).filter(|_| !event.starts_with("ObjectRemoved")) {
            (object["size"], object["eTag"]) = (json!(made.body.len()), json!(made.etag));
        }
        let bucket = &self.buckets[place.bucket];
        if bucket.versioning != Versioning::Never {
            object["versionId"] = json!(id);
        }
        if let Some(rule) = bucket.rules.iter().find(|rule| rule.matches(event, &place.key)) {
            self.events.expect(rule, bucket.name, event, object, Some((answer, &self.stage.source)));
        }
    }

    fn take_in_posts(&mut self) {
        for post in (self.stage.take_posts)() {
            if let Some(text) = self.events.take_in(post) {
                self.violated("event-as-changed", text);
            }
        }
    }

    /// Exactly the targets of `rules` have accepted a test event of the request that `answer` ends.
    pub(super) fn was_tested(&mut self, answer: &Answer, bucket: usize, rules: &[Rule]) {
        self.take_in_posts();
        for target in TARGETS {
            let test = (target.to_owned(), self.buckets[bucket].name.to_owned(), answer.header("x-amz-request-id").to_owned());
            let (is_tested, is_named) = (self.events.tests.contains(&test), rules.iter().any(|rule| rule.target == target));
            self.same(answer, &format!("whether target {target} got a test event"), is_tested, is_named);
        }
    }

    /// Makes a few events for one of the [`TARGETS`]. Unless they `arrive`, the target must never get one of them. Returns their number.
    pub async fn make_events(&mut self, target: usize, arrive: bool) -> usize {
        let Some(bucket) = self.tell_all_to(target).await else { return 0 };
        let known: BTreeSet<Stream> = self.events.expected.keys().cloned().collect();
        for _ in 0..3 {
            self.put_by_default(bucket).await;
        }
        let made = self.events.expected.len() - known.len();
        self.events.expected.retain(|stream, _| arrive || known.contains(stream));
        made
    }

    /// Looks which changes in doubt have happened. Their events must come too.
    pub async fn look_at_doubts(&mut self) {
        for bucket in 0..self.buckets.len() {
            if !self.buckets[bucket].doubts.is_empty() {
                self.shows_versions(bucket).await;
            }
        }
    }

    /// Waits until the event of each change has come, at most until `deadline`.
    pub async fn await_events(&mut self, deadline: Instant) {
        self.look_at_doubts().await;
        loop {
            self.take_in_posts();
            let Some(text) = self.events.missing() else { return };
            if time::now() >= deadline {
                return self.violated("event-arrives", text);
            }
            time::sleep(LOOK_EVERY).await;
        }
    }

    /// No event is on its way any more: each that came tells of a change, as it was.
    pub fn judge_events(&mut self) {
        self.take_in_posts();
        let mut wrong = self.events.differing();
        for ((target, bucket, key), received) in &self.events.received {
            let doubts = self.buckets.iter().filter(|known| known.name == *bucket).flat_map(|known| known.doubts.keys());
            let allowed = doubts.filter(|doubted| form_encoded(doubted) == *key).count();
            if self.events.surplus(bucket, key) > allowed {
                wrong.extend(
                    received.last().map(|last| format!("target {target} got more events than there were changes; the last: {last}")),
                );
            }
        }
        wrong.into_iter().for_each(|text| self.violated("event-as-changed", text));
        self.findings.tally.insert("events received".to_owned(), self.events.received.values().map(Vec::len).sum());
    }

    /// Where days are short: writes what a lifecycle will expire, each step with its event. A version under a legal hold stays.
    pub async fn begin_expiry(&mut self) {
        let rule = &ALL_TO[0][0];
        for (bucket, has_lock) in EXPIRING.into_iter().zip([false, true]) {
            self.make_bucket(bucket, has_lock).await;
            let mut written = Vec::new();
            for (key, is_held) in [("expires", false), ("expires too", false), ("held", has_lock)] {
                let mut request = with_bytes(Request::object("PUT", bucket, key), "soon gone".into());
                request.headers.extend(is_held.then(|| (super::locks::HOLD.to_owned(), "ON".to_owned())));
                let answer = self.ask(&request).await;
                if answer.is_trouble() {
                    return;
                }
                written.push((key, is_held, answer.header("x-amz-version-id").to_owned()));
            }
            // An upload is aborted without an event.
            self.demand(Request::object("POST", bucket, "upload").query("uploads", ""), OK).await;
            self.demand(with_document(Request::bucket("PUT", bucket), "notification", rules_document(ALL_TO[0])), OK).await;
            self.demand(with_document(Request::bucket("PUT", bucket), "lifecycle", LIFECYCLE), OK).await;
            for (key, is_held, id) in written {
                let steps = match (has_lock, is_held) {
                    (false, _) => vec![("Delete", json!({ "key": key }))],
                    (true, true) => vec![("DeleteMarkerCreated", json!({ "key": key, "versionId": null }))],
                    (true, false) => vec![
                        ("DeleteMarkerCreated", json!({ "key": key, "versionId": null })),
                        ("Delete", json!({ "key": key, "versionId": id })),
                        ("Delete", json!({ "key": key, "versionId": null })),
                    ],
                };
                for (step, object) in steps {
                    self.events.expect(rule, bucket, &format!("LifecycleExpiration:{step}"), object, None);
                }
            }
        }
    }
}

/// Whether `got` has exactly the fields of `pattern`, and its values but for the nulls.
fn fits(got: &Value, pattern: &Value) -> bool {
    match (got, pattern) {
        (Value::Object(got), Value::Object(pattern)) => {
            got.len() == pattern.len() && pattern.iter().all(|(name, pattern)| got.get(name).is_some_and(|got| fits(got, pattern)))
        }
        _ => pattern.is_null() || got == pattern,
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// As a form encodes text, but for the slash.
fn form_encoded(key: &str) -> String {
    let shown = |byte: u8| match byte {
        b' ' => "+".to_owned(),
        _ if byte.is_ascii_alphanumeric() || b"/-_.*".contains(&byte) => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    key.bytes().map(shown).collect()
}
