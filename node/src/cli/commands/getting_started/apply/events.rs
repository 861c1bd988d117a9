//! Declared webhooks, and the rules by which a bucket posts its events to them.

use super::document::{element, leaves};
use super::inputs::{Inputs, require};
use crate::cli::Failure;
use access::AccountId;
use control::BucketView;
use keys::event_target::{Target, Webhook};
use metadata::events::{EventKind, EventRule, EventRules, KeyEnd, RULES_MAX};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// It has no `Debug`, because URL and token are secrets.
#[derive(Deserialize, Default, Clone)]
#[serde(deny_unknown_fields, expecting = "a table with `name` and `url`")]
pub(crate) struct DeclaredWebhook {
    pub(super) name: String,
    pub(super) account: Option<String>,
    url: String,
    token_file: Option<PathBuf>,
    token_variable: Option<String>,
    ca_file: Option<PathBuf>,
    #[serde(skip)]
    token: Option<String>,
    #[serde(skip)]
    trusted: Option<String>,
    /// The names of the variables that declare it, for messages. `None` if the file does.
    #[serde(skip)]
    pub(super) variables: Option<String>,
}

#[derive(Deserialize, Clone)]
#[serde(deny_unknown_fields, expecting = "a table with `webhook` and `on`")]
pub(super) struct DeclaredEventRule {
    pub webhook: String,
    on: BTreeSet<String>,
    #[serde(default)]
    prefix: String,
    #[serde(default)]
    suffix: String,
}

impl DeclaredWebhook {
    /// A webhook of the first account that no file declares.
    pub(crate) fn of_variables(name: String, url: String, token: Option<String>, variables: String) -> DeclaredWebhook {
        DeclaredWebhook { name, url, token, variables: Some(variables), ..DeclaredWebhook::default() }
    }

    /// Reads its token and its certificates.
    pub(super) fn resolve(&mut self, inputs: &mut Inputs<'_>) -> Result<(), Failure> {
        self.token = inputs.secret_text("token", self.token_file.as_deref(), self.token_variable.as_deref())?;
        self.trusted = self.ca_file.as_ref().map(|file| inputs.document(file)).transpose()?;
        Ok(())
    }

    pub(super) fn webhook(&self) -> Webhook {
        Webhook { url: self.url.clone(), token: self.token.clone(), trusted: self.trusted.clone() }
    }
}

/// Fails where S3 would refuse the rules.
pub(super) fn check(declared: &[DeclaredEventRule]) -> Result<(), Failure> {
    require(declared.len() <= RULES_MAX, &format!("`events` has at most {RULES_MAX} rules"))?;
    let rules = rules(declared, AccountId::FIRST);
    for (index, rule) in rules.iter().enumerate() {
        let is_known = |pattern: &String| EventKind::all().any(|kind| kind.is_named_by(pattern));
        let is_valid = !rule.events.is_empty() && rule.events.iter().all(is_known);
        require(is_valid, "`on` must list events of docs/s3/events.md, such as \"s3:ObjectCreated:*\"")?;
        require(!rules[..index].iter().any(|other| other.overlaps(rule)), "two rules of `events` match the same change")?;
    }
    Ok(())
}

/// The rules as a bucket of `owner` stores them.
pub(super) fn rules(declared: &[DeclaredEventRule], owner: AccountId) -> Vec<EventRule> {
    // S3 takes these URL-encoded.
    let end = |plain: &str| {
        (!plain.is_empty()).then(|| KeyEnd { plain: plain.to_owned(), written: plain.replace('%', "%25").replace('+', "%2B") })
    };
    let numbered = declared.iter().enumerate().map(|(index, rule)| EventRule {
        id: format!("rule-{}", index + 1),
        target: Target::row_name(owner, &rule.webhook),
        is_topic: false,
        events: rule.on.iter().cloned().collect(),
        prefix: end(&rule.prefix),
        suffix: end(&rule.suffix),
    });
    numbered.collect()
}

/// The rules that a bucket has.
pub(super) fn stored(view: &BucketView) -> Result<Vec<EventRule>, Failure> {
    let Some(bytes) = view.access.notification.as_deref().filter(|bytes| !bytes.is_empty()) else { return Ok(Vec::new()) };
    Ok(protocol::wire::decode::<EventRules>(bytes)?.rules)
}

/// S3's document for `rules`.
pub(super) fn document(rules: &[EventRule], region: &str) -> String {
    let end = |name: &str, end: &Option<KeyEnd>| -> String {
        end.iter().map(|end| element("FilterRule", &(leaves("Name", [name]) + &leaves("Value", [&end.written])))).collect()
    };
    let queue = |rule: &EventRule| {
        let ends = end("prefix", &rule.prefix) + &end("suffix", &rule.suffix);
        let filter = if ends.is_empty() { ends } else { element("Filter", &element("S3Key", &ends)) };
        let arn = Target::arn("sqs", region, &rule.target);
        element("QueueConfiguration", &[leaves("Id", [&rule.id]), leaves("Queue", [arn]), leaves("Event", &rule.events), filter].concat())
    };
    element("NotificationConfiguration", &rules.iter().map(queue).collect::<String>())
}
