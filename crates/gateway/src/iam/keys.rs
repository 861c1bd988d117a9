//! The access keys of users. `Expiration` and `Description` are additions to AWS's calls.

use std::sync::Arc;

use control::directory::accounts::KeyOwner;
use control::directory::iam::{Entity, KeyExpiry};
use control::{Identity, KeyChange, KeyDescription, KeyUse, SALT_BYTES};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::call::{Answer, Call, missing, over_limit, within};
use crate::gate::signing::format_iso;
use crate::sts::answer::{Fault, elements};
use ::keys::secret_keys::{self, ACCESS_KEY_BYTES};

/// As in AWS: one in use, and its successor.
const KEYS_MAX: usize = 2;

/// The result lacks what [`issued`] adds.
pub(super) fn create(call: &mut Call<'_>, user: &Entity) -> Answer {
    refuse_root(user)?;
    let expiry = given_expiry(call)?.unwrap_or_default();
    if expiry.has_passed(call.now_ms) {
        return Err(Fault::invalid("Expiration must be in the future."));
    }
    if call.directory.keys_of_users().get(&user.row()).is_some_and(|keys| keys.len() >= KEYS_MAX) {
        return Err(over_limit(&format!("a user has at most {KEYS_MAX} access keys: delete one first")));
    }
    let (mut random, mut salt) = ([0; ACCESS_KEY_BYTES], [0; SALT_BYTES]);
    runtime::entropy::fill(&mut random);
    runtime::entropy::fill(&mut salt);
    let access_key = secret_keys::access_key(random);
    call.edit.put(&access_key, &owner(user));
    call.edit.put_unless_default(call.directory, &access_key, &expiry);
    let description = describe(call, &access_key)?.unwrap_or_default();
    call.key = Some(KeyChange::Issue { access_key, label: user.name.clone(), salt });
    Ok(of_user(user, expiry, &description))
}

/// The result of CreateAccessKey, from what [`create`] returned.
pub(super) fn issued(of_user: &str, identity: &Identity, secret_key: &str) -> String {
    within("AccessKey", &[of_user, &of_identity(identity), &elements(&[("SecretAccessKey", secret_key)])].concat())
}

pub(super) fn list(call: &mut Call<'_>, user: &Entity) -> Answer {
    let (directory, owner) = (call.directory, owner(user));
    let own = call.identities.iter().filter(|identity| directory.get::<KeyOwner>(&identity.access_key).as_deref() == Some(&owner));
    let item = |it: &Identity| {
        let description = KeyDescription::of(directory, &it.access_key);
        (it.access_key.clone(), of_user(user, directory.key_expiry(&it.access_key), &description) + &of_identity(it))
    };
    let items = own.map(item).collect();
    call.listing("AccessKeyMetadata", items)
}

pub(super) fn update(call: &mut Call<'_>, user: &Entity) -> Answer {
    let access_key = given_key(call, user)?;
    let (status, expiry) = (call.given.choice("Status", &["Active", "Inactive"])?, given_expiry(call)?);
    let description = describe(call, &access_key)?;
    if status.is_none() && expiry.is_none() && description.is_none() {
        return Err(Fault::invalid("The parameter Status, Expiration or Description is required."));
    }
    if let Some(expiry) = expiry {
        call.edit.put_unless_default(call.directory, &access_key, &expiry);
    }
    call.key = status.map(|status| KeyChange::SetEnabled { access_key, enabled: status == "Active" });
    Ok(String::new())
}

pub(super) fn delete(call: &mut Call<'_>, user: &Entity) -> Answer {
    call.key = Some(KeyChange::Remove { access_key: given_key(call, user)? });
    Ok(String::new())
}

/// The owner of the key in `AccessKeyId`, if that is in the caller's account.
pub(super) fn given_owner(call: &Call<'_>) -> Option<Arc<KeyOwner>> {
    call.directory.get::<KeyOwner>(call.given.peek("AccessKeyId")?).filter(|owner| owner.account == call.account)
}

/// The result of GetAccessKeyLastUsed, without what [`last_use`] adds.
pub(super) fn name_holder(call: &mut Call<'_>, user: &Entity) -> Answer {
    let owner = given_owner(call);
    call.given.required("AccessKeyId")?;
    owner.map(|_| unless_empty("UserName", &user.name)).ok_or_else(|| missing("The account has no access key with this id."))
}

/// As in AWS, a key without a recorded use has no date, and `N/A` for the rest.
pub(super) fn last_use(used: Option<&KeyUse>, region: &str) -> String {
    let fields = match used {
        Some(used) => elements(&[("LastUsedDate", &format_iso(used.at_ms)), ("ServiceName", used.api.name()), ("Region", region)]),
        None => elements(&[("ServiceName", "N/A"), ("Region", "N/A")]),
    };
    within("AccessKeyLastUsed", &fields)
}

/// Gives the key the call's `Description`, if it has one. An empty one removes the present one.
fn describe(call: &mut Call<'_>, access_key: &str) -> Result<Option<KeyDescription>, Fault> {
    let Some(text) = call.given.take("Description") else { return Ok(None) };
    let description = KeyDescription::new(&text).map_err(|why| Fault::invalid(format!("Nothing was changed: {why}.")))?;
    description.put(call.directory, call.edit, access_key);
    Ok(Some(description))
}

fn owner(user: &Entity) -> KeyOwner {
    KeyOwner { account: user.account, user: Some(user.name.clone()).filter(|name| !name.is_empty()) }
}

fn refuse_root(user: &Entity) -> Result<(), Fault> {
    if user.name.is_empty() {
        return Err(Fault::forbidden(
            "AccessDenied",
            "Only the operator makes and changes the keys of an account's root. Give a UserName.",
        ));
    }
    Ok(())
}

/// The key in `AccessKeyId`. One of another user gets the same answer as one that does not exist.
fn given_key(call: &mut Call<'_>, user: &Entity) -> Result<String, Fault> {
    refuse_root(user)?;
    let access_key = call.given.required("AccessKeyId")?;
    if call.directory.get::<KeyOwner>(&access_key).as_deref() != Some(&owner(user)) {
        return Err(missing(format!("The {user} has no access key with this id.")));
    }
    Ok(access_key)
}

/// An empty `Expiration` means never. Fractions of a second are dropped.
fn given_expiry(call: &mut Call<'_>) -> Result<Option<KeyExpiry>, Fault> {
    let Some(text) = call.given.take("Expiration") else { return Ok(None) };
    let at_s = OffsetDateTime::parse(&text, &Rfc3339).ok().and_then(|at| u64::try_from(at.unix_timestamp()).ok());
    match at_s.map(|at_s| at_s * 1000).filter(|at_ms| !format_iso(*at_ms).is_empty()) {
        None if !text.is_empty() => Err(Fault::invalid("Expiration must be a time such as 2030-01-31T12:00:00Z, or empty for none.")),
        at_ms => Ok(Some(KeyExpiry { at_ms })),
    }
}

fn of_user(user: &Entity, expiry: KeyExpiry, description: &KeyDescription) -> String {
    let expiration = expiry.at_ms.map(format_iso).unwrap_or_default();
    unless_empty("UserName", &user.name) + &unless_empty("Expiration", &expiration) + &unless_empty("Description", description.text())
}

fn unless_empty(name: &str, text: &str) -> String {
    if text.is_empty() { String::new() } else { elements(&[(name, text)]) }
}

fn of_identity(identity: &Identity) -> String {
    let status = if identity.enabled { "Active" } else { "Inactive" };
    elements(&[("AccessKeyId", &identity.access_key), ("Status", status), ("CreateDate", &format_iso(identity.created_ms))])
}
