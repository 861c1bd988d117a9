//! The settings by which a remote makes its copies differ on purpose: its lifecycle, and its default retention.
//!
//! Always holds: a setting that cannot be read, or a rule with conditions beyond a prefix, explains no difference.

use protocol::lifecycle::DAY_MS;
use remote::Element;

#[derive(Default, Debug)]
pub(crate) struct RemoteRules {
    expiries: Vec<ExpiryRule>,
    /// A copy that arrives without a retention gets one.
    pub has_default_retention: bool,
}

#[derive(Debug)]
struct ExpiryRule {
    prefix: String,
    current_days: Option<u64>,
    /// In milliseconds since 1970.
    current_at_ms: Option<u64>,
    noncurrent_days: Option<u64>,
}

impl RemoteRules {
    /// From the documents `LifecycleConfiguration` and `ObjectLockConfiguration`, which may be empty.
    pub(crate) fn of(lifecycle: &Element, lock: &Element) -> RemoteRules {
        let has_default_retention = lock.child("Rule").is_some_and(|rule| rule.child("DefaultRetention").is_some());
        RemoteRules { expiries: lifecycle.all("Rule").filter_map(ExpiryRule::of).collect(), has_default_retention }
    }

    /// Whether a rule has come due for a version of `key` that was written, and perhaps replaced, at these times.
    pub(crate) fn may_have_expired(&self, key: &str, modified_ms: u64, replaced_ms: Option<u64>, now_ms: u64) -> bool {
        let is_over = |since_ms: u64, days: u64| since_ms.saturating_add(days.saturating_mul(DAY_MS)) <= now_ms;
        self.expiries.iter().filter(|rule| key.starts_with(&rule.prefix)).any(|rule| match replaced_ms {
            Some(replaced_ms) => rule.noncurrent_days.is_some_and(|days| is_over(replaced_ms, days)),
            None => rule.current_days.is_some_and(|days| is_over(modified_ms, days)) || rule.current_at_ms.is_some_and(|at| at <= now_ms),
        })
    }
}

impl ExpiryRule {
    fn of(rule: &Element) -> Option<ExpiryRule> {
        let filter = rule.child("Filter").map(|filter| filter.child("And").unwrap_or(filter));
        let has_conditions = filter.is_some_and(|filter| filter.children.iter().any(|child| child.name != "Prefix"));
        let text = |action: &str, name: &str| rule.child(action)?.text_of(name);
        (rule.text_of("Status") == Some("Enabled") && !has_conditions).then(|| ExpiryRule {
            prefix: filter.unwrap_or(rule).text_of("Prefix").unwrap_or_default().to_owned(),
            current_days: text("Expiration", "Days").and_then(|days| days.parse().ok()).filter(|days| *days > 0),
            current_at_ms: text("Expiration", "Date").and_then(remote::parse_time),
            noncurrent_days: text("NoncurrentVersionExpiration", "NoncurrentDays").and_then(|days| days.parse().ok()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_enabled_rule_that_is_due_for_the_key_explains_an_absence() {
        let old = "<NoncurrentVersionExpiration><NoncurrentDays>2</NoncurrentDays></NoncurrentVersionExpiration>";
        let document = format!(
            "<L><Rule><Status>Enabled</Status><Filter><Prefix>old/</Prefix></Filter>{old}</Rule>\
             <Rule><Status>Enabled</Status><Prefix>all/</Prefix><Expiration><Days>3</Days></Expiration></Rule>\
             <Rule><Status>Disabled</Status><Filter/>{old}</Rule><Rule><Status>Enabled</Status><Filter><Tag/></Filter>{old}</Rule></L>"
        );
        let rules = RemoteRules::of(&Element::parse(document.as_bytes()).unwrap(), &Element::default());
        let cases =
            [("old/k", Some(1), 3), ("old/k", Some(2), 3), ("old/k", None, 9), ("all/k", None, 3), ("all/k", None, 2), ("k", Some(0), 9)];
        let expired = cases.map(|(key, replaced, today)| rules.may_have_expired(key, 0, replaced.map(|day| day * DAY_MS), today * DAY_MS));
        assert_eq!(expired, [true, false, false, true, false, false]);
    }
}
