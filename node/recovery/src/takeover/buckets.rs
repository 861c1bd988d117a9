//! Plans buckets and their settings, except lifecycles, notifications and replication rules. A setting that has its default counts as not set.

use super::plan::{DIFFERS, NO_ACCOUNT, Planner, RowWrite, Step};
use access::{AccountId, Acl, Grantee, PublicAccessBlock};
use control::client::takeover::BucketSettings;
use control::directory::tenants::Quota;
use control::{AccessPart, BucketAccess, Directory, Row};
use gateway::takeover::{BucketChange, LogSetting};
use keys::remotes::Remote;
use protocol::{Versioning, wire};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Marks the bucket of the row's name as standing for its namesake in the cluster with this id. A disk format.
#[derive(Serialize, Deserialize)]
struct TakenBucket([u8; 16]);

impl Row for TakenBucket {
    const TABLE: &'static str = "taken-bucket";
    const ROWS_MAX: usize = 20_000;
}

/// A bucket of the backup whose settings are taken over.
pub(super) struct BucketPair<'a> {
    pub name: &'a str,
    /// In this cluster's terms.
    pub owner: AccountId,
    pub saved: &'a BucketSettings,
    /// `None` if it is to be created.
    pub here: Option<&'a BucketSettings>,
}

impl BucketPair<'_> {
    pub(super) fn step(&self, change: BucketChange) -> Step {
        Step::Bucket { name: self.name.to_owned(), owner: self.owner, change: Box::new(change) }
    }

    pub(super) fn what(&self, setting: &str) -> String {
        format!("{setting} of bucket {}", self.name)
    }

    pub(super) fn access_here(&self) -> Arc<BucketAccess> {
        self.here.map(|here| here.view.access.clone()).unwrap_or_default()
    }
}

impl<'a> Planner<'a> {
    /// The backup's bucket `name` beside this cluster's, or why its settings are left out.
    pub(super) fn pair(&self, name: &'a str) -> Result<BucketPair<'a>, String> {
        let (saved, here) = (self.saved.buckets.get(name).ok_or("the backup lacks it")?, self.here.buckets.get(name));
        let owner = self.translation.account(saved.view.owner()).ok_or(NO_ACCOUNT)?;
        match here.map(|here| here.view.owner()).filter(|other| *other != owner) {
            Some(other) => Err(format!("it belongs to the account {other} here, so all its settings are left out")),
            None if here.is_some_and(|here| !self.is_same_bucket(name, saved, here)) => {
                Err(format!("a bucket here has its name, and no link joins them. To give that its settings, add --same-bucket {name}"))
            }
            None => Ok(BucketPair { name, owner, saved, here }),
        }
    }

    /// A mere namesake has data of its own, which the backup's settings could publish, lock or expire.
    fn is_same_bucket(&self, name: &str, saved: &BucketSettings, here: &BucketSettings) -> bool {
        let leads_to = |(directory, from): (&Directory, &BucketSettings), (other, to): (&Directory, &BucketSettings)| {
            let rows = from.view.access.replication.iter().flat_map(|replication| &replication.remotes);
            let peer = Some((u128::from_be_bytes(*other.cluster()), to.view.bucket.id.0));
            rows.filter_map(|row| directory.get::<Remote>(row)).any(|remote| remote.peer == peer)
        };
        let (theirs, own) = ((&*self.saved.directory, saved), (&*self.here.directory, here));
        self.same_buckets.contains(name) || self.is_marked(name) || leads_to(theirs, own) || leads_to(own, theirs)
    }

    fn is_marked(&self, name: &str) -> bool {
        self.here.directory.get::<TakenBucket>(name).is_some_and(|mark| mark.0 == *self.saved.directory.cluster())
    }

    pub(super) fn plan_buckets(&mut self) {
        let (saved, same_buckets, mut pairs) = (self.saved, self.same_buckets, Vec::new());
        for (name, bucket) in &saved.buckets {
            let what = format!("bucket {name} of {}", self.label("account", &bucket.view.owner().to_string()));
            match self.pair(name) {
                Err(why) => self.conflict(what, &why),
                Ok(pair) => pairs.push((what, pair)),
            }
        }
        // The marks come first, so that a later run knows each bucket that this one creates.
        for (_, pair) in pairs.iter().filter(|(_, pair)| pair.here.is_none() || same_buckets.contains(pair.name)) {
            if !self.is_marked(pair.name) {
                let (mark, before) = (TakenBucket(*saved.directory.cluster()), self.here.directory.get::<TakenBucket>(pair.name));
                let step = Step::Row(RowWrite::new(pair.name.to_owned(), mark, before.as_deref()));
                match pair.here {
                    Some(_) => self.add(format!("a record that bucket {} stands for the backup's", pair.name), step),
                    None => self.steps.push(step),
                }
            }
        }
        for (what, pair) in &pairs {
            match pair.here {
                Some(_) => self.same(what.clone()),
                None => self.add(format!("{what}, EMPTY: a takeover brings no objects"), pair.step(BucketChange::Create)),
            }
        }
        for (_, pair) in &pairs {
            self.plan_protection(pair);
            self.plan_features(pair);
            self.plan_logging(pair);
            self.plan_permissions(pair);
        }
    }

    /// Nothing if the backup has the `default`.
    fn offer_setting<T: PartialEq>(
        &mut self,
        pair: &BucketPair<'_>,
        setting: &str,
        [default, saved, here]: [&T; 3],
        change: BucketChange,
    ) -> bool {
        saved == default || self.offer(pair.what(setting), (here != default).then_some(here == saved), pair.step(change))
    }

    fn offer_part<T: PartialEq + Clone>(
        &mut self,
        pair: &BucketPair<'_>,
        setting: &str,
        of: fn(&BucketAccess) -> &T,
        part: fn(T) -> AccessPart,
    ) {
        let (default, saved, here) = (BucketAccess::default(), of(&pair.saved.view.access), pair.access_here());
        self.offer_setting(pair, setting, [of(&default), saved, of(&here)], BucketChange::Access(part(saved.clone())));
    }

    fn plan_protection(&mut self, pair: &BucketPair<'_>) {
        let (saved, here) = (&pair.saved.view, pair.access_here());
        if here.replication.is_none() && saved.access.replication.as_ref().is_some_and(|replication| replication.rules.is_some()) {
            // Versions that are written before that could not be ordered with a remote's.
            self.add(pair.what("readiness for replication"), pair.step(BucketChange::Rank));
        }
        let versioning = saved.bucket.setting.unwrap_or(saved.bucket.versioning);
        let own = pair.here.map_or(Versioning::Unversioned, |here| here.view.bucket.versioning);
        let is_versioned =
            self.offer_setting(pair, "versioning", [&Versioning::Unversioned, &versioning, &own], BucketChange::Versioning(versioning));
        if let Some(lock) = &saved.access.lock {
            // A bucket that receives locked replicas has object lock, but often no default retention.
            let (what, bare) = (pair.what("object lock"), wire::encode(&metadata::BucketLock::default()));
            let is_same = here.lock.as_ref().filter(|own| **own != bare || *lock == bare).map(|own| own == lock || *lock == bare);
            match is_versioned {
                true => _ = self.offer(what, is_same, pair.step(BucketChange::Access(AccessPart::Lock(lock.clone())))),
                false => self.conflict(what, "its versioning is suspended here"),
            }
        }
        self.offer_part(pair, "default encryption", |access| &access.encryption, AccessPart::Encryption);
    }

    fn plan_features(&mut self, pair: &BucketPair<'_>) {
        let (none, tags) = (Vec::new(), &pair.saved.tags);
        self.offer_setting(pair, "tags", [&none, tags, pair.here.map_or(&none, |here| &here.tags)], BucketChange::Tags(tags.clone()));
        self.offer_part(pair, "CORS rules", |access| &access.cors, AccessPart::Cors);
        self.offer_part(pair, "website", |access| &access.website, AccessPart::Website);
        let quota = self.saved.directory.bucket_quota(pair.saved.view.bucket.id);
        if quota != Quota::default() {
            let own = pair.here.map(|here| self.here.directory.bucket_quota(here.view.bucket.id)).filter(|own| *own != Quota::default());
            self.offer(pair.what("quota"), own.map(|own| own == quota), Step::BucketQuota { name: pair.name.to_owned(), quota });
        }
    }

    fn plan_logging(&mut self, pair: &BucketPair<'_>) {
        let (Some(setting), saved) = (LogSetting::of(&pair.saved.view.access), self.saved) else { return };
        // Without this very incarnation the other cluster wrote no logs either.
        let (name, id) = setting.target();
        let Some((name, _)) = saved.buckets.get_key_value(name).filter(|(_, target)| target.view.bucket.id == id) else { return };
        let Ok(target) = self.pair(name) else { return self.conflict(pair.what("logging"), "its target bucket is left out") };
        let wanted = target.here.map(|here| setting.encode(here.view.bucket.id));
        let is_same = pair.access_here().logging.as_ref().map(|own| Some(own) == wanted.as_ref());
        self.offer(pair.what("logging"), is_same, pair.step(BucketChange::Logging(setting)));
    }

    fn plan_permissions(&mut self, pair: &BucketPair<'_>) {
        const BLOCKED: &str = "it is public, and the public access blocks differ";
        let (saved, here) = (&pair.saved.view, pair.access_here());
        let (theirs, own) = (saved.access.block.unwrap_or_default(), here.block.unwrap_or_default());
        if theirs != PublicAccessBlock::default() {
            let step = pair.step(BucketChange::Access(AccessPart::Block(Some(own.stricter(theirs)))));
            self.offer(pair.what("public access block"), (own.stricter(theirs) == own).then_some(true), step);
        }
        let of_account = self.saved.directory.account(saved.owner()).map(|account| account.block).unwrap_or_default();
        let may_be_public = self.blocks[&pair.owner].stricter(own).stricter(theirs) == of_account.stricter(theirs);
        self.offer_part(pair, "object ownership", |access| &access.ownership, AccessPart::Ownership);
        let acl = self.acl(&saved.access.acl);
        if acl.is_public() && !may_be_public && acl != here.acl {
            self.conflict(pair.what("ACL"), BLOCKED);
        } else {
            let setting = if acl.is_public() { "PUBLIC ACL" } else { "ACL" };
            self.offer_setting(pair, setting, [&Acl::default(), &acl, &here.acl], BucketChange::Access(AccessPart::Acl(acl.clone())));
        }
        let Some((text, policy)) = marked_policy(saved) else { return };
        let (what, wanted) =
            (pair.what(if policy.is_public() { "PUBLIC policy" } else { "policy" }), self.bound_policy(&text, policy.bound()));
        let denials = if policy.has_denial() { ". Without it, its DENIALS do not restrict the keys that are taken over" } else { "" };
        let present = pair.here.and_then(|here| marked_policy(&here.view));
        match present.map(|(text, own)| self.is_same_policy(&text, own.bound(), &wanted)) {
            None if policy.is_public() && !may_be_public => self.conflict(what, &format!("{BLOCKED}{denials}")),
            Some(false) => self.conflict(what, &format!("{DIFFERS}{denials}")),
            is_same => _ = self.offer(what, is_same, pair.step(BucketChange::Access(self.takeover.bound_policy(&wanted)))),
        }
    }

    fn acl(&self, saved: &Acl) -> Acl {
        let (mut acl, account) = (saved.clone(), |id: AccountId| self.translation.grantee(id));
        acl.owner = acl.owner.map(account);
        for grant in acl.grants.iter_mut().flatten() {
            if let Grantee::Account(id) = &mut grant.grantee {
                *id = account(*id);
            }
        }
        acl
    }
}

/// The text of a bucket's policy with its mark, and the policy.
fn marked_policy(view: &control::BucketView) -> Option<(String, &access::Policy)> {
    let (text, policy) = view.access.policy.as_ref().zip(view.policy.as_deref())?;
    Some((access::marked_if(policy.is_marked(), text), policy))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_bytes_of_a_mark_stay_as_documented() {
        assert_eq!(protocol::wire::encode(&super::TakenBucket([7; 16])), [&[1][..], &[7; 16]].concat());
    }
}
