//! The notification configurations that buckets are given.

use super::{ACCOUNT, REGION};
use crate::s3::escape;

/// The targets that rules name.
pub const TARGETS: [&str; 2] = ["first", "second"];

/// One rule.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Rule {
    pub id: &'static str,
    pub target: &'static str,
    is_topic: bool,
    /// Without `s3:`.
    events: &'static [&'static str],
    /// As it is written, and as keys have it.
    prefix: (&'static str, &'static str),
    suffix: (&'static str, &'static str),
}

const ANY: (&str, &str) = ("", "");
const FAMILIES: &[&str] = &["ObjectCreated:*", "ObjectRemoved:*", "LifecycleExpiration:*", "ObjectTagging:*", "ObjectAcl:Put"];
const CREATED: &[&str] = &["ObjectCreated:*"];
const SOME: &[&str] =
    &["ObjectCreated:Put", "ObjectCreated:CompleteMultipartUpload", "ObjectRemoved:DeleteMarkerCreated", "ObjectTagging:Delete"];
const OTHERS: &[&str] = &["ObjectCreated:Copy", "ObjectCreated:Post", "ObjectRemoved:Delete", "ObjectTagging:Put"];

/// Every change makes an event for one target.
pub(super) const ALL_TO: [&[Rule]; 2] = [&[rule("all", TARGETS[0], FAMILIES)], &[rule("all again", TARGETS[1], FAMILIES)]];

pub(super) const CONFIGURATIONS: [&[Rule]; 5] = [
    ALL_TO[0],
    ALL_TO[1],
    &[
        Rule { prefix: ("in/", "in/"), ..rule("inbox", TARGETS[0], CREATED) },
        Rule { prefix: ("a+b%2B/", "a b+/"), is_topic: true, ..rule("spaced", TARGETS[1], CREATED) },
        Rule { prefix: ("member/", "member/"), suffix: (".jpg", ".jpg"), ..rule("both ends", TARGETS[1], CREATED) },
        rule("the rest", TARGETS[0], &["ObjectRemoved:*", "ObjectTagging:*"]),
    ],
    &[
        Rule { suffix: (".jpg", ".jpg"), ..rule("pictures", TARGETS[0], SOME) },
        Rule { suffix: ("+%C3%A9%26~*.txt", " é&~*.txt"), ..rule("texts", TARGETS[1], SOME) },
        Rule { is_topic: true, ..rule("others", TARGETS[1], OTHERS) },
    ],
    &[],
];

/// Pairs of rules that could match one change.
pub(super) const OVERLAPPING: [[Rule; 2]; 5] = [
    [rule("a", TARGETS[0], CREATED), rule("b", TARGETS[1], OTHERS)],
    [Rule { prefix: ("in/", ""), ..rule("a", TARGETS[0], SOME) }, Rule { prefix: ("in/x", ""), ..rule("b", TARGETS[0], SOME) }],
    [Rule { prefix: ("in/x", ""), ..rule("a", TARGETS[0], SOME) }, Rule { suffix: (".jpg", ""), ..rule("b", TARGETS[0], SOME) }],
    [Rule { suffix: ("a.jpg", ""), ..rule("a", TARGETS[0], SOME) }, Rule { suffix: (".jpg", ""), ..rule("b", TARGETS[0], SOME) }],
    // Their ids are the same.
    [rule("a", TARGETS[0], SOME), rule("a", TARGETS[0], OTHERS)],
];

pub(super) const fn rule(id: &'static str, target: &'static str, events: &'static [&'static str]) -> Rule {
    Rule { id, target, is_topic: false, events, prefix: ANY, suffix: ANY }
}

impl Rule {
    pub(super) fn matches(&self, event: &str, key: &str) -> bool {
        let names = |pattern: &&str| pattern.strip_suffix('*').map_or(*pattern == event, |family| event.starts_with(family));
        key.starts_with(self.prefix.1) && key.ends_with(self.suffix.1) && self.events.iter().any(names)
    }

    fn element(&self) -> String {
        let (kind, service) = if self.is_topic { ("Topic", "sns") } else { ("Queue", "sqs") };
        let events: String = self.events.iter().map(|event| format!("<Event>s3:{event}</Event>")).collect();
        let ends = [("Prefix", self.prefix.0), ("Suffix", self.suffix.0)].into_iter().filter(|(_, text)| !text.is_empty());
        let ends: String =
            ends.map(|(name, text)| format!("<FilterRule><Name>{name}</Name><Value>{}</Value></FilterRule>", escape(text))).collect();
        let filter = if ends.is_empty() { ends } else { format!("<Filter><S3Key>{ends}</S3Key></Filter>") };
        let arn = format!("arn:aws:{service}:{REGION}:{ACCOUNT}:{}", self.target);
        format!("<{kind}Configuration><Id>{}</Id><{kind}>{arn}</{kind}>{events}{filter}</{kind}Configuration>", self.id)
    }
}

/// The document of PutBucketNotificationConfiguration.
pub(super) fn rules_document(rules: &[Rule]) -> String {
    format!("<NotificationConfiguration>{}</NotificationConfiguration>", rules.iter().map(Rule::element).collect::<String>())
}
