//! The names in `Action` or `NotAction`.
//!
//! A policy written for AWS may have names without effect here. One that may be a misspelt action of this store is refused, since a Deny
//! that holds it would never apply.

use std::sync::LazyLock;

use crate::action::{Action, ActionSet, NEVER_ASKED};
use crate::document::{DocumentError, Element, Kind};
use crate::iam_action::IamActionSet;
use crate::pattern::Pattern;
use crate::suggestion::suggest_action;

/// Every name of S3 and STS that a policy may use, in lower case.
static ACTION_NAMES: LazyLock<Vec<(String, Option<Action>)>> = LazyLock::new(|| {
    let names = Action::ALL.iter().map(|action| action.name()).chain(NEVER_ASKED.split_ascii_whitespace());
    names.map(|name| (name.to_ascii_lowercase(), Action::parse(name))).collect()
});

/// Services of AWS whose names resemble `s3`, `iam` or `sts`.
const SIMILAR_SERVICES: &str = "ram ses sms sns sqs s3-object-lambda s3-outposts s3express s3files s3tables s3vectors";

#[derive(Default)]
pub(crate) struct ActionList {
    pub actions: ActionSet,
    pub iam_actions: IamActionSet,
    /// Such as `ec2`.
    pub other_services: Vec<String>,
}

impl ActionList {
    pub(crate) fn parse(kind: Kind<'_>, element: Element, denies: bool, negated: bool) -> Result<ActionList, DocumentError> {
        let mut list = ActionList::default();
        for written in element.into_texts("Action")? {
            if !list.insert(kind, &written.to_ascii_lowercase(), denies, negated) {
                let error = DocumentError::quoting("Policy has invalid action", &written);
                let advice = suggest_action(&written).map(|meant| format!(". Did you mean {meant}?")).unwrap_or_default();
                return Err(DocumentError::new(format!("{error}{advice}")));
            }
        }
        Ok(list)
    }

    /// False if `name` is refused.
    fn insert(&mut self, kind: Kind<'_>, name: &str, denies: bool, negated: bool) -> bool {
        let (is_personal, is_denied) = (matches!(kind, Kind::Identity | Kind::Session), denies && !negated);
        match name.split_once(':') {
            None if name == "*" => {
                self.iam_actions = IamActionSet::ALL;
                self.insert_matching(name)
            }
            // It is no action, but vendors publish policies that allow it.
            Some(("s3", "headbucket")) => is_personal && denies == negated,
            Some(("s3", _)) => kind != Kind::Trust && self.insert_matching(name),
            Some(("sts", _)) => !matches!(kind, Kind::Bucket(_)) && self.insert_matching(name),
            Some(("iam", verb)) if is_personal => {
                let pattern = Pattern::glob(verb);
                self.iam_actions.insert_matching(|known| pattern.matches_name(known)) || !is_denied
            }
            Some((service, verb)) if is_personal => {
                self.other_services.push(service.to_owned());
                let is_word = |text: &str, signs: &[u8]| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || signs.contains(&byte));
                is_word(service, b"-") && (!is_denied || (!may_be_misspelt(service) && !verb.is_empty() && is_word(verb, b"*?-")))
            }
            _ => false,
        }
    }

    /// False if no known name matches.
    fn insert_matching(&mut self, name: &str) -> bool {
        let pattern = Pattern::glob(name);
        let mut named = ACTION_NAMES.iter().filter(|(known, _)| pattern.matches_name(known)).peekable();
        let is_known = named.peek().is_some();
        named.filter_map(|(_, action)| *action).for_each(|action| self.actions.insert(action));
        is_known
    }
}

/// Whether a service of this store is probably meant.
fn may_be_misspelt(service: &str) -> bool {
    let bare = service.trim_start_matches("aws").trim_start_matches("amazon").trim_start_matches('-');
    let resembles = |own: &str| bare.starts_with(own) || strsim::osa_distance(service, own) == 1;
    bare.is_empty() || (["s3", "iam", "sts"].into_iter().any(resembles) && !SIMILAR_SERVICES.split(' ').any(|real| real == service))
}
