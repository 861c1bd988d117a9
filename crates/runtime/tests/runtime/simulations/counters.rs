//! Counters that simulated processes register.

use runtime::counter::{Tally, token};
use runtime::side::{self, Counter, Machine, Settings};
use runtime::sync::Semaphore;
use std::net::IpAddr;
use std::sync::Arc;

fn values(counters: &[Counter]) -> Vec<usize> {
    counters.iter().filter_map(Counter::read).map(|reading| reading.value).collect()
}

#[test]
fn a_counter_shows_what_is_held_until_its_owner_or_its_process_is_gone() {
    if crate::passed_in_own_process() {
        return;
    }
    side::run(Settings::new(1), || async {
        let machine = Machine::start("node", IpAddr::from([10, 0, 0, 1]), Vec::new(), std::future::pending::<()>);
        let (tally, semaphore, token) = machine.spawn(async { (Tally::new("bytes"), Arc::new(Semaphore::new(2)), token("reads")) }).await;
        let counters = machine.counters();
        semaphore.add_permits(3);
        assert_eq!(values(&counters), [0, 0, 0]);

        let held = (tally.hold(7), semaphore.clone().try_acquire_many_owned(4).unwrap(), token.clone());
        assert_eq!(values(&counters), [7, 4, 1]);
        drop((held, token));
        assert_eq!(values(&counters), [0, 0]);

        machine.kill();
        assert!(values(&counters).is_empty());
        machine.restart();
        assert!(values(&counters).is_empty(), "they belong to the former process");
    });
}
