//! How fast and how evenly the leader's own code places new volumes. All open volumes fill alike, so the oldest is sealed first.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use control::{Allocator, Bootstrap, LiveMap};
use placement::open_volumes::{Decision, OpenVolumes};
use protocol::limits::large_slot_bytes;
use protocol::{DriveId, Volume, VolumeState};

use super::rows::open_volume;
use super::shape::{ClusterShape, DRIVE_BYTES};
use super::{Figures, Outcome};

/// Places `volumes` on empty drives, or as many as `time` allows.
pub(super) fn place(shape: &ClusterShape, map: &LiveMap, volumes: u64, time: Duration) -> Outcome<Figures> {
    let cluster = Bootstrap { map: map.for_shards(), ..shape.founding() };
    let (allocator, mut open, mut by_age) = (Allocator::new(&cluster.map), OpenVolumes::default(), VecDeque::new());
    open.allows_many = true;
    let mut slots: BTreeMap<DriveId, u64> = map.drives.values().filter(|drive| drive.takes_shards()).map(|drive| (drive.id, 0)).collect();
    let mut free: BTreeMap<DriveId, u64> = slots.keys().map(|drive| (*drive, DRIVE_BYTES)).collect();
    let (begun, mut placed, mut choosing) = (Instant::now(), 0, Duration::ZERO);
    while placed < volumes && begun.elapsed() < time {
        let asked = Instant::now();
        open.spread_over(free.clone());
        if let (Decision::Create { slots: chosen, .. }, _) = open.decide(&cluster, &allocator, &BTreeMap::new(), &BTreeSet::new(), true)? {
            (placed, choosing) = (placed + 1, choosing + asked.elapsed());
            chosen.iter().for_each(|slot| *slots.entry(slot.drive).or_default() += 1);
            let volume = open_volume(placed, chosen);
            by_age.push_back(volume.clone());
            open.learn(placed, volume);
        } else {
            let full = by_age.pop_front().ok_or("no volume is open")?;
            for slot in &full.slots {
                free.entry(slot.drive).and_modify(|bytes| *bytes = bytes.saturating_sub(large_slot_bytes(DRIVE_BYTES)));
            }
            open.learn(placed, Volume { state: VolumeState::Sealed, ..full });
        }
    }
    let counts = || slots.values().map(|count| *count as f64);
    Ok(vec![
        ("volumes placed", placed as f64),
        ("ms a choice", choosing.as_secs_f64() * 1000.0 / placed as f64),
        ("slots on the emptiest drive", counts().fold(f64::MAX, f64::min)),
        ("on average", counts().sum::<f64>() / slots.len() as f64),
        ("on the fullest", counts().fold(0.0, f64::max)),
    ])
}
