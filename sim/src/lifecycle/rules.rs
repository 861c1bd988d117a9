//! Rules of lifecycles as people write them: by prefixes, tags and sizes, several at once, some disabled, for days that come soon or
//! never. They are drawn as data, and written as the document that S3 wants.

use protocol::lifecycle::{Expiration, Filter, NoncurrentExpiration, Rule};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use std::fmt::Write;

/// Folders of keys, some within others.
pub(super) const FOLDERS: [&str; 4] = ["logs/", "logs/old/", "photos/", "tmp/"];
/// Tags that objects have, and that rules ask for.
pub(super) const TAGS: [(&str, &str); 3] = [("class", "scratch"), ("class", "report"), ("owner", "anna")];
/// Sizes lie on both sides of these, and at them.
pub(super) const SIZES: [u64; 2] = [1_000, 9_000];
/// Rules of more days than this dooms nothing within a run.
pub(super) const DAYS_SOON_MAX: u32 = 2;
const DAYS_NEVER: u32 = 3650;
/// A date that is over, and one that does not come within a run: milliseconds since 1970, and as documents have them.
const DATES: [(u64, &str); 2] = [(946_684_800_000, "2000-01-01T00:00:00Z"), (4_102_444_800_000, "2100-01-01T00:00:00Z")];
const RULES: std::ops::RangeInclusive<usize> = 2..=6;

/// Whether a rule that counts so many days dooms anything within a run.
pub(super) fn is_soon(days: u32) -> bool {
    days <= DAYS_SOON_MAX
}

/// Whether a date is over.
pub(super) fn is_over(date_ms: u64) -> bool {
    date_ms <= DATES[0].0
}

/// Some rules that S3 takes.
pub(super) fn draw(random: &mut ChaCha12Rng) -> Vec<Rule> {
    (0..random.random_range(RULES)).map(|number| rule(number, random)).collect()
}

fn rule(number: usize, random: &mut ChaCha12Rng) -> Rule {
    let filter = filter(random);
    let of_objects = filter.is_of_objects();
    let bare_prefix = filter.conditions() == 1 && filter.prefix.is_some() && random.random_bool(0.3);
    let mut rule = Rule { id: format!("rule-{number}"), enabled: random.random_bool(0.85), filter, bare_prefix, ..Rule::default() };
    // One that does nothing is refused.
    while rule.expiration.is_none() && rule.noncurrent.is_none() && rule.abort_days.is_none() {
        rule.expiration = random.random_bool(0.6).then(|| expiration(of_objects, random));
        rule.noncurrent = random.random_bool(0.6).then(|| NoncurrentExpiration { days: days(random), newer: random.random_range(0..=2) });
        rule.abort_days = (!of_objects && random.random_bool(0.5)).then(|| days(random));
    }
    rule
}

fn filter(random: &mut ChaCha12Rng) -> Filter {
    let mut tags: Vec<(String, String)> = Vec::new();
    if random.random_bool(0.4) {
        let (key, value) = TAGS[random.random_range(0..2)];
        tags.push((key.to_owned(), value.to_owned()));
    }
    // A rule that names one tag often means objects that have another one, too.
    if random.random_bool(if tags.is_empty() { 0.15 } else { 0.5 }) {
        tags.push((TAGS[2].0.to_owned(), TAGS[2].1.to_owned()));
    }
    Filter {
        prefix: random.random_bool(0.6).then(|| FOLDERS[random.random_range(0..FOLDERS.len())].to_owned()),
        tags,
        larger_than: random.random_bool(0.2).then_some(SIZES[0]),
        smaller_than: random.random_bool(0.2).then_some(SIZES[1]),
    }
}

fn expiration(of_objects: bool, random: &mut ChaCha12Rng) -> Expiration {
    match random.random_range(0..10) {
        0 => Expiration::At(DATES[0].0),
        1 => Expiration::At(DATES[1].0),
        2..5 if !of_objects => Expiration::Markers(true),
        _ => Expiration::Days(days(random)),
    }
}

fn days(random: &mut ChaCha12Rng) -> u32 {
    *[1, 1, 2, 2, DAYS_NEVER].choose(random).expect("it is not empty")
}

/// The document that sets `rules`.
pub(super) fn document(rules: &[Rule]) -> String {
    format!("<LifecycleConfiguration>{}</LifecycleConfiguration>", rules.iter().map(element).collect::<String>())
}

fn element(rule: &Rule) -> String {
    let mut text = format!("<Rule><ID>{}</ID>", rule.id);
    let conditions = conditions(&rule.filter);
    if !rule.bare_prefix {
        text += &match rule.filter.conditions() {
            0 | 1 => format!("<Filter>{conditions}</Filter>"),
            _ => format!("<Filter><And>{conditions}</And></Filter>"),
        };
    } else {
        text += &conditions;
    }
    text += if rule.enabled { "<Status>Enabled</Status>" } else { "<Status>Disabled</Status>" };
    if let Some(expiration) = rule.expiration {
        let what = match expiration {
            Expiration::Days(days) => format!("<Days>{days}</Days>"),
            Expiration::At(ms) => {
                let (_, date) = DATES.iter().find(|(date_ms, _)| *date_ms == ms).expect("only these are drawn");
                format!("<Date>{date}</Date>")
            }
            Expiration::Markers(yes) => format!("<ExpiredObjectDeleteMarker>{yes}</ExpiredObjectDeleteMarker>"),
        };
        write!(text, "<Expiration>{what}</Expiration>").expect("a string takes all");
    }
    if let Some(NoncurrentExpiration { days, newer }) = rule.noncurrent {
        let newer = if newer == 0 { String::new() } else { format!("<NewerNoncurrentVersions>{newer}</NewerNoncurrentVersions>") };
        let days = format!("<NoncurrentDays>{days}</NoncurrentDays>");
        write!(text, "<NoncurrentVersionExpiration>{days}{newer}</NoncurrentVersionExpiration>").expect("a string takes all");
    }
    if let Some(days) = rule.abort_days {
        let days = format!("<DaysAfterInitiation>{days}</DaysAfterInitiation>");
        write!(text, "<AbortIncompleteMultipartUpload>{days}</AbortIncompleteMultipartUpload>").expect("a string takes all");
    }
    text + "</Rule>"
}

fn conditions(filter: &Filter) -> String {
    let prefix = filter.prefix.iter().map(|prefix| format!("<Prefix>{prefix}</Prefix>"));
    let tags = filter.tags.iter().map(|(key, value)| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>"));
    let larger = filter.larger_than.iter().map(|bytes| format!("<ObjectSizeGreaterThan>{bytes}</ObjectSizeGreaterThan>"));
    let smaller = filter.smaller_than.iter().map(|bytes| format!("<ObjectSizeLessThan>{bytes}</ObjectSizeLessThan>"));
    prefix.chain(tags).chain(larger).chain(smaller).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use runtime::side::stream_for;

    #[test]
    fn rules_of_all_kinds_are_drawn_and_each_does_something() {
        let drawn: Vec<Rule> = (0..200).flat_map(|seed| draw(&mut stream_for(seed, "test", 0, 0))).collect();
        let kinds: [fn(&Rule) -> bool; 11] = [
            |rule| !rule.enabled,
            |rule| rule.bare_prefix,
            |rule| rule.filter.conditions() == 0,
            |rule| rule.filter.conditions() > 2,
            |rule| rule.filter.tags.len() > 1,
            |rule| rule.expiration == Some(Expiration::At(DATES[0].0)),
            |rule| rule.expiration == Some(Expiration::At(DATES[1].0)),
            |rule| rule.expiration == Some(Expiration::Markers(true)),
            |rule| rule.expiration == Some(Expiration::Days(DAYS_NEVER)),
            |rule| rule.noncurrent.is_some_and(|noncurrent| noncurrent.newer > 0),
            |rule| rule.abort_days.is_some(),
        ];
        for (number, kind) in kinds.iter().enumerate() {
            assert!(drawn.iter().any(kind), "{number}");
        }
        assert!(drawn.iter().all(|rule| rule.expiration.is_some() || rule.noncurrent.is_some() || rule.abort_days.is_some()));
        assert!(!drawn.iter().any(|rule| rule.filter.is_of_objects() && rule.abort_days.is_some()));
    }

    #[test]
    fn several_conditions_stand_under_and() {
        let filter = Filter { prefix: Some("a/".into()), larger_than: Some(7), ..Filter::default() };
        let rule = Rule { id: "r".into(), filter, abort_days: Some(1), ..Rule::default() };
        let expected = "<LifecycleConfiguration><Rule><ID>r</ID><Filter><And><Prefix>a/</Prefix>\
            <ObjectSizeGreaterThan>7</ObjectSizeGreaterThan></And></Filter><Status>Disabled</Status><AbortIncompleteMultipartUpload>\
            <DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>";
        assert_eq!(document(&[rule]), expected);
    }
}
