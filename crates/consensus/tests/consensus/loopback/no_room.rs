//! Drives without room: at one moment only, the worst one, and for as long as others leave none.
#![allow(clippy::disallowed_methods, reason = "these tests look at real files")]

use super::cluster::{Cluster, GROUP, healed, list, quick, session, within};
use crate::machine::append;
use consensus::{Bootstrap, Settings};
use protocol::GroupId;
use runtime::disk::intercept::{self, Call, CallKind, Interceptor};
use runtime::disk::{Error, Result, Space};
use runtime::time::{self, Instant};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// For so long there is no room: longer than the spare segments help out.
const FULL: Duration = Duration::from_millis(500);

/// Once, for [`FULL`] from the first attempt, there is no room for a new manifest.
struct ManifestShortage(Arc<OnceLock<Instant>>);

impl Interceptor for ManifestShortage {
    fn before(&self, call: Call<'_>) -> Result<()> {
        let opens_manifest = matches!(call.kind, CallKind::Open | CallKind::Create) && call.name.ends_with(".manifest.new");
        if opens_manifest && time::since(*self.0.get_or_init(time::now)) < FULL {
            return Err(Error::Full { drive: call.disk.label().to_owned() });
        }
        Ok(())
    }
}

/// Another user of the drive. While the flag is set it takes all space, also what is reclaimed, so no file grows.
struct Tenant(Arc<AtomicBool>);

impl Interceptor for Tenant {
    fn before(&self, call: Call<'_>) -> Result<()> {
        match (call.kind, call.file) {
            (CallKind::Write, Some(file)) if self.0.load(Ordering::Relaxed) && call.bytes.end > file.len()? => {
                Err(Error::Full { drive: call.disk.label().to_owned() })
            }
            _ => Ok(()),
        }
    }

    fn space(&self, real: Space) -> Space {
        if self.0.load(Ordering::Relaxed) { Space { free: 0, ..real } } else { real }
    }
}

#[test]
fn a_replica_that_finds_no_room_while_it_switches_to_a_snapshot_is_healed() {
    runtime::process::block_on(async {
        // Small enough that the log is cut behind a host that is away.
        let settings = Settings { checkpoint_bytes: 64 << 10, tail_bytes: 0, segment_bytes: 64 << 10, segments_max: 2, ..quick() };
        let mut cluster = Cluster::start(3, 1, settings).await;
        cluster.kill(3).await;
        for number in 1..=200 {
            cluster.client().propose(GROUP, session(number, number), append(1, number, 1000), within(60)).await.unwrap();
        }
        let since = Arc::new(OnceLock::new());
        cluster.open_with(3, Bootstrap::Again, |disk| intercept::wrap(disk, Arc::new(ManifestShortage(since.clone())))).await;
        // It stops, and not before that is anything healed.
        let stopped = || cluster.nodes[&3].host.status().iter().any(|one| one.trouble.as_ref().is_some_and(|why| why.contains("no space")));
        let give_up = within(20);
        while !stopped() {
            assert!(time::now() < give_up, "it never stopped; full since {since:?}");
            time::sleep(Duration::from_millis(1)).await;
        }
        healed(&cluster, 3).await;
        assert_eq!(list(&cluster.client()).await, (1..=200).collect::<Vec<_>>());
    });
}

const GROUPS: u64 = 4;
/// Commands for each group at a time: more than the log has room for in what it keeps.
const COMMANDS: u64 = 60;

/// Every group takes commands from any node; returns the next number. A leader that got a group back stays busy for up to 10 s.
async fn all_groups_go_on(cluster: &Cluster, first: u64) -> u64 {
    let clients: Vec<_> = cluster.nodes.values().map(|node| node.host.client()).collect();
    for number in first..first + COMMANDS {
        for group in 1..=GROUPS {
            let client = &clients[(number + group) as usize % clients.len()];
            // Numbers of sessions are those of one group.
            let give_up = within(15);
            while let Err(error) = client.propose(GroupId(group), session(number, number), append(1, number, 4000), within(5)).await {
                assert!(
                    matches!(error, consensus::client::Error::Busy { .. }) && time::now() < give_up,
                    "command {number} of group {group}: {error}"
                );
                time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
    first + COMMANDS
}

mod slow {
    use super::*;

    #[test]
    fn one_full_drive_keeps_no_group_from_taking_commands() {
        runtime::process::block_on(async {
            let settings = Settings { checkpoint_bytes: 64 << 10, segment_bytes: 256 << 10, ..quick() };
            let mut cluster = Cluster::start(3, GROUPS, settings).await;
            let full = Arc::new(AtomicBool::new(false));
            let fitted = |disk| intercept::wrap(disk, Arc::new(Tenant(full.clone())));
            let mut next = all_groups_go_on(&cluster, 1).await;
            for spares in [true, false] {
                cluster.kill(1).await;
                if !spares {
                    // As a drive has none that was written by the first release.
                    for file in std::fs::read_dir(cluster.folders[0].path().join("raft")).unwrap().map(|file| file.unwrap()) {
                        let name = file.file_name().into_string().unwrap();
                        if name.starts_with("spare-") || name.starts_with("room-") {
                            std::fs::remove_file(file.path()).unwrap();
                        }
                    }
                    full.store(true, Ordering::Relaxed);
                }
                cluster.open_with(1, Bootstrap::Again, fitted).await;
                // It fills up while it leads, if it comes to.
                for group in 1..=GROUPS {
                    for node in cluster.nodes.values() {
                        node.host.transfer_leadership(GroupId(group));
                    }
                }
                full.store(true, Ordering::Relaxed);
                next = all_groups_go_on(&cluster, next).await;
                // Its replicas answer as well as the others do.
                let client = cluster.nodes[&1].host.client();
                assert_eq!(list(&client).await, (1..next).collect::<Vec<_>>());
                full.store(false, Ordering::Relaxed);
                next = all_groups_go_on(&cluster, next).await;
                healed(&cluster, 1).await;
            }
            assert_eq!(list(&cluster.client()).await, (1..next).collect::<Vec<_>>());
        });
    }
}
