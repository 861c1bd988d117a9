//! [`Objects`]: what the clients of a measurement have stored, and how their requests fared. Every GET compares its bytes.

use jepsen_like::s3::{Client, Content, Error};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use std::sync::{Mutex, MutexGuard};

#[derive(Clone, Copy)]
pub(super) enum Verb {
    Put,
    Get,
    /// A GET of an object that is then forgotten, so that no cache helps a later one.
    GetOnce,
}

/// What the clients share. Objects are numbered, and go to the buckets in turn.
pub(super) struct Objects {
    pub object_bytes: u64,
    buckets: Vec<String>,
    state: Mutex<State>,
}

struct State {
    random: ChaCha12Rng,
    last: u64,
    stored: Vec<u64>,
    served: u64,
    failed: u64,
}

impl Objects {
    pub(super) fn new(seed: u64, buckets: Vec<String>, object_bytes: u64) -> Objects {
        let state = State { random: stream_for(seed, "reads", 0, 0), last: 0, stored: Vec::new(), served: 0, failed: 0 };
        Objects { object_bytes, buckets, state: Mutex::new(state) }
    }

    /// Counts a server's error or a missing answer. Fails on any other error, and on wrong bytes.
    pub(super) async fn request(&self, client: &Client, verb: Verb) -> Result<(), String> {
        let number = self.choose(verb).ok_or("no PUT succeeded; try faster hardware or fewer --clients")?;
        let (bucket, key) = (&self.buckets[number as usize % self.buckets.len()], number.to_string());
        let content = Content::repeating(number, self.object_bytes);
        let outcome = match verb {
            Verb::Put => client.put(bucket, &key, content).await.map(|_| self.state().stored.push(number)),
            Verb::Get | Verb::GetOnce => async { client.get_stream(bucket, &key).await?.verify(content).await }.await,
        };
        match outcome {
            Ok(()) => self.state().served += 1,
            Err(Error::Unsent(_) | Error::Unknown(_) | Error::Refused { status: 500.., .. }) => self.state().failed += 1,
            Err(error) => return Err(format!("{bucket}/{key}: {error}")),
        }
        Ok(())
    }

    fn choose(&self, verb: Verb) -> Option<u64> {
        let State { random, last, stored, .. } = &mut *self.state();
        match verb {
            Verb::Put => {
                *last += 1;
                Some(*last)
            }
            Verb::Get => stored.choose(random).copied(),
            Verb::GetOnce if stored.is_empty() => None,
            Verb::GetOnce => {
                let index = random.random_range(0..stored.len());
                Some(stored.swap_remove(index))
            }
        }
    }

    /// The number of objects that a GET may choose.
    pub(super) fn stored_count(&self) -> usize {
        self.state().stored.len()
    }

    /// No GET chooses the objects that are stored so far.
    pub(super) fn forget(&self) {
        self.state().stored.clear();
    }

    /// The requests that were served and that failed since the last call.
    pub(super) fn take_counts(&self) -> (u64, u64) {
        let State { served, failed, .. } = &mut *self.state();
        (std::mem::take(served), std::mem::take(failed))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}
