//! Managed policies and their versions: the account's own, and the operator's, which have one version and cannot be changed here.

use std::collections::BTreeSet;

use control::directory::accounts::StoredPolicy;
use control::directory::iam::{AccountPolicy, Entity, EntityKind};

use super::call::{
    Answer, Call, Holders, OPERATOR, arn, encoded, entry_of, in_use, members, missing, over_limit, path, unreadable, within,
};
use super::parameters::title;
use super::{entities, tags};
use crate::gate::signing::format_iso;
use crate::sts::answer::{Fault, elements};

const VERSIONS_MAX: usize = 5;
/// With [`access::iam_ready_made`], the ready-made policies that are listed even if nothing has them.
const READY_MADE: [&str; 3] = ["full", "read-only", "read-write"];
const USAGES: [&str; 2] = ["PermissionsPolicy", "PermissionsBoundary"];

pub(super) fn create(call: &mut Call<'_>, policy: &Entity) -> Answer {
    entities::begin(call, policy)?;
    let mut row = only_version(call.now_ms, call.policy_document()?);
    row.id = runtime::entropy::u64().to_be_bytes();
    call.edit.put(&policy.row(), &row);
    get(call, policy)
}

pub(super) fn get(call: &mut Call<'_>, policy: &Entity) -> Answer {
    let described = describe(call, policy, &call.directory.holders(call.account))?;
    Ok(within("Policy", &(described + &tags::describe(&call.profile(policy)))))
}

pub(super) fn list(call: &mut Call<'_>, _: &Entity) -> Answer {
    let (scope, holders) = (call.given.choice("Scope", &["All", "AWS", "Local"])?, call.directory.holders(call.account));
    let mut all = if scope == Some("AWS") { Vec::new() } else { call.directory.entities(call.account, EntityKind::Policy) };
    if scope != Some("Local") {
        let mut names: BTreeSet<String> = call.directory.all::<StoredPolicy>().into_iter().map(|(name, _)| name).collect();
        names.extend(READY_MADE.into_iter().chain(access::iam_ready_made()).map(str::to_owned));
        names.extend(holders.keys().filter(|entry| access::ready_made(entry).is_some()).cloned());
        names.retain(|name| call.is_offered(name, &holders));
        all.extend(names.iter().map(|name| Entity::new(OPERATOR, EntityKind::Policy, name)));
    }
    let (only_attached, usage) = (call.given.flag("OnlyAttached")?, call.given.choice("PolicyUsageFilter", &USAGES)?);
    all.retain(|policy| usage != Some(USAGES[1]) && (holders.contains_key(&entry_of(policy)) || !(only_attached || usage.is_some())));
    let items = call.under_prefix(all).into_iter().map(|policy| (arn(&policy), policy)).collect();
    let (page, rest) = call.page(items)?;
    let described: Result<Vec<String>, Fault> = page.iter().map(|policy| describe(call, policy, &holders)).collect();
    Ok(members("Policies", described?) + &rest)
}

pub(super) fn delete(call: &mut Call<'_>, policy: &Entity) -> Answer {
    if let Some(holder) = call.directory.holders(call.account).get(&entry_of(policy)).and_then(|all| all.first()) {
        return Err(in_use(format!("The {policy} cannot be deleted: detach it from the {holder} first.")));
    }
    if row(call, policy)?.versions.len() > 1 {
        return Err(in_use(format!("The {policy} cannot be deleted: delete the versions other than its default first.")));
    }
    call.edit.remove_entity(policy);
    Ok(String::new())
}

pub(super) fn list_holders(call: &mut Call<'_>, policy: &Entity) -> Answer {
    let filter = call.given.choice("EntityFilter", &["User", "Role", "Group", "LocalManagedPolicy", "AWSManagedPolicy"])?;
    let is_boundary = call.given.choice("PolicyUsageFilter", &USAGES)? == Some(USAGES[1]);
    let mut holders = call.directory.holders(call.account).remove(&entry_of(policy)).unwrap_or_default();
    holders.retain(|holder| !is_boundary && filter.is_none_or(|kind| kind == title(holder.kind)));
    let items = call.under_prefix(holders).into_iter().map(|holder| (holder.arn(), holder)).collect();
    let (page, rest) = call.page(items)?;
    let list = |kind: EntityKind| {
        let (title, of_kind) = (title(kind), page.iter().filter(|holder| holder.kind == kind));
        let (name, id) = (format!("{title}Name"), format!("{title}Id"));
        members(&format!("Policy{title}s"), of_kind.map(|it| elements(&[(&name, &it.name), (&id, &call.edit.id_of(call.directory, it))])))
    };
    Ok([EntityKind::Group, EntityKind::User, EntityKind::Role].map(list).concat() + &rest)
}

pub(super) fn create_version(call: &mut Call<'_>, policy: &Entity) -> Answer {
    let (mut row, text) = (row(call, policy)?, call.policy_document()?);
    if row.versions.len() >= VERSIONS_MAX {
        return Err(over_limit(&format!("a policy has at most {VERSIONS_MAX} versions: delete one first")));
    }
    row.latest += 1;
    row.versions.insert(row.latest, (call.now_ms, text));
    if call.given.flag("SetAsDefault")? {
        row.default = row.latest;
    }
    call.edit.put(&policy.row(), &row);
    Ok(within("PolicyVersion", &describe_version(&row, row.latest)))
}

pub(super) fn get_version(call: &mut Call<'_>, policy: &Entity) -> Answer {
    let (row, number) = given_version(call, policy)?;
    Ok(within("PolicyVersion", &(elements(&[("Document", &encoded(&row.versions[&number].1))]) + &describe_version(&row, number))))
}

/// The newest comes first.
pub(super) fn list_versions(call: &mut Call<'_>, policy: &Entity) -> Answer {
    let row = row(call, policy)?;
    let items = row.versions.keys().map(|number| (format!("{:020}", u64::MAX - number), describe_version(&row, *number))).collect();
    call.listing("Versions", items)
}

pub(super) fn delete_version(call: &mut Call<'_>, policy: &Entity) -> Answer {
    let (mut row, number) = given_version(call, policy)?;
    if number == row.default {
        return Err(in_use("The default version cannot be deleted: make another the default first, or delete the policy."));
    }
    row.versions.remove(&number);
    call.edit.put(&policy.row(), &row);
    Ok(String::new())
}

pub(super) fn set_default_version(call: &mut Call<'_>, policy: &Entity) -> Answer {
    let (mut row, number) = given_version(call, policy)?;
    row.default = number;
    call.edit.put(&policy.row(), &row);
    Ok(String::new())
}

fn only_version(created_ms: u64, text: String) -> AccountPolicy {
    let mut row = AccountPolicy::default();
    (row.default, row.latest, row.versions) = (1, 1, [(1, (created_ms, text))].into());
    row
}

/// As it is after this call.
fn row(call: &Call<'_>, policy: &Entity) -> Result<AccountPolicy, Fault> {
    let row = match policy.account {
        OPERATOR => call.directory.policy_text(&policy.name).map(|text| only_version(0, text)),
        _ => call.edit.after::<AccountPolicy>(call.directory, &policy.row()).as_deref().cloned(),
    };
    row.ok_or_else(|| unreadable(policy))
}

/// The policy, and the number in `VersionId`, which it has.
fn given_version(call: &mut Call<'_>, policy: &Entity) -> Result<(AccountPolicy, u64), Fault> {
    let (id, row) = (call.given.required("VersionId")?, row(call, policy)?);
    let number = row.versions.keys().copied().find(|number| format!("v{number}") == id);
    Ok((row, number.ok_or_else(|| missing(format!("The {policy} has no version {id:.32}.")))?))
}

fn describe_version(row: &AccountPolicy, number: u64) -> String {
    let (id, is_default) = (format!("v{number}"), (number == row.default).to_string());
    elements(&[("VersionId", &id), ("IsDefaultVersion", &is_default), ("CreateDate", &format_iso(row.versions[&number].0))])
}

/// Its elements, without its tags. Only the holders in the caller's account are counted.
fn describe(call: &Call<'_>, policy: &Entity, holders: &Holders) -> Answer {
    let (row, profile) = (row(call, policy)?, call.profile(policy));
    let updated_ms = row.versions.values().map(|(created_ms, _)| *created_ms).max().unwrap_or_default();
    let mut xml = elements(&[
        ("PolicyName", &policy.name),
        ("PolicyId", &call.edit.id_of(call.directory, policy)),
        ("Arn", &arn(policy)),
        ("Path", path(&profile)),
        ("DefaultVersionId", &format!("v{}", row.default)),
        ("AttachmentCount", &holders.get(&entry_of(policy)).map_or(0, Vec::len).to_string()),
        ("PermissionsBoundaryUsageCount", "0"),
        ("IsAttachable", "true"),
        ("CreateDate", &format_iso(profile.created_ms)),
        ("UpdateDate", &format_iso(updated_ms)),
    ]);
    if !profile.description.is_empty() {
        xml += &elements(&[("Description", &profile.description)]);
    }
    Ok(xml)
}
