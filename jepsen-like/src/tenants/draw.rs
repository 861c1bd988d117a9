//! Draws IAM calls over few names, so that they meet: most change something, some are refused.

use super::model::{Account, Call, Document, Entity, GROUP, KeyNumber, POLICY, USER};
use crate::workload::Draws;

pub(super) const USERS: [Entity; 3] =
    [Entity { kind: USER, name: "ann" }, Entity { kind: USER, name: "bob" }, Entity { kind: USER, name: "cy" }];
const GROUPS: [Entity; 2] = [Entity { kind: GROUP, name: "red" }, Entity { kind: GROUP, name: "blue" }];
pub(super) const POLICIES: [Entity; 2] = [Entity { kind: POLICY, name: "one" }, Entity { kind: POLICY, name: "two" }];

/// Effect, action and resource. The buckets of all tenants begin with `tenant-`.
const DOCUMENTS: [(&str, &str, &str); 11] = [
    ("Allow", "s3:ListBucket", "*"),
    ("Allow", "s3:*", "arn:aws:s3:::tenant-*"),
    ("Allow", "s3:DeleteObject", "arn:aws:s3:::tenant-*"),
    ("Allow", "s3:*", "arn:aws:s3:::elsewhere"),
    ("Allow", "*", "*"),
    ("Allow", "iam:*", "*"),
    ("Allow", "iam:List*", "*"),
    ("Allow", "iam:*", "user/ann"),
    ("Deny", "s3:ListBucket", "*"),
    ("Deny", "s3:Delete*", "*"),
    ("Deny", "iam:Delete*", "*"),
];

pub(super) fn one<T: Copy>(draws: &mut Draws, choices: &[T]) -> T {
    choices[draws.one_of(choices.len())]
}

/// A change, which mostly has an effect on `account`. `keys` were issued in all accounts.
pub(super) fn change(draws: &mut Draws, account: &Account, keys: usize) -> Call {
    let has_effect = |call: &Call| {
        let mut next = account.clone();
        next.apply(*call).is_ok() && next != *account
    };
    let tries = if draws.once_in(5) { 0 } else { 12 };
    let found = (0..tries).map(|_| any_change(draws, keys)).find(has_effect);
    found.unwrap_or_else(|| any_change(draws, keys))
}

fn any_change(draws: &mut Draws, keys: usize) -> Call {
    let (user, group, policy) = (one(draws, &USERS), one(draws, &GROUPS), one(draws, &POLICIES));
    let (effect, action, resource) = one(draws, &DOCUMENTS);
    let (document, holder) = (Document { effect, action, resource }, one(draws, &[user, group]));
    let (from, to) = one(draws, &[(user, group), (user, group), (user, policy), (group, policy)]);
    // The newest keys are the likeliest to exist.
    let key: Option<KeyNumber> = (keys > 0).then(|| keys - 1 - draws.one_of(keys.min(8)));
    match (draws.one_of(20), key) {
        (0..3, _) => Call::Create(holder, None),
        (3, _) => Call::Create(policy, Some(document)),
        (4, _) => Call::Delete(one(draws, &[user, group, policy])),
        (5..8, _) => Call::Link(from, to),
        (8, _) => Call::Unlink(from, to),
        (9..11, _) => Call::PutInline(holder, document),
        (11, _) => Call::DeleteInline(holder),
        (12..16, Some(key)) => Call::SetKeyActive(user, key, !draws.once_in(3)),
        (16, Some(key)) => Call::DeleteKey(user, key),
        _ => Call::CreateKey(user, None),
    }
}

pub(super) fn entity(draws: &mut Draws) -> Entity {
    one(draws, &[&USERS[..], &GROUPS[..], &POLICIES[..]].concat())
}

/// The next step in the removal of `entity` with all that keeps it.
pub(super) fn removal(account: &Account, entity: Entity) -> Call {
    let own = account.0.get(&entity).cloned().unwrap_or_default();
    let holder = account.0.iter().find(|(_, other)| other.links.contains(&entity));
    (own.keys.keys().next().map(|key| Call::DeleteKey(entity, *key)))
        .or(own.links.first().map(|to| Call::Unlink(entity, *to)))
        .or(holder.map(|(from, _)| Call::Unlink(*from, entity)))
        .or(own.document.filter(|_| entity.kind != POLICY).map(|_| Call::DeleteInline(entity)))
        .unwrap_or(Call::Delete(entity))
}

/// Together they show a whole account, but for its documents.
pub(super) fn listings() -> Vec<Call> {
    let of_users = USERS.into_iter().flat_map(|user| [Call::ListKeys(user), Call::ListLinks(user, GROUP)]);
    let of_holders = USERS.into_iter().chain(GROUPS).flat_map(|holder| [Call::ListInline(holder), Call::ListLinks(holder, POLICY)]);
    [USER, GROUP, POLICY].into_iter().map(Call::List).chain(of_users).chain(of_holders).collect()
}
