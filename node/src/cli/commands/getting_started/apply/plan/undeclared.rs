//! Names the part of the [surplus](super::surplus) that is never pruned: settings of buckets, accounts and keys, and things that grant
//! nothing on their own.
//!
//! Always holds: it adds remarks, and no step. Each key of the file's tables has a counterpart here or in `surplus.rs`, unless leaving that
//! key out already changes the store, as it does for a webhook's token.

use super::{Owner, Plan};
use crate::cli::Failure;
use crate::cli::commands::getting_started::apply::bucket::DeclaredBucket;
use crate::cli::commands::getting_started::apply::events;
use crate::cli::commands::getting_started::apply::quota::DeclaredQuota;
use crate::cli::commands::getting_started::apply::step::Step;
use crate::cli::commands::permissions::quota;
use access::AccountId;
use control::directory::accounts::{Account, StoredPolicy};
use control::directory::tenants::Quota;
use control::{BucketView, KeyDescription};
use keys::event_target::Target;
use metadata::{BucketLock, DefaultRetention, LockMode, Period};
use node_local::plural::count;
use protocol::Versioning;
use std::collections::{BTreeMap, BTreeSet};

/// What a bucket has beyond its declaration, apart from its policy and its lifecycle.
pub(super) struct BucketRemark {
    pub text: String,
    /// The file names the bucket, or the bucket grants or sends something. A start prints only the first remarks, so these come early.
    pub is_urgent: bool,
}

impl Plan<'_> {
    /// `None` if there is nothing to say. `tags` is their number.
    pub(super) fn bucket_remark(
        &self,
        declared: Option<&DeclaredBucket>,
        view: &BucketView,
        tags: usize,
    ) -> Result<Option<BucketRemark>, Failure> {
        let nothing = DeclaredBucket::default();
        let bucket = declared.unwrap_or(&nothing);
        let mut kept = exposing_settings(bucket, view)?;
        let is_urgent = declared.is_some() || !kept.is_empty();
        kept.extend(protecting_settings(bucket, view)?);
        kept.extend(undeclared_quota(bucket.quota, self.directory.bucket_quota(view.bucket.id)));
        kept.extend((tags > 0 && !bucket.declares("tagging")).then(|| count(tags as u64, "tag")));
        let name = &view.bucket.name;
        let text = match declared {
            _ if !kept.is_empty() => format!("bucket {name} keeps what is not declared: {}", kept.join("; ")),
            None => format!("bucket {name}{} is not declared, and stays", self.place(view.owner())),
            Some(_) => return Ok(None),
        };
        Ok(Some(BucketRemark { text, is_urgent }))
    }

    pub(super) fn name_undeclared_accounts(&mut self) {
        let id_of = |name: &str| Some(self.directory.account_named(name)?.id);
        let declared = BTreeMap::from_iter(self.declaration.account.iter().filter_map(|account| Some((id_of(&account.name)?, account))));
        // The first account exists without a row, and without being declared.
        let rows = self.directory.all::<Account>();
        let ids = BTreeSet::from_iter(rows.iter().map(|(_, account)| account.id).chain([AccountId::FIRST]));
        for account in ids.into_iter().filter_map(|id| self.directory.account(id)) {
            let name = &account.name;
            let declared_quota = declared.get(&account.id).map(|declared| declared.quota);
            match undeclared_quota(declared_quota.unwrap_or_default(), self.directory.account_quota(account.id)) {
                Some(quota) => self.remarks.push(format!("account {name} keeps what is not declared: {quota}")),
                None if declared_quota.is_none() && account.id != AccountId::FIRST => {
                    self.remarks.push(format!("account {name} is not declared, and stays"));
                }
                None => {}
            }
        }
    }

    pub(super) fn name_undeclared_webhooks(&mut self) {
        let declared = self.declaration.webhook.iter().filter_map(|webhook| match self.owner(webhook.account.as_deref()) {
            Ok(Owner::Present(account)) => Some(Target::row_name(account, &webhook.name)),
            _ => None,
        });
        let declared = BTreeSet::from_iter(declared);
        for (row, target) in self.directory.all::<Target>().into_iter().filter(|(row, _)| !declared.contains(row)) {
            let Some((account, name)) = row.split_once('/') else { continue };
            let place = self.directory.account_named(account).map(|account| self.place(account.id)).unwrap_or_default();
            let host = &target.host;
            self.remarks
                .push(format!("webhook {name}{place} (at {host}) is not declared, and stays: `keepstone webhook remove` removes it"));
        }
    }

    pub(super) fn name_undeclared_policies(&mut self) {
        let declared = BTreeSet::from_iter(self.declaration.policy.iter().map(|policy| &policy.name));
        for (name, _) in self.directory.all::<StoredPolicy>().into_iter().filter(|(name, _)| !declared.contains(name)) {
            self.remarks.push(format!("policy {name} is not declared, and stays: `keepstone policy remove` removes it"));
        }
    }

    pub(super) fn name_undeclared_descriptions(&mut self) {
        // A key that is created again loses its description.
        let removed = self.steps.iter().filter_map(|(_, step)| if let Step::RemoveKey(key) = step { Some(&key.access_key) } else { None });
        let removed = BTreeSet::from_iter(removed);
        for key in self.declaration.key.iter().filter(|key| key.description.is_none() && !removed.contains(&key.access_key)) {
            let description = KeyDescription::of(&self.directory, &key.access_key);
            if !description.text().is_empty() {
                self.remarks.push(format!("key {} keeps what is not declared: the description {:?}", key.access_key, description.text()));
            }
        }
    }
}

/// The undeclared settings by which others may reach the bucket, or learn of its objects.
fn exposing_settings(declared: &DeclaredBucket, view: &BucketView) -> Result<Vec<String>, Failure> {
    let access = &view.access;
    let has_acls = access.ownership_in_force().acls_count();
    let kept = [
        (has_acls && access.acl.is_public(), "a PUBLIC ACL"),
        (has_acls, "ACLs, by which it and its objects may grant rights"),
        (access.cors.is_some() && !declared.declares("cors"), "CORS rules"),
        (access.website.is_some() && !declared.declares("website"), "a website"),
        (declared.events.is_none() && !events::stored(view)?.is_empty(), "events"),
        (access.replication.as_ref().is_some_and(|replication| !replication.remotes.is_empty()), "replication to another store"),
        (access.replication.as_ref().is_some_and(|replication| !replication.senders.is_empty()), "keys that may write replicas"),
    ];
    Ok(kept.into_iter().filter(|(is_kept, _)| *is_kept).map(|(_, what)| what.to_owned()).collect())
}

/// Undeclared retention, Object Lock, versioning and encryption.
fn protecting_settings(declared: &DeclaredBucket, view: &BucketView) -> Result<Vec<String>, Failure> {
    let lock = view.access.lock.as_deref().map(protocol::wire::decode::<BucketLock>).transpose()?;
    let retention = lock.and_then(|lock| lock.default).filter(|_| !declared.declares("object-lock"));
    let mut kept = Vec::from_iter(retention.map(describe_retention));
    kept.extend((lock.is_some() && declared.object_lock.is_none()).then(|| "Object Lock".to_owned()));
    match view.bucket.versioning {
        Versioning::Enabled if declared.versioning.is_none() => kept.push("versioning".to_owned()),
        Versioning::Suspended if declared.versioning.is_none() => kept.push("suspended versioning".to_owned()),
        _ => {}
    }
    if let Some(encryption) = view.access.encryption.as_ref().filter(|_| declared.encryption.is_none()) {
        let key = encryption.key_id.as_ref().map(|key| format!(" with the key {key:?}")).unwrap_or_default();
        kept.push(format!("default encryption{key}"));
    }
    Ok(kept)
}

fn describe_retention(DefaultRetention { mode, period }: DefaultRetention) -> String {
    let period = match period {
        Period::Days(days) => count(days.into(), "day"),
        Period::Years(years) => count(years.into(), "year"),
    };
    let mode = match mode {
        LockMode::Governance => "GOVERNANCE",
        LockMode::Compliance => "COMPLIANCE",
    };
    format!("a retention, by which new versions are LOCKED for {period} in {mode} mode")
}

fn undeclared_quota(declared: DeclaredQuota, present: Quota) -> Option<String> {
    let rest = declared.leaves(present);
    (rest != Quota::default()).then(|| format!("a quota of {}", quota::describe(rest)))
}
