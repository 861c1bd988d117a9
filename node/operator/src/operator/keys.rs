//! The operator's commands for the key ring. Keys are drawn and wrapped in this process, so only wrapped ones reach the nodes.

use super::Operator;
use super::undecryptable::UndecryptableTally;
use control::{Directory, Error, RingKey};
use keys::masters::MasterKeys;
use keys::object_keys::{ObjectName, StoreKey};
use keys::transit;
use metadata::{Partitions, Rewrap, Walks};
use node_local::transit::KeyQuestion;
use protocol::BucketId;
use protocol::encryption::{Fingerprint, MasterKey};
use runtime::time::{Instant, now, sleep_until};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for one step of a walk.
pub(super) const STEP_WAIT: Duration = Duration::from_secs(30);
/// Walks after which a retirement gives up, if each found something.
const WALKS_MAX: usize = 4;

/// The keys of server-side encryption.
#[derive(Clone, Debug)]
pub struct KeyRing {
    /// By name.
    pub keys: Vec<(String, Arc<RingKey>)>,
    /// That of the store secret; `None` until the store has recorded it.
    pub fingerprint: Option<Fingerprint>,
}

/// What one walk over all partitions did.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RetirementWalk {
    /// Versions and uploads that it found under former generations.
    pub found: u64,
    /// Those that are under the current one now.
    pub rewrapped: u64,
    /// The first one whose key could not be unwrapped, and why.
    pub obstacle: Option<String>,
}

impl Operator {
    pub(super) fn store_key(&self) -> StoreKey {
        StoreKey::new(&self.secret_keys)
    }

    /// Refused if the operator's store secret is not the store's.
    #[runtime::boxed]
    pub async fn check_store_secret(&self, deadline: Instant) -> Result<(), Error> {
        self.control.directory_now(deadline).await?.check_fingerprint(self.store_key().fingerprint())
    }

    /// All keys. This works with a wrong store secret too.
    #[runtime::boxed]
    pub async fn key_ring(&self, deadline: Instant) -> Result<KeyRing, Error> {
        let directory = self.control.directory_now(deadline).await?;
        Ok(KeyRing { keys: directory.all(), fingerprint: directory.fingerprint() })
    }

    /// Adds the key `name` to the ring. False if it was there already.
    #[runtime::boxed]
    pub async fn create_key(&self, name: &str, deadline: Instant) -> Result<bool, Error> {
        let first = self.store_key().draw_master(name);
        Ok(self.control.create_ring_key(&first, deadline).await? == first)
    }

    /// Begins a new generation of the key `name`, wrapped where the current one is.
    #[runtime::boxed]
    pub async fn rotate_key(&self, name: &str, deadline: Instant) -> Result<(), Error> {
        let directory = self.control.directory_now(deadline).await?;
        let current = self.current_generation(&directory, name)?;
        let next = self.draw_generation(&directory, name, current.transit_key()).await?;
        self.control.rotate_ring_key(&next, deadline).await
    }

    /// Refused if there is no such key, or if the operator's store secret is not the store's.
    fn current_generation(&self, directory: &Directory, name: &str) -> Result<MasterKey, Error> {
        directory.check_fingerprint(self.store_key().fingerprint())?;
        let key = directory.get::<RingKey>(name).ok_or_else(|| Error::Refused(format!("there is no key {name:?}")))?;
        Ok(key.current.clone())
    }

    /// Wrapped by `transit_key`, or else under the store secret.
    pub(super) async fn draw_generation(&self, directory: &Directory, name: &str, transit_key: Option<&str>) -> Result<MasterKey, Error> {
        let Some(transit_key) = transit_key else { return Ok(self.store_key().draw_master(name)) };
        let engine = directory.transit_engine().ok_or(transit::Error::NoEngine).map_err(refused)?;
        transit::draw_master(&engine, name, transit_key).await.map_err(refused)
    }

    /// Makes the operator's store secret the store's, in the place of the one with the fingerprint `lost`.
    #[runtime::boxed]
    pub async fn adopt_store_secret(&self, lost: Fingerprint, deadline: Instant) -> Result<(), Error> {
        let key = self.store_key();
        self.control.adopt_store_secret(lost, key.fingerprint(), |name| key.draw_master(name), deadline).await
    }

    /// Walks until nothing is under a former generation of the key `name`, and returns how many versions and uploads were rewrapped.
    /// [`Incomplete`](super::Error::Incomplete) if a key cannot be unwrapped, or if every walk finds more.
    /// A key that the Transit engine wraps, or that is moving, takes at least 30 s and needs every node.
    /// Only if the key is moving does it take objects from the engine to the store secret.
    #[runtime::boxed]
    pub async fn retire_key(&self, name: &str) -> Result<u64, super::Error> {
        self.retire_to_current(name, false).await
    }

    /// `is_move_back`: the operator has asked to take the key's objects out of the Transit engine.
    #[runtime::boxed]
    pub(super) async fn retire_to_current(&self, name: &str, is_move_back: bool) -> Result<u64, super::Error> {
        let directory = self.control.directory_now(now() + STEP_WAIT).await?;
        let current = self.current_generation(&directory, name)?;
        let is_transit = current.transit_key().is_some() || directory.moving_keys().iter().any(|moving| moving == name);
        let mut rewrapped = 0;
        // The operator may delete the engine's former key next. A write that arrived behind the last walk would then be lost.
        if is_transit {
            let settled = self.announce_generation(&current).await;
            // Even if a node is silent, all that is stored can move.
            rewrapped += self.walk_generations(name, is_move_back).await?.rewrapped;
            sleep_until(settled?).await;
            // A conditional write outlasts its deadline, and so does any write of a node that is paused.
            self.require_consent(&KeyQuestion::HasSettled(current.clone())).await?;
        }
        for _ in 0..WALKS_MAX {
            let walk = self.walk_generations(name, is_move_back).await?;
            rewrapped += walk.rewrapped;
            if let Some(obstacle) = walk.obstacle {
                let left = walk.found - walk.rewrapped;
                return Err(super::Error::Incomplete(format!(
                    "rewrapped: {rewrapped}; left under former generations: {left}, such as {obstacle}"
                )));
            }
            if walk.found == 0 {
                if is_transit {
                    self.control.finish_key_move(&current, now() + STEP_WAIT).await?;
                }
                self.control.forget_lost_secret(name, self.store_key().fingerprint(), now() + STEP_WAIT).await?;
                return Ok(rewrapped);
            }
        }
        Err(super::Error::Incomplete(format!(
            "rewrapped: {rewrapped}, but writes under a former generation still arrive; run this again later"
        )))
    }

    /// Walks all partitions once, and wraps what is under former generations of the key `name` under the current one.
    /// Safe to interrupt and to repeat.
    pub async fn retire_generations(&self, name: &str) -> Result<RetirementWalk, Error> {
        self.walk_generations(name, false).await
    }

    async fn walk_generations(&self, name: &str, is_move_back: bool) -> Result<RetirementWalk, Error> {
        let directory = self.control.directory_now(now() + STEP_WAIT).await?;
        let current = self.current_generation(&directory, name)?;
        // Teaches the client where groups are that have moved.
        self.status(now() + STEP_WAIT).await?;
        let buckets = self.buckets(STEP_WAIT).await?.into_iter().map(|bucket| (bucket.id, bucket.name)).collect();
        // A restored root group may have forgotten a move. An object key that was once under the store secret stays exposed.
        let spares_transit = current.transit_key().is_none() && !is_move_back && !directory.moving_keys().iter().any(|key| key == name);
        self.rewrap_all(&directory, &current, &buckets, spares_transit).await
    }

    async fn rewrap_all(
        &self,
        directory: &Directory,
        current: &MasterKey,
        buckets: &BTreeMap<BucketId, String>,
        spares_transit: bool,
    ) -> Result<RetirementWalk, Error> {
        let name = current.key_name();
        let failed = |error: metadata::Error| Error::Unavailable(format!("a partition failed, so run the command again: {error}"));
        let walks = Walks::new(self.groups.clone());
        let master_keys = MasterKeys::new(&self.secret_keys, &self.control);
        let mut walk = RetirementWalk::default();
        let mut undecryptable = UndecryptableTally::new(&self.control, directory, current);
        let mut has_spared = false;
        let mut cover = Partitions::new(&walks, &self.founded.partitions).cover_in_turn();
        while let Some(metadata::Visit { partition, walks, .. }) = cover.next_visit().map_err(failed)? {
            let mut at = Some(Vec::new());
            while let Some(from) = at {
                let page = walks.former_envelopes(partition, current.clone(), from, now() + STEP_WAIT).await.map_err(failed)?;
                let mut changes = Vec::new();
                let mut involves_transit = current.transit_key().is_some();
                for entry in page.entries {
                    walk.found += 1;
                    // A bucket that is newer than this walk is left to the next one.
                    let Some(bucket) = buckets.get(&entry.bucket) else { continue };
                    let transit_key = entry.envelope.form.master().and_then(MasterKey::transit_key);
                    if let Some(transit_key) = transit_key.filter(|_| spares_transit) {
                        has_spared = true;
                        walk.obstacle.get_or_insert_with(|| {
                            format!(
                                "{:?} in {bucket}: the Transit engine wraps it, but the store secret wraps new objects. Run `keepstone \
                                 encryption-key move {name}` with `--to-transit {transit_key}` or with `--to-store-secret`",
                                entry.key
                            )
                        });
                        continue;
                    }
                    involves_transit |= transit_key.is_some();
                    let object = || ObjectName { bucket, key: &entry.key };
                    // Apart from the rewrapping, which also fails if only the current generation cannot be unwrapped.
                    match master_keys.check_decryptable(&entry.envelope, object()).await {
                        Ok(()) => {}
                        Err(error) if error.is_outage() => {
                            undecryptable.note_outage(&error).await?;
                            return Err(interrupted(&error));
                        }
                        Err(error) => {
                            let is_acknowledged = undecryptable.add(&entry.row, &error).await?;
                            let id = self.fetch_version_in_row(partition, entry.bucket, &entry.key, &entry.row).await.map_err(failed)?;
                            let version = id.map(|id| gateway::version_id(entry.bucket, id));
                            tracing::warn!(bucket, key = ?entry.key, version, is_acknowledged, %error, "a version or upload cannot be decrypted");
                            if !is_acknowledged {
                                walk.obstacle.get_or_insert_with(|| format!("{:?} in {bucket}: {error}", entry.key));
                            }
                            continue;
                        }
                    }
                    match master_keys.rewrap(&entry.envelope, object(), current).await {
                        Ok(new) => changes.push(Rewrap { row: entry.row, old: entry.envelope.object_key, new }),
                        Err(error) if error.is_outage() => return Err(interrupted(&error)),
                        Err(error) => _ = walk.obstacle.get_or_insert_with(|| format!("{:?} in {bucket}: {error}", entry.key)),
                    }
                }
                if !changes.is_empty() {
                    // A walk that a later move has overtaken would undo it. A move waits as long as this deadline before its last walk.
                    let deadline = now() + STEP_WAIT;
                    if involves_transit {
                        let directory = self.control.directory_now(deadline).await?;
                        if self.current_generation(&directory, name)? != *current {
                            return Err(Error::Refused(format!(
                                "another command gave key {name} a new generation, so this one has stopped: see `keepstone \
                                 encryption-key list`, and run `keepstone encryption-key retire {name}`"
                            )));
                        }
                    }
                    walk.rewrapped += u64::from(walks.rewrap(partition, changes, deadline).await.map_err(failed)?);
                }
                at = page.next;
            }
        }
        if !has_spared {
            undecryptable.finish(walk.found - walk.rewrapped).await?;
        }
        if undecryptable.acknowledged() > 0 {
            walk.obstacle
                .get_or_insert_with(|| "locked versions whose loss is acknowledged. Delete them once their locks have ended".into());
        }
        Ok(walk)
    }
}

fn interrupted(outage: &transit::Error) -> Error {
    Error::Refused(format!("{outage}. Then run the command again"))
}

/// Not [`Error::Unavailable`], which would blame the root group.
pub(super) fn refused(error: transit::Error) -> Error {
    Error::Refused(error.to_string())
}
