//! The header `x-amz-expiration` under drawn rules: the earliest date of those that select an object, and that rule's id.
//!
//! A gateway may lack the rules for a while, or have the former ones. So only an answer that stays wrong is a finding.

use std::time::Duration;

use runtime::time;

use super::super::ask::{Answer, Calm};
use super::super::drawn::date;
use super::super::object::tag_text;
use super::case::{Place, answered, good};
use super::rules::set;
use crate::s3::{complete_upload, iso_date};
use crate::workload::Draws;

const HEADER: &str = "x-amz-expiration";
const DAY_MS: u64 = 86_400_000;
/// The year 2200 begins.
const FAR_MS: u64 = 7_258_118_400_000;
/// Longer than a gateway takes to hear of a change and to fetch the rules a second time.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(500);
const TAGS: [(&str, &str); 3] = [("a", "1"), ("a", "2"), ("b", "1")];
/// Objects have this size, or a byte more or less.
const SIZE: u64 = 5;
const RULES: u64 = 7;
const OBJECTS: usize = 5;

struct Rule {
    number: u64,
    is_enabled: bool,
    prefix: &'static str,
    tags: Vec<(String, String)>,
    is_for_larger: bool,
    is_for_smaller: bool,
    /// Without them it has a date.
    days: Option<u64>,
    /// Its rank among the rules of its kind.
    later: u64,
}

struct Written {
    key: &'static str,
    body: String,
    tags: Vec<(String, String)>,
    /// 0: PUT, 1: copy, 2: Complete.
    way: usize,
}

pub(super) async fn work(calm: &mut Calm) {
    let place = Place::new(calm, "expiration").await;
    let gateway = calm.draws.one_of(calm.gateways());
    for round in 0..3 {
        let rules: Vec<Rule> = (0..if round < 2 { RULES } else { 0 }).map(|number| Rule::draw(number, &mut calm.draws)).collect();
        let elements: String = rules.iter().map(Rule::element).collect();
        calm.case(if rules.is_empty() { answered(place.setting("DELETE", "lifecycle"), 204) } else { good(set(&place, &elements)) }).await;
        for number in 0..if rules.is_empty() { 1 } else { OBJECTS } {
            let draws = &mut calm.draws;
            let (key, body) = (["logs/1", "logs", "old/logs/1"][draws.one_of(3)], "x".repeat(4 + draws.one_of(3)));
            let written = Written { key, body, tags: tags(draws, 2), way: number % 3 };
            let deadline = time::now() + PATIENCE;
            while let Some((answer, fault)) = written.fault(calm, gateway, &place, &rules).await {
                if time::now() >= deadline {
                    return calm.wrong(&answer, &format!("{fault}; the tags are {:?}, the rules {elements}", written.tags));
                }
                time::sleep(PAUSE).await;
            }
        }
    }
}

/// A value of the first tag and the second tag, each once in `times`.
fn tags(draws: &mut Draws, times: u64) -> Vec<(String, String)> {
    let chosen = [TAGS[draws.one_of(2)], TAGS[2]].into_iter().filter(|_| draws.once_in(times));
    chosen.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

impl Rule {
    fn draw(number: u64, draws: &mut Draws) -> Rule {
        // No two rules are due on one day, and none within a run, however short its days are.
        let later = 10 * (draws.below(100) * RULES + number);
        Rule {
            number,
            is_enabled: !draws.once_in(5),
            prefix: ["", "logs/", "logs"][draws.one_of(3)],
            tags: tags(draws, 3),
            is_for_larger: number.is_multiple_of(3),
            is_for_smaller: number % 3 == 1,
            days: (!draws.once_in(3)).then_some(900_000 + later),
            later,
        }
    }

    fn element(&self) -> String {
        let mut conditions = vec![format!("<Prefix>{}</Prefix>", self.prefix)];
        conditions.extend(self.tags.iter().map(|(key, value)| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>")));
        conditions.extend(self.is_for_larger.then(|| format!("<ObjectSizeGreaterThan>{SIZE}</ObjectSizeGreaterThan>")));
        conditions.extend(self.is_for_smaller.then(|| format!("<ObjectSizeLessThan>{SIZE}</ObjectSizeLessThan>")));
        let filter = if conditions.len() > 1 { format!("<And>{}</And>", conditions.concat()) } else { conditions.concat() };
        let when = match self.days {
            Some(days) => format!("<Days>{days}</Days>"),
            None => format!("<Date>{}</Date>", iso_date(FAR_MS + self.later * DAY_MS)),
        };
        let (id, status) = (self.number, if self.is_enabled { "Enabled" } else { "Disabled" });
        format!("<Rule><ID>rule {id}</ID><Status>{status}</Status><Filter>{filter}</Filter><Expiration>{when}</Expiration></Rule>")
    }

    fn selects(&self, written: &Written) -> bool {
        let bytes = written.body.len() as u64;
        self.is_enabled
            && written.key.starts_with(self.prefix)
            && self.tags.iter().all(|tag| written.tags.contains(tag))
            && (!self.is_for_larger || bytes > SIZE)
            && (!self.is_for_smaller || bytes < SIZE)
    }

    /// Days end at the next midnight.
    fn due_ms(&self, made_ms: u64, day_ms: u64) -> u64 {
        self.days.map_or(FAR_MS + self.later * DAY_MS, |days| (made_ms + days * day_ms).div_ceil(day_ms) * day_ms)
    }
}

impl Written {
    async fn write(&self, calm: &mut Calm, gateway: usize, place: &Place) -> Answer {
        let tagged = |method: &str, key: &str| place.object(method, key).header("x-amz-tagging", tag_text(&self.tags));
        // A new key each time: the time of a version is then that of its gateway.
        calm.good(place.object("DELETE", self.key)).await;
        let request = match self.way {
            0 => tagged("PUT", self.key).source(self.body.clone()),
            1 => {
                calm.good(tagged("PUT", "source").source(self.body.clone())).await;
                place.object("PUT", self.key).header("x-amz-copy-source", place.get("source").path)
            }
            _ => {
                let begun = calm.good(tagged("POST", self.key).query("uploads", "")).await.xml();
                let of_upload = |method: &str| place.object(method, self.key).query("uploadId", begun.text_of("UploadId"));
                let part = calm.good(of_upload("PUT").query("partNumber", "1").source(self.body.clone())).await;
                of_upload("POST").source(complete_upload(&[(1, part.header("etag").to_owned())]))
            }
        };
        calm.good_of(gateway, request).await
    }

    /// Write it and read it. Returns an answer whose header is wrong, and how.
    async fn fault(&self, calm: &mut Calm, gateway: usize, place: &Place, rules: &[Rule]) -> Option<(Answer, String)> {
        let written = self.write(calm, gateway, place).await;
        let method = if calm.draws.once_in(2) { "GET" } else { "HEAD" };
        let read = calm.good_of(gateway, place.object(method, self.key)).await;
        calm.case_of(gateway, good(place.object(method, self.key).query("versionId", "null")).header(HEADER, "")).await;
        let made_ms = u64::try_from(date(read.header("last-modified"))?.unix_timestamp()).ok()? * 1000;
        let day_ms = calm.site.day_ms.unwrap_or(DAY_MS);
        let first = rules.iter().filter(|rule| rule.selects(self)).min_by_key(|rule| rule.due_ms(made_ms, day_ms));
        // Last-Modified leaves out the milliseconds.
        let right = first.map(|rule| (rule.due_ms(made_ms, day_ms) / 1000..=rule.due_ms(made_ms + 999, day_ms) / 1000, rule.number));
        let fits = |header: &str| match &right {
            None => header.is_empty(),
            Some((seconds, number)) => {
                let told = header.strip_circumfix("expiry-date=\"", &format!("\", rule-id=\"rule%20{number}\""));
                told.and_then(date).and_then(|told| u64::try_from(told.unix_timestamp()).ok()).is_some_and(|told| seconds.contains(&told))
            }
        };
        let wrong = [written, read].into_iter().find(|answer| !fits(answer.header(HEADER)))?;
        let fault = format!("{HEADER} of {} bytes is {:?}, not (seconds, rule) {right:?}", self.body.len(), wrong.header(HEADER));
        Some((wrong, fault))
    }
}
