//! Users, groups and roles themselves. Those that the operator made are among them.

use access::{Kind, Policy};
use control::directory::iam::{Attachment, Entity, EntityKind};
use control::directory::roles::{ROLE_DURATIONS_S, Role, SessionMark};
use http::StatusCode;

use super::call::{Answer, Call, encoded, in_use, malformed, members, over_limit, path, unreadable, within};
use super::parameters::title;
use super::tags;
use crate::gate::signing::format_iso;
use crate::sts::answer::{Fault, elements};

/// The longest session of a role for which none is given.
const ROLE_DURATION_S: u32 = 3600;

pub(super) fn create(call: &mut Call<'_>, entity: &Entity) -> Answer {
    begin(call, entity)?;
    if entity.kind == EntityKind::Role {
        let duration_s_max = call.given.number("MaxSessionDuration", ROLE_DURATIONS_S)?.unwrap_or(ROLE_DURATION_S);
        let role = Role { trust: String::new(), policies: Vec::new(), duration_s_max, mark: SessionMark::draw() };
        put_trust(call, entity, role, "AssumeRolePolicyDocument")?;
    } else {
        call.edit.set_attachments(call.directory, entity, Vec::new()).map_err(|error| over_limit(&error.to_string()))?;
    }
    get(call, entity)
}

/// Checks that the name is free, and writes the profile of a new entity of any kind.
pub(super) fn begin(call: &mut Call<'_>, entity: &Entity) -> Result<(), Fault> {
    let namesake = call.directory.entities(call.account, entity.kind).into_iter().find(|own| own.name.eq_ignore_ascii_case(&entity.name));
    if let Some(namesake) = namesake {
        return Err(Fault::new(StatusCode::CONFLICT, "EntityAlreadyExists", format!("The {namesake} already exists.")));
    }
    let has_description = matches!(entity.kind, EntityKind::Role | EntityKind::Policy);
    let description = if has_description { call.given.description()? } else { None };
    let (path, created_ms) = (call.given.path("Path")?, call.now_ms);
    call.change_profile(entity, |profile| {
        (profile.path, profile.description, profile.created_ms) = (path.unwrap_or_default(), description.unwrap_or_default(), created_ms);
    });
    if entity.kind != EntityKind::Group {
        tags::add(call, entity)?;
    }
    Ok(())
}

pub(super) fn get(call: &mut Call<'_>, entity: &Entity) -> Answer {
    if entity.name.is_empty() {
        let (id, arn) = (call.account.to_string(), call.caller.principal.arn());
        return Ok(within("User", &elements(&[("UserId", &id), ("Arn", &arn), ("CreateDate", &format_iso(0))])));
    }
    Ok(within(&title(entity.kind), &(describe(call, entity) + &tags::describe(&call.profile(entity)))))
}

pub(super) fn get_group(call: &mut Call<'_>, group: &Entity) -> Answer {
    let users = members_of(call, group);
    Ok(get(call, group)? + &listing(call, EntityKind::User, users)?)
}

pub(super) fn list(call: &mut Call<'_>, every: &Entity) -> Answer {
    let all = call.directory.entities(call.account, every.kind);
    let chosen = call.under_prefix(all);
    listing(call, every.kind, chosen)
}

pub(super) fn list_groups_of(call: &mut Call<'_>, user: &Entity) -> Answer {
    let group = |entry: &String| match Attachment::parse(entry) {
        Attachment::Group(name) => Some(Entity::new(user.account, EntityKind::Group, name)),
        _ => None,
    };
    let groups = call.attachments(user)?.iter().filter_map(group).collect();
    listing(call, EntityKind::Group, groups)
}

/// Of a user or group.
pub(super) fn update(call: &mut Call<'_>, entity: &Entity) -> Answer {
    if call.given.take(&format!("New{}Name", title(entity.kind))).is_some_and(|name| name != entity.name) {
        return Err(Fault::not_implemented("A name cannot be changed, because policies refer to it. Create another, and delete this one."));
    }
    if let Some(path) = call.given.path("NewPath")? {
        call.change_profile(entity, |profile| profile.path = path);
    }
    Ok(String::new())
}

pub(super) fn update_role(call: &mut Call<'_>, entity: &Entity) -> Answer {
    if let Some(duration_s_max) = call.given.number("MaxSessionDuration", ROLE_DURATIONS_S)? {
        let role = Role { duration_s_max, ..role(call, entity)? };
        call.edit.put(&entity.row(), &role);
    }
    if let Some(description) = call.given.description()? {
        call.change_profile(entity, |profile| profile.description = description);
    }
    Ok(String::new())
}

pub(super) fn update_role_description(call: &mut Call<'_>, entity: &Entity) -> Answer {
    let description = call.given.description()?.ok_or_else(|| Fault::invalid("The parameter Description is required."))?;
    call.change_profile(entity, |profile| profile.description = description);
    get(call, entity)
}

pub(super) fn update_trust(call: &mut Call<'_>, entity: &Entity) -> Answer {
    let role = role(call, entity)?;
    put_trust(call, entity, role, "PolicyDocument").map(|()| String::new())
}

pub(super) fn delete(call: &mut Call<'_>, entity: &Entity) -> Answer {
    let obstacle = match (entity.kind, call.attachments(entity)?.first().map(|entry| Attachment::parse(entry))) {
        (_, Some(Attachment::Group(_))) => Some("remove it from its groups"),
        (_, Some(Attachment::Inline(_))) => Some("delete its inline policies"),
        (_, Some(_)) => Some("detach its policies"),
        (EntityKind::User, None) if call.directory.keys_of_users().contains_key(&entity.row()) => Some("delete its access keys"),
        (EntityKind::Group, None) if !members_of(call, entity).is_empty() => Some("remove its users"),
        (_, None) => None,
    };
    if let Some(remedy) = obstacle {
        return Err(in_use(format!("The {entity} cannot be deleted: {remedy} first.")));
    }
    call.edit.remove_entity(entity);
    Ok(String::new())
}

fn role(call: &Call<'_>, entity: &Entity) -> Result<Role, Fault> {
    call.directory.get::<Role>(&entity.row()).as_deref().cloned().ok_or_else(|| unreadable(entity))
}

/// Write `role` with the trust policy in `parameter`.
fn put_trust(call: &mut Call<'_>, entity: &Entity, role: Role, parameter: &str) -> Result<(), Fault> {
    let text = call.given.required(parameter)?;
    let stored = Kind::Trust.stored_form(&text).into_owned();
    let trust = Policy::parse(Kind::Trust, &text).map_err(|error| malformed(&error, stored.len() > access::TRUST_POLICY_BYTES_MAX))?;
    if let Some(open) = trust.open_trust() {
        return Err(Fault::bad("MalformedPolicyDocument", open.to_string()));
    }
    call.edit.put_trusting_role(call.directory, &entity.row(), &Role { trust: stored, ..role }, &trust).map_err(|error| match error {
        control::Error::Refused(why) => Fault::bad("MalformedPolicyDocument", why),
        _ => unreadable(entity),
    })
}

fn members_of(call: &Call<'_>, group: &Entity) -> Vec<Entity> {
    call.directory.holders(call.account).remove(&Attachment::Group(&group.name).to_string()).unwrap_or_default()
}

fn listing(call: &mut Call<'_>, kind: EntityKind, entities: Vec<Entity>) -> Answer {
    let (page, rest) = call.page(entities.into_iter().map(|entity| (entity.name.clone(), entity)).collect())?;
    Ok(members(&(title(kind) + "s"), page.iter().map(|entity| describe(call, entity))) + &rest)
}

/// Its elements after this call, without its tags.
fn describe(call: &Call<'_>, entity: &Entity) -> String {
    let (profile, title) = (call.profile(entity), title(entity.kind));
    let mut xml = elements(&[
        ("Path", path(&profile)),
        (&format!("{title}Name"), &entity.name),
        (&format!("{title}Id"), &call.edit.id_of(call.directory, entity)),
        ("Arn", &entity.arn()),
        ("CreateDate", &format_iso(profile.created_ms)),
    ]);
    if let Some(role) = call.edit.after::<Role>(call.directory, &entity.row()).filter(|_| entity.kind == EntityKind::Role) {
        // A role that is being created is bound to the present holders of its names.
        let bound = if call.directory.has(entity) { call.directory.trust_bound(entity.account, &entity.name) } else { u64::MAX };
        let trust = encoded(&call.directory.shown_policy(&role.trust, bound));
        xml += &elements(&[("AssumeRolePolicyDocument", &trust), ("MaxSessionDuration", &role.duration_s_max.to_string())]);
    }
    if !profile.description.is_empty() {
        xml += &elements(&[("Description", &profile.description)]);
    }
    xml
}
