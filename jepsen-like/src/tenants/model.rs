//! [`Account`]: what IAM calls do to one account, and the rights that follow, by AWS's documented rules.

use std::collections::{BTreeMap, BTreeSet};

pub(super) const USER: &str = "User";
pub(super) const GROUP: &str = "Group";
pub(super) const POLICY: &str = "Policy";

const MISSING: &str = "NoSuchEntity";
const TAKEN: &str = "EntityAlreadyExists";
const IN_USE: &str = "DeleteConflict";

/// A user, a group or a managed policy. All accounts use the same names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Entity {
    pub kind: &'static str,
    pub name: &'static str,
}

/// A policy of one statement. Its patterns have `*` only at their end. A resource that is no ARN or `*` is one of IAM in the own account.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Document {
    pub effect: &'static str,
    pub action: &'static str,
    pub resource: &'static str,
}

/// Keys are numbered across all accounts.
pub(super) type KeyNumber = usize;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Call {
    /// Only a policy has a document.
    Create(Entity, Option<Document>),
    Delete(Entity),
    /// A user joins a group, or a user or a group gets a managed policy.
    Link(Entity, Entity),
    Unlink(Entity, Entity),
    PutInline(Entity, Document),
    DeleteInline(Entity),
    /// Without a number if no answer has shown the key.
    CreateKey(Entity, Option<KeyNumber>),
    SetKeyActive(Entity, KeyNumber, bool),
    DeleteKey(Entity, KeyNumber),
    /// All of a kind.
    List(&'static str),
    ListLinks(Entity, &'static str),
    ListInline(Entity),
    ListKeys(Entity),
}

/// The sorted lines of a listing, none for a change, or an error code.
pub(super) type Outcome = Result<Vec<String>, String>;

/// The name of every inline policy.
pub(super) const INLINE: &str = "own";

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Holdings {
    /// A managed policy's document, or the inline policy.
    pub document: Option<Document>,
    pub links: BTreeSet<Entity>,
    /// Whether each is active.
    pub keys: BTreeMap<KeyNumber, bool>,
    pub unseen_keys: usize,
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Account(pub BTreeMap<Entity, Holdings>);

impl Account {
    /// A refused call changes nothing.
    pub(super) fn apply(&mut self, call: Call) -> Outcome {
        let mut lines = match call {
            Call::List(kind) => names(self.0.keys(), kind),
            Call::ListLinks(of, kind) => names(&self.of(of)?.links, kind),
            Call::ListInline(of) => self.of(of)?.document.iter().map(|_| INLINE.to_owned()).collect(),
            Call::ListKeys(user) => {
                let own = self.of(user)?;
                let unseen = (0..own.unseen_keys).map(|_| key_line(None, true));
                own.keys.iter().map(|(number, is_active)| key_line(Some(*number), *is_active)).chain(unseen).collect()
            }
            _ => self.change(call).map(|()| Vec::new())?,
        };
        lines.sort();
        Ok(lines)
    }

    fn change(&mut self, call: Call) -> Result<(), &'static str> {
        match call {
            Call::Create(entity, _) if self.0.contains_key(&entity) => return Err(TAKEN),
            Call::Create(entity, document) => self.0.extend([(entity, Holdings { document, ..Holdings::default() })]),
            Call::Delete(entity) => {
                let holds = *self.of(entity)? != Holdings::default() && entity.kind != POLICY;
                if holds || self.0.values().any(|other| other.links.contains(&entity)) {
                    return Err(IN_USE);
                }
                self.0.remove(&entity);
            }
            Call::Link(from, to) => {
                self.of(to)?;
                self.of(from)?.links.insert(to);
            }
            Call::Unlink(from, to) => {
                self.of(to)?;
                // To leave a group twice is no error.
                if !self.of(from)?.links.remove(&to) && to.kind == POLICY {
                    return Err(MISSING);
                }
            }
            Call::PutInline(of, document) => self.of(of)?.document = Some(document),
            Call::DeleteInline(of) => self.of(of)?.document.take().map(|_| ()).ok_or(MISSING)?,
            Call::CreateKey(user, Some(number)) => self.of(user)?.keys.extend([(number, true)]),
            Call::CreateKey(user, None) => self.of(user)?.unseen_keys += 1,
            Call::SetKeyActive(user, number, is_active) => *self.of(user)?.keys.get_mut(&number).ok_or(MISSING)? = is_active,
            Call::DeleteKey(user, number) => self.of(user)?.keys.remove(&number).map(|_| ()).ok_or(MISSING)?,
            Call::List(_) | Call::ListLinks(..) | Call::ListInline(_) | Call::ListKeys(_) => {}
        }
        Ok(())
    }

    fn of(&mut self, entity: Entity) -> Result<&mut Holdings, &'static str> {
        self.0.get_mut(&entity).ok_or(MISSING)
    }

    pub(super) fn is_active(&self, key: KeyNumber) -> bool {
        self.0.values().any(|own| own.keys.get(&key) == Some(&true))
    }

    /// Whether a policy of `user` or of its groups allows it, and none denies it.
    pub(super) fn allows(&self, user: Entity, action: &str, resource: &str) -> bool {
        let applies = |document: &Document| covers(document.action, action) && covers(document.resource, resource);
        let effects: Vec<&str> = self.documents(user).into_iter().filter(applies).map(|document| document.effect).collect();
        effects.contains(&"Allow") && !effects.contains(&"Deny")
    }

    fn documents(&self, entity: Entity) -> Vec<Document> {
        let Some(own) = self.0.get(&entity) else { return Vec::new() };
        own.document.into_iter().chain(own.links.iter().flat_map(|linked| self.documents(*linked))).collect()
    }
}

impl Call {
    pub(super) fn is_listing(self) -> bool {
        matches!(self, Call::List(_) | Call::ListLinks(..) | Call::ListInline(_) | Call::ListKeys(_))
    }

    /// Its name, without `iam:`.
    pub(super) fn action(self) -> String {
        match self {
            Call::Create(entity, _) => format!("Create{}", entity.kind),
            Call::Delete(entity) => format!("Delete{}", entity.kind),
            Call::Link(_, to) if to.kind == GROUP => "AddUserToGroup".to_owned(),
            Call::Unlink(_, to) if to.kind == GROUP => "RemoveUserFromGroup".to_owned(),
            Call::Link(from, _) => format!("Attach{}Policy", from.kind),
            Call::Unlink(from, _) => format!("Detach{}Policy", from.kind),
            Call::PutInline(of, _) => format!("Put{}Policy", of.kind),
            Call::DeleteInline(of) => format!("Delete{}Policy", of.kind),
            Call::CreateKey(..) => "CreateAccessKey".to_owned(),
            Call::SetKeyActive(..) => "UpdateAccessKey".to_owned(),
            Call::DeleteKey(..) => "DeleteAccessKey".to_owned(),
            Call::List(POLICY) => "ListPolicies".to_owned(),
            Call::List(kind) => format!("List{kind}s"),
            Call::ListLinks(_, GROUP) => "ListGroupsForUser".to_owned(),
            Call::ListLinks(of, _) => format!("ListAttached{}Policies", of.kind),
            Call::ListInline(of) => format!("List{}Policies", of.kind),
            Call::ListKeys(_) => "ListAccessKeys".to_owned(),
        }
    }

    /// The entity on which the caller needs the action. A change of members is one of the group.
    pub(super) fn subject(self) -> Option<Entity> {
        match self {
            Call::List(_) => None,
            Call::Link(_, to) | Call::Unlink(_, to) if to.kind == GROUP => Some(to),
            Call::Create(entity, _)
            | Call::Delete(entity)
            | Call::Link(entity, _)
            | Call::Unlink(entity, _)
            | Call::PutInline(entity, _)
            | Call::DeleteInline(entity)
            | Call::CreateKey(entity, _)
            | Call::SetKeyActive(entity, ..)
            | Call::DeleteKey(entity, _)
            | Call::ListLinks(entity, _)
            | Call::ListInline(entity)
            | Call::ListKeys(entity) => Some(entity),
        }
    }
}

impl Entity {
    /// The end of its ARN.
    pub(super) fn resource(self) -> String {
        format!("{}/{}", self.kind.to_lowercase(), self.name)
    }
}

/// A key in a listing.
pub(super) fn key_line(number: Option<KeyNumber>, is_active: bool) -> String {
    format!("key {number:?}, active: {is_active}")
}

fn names<'a>(entities: impl IntoIterator<Item = &'a Entity>, kind: &str) -> Vec<String> {
    entities.into_iter().filter(|entity| entity.kind == kind).map(|entity| entity.name.to_owned()).collect()
}

fn covers(pattern: &str, text: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == text, |start| text.starts_with(start))
}
