//! The rules of object lock, and the requests that meet them: deletions, and changes of retention and legal hold.

use super::ask::{Answer, Caller, DENIED, INVALID_REQUEST, NO_CONTENT, OK, date_ms, date_text, with_document};
use super::{Guarded, MEMBERS, Place, Version, Versioning, Weather};
use crate::s3::{Request, escape};
use std::ops::RangeInclusive;

pub(super) const MODE: &str = "x-amz-object-lock-mode";
pub(super) const UNTIL: &str = "x-amz-object-lock-retain-until-date";
pub(super) const HOLD: &str = "x-amz-object-lock-legal-hold";
const BYPASS: &str = "x-amz-bypass-governance-retention";
const GOVERNANCE: &str = "GOVERNANCE";
const MODES: [&str; 2] = [GOVERNANCE, "COMPLIANCE"];
const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// A retention that ends within the run lasts so long. No request is on its way for longer where nothing strikes.
const SHORT_MS: u64 = 16_000;
/// Units and counts of default retentions, and the days that they make.
const PERIODS: [(&str, u64, u64); 7] = [
    ("Days", 1, 1),
    ("Days", 30, 30),
    ("Days", 36_500, 36_500),
    ("Years", 1, 366),
    ("Years", 4, 1461),
    ("Years", 5, 1827),
    ("Years", 100, 36_525),
];
const DELETED: &str = "ObjectRemoved:Delete";
const MARKED: &str = "ObjectRemoved:DeleteMarkerCreated";

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Lock {
    retention: Option<Retention>,
    hold: Option<bool>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Retention {
    mode: &'static str,
    /// The date of a default retention is known exactly once it was read.
    until_ms: RangeInclusive<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct DefaultRetention {
    mode: &'static str,
    period: (&'static str, u64, u64),
}

impl Lock {
    pub(super) fn asking(&self, mut request: Request) -> Request {
        if let Some(Retention { mode, until_ms }) = &self.retention {
            request = request.header(MODE, *mode).header(UNTIL, date_text(*until_ms.start()));
        }
        request.headers.extend(self.hold.map(|is_on| (HOLD.to_owned(), hold_name(is_on).to_owned())));
        request
    }
}

/// The document of PutObjectLockConfiguration.
pub(super) fn lock_document(default: Option<DefaultRetention>) -> String {
    let stated = |DefaultRetention { mode, period: (unit, count, _) }| format!("<Mode>{mode}</Mode><{unit}>{count}</{unit}>");
    lock_document_of(&default.map(stated).unwrap_or_default())
}

/// The same with any text as its default retention.
pub(super) fn lock_document_of(default: &str) -> String {
    let rule = if default.is_empty() { String::new() } else { format!("<Rule><DefaultRetention>{default}</DefaultRetention></Rule>") };
    format!("<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}</ObjectLockConfiguration>")
}

fn hold_name(is_on: bool) -> &'static str {
    if is_on { "ON" } else { "OFF" }
}

/// One deletion, and what must become of it.
struct Deletion {
    place: Place,
    /// `None` deletes the key.
    id: Option<String>,
    is_refused: bool,
}

impl Guarded {
    /// Whether writes can begin a default retention from now on.
    pub(super) fn has_time(&self) -> bool {
        self.stage.has_steady_clocks && (self.stage.cluster_time_ms)() > 0
    }

    pub(super) fn draw_default_retention(&mut self) -> Option<DefaultRetention> {
        (!self.draws.once_in(4) && self.has_time()).then(|| DefaultRetention { mode: self.pick(&MODES), period: self.pick(&PERIODS) })
    }

    /// What a write asks for in a bucket with object lock.
    pub(super) fn draw_lock(&mut self) -> Lock {
        let is_short = self.weather == Weather::Calm && self.stage.has_steady_clocks && self.draws.once_in(4);
        let until_ms = if is_short { (self.stage.latest_ms)() + SHORT_MS } else { self.far_date() };
        let retention = self.draws.once_in(2).then(|| Retention { mode: self.pick(&MODES), until_ms: until_ms..=until_ms });
        Lock { retention, hold: self.pick(&[None, None, None, Some(true), Some(false)]) }
    }

    fn far_date(&mut self) -> u64 {
        (self.stage.latest_ms)() + 2 * DAY_MS + self.draws.below(HOUR_MS)
    }

    /// The lock of the version that `answer` made, whose write asked for `lock`.
    pub(super) fn with_default(&self, bucket: usize, lock: Lock, answer: &Answer) -> Lock {
        let by_default = self.buckets[bucket].lock.flatten().map(|DefaultRetention { mode, period: (_, _, days) }| Retention {
            mode,
            until_ms: answer.clock_ms.start() + days * DAY_MS..=(self.stage.latest_ms)() + days * DAY_MS,
        });
        Lock { retention: lock.retention.or(by_default), ..lock }
    }

    /// `answer` shows a retention, or none if both texts are empty. It must be that of the version.
    pub(super) fn shows_retention(&mut self, answer: &Answer, place: &Place, id: &str, (mode, until): (&str, &str)) {
        let Some(object) = self.object_mut(place, id) else { return };
        match (&mut object.lock.retention, date_ms(until)) {
            (None, _) if mode.is_empty() && until.is_empty() => {}
            (Some(known), Some(ms)) if known.mode == mode && known.until_ms.contains(&ms) => known.until_ms = ms..=ms,
            (known, ms) => {
                let text = format!("{}: the retention is {mode:?} until {until:?} ({ms:?}), not {known:?}", answer.asked);
                self.violated("guarded-answer", text);
            }
        }
    }

    /// The headers of a GET or HEAD show the version's lock.
    pub(super) fn shows_lock(&mut self, answer: &Answer, place: &Place, version: &Version) {
        self.shows_retention(answer, place, &version.id, (answer.header(MODE), answer.header(UNTIL)));
        let hold = version.object.as_ref().and_then(|object| object.lock.hold);
        self.same(answer, "the legal hold", answer.header(HOLD), hold.map_or("", hold_name));
    }

    /// GetObjectRetention or GetObjectLegalHold.
    pub(super) async fn read_lock(&mut self, place: &Place, version: &Version, is_current: bool) {
        let Some(Lock { retention, hold }) = version.object.as_ref().map(|object| object.lock.clone()) else { return };
        let (what, is_set) = self.pick(&[("retention", retention.is_some()), ("legal-hold", hold.is_some())]);
        let request = self.request_of("GET", place, version, is_current).query(what, "");
        let verdict = match self.buckets[place.bucket].lock {
            None => INVALID_REQUEST,
            Some(_) if is_set => OK,
            Some(_) => (404, "NoSuchObjectLockConfiguration"),
        };
        let answer = self.ask(&request).await;
        if self.is(&answer, verdict) && verdict == OK {
            let root = answer.xml();
            match what {
                "retention" => self.shows_retention(&answer, place, &version.id, (root.text_of("Mode"), root.text_of("RetainUntilDate"))),
                _ => self.same(&answer, "the legal hold", root.text_of("Status"), hold.map_or("", hold_name)),
            }
        }
    }

    /// Whether a retention forbids what it would. `None`: it may end at any moment.
    fn binds(&self, retention: Option<&Retention>, place: &Place, asks_bypass: bool) -> Option<bool> {
        let Some(Retention { mode, until_ms }) = retention else { return Some(false) };
        if asks_bypass && *mode == GOVERNANCE && !place.key.starts_with(MEMBERS) {
            return Some(false);
        }
        if *until_ms.start() > (self.stage.latest_ms)() + HOUR_MS {
            return Some(true);
        }
        (*until_ms.end() <= (self.stage.cluster_time_ms)()).then_some(false)
    }

    /// PutObjectRetention or PutObjectLegalHold, mostly where there is object lock.
    pub(super) async fn change_lock(&mut self) {
        let fit: Vec<bool> = self.buckets.iter().map(|bucket| bucket.lock.is_some()).collect();
        let is_anywhere = self.draws.once_in(10);
        let found = self.any_version(|bucket, version| version.object.is_some() && (fit[bucket] || is_anywhere));
        let Some((place, version, is_current)) = found else { return };
        let Some(old) = version.object.as_ref().map(|object| object.lock.clone()) else { return };
        let (mut request, asks_bypass) = (self.request_of("PUT", &place, &version, is_current), self.draws.once_in(3));
        let (new, is_refused) = if self.draws.once_in(4) {
            let is_on = old.hold != Some(true) || self.draws.once_in(4);
            request = with_document(request, "legal-hold", format!("<LegalHold><Status>{}</Status></LegalHold>", hold_name(is_on)));
            (Lock { hold: Some(is_on), ..old }, false)
        } else {
            let Some((retention, is_refused)) = self.draw_retention(old.retention.as_ref(), &place, asks_bypass) else { return };
            let stated = |new: &Retention| {
                format!("<Mode>{}</Mode><RetainUntilDate>{}</RetainUntilDate>", new.mode, date_text(*new.until_ms.start()))
            };
            let document = format!("<Retention>{}</Retention>", retention.as_ref().map(stated).unwrap_or_default());
            request = self.bypassing(with_document(request, "retention", document), asks_bypass);
            (Lock { retention, ..old }, is_refused)
        };
        let verdict = match (fit[place.bucket], is_refused) {
            (false, _) => INVALID_REQUEST,
            (true, true) => DENIED,
            (true, false) => OK,
        };
        let answer = self.ask(&request).await;
        if !self.is(&answer, verdict) {
            return self.doubt(&place, "");
        }
        if let (OK, Some(object)) = (verdict, self.object_mut(&place, &version.id)) {
            object.lock = new;
        }
        self.read_back(&place, &version.id).await;
    }

    /// A retention next to `old`, or none, and whether `old` forbids it.
    fn draw_retention(&mut self, old: Option<&Retention>, place: &Place, asks_bypass: bool) -> Option<(Option<Retention>, bool)> {
        let far_ms = self.far_date();
        let old_ms = old.map_or(far_ms, |old| *old.until_ms.start());
        if old.is_some_and(|old| old.until_ms.start() != old.until_ms.end()) {
            return None;
        }
        let is_near = old_ms < (self.stage.latest_ms)() + 2 * HOUR_MS;
        let until_ms = if is_near { far_ms } else { self.pick(&[old_ms - 1, old_ms, old_ms + 1, old_ms + DAY_MS, far_ms]) };
        let (any, is_removed) = (self.pick(&MODES), self.draws.once_in(6));
        let mode = self.pick(&[any, old.map_or(any, |old| old.mode)]);
        let is_extended = !is_removed && old.is_some_and(|old| old.mode == mode && until_ms >= old_ms);
        let is_refused = !is_extended && self.binds(old, place, asks_bypass)?;
        Some(((!is_removed).then_some(Retention { mode, until_ms: until_ms..=until_ms }), is_refused))
    }

    fn bypassing(&mut self, request: Request, asks_bypass: bool) -> Request {
        match asks_bypass {
            true => request.header(BYPASS, self.pick(&["true", "True"])),
            false if self.draws.once_in(4) => request.header(BYPASS, "false"),
            false => request,
        }
    }

    fn deletion_of(&self, place: Place, version: &Version, asks_bypass: bool) -> Option<Deletion> {
        let lock = version.object.as_ref().map(|object| object.lock.clone()).unwrap_or_default();
        let is_refused = lock.hold == Some(true) || self.binds(lock.retention.as_ref(), &place, asks_bypass)?;
        Some(Deletion { place, id: Some(version.id.clone()), is_refused })
    }

    /// Of a version, of its key, or of a key that never was.
    fn draw_deletion(&mut self, within: Option<usize>, asks_bypass: bool) -> Option<Deletion> {
        let (place, version, _) = self.any_version(|bucket, _| within.is_none_or(|within| within == bucket))?;
        match self.draws.below(8) {
            0 => Some(Deletion { place: self.new_place(place.bucket), id: None, is_refused: false }),
            1 if self.buckets[place.bucket].versioning != Versioning::Never => {
                Some(Deletion { place: self.new_place(place.bucket), id: Some(version.id), is_refused: false })
            }
            2.. if self.buckets[place.bucket].versioning != Versioning::Never && !self.draws.once_in(4) => {
                self.deletion_of(place, &version, asks_bypass)
            }
            _ => Some(Deletion { place, id: None, is_refused: false }),
        }
    }

    pub(super) async fn delete_any(&mut self) {
        let asks_bypass = self.draws.once_in(2);
        if let Some(deletion) = self.draw_deletion(None, asks_bypass) {
            self.delete(deletion, asks_bypass).await;
        }
    }

    /// Versions whose retention has ended go without a bypass, unless they are held.
    pub(super) async fn delete_the_freed(&mut self) {
        let now_ms = (self.stage.cluster_time_ms)();
        let has_ended = |lock: &Lock| lock.retention.as_ref().is_some_and(|retention| *retention.until_ms.end() <= now_ms);
        for _ in 0..4 {
            let found = self.any_version(|_, version| version.object.as_ref().is_some_and(|object| has_ended(&object.lock)));
            let Some(deletion) = found.and_then(|(place, version, _)| self.deletion_of(place, &version, false)) else { return };
            self.count("guarded retentions that ended");
            self.delete(deletion, false).await;
        }
    }

    async fn delete(&mut self, deletion: Deletion, asks_bypass: bool) {
        let mut request = self.request("DELETE", &deletion.place);
        request.query.extend(deletion.id.clone().map(|id| ("versionId".to_owned(), id)));
        let request = self.bypassing(request, asks_bypass);
        let answer = self.ask(&request).await;
        if !self.is(&answer, if deletion.is_refused { DENIED } else { NO_CONTENT }) {
            return self.doubt(&deletion.place, self.event_of(&deletion));
        }
        self.deleted(&deletion, &answer, answer.header("x-amz-version-id"));
    }

    /// DeleteObjects judges each key by itself.
    pub(super) async fn delete_several(&mut self) {
        let (bucket, asks_bypass) = (self.pick(&[0, 0, 1, 2]), self.draws.once_in(2));
        let mut deletions: Vec<Deletion> = Vec::new();
        let is_members = |deletion: &Deletion| deletion.place.key.starts_with(MEMBERS);
        for _ in 0..4 {
            let drawn = self.draw_deletion(Some(bucket), asks_bypass);
            let is_new = |drawn: &Deletion| deletions.iter().all(|other| other.place.key != drawn.place.key);
            let drawn = drawn.filter(is_new);
            deletions.extend(drawn);
        }
        if deletions.is_empty() {
            return;
        }
        // The member may bypass the retentions of the other keys.
        let caller = if deletions.iter().any(is_members) { Caller::Member } else { Caller::Owner };
        let named = |Deletion { place, id, .. }: &Deletion| {
            let id = id.as_ref().map(|id| format!("<VersionId>{id}</VersionId>")).unwrap_or_default();
            format!("<Object><Key>{}</Key>{id}</Object>", escape(&place.key))
        };
        let document = format!("<Delete>{}</Delete>", deletions.iter().map(named).collect::<String>());
        let request = self.bypassing(with_document(Request::bucket("POST", self.buckets[bucket].name), "delete", document), asks_bypass);
        let gateway = self.any_gateway();
        let answer = self.ask_as(caller, gateway, &request).await;
        let (is_answered, root) = (self.is(&answer, OK), answer.xml());
        for deletion in deletions {
            let Deletion { place, id, is_refused } = &deletion;
            let row = root.children.iter().find(|row| row.text_of("Key") == place.key).cloned().unwrap_or_default();
            let (said, expected) = ((&*row.name, row.text_of("Code")), if *is_refused { ("Error", DENIED.1) } else { ("Deleted", "") });
            if is_answered && said == expected {
                let verdict = if *is_refused { DENIED } else { NO_CONTENT };
                self.note_other_key(&answer, "BATCH.DELETE.OBJECT", place, id.as_deref(), verdict);
                self.deleted(&deletion, &answer, row.text_of("DeleteMarkerVersionId"));
                continue;
            }
            if is_answered && (self.weather == Weather::Calm || !matches!(said.1, "ServiceUnavailable" | "SlowDown")) {
                self.same(&answer, &format!("the row of {}", place.key), said, expected);
            }
            self.allow_other_lines(&answer);
            self.doubt(place, self.event_of(&deletion));
        }
    }

    fn event_of(&self, deletion: &Deletion) -> &'static str {
        if deletion.id.is_none() && self.buckets[deletion.place.bucket].versioning != Versioning::Never { MARKED } else { DELETED }
    }

    /// `answer` has the right verdict on `deletion`.
    fn deleted(&mut self, deletion: &Deletion, answer: &Answer, marker_id: &str) {
        let Deletion { place, id, is_refused } = deletion;
        if *is_refused {
            self.count("guarded deletions that a lock refused");
        } else if self.event_of(deletion) == MARKED {
            let id = self.add(place, marker_id, None);
            self.expect_event(answer, place, MARKED, &id);
        } else {
            let id = id.as_deref().unwrap_or("null");
            if let Some(at) = self.versions(place).iter().position(|version| version.id == id) {
                self.versions(place).remove(at);
                self.expect_event(answer, place, DELETED, id);
            }
        }
    }
}
