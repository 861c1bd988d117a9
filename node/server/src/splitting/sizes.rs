//! Measures the partitions that a node leads.
//!
//! Always holds: a measurement reads every page, so the node makes one at a time, for 2 % of the time at most. It leaves out small files,
//! and partitions that have not changed.

use super::findings::{LeaderFindings, LedPartitions, MeasuredSize};
use futures::future::join_all;
use placement::partitions::measured_from_bytes;
use protocol::GroupId;
use runtime::time::{Instant, now, since, sleep, timeout};
use std::time::Duration;

/// Between two looks at the files, and the longest wait for one.
const LOOK: Duration = Duration::from_secs(1);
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
        let look = |(partition, findings): (GroupId, LeaderFindings)| async move {
            if let Ok(Some(bytes)) = timeout(LOOK, host.file_bytes(partition)).await {
                led.edit(partition, findings.term, |findings| findings.file_bytes = Some(bytes));
            }
        };
        let looks: Vec<_> = led.all().into_iter().map(look).collect();
        join_all(looks).await;
        sleep(LOOK).await;
    }
}

async fn read_pages(host: &consensus::Host, led: &LedPartitions) {
    let mut pause = LOOK;
    loop {
        sleep(pause).await;
        pause = LOOK;
        let Some((partition, before, applied)) = most_due(host, led) else { continue };
        let begun = now();
        let used_bytes = host.used_bytes(partition).await;
        led.edit(partition, before.term, |findings| {
            // Otherwise it may have counted rows that a split has moved since.
            if findings.settled == before.settled {
                findings.measured = used_bytes.map(|used_bytes| MeasuredSize { used_bytes, at: now(), applied });
            }
        });
        pause = (since(begun) * REST).max(LOOK / 10);
    }
}

/// The partition whose measurement is oldest among those that need one, and its applied index.
fn most_due(host: &consensus::Host, led: &LedPartitions) -> Option<(GroupId, LeaderFindings, u64)> {
    let mut large = led.all();
    large.retain(|_, findings| findings.settled.is_some() && findings.file_bytes >= Some(measured_from_bytes()));
    if large.is_empty() {
        return None;
    }
    let leading = host.status().into_iter().filter(|status| status.leader == Some(status.replica));
    let all = leading.filter_map(|status| Some((status.group, large.remove(&status.group)?, status.applied)));
    let due = all.filter(|(_, findings, applied)| is_outdated(findings.measured, *applied, now()));
    due.min_by_key(|(_, findings, _)| findings.measured.map(|measured| measured.at))
}

fn is_outdated(measured: Option<MeasuredSize>, applied: u64, at: Instant) -> bool {
    measured.is_none_or(|last| last.applied != applied && at >= last.at + runtime::shrinkable("split-size", INTERVAL, LOOK))
}
