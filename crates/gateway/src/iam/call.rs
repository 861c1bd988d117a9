//! One call against one directory, and what the answers of all actions share. Pure, but for drawing ids.

use std::collections::BTreeMap;
use std::sync::Arc;

use access::{AccountId, Caller, DocumentError, IamAction, Kind, Policy};
use control::directory::accounts::StoredPolicy;
use control::directory::iam::{Attachment, Entity, EntityKind, Profile};
use control::{Directory, Edit, Identity, KeyChange};
use http::StatusCode;
use percent_encoding::utf8_percent_encode;

use super::parameters::Parameters;
use crate::gate::query::SIGNED;
use crate::sts::answer::{Fault, elements};

/// The account of the operator's policies, which ARNs call `aws`. No other has this number.
pub(super) const OPERATOR: AccountId = AccountId(0);
const ITEMS: u32 = 100;
const ITEMS_MAX: u32 = 1000;

/// The XML of a result.
pub(super) type Answer = Result<String, Fault>;

/// The users, groups and roles of the caller's account, by attachment.
pub(super) type Holders = BTreeMap<String, Vec<Entity>>;

/// What an action works with. Its writes count only if it succeeds.
pub(super) struct Call<'a> {
    pub action: IamAction,
    pub given: Parameters,
    pub caller: &'a Caller,
    /// The caller's.
    pub account: AccountId,
    pub directory: &'a Directory,
    pub edit: &'a mut Edit,
    /// Of all accounts. Fetched only for ListAccessKeys.
    pub identities: &'a [Identity],
    pub now_ms: u64,
    pub key: Option<KeyChange>,
}

impl Call<'_> {
    /// The entity that the parameter for its kind names. It need not exist.
    pub(super) fn named(&mut self, kind: EntityKind) -> Result<Entity, Fault> {
        Ok(Entity::new(self.account, kind, &self.given.name(kind)?))
    }

    pub(super) fn check_exists(&self, entity: &Entity) -> Result<(), Fault> {
        let exists = match entity.account {
            OPERATOR => self.is_offered(&entity.name, &self.directory.holders(self.account)),
            _ => self.directory.has(entity),
        };
        exists.ok_or_else(|| missing(format!("The {} with name {} cannot be found.", entity.kind.name(), entity.name)))
    }

    /// Whether the caller's account, which has `holders`, sees the operator's policy `name`. A stored one may have been written for another
    /// tenant, and name its buckets. So besides the first account, only one that has it sees it.
    pub(super) fn is_offered(&self, name: &str, holders: &Holders) -> bool {
        match self.directory.get::<StoredPolicy>(name) {
            Some(_) => self.account == AccountId::FIRST || holders.contains_key(name),
            None => access::ready_made(name).is_some(),
        }
    }

    /// The entries of a user, group or role that exists.
    pub(super) fn attachments(&self, holder: &Entity) -> Result<Vec<String>, Fault> {
        self.directory.attachments(holder).ok_or_else(|| unreadable(holder))
    }

    /// Change the profile of `entity`, as earlier steps of this call have left it.
    pub(super) fn change_profile(&mut self, entity: &Entity, change: impl FnOnce(&mut Profile)) {
        let before = self.profile(entity);
        let mut profile = Profile::clone(&before);
        change(&mut profile);
        if profile != *before {
            self.edit.put(&entity.profile_row(), &profile);
        }
    }

    /// As it is after this call.
    pub(super) fn profile(&self, entity: &Entity) -> Arc<Profile> {
        self.edit.after(self.directory, &entity.profile_row()).unwrap_or_default()
    }

    /// Those of `entities` whose path begins with `PathPrefix`.
    pub(super) fn under_prefix(&mut self, mut entities: Vec<Entity>) -> Vec<Entity> {
        let prefix = self.given.take("PathPrefix").unwrap_or_default();
        entities.retain(|entity| path(&self.directory.profile(entity)).starts_with(&prefix));
        entities
    }

    /// The document in `PolicyDocument`, as it is stored.
    pub(super) fn policy_document(&mut self) -> Result<String, Fault> {
        let text = self.given.required("PolicyDocument")?;
        let stored = Kind::Identity.stored_form(&text).into_owned();
        let checked = Policy::parse_with_iam(&text).map(|policy| policy.text_to_store(&stored));
        checked.map_err(|error| malformed(&error, stored.len() > access::IDENTITY_POLICY_BYTES_MAX))
    }

    /// The items that `Marker` and `MaxItems` ask for, in the order of their keys, and the elements that say how to go on. A marker is
    /// the last key of a page, so a change between two pages neither repeats nor hides another item.
    pub(super) fn page<T>(&mut self, mut items: Vec<(String, T)>) -> Result<(Vec<T>, String), Fault> {
        let count = self.given.number("MaxItems", 1..=ITEMS_MAX)?.unwrap_or(ITEMS) as usize;
        let marker = self.given.take("Marker").unwrap_or_default();
        items.retain(|(key, _)| *key > marker);
        items.sort_by(|one, other| one.0.cmp(&other.0));
        let rest = if items.len() > count {
            elements(&[("IsTruncated", "true"), ("Marker", &items[count - 1].0)])
        } else {
            elements(&[("IsTruncated", "false")])
        };
        Ok((items.into_iter().take(count).map(|(_, item)| item).collect(), rest))
    }

    /// One page of `items`, which are keys and the XML of members, as the list `name`.
    pub(super) fn listing(&mut self, name: &str, items: Vec<(String, String)>) -> Answer {
        let (page, rest) = self.page(items)?;
        Ok(members(name, page) + &rest)
    }
}

/// Whether an action writes.
pub(super) fn is_change(action: IamAction) -> bool {
    !action.name().starts_with("Get") && !action.name().starts_with("List")
}

/// The policy that `arn` names, in any account. It need not exist.
pub(super) fn policy_at(arn: &str) -> Result<Entity, Fault> {
    let policy = arn.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(":policy/")).and_then(|(owner, name)| {
        let account = if owner == "aws" { OPERATOR } else { AccountId::parse(owner).filter(|account| *account != OPERATOR)? };
        // `group:NAME` must not pass for a policy.
        let is_name = (1..=128).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'/')
            && Attachment::parse(name) == Attachment::Operator(name);
        is_name.then(|| Entity::new(account, EntityKind::Policy, name))
    });
    policy.ok_or_else(|| Fault::bad("InvalidInput", "PolicyArn must look like arn:aws:iam::ACCOUNT:policy/NAME, without a path."))
}

/// How a holder has `policy`.
pub(super) fn entry_of(policy: &Entity) -> String {
    if policy.account == OPERATOR { policy.name.clone() } else { Attachment::Account(&policy.name).to_string() }
}

pub(super) fn arn(entity: &Entity) -> String {
    if entity.account == OPERATOR { format!("arn:aws:iam::aws:policy/{}", entity.name) } else { entity.arn() }
}

pub(super) fn path(profile: &Profile) -> &str {
    if profile.path.is_empty() { "/" } else { &profile.path }
}

/// A document as answers have it.
pub(super) fn encoded(text: &str) -> String {
    utf8_percent_encode(access::unmarked(text), SIGNED).to_string()
}

/// The element `name` around `xml`.
pub(super) fn within(name: &str, xml: &str) -> String {
    format!("<{name}>{xml}</{name}>")
}

/// The list `name` of these pieces of XML.
pub(super) fn members(name: &str, items: impl IntoIterator<Item = String>) -> String {
    within(name, &items.into_iter().map(|item| within("member", &item)).collect::<String>())
}

pub(super) fn missing(message: impl Into<String>) -> Fault {
    Fault::new(StatusCode::NOT_FOUND, "NoSuchEntity", message)
}

pub(super) fn in_use(message: impl Into<String>) -> Fault {
    Fault::new(StatusCode::CONFLICT, "DeleteConflict", message)
}

/// `why` is a clause.
pub(super) fn over_limit(why: &str) -> Fault {
    Fault::new(StatusCode::CONFLICT, "LimitExceeded", format!("Nothing was changed: {why}."))
}

pub(super) fn malformed(error: &DocumentError, is_too_long: bool) -> Fault {
    if is_too_long { over_limit(&error.to_string()) } else { Fault::bad("MalformedPolicyDocument", error.to_string()) }
}

pub(super) fn unreadable(entity: &Entity) -> Fault {
    Fault::new(StatusCode::INTERNAL_SERVER_ERROR, "ServiceFailure", format!("The {entity} cannot be read. Please tell the operator."))
}
