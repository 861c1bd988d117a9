//! Limits how fast one address can guess key pairs.
//!
//! Always holds: an attempt counts before it is judged, so parallel ones gain nothing.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Mutex;

/// Failed logins of one address in a minute.
const FAILURES_MAX: u32 = 10;
/// Addresses that are remembered. Further ones wait for the next minute.
const ADDRESSES_MAX: usize = 65_536;

/// The present minute, and its attempts that have not succeeded.
#[derive(Default)]
pub(crate) struct Logins(Mutex<(u64, BTreeMap<IpAddr, u32>)>);

impl Logins {
    /// Whether `source` may try at `now_ms`. That counts as a failure until it is [forgiven](Self::forgive).
    pub fn admit(&self, source: IpAddr, now_ms: u64) -> bool {
        let (minute, failures) = &mut *self.0.lock().expect("nothing panics under this lock");
        if std::mem::replace(minute, now_ms / 60_000) != *minute {
            failures.clear();
        }
        let is_admitted = failures.get(&network(source)).map_or(failures.len() < ADDRESSES_MAX, |count| *count < FAILURES_MAX);
        if is_admitted {
            *failures.entry(network(source)).or_default() += 1;
        }
        is_admitted
    }

    /// Takes back one attempt. Earlier failures stay, or the holder of one key could guess others without end.
    pub fn forgive(&self, source: IpAddr) {
        self.0
            .lock()
            .expect("nothing panics under this lock")
            .1
            .entry(network(source))
            .and_modify(|count| *count = count.saturating_sub(1));
    }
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
        for _ in 0..FAILURES_MAX {
            assert!(logins.admit(one, 0));
            logins.forgive(one);
            assert!(logins.admit(one, 0));
        }
        assert!(!logins.admit(neighbour, 59_999) && logins.admit(other, 59_999) && logins.admit(one, 60_000));
    }
}
