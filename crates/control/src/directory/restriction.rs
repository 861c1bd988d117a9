//! What a user is left with when a key is restricted: the policies that the operator names, and every Deny that bound the key.
//!
//! Always holds: no other Allow stays. Deny statements are copied into inline policies, since a group or a policy that stayed attached
//! could gain an Allow later. If a Deny cannot be kept, the restriction is refused.

use crate::Error;
use crate::directory::iam::{AccountPolicy, Attachment, Entity, EntityKind, Profile};
use crate::directory::{Directory, Edit};
use access::{Policy, only_denials};
use std::collections::BTreeSet;

pub(crate) struct Restriction<'a> {
    directory: &'a Directory,
    user: &'a Entity,
    entries: BTreeSet<String>,
    profile: Profile,
}

/// One policy of a user or of one of its groups.
struct HeldPolicy {
    entry: String,
    text: String,
}

impl<'a> Restriction<'a> {
    /// Leaves `user`, which need not exist, these attachments and its denials.
    pub(crate) fn new(directory: &'a Directory, user: &'a Entity, entries: Vec<String>) -> Result<Restriction<'a>, Error> {
        directory.check_case(user)?;
        directory.check_attachments(user, &entries)?;
        let mut profile = Profile::clone(&directory.profile(user));
        profile.inline.retain(|name, _| entries.contains(&Attachment::Inline(name).to_string()));
        let mut restriction = Restriction { directory, user, entries: entries.into_iter().collect(), profile };
        restriction.keep_denials_of(user)?;
        Ok(restriction)
    }

    /// The key comes from `former`. Its path and tags come along, since the Deny of any bucket may select them.
    pub(crate) fn inherit(&mut self, former: &Entity) -> Result<(), Error> {
        let (theirs, own) = (self.directory.profile(former), &mut self.profile);
        if !self.directory.has(self.user) {
            (own.path, own.tags) = (theirs.path.clone(), theirs.tags.clone());
        }
        if (theirs.path.len() > 1 && theirs.path != own.path) || theirs.tags.iter().any(|(name, value)| own.tags.get(name) != Some(value)) {
            let user = self.user;
            return Err(Error::Refused(format!(
                "the {user} lacks the path or a tag of the {former}, which a Deny may select: name a new user"
            )));
        }
        self.keep_denials_of(former)
    }

    /// Whether the user has exactly these rights already.
    pub(crate) fn changes_nothing(&self) -> bool {
        self.directory.attachments(self.user).is_some_and(|present| present.iter().eq(&self.entries))
            && *self.directory.profile(self.user) == self.profile
    }

    pub(crate) fn write(self, edit: &mut Edit) -> Result<(), Error> {
        edit.set_attachments(self.directory, self.user, self.entries.into_iter().collect())
            .map_err(|error| Error::Refused(format!("{error}, and each Deny of the key is kept: detach what it no longer needs")))?;
        if *self.directory.profile(self.user) != self.profile {
            edit.put(&self.user.profile_row(), &self.profile);
        }
        Ok(())
    }

    fn keep_denials_of(&mut self, holder: &Entity) -> Result<(), Error> {
        for entry in self.directory.attachments(holder).unwrap_or_default() {
            self.keep(holder, &entry).map_err(|why| {
                Error::Refused(format!(
                    "a Deny in {entry} of the {holder} cannot be kept: {why}. Name a policy that only denies with --policy, and \
                     take any other away with `keepstone policy detach`"
                ))
            })?;
        }
        Ok(())
    }

    fn keep(&mut self, holder: &Entity, entry: &str) -> Result<(), String> {
        let is_inline = |entry: &str| matches!(Attachment::parse(entry), Attachment::Inline(_));
        if self.entries.contains(entry) && (holder == self.user || !is_inline(entry)) {
            return Ok(());
        }
        let policies = self.policies(holder, entry).ok_or("it cannot be read")?;
        for policy in policies {
            let is_named = !is_inline(&policy.entry) && self.entries.contains(&policy.entry);
            let Some(denials) = only_denials(&policy.text).filter(|_| !is_named) else { continue };
            if let Attachment::Inline(name) = Attachment::parse(entry) {
                self.add_inline(name, denials)?;
            } else {
                self.add_inline(&format!("deny-of-{:.50}", entry.replace(':', "-")), denials)?;
            }
        }
        Ok(())
    }

    /// Those that `holder` has by `entry`. `None` if one is missing.
    fn policies(&self, holder: &Entity, entry: &str) -> Option<Vec<HeldPolicy>> {
        let (directory, entity) = (self.directory, |kind, name| Entity::new(holder.account, kind, name));
        let text = match Attachment::parse(entry) {
            Attachment::Operator(name) => directory.marked_policy_text(name)?,
            Attachment::Account(name) => directory.get::<AccountPolicy>(&entity(EntityKind::Policy, name).row())?.marked_text()?.to_owned(),
            Attachment::Inline(name) => directory.profile(holder).inline.get(name)?.clone(),
            Attachment::Group(name) => {
                let group = (holder.kind == EntityKind::User).then(|| entity(EntityKind::Group, name))?;
                let each: Option<Vec<_>> = directory.attachments(&group)?.iter().map(|entry| self.policies(&group, entry)).collect();
                return Some(each?.into_iter().flatten().collect());
            }
        };
        Some(vec![HeldPolicy { entry: entry.to_owned(), text }])
    }

    /// If another document has the name, a number is added to it.
    fn add_inline(&mut self, name: &str, text: String) -> Result<(), String> {
        // The copy keeps the reading of its original: a new mark could lift a Deny.
        Policy::parse_with_iam(&text)
            .and_then(|policy| policy.text_to_store(&text, self.directory.level()))
            .map_err(|error| format!("it is not valid as an inline policy ({error})"))?;
        let inline = &mut self.profile.inline;
        let mut names = [name.to_owned()].into_iter().chain((2..).map(|number| format!("{name:.60}-{number}")));
        let name = names.find(|name| inline.get(name).is_none_or(|present| *present == text)).expect("the numbers never end");
        self.entries.insert(Attachment::Inline(&name).to_string());
        inline.insert(name, text);
        if inline.values().map(|text| access::unmarked(text).len()).sum::<usize>() > Profile::INLINE_BYTES_MAX {
            return Err(format!("the inline policies of a user have at most {} bytes together", Profile::INLINE_BYTES_MAX));
        }
        Ok(())
    }
}
