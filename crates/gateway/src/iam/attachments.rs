//! What gives a user, group or role its rights: attached policies, inline policies, and the groups of a user.

use access::unmarked;
use control::directory::iam::{Attachment, Entity, EntityKind, Profile};

use super::call::{Answer, Call, OPERATOR, arn, encoded, entry_of, missing, over_limit, policy_at};
use super::parameters::title;
use crate::sts::answer::{Fault, elements};

pub(super) fn join(call: &mut Call<'_>, group: &Entity) -> Answer {
    let user = call.named(EntityKind::User)?;
    call.check_exists(&user)?;
    add(call, &user, Attachment::Group(&group.name).to_string())
}

pub(super) fn leave(call: &mut Call<'_>, group: &Entity) -> Answer {
    let user = call.named(EntityKind::User)?;
    call.check_exists(&user)?;
    let mut entries = call.attachments(&user)?;
    entries.retain(|entry| Attachment::parse(entry) != Attachment::Group(&group.name));
    set(call, &user, entries)
}

pub(super) fn attach(call: &mut Call<'_>, holder: &Entity) -> Answer {
    let policy = given_policy(call)?;
    call.check_exists(&policy)?;
    add(call, holder, entry_of(&policy))
}

pub(super) fn detach(call: &mut Call<'_>, holder: &Entity) -> Answer {
    let policy = given_policy(call)?;
    remove(call, holder, &entry_of(&policy), &format!("The {policy} is not attached to the {holder}."))
}

pub(super) fn list_attached(call: &mut Call<'_>, holder: &Entity) -> Answer {
    let policy = |entry: &String| match Attachment::parse(entry) {
        Attachment::Operator(name) => Some(Entity::new(OPERATOR, EntityKind::Policy, name)),
        Attachment::Account(name) => Some(Entity::new(holder.account, EntityKind::Policy, name)),
        _ => None,
    };
    let all = call.attachments(holder)?.iter().filter_map(policy).collect();
    let item = |policy: &Entity| (arn(policy), elements(&[("PolicyName", &policy.name), ("PolicyArn", &arn(policy))]));
    let items = call.under_prefix(all).iter().map(item).collect();
    call.listing("AttachedPolicies", items)
}

pub(super) fn put_inline(call: &mut Call<'_>, holder: &Entity) -> Answer {
    let (name, text) = (call.given.name(EntityKind::Policy)?, call.policy_document()?);
    let others: usize = call.profile(holder).inline.iter().filter(|(own, _)| **own != name).map(|(_, text)| unmarked(text).len()).sum();
    if others + unmarked(&text).len() > Profile::INLINE_BYTES_MAX {
        return Err(over_limit(&format!("the inline policies of the {holder} have at most {} bytes together", Profile::INLINE_BYTES_MAX)));
    }
    add(call, holder, Attachment::Inline(&name).to_string())?;
    call.change_profile(holder, |profile| drop(profile.inline.insert(name, text)));
    Ok(String::new())
}

pub(super) fn get_inline(call: &mut Call<'_>, holder: &Entity) -> Answer {
    let (name, profile) = (call.given.name(EntityKind::Policy)?, call.profile(holder));
    let text = profile.inline.get(&name).ok_or_else(|| missing(no_inline(holder, &name)))?;
    Ok(elements(&[(&format!("{}Name", title(holder.kind)), &holder.name), ("PolicyName", &name), ("PolicyDocument", &encoded(text))]))
}

pub(super) fn delete_inline(call: &mut Call<'_>, holder: &Entity) -> Answer {
    let name = call.given.name(EntityKind::Policy)?;
    remove(call, holder, &Attachment::Inline(&name).to_string(), &no_inline(holder, &name))
}

pub(super) fn list_inline(call: &mut Call<'_>, holder: &Entity) -> Answer {
    // A name has no character that XML escapes.
    let names = call.profile(holder).inline.keys().map(|name| (name.clone(), name.clone())).collect();
    call.listing("PolicyNames", names)
}

fn no_inline(holder: &Entity, name: &str) -> String {
    format!("The {holder} has no inline policy {name}.")
}

fn given_policy(call: &mut Call<'_>) -> Result<Entity, Fault> {
    let policy = policy_at(&call.given.required("PolicyArn")?)?;
    if ![call.account, OPERATOR].contains(&policy.account) {
        return Err(Fault::forbidden("AccessDenied", "A policy of another account cannot be attached or detached."));
    }
    Ok(policy)
}

fn add(call: &mut Call<'_>, holder: &Entity, entry: String) -> Answer {
    let mut entries = call.attachments(holder)?;
    if entries.contains(&entry) {
        return Ok(String::new());
    }
    entries.push(entry);
    set(call, holder, entries)
}

fn remove(call: &mut Call<'_>, holder: &Entity, entry: &str, otherwise: &str) -> Answer {
    let mut entries = call.attachments(holder)?;
    let place = entries.iter().position(|own| own == entry).ok_or_else(|| missing(otherwise))?;
    entries.remove(place);
    set(call, holder, entries)
}

fn set(call: &mut Call<'_>, holder: &Entity, entries: Vec<String>) -> Answer {
    match call.edit.set_attachments(call.directory, holder, entries) {
        Ok(()) => Ok(String::new()),
        Err(control::Error::Refused(why)) => Err(over_limit(&why)),
        Err(other) => Err(over_limit(&other.to_string())),
    }
}
