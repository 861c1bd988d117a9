//! S3's NotificationConfiguration to rules, and back.

use access::AccountId;
use control::BucketAccess;
use metadata::events::{EventKind, EventRule, EventRules, KeyEnd, RULES_MAX};
use percent_encoding::percent_decode_str;
use protocol::limits::KEY_BYTES_MAX;
use protocol::wire;
use s3s::dto::*;
use s3s::{S3Error, S3Result, s3_error};

use super::minio;
use crate::error::details::{in_rule, invalid_argument};
use keys::event_target::Target;

const ID_BYTES_MAX: usize = 255;
/// Of all rules of a bucket, as they are stored.
const STORED_BYTES_MAX: usize = 64 << 10;
/// Families of S3's and MinIO's events for features that do not exist here.
const ABSENT: [&str; 5] = ["Replication", "ReducedRedundancyLostObject", "IntelligentTiering", "ObjectTransition", "Scanner"];

/// The rules in a bucket's access row.
pub(crate) fn stored(access: &BucketAccess) -> S3Result<EventRules> {
    let rules = access.notification.as_deref().filter(|_| has_rules(access)).map_or_else(|| Ok(EventRules::default()), wire::decode);
    rules.map_err(|_| s3_error!(InternalError, "The notification configuration cannot be read."))
}

/// Whether the bucket has rules, without decoding them.
pub(crate) fn has_rules(access: &BucketAccess) -> bool {
    access.notification.as_ref().is_some_and(|bytes| !bytes.is_empty())
}

/// The bytes to store. They are empty if there is no rule: unlike a part that was never set, that is sent to the partitions.
pub(crate) fn encode(rules: &EventRules) -> S3Result<Vec<u8>> {
    let bytes = wire::encode(rules);
    if bytes.len() > STORED_BYTES_MAX {
        return Err(s3_error!(InvalidArgument, "The notification configuration is larger than 64 KiB."));
    }
    Ok(if rules.rules.is_empty() { Vec::new() } else { bytes })
}

/// The rules of a document for a bucket of `owner`. Whether their targets exist is not checked.
pub(crate) fn of_document(document: NotificationConfiguration, region: &str, owner: AccountId) -> S3Result<Vec<EventRule>> {
    if document.event_bridge_configuration.is_some() || document.lambda_function_configurations.is_some() {
        return Err(s3_error!(NotImplemented, "EventBridge and Lambda destinations are not implemented."));
    }
    let queues = document.queue_configurations.into_iter().flatten().map(|it| (false, it.id, it.queue_arn, it.events, it.filter));
    let topics = document.topic_configurations.into_iter().flatten().map(|it| (true, it.id, it.topic_arn, it.events, it.filter));
    let mut rules: Vec<EventRule> = Vec::new();
    for (is_topic, id, arn, events, filter) in queues.chain(topics) {
        if rules.len() == RULES_MAX {
            return Err(s3_error!(InvalidArgument, "A bucket has at most {RULES_MAX} notification configurations."));
        }
        let named = |error| in_rule(error, rules.len(), id.as_deref());
        let id = id.clone().filter(|id| !id.is_empty()).unwrap_or_else(|| format!("{:016x}", runtime::entropy::u64()));
        if id.len() > ID_BYTES_MAX || rules.iter().any(|other| other.id == id) {
            return Err(named(s3_error!(InvalidArgument, "Each configuration needs an Id of its own, of at most {ID_BYTES_MAX} bytes.")));
        }
        if minio::name_of(&arn).is_some() && events.iter().any(|event| String::from(event.clone()).starts_with(minio::READS)) {
            return Err(s3_error!(NotImplemented, "Events of {} are not implemented. With mc, give `--event put,delete`.", minio::READS));
        }
        let ((prefix, suffix), events) = (of_filter(filter).map_err(named)?, of_events(events).map_err(named)?);
        let rule = EventRule { id, target: of_arn(&arn, is_topic, region, owner).map_err(named)?, is_topic, events, prefix, suffix };
        if let Some(other) = rules.iter().find(|other| other.overlaps(&rule)) {
            if *other == (EventRule { id: other.id.clone(), ..rule.clone() }) {
                return Err(named(s3_error!(InvalidArgument, "Configurations overlap: two of them are the same. {}.", minio::RULE_EXISTS)));
            }
            return Err(named(s3_error!(
                InvalidArgument,
                "Configurations overlap: two of them match the same event type for the same key."
            )));
        }
        rules.push(rule);
    }
    Ok(rules)
}

/// The document that gives these rules again. With `any_region`, MinIO's ARNs have no region, as at a MinIO that has none set.
pub(crate) fn to_document(rules: Vec<EventRule>, region: &str, any_region: bool) -> GetBucketNotificationConfigurationOutput {
    let mut output = GetBucketNotificationConfigurationOutput::default();
    for rule in rules {
        let minio_id = minio::id_of(&rule.target).filter(|_| !rule.is_topic);
        let arn = match minio_id {
            Some(id) => format!("arn:minio:sqs:{}:{id}:webhook", if any_region { "" } else { region }),
            None => arn(&rule, region),
        };
        // `mc` knows these names only in lower case.
        let names = if minio_id.is_some() { ["prefix", "suffix"] } else { ["Prefix", "Suffix"] };
        let ends = names.into_iter().zip([rule.prefix, rule.suffix]);
        let ends: Vec<FilterRule> = ends
            .filter_map(|(name, end)| Some(FilterRule { name: Some(FilterRuleName::from_static(name)), value: Some(end?.written) }))
            .collect();
        let filter = (!ends.is_empty()).then_some(NotificationConfigurationFilter { key: Some(S3KeyFilter { filter_rules: Some(ends) }) });
        let (id, events) = (Some(rule.id), rule.events.into_iter().map(Event::from).collect());
        if rule.is_topic {
            output.topic_configurations.get_or_insert_default().push(TopicConfiguration { events, filter, id, topic_arn: arn });
        } else {
            output.queue_configurations.get_or_insert_default().push(QueueConfiguration { events, filter, id, queue_arn: arn });
        }
    }
    output
}

/// The ARN of a rule's target.
pub(crate) fn arn(rule: &EventRule, region: &str) -> String {
    Target::arn(service(rule.is_topic), region, &rule.target)
}

/// S3's 400 for a destination that cannot be used.
pub(crate) fn invalid_destination(arn: &str, why: &str) -> S3Error {
    invalid_argument(arn, why, "Unable to validate the following destination configurations")
}

fn service(is_topic: bool) -> &'static str {
    if is_topic { "sns" } else { "sqs" }
}

fn of_arn(arn: &str, is_topic: bool, region: &str, owner: AccountId) -> S3Result<String> {
    if let Some(name) = minio::name_of(arn).filter(|_| !is_topic) {
        return Ok(Target::row_name(owner, &name));
    }
    let start = Target::arn(service(is_topic), region, &Target::row_name(owner, ""));
    match arn.strip_prefix(&start) {
        Some(name) if access::is_valid_name(name) => Ok(Target::row_name(owner, name)),
        _ => Err(s3_error!(InvalidArgument, "The ARN must name a webhook of the bucket's account: {start}NAME")),
    }
}

fn of_events(events: Vec<Event>) -> S3Result<Vec<String>> {
    let mut patterns: Vec<String> = Vec::new();
    for pattern in events.into_iter().map(String::from) {
        if let Some(family) = pattern.split(':').nth(1).filter(|family| ABSENT.contains(family)) {
            return Err(s3_error!(NotImplemented, "Events of s3:{family} are not implemented."));
        }
        if !EventKind::all().any(|kind| kind.is_named_by(&pattern)) {
            return Err(invalid_argument("Event", &pattern, "The event is not supported for notifications"));
        }
        if !patterns.contains(&pattern) {
            patterns.push(pattern);
        }
    }
    Ok(patterns)
}

/// Prefix and suffix. As in S3, they are written the way that events show keys.
fn of_filter(filter: Option<NotificationConfigurationFilter>) -> S3Result<(Option<KeyEnd>, Option<KeyEnd>)> {
    let (mut prefix, mut suffix) = (None, None);
    for rule in filter.and_then(|filter| filter.key?.filter_rules).unwrap_or_default() {
        let (Some(name), Some(written)) = (rule.name, rule.value) else {
            return Err(s3_error!(MalformedXML, "A FilterRule needs a Name and a Value."));
        };
        let end = match name.as_str().to_ascii_lowercase().as_str() {
            "prefix" => &mut prefix,
            "suffix" => &mut suffix,
            _ => return Err(invalid_argument("FilterRule.Name", name.as_str(), "filter rule name must be either prefix or suffix")),
        };
        let plain = percent_decode_str(&written.replace('+', " ")).decode_utf8_lossy().into_owned();
        if plain.len() > KEY_BYTES_MAX || end.replace(KeyEnd { plain, written }).is_some() {
            return Err(s3_error!(InvalidArgument, "A filter has at most one prefix and one suffix, of at most {KEY_BYTES_MAX} bytes."));
        }
    }
    Ok((prefix, suffix))
}
