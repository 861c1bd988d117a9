//! Sets a bucket's object lock, default encryption and event rules, also while the gateway dies. What was acknowledged or shown once must
//! hold in every partition.

use super::ask::{Answer, Caller, INVALID_ARGUMENT, NO_CONTENT, OK, leaves, leaves_of, with_document};
use super::forms::DefaultForm;
use super::locks::{DefaultRetention, lock_document};
use super::rules::{ALL_TO, CONFIGURATIONS, Rule, rules_document};
use super::{Guarded, MEMBERS, Versioning, WITHOUT_ACLS, Weather};
use crate::s3::Request;
use futures::future::{join, join_all};
use runtime::time;
use std::time::Duration;

/// How long a gateway may go by a former default: in the calm, and otherwise.
pub(super) const CACHED_FOR: Duration = Duration::from_secs(6);
const CACHED_FOR_LONG: Duration = Duration::from_hours(24);
/// After so long nothing that a dead gateway sent is on its way any more.
const SILENT: Duration = Duration::from_millis(1_500);
/// Tries of one change.
const TRIES_MAX: usize = 200;
/// So many writes come to most partitions of a bucket.
const KEYS: usize = 6;
pub(super) const SKIP_TEST: &str = "x-amz-skip-destination-validation";

/// A setting with its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Setting {
    /// `None` until it is enabled.
    Lock(Option<Option<DefaultRetention>>),
    Encryption(Option<DefaultForm>),
    Rules(&'static [Rule]),
}

impl Setting {
    fn name(self) -> &'static str {
        match self {
            Setting::Lock(_) => "object-lock",
            Setting::Encryption(_) => "encryption",
            Setting::Rules(_) => "notification",
        }
    }

    /// Its document, or the code of the 404 that stands for none.
    fn document(self) -> Result<String, &'static str> {
        match self {
            Setting::Lock(lock) => lock.map(lock_document).ok_or("ObjectLockConfigurationNotFoundError"),
            Setting::Encryption(default) => default.map(DefaultForm::document).ok_or("ServerSideEncryptionConfigurationNotFoundError"),
            Setting::Rules(rules) => Ok(rules_document(rules)),
        }
    }

    fn change(self, bucket: &str) -> Request {
        match self.document() {
            Ok(document) => with_document(Request::bucket("PUT", bucket), self.name(), document),
            Err(_) => Request::bucket("DELETE", bucket).query(self.name(), ""),
        }
    }

    fn is_shown_by(self, answer: &Answer) -> bool {
        match self.document() {
            Ok(document) => answer.status == 200 && leaves(&answer.xml()) == leaves_of(&document),
            Err(code) => (answer.status, &*answer.code) == (404, code),
        }
    }
}

/// PutBucketVersioning.
pub(super) fn versioning(bucket: &str, status: &str) -> Request {
    let document = format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
    with_document(Request::bucket("PUT", bucket), "versioning", document)
}

/// PutBucketPolicy that denies everybody one action on the keys that begin with `prefix`.
pub(super) fn denial(bucket: &str, action: &str, prefix: &str) -> Request {
    let resource = format!("arn:aws:s3:::{bucket}/{prefix}*");
    let statement = serde_json::json!({ "Effect": "Deny", "Principal": "*", "Action": action, "Resource": resource });
    let policy = serde_json::json!({ "Version": "2012-10-17", "Statement": [statement] });
    with_document(Request::bucket("PUT", bucket), "policy", policy.to_string())
}

impl Guarded {
    pub(super) async fn make_bucket(&mut self, name: &str, has_lock: bool) {
        let ownership = if name == self.buckets[WITHOUT_ACLS].name { "BucketOwnerEnforced" } else { "BucketOwnerPreferred" };
        let request = Request::bucket("PUT", name).header("x-amz-object-ownership", ownership);
        let answer = self.insist(&if has_lock { request.header("x-amz-bucket-object-lock-enabled", "true") } else { request }).await;
        // The reply to an earlier try was lost.
        if answer.code != "BucketAlreadyOwnedByYou" {
            self.is(&answer, OK);
        }
    }

    pub(super) async fn make_buckets(&mut self) {
        for bucket in 0..self.buckets.len() {
            let (name, state) = (self.buckets[bucket].name, self.buckets[bucket].versioning);
            self.make_bucket(name, bucket == 0).await;
            if bucket > 0 && state != Versioning::Never {
                self.demand(versioning(name, &format!("{state:?}")), OK).await;
            }
            if state == Versioning::Enabled {
                self.demand(denial(name, "s3:BypassGovernanceRetention", MEMBERS), NO_CONTENT).await;
            }
            let rules = self.pick(&CONFIGURATIONS[..4]);
            self.set(bucket, Setting::Rules(rules)).await;
            if self.draws.once_in(2) {
                let default = self.draw_default_form();
                self.set(bucket, Setting::Encryption(Some(default))).await;
            }
        }
    }

    fn settings_of(&self, bucket: usize) -> [Setting; 3] {
        let bucket = &self.buckets[bucket];
        [Setting::Lock(bucket.lock), Setting::Encryption(bucket.encryption), Setting::Rules(bucket.rules)]
    }

    /// `None` if the setting that was drawn cannot change.
    fn draw_setting(&mut self, bucket: usize) -> Option<Setting> {
        let setting = match self.draws.below(5) {
            0 | 1 if self.buckets[bucket].versioning == Versioning::Enabled => Setting::Lock(Some(self.draw_default_retention())),
            0..4 if self.buckets[bucket].encryption.is_some() && self.draws.once_in(2) => Setting::Encryption(None),
            0..4 => Setting::Encryption(Some(self.draw_default_form())),
            _ => Setting::Rules(self.pick(&CONFIGURATIONS)),
        };
        (!self.buckets[bucket].frozen.contains(&setting.name())).then_some(setting)
    }

    pub(super) async fn change_setting(&mut self) {
        let bucket = self.draws.one_of(self.buckets.len());
        let Some(setting) = self.draw_setting(bucket) else { return };
        let writes = if self.set(bucket, setting).await { 2 } else { KEYS };
        for _ in 0..writes {
            self.put_by_default(bucket).await;
        }
        self.shows_settings(bucket).await;
    }

    /// From now on every change of a bucket makes an event for one of the targets. Returns the bucket, if one can be set so.
    pub(super) async fn tell_all_to(&mut self, target: usize) -> Option<usize> {
        let setting = Setting::Rules(ALL_TO[target]);
        let bucket = (0..self.buckets.len()).find(|bucket| !self.buckets[*bucket].frozen.contains(&setting.name()))?;
        // Without a test event, which the target may refuse just now.
        self.set_tested(bucket, setting, false).await;
        Some(bucket)
    }

    /// Returns whether the first try was acknowledged.
    async fn set(&mut self, bucket: usize, setting: Setting) -> bool {
        let sends_test = !matches!(setting, Setting::Rules(_)) || !self.draws.once_in(3);
        self.set_tested(bucket, setting, sends_test).await
    }

    async fn set_tested(&mut self, bucket: usize, setting: Setting, sends_test: bool) -> bool {
        let mut request = setting.change(self.buckets[bucket].name);
        request.headers.extend((!sends_test).then(|| (SKIP_TEST.to_owned(), "true".to_owned())));
        let answer = self.ask(&request).await;
        let is_done = self.is_set(setting, &answer);
        if let (true, Setting::Rules(rules)) = (is_done, setting) {
            self.was_tested(&answer, bucket, if sends_test { rules } else { &[] });
        }
        if !is_done {
            self.buckets[bucket].frozen.push(setting.name());
            self.settle(bucket, setting, &request).await;
        }
        self.note_setting(bucket, setting);
        is_done
    }

    fn is_set(&mut self, setting: Setting, answer: &Answer) -> bool {
        // A node that is paused misses the answer to its test event.
        let has_missed = self.weather == Weather::Faults && matches!(setting, Setting::Rules(_)) && answer.code == INVALID_ARGUMENT.1;
        !has_missed && self.is(answer, if setting.document().is_ok() { OK } else { NO_CONTENT })
    }

    /// The outcome of a change is unknown. Either a gateway shows it, or it is sent again.
    async fn settle(&mut self, bucket: usize, setting: Setting, change: &Request) {
        self.count("guarded settings in doubt");
        let name = self.buckets[bucket].name;
        for _ in 0..TRIES_MAX {
            if self.draws.once_in(3) {
                let answer = self.ask(change).await;
                if self.is_set(setting, &answer) {
                    return;
                }
            } else {
                let answer = self.insist(&Request::bucket("GET", name).query(setting.name(), "")).await;
                if setting.is_shown_by(&answer) || answer.is_trouble() {
                    return;
                }
            }
            time::sleep(Duration::from_millis(if self.weather == Weather::Faults { 500 } else { 50 })).await;
        }
        self.violated("change-cut-off", format!("{name} never gets {setting:?}"));
    }

    fn note_setting(&mut self, bucket: usize, setting: Setting) {
        let cached_for = if self.weather == Weather::Calm { CACHED_FOR } else { CACHED_FOR_LONG };
        let bucket = &mut self.buckets[bucket];
        match setting {
            Setting::Lock(lock) => bucket.lock = lock,
            Setting::Encryption(default) => {
                bucket.cached.push((time::now() + cached_for, std::mem::replace(&mut bucket.encryption, default)))
            }
            Setting::Rules(rules) => {
                bucket.rules = rules;
                bucket.doubts.values_mut().for_each(|doubt| doubt.is_told = false);
            }
        }
    }

    /// Each setting reads as it was set last.
    pub(super) async fn shows_settings(&mut self, bucket: usize) {
        for setting in self.settings_of(bucket) {
            let answer = self.insist(&Request::bucket("GET", self.buckets[bucket].name).query(setting.name(), "")).await;
            if !setting.is_shown_by(&answer) {
                let shown = String::from_utf8_lossy(&answer.body);
                self.violated("guarded-answer", format!("{} is answered {} {shown}, not {setting:?}", answer.asked, answer.status));
            }
        }
    }

    /// Up to three settings of one bucket are sent at once. The gateway of the first dies meanwhile, if `dies`.
    pub async fn set_at_once(&mut self, dies: bool) {
        let bucket = self.draws.one_of(self.buckets.len());
        let (name, mut sent) = (self.buckets[bucket].name, Vec::<(Setting, usize, Request)>::new());
        for _ in 0..if dies { self.pick(&[1, 1, 3]) } else { 4 } {
            let drawn = self.draw_setting(bucket).filter(|drawn| sent.iter().all(|(other, ..)| other.name() != drawn.name()));
            sent.extend(drawn.map(|setting| (setting, self.any_gateway(), setting.change(name))));
        }
        let Some(dying) = sent.first().map(|(_, gateway, _)| *gateway) else { return };
        // A change takes about as long as five such reads.
        let begun = time::now();
        self.insist_from(dying, 0, &Request::bucket("GET", name).query("encryption", "")).await;
        let (death, down_ms) = (time::since(begun).mul_f64(self.draws.below(600) as f64 / 100.0), self.draws.between(50, 1_000));
        let dying = async {
            if dies {
                time::sleep(death).await;
                (self.stage.kill)(dying);
                time::sleep(Duration::from_millis(down_ms)).await;
                (self.stage.start)(dying);
            }
        };
        let asking = join_all(sent.iter().map(|(_, gateway, request)| self.exchange(Caller::Owner, *gateway, request)));
        let (answers, ()) = join(asking, dying).await;
        let weather = std::mem::replace(&mut self.weather, Weather::Shaken);
        if dies || answers.iter().any(Answer::is_trouble) {
            time::sleep(SILENT).await;
        }
        for ((setting, _, request), answer) in sent.iter().zip(&answers) {
            self.note_visit(request, answer);
            if !self.is_set(*setting, answer) {
                if !dies {
                    self.buckets[bucket].frozen.push(setting.name());
                }
                self.settle(bucket, *setting, request).await;
            }
            self.note_setting(bucket, *setting);
        }
        if !dies {
            self.weather = weather;
        }
        for _ in 0..KEYS {
            self.put_by_default(bucket).await;
        }
        self.shows_settings(bucket).await;
    }
}
