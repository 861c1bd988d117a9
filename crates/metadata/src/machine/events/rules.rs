//! Which changes of a bucket become events, and for which target.

use serde::{Deserialize, Serialize};

use super::event::EventKind;

/// Most rules of one bucket, as in S3.
pub const RULES_MAX: usize = 100;

/// A bucket's notification configuration. The first rule that matches a change makes its one event.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EventRules {
    /// Partitions know buckets by number alone, but events name them.
    pub bucket_name: String,
    pub rules: Vec<EventRule>,
}

/// One rule.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EventRule {
    pub id: String,
    /// `ACCOUNT/NAME`, as the root group knows the target.
    pub target: String,
    /// Whether the client called the target a topic and not a queue. Only shown.
    pub is_topic: bool,
    /// See [`EventKind::is_named_by`].
    pub events: Vec<String>,
    pub prefix: Option<KeyEnd>,
    pub suffix: Option<KeyEnd>,
}

/// What keys must start or end with.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyEnd {
    pub plain: String,
    /// With the escapes that the client chose. Only shown.
    pub written: String,
}

impl EventRule {
    /// Whether one change could match both rules.
    pub fn overlaps(&self, other: &EventRule) -> bool {
        let ((prefix, suffix), (other_prefix, other_suffix)) = (self.ends(), other.ends());
        (prefix.starts_with(other_prefix) || other_prefix.starts_with(prefix))
            && (suffix.ends_with(other_suffix) || other_suffix.ends_with(suffix))
            && EventKind::all().any(|kind| self.names(kind) && other.names(kind))
    }

    pub(super) fn matches(&self, kind: EventKind, key: &str) -> bool {
        let (prefix, suffix) = self.ends();
        key.starts_with(prefix) && key.ends_with(suffix) && self.names(kind)
    }

    fn names(&self, kind: EventKind) -> bool {
        self.events.iter().any(|pattern| kind.is_named_by(pattern))
    }

    fn ends(&self) -> (&str, &str) {
        (self.prefix.as_ref().map_or("", |end| &end.plain), self.suffix.as_ref().map_or("", |end| &end.plain))
    }
}
