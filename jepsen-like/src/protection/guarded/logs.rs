//! The lines that requests must leave in access logs, and the judge of the log objects.
//!
//! Always holds: a line that is stored is right, and stored once. It must be stored if its node lived on for some seconds, or stopped in
//! order, and has started again since.

use super::ask::{Answer, Caller, DENIED, NO_CONTENT, OK, Verdict, leaves, leaves_of, with_document};
use super::forms::{SSE, default_document};
use super::locks::{MODE, lock_document_of};
use super::settings::denial;
use super::{ACCOUNT, Guarded, Place, REGION};
use crate::s3::{Auth, Request, iso_date};
use percent_encoding::percent_decode_str;
use runtime::time::{self, Instant};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

/// It has object lock and default encryption, and its policy forbids every write.
pub(super) const LOG_BUCKET: &str = "guarded-logs";
/// The target of the second bucket. It is deleted and made again, and must then get nothing.
const GONE_BUCKET: &str = "guarded-logs-gone";
/// A line is on a drive after so long, even if syncs stall.
const SPOOLED_WITHIN: Duration = Duration::from_secs(6);
const LOOK_EVERY: Duration = Duration::from_millis(500);
const FIELDS: [&str; 26] = [
    "owner",
    "bucket",
    "time",
    "source",
    "requester",
    "request id",
    "operation",
    "key",
    "request",
    "status",
    "error",
    "bytes sent",
    "object size",
    "total time",
    "turnaround time",
    "referer",
    "user agent",
    "version",
    "host id",
    "signature",
    "cipher suite",
    "authentication",
    "host",
    "TLS version",
    "access point",
    "ACL required",
];
const FORMATS: [&str; 4] = [
    "",
    "<SimplePrefix/>",
    "<PartitionedPrefix><PartitionDateSource>EventTime</PartitionDateSource></PartitionedPrefix>",
    "<PartitionedPrefix><PartitionDateSource>DeliveryTime</PartitionDateSource></PartitionedPrefix>",
];
/// S3's names for what a query selects, the stronger first.
const RESOURCES: [(&str, &str); 14] = [
    ("uploads", "UPLOADS"),
    ("uploadId", "UPLOAD"),
    ("delete", "MULTI_OBJECT_DELETE"),
    ("tagging", "OBJECT_TAGGING"),
    ("acl", "ACL"),
    ("retention", "RETENTION"),
    ("legal-hold", "LEGAL_HOLD"),
    ("attributes", "ATTRIBUTES"),
    ("encryption", "ENCRYPTION"),
    ("object-lock", "OBJECT_LOCK"),
    ("notification", "NOTIFICATION"),
    ("logging", "LOGGING_STATUS"),
    ("versions", "BUCKETVERSIONS"),
    ("versioning", "VERSIONING"),
];

/// Fields by name. One that is missing may be anything.
type Line = BTreeMap<&'static str, String>;

#[derive(Default)]
pub(super) struct Logs {
    pub keeps_spools: bool,
    /// The buckets that are logged now.
    logged: BTreeSet<&'static str>,
    /// By the buckets that ever were.
    formats: BTreeMap<&'static str, &'static str>,
    has_retention: bool,
    /// By request id, from the moment when all gateways know of the logs.
    visits: BTreeMap<String, Visit>,
    /// Visits whose lines may not be on a drive yet, and since when.
    fresh: Vec<(Instant, String)>,
    /// The log objects that were read.
    read: BTreeSet<String>,
}

struct Visit {
    asked: String,
    gateway: usize,
    life: Option<u64>,
    clock_ms: RangeInclusive<u64>,
    /// Those that were not seen yet.
    lines: Vec<Line>,
    /// It may have lines that the model does not predict.
    has_others: bool,
    is_spooled: bool,
}

/// The document of PutBucketLogging.
pub(super) fn logging_document(target: &str, prefix: &str, format: &str) -> String {
    let format = if format.is_empty() { String::new() } else { format!("<TargetObjectKeyFormat>{format}</TargetObjectKeyFormat>") };
    let enabled = format!("<TargetBucket>{target}</TargetBucket><TargetPrefix>{prefix}</TargetPrefix>{format}");
    format!("<BucketLoggingStatus><LoggingEnabled>{enabled}</LoggingEnabled></BucketLoggingStatus>")
}

impl Guarded {
    pub(super) async fn begin_logs(&mut self) {
        let of_logs = || Request::bucket("PUT", LOG_BUCKET);
        self.make_bucket(LOG_BUCKET, true).await;
        self.make_bucket(GONE_BUCKET, false).await;
        self.demand(with_document(of_logs(), "encryption", default_document("<SSEAlgorithm>AES256</SSEAlgorithm>", false)), OK).await;
        self.logs.has_retention = self.has_time();
        if self.logs.has_retention {
            self.demand(with_document(of_logs(), "object-lock", lock_document_of("<Mode>GOVERNANCE</Mode><Days>1</Days>")), OK).await;
        }
        let mut logged = BTreeSet::new();
        for (bucket, target) in [LOG_BUCKET, GONE_BUCKET, LOG_BUCKET].into_iter().enumerate() {
            let (name, format) = (self.buckets[bucket].name, self.pick(&FORMATS));
            // A setting that replaces another. Lines under the first one have nowhere to go.
            if target == GONE_BUCKET {
                self.set_logging(name, logging_document(target, "former/", format)).await;
            }
            self.set_logging(name, logging_document(target, &format!("{name}/"), format)).await;
            self.buckets[bucket].cached.clear();
            if target == LOG_BUCKET {
                logged.insert(name);
                self.logs.formats.insert(name, format);
            }
        }
        self.demand(Request::bucket("DELETE", GONE_BUCKET), NO_CONTENT).await;
        self.make_bucket(GONE_BUCKET, false).await;
        self.demand(denial(LOG_BUCKET, "s3:PutObject", ""), NO_CONTENT).await;
        let (name, gateway) = (self.buckets[1].name, self.any_gateway());
        let forbidden = with_document(Request::bucket("PUT", name), "logging", logging_document(LOG_BUCKET, "", ""));
        let answer = self.ask_as(Caller::Member, gateway, &forbidden).await;
        self.is(&answer, DENIED);
        self.logs.logged = logged;
    }

    /// Sets it, and reads it through every gateway. Then none goes by a former setting of the bucket.
    async fn set_logging(&mut self, bucket: &str, document: String) {
        let answer = self.demand(with_document(Request::bucket("PUT", bucket), "logging", &*document), OK).await;
        self.allow_other_lines(&answer);
        for gateway in 0..self.stage.clients.len() {
            let answer = self.insist_from(gateway, 0, &Request::bucket("GET", bucket).query("logging", "")).await;
            self.allow_other_lines(&answer);
            if self.is(&answer, OK) {
                self.same(&answer, "the logging", leaves(&answer.xml()), leaves_of(&document));
            }
        }
    }

    /// Turns the log of one bucket off.
    pub async fn end_a_log(&mut self) {
        let name = self.buckets[2].name;
        self.logs.logged.remove(name);
        self.set_logging(name, "<BucketLoggingStatus/>".to_owned()).await;
    }

    pub(super) fn note_visit(&mut self, request: &Request, answer: &Answer) {
        self.note_spooled(None);
        let id = answer.header("x-amz-request-id").to_owned();
        if id.is_empty() || self.logs.logged.is_empty() {
            return;
        }
        let bucket = request.path.split('/').nth(1).unwrap_or_default();
        let is_logged = self.logs.logged.contains(bucket);
        // A request that ends before its permission is judged may have no line.
        let is_certain = !answer.is_trouble() && !matches!(answer.status, 400 | 501);
        let lines = (is_logged && is_certain).then(|| self.line_of(bucket, request, answer)).into_iter().collect();
        let Answer { asked, gateway, life, clock_ms, .. } = answer;
        // Lines whose sync failed go to another file, and may be stored twice.
        let has_others = is_logged && !(is_certain && self.logs.keeps_spools);
        let (asked, clock_ms) = (asked.clone(), clock_ms.clone());
        self.logs.fresh.extend(self.logs.keeps_spools.then(|| (time::now(), id.clone())));
        self.logs.visits.insert(id, Visit { asked, gateway: *gateway, life: *life, clock_ms, lines, has_others, is_spooled: false });
    }

    fn line_of(&self, bucket: &str, request: &Request, answer: &Answer) -> Line {
        let header = |name: &str| request.headers.iter().find(|(has, _)| has == name).map(|(_, value)| value.as_str());
        let query = |name: &str| request.query.iter().find(|(has, _)| has == name).map(|(_, value)| value.as_str());
        let key = percent_decode_str(request.path.splitn(3, '/').nth(2).unwrap_or_default()).decode_utf8_lossy();
        let mut line = self.common_fields(bucket, (answer.status, &answer.code));
        line.insert("host id", or_dash(answer.header("x-amz-id-2")));
        line.insert("host", self.stage.clients[answer.gateway].endpoint().to_string());
        line.insert("signature", "SigV4".to_owned());
        line.insert("version", or_dash(query("versionId").unwrap_or_default()));
        line.insert("user agent", or_dash(&header("user-agent").unwrap_or_default().replace('"', "%22")));
        line.insert("referer", or_dash(&header("referer").unwrap_or_default().replace("secret", "XXXX")));
        line.insert("request", format!("{} {}", request.method, request.path));
        if request.auth == Auth::Anonymous {
            line.insert("authentication", "HtmlForm".to_owned());
            return line;
        }
        line.insert("authentication", if request.auth == Auth::Header { "AuthHeader" } else { "QueryString" }.to_owned());
        let verb = if header("x-amz-copy-source").is_some() { "COPY" } else { &request.method };
        let resource = match RESOURCES.iter().find(|(name, _)| query(name).is_some()) {
            Some(("uploadId", _)) if request.method == "PUT" => "PART",
            Some((_, resource)) => resource,
            None if key.is_empty() => "BUCKET",
            None => "OBJECT",
        };
        line.insert("operation", format!("REST.{verb}.{resource}"));
        line.insert("key", or_dash(&key));
        if verb == "PUT" && matches!(resource, "OBJECT" | "PART") {
            line.insert("object size", request.source.length().to_string());
        }
        if answer.status < 300 {
            line.insert("bytes sent", if answer.body.is_empty() { or_dash("") } else { answer.body.len().to_string() });
        }
        line
    }

    fn common_fields(&self, bucket: &str, (status, error): (u16, &str)) -> Line {
        let mut line = Line::from([("bucket", bucket.to_owned()), ("source", self.stage.source.clone()), ("status", status.to_string())]);
        // The answer to a HEAD has no code.
        line.extend((status < 400 || !error.is_empty()).then(|| ("error", or_dash(error))));
        line.extend(["cipher suite", "access point", "ACL required"].map(|name| (name, or_dash(""))));
        line
    }

    fn visit_of(&mut self, answer: &Answer) -> Option<&mut Visit> {
        self.logs.visits.get_mut(answer.header("x-amz-request-id"))
    }

    /// The request also named this key, as a source or among those to delete.
    pub(super) fn note_other_key(&mut self, answer: &Answer, operation: &str, place: &Place, id: Option<&str>, verdict: Verdict) {
        let bucket = self.buckets[place.bucket].name;
        let mut line = self.common_fields(bucket, verdict);
        line.extend([("operation", operation.to_owned()), ("key", place.key.clone()), ("version", or_dash(id.unwrap_or_default()))]);
        let may_repeat = !self.logs.keeps_spools;
        if self.logs.logged.contains(bucket)
            && let Some(visit) = self.visit_of(answer)
        {
            visit.has_others |= may_repeat;
            visit.lines.push(line);
        }
    }

    /// The request read an object of so many bytes.
    pub(super) fn note_object_bytes(&mut self, answer: &Answer, bytes: usize) {
        if let Some(line) = self.visit_of(answer).and_then(|visit| visit.lines.first_mut()) {
            line.insert("object size", bytes.to_string());
        }
    }

    pub(super) fn allow_other_lines(&mut self, answer: &Answer) {
        if let Some(visit) = self.visit_of(answer) {
            visit.has_others = true;
        }
    }

    /// Notes the lines that must be on a drive by now. `stopping` is a gateway that is about to stop in order.
    pub fn note_spooled(&mut self, stopping: Option<usize>) {
        let (Logs { fresh, visits, .. }, life) = (&mut self.logs, &self.stage.life);
        fresh.retain(|(since, id)| {
            let Some(visit) = visits.get_mut(id) else { return false };
            let is_due = time::since(*since) >= SPOOLED_WITHIN || stopping == Some(visit.gateway);
            visit.is_spooled = is_due && visit.life.is_some() && life(visit.gateway) == visit.life;
            !is_due
        });
    }

    /// Reads the logs until they have every line that must be stored, at most until `deadline`.
    pub async fn await_logs(&mut self, deadline: Instant) {
        loop {
            self.read_logs().await;
            let is_due = |visit: &&Visit| visit.is_spooled && (self.stage.life)(visit.gateway) > visit.life;
            let lacking = self.logs.visits.values().filter(is_due).find_map(|visit| Some((visit, visit.lines.first()?)));
            let Some(text) = lacking.map(|(visit, line)| format!("no log has the line {line:?} of {}", visit.asked)) else { return };
            if time::now() >= deadline {
                self.logs.visits.values_mut().for_each(|visit| visit.is_spooled = false);
                return self.violated("log-line-arrives", text);
            }
            time::sleep(LOOK_EVERY).await;
        }
    }

    /// Judges the log objects that are new.
    pub async fn read_logs(&mut self) {
        if let Some(key) = self.listed(GONE_BUCKET).await.and_then(|listed| listed.into_keys().next()) {
            self.violated("log-as-asked", format!("{GONE_BUCKET} was made after the logging was set, and got {key}"));
        }
        for (key, versions) in self.listed(LOG_BUCKET).await.unwrap_or_default() {
            if versions.len() > 1 {
                self.violated("log-as-asked", format!("the log object {key} was replaced"));
            }
            if !self.logs.read.insert(key.clone()) {
                continue;
            }
            let answer = self.insist(&Request::object("GET", LOG_BUCKET, &key)).await;
            if !self.is(&answer, OK) {
                continue;
            }
            let mode = if self.logs.has_retention { "GOVERNANCE" } else { "" };
            self.same(&answer, "the encryption and retention", (answer.header(SSE), answer.header(MODE)), ("AES256", mode));
            for text in String::from_utf8_lossy(&answer.body).lines() {
                self.count("lines of access logs");
                if let Err(wrong) = self.logs.take_in(&key, text) {
                    self.violated("log-as-asked", format!("{key} has the line {text:?}: {wrong}"));
                }
            }
        }
    }
}

impl Logs {
    /// Strikes one line of the log object `key` off those that are expected.
    fn take_in(&mut self, key: &str, text: &str) -> Result<(), String> {
        let mut got = parse(text).ok_or("it has not 26 fields")?;
        let (bucket, format) = self.formats.get_key_value(&*got["bucket"]).ok_or("its bucket is not logged there")?;
        if got["request"].contains("Signature=") && !got["request"].contains("X-Amz-Signature=XXXX") {
            return Err("it shows a signature".to_owned());
        }
        let at_ms = time_ms(&got["time"]).ok_or("its time is none")?;
        if !is_key_of(key, bucket, format, &iso_date(at_ms)[..10]) {
            return Err(format!("the object's key is not of its bucket, its day and the format {format:?}"));
        }
        // Its answer was lost, or it came before the model began.
        let Some(visit) = self.visits.get_mut(&got["request id"]) else { return Ok(()) };
        let target = got["request"].split(['?', ' ']).take(2).collect::<Vec<_>>().join(" ");
        let plain_key = percent_decode_str(&got["key"]).decode_utf8_lossy().into_owned();
        got.extend([("request", target), ("key", plain_key)]);
        let Some(at) = visit.lines.iter().position(|line| line.iter().all(|(name, value)| got[name] == *value)) else {
            return visit.has_others.ok_or_else(|| format!("{} still lacks only {:?}", visit.asked, visit.lines));
        };
        visit.lines.swap_remove(at);
        // The time is cut to a second, and counted back on a clock that may have been set meanwhile.
        let (first_ms, last_ms) = (*visit.clock_ms.start(), *visit.clock_ms.end());
        if at_ms + 2_000 < first_ms || at_ms > last_ms + 1_000 {
            return Err(format!("its request came between {first_ms} and {last_ms}"));
        }
        if !got["requester"].starts_with(&format!("arn:aws:iam::{ACCOUNT}:")) || got["owner"].len() != 64 {
            return Err("its requester or owner is none of the account".to_owned());
        }
        Ok(())
    }
}

/// Whether `key` is one of a log object of `bucket` for the lines of `day`.
fn is_key_of(key: &str, bucket: &str, format: &str, day: &str) -> bool {
    let folders =
        if format.contains("Partitioned") { format!("{ACCOUNT}/{REGION}/{bucket}/{}/", day.replace('-', "/")) } else { String::new() };
    let rest = key.strip_prefix(&format!("{bucket}/{folders}{day}-"));
    rest.is_some_and(|rest| rest.len() == "hh-mm-ss-".len() + 16 && (!format.contains("EventTime") || rest.starts_with("00-00-00-")))
}

/// The fields of a line, without their quotes and brackets.
fn parse(mut text: &str) -> Option<Line> {
    let mut line = Line::new();
    for name in FIELDS {
        let (field, rest) = match text.chars().next()? {
            '"' => text[1..].split_once("\" ")?,
            '[' => text[1..].split_once("] ")?,
            _ => text.split_once(' ').unwrap_or((text, "")),
        };
        line.insert(name, field.to_owned());
        text = rest;
    }
    text.is_empty().then_some(line)
}

fn time_ms(text: &str) -> Option<u64> {
    let format = ::time::macros::format_description!("[day]/[month repr:short]/[year]:[hour]:[minute]:[second] +0000");
    u64::try_from(::time::PrimitiveDateTime::parse(text, format).ok()?.assume_utc().unix_timestamp() * 1000).ok()
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}
