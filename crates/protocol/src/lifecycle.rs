//! The lifecycle of a bucket: which versions and uploads its rules select, and when they expire or change their class. The root group
//! stores it. Each partition applies its own copy.

use serde::{Deserialize, Serialize};

use crate::limits::{LIFECYCLE_BYTES_MAX, LIFECYCLE_RULES_MAX};
use crate::{ClassName, wire};

/// A day, in milliseconds.
pub const DAY_MS: u64 = 24 * 3600 * 1000;
/// Smaller objects take no transition, unless the rule has a condition on size (S3's default).
pub const TRANSITION_BYTES_MIN: u64 = 128 << 10;
/// Id of a rule without actions that lifts [`TRANSITION_BYTES_MIN`] for archive classes. Every release can read this form.
pub const VARIES_ID: &str = "keepstone:transition-default-minimum-object-size=varies_by_storage_class";

/// The rules of a bucket. Without any, nothing expires.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Lifecycle {
    /// The length of a day in milliseconds: [`DAY_MS`], or less in tests. Days begin at multiples of it since 1970.
    pub day_ms: u64,
    pub rules: Vec<Rule>,
}

/// One rule. A version expires if any rule expires it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "StoredRule", into = "StoredRule")]
pub struct Rule {
    pub id: String,
    /// A disabled rule does nothing.
    pub enabled: bool,
    pub filter: Filter,
    /// The prefix came in S3's legacy form, outside a filter. It is returned in the same form.
    pub bare_prefix: bool,
    pub expiration: Option<Expiration>,
    pub noncurrent: Option<NoncurrentExpiration>,
    /// Uploads are aborted this many days after they began.
    pub abort_days: Option<u32>,
    /// In the order of the document. They need level 5.
    pub transitions: Vec<Transition>,
}

/// A change of class. Of those that are due, the coldest wins. None leads to a warmer class.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Transition {
    pub class: ClassName,
    pub due: TransitionTime,
}

/// Which versions a transition applies to, and when.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TransitionTime {
    /// Current versions, as [`Expiration::Days`]. May be 0.
    Days(u32),
    /// Current versions, as [`Expiration::At`].
    At(u64),
    /// Noncurrent versions, as [`NoncurrentExpiration`]. `days` may be 0.
    Noncurrent { days: u32, newer: u32 },
}

/// The encoding of a [`Rule`].
#[derive(Serialize, Deserialize)]
struct StoredRule(String, bool, Filter, RuleForm, Option<Expiration>, Option<NoncurrentExpiration>, Option<u32>);

/// Older releases read this as the boolean `bare_prefix`. So they read a rule without transitions, and refuse any other.
#[derive(Serialize, Deserialize)]
enum RuleForm {
    Filter,
    BarePrefix,
    WithTransitions { bare_prefix: bool, first: Transition, rest: Vec<Transition> },
}

impl From<Rule> for StoredRule {
    fn from(Rule { id, enabled, filter, bare_prefix, expiration, noncurrent, abort_days, transitions }: Rule) -> StoredRule {
        let form = match transitions.split_first() {
            Some((first, rest)) => RuleForm::WithTransitions { bare_prefix, first: *first, rest: rest.to_vec() },
            None if bare_prefix => RuleForm::BarePrefix,
            None => RuleForm::Filter,
        };
        StoredRule(id, enabled, filter, form, expiration, noncurrent, abort_days)
    }
}

impl From<StoredRule> for Rule {
    fn from(StoredRule(id, enabled, filter, form, expiration, noncurrent, abort_days): StoredRule) -> Rule {
        let (bare_prefix, transitions) = match form {
            RuleForm::Filter => (false, Vec::new()),
            RuleForm::BarePrefix => (true, Vec::new()),
            RuleForm::WithTransitions { bare_prefix, first, rest } => (bare_prefix, [vec![first], rest].concat()),
        };
        Rule { id, enabled, filter, bare_prefix, expiration, noncurrent, abort_days, transitions }
    }
}

/// The conditions of a rule. All must hold.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Filter {
    pub prefix: Option<String>,
    /// Key and value; an object has all of them. Delete markers and uploads have none.
    pub tags: Vec<(String, String)>,
    /// Objects of more bytes than this.
    pub larger_than: Option<u64>,
    /// Objects of fewer bytes than this.
    pub smaller_than: Option<u64>,
}

/// When current versions expire.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Expiration {
    /// This many days after creation, at the end of that day. Also applies to a delete marker that hides no version.
    Days(u32),
    /// At this time, in milliseconds since 1970. Also applies to versions created later.
    At(u64),
    /// If true, delete markers that hide no version expire at once. If false, nothing expires.
    Markers(bool),
}

/// When noncurrent versions expire.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NoncurrentExpiration {
    /// So many days after the next newer version was made, at the end of that day.
    pub days: u32,
    /// This many of the newest noncurrent objects are kept at any age.
    pub newer: u32,
}

impl Filter {
    /// How many conditions it has.
    pub fn conditions(&self) -> usize {
        let single = [self.prefix.is_some(), self.larger_than.is_some(), self.smaller_than.is_some()];
        single.into_iter().filter(|set| *set).count() + self.tags.len()
    }

    /// Whether it has a condition that only objects can meet, not delete markers or uploads.
    pub fn is_of_objects(&self) -> bool {
        !self.tags.is_empty() || self.larger_than.is_some() || self.smaller_than.is_some()
    }
}

impl Lifecycle {
    /// Whether any rule, even a disabled one, has a transition.
    pub fn has_transitions(&self) -> bool {
        self.rules.iter().any(|rule| !rule.transitions.is_empty())
    }

    /// Why it is invalid, if it is.
    pub fn unsound(&self) -> Option<&'static str> {
        if self.rules.len() > LIFECYCLE_RULES_MAX {
            return Some("a lifecycle has at most 1000 rules");
        }
        if wire::encode(self).len() > LIFECYCLE_BYTES_MAX {
            return Some("the rules of a lifecycle take at most 128 KiB");
        }
        (!self.rules.is_empty() && self.day_ms == 0).then_some("a day of a lifecycle lasts some time")
    }
}
