//! The names in `Action` or `NotAction`.
//!
//! A policy written for AWS may have names without effect here. One that may be a misspelt action of this store is refused, since a Deny
//! that holds it would never apply.

use std::sync::LazyLock;

use crate::action::{self, Action, ActionSet, NEVER_ASKED};
use crate::document::{DocumentError, Element, Kind};
use crate::iam_action::{self, IamActionSet};
use crate::pattern::Pattern;
use crate::suggestion::suggest_action;

/// The names of S3 and STS that all releases know, in lower case.
static ACTION_NAMES: LazyLock<Vec<(String, Option<Action>)>> = LazyLock::new(|| {
    let names = Action::ALL.iter().map(|action| action.name()).chain(NEVER_ASKED.split_ascii_whitespace());
    names.map(|name| (name.to_ascii_lowercase(), Action::parse(name))).collect()
});

/// Services of AWS whose names resemble `s3`, `iam` or `sts`.
const SIMILAR_SERVICES: &str =
    "iam-toolbox oam ram ses sms sns sqs ts wam s3-object-lambda s3-outposts s3express s3files s3tables s3vectors";

#[derive(Default)]
pub(crate) struct ActionList {
    pub actions: ActionSet,
    pub iam_actions: IamActionSet,
    /// Such as `ec2`.
    pub other_services: Vec<String>,
    /// One of the names is an action of S3 or STS.
    has_own_name: bool,
}

impl ActionList {
    pub(crate) fn parse(kind: Kind<'_>, element: Element, denies: bool, negated: bool) -> Result<ActionList, DocumentError> {
        let (mut list, names) = (ActionList::default(), element.into_texts("Action")?);
        let refused = names.iter().find(|written| !list.insert(kind, &written.to_ascii_lowercase(), denies, negated));
        // AWS has no foreign name in a bucket or trust policy. So a statement there with nothing else is a mistake.
        let is_foreign = !list.has_own_name && matches!(kind, Kind::Bucket(_) | Kind::Trust);
        let Some(written) = refused.or(names.first().filter(|_| is_foreign)) else { return Ok(list) };
        let error = DocumentError::quoting("Policy has invalid action", written);
        let advice = suggest_action(written).map(|meant| format!(". Did you mean {meant}?")).unwrap_or_default();
        Err(DocumentError::new(format!("{error}{advice}")))
    }

    /// False if `name` is refused.
    fn insert(&mut self, kind: Kind<'_>, name: &str, denies: bool, negated: bool) -> bool {
        let (is_personal, is_denied) = (matches!(kind, Kind::Identity | Kind::Session), denies && !negated);
        match name.split_once(':') {
            None if name == "*" => {
                self.iam_actions = IamActionSet::ALL;
                self.insert_matching(name)
            }
            None => false,
            // It is no action, but vendors publish policies that allow it.
            Some(("s3", "headbucket")) => kind != Kind::Trust && denies == negated,
            Some(("s3", _)) => kind != Kind::Trust && self.insert_matching(name),
            Some(("sts", _)) => !matches!(kind, Kind::Bucket(_)) && self.insert_matching(name),
            Some(("iam", verb)) => {
                let pattern = Pattern::glob(verb);
                let is_known = self.iam_actions.insert_matching(|known| pattern.matches_name(known));
                is_personal && (is_known || !is_denied || matches_any(&pattern, iam_action::NEVER_ASKED_LATER))
            }
            Some((service, verb)) => {
                self.other_services.push(service.to_owned());
                // Elsewhere, earlier releases have stored any name.
                let is_checked = is_denied || !is_personal;
                let is_word = |text: &str, signs: &[u8]| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || signs.contains(&byte));
                is_word(service, b"-") && (!is_checked || (!may_be_misspelt(service) && !verb.is_empty() && is_word(verb, b"*?-")))
            }
        }
    }

    /// False if no known name matches.
    fn insert_matching(&mut self, name: &str) -> bool {
        let pattern = Pattern::glob(name);
        let mut named = ACTION_NAMES.iter().filter(|(known, _)| pattern.matches_name(known)).peekable();
        let is_known = named.peek().is_some();
        named.filter_map(|(_, action)| *action).for_each(|action| self.actions.insert(action));
        self.has_own_name = true;
        is_known || matches_any(&pattern, action::NEVER_ASKED_LATER)
    }
}

fn matches_any(pattern: &Pattern, names: &str) -> bool {
    names.to_ascii_lowercase().split_ascii_whitespace().any(|name| pattern.matches_name(name))
}

/// Whether a service of this store is probably meant.
fn may_be_misspelt(service: &str) -> bool {
    let bare = service.trim_start_matches("aws").trim_start_matches("amazon").trim_start_matches('-');
    let resembles = |own: &str| bare.starts_with(own) || strsim::osa_distance(service, own) == 1;
    bare.is_empty() || (["s3", "iam", "sts"].into_iter().any(resembles) && !SIMILAR_SERVICES.split(' ').any(|real| real == service))
}
