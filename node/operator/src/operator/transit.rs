//! The operator's commands for the Transit engine of Vault or OpenBao. This process calls the engine too, with the nodes' token file.
//!
//! Always holds:
//! - A key moves to the engine only after this process, and every node that answers, has had its new generation unwrapped.
//! - At each step of a move every object is readable: its envelope is exchanged whole, and names what wraps it.

use super::Operator;
use super::keys::{STEP_WAIT, refused};
use control::{Error, RingKey, TransitEngine};
use keys::transit::{self, TransitKeys};
use metadata::{Partitions, Walks};
use node_local::transit::{KeyObjections, KeyQuestion, ask};
use protocol::encryption::{DEFAULT_KEY, Fingerprint, MasterKey, WrappedKey};
use runtime::rpc::flow::{COMMIT_RESERVE, WORK_MAX};
use runtime::time::{Instant, now, timeout};
use std::time::Duration;

/// The longest search for a forgotten move while clients wait for the confirmation of permissions.
const SEARCH_WAIT: Duration = Duration::from_secs(3);

impl Operator {
    /// What a front end shows before it moves a key to the engine.
    pub const TRANSIT_WARNING: &'static str = "If the Transit key is lost or deleted, all objects under this key are lost for good: \
        neither the store secret nor a backup of this store decrypts them. Back up the service first";

    /// The Transit engine, if one is set.
    #[runtime::boxed]
    pub async fn transit_engine(&self, deadline: Instant) -> Result<Option<TransitEngine>, Error> {
        Ok(self.control.directory_now(deadline).await?.transit_engine().as_deref().cloned())
    }

    /// Tells all nodes where the engine is. Refused if the token cannot be read here, or if `engine` unwraps none of the keys that need it.
    #[runtime::boxed]
    pub async fn set_transit_engine(&self, engine: &TransitEngine, deadline: Instant) -> Result<(), Error> {
        transit::check_engine(engine).await.map_err(refused)?;
        let directory = self.control.directory_now(deadline).await?;
        directory.check_fingerprint(self.store_key().fingerprint())?;
        // One key proves that it is the same engine. Another may have been revoked on purpose.
        let mut proof = Ok(());
        for master in directory.transit_generations() {
            proof = TransitKeys::default().prove(Some(engine), &master).await;
            if proof.as_ref().err().is_none_or(transit::Error::is_outage) {
                break;
            }
        }
        proof.map_err(|error| Error::Refused(format!("nothing was changed, because these settings unwrap no key of the ring: {error}")))?;
        self.control.set_transit_engine(engine, deadline).await
    }

    /// Forgets the engine. Refused while it wraps a key or an object of one, or a move is unfinished.
    /// It walks all partitions once for each key, so `deadline` bounds only its first step.
    #[runtime::boxed]
    pub async fn remove_transit_engine(&self, deadline: Instant) -> Result<(), Error> {
        let directory = self.control.directory_now(deadline).await?;
        let is_known_in_use = !directory.transit_generations().is_empty() || !directory.moving_keys().is_empty();
        if directory.transit_engine().is_some()
            && !is_known_in_use
            && let Some(name) = self.find_forgotten_move().await?
        {
            return Err(Error::Refused(format!(
                "objects of key {name} still need the Transit engine: run `keepstone encryption-key move {name} --to-store-secret` first"
            )));
        }
        self.control.remove_transit_engine(now() + STEP_WAIT).await
    }

    /// What to show before permissions are confirmed, since the root group may have forgotten a move to the engine.
    /// `None` only if a search of a few seconds has ended, and found no sign of that.
    #[runtime::boxed]
    pub async fn forgotten_move_warning(&self) -> Option<String> {
        let finding = match timeout(SEARCH_WAIT, self.find_forgotten_move()).await {
            Ok(Ok(None)) => return None,
            Ok(Ok(Some(name))) => format!("objects of key {name} need a Transit engine, but its new objects go under the store secret"),
            _ => "if a move of a key to Vault or OpenBao was lost, its new objects go under the store secret".to_owned(),
        };
        Some(format!("{finding}: repeat `keepstone encryption-key transit set` and `keepstone encryption-key move` before clients write"))
    }

    /// The first key that the store secret wraps outside a move, although the engine wraps one of its versions or uploads.
    /// Partitions are asked by a key's name, so a key that the ring lacks is found only if it is the default one.
    #[runtime::boxed]
    async fn find_forgotten_move(&self) -> Result<Option<String>, Error> {
        let directory = self.control.directory_now(now() + STEP_WAIT).await?;
        let mut masters = Vec::from_iter(directory.all::<RingKey>().into_iter().map(|(_, key)| key.current.clone()));
        if directory.get::<RingKey>(DEFAULT_KEY).is_none() {
            // No object has this generation, so the partitions list all that have its name.
            masters.push(MasterKey { name: DEFAULT_KEY.to_owned(), fingerprint: Fingerprint([0; 8]), wrapped: WrappedKey::default() });
        }
        let moving = directory.moving_keys();
        masters.retain(|master| master.transit_key().is_none() && !moving.contains(&master.name));
        // Teaches the client where groups are that have moved.
        self.learn_groups(now() + STEP_WAIT).await?;
        let failed = |error: metadata::Error| Error::Unavailable(format!("a partition failed, so run the command again: {error}"));
        let walks = Walks::new(self.groups.clone());
        for current in masters {
            let mut cover = Partitions::new(&walks, &self.founded.partitions).cover_in_turn();
            while let Some(metadata::Visit { partition, walks, .. }) = cover.next_visit().map_err(failed)? {
                let mut at = Some(Vec::new());
                while let Some(from) = at {
                    let page = walks.former_envelopes(partition, current.clone(), from, now() + STEP_WAIT).await.map_err(failed)?;
                    if page.entries.iter().any(|entry| entry.envelope.form.master().and_then(MasterKey::transit_key).is_some()) {
                        return Ok(Some(current.name));
                    }
                    at = page.next;
                }
            }
        }
        Ok(None)
    }

    /// Has the engine's key `transit_key`, or else the store secret, wrap the key `name`. The default key need not exist yet.
    /// Then goes on as [`retire_key`](Self::retire_key). Safe to interrupt and to repeat.
    #[runtime::boxed]
    pub async fn move_key(&self, name: &str, transit_key: Option<&str>) -> Result<u64, super::Error> {
        let directory = self.control.directory_now(now() + STEP_WAIT).await?;
        let key = directory.get::<RingKey>(name);
        if key.is_none() && name != DEFAULT_KEY {
            return Err(super::Error::NotFound(format!("there is no key {name:?}: see `keepstone encryption-key list`")));
        }
        if key.is_none_or(|key| key.current.transit_key() != transit_key) {
            let next = self.draw_generation(&directory, name, transit_key).await?;
            if transit_key.is_some()
                && let Some((node, why)) = self.ask_members(&KeyQuestion::Unwraps(next.clone())).await?.refusing.pop_first()
            {
                return Err(super::Error::Invalid(format!("key {name} was not moved, because node {node} could not use it: {why}")));
            }
            self.control.begin_key_move(&next, self.store_key().fingerprint(), now() + STEP_WAIT).await?;
        }
        self.retire_to_current(name, transit_key.is_none()).await
    }

    /// Has every node learn `current`. Returns a time past the deadlines of all commits that began under a former generation.
    pub(super) async fn announce_generation(&self, current: &MasterKey) -> Result<Instant, super::Error> {
        self.require_consent(&KeyQuestion::IsCurrent(current.clone())).await?;
        Ok(now() + WORK_MAX + COMMIT_RESERVE)
    }

    /// Fails unless every node says yes.
    pub(super) async fn require_consent(&self, question: &KeyQuestion) -> Result<(), super::Error> {
        let objections = self.ask_members(question).await?;
        match objections.refusing.into_iter().chain(objections.silent).next() {
            None => Ok(()),
            Some((node, why)) => Err(super::Error::Incomplete(format!(
                "node {node} may still write under a former generation ({why}). Keep every Transit key, and run this again once that node \
                 works or is removed"
            ))),
        }
    }

    async fn ask_members(&self, question: &KeyQuestion) -> Result<KeyObjections, Error> {
        let map = self.control.live_map_now(now() + STEP_WAIT).await?;
        let nodes = Vec::from_iter(map.members().map(|node| node.id));
        Ok(ask(&self.view.rpc, &nodes, question).await)
    }
}
