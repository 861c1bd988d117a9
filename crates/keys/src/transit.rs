//! Master keys that the Transit engine of Vault or OpenBao wraps, and the cache that keeps the engine out of the path of requests.
//!
//! A process *holds* an unwrapped generation in memory. A node *renews* it in the background, by having it unwrapped again.
//!
//! Always holds:
//! - No key is given out later than [`HOLD_TIME`] after the engine was last asked for it and agreed. So a revocation takes effect.
//! - A request for a held key waits for nothing. Requests for another share one call.

mod calls;
mod error;

pub use calls::{check_engine, draw_master};
pub use error::Error;

use crate::object_keys::Key;
use control::TransitEngine;
use futures::StreamExt;
use protocol::encryption::MasterKey;
use runtime::time::{Instant, now};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// How long an unwrapped key may be used.
pub const HOLD_TIME: Duration = Duration::from_mins(5);
/// The pause before a renewal, after a call that succeeded and after one that failed.
const RENEW_AFTER: Duration = Duration::from_secs(60);
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// For this long a failure also answers other requests, so that the retries of clients do not flood the engine.
const FAILURE_SHARED: Duration = Duration::from_secs(1);
const RENEWALS_AT_ONCE: usize = 16;

/// The generations that a process holds, by [`MasterKey::name`], which has their ciphertext. Clones share them.
#[derive(Clone, Default)]
pub struct TransitKeys(Arc<Mutex<BTreeMap<String, Arc<CachedGeneration>>>>);

/// A key that a node cannot unwrap at present.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TransitFailure {
    /// The node still holds it, so no request fails yet.
    pub is_held: bool,
    /// Its name in the key ring.
    pub key: String,
    /// The text of an [`Error`].
    pub cause: String,
}

struct CachedGeneration {
    master: MasterKey,
    /// Locked during a call.
    calling: runtime::sync::Mutex<()>,
    /// Each commit that may outlast its deadline holds a clone.
    commits: Arc<()>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// With the time at which its call began.
    held: Option<(Instant, Key)>,
    /// Of the last call, with the time at which that ended.
    failure: Option<(Instant, Error)>,
    /// When a request last asked for it.
    used: Option<Instant>,
    /// A request has failed since the last call that succeeded.
    has_refused: bool,
}

impl TransitKeys {
    /// The unwrapped key of `master`, if it is held.
    pub(crate) fn held(&self, master: &MasterKey) -> Option<Key> {
        self.generation(master).state().lend(now())
    }

    /// The unwrapped key of `master`, from memory or else from `engine`.
    pub(crate) async fn fetch(&self, engine: Option<&TransitEngine>, master: &MasterKey) -> Result<Key, Error> {
        if let Some(key) = self.held(master) {
            return Ok(key);
        }
        let generation = self.generation(master);
        let _calling = generation.calling.lock().await;
        // The call that this request waited for has left its outcome.
        let shared = generation.state().shared_outcome(now());
        let outcome = match shared {
            Some(outcome) => outcome,
            None => generation.call(engine).await,
        };
        generation.state().has_refused = outcome.is_err();
        outcome
    }

    /// Has `engine` unwrap `master` now, even if it is held.
    pub async fn prove(&self, engine: Option<&TransitEngine>, master: &MasterKey) -> Result<(), Error> {
        self.generation(master).renew(engine).await
    }

    /// Counts a commit under `master` as under way until the result is dropped. `None` unless the engine wraps `master`.
    pub fn begin_commit(&self, master: &MasterKey) -> Option<Arc<()>> {
        master.transit_key()?;
        let generation = self.generation(master);
        generation.state().used = Some(now());
        Some(generation.commits.clone())
    }

    /// Whether this process still sends a conditional write that needs the engine, under another generation of the key of `current`.
    pub fn has_former_commits(&self, current: &MasterKey) -> bool {
        let is_former = |master: &MasterKey| master.key_name() == current.key_name() && master != current;
        self.generations().values().any(|generation| generation.has_commits() && is_former(&generation.master))
    }

    /// One round of renewals: of the `current` generations, and of those that were used within [`HOLD_TIME`]. All others are erased.
    pub async fn renew(&self, engine: Option<&TransitEngine>, current: &[MasterKey]) {
        let mut renewals = Vec::new();
        for generation in self.sweep(current, now()) {
            renewals.push(async move { generation.renew(engine).await });
        }
        // Each outcome stays in its generation's state.
        futures::stream::iter(renewals).buffer_unordered(RENEWALS_AT_ONCE).count().await;
    }

    /// What cannot be unwrapped, with the keys that are no longer held first.
    pub fn failures(&self, current: &[MasterKey]) -> BTreeSet<TransitFailure> {
        let current = BTreeSet::from_iter(current.iter().map(|master| &master.name));
        let mut failures = BTreeSet::new();
        for (name, generation) in self.generations().iter() {
            let state = generation.state();
            // A former generation may have been retired and revoked on purpose. Only a request proves that an object still needs it.
            if let Some((_, error)) = state.failure.as_ref().filter(|_| state.has_refused || current.contains(name)) {
                let key = generation.master.key_name().to_owned();
                failures.insert(TransitFailure { is_held: state.key(now()).is_some(), key, cause: error.to_string() });
            }
        }
        failures
    }

    /// The names of the `current` keys that are not held although no call has failed, as right after a start. Nothing shows yet whether the
    /// engine unwraps them.
    pub fn untried(&self, current: &[MasterKey]) -> Vec<String> {
        let generations = self.generations();
        let is_tried = |generation: &Arc<CachedGeneration>| {
            let state = generation.state();
            state.key(now()).is_some() || state.failure.is_some()
        };
        let untried = current.iter().filter(|master| !generations.get(&master.name).is_some_and(is_tried));
        untried.map(|master| master.key_name().to_owned()).collect()
    }

    /// Erases what has expired or is unused, and returns what is due for renewal.
    fn sweep(&self, current: &[MasterKey], at: Instant) -> Vec<Arc<CachedGeneration>> {
        current.iter().for_each(|master| drop(self.generation(master)));
        let current = BTreeSet::from_iter(current.iter().map(|master| &master.name));
        let mut generations = self.generations();
        generations.retain(|name, generation| {
            let mut state = generation.state();
            if state.key(at).is_none() {
                state.held = None;
            }
            current.contains(name) || generation.has_commits() || state.used.is_some_and(|used| at < used + HOLD_TIME)
        });
        generations.values().filter(|generation| generation.state().is_due(at)).cloned().collect()
    }

    fn generation(&self, master: &MasterKey) -> Arc<CachedGeneration> {
        let mut generations = self.generations();
        if let Some(known) = generations.get(&master.name) {
            return known.clone();
        }
        // It counts as used, or a sweep could remove it during its first call.
        let state = Mutex::new(State { used: Some(now()), ..State::default() });
        let generation = Arc::new(CachedGeneration {
            master: master.clone(),
            calling: runtime::sync::Mutex::new(()),
            commits: runtime::counter::token("commits under a Transit key"),
            state,
        });
        generations.insert(master.name.clone(), generation.clone());
        generation
    }

    fn generations(&self) -> MutexGuard<'_, BTreeMap<String, Arc<CachedGeneration>>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl CachedGeneration {
    fn has_commits(&self) -> bool {
        Arc::strong_count(&self.commits) > 1
    }

    async fn renew(&self, engine: Option<&TransitEngine>) -> Result<(), Error> {
        let _calling = self.calling.lock().await;
        self.call(engine).await.map(drop)
    }

    async fn call(&self, engine: Option<&TransitEngine>) -> Result<Key, Error> {
        let begun = now();
        let outcome = match engine {
            Some(engine) => calls::fetch_master(engine, &self.master).await,
            None => Err(Error::NoEngine),
        };
        let mut state = self.state();
        match &outcome {
            Ok(key) => *state = State { held: Some((begun, key.clone())), used: state.used, ..State::default() },
            Err(error) => {
                if state.failure.replace((now(), error.clone())).is_none_or(|(_, former)| former != *error) {
                    tracing::warn!(key = self.master.key_name(), %error, "cannot unwrap a generation of a master key");
                }
            }
        }
        outcome
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

impl State {
    fn key(&self, at: Instant) -> Option<&Key> {
        self.held.as_ref().filter(|(asked, _)| at < *asked + HOLD_TIME).map(|(_, key)| key)
    }

    /// The key for a request.
    fn lend(&mut self, at: Instant) -> Option<Key> {
        self.used = Some(at);
        self.key(at).cloned()
    }

    fn shared_outcome(&self, at: Instant) -> Option<Result<Key, Error>> {
        let failure = self.failure.as_ref().filter(|(ended, _)| at < *ended + FAILURE_SHARED);
        self.key(at).cloned().map(Ok).or_else(|| failure.map(|(_, error)| Err(error.clone())))
    }

    fn is_due(&self, at: Instant) -> bool {
        match &self.failure {
            Some((ended, _)) => at >= *ended + RETRY_AFTER,
            None => self.held.as_ref().is_none_or(|(asked, _)| at >= *asked + RENEW_AFTER),
        }
    }
}

// A simulation build has no clock outside a simulation.
#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use runtime::process::block_on;

    fn holding() -> (TransitKeys, [MasterKey; 1], Instant) {
        let keys = TransitKeys::default();
        let master = MasterKey::of_transit("s3", "k", "text", Default::default());
        let asked = now();
        keys.generation(&master).state().held = Some((asked, Key::random()));
        (keys, [master], asked)
    }

    #[test]
    fn a_key_is_renewed_after_a_minute_and_no_use_keeps_it_beyond_five() {
        block_on(async {
            let (keys, current, asked) = holding();
            let generation = keys.generation(&current[0]);
            for (age_s, is_held, due) in [(59, true, 0), (60, true, 1), (299, true, 1), (300, false, 1)] {
                let at = asked + Duration::from_secs(age_s);
                assert_eq!(generation.state().lend(at).is_some(), is_held);
                assert_eq!(keys.sweep(&[], at).len(), due);
                assert_eq!(generation.state().held.is_some(), is_held);
            }
            assert_eq!(keys.sweep(&current, asked + 2 * HOLD_TIME).len(), 1);
            assert!(keys.sweep(&[], asked + 2 * HOLD_TIME).is_empty() && keys.generations().is_empty());
        });
    }

    #[test]
    fn a_key_is_untried_until_it_is_held_or_a_call_has_failed() {
        block_on(async {
            let (held, current, _) = holding();
            assert!(held.untried(&current).is_empty());
            let keys = TransitKeys::default();
            assert_eq!(keys.untried(&current), ["s3"]);
            keys.sweep(&current, now());
            assert_eq!(keys.untried(&current), ["s3"]);
            keys.renew(None, &current).await;
            assert!(keys.untried(&current).is_empty());
        });
    }

    #[test]
    fn a_commit_under_a_former_generation_counts_until_it_ends() {
        block_on(async {
            let (keys, [former], asked) = holding();
            let [next, other] = ["s3", "other"].map(|name| MasterKey::of_transit(name, "k", "next", Default::default()));
            let commit = keys.begin_commit(&former);
            keys.sweep(&[], asked + 2 * HOLD_TIME);
            assert_eq!([&former, &next, &other].map(|current| keys.has_former_commits(current)), [false, true, false]);
            drop(commit);
            assert!(!keys.has_former_commits(&next));
        });
    }

    #[test]
    fn a_failed_renewal_keeps_the_key_and_a_former_generation_is_reported_only_once_a_request_fails() {
        block_on(async {
            let (keys, current, asked) = holding();
            let reported = |current: &[MasterKey]| keys.failures(current).first().map(|failure| failure.is_held);
            assert_eq!(keys.prove(None, &current[0]).await, Err(Error::NoEngine));
            assert!(keys.fetch(None, &current[0]).await.is_ok());
            assert_eq!((reported(&current), reported(&[])), (Some(true), None));
            keys.sweep(&current, asked + HOLD_TIME);
            assert_eq!((reported(&current), reported(&[])), (Some(false), None));
            assert!(keys.fetch(None, &current[0]).await.is_err());
            assert_eq!(reported(&[]), Some(false));
        });
    }
}
