//! The model of bucket policies: what one allows, and which of those that were set a gateway may obey at a given time.

use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use serde_json::json;
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Caller {
    Anonymous,
    Member,
    Neighbour,
}

pub(super) const CALLERS: [Caller; 3] = [Caller::Anonymous, Caller::Member, Caller::Neighbour];

/// What a caller asks for. Objects lie under `a/` and `b/`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ask {
    Locate,
    List,
    ReadA,
    ReadB,
    WriteB,
    /// Learn that a key under `a/` does not exist.
    Miss,
}

pub(super) const ASKS: [Ask; 6] = [Ask::Locate, Ask::List, Ask::ReadA, Ask::ReadB, Ask::WriteB, Ask::Miss];

/// An action, the resource behind the bucket's ARN, and what the two cover.
type Scope = (&'static str, &'static str, &'static [Ask]);

const SCOPES: [Scope; 6] = [
    ("s3:GetBucketLocation", "", &[Ask::Locate]),
    ("s3:ListBucket", "", &[Ask::List]),
    ("s3:GetObject", "/a/*", &[Ask::ReadA]),
    ("s3:Get*", "/*", &[Ask::ReadA, Ask::ReadB]),
    ("s3:PutObject", "/*", &[Ask::WriteB]),
    ("s3:*", "/b/*", &[Ask::ReadB, Ask::WriteB]),
];

#[derive(Clone, Debug)]
struct Statement {
    allows: bool,
    /// Else it names the neighbour's account.
    everybody: bool,
    scope: Scope,
}

/// Without statements, the bucket has no policy.
#[derive(Clone, Debug, Default)]
pub(super) struct Policy(Vec<Statement>);

impl Policy {
    pub(super) fn draw(random: &mut ChaCha12Rng) -> Policy {
        let count = random.random_range(0..8);
        let statement = |_| Statement {
            allows: random.random_bool(0.7),
            everybody: random.random_bool(0.7),
            scope: SCOPES[random.random_range(0..SCOPES.len())],
        };
        Policy((0..count).map(statement).collect())
    }

    pub(super) fn document(&self, bucket: &str, neighbour_account: &str) -> Option<String> {
        let statements = self.0.iter().map(|Statement { allows, everybody, scope }| {
            let principal = if *everybody { json!("*") } else { json!({ "AWS": format!("arn:aws:iam::{neighbour_account}:root") }) };
            let (effect, resource) = (if *allows { "Allow" } else { "Deny" }, format!("arn:aws:s3:::{bucket}{}", scope.1));
            json!({ "Effect": effect, "Principal": principal, "Action": scope.0, "Resource": resource })
        });
        (!self.0.is_empty()).then(|| json!({ "Version": "2012-10-17", "Statement": statements.collect::<Vec<_>>() }).to_string())
    }

    fn allows(&self, caller: Caller, ask: Ask) -> bool {
        let says = |allows| {
            self.0.iter().any(|one| one.allows == allows && (one.everybody || caller == Caller::Neighbour) && one.scope.2.contains(&ask))
        };
        !says(false) && (caller == Caller::Member || says(true))
    }
}

/// The policies that one client set, one after another. Each has the time of its acknowledgement, if there was one.
pub(super) struct Succession(Vec<(Policy, Option<Duration>)>);

impl Default for Succession {
    fn default() -> Succession {
        Succession(vec![(Policy::default(), Some(Duration::ZERO))])
    }
}

impl Succession {
    pub(super) fn sent(&mut self, policy: Policy) {
        self.0.push((policy, None));
    }

    /// The one that was sent last is set.
    pub(super) fn acknowledged(&mut self, at: Duration) {
        self.0.last_mut().expect("never empty").1 = Some(at);
    }

    /// Whether a policy that may have held at `since` or later gives this verdict.
    pub(super) fn explains(&self, since: Duration, caller: Caller, ask: Ask, allowed: bool) -> bool {
        if ask == Ask::Miss {
            // Two decisions, which a change may come between.
            let [read, list] = [Ask::ReadA, Ask::List].map(|ask| self.explains(since, caller, ask, allowed));
            return if allowed { read && list } else { read || list };
        }
        let held = self.0.iter().rposition(|(_, at)| at.is_some_and(|at| at <= since)).expect("the first holds from the start");
        self.0.iter().enumerate().any(|(index, (policy, at))| (index >= held || at.is_none()) && policy.allows(caller, ask) == allowed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn about_listing(statements: &[(bool, bool)]) -> Policy {
        Policy(statements.iter().map(|&(allows, everybody)| Statement { allows, everybody, scope: SCOPES[1] }).collect())
    }

    #[test]
    fn a_denial_wins_and_only_members_need_no_statement() {
        let verdicts = |statements| CALLERS.map(|caller| about_listing(statements).allows(caller, Ask::List));
        assert_eq!(verdicts(&[]), [false, true, false]);
        assert_eq!(verdicts(&[(true, true), (false, false)]), [true, true, false]);
        assert_eq!(verdicts(&[(true, false), (false, true)]), [false; 3]);
    }

    #[test]
    fn a_replaced_policy_explains_nothing_unless_it_may_still_arrive() {
        for acknowledged in [true, false] {
            let mut set = Succession::default();
            set.sent(about_listing(&[(true, true)]));
            if acknowledged {
                set.acknowledged(Duration::from_secs(1));
            }
            set.sent(Policy::default());
            set.acknowledged(Duration::from_secs(5));
            let lists = |since| set.explains(Duration::from_secs(since), Caller::Anonymous, Ask::List, true);
            assert_eq!((lists(4), lists(5)), (true, !acknowledged));
        }
    }
}
