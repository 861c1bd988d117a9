//! Connections that are not authenticated yet, and which of them is evicted when there are too many.
//!
//! Invariants:
//! - Their number is bounded, yet a new connection is always admitted. So holding connections open cannot lock nodes out.
//! - Silent connections are evicted before those that sent a valid hello.
//! - Within each of these two groups, addresses with more than [`SAFE_PER_ADDRESS`] connections are evicted first.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::sync::Notify;
use crate::time::{Instant, now, since, sleep};

/// An address with more connections than this is evicted first.
const SAFE_PER_ADDRESS: usize = 16;
/// The time allowed for a hello when the table is filling up. It does not apply otherwise, because loaded peers can be slower.
const GREETING_WAIT: Duration = Duration::from_millis(500);

pub(crate) struct Strangers {
    limit: usize,
    places: Mutex<HandshakeTable>,
}

#[derive(Default)]
struct HandshakeTable {
    next: u64,
    /// In the order of their arrival.
    taken: BTreeMap<u64, PendingHandshake>,
    by_address: BTreeMap<IpAddr, usize>,
}

struct PendingHandshake {
    address: IpAddr,
    greeted: bool,
    leave: Arc<Notify>,
}

/// A connection's entry in the table. Dropping it frees the entry.
pub(crate) struct HandshakePermit {
    strangers: Arc<Strangers>,
    key: u64,
    since: Instant,
    leave: Arc<Notify>,
}

impl HandshakeTable {
    fn remove(&mut self, key: u64) -> Option<PendingHandshake> {
        let taken = self.taken.remove(&key)?;
        if let Some(count) = self.by_address.get_mut(&taken.address) {
            *count -= 1;
            if *count == 0 {
                self.by_address.remove(&taken.address);
            }
        }
        Some(taken)
    }

    /// The connection to evict: chosen by its progress, then by its address's number of connections, then by age.
    fn weakest(&self) -> Option<u64> {
        let is_many = |taken: &PendingHandshake| self.by_address.get(&taken.address).is_some_and(|count| *count > SAFE_PER_ADDRESS);
        let find = |wanted: &dyn Fn(&PendingHandshake) -> bool| self.taken.iter().find(|(_, taken)| wanted(taken)).map(|(key, _)| *key);
        find(&|taken| !taken.greeted && is_many(taken))
            .or_else(|| find(&|taken| !taken.greeted))
            .or_else(|| find(&is_many))
            .or_else(|| find(&|_| true))
    }
}

impl Strangers {
    pub(super) fn new(limit: usize) -> Arc<Strangers> {
        let strangers = Arc::new(Strangers { limit, places: Mutex::default() });
        crate::counter::register("places for handshakes", &strangers, |strangers| strangers.lock().by_address.values().sum());
        strangers
    }

    /// Admit a new connection. Also returns whether another was evicted for it.
    pub(super) fn take(self: &Arc<Self>, address: IpAddr) -> (HandshakePermit, bool) {
        let mut places = self.lock();
        let gone = if places.taken.len() >= self.limit { places.weakest().and_then(|key| places.remove(key)) } else { None };
        if let Some(gone) = &gone {
            gone.leave.notify_one();
        }
        let (key, leave) = (places.next, Arc::new(Notify::new()));
        places.next += 1;
        places.taken.insert(key, PendingHandshake { address, greeted: false, leave: leave.clone() });
        *places.by_address.entry(address).or_default() += 1;
        (HandshakePermit { strangers: self.clone(), key, since: now(), leave }, gone.is_some())
    }

    fn lock(&self) -> MutexGuard<'_, HandshakeTable> {
        self.places.lock().expect("nothing panics under this lock")
    }
}

impl HandshakePermit {
    /// Record a valid hello.
    pub(super) fn greeted(&self) {
        if let Some(taken) = self.strangers.lock().taken.get_mut(&self.key) {
            taken.greeted = true;
        }
    }

    /// Ready with the reason when the connection is to end.
    pub(super) async fn asked(&self) -> &'static str {
        crate::select! {
            () = self.leave.notified() => "others wait for its place",
            () = self.overdue() => "it said nothing while many connect",
        }
    }

    async fn overdue(&self) {
        loop {
            sleep(GREETING_WAIT).await;
            let places = self.strangers.lock();
            let is_silent = places.taken.get(&self.key).is_some_and(|taken| !taken.greeted);
            if is_silent && since(self.since) >= GREETING_WAIT && places.taken.len() >= self.strangers.limit / 4 {
                return;
            }
        }
    }
}

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        self.strangers.lock().remove(self.key);
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    fn is_asked(place: &HandshakePermit) -> bool {
        place.leave.notified().now_or_never().is_some()
    }

    #[test]
    fn a_crowd_from_one_address_gives_way_and_a_node_that_greets_stays() {
        let strangers = Strangers::new(32);
        let node = strangers.take(address(1)).0;
        let greeted = strangers.take(address(2)).0;
        greeted.greeted();
        let mut crowd: Vec<HandshakePermit> = (0..100).map(|_| strangers.take(address(2)).0).collect();
        assert!(!is_asked(&node) && !is_asked(&greeted));
        assert_eq!(crowd.iter().filter(|place| is_asked(place)).count(), 70);
        assert_eq!(strangers.lock().taken.len(), 32);
        crowd.clear();
        assert!(!strangers.take(address(3)).1);
        drop((node, greeted));
        assert!(strangers.lock().taken.is_empty() && strangers.lock().by_address.is_empty());
    }

    #[test]
    fn the_oldest_goes_first_where_all_are_alike() {
        let strangers = Strangers::new(4);
        let places: Vec<HandshakePermit> = (0..6).map(|last| strangers.take(address(last)).0).collect();
        assert_eq!(places.iter().map(is_asked).collect::<Vec<_>>(), [true, true, false, false, false, false]);
    }
}
