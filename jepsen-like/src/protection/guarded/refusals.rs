//! Requests about locks, encryption, events and logs that must be refused, and change nothing.

use super::ask::{INVALID_ARGUMENT, INVALID_REQUEST, MALFORMED, NOT_IMPLEMENTED, Verdict, date_text, with_bytes, with_document};
use super::events::DEAF_TARGET;
use super::forms::{CONTEXT, Form, KEY_ID, SSE, default_document};
use super::locks::{HOLD, MODE, UNTIL, lock_document_of};
use super::logs::logging_document;
use super::rules::{ALL_TO, OVERLAPPING, TARGETS, rule, rules_document};
use super::settings::{SKIP_TEST, versioning};
use super::{ACCOUNT, Guarded, Weather};
use crate::s3::Request;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

const BUCKET_STATE: Verdict = (409, "InvalidBucketState");
const NO_KEY: Verdict = (400, "KMS.NotFoundException");
const BAD_TARGET: Verdict = (400, "InvalidTargetBucketForLogging");
/// A bucket of another account.
const NEIGHBOURS: &str = "guarded-neighbours";

type Cases = Vec<(Request, Verdict)>;

impl Guarded {
    /// A few of all cases.
    pub(super) async fn ask_refused(&mut self) {
        let mut cases = [self.of_locks(), self.of_encryption(), self.of_events(), self.of_logs()].concat();
        for _ in 0..if self.weather == Weather::Calm { 5 } else { 1 } {
            let (request, verdict) = cases.swap_remove(self.draws.one_of(cases.len()));
            let answer = self.ask(&request).await;
            self.is(&answer, verdict);
        }
    }

    /// Logs go to no bucket of another account. For a cluster in which nothing strikes.
    pub async fn log_to_the_neighbour(&mut self) {
        let neighbour = self.stage.clients[0].with_credentials(self.stage.callers.neighbour.clone());
        if neighbour.create_bucket(NEIGHBOURS).await.is_ok() {
            let request = Request::bucket("PUT", self.buckets[1].name);
            self.demand(with_document(request, "logging", logging_document(NEIGHBOURS, "", "")), BAD_TARGET).await;
        }
    }

    fn of_locks(&self) -> Cases {
        let (locked, unversioned) = (self.buckets[0].name, self.buckets[2].name);
        let object = || Request::object("PUT", locked, "never");
        let put = || with_bytes(object(), "x".into());
        let (past, future) = (date_text(runtime::time::wall_ms() - 3_600_000), date_text((self.stage.latest_ms)() + 86_400_000));
        let set = |bucket, default: &str| with_document(Request::bucket("PUT", bucket), "object-lock", lock_document_of(default));
        let retain = |stated: String| with_document(object(), "retention", format!("<Retention>{stated}</Retention>"));
        let disabled = lock_document_of("").replace(">Enabled<", ">Disabled<");
        vec![
            (put().header(MODE, "GOVERNANCE"), INVALID_ARGUMENT),
            (put().header(UNTIL, &*future), INVALID_ARGUMENT),
            (put().header(MODE, "COMPLIANCE").header(UNTIL, &*past), INVALID_ARGUMENT),
            (put().header(MODE, "governance").header(UNTIL, &*future), INVALID_ARGUMENT),
            (put().header(HOLD, "on"), INVALID_ARGUMENT),
            (object().source("x").header(HOLD, "ON"), INVALID_REQUEST),
            (object().source("x").header(MODE, "GOVERNANCE").header(UNTIL, &*future), INVALID_REQUEST),
            (retain(format!("<Mode>GOVERNANCE</Mode><RetainUntilDate>{past}</RetainUntilDate>")), INVALID_ARGUMENT),
            (retain(format!("<Mode>FOREVER</Mode><RetainUntilDate>{future}</RetainUntilDate>")), MALFORMED),
            (retain("<Mode>GOVERNANCE</Mode>".to_owned()), MALFORMED),
            (retain(format!("<Mode>GOVERNANCE</Mode><RetainUntilDate>{future}</RetainUntilDate>")), (404, "NoSuchKey")),
            (with_document(object(), "legal-hold", "<LegalHold><Status>MAYBE</Status></LegalHold>"), MALFORMED),
            (set(locked, "<Mode>GOVERNANCE</Mode><Days>0</Days>"), INVALID_ARGUMENT),
            (set(locked, "<Mode>GOVERNANCE</Mode><Years>-1</Years>"), INVALID_ARGUMENT),
            (set(locked, "<Mode>GOVERNANCE</Mode><Days>36501</Days>"), INVALID_ARGUMENT),
            (set(locked, "<Mode>COMPLIANCE</Mode><Years>101</Years>"), INVALID_ARGUMENT),
            (set(locked, "<Mode>GOVERNANCE</Mode><Days>1</Days><Years>1</Years>"), MALFORMED),
            (set(locked, "<Mode>FOREVER</Mode><Days>1</Days>"), MALFORMED),
            (with_document(Request::bucket("PUT", locked), "object-lock", disabled), MALFORMED),
            (set(unversioned, ""), BUCKET_STATE),
            (versioning(locked, "Suspended"), BUCKET_STATE),
            (Request::bucket("PUT", unversioned).header("x-amz-bucket-object-lock-enabled", "true"), (409, "BucketAlreadyOwnedByYou")),
        ]
    }

    fn of_encryption(&self) -> Cases {
        let bucket = self.buckets[2].name;
        let put = || Request::object("PUT", bucket, "never").source("x");
        let kms = || put().header(SSE, "aws:kms");
        // With a customer's key, but one header is missing or has another value.
        let customer = |end: &str, value: Option<String>| {
            let mut request = Form::Customer(1).opening(put(), SSE);
            let at = request.headers.iter().position(|(name, _)| name.ends_with(end)).expect("one of its headers");
            let (name, _) = request.headers.remove(at);
            request.headers.extend(value.map(|value| (name, value)));
            request
        };
        let set = |applied: &str| with_document(Request::bucket("PUT", bucket), "encryption", default_document(applied, false));
        vec![
            (put().header(SSE, "AES128"), INVALID_ARGUMENT),
            (put().header(SSE, "aws:kms:dsse"), NOT_IMPLEMENTED),
            (put().header(KEY_ID, "guarded"), INVALID_ARGUMENT),
            (put().header(SSE, "AES256").header(KEY_ID, "guarded"), INVALID_ARGUMENT),
            (put().header(SSE, "AES256").header(CONTEXT, STANDARD.encode("{}")), INVALID_ARGUMENT),
            (kms().header(KEY_ID, "unknown"), NO_KEY),
            (kms().header(KEY_ID, "alias/no name"), NO_KEY),
            (kms().header(CONTEXT, STANDARD.encode("[1]")), INVALID_ARGUMENT),
            (kms().header(CONTEXT, STANDARD.encode(format!(r#"{{"a":"{}"}}"#, "b".repeat(2041)))), INVALID_ARGUMENT),
            (Form::Customer(1).opening(put().header(SSE, "AES256"), SSE), INVALID_ARGUMENT),
            (customer("-proto", None), INVALID_ARGUMENT),
            (customer("-algorithm", None), INVALID_ARGUMENT),
            (customer("-key", None), INVALID_ARGUMENT),
            (customer("-md5", None), INVALID_ARGUMENT),
            (customer("-algorithm", Some("AES128".to_owned())), (400, "InvalidEncryptionAlgorithmError")),
            (customer("-key", Some(STANDARD.encode([2; 32]))), INVALID_ARGUMENT),
            (customer("-key", Some(STANDARD.encode([1; 16]))), INVALID_ARGUMENT),
            (set("<SSEAlgorithm>AES128</SSEAlgorithm>"), MALFORMED),
            (set("<SSEAlgorithm>aws:kms:dsse</SSEAlgorithm>"), NOT_IMPLEMENTED),
            (set("<SSEAlgorithm>AES256</SSEAlgorithm><KMSMasterKeyID>guarded</KMSMasterKeyID>"), INVALID_ARGUMENT),
        ]
    }

    fn of_events(&self) -> Cases {
        let set = |document: String| with_document(Request::bucket("PUT", self.buckets[1].name), "notification", document);
        let untested = |document: String| set(document).header(SKIP_TEST, "true");
        let (good, created) = (rules_document(ALL_TO[0]), &["ObjectCreated:*"]);
        let filtered = |ends: &[&str]| {
            let ends: String = ends.iter().map(|name| format!("<FilterRule><Name>{name}</Name><Value>a</Value></FilterRule>")).collect();
            good.replace("</QueueConfiguration>", &format!("<Filter><S3Key>{ends}</S3Key></Filter></QueueConfiguration>"))
        };
        let mut cases = vec![
            (set(rules_document(&[rule("a", DEAF_TARGET, created)])), INVALID_ARGUMENT),
            (set(rules_document(&[rule("a", TARGETS[0], created), rule("b", DEAF_TARGET, &["ObjectRemoved:*"])])), INVALID_ARGUMENT),
            (untested(rules_document(&[rule("a", "unknown", created)])), INVALID_ARGUMENT),
            (untested(good.replace(ACCOUNT, "000000000002")), INVALID_ARGUMENT),
            (untested(good.replace(":sqs:", ":sns:")), INVALID_ARGUMENT),
            (untested(good.replace("ObjectAcl:Put", "ObjectAcl:Get")), INVALID_ARGUMENT),
            (untested(good.replace("ObjectAcl:Put", "Replication:*")), NOT_IMPLEMENTED),
            (untested(good.replace("<Id>all", &format!("<Id>{}", "a".repeat(256)))), INVALID_ARGUMENT),
            (untested(filtered(&["prefix", "Prefix"])), INVALID_ARGUMENT),
            (untested(filtered(&["infix"])), INVALID_ARGUMENT),
        ];
        cases.extend(OVERLAPPING.iter().map(|rules| (untested(rules_document(rules)), INVALID_ARGUMENT)));
        cases
    }

    fn of_logs(&self) -> Cases {
        let (bucket, target) = (self.buckets[1].name, self.buckets[2].name);
        let set = |document: String| with_document(Request::bucket("PUT", bucket), "logging", document);
        vec![
            (set(logging_document("guarded-unknown", "", "")), BAD_TARGET),
            (set(logging_document(target, &"p".repeat(1000), "")), INVALID_ARGUMENT),
            (set(logging_document(target, "", "<SimplePrefix/><PartitionedPrefix/>")), MALFORMED),
        ]
    }
}
