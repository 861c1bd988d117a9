//! A bucket's lifecycle rules in words, for `bucket show`. They are the first suspect when objects vanish.
//!
//! Always holds: a rule is one line. Its id, prefix and tags are a tenant's text, and are escaped.

use gateway::gate::signing::format_iso;
use node_local::plural::count;
use protocol::lifecycle::{Expiration, Filter, Lifecycle, NoncurrentExpiration, Rule, Transition, TransitionTime, VARIES_ID};
use serde::Serialize;
use std::fmt;

/// The names of its fields are those of `--json`.
#[derive(Serialize)]
pub(super) struct ShownRule {
    id: String,
    enabled: bool,
    /// It belongs to a change that has not reached all partitions. It may already act in some.
    pending: bool,
    /// What it selects and does, for people.
    description: String,
}

impl ShownRule {
    /// The rules that are `set`, and then those that a `pending` change adds.
    pub(super) fn all(set: &Lifecycle, pending: Option<&Lifecycle>) -> Vec<ShownRule> {
        let added = pending.into_iter().flat_map(|pending| &pending.rules).filter(|rule| !set.rules.contains(rule));
        let rules = set.rules.iter().map(|rule| (rule, false)).chain(added.map(|rule| (rule, true)));
        let shown = rules.filter(|(rule, _)| rule.id != VARIES_ID).map(|(rule, pending)| {
            let description = format!("for {}: {}", selection(&rule.filter), actions(rule));
            ShownRule { id: rule.id.clone(), enabled: rule.enabled, pending, description }
        });
        shown.collect()
    }
}

impl fmt::Display for ShownRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let disabled = if self.enabled { "" } else { " (disabled)" };
        let pending = if self.pending { " (being set)" } else { "" };
        write!(f, "{:?}{disabled}{pending} {}", self.id, self.description)
    }
}

fn selection(filter: &Filter) -> String {
    let mut conditions =
        Vec::from_iter(filter.prefix.iter().filter(|prefix| !prefix.is_empty()).map(|prefix| format!("prefix {prefix:?}")));
    conditions.extend(filter.tags.iter().map(|(key, value)| format!("tag {key:?}={value:?}")));
    conditions.extend(filter.larger_than.map(|bytes| format!("over {}", count(bytes, "byte"))));
    conditions.extend(filter.smaller_than.map(|bytes| format!("under {}", count(bytes, "byte"))));
    if conditions.is_empty() { "all objects".to_owned() } else { conditions.join(" and ") }
}

fn actions(rule: &Rule) -> String {
    let mut actions = Vec::from_iter(rule.expiration.and_then(|expiration| match expiration {
        Expiration::Days(days) => Some(format!("expire objects {}", after(days, 0))),
        Expiration::At(at_ms) => Some(format!("expire objects from {} on", format_iso(at_ms))),
        Expiration::Markers(is_on) => is_on.then(|| "remove delete markers that hide no version".to_owned()),
    }));
    actions.extend(rule.noncurrent.map(|NoncurrentExpiration { days, newer }| format!("delete old versions {}", after(days, newer))));
    actions.extend(rule.transitions.iter().map(|&Transition { class, due }| match due {
        TransitionTime::Days(days) => format!("move objects to {class} {}", after(days, 0)),
        TransitionTime::At(at_ms) => format!("move objects to {class} from {} on", format_iso(at_ms)),
        TransitionTime::Noncurrent { days, newer } => format!("move old versions to {class} {}", after(days, newer)),
    }));
    actions.extend(rule.abort_days.map(|days| format!("abort unfinished uploads {}", after(days, 0))));
    if actions.is_empty() { "do nothing".to_owned() } else { actions.join("; ") }
}

/// `newer` versions are exempt at any age.
fn after(days: u32, newer: u32) -> String {
    let exempt = if newer == 0 { String::new() } else { format!(", except the newest {newer}") };
    format!("after {}{exempt}", count(days.into(), "day"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ClassName;

    #[test]
    fn a_rule_is_one_line_with_all_conditions_and_actions() {
        let filter =
            Filter { prefix: Some("a\n".into()), tags: vec![("k".into(), "v".into())], larger_than: Some(5), smaller_than: Some(9) };
        let rule = Rule {
            id: "\u{1b}[2J".into(),
            filter,
            expiration: Some(Expiration::Days(30)),
            noncurrent: Some(NoncurrentExpiration { days: 1, newer: 3 }),
            abort_days: Some(7),
            transitions: vec![Transition { class: ClassName::Glacier, due: TransitionTime::At(0) }],
            ..Rule::default()
        };
        let added = Rule { id: "new".into(), enabled: true, expiration: Some(Expiration::Markers(true)), ..Rule::default() };
        let set = Lifecycle { day_ms: 1, rules: vec![rule.clone(), Rule { id: VARIES_ID.into(), ..Rule::default() }] };
        let pending = Lifecycle { day_ms: 1, rules: vec![rule, added] };
        let first = concat!(
            r#""\u{1b}[2J" (disabled) for prefix "a\n" and tag "k"="v" and over 5 bytes and under 9 bytes: expire objects after 30 days; "#,
            "delete old versions after 1 day, except the newest 3; move objects to GLACIER from 1970-01-01T00:00:00Z on; ",
            "abort unfinished uploads after 7 days",
        );
        let second = r#""new" (being set) for all objects: remove delete markers that hide no version"#;
        assert_eq!(Vec::from_iter(ShownRule::all(&set, Some(&pending)).iter().map(ToString::to_string)), [first, second]);
    }
}
