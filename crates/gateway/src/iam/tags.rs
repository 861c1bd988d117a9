//! The tags of users, roles and policies. Those of a caller are the values of `aws:PrincipalTag`.

use control::directory::iam::{Entity, EntityKind, Profile};

use super::call::{Answer, Call, members, over_limit};
use crate::sts::answer::{Fault, elements};

const TAGS_MAX: usize = 50;
const KEY_CHARACTERS_MAX: usize = 128;
const VALUE_CHARACTERS_MAX: usize = 256;

pub(super) fn add(call: &mut Call<'_>, entity: &Entity) -> Answer {
    let (keys, values) = (call.given.list("Tags", ".Key"), call.given.list("Tags", ".Value"));
    if keys.len() != values.len() {
        return Err(Fault::invalid("Each tag needs a Key and a Value."));
    }
    let fits = |text: &str, max: usize| text.chars().count() <= max && !text.chars().any(char::is_control);
    let mut tags = call.profile(entity).tags.clone();
    for (place, (key, value)) in keys.iter().zip(values).enumerate() {
        if key.is_empty() || !fits(key, KEY_CHARACTERS_MAX) || !fits(&value, VALUE_CHARACTERS_MAX) {
            let rule =
                format!("A tag has a key of 1 to {KEY_CHARACTERS_MAX} and a value of up to {VALUE_CHARACTERS_MAX} printable characters.");
            return Err(Fault::invalid(rule));
        }
        if key.to_lowercase().starts_with("aws:") || keys[..place].iter().any(|other| is_same(entity, other, key)) {
            return Err(Fault::bad("InvalidInput", "The key of a tag cannot begin with aws:, or occur twice."));
        }
        tags.retain(|own, _| !is_same(entity, own, key));
        tags.insert(key.clone(), value);
    }
    if tags.len() > TAGS_MAX {
        return Err(over_limit(&format!("a {} has at most {TAGS_MAX} tags", entity.kind.name())));
    }
    call.change_profile(entity, |profile| profile.tags = tags);
    Ok(String::new())
}

pub(super) fn remove(call: &mut Call<'_>, entity: &Entity) -> Answer {
    let keys = call.given.list("TagKeys", "");
    call.change_profile(entity, |profile| profile.tags.retain(|own, _| !keys.iter().any(|key| is_same(entity, own, key))));
    Ok(String::new())
}

pub(super) fn list(call: &mut Call<'_>, entity: &Entity) -> Answer {
    let items = call.profile(entity).tags.iter().map(|(key, value)| (key.clone(), one(key, value))).collect();
    call.listing("Tags", items)
}

/// The element `Tags`, if there are any.
pub(super) fn describe(profile: &Profile) -> String {
    if profile.tags.is_empty() { String::new() } else { members("Tags", profile.tags.iter().map(|(key, value)| one(key, value))) }
}

fn one(key: &str, value: &str) -> String {
    elements(&[("Key", key), ("Value", value)])
}

/// As in AWS, case matters only in the keys of a policy's tags.
fn is_same(entity: &Entity, one: &str, other: &str) -> bool {
    one == other || (entity.kind != EntityKind::Policy && one.to_lowercase() == other.to_lowercase())
}
