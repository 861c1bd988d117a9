//! Limits how fast secrets can be guessed, and what a guess costs the node.
//!
//! Always holds: an attempt counts before it is judged, so parallel ones gain nothing. A name counts alike whether or not it exists.

use crate::fault::Fault;
use runtime::sync::OwnedMutexGuard;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// Failed logins in a minute: of one address, and for one operator's name.
const ADDRESS_FAILURES_MAX: u32 = 10;
const NAME_FAILURES_MAX: u32 = 20;
/// Sign-outs and changes of password by one caller in a minute. Each is a command of the root group.
const CHANGES_MAX: u32 = 30;
/// Addresses, names and callers that are remembered. Further ones wait for the next minute.
const KEYS_MAX: usize = 65_536;
const TURN_WAIT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Logins {
    addresses: Mutex<Counts<IpAddr>>,
    names: Mutex<Counts<String>>,
    changes: Mutex<Counts<String>>,
    /// Where each operator has last signed in. Others' guesses do not lock it out there.
    last_sources: Mutex<BTreeMap<String, IpAddr>>,
    hashing: Arc<runtime::sync::Mutex<()>>,
}

/// The present minute, and what counts in it.
struct Counts<Key>(u64, BTreeMap<Key, u32>);

impl Logins {
    /// 429 unless `source` may try at `now_ms`. That counts as a failure until it is [forgiven](Self::forgive).
    pub(crate) fn admit(&self, source: IpAddr, now_ms: u64) -> Result<(), Fault> {
        let is_admitted = lock(&self.addresses).add(network(source), ADDRESS_FAILURES_MAX, now_ms);
        is_admitted.ok_or_else(|| Fault::too_many("logins from this address have failed"))
    }

    /// Takes back one attempt. Earlier failures stay, or the holder of one key could guess others without end.
    pub(crate) fn forgive(&self, source: IpAddr) {
        lock(&self.addresses).take_back(&network(source));
    }

    /// The same for a password of `name`, from all addresses together.
    pub(crate) fn admit_name(&self, name: &str, source: IpAddr, now_ms: u64) -> Result<(), Fault> {
        let is_admitted = self.is_last_source(name, source) || lock(&self.names).add(format!("{name:.65}"), NAME_FAILURES_MAX, now_ms);
        is_admitted.ok_or_else(|| Fault::too_many("logins with this name have failed"))
    }

    /// `source` has shown the password of `name`.
    pub(crate) fn forgive_name(&self, name: &str, source: IpAddr) {
        if !self.is_last_source(name, source) {
            lock(&self.names).take_back(&name.to_owned());
        }
        let mut last_sources = lock(&self.last_sources);
        if last_sources.len() >= KEYS_MAX {
            last_sources.clear();
        }
        last_sources.insert(name.to_owned(), network(source));
    }

    /// 429 unless `author` may sign out or change its password at `now_ms`.
    pub(crate) fn admit_change(&self, author: &str, now_ms: u64) -> Result<(), Fault> {
        let is_admitted = lock(&self.changes).add(author.to_owned(), CHANGES_MAX, now_ms);
        is_admitted.ok_or_else(|| Fault::too_many("sessions of this caller were ended"))
    }

    /// The right to check a password, or 503. Guesses thus take at most one processor.
    pub(crate) async fn turn(&self) -> Result<OwnedMutexGuard<()>, Fault> {
        let turn = runtime::time::timeout(TURN_WAIT, self.hashing.clone().lock_owned()).await;
        turn.map_err(|_| Fault::unavailable("too many logins are being checked: try again, or use a link from `keepstone console`"))
    }

    fn is_last_source(&self, name: &str, source: IpAddr) -> bool {
        lock(&self.last_sources).get(name) == Some(&network(source))
    }
}

impl<Key> Default for Counts<Key> {
    fn default() -> Counts<Key> {
        Counts(0, BTreeMap::new())
    }
}

impl<Key: Ord> Counts<Key> {
    /// False if `key` has reached `count_max` in the minute of `now_ms`.
    fn add(&mut self, key: Key, count_max: u32, now_ms: u64) -> bool {
        let Counts(minute, counts) = self;
        if std::mem::replace(minute, now_ms / 60_000) != *minute {
            counts.clear();
        }
        let is_admitted = counts.get(&key).map_or(counts.len() < KEYS_MAX, |count| *count < count_max);
        if is_admitted {
            *counts.entry(key).or_default() += 1;
        }
        is_admitted
    }

    fn take_back(&mut self, key: &Key) {
        if let Some(count) = self.1.get_mut(key) {
            *count = count.saturating_sub(1);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics under this lock")
}

/// An IPv6 host can use any address of its /64.
fn network(source: IpAddr) -> IpAddr {
    match source {
        IpAddr::V4(_) => source,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_stop_their_own_network_until_the_next_minute() {
        let logins = Logins::default();
        let [one, neighbour, other] = ["2001:db8::1", "2001:db8::2", "2001:db8:1::1"].map(|text| text.parse().unwrap());
        for _ in 0..ADDRESS_FAILURES_MAX {
            logins.admit(one, 0).unwrap();
            logins.forgive(one);
            logins.admit(one, 0).unwrap();
        }
        assert!(logins.admit(neighbour, 59_999).is_err() && logins.admit(other, 59_999).is_ok() && logins.admit(one, 60_000).is_ok());
    }

    #[test]
    fn guesses_from_many_addresses_stop_a_name_except_where_it_last_signed_in() {
        let (logins, source) = (Logins::default(), |number: u8| IpAddr::from([192, 0, 2, number]));
        logins.admit_name("ann", source(0), 0).unwrap();
        logins.forgive_name("ann", source(0));
        assert_eq!((1..100).filter(|number| logins.admit_name("ann", source(*number), 0).is_ok()).count(), NAME_FAILURES_MAX as usize);
        assert!(logins.admit_name("ann", source(0), 0).is_ok() && logins.admit_name("bob", source(1), 0).is_ok());
    }
}
