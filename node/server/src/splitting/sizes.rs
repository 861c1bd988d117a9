//! Measures the partitions that a node leads.
//!
//! Always holds: a measurement reads every page, so the node makes one at a time, for 2 % of the time at most. It leaves out small files,
//! and partitions that have not changed.

use super::findings::{LeaderFindings, LedPartitions, MeasuredSize};
use consensus::ReplicaStatus;
use control::partitions::measured_from_bytes;
use futures::future::join_all;
use protocol::GroupId;
use runtime::time::{Instant, now, poll_pause, since, sleep, timeout};
use std::time::Duration;

/// How often the state files are checked, and the longest wait for one.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// After a measurement the node rests for this multiple of its duration.
const REST: u32 = 49;
/// The least time between two measurements of one partition.
const INTERVAL: Duration = Duration::from_secs(30);

/// Never returns.
pub(super) async fn measure(host: &consensus::Host, led: &LedPartitions) {
    futures::join!(look_at_files(host, led), read_pages(host, led));
}

async fn look_at_files(host: &consensus::Host, led: &LedPartitions) {
    loop {
        let look = |(partition, term): (GroupId, u64)| async move {
            if let Ok(Some(bytes)) = timeout(POLL_INTERVAL, host.file_bytes(partition)).await {
                led.edit(partition, term, |findings| findings.file_bytes = Some(bytes));
            }
        };
        let looks: Vec<_> = due_files(host, led).into_iter().map(look).collect();
        join_all(looks).await;
        poll_pause(POLL_INTERVAL).await;
    }
}

/// The partitions whose files are to be looked at now, each with its term.
fn due_files(host: &consensus::Host, led: &LedPartitions) -> Vec<(GroupId, u64)> {
    let is_due = |status: &ReplicaStatus| {
        led.edit(status.group, status.term, |findings| findings.file_watch.take_look(status.applied, now())) == Some(true)
    };
    leading(host).filter(is_due).map(|status| (status.group, status.term)).collect()
}

fn leading(host: &consensus::Host) -> impl Iterator<Item = ReplicaStatus> {
    host.status().into_iter().filter(|status| status.leader == Some(status.replica))
}

async fn read_pages(host: &consensus::Host, led: &LedPartitions) {
    let mut pause = POLL_INTERVAL;
    loop {
        sleep(pause).await;
        pause = POLL_INTERVAL;
        let Some((partition, before, applied)) = most_due(host, led) else { continue };
        let begun = now();
        let used_bytes = within_term(led, partition, before.term, host.used_bytes(partition)).await;
        led.edit(partition, before.term, |findings| {
            // Otherwise it may have counted rows that a split has moved since.
            if findings.settled == before.settled {
                findings.measured = used_bytes.map(|used_bytes| MeasuredSize { used_bytes, at: now(), applied });
            }
        });
        pause = (since(begun) * REST).max(POLL_INTERVAL / 10);
    }
}

/// `None` once the term is over. A drive that hangs loses its leaders, and must not keep the node from measuring the others.
async fn within_term(led: &LedPartitions, partition: GroupId, term: u64, measurement: impl Future<Output = Option<u64>>) -> Option<u64> {
    let term_ends = async {
        while led.edit(partition, term, |_| ()).is_some() {
            sleep(POLL_INTERVAL).await;
        }
    };
    runtime::select! {
        bytes = measurement => bytes,
        () = term_ends => None,
    }
}

/// The partition whose measurement is oldest among those that need one, and its applied index.
fn most_due(host: &consensus::Host, led: &LedPartitions) -> Option<(GroupId, LeaderFindings, u64)> {
    let mut large = led.all();
    large.retain(|_, findings| findings.settled.is_some() && findings.file_bytes >= Some(measured_from_bytes()));
    if large.is_empty() {
        return None;
    }
    let all = leading(host).filter_map(|status| Some((status.group, large.remove(&status.group)?, status.applied)));
    let due = all.filter(|(_, findings, applied)| is_outdated(findings.measured, *applied, now()));
    due.min_by_key(|(_, findings, _)| findings.measured.map(|measured| measured.at))
}

fn is_outdated(measured: Option<MeasuredSize>, applied: u64, at: Instant) -> bool {
    measured.is_none_or(|last| last.applied != applied && at >= last.at + runtime::shrinkable("split-size", INTERVAL, POLL_INTERVAL))
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn a_measurement_that_hangs_is_given_up_with_its_term() {
        let (led, partition) = (LedPartitions::default(), GroupId(1));
        led.follow(&[(partition, 4)].into());
        runtime::process::block_on(async {
            assert_eq!(within_term(&led, partition, 4, async { Some(9) }).await, Some(9));
            assert_eq!(within_term(&led, partition, 3, std::future::pending()).await, None);
        });
    }
}
