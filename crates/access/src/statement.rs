//! One statement of a policy: what it takes to be valid, and when it applies.
//!
//! A name that is misspelt is refused, since a Deny that holds it would never apply.

use crate::account::{AccountId, CanonicalId};
use crate::action::{Action, ActionSet, Target};
use crate::action_list::ActionList;
use crate::condition::Condition;
use crate::document::{DocumentError, Element, Fields, Kind, refuse_rest, take_text};
use crate::iam_action::IamActionSet;
use crate::inquiry::{Inquiry, Truth};
use crate::issuer;
use crate::key::Key;
use crate::pattern::{Pattern, Syntax};
use crate::principal::{NamedPrincipal, Naming, PrincipalPattern};
use crate::resource::Resource;

#[derive(Clone, Debug)]
pub(crate) struct Statement {
    pub sid: Option<String>,
    pub denies: bool,
    /// It denies `s3:DeleteObjectVersion` but not `s3:DeleteObject`, and does not exempt the latter by `NotAction`.
    pub guards_versions: bool,
    /// See [`Policy::bound_at`](crate::Policy::bound_at).
    pub bound: u64,
    /// Releases before cluster level 9 refuse it.
    pub is_new: bool,
    actions: ActionSet,
    iam_actions: IamActionSet,
    /// `None`: whoever holds the policy.
    principals: Option<Negatable<Vec<PrincipalPattern>>>,
    /// `None`: whatever holds the policy.
    resources: Option<Negatable<Vec<ResourcePattern>>>,
    conditions: Vec<Condition>,
}

/// An element, or its `Not` form.
#[derive(Clone, Debug)]
struct Negatable<T> {
    listed: T,
    negated: bool,
}

impl Statement {
    pub(crate) fn deny_all() -> Statement {
        let actions = ActionSet::default().complement();
        Statement {
            sid: None,
            denies: true,
            guards_versions: false,
            bound: 0,
            is_new: false,
            actions,
            iam_actions: IamActionSet::ALL,
            principals: None,
            resources: None,
            conditions: Vec::new(),
        }
    }

    /// Errors name the statement by its `number` and its `Sid`. `with_iam`: it may allow IAM actions.
    pub(crate) fn parse(
        kind: Kind<'_>,
        element: Element,
        number: usize,
        variables: bool,
        with_iam: bool,
    ) -> Result<Statement, DocumentError> {
        let unnamed = |error: DocumentError| error.in_statement(number, None);
        let mut fields = element.into_fields("Statement").map_err(unnamed)?;
        let sid = take_text(&mut fields, "Sid").map_err(unnamed)?.filter(|sid| !sid.is_empty());
        Statement::of_fields(kind, sid.clone(), fields, variables, with_iam).map_err(|error| error.in_statement(number, sid.as_deref()))
    }

    fn of_fields(
        kind: Kind<'_>,
        sid: Option<String>,
        mut fields: Fields,
        variables: bool,
        with_iam: bool,
    ) -> Result<Statement, DocumentError> {
        let denies = match take_text(&mut fields, "Effect")?.as_deref() {
            Some("Allow") => false,
            Some("Deny") => true,
            Some(other) => return Err(DocumentError::quoting("Invalid effect", other)),
            None => return Err(DocumentError::new("Missing required field Effect")),
        };
        let is_personal = matches!(kind, Kind::Identity | Kind::Session);
        let Negatable { listed: ActionList { actions, iam_actions, other_services, is_new, .. }, negated } =
            take(&mut fields, "Action", |element, negated| ActionList::parse(kind, element, denies, negated, with_iam))?;
        let reads_iam = with_iam || (is_personal && denies && !negated && !iam_actions.is_empty());
        let lists = |action| !negated && actions.contains(action);
        let guards_versions = denies && lists(Action::DeleteObjectVersion) && !lists(Action::DeleteObject);
        let (actions, iam_actions) = if negated { (actions.complement(), iam_actions.complement()) } else { (actions, iam_actions) };
        // The Allow of a session policy grants nothing by itself.
        let iam_actions = if denies || with_iam || kind == Kind::Session { iam_actions } else { IamActionSet::default() };
        let principals = (!is_personal)
            .then(|| take(&mut fields, "Principal", |element, negated| PrincipalPattern::parse_all(kind, element, denies && !negated)))
            .transpose()?;
        // A resource that this store cannot have may not seem to take one of its rights away.
        let may_be_foreign = |arn: &str, negated: bool| {
            let is_of_other_service = other_services.iter().any(|service| arn.split(':').nth(2) == Some(service.as_str()));
            is_personal && (denies == negated || is_of_other_service || (actions.is_empty() && iam_actions.is_empty()))
        };
        let parse_resources = |element: Element, negated| {
            element
                .into_texts("Resource")?
                .iter()
                .map(|arn| ResourcePattern::parse(kind, arn, variables, may_be_foreign(arn, negated)))
                .collect()
        };
        let resources = (kind != Kind::Trust).then(|| take(&mut fields, "Resource", parse_resources)).transpose()?;
        let conditions =
            fields.remove("Condition").map(|element| Condition::parse_all(element, variables, &providers(&principals), reads_iam));
        let (actions, iam_actions, conditions) = match conditions.transpose() {
            Ok(conditions) => (actions, iam_actions, conditions.unwrap_or_default()),
            Err(error) if actions.validated().next().is_some() || (reads_iam && !iam_actions.is_empty()) => return Err(error),
            // A statement about other services alone has their keys. As it cannot be judged, a Deny applies and an Allow does not.
            Err(_) if denies => (actions, iam_actions, Vec::new()),
            Err(_) => (ActionSet::default(), IamActionSet::default(), Vec::new()),
        };
        refuse_rest(&fields)?;
        let mut statement =
            Statement { sid, denies, guards_versions, bound: 0, is_new, actions, iam_actions, principals, resources, conditions };
        statement.is_new |= statement.has_new_element(with_iam);
        statement.check(kind).map(|()| statement)
    }

    /// Whether releases before cluster level 9 refuse one of its principals, resources or keys.
    fn has_new_element(&self, with_iam: bool) -> bool {
        let mut principals = self.principals.iter().flat_map(|principals| &principals.listed);
        let mut barred = self.resources.iter().filter(|resources| resources.negated != self.denies).flat_map(|resources| &resources.listed);
        principals.any(|pattern| matches!(pattern, PrincipalPattern::WithPath(..)))
            || barred.any(|arn| !arn.names_s3 && (arn.role_accounts.is_none() || (with_iam && arn.path.slashes() > 1)))
            || self.keys().any(|key| if with_iam { matches!(key, Key::PrincipalTag(_)) } else { *key == Key::PolicyArn })
    }

    /// False if both [readings](crate::attributes) always agree on it.
    pub(crate) fn reads_attributes(&self) -> bool {
        self.keys().any(|key| matches!(key, Key::PrincipalTag(_) | Key::PrincipalArn | Key::PolicyArn))
            || self.resources.iter().flat_map(|resources| &resources.listed).any(|arn| arn.role_accounts.is_some() && !arn.path.is_any())
    }

    /// Refuses elements that are valid alone and make no sense together.
    fn check(&self, kind: Kind<'_>) -> Result<(), DocumentError> {
        if !self.denies && self.principals.as_ref().is_some_and(|principals| principals.negated) {
            return Err(DocumentError::new("NotPrincipal is only allowed with the effect Deny"));
        }
        if self.actions.validated().next().is_none() {
            return Ok(());
        }
        if self.reads_object_tags() && !self.actions.validated().any(Action::sees_tags) {
            return Err(DocumentError::new("s3:ExistingObjectTag does not apply to any action in statement"));
        }
        if let (Kind::Bucket(bucket), Some(Negatable { listed, negated: false })) = (kind, &self.resources) {
            let is_covered = |target| {
                self.actions.validated().any(|action| action.target() == target) && listed.iter().any(|arn| arn.may_name(bucket, target))
            };
            if !is_covered(Target::Bucket) && !is_covered(Target::Object) {
                return Err(DocumentError::new("Action does not apply to any resource(s) in statement"));
            }
        }
        Ok(())
    }

    /// Whether the statement applies, and names the caller at least as closely as `naming`.
    pub(crate) fn applies(&self, inquiry: &Inquiry<'_>, naming: Naming) -> bool {
        let has_action = inquiry.iam.map_or(self.actions.contains(inquiry.ask.action), |iam| self.iam_actions.contains(iam.action));
        if !has_action || self.naming(inquiry) < naming {
            return false;
        }
        let resource = self.resources.iter().map(|Negatable { listed, negated }| {
            Truth::any(listed.iter().map(|pattern| pattern.names(inquiry, *negated))).negated_if(*negated)
        });
        match Truth::all(resource.chain(self.conditions.iter().map(|condition| condition.holds(inquiry)))) {
            Truth::Yes => true,
            Truth::Unknown => self.denies,
            Truth::No => false,
        }
    }

    fn naming(&self, inquiry: &Inquiry<'_>) -> Naming {
        let Some(Negatable { listed, negated }) = &self.principals else { return Naming::Directly };
        // A name favours only its holder at the time of the policy.
        let names_count = inquiry.requester.since <= self.bound || (self.denies && !negated);
        let counting = listed.iter().filter(|pattern| names_count || !pattern.named().is_some_and(NamedPrincipal::can_have_namesake));
        match counting.map(|pattern| pattern.naming(inquiry.requester)).max().unwrap_or(Naming::Not) {
            closest if !negated => closest,
            Naming::Directly => Naming::Not,
            // An account in `NotPrincipal` spares its root, not its users.
            Naming::Account | Naming::Not => Naming::Directly,
        }
    }

    pub(crate) fn named_principals(&self) -> impl Iterator<Item = NamedPrincipal<'_>> {
        self.principals.iter().flat_map(|principals| &principals.listed).filter_map(PrincipalPattern::named)
    }

    pub(crate) fn principal_paths(&self) -> impl Iterator<Item = (NamedPrincipal<'_>, &str)> {
        self.principals.iter().flat_map(|principals| &principals.listed).filter_map(|pattern| match pattern {
            PrincipalPattern::WithPath(path, named) => named.named().zip(path.as_deref()),
            _ => None,
        })
    }

    pub(crate) fn is_public(&self) -> bool {
        !self.denies
            && self.principals.as_ref().is_some_and(|principals| principals.listed.contains(&PrincipalPattern::Everybody))
            && !self.conditions.iter().any(Condition::confines)
    }

    /// Whether it is about more than reading and listing.
    pub(crate) fn names_a_change(&self) -> bool {
        let changes = |name: &str| name.strip_prefix("s3:").is_some_and(|verb| !verb.starts_with("Get") && !verb.starts_with("List"));
        Action::ALL.iter().any(|action| self.actions.contains(*action) && changes(action.name()))
    }

    /// Whether it may allow anything to a caller outside the account `owner`, whose canonical id is `canonical`.
    pub(crate) fn admits_outsiders(&self, owner: AccountId, canonical: &CanonicalId) -> bool {
        let is_outside = |pattern: &PrincipalPattern| match pattern.named() {
            Some(NamedPrincipal::Account(account) | NamedPrincipal::User(account, _) | NamedPrincipal::Role(account, _)) => {
                account != owner
            }
            Some(NamedPrincipal::Canonical(id)) => id != canonical,
            None => *pattern != PrincipalPattern::Service,
        };
        !self.denies && self.principals.iter().flat_map(|principals| &principals.listed).any(is_outside)
    }

    /// A public issuer whose every customer it admits.
    pub(crate) fn open_provider(&self) -> Option<&str> {
        let is_selected = |provider, claim| self.conditions.iter().any(|condition| condition.selects_customers(provider, claim));
        let is_open = |provider| {
            issuer::customer_claims(provider).is_some_and(|claims| !claims.into_iter().any(|claim| is_selected(provider, claim)))
        };
        let admits = !self.denies && self.actions.contains(Action::AssumeRoleWithWebIdentity);
        providers(&self.principals).into_iter().find(|&provider| admits && is_open(provider))
    }

    pub(crate) fn reads_object_tags(&self) -> bool {
        self.keys().any(|key| matches!(key, Key::ExistingTag(_)))
    }

    /// Those of its conditions and its variables.
    fn keys(&self) -> impl Iterator<Item = &Key> {
        let in_resources = self.resources.iter().flat_map(|resources| &resources.listed).flat_map(|pattern| pattern.path.keys());
        self.conditions.iter().flat_map(Condition::keys).chain(in_resources)
    }
}

/// The OIDC providers among `principals`.
fn providers(principals: &Option<Negatable<Vec<PrincipalPattern>>>) -> Vec<&str> {
    let listed = principals.iter().flat_map(|principals| &principals.listed);
    listed.filter_map(|pattern| if let PrincipalPattern::Provider(name) = pattern { Some(name.as_str()) } else { None }).collect()
}

/// Removes and parses `name` or its `Not` form, of which there must be exactly one.
fn take<T>(
    fields: &mut Fields,
    name: &str,
    parse: impl FnOnce(Element, bool) -> Result<T, DocumentError>,
) -> Result<Negatable<T>, DocumentError> {
    let (element, negated) = match (fields.remove(name), fields.remove(&format!("Not{name}"))) {
        (Some(element), None) => (element, false),
        (None, Some(element)) => (element, true),
        (None, None) => return Err(DocumentError::new(format!("Missing required field {name}"))),
        (Some(_), Some(_)) => return Err(DocumentError::new(format!("A statement has both {name} and Not{name}"))),
    };
    Ok(Negatable { listed: parse(element, negated)?, negated })
}

/// One entry of `Resource` or `NotResource`. The parts of its ARN that are the same for every request are matched once.
#[derive(Clone, Debug)]
struct ResourcePattern {
    names_s3: bool,
    /// The accounts whose roles, users, groups and policies it names, if it is of the service `iam`.
    role_accounts: Option<Pattern>,
    path: Pattern,
}

impl ResourcePattern {
    fn parse(kind: Kind<'_>, arn: &str, variables: bool, may_be_foreign: bool) -> Result<ResourcePattern, DocumentError> {
        let invalid = || DocumentError::quoting("Policy has invalid resource", arn);
        let parts = Pattern::parse(arn, Syntax { wildcards: true, variables })?.into_arn_parts();
        let [_, partition, service, region, account, path] = parts.filter(|_| arn == "*" || arn.starts_with("arn:")).ok_or_else(invalid)?;
        let has_early_variable = [&partition, &service, &region, &account].iter().any(|part| part.keys().next().is_some());
        let is_of = |name| partition.matches_name("aws") && service.matches_name(name) && region.matches_name("");
        let pattern =
            ResourcePattern { names_s3: is_of("s3") && account.matches_name(""), role_accounts: is_of("iam").then_some(account), path };
        let belongs = match kind {
            Kind::Bucket(bucket) => pattern.may_name(bucket, Target::Bucket) || pattern.may_name(bucket, Target::Object),
            _ => pattern.names_s3 || pattern.role_accounts.is_some() || may_be_foreign,
        };
        if belongs && !has_early_variable && pattern.path.fixed() != Some("") { Ok(pattern) } else { Err(invalid()) }
    }

    /// False if it certainly names neither `bucket` (for `Target::Bucket`) nor one of its objects (for `Target::Object`).
    fn may_name(&self, bucket: &str, target: Target) -> bool {
        let prefix = self.path.prefix();
        let is_open = self.path.fixed().is_none() && bucket.starts_with(prefix);
        let is_within = |rest: &str| if target == Target::Object { rest.starts_with('/') } else { rest.is_empty() };
        self.names_s3 && (is_open || prefix.strip_prefix(bucket).is_some_and(is_within))
    }

    fn names(&self, inquiry: &Inquiry<'_>, negated: bool) -> Truth {
        let is_of = |owner: &str| self.role_accounts.as_ref().is_some_and(|accounts| accounts.matches_name(owner));
        let is_of_kind = match (inquiry.iam, inquiry.ask.resource) {
            (Some(iam), _) => is_of(iam.owner),
            (None, Resource::Role(account, _)) => is_of(&account.to_string()),
            (None, Resource::All | Resource::Bucket(_) | Resource::Object(..)) => self.names_s3,
        };
        if !is_of_kind {
            return Truth::No;
        }
        let matches = if inquiry.is_of_prefix { Pattern::matches_all_with } else { Pattern::matches };
        Truth::any(inquiry.resource_paths().map(|text| self.path.judge(inquiry, negated, |path| matches(path, text, &inquiry.budget))))
    }
}
