//! The trial of a node's account of its memory, against `docs/internals/consensus.md`, "Memory". Each bound is tried from both sides.

use crate::{Verdict, demand, same};
use consensus::{Budget, EntryMemory, Settings};
use rand::Rng;
use rand_chacha::ChaCha12Rng;

const MIB: usize = 1 << 20;
const GROUP_BYTES_MIN: usize = 64 << 10;
const GROUP_BYTES_MAX: usize = 32 * MIB;

/// Four groups grow and shrink, while the inboxes of two drives fill and drain.
pub fn memory_is_counted(random: &mut ChaCha12Rng) -> Verdict {
    for given in [MIB, 40 * MIB, 128 * MIB] {
        let (budget, bound, drives) = (Budget::new(given), given.max(8 * MIB), random.random_range(1..10));
        let (inboxes, inbox_bytes) = ([0, 1].map(|_| budget.inbox(drives)), (bound / 4 / drives).max(4 * MIB));
        same("the bytes that may wait for one peer", budget.outbox(drives), (bound / 4 / drives).max(MIB))?;
        let (mut groups, mut permits, mut most) = ([0; 4].map(|held| (budget.share(), held)), Vec::new(), 0);
        for _ in 0..200 {
            let (nth, drive) = (random.random_range(0..4), random.random_range(0..2));
            let scale = [1, 2 * GROUP_BYTES_MIN, bound / 4, bound / 2][random.random_range(0..4)];
            let bytes = random.random_range(0..scale);
            let waiting: usize = permits.iter().filter(|(at, _, _)| *at == drive).map(|(_, bytes, _)| bytes).sum();
            let left = inbox_bytes.saturating_sub(waiting);
            match random.random_range(0..6) {
                0 => groups[nth] = (budget.share(), 0),
                1 | 2 => {
                    groups[nth].0.set(bytes);
                    groups[nth].1 = bytes;
                }
                3 => permits.retain(|_| random.random()),
                _ => {
                    let bytes = [bytes, left, left + 1][random.random_range(0..3)];
                    let permit = inboxes[drive].queue(bytes);
                    // What is larger than a whole inbox gets in alone.
                    same(&format!("whether {bytes} bytes join {waiting} in an inbox"), permit.is_some(), bytes <= left || waiting == 0)?;
                    permits.extend(permit.map(|permit| (drive, bytes, permit)));
                }
            }
            let (entries, queued) = (groups.iter().map(|(_, held)| held).sum(), permits.iter().map(|(_, bytes, _)| bytes).sum());
            most = most.max(entries + queued);
            same("the memory that is held", budget.held(), EntryMemory { entries, queued, most })?;
            let (free, (share, held)) = (bound.saturating_sub(entries + queued), &groups[nth]);
            same(&format!("whether {free} of {bound} bytes are little"), budget.is_short(), free * 4 < bound)?;
            // A leader may come to hold as much as is free. A follower may take all of that.
            let [leader, follower] = [free, held + free].map(|bytes| bytes.clamp(GROUP_BYTES_MIN, GROUP_BYTES_MAX).checked_sub(*held));
            let is_exact = leader.is_none_or(|room| share.admits(*held, room)) && !share.admits(*held, leader.map_or(1, |room| room + 1));
            demand(is_exact, || format!("a group with {held} bytes does not admit just {leader:?} more, while {free} are free"))?;
            same(&format!("the room of a follower with {held} bytes, while {free} are free"), share.room(*held), follower.unwrap_or(0))?;
        }
    }
    memory_is_divided(random)
}

/// Pages get two thirds of a node's memory, in equal shares. Entries get the rest, and applied ones half of that at most.
fn memory_is_divided(random: &mut ChaCha12Rng) -> Verdict {
    for bytes in [3 * MIB, 48 * MIB, 384 * MIB] {
        let (replicas, drives) = (random.random_range(0..100), random.random_range(0..20));
        let Settings { cache_bytes, entries_bytes, log_memory_bytes, .. } = Settings::within(bytes).shared_by(replicas, drives);
        let entries = (bytes / 3).max(8 * MIB);
        let expected = ((bytes * 2 / 3 / replicas.max(1)).max(MIB / 2), entries, (entries / 2 / drives.max(1)).min(8 * MIB));
        same(
            &format!("{bytes} bytes for {replicas} replicas on {drives} drives"),
            (cache_bytes, entries_bytes, log_memory_bytes),
            expected,
        )?;
    }
    Ok(())
}
