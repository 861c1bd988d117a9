//! The model's buckets: their lives, attempts and settings (`docs/internals/placement.md`).

use super::{Ids, Outcome, ask, malformed, refused, same, shows};
use access::AccountId;
use consensus::rows::MemoryRows;
use control::commands::{Command, Query, Reply};
use control::directory::ClusterStanding;
use control::root::Counters;
use control::rows::replication::{BucketReplication, ReplicationChange};
use control::{AccessPart, Bootstrap, Bucket, BucketAccess, BucketLifecycle, BucketState, Error, Tags, refusals};
use protocol::{BucketId, Lifecycle, Versioning, wire};
use std::collections::BTreeMap;

/// Most partitions of a bucket, and most buckets in an answer.
const PARTITIONS_MAX: usize = 4;
/// The same if its id has the bit [`WIDE`].
const WIDE_PARTITIONS_MAX: usize = 16;
const WIDE: u64 = 1 << 52;
const PAGE_MAX: usize = 1000;

#[derive(Default)]
pub struct BucketRows {
    pub rows: BTreeMap<String, BucketRow>,
}

/// A bucket with all that goes when it goes.
#[derive(Clone, PartialEq)]
pub struct BucketRow {
    pub bucket: Bucket,
    tags: Tags,
    lifecycle: Lifecycle,
    next_lifecycle: Option<Lifecycle>,
    access: BucketAccess,
    replication: Option<BucketReplication>,
}

/// The bucket that `command` is about.
pub(super) fn name_in(command: &Command) -> Option<String> {
    match command {
        Command::BeginCreateBucket { name, .. }
        | Command::BeginBucket { name, .. }
        | Command::FinishCreateBucket { name, .. }
        | Command::BeginDeleteBucket { name }
        | Command::FinishDeleteBucket { name, .. }
        | Command::BeginSetVersioning { name, .. }
        | Command::FinishSetVersioning { name, .. }
        | Command::SetBucketTags { name, .. }
        | Command::BeginSetLifecycle { name, .. }
        | Command::FinishSetLifecycle { name, .. }
        | Command::TakeOverBucket { name, .. }
        | Command::SetBucketAccess { name, .. }
        | Command::FinishSpreading { name, .. } => Some(name.clone()),
        Command::InBucket { command, .. } => name_in(&wire::decode(command).ok()?),
        _ => None,
    }
}

impl BucketRows {
    /// Apply `command` and return its reply; `None` if it is about no bucket.
    pub(super) fn predict(
        &mut self,
        command: &Command,
        founded: &Bootstrap,
        has_access: bool,
        ids: &mut Ids,
        said: &Outcome,
    ) -> Option<Outcome> {
        let name = name_in(command)?;
        let id = self.rows.get(&name).map(|row| row.bucket.id);
        let (owner, created_ms, access) = match command {
            Command::BeginBucket { .. } | Command::SetBucketAccess { .. } if !has_access => return Some(Err(refused())),
            Command::InBucket { id: meant, .. } | Command::SetBucketAccess { id: meant, .. } if id != Some(*meant) => {
                return Some(Err(Error::NoSuchBucket));
            }
            Command::InBucket { command, .. } => return self.predict(&wire::decode(command).ok()?, founded, has_access, ids, said),
            // Accounts and grants are not modelled here.
            Command::BeginBucket { owner, settings, .. }
                if matches!(said, Err(Error::Refused(_)))
                    && (*owner != AccountId::FIRST || settings.acl != BucketAccess::default().acl) =>
            {
                return Some(Err(refused()));
            }
            Command::BeginBucket { owner, created_ms, settings, .. } => (owner.to_string(), *created_ms, (**settings).clone()),
            Command::BeginCreateBucket { owner, created_ms, .. } => (owner.clone(), *created_ms, BucketAccess::default()),
            _ => return Some(self.change(&name, command, ids, said)),
        };
        if name.is_empty() || name.len() > 255 {
            return Some(Err(refused()));
        }
        let count = self.rows.len() as u64;
        let Some(row) = self.rows.get_mut(&name) else {
            let (id, partitions) = match said {
                Err(Error::TooManyBuckets { limit }) if count >= *limit => return Some(Err(Error::TooManyBuckets { limit: *limit })),
                Ok(Reply::Bucket(bucket)) => (bucket.id.0, bucket.partitions.without_children().to_vec()),
                _ => (0, Vec::new()),
            };
            let is_sound = partitions.len()
                == founded.partitions.len().min(if id & WIDE == 0 { PARTITIONS_MAX } else { WIDE_PARTITIONS_MAX })
                && partitions.is_sorted_by(|one, next| one < next)
                && partitions.iter().all(|group| founded.partitions.contains(group));
            ids.bucket = (id & !WIDE).max(ids.bucket + 1);
            let bucket = Bucket {
                name: name.clone(),
                id: BucketId(ids.bucket | (id & WIDE)),
                owner,
                created_ms,
                state: BucketState::Creating,
                attempt: ids.next_attempt(said),
                partitions: if is_sound { partitions.into() } else { Default::default() },
                versioning: if access.lock.is_some() { Versioning::Enabled } else { Versioning::Unversioned },
                setting: None,
            };
            let row = BucketRow {
                bucket: bucket.clone(),
                tags: Vec::new(),
                lifecycle: Lifecycle::default(),
                next_lifecycle: None,
                access,
                replication: None,
            };
            self.rows.insert(name, row);
            return Some(Ok(Reply::Bucket(bucket)));
        };
        let is_anothers = has_access && AccountId::of_bucket_owner(&row.bucket.owner) != AccountId::of_bucket_owner(&owner);
        if row.bucket.state != BucketState::Creating || is_anothers {
            return Some(Err(Error::BucketExists { owner: row.bucket.owner.clone() }));
        }
        // Partitions may have these of the first creation already.
        if row.access.lock != access.lock || row.access.encryption != access.encryption || row.access.notification != access.notification {
            return Some(Err(refused()));
        }
        (row.bucket.owner, row.bucket.created_ms, row.access) = (owner, created_ms, access);
        Some(Ok(row.begin(ids, said)))
    }

    fn change(&mut self, name: &str, command: &Command, ids: &mut Ids, said: &Outcome) -> Outcome {
        let row = self.rows.get_mut(name).ok_or(Error::NoSuchBucket)?;
        let state = row.bucket.state;
        match command {
            Command::FinishCreateBucket { attempt, .. }
            | Command::FinishDeleteBucket { attempt, .. }
            | Command::FinishSetVersioning { attempt, .. }
            | Command::FinishSetLifecycle { attempt, .. }
            | Command::FinishSpreading { attempt, .. }
            | Command::TakeOverBucket { attempt, .. } => {
                if *attempt != row.bucket.attempt {
                    return Err(Error::StaleAttempt);
                }
                match command {
                    Command::TakeOverBucket { .. } if row.is_unfinished() => return Ok(row.begin(ids, said)),
                    Command::FinishCreateBucket { .. } if state != BucketState::Deleting => row.bucket.state = BucketState::Live,
                    Command::FinishDeleteBucket { removed: false, .. } if state != BucketState::Creating => {
                        row.bucket.state = BucketState::Live;
                    }
                    Command::FinishDeleteBucket { removed: true, .. } if state != BucketState::Live => _ = self.rows.remove(name),
                    _ if state != BucketState::Live => return Err(Error::StaleAttempt),
                    Command::FinishSetVersioning { .. } => {
                        row.bucket.versioning = row.bucket.setting.take().unwrap_or(row.bucket.versioning)
                    }
                    Command::FinishSetLifecycle { .. } => {
                        if let Some(next) = row.next_lifecycle.take() {
                            row.lifecycle = if next.rules.is_empty() { Lifecycle::default() } else { next };
                        }
                    }
                    Command::FinishSpreading { .. } => row.access.spreading = false,
                    _ => return Err(Error::StaleAttempt),
                }
                Ok(Reply::Done)
            }
            _ if state == BucketState::Creating => Err(Error::NoSuchBucket),
            Command::BeginDeleteBucket { .. } => {
                row.bucket.state = BucketState::Deleting;
                Ok(row.begin(ids, said))
            }
            _ if state == BucketState::Deleting => Err(refused()),
            _ => row.set(command, ids, said),
        }
    }

    /// Whether queries show the bucket `name` as it is here.
    pub fn shows(&self, name: &str, rows: &MemoryRows) -> Result<(), String> {
        let (row, name) = (self.rows.get(name).ok_or(Error::NoSuchBucket), || name.to_owned());
        shows(rows, &Query::Bucket { name: name() }, &row.clone().map(|row| Reply::Bucket(row.bucket.clone())))?;
        let row = row.ok().filter(|row| row.bucket.state != BucketState::Creating).ok_or(Error::NoSuchBucket);
        shows(rows, &Query::BucketTags { name: name() }, &row.clone().map(|row| Reply::Tags(row.tags.clone())))?;
        shows(rows, &Query::BucketLifecycle { name: name() }, &row.clone().map(BucketRow::lifecycle))?;
        let said = ask(rows, &Query::BucketAccess { name: name() });
        same(|| format!("the query of the settings of {}", name()), &said, &row.map(|row| row.access(&said)))?;
        let counted =
            rows.rows().get(b"counters").and_then(|row| wire::decode::<Counters>(&row).ok()).map_or(0, |counters| counters.buckets);
        if counted != self.rows.len() as u64 {
            return Err(format!("{counted} buckets count towards the limit, and there are {}", self.rows.len()));
        }
        Ok(())
    }

    /// Whether both listings show the buckets behind `after` as they are here.
    pub fn lists(&self, after: &str, max: u32, rows: &MemoryRows) -> Result<(), String> {
        let page = |max: usize, is: fn(&BucketRow) -> bool| {
            let behind = self.rows.values().filter(|row| row.bucket.name.as_str() > after && is(row));
            Ok(Reply::Buckets(behind.take(max.min(PAGE_MAX)).map(|row| row.bucket.clone()).collect()))
        };
        let existing = page(max as usize, |row| row.bucket.state != BucketState::Creating);
        shows(rows, &Query::Buckets { after: after.to_owned(), max }, &existing)?;
        shows(rows, &Query::UnfinishedBuckets { after: after.to_owned() }, &page(PAGE_MAX, BucketRow::is_unfinished))
    }
}

impl BucketRow {
    fn begin(&mut self, ids: &mut Ids, said: &Outcome) -> Reply {
        self.bucket.attempt = ids.next_attempt(said);
        Reply::Bucket(self.bucket.clone())
    }

    fn is_unfinished(&self) -> bool {
        self.bucket.state != BucketState::Live || self.bucket.setting.is_some() || self.next_lifecycle.is_some() || self.access.spreading
    }

    fn lifecycle(&self) -> Reply {
        let (bucket, set, setting) = (self.bucket.clone(), self.lifecycle.clone(), self.next_lifecycle.clone());
        Reply::Lifecycle(Box::new(BucketLifecycle { bucket, set, setting }))
    }

    fn access(&self, said: &Outcome) -> Reply {
        let standing = if let Ok(Reply::BucketAccess(said) | Reply::BucketWithReplication(said, ..)) = said {
            said.2
        } else {
            ClusterStanding::default()
        };
        let settings = Box::new((self.bucket.clone(), self.access.clone(), standing));
        match self.replication.clone() {
            Some(replication) => Reply::BucketWithReplication(settings, None, Box::new(replication)),
            None => Reply::BucketAccess(settings),
        }
    }

    /// A setting of a live bucket.
    fn set(&mut self, command: &Command, ids: &mut Ids, said: &Outcome) -> Outcome {
        match command {
            Command::BeginSetVersioning { versioning: Some(Versioning::Unversioned), .. } => Err(refused()),
            Command::BeginSetVersioning { versioning: Some(Versioning::Suspended), .. } if self.access.lock.is_some() => {
                Err(Error::Refused(refusals::LOCK_NEEDS_VERSIONING.into()))
            }
            Command::BeginSetVersioning { versioning: Some(Versioning::Suspended), .. }
                if self.replication.as_ref().is_some_and(BucketReplication::needs_versioning) =>
            {
                Err(Error::Refused(refusals::REPLICATION_NEEDS_VERSIONING.into()))
            }
            Command::BeginSetVersioning { versioning, .. } => {
                self.bucket.setting = versioning.or(self.bucket.setting);
                Ok(if self.bucket.setting.is_some() { self.begin(ids, said) } else { Reply::Bucket(self.bucket.clone()) })
            }
            Command::BeginSetLifecycle { lifecycle: Some(next), .. }
                if next.rules.len() > 1000 || wire::encode(next).len() > 128 << 10 || (next.day_ms == 0 && !next.rules.is_empty()) =>
            {
                Err(refused())
            }
            Command::BeginSetLifecycle { lifecycle, .. } => {
                self.next_lifecycle = lifecycle.clone().or(self.next_lifecycle.take());
                if self.next_lifecycle.is_some() {
                    self.begin(ids, said);
                }
                Ok(self.lifecycle())
            }
            Command::SetBucketTags { tags, .. } => {
                let units = |text: &String| text.encode_utf16().count();
                let is_sound = |(key, value): &(String, String)| (1..=128).contains(&units(key)) && units(value) <= 256;
                if tags.len() > 50 || tags.array_windows().any(|[one, next]| one.0 >= next.0) || !tags.iter().all(is_sound) {
                    return Err(malformed());
                }
                self.tags.clone_from(tags);
                Ok(Reply::Done)
            }
            Command::SetBucketAccess { part, .. } => self.set_access(part, ids, said),
            other => unreachable!("{other:?} is no setting"),
        }
    }

    fn set_access(&mut self, part: &AccessPart, ids: &mut Ids, said: &Outcome) -> Outcome {
        if wire::encode(part).len() > (65 << 10) + 16 {
            return Err(malformed());
        }
        let no_acls = Err(Error::Refused(refusals::ACLS_DISABLED.into()));
        let is_versioned = self.bucket.versioning == Versioning::Enabled && self.bucket.setting != Some(Versioning::Suspended);
        match part.clone() {
            AccessPart::Acl(_) | AccessPart::Ownership(_) if *said == no_acls => return no_acls,
            AccessPart::Lock(_) if !is_versioned => return Err(Error::Refused(refusals::LOCK_NEEDS_VERSIONING.into())),
            AccessPart::Policy(policy) => self.access.policy = policy,
            AccessPart::Ownership(ownership) => self.access.ownership = ownership,
            AccessPart::Block(block) => self.access.block = block,
            AccessPart::Acl(acl) => self.access.acl = acl,
            AccessPart::Cors(cors) => self.access.cors = cors,
            AccessPart::Logging(logging) => self.access.logging = logging,
            AccessPart::Encryption(encryption) => self.access.encryption = encryption,
            AccessPart::Lock(lock) => self.access.lock = Some(lock),
            AccessPart::Notification(notification) => self.access.notification = notification,
            AccessPart::Replication { seed, change } => self.set_replication(seed, change, is_versioned)?,
            AccessPart::Website(_) => unreachable!("no simulated client sets a website"),
        }
        if matches!(part, AccessPart::Encryption(_) | AccessPart::Lock(_) | AccessPart::Notification(_) | AccessPart::Replication { .. }) {
            self.access.spreading = true;
            self.begin(ids, said);
        }
        Ok(self.access(said))
    }

    fn set_replication(&mut self, seed: u64, change: ReplicationChange, is_versioned: bool) -> Result<(), Error> {
        let mut next = self.replication.clone().unwrap_or(BucketReplication { seed, ..BucketReplication::default() });
        match change {
            ReplicationChange::Rank => {}
            ReplicationChange::SetRules { rules, remotes, .. } => (next.rules, next.remotes) = (Some(rules), remotes),
            ReplicationChange::RemoveRules => (next.rules, next.remotes) = (None, Vec::new()),
            ReplicationChange::Accept(sender) => {
                next.senders.retain(|other| *other != sender);
                next.senders.push(sender);
            }
            ReplicationChange::Withdraw { access_key } => next.senders.retain(|sender| sender.access_key != access_key),
            ReplicationChange::FinishImport => unreachable!("no simulated operator imports"),
        }
        if next.needs_versioning() && !is_versioned {
            return Err(Error::Refused(refusals::REPLICATION_NEEDS_VERSIONING.into()));
        }
        self.replication = Some(next);
        Ok(())
    }
}
