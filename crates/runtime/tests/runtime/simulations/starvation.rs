//! Tasks that wait for a processor.

use runtime::side::{self, Machine, Settings, Starvation, stream_for};
use runtime::time::{now, since, sleep};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

const STEP: Duration = Duration::from_millis(10);
const LONGEST: Duration = Duration::from_millis(500);

/// How long each of 100 sleeps of a task on `machine` takes.
async fn sleeps(machine: &Machine) -> Vec<Duration> {
    let task = async {
        let mut took = Vec::new();
        for _ in 0..100 {
            let began = now();
            sleep(STEP).await;
            took.push(since(began));
        }
        took
    };
    machine.spawn(async { runtime::task::spawn(task).await }).await
}

#[test]
fn only_tasks_of_a_starving_machine_are_late_and_only_meanwhile() {
    if crate::passed_in_own_process() {
        return;
    }
    side::run(Settings::new(1), || async {
        let start = |number| Machine::start("node", IpAddr::V4(Ipv4Addr::new(10, 0, 0, number)), Vec::new(), std::future::pending::<()>);
        let (starving, other) = (start(1), start(2));
        let late = |took: &[Duration]| took.iter().filter(|took| **took > STEP * 2).count();
        side::starve(&starving, Some(Starvation { one_in: 2, longest: LONGEST, random: stream_for(1, "starvation", 0, 0) }));
        let took = sleeps(&starving).await;
        assert!((20..80).contains(&late(&took)), "{took:?}");
        assert!(took.iter().all(|took| *took < LONGEST + STEP * 2), "{took:?}");
        assert_eq!(late(&sleeps(&other).await), 0);
        side::starve(&starving, None);
        assert_eq!(late(&sleeps(&starving).await), 0);
    });
}
