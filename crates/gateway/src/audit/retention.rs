//! How large a ring may be, and which of its files must go.
//!
//! People delete most when a drive is full, so a ring must keep recording then. But the last space of a drive belongs to the metadata,
//! without which nothing can be deleted. So on a drive that is *short* of space, a ring stops growing and replaces its oldest files.
//!
//! Always holds: a step of the clock ages the records by two days at most.

use protocol::limits::takes_slots;
use runtime::disk::Space;

use super::ring::AuditRing;
use super::settings::AuditSettings;

/// Bounds of the default for all rings, which is a hundredth of the drive. A short drive still gives the first.
const USUAL_BYTES_MIN: u64 = 16 << 20;
const USUAL_BYTES_MAX: u64 = 1 << 30;
/// A drive with less free space is short.
const FREE_BYTES_MIN: u64 = 256 << 20;
/// A file takes at least one block.
const BLOCK_BYTES: u64 = 4 << 10;
/// A reader holds a whole file in memory.
const FILE_BYTES_MAX: u64 = 1 << 20;
const DAY_MS: u64 = 86_400_000;
/// A running node begins a file each day. If two files are further apart, it was off, or its clock has stepped.
const STEP_MS_MAX: u64 = 2 * DAY_MS;

/// What `settings` give `ring` on a drive of `drive_bytes`.
pub(super) fn ring_bytes(settings: &AuditSettings, ring: AuditRing, drive_bytes: u64) -> u64 {
    ring.share(settings.bytes.unwrap_or((drive_bytes / 100).clamp(USUAL_BYTES_MIN, USUAL_BYTES_MAX)))
}

/// A drive that does not tell its size reports zero for both figures.
pub(super) fn is_short(space: Space) -> bool {
    space.total > 0 && space.free < FREE_BYTES_MIN
}

/// The size at which `ring` stops growing on a short drive, if it has `held_bytes` when the shortage begins.
pub(super) fn short_ring_bytes(ring: AuditRing, space: Space, held_bytes: u64) -> u64 {
    // Of a full drive, the rings take at most a quarter of the fiftieth that shards leave free.
    let all_bytes = if takes_slots(space.free, space.total) { USUAL_BYTES_MIN } else { USUAL_BYTES_MIN.min(space.total / 200) };
    let least_bytes = ring.share(all_bytes);
    // With room for the next file, or each restart would cost the ring its oldest one.
    least_bytes.max(held_bytes + file_bytes(least_bytes.max(held_bytes)))
}

/// The size at which a ring of `ring_bytes` begins another file.
pub(super) fn file_bytes(ring_bytes: u64) -> u64 {
    (ring_bytes / 8).clamp(BLOCK_BYTES, FILE_BYTES_MAX)
}

/// What a file of this length counts for.
pub(super) fn occupied_bytes(length: u64) -> u64 {
    length.next_multiple_of(BLOCK_BYTES).max(BLOCK_BYTES)
}

/// How many of the oldest `files` must go when another is begun at `now_ms`. Each is given by the time of its beginning and its length.
pub(super) fn excess(files: &[(u64, u64)], now_ms: u64, room_bytes: u64, days: u32) -> usize {
    let mut held_bytes = 0;
    // A file is as old as its newest record, which precedes the next file.
    let mut age_ms = 0;
    let mut next_ms = now_ms;
    for (index, &(begun_ms, length)) in files.iter().enumerate().rev() {
        held_bytes += occupied_bytes(length);
        if held_bytes > room_bytes || age_ms >= u64::from(days) * DAY_MS {
            return index + 1;
        }
        age_ms += next_ms.saturating_sub(begun_ms).min(STEP_MS_MAX);
        next_ms = begun_ms;
    }
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rings_share_a_hundredth_of_the_drive_within_bounds() {
        let all = |drive_bytes: u64| AuditRing::ALL.map(|ring| ring_bytes(&AuditSettings::default(), ring, drive_bytes) >> 20);
        assert_eq!([100 << 20, 10_000 << 20, 20 << 40].map(all), [[4, 4, 8], [25, 25, 50], [256, 256, 512]]);
    }

    #[test]
    fn a_short_drive_gives_a_ring_its_first_share_and_lets_it_keep_what_it_has() {
        let bytes = |free: u64, total: u64, held_bytes: u64| short_ring_bytes(AuditRing::Deletions, Space { total, free }, held_bytes);
        assert_eq!(bytes(2 << 20, 1 << 40, 0), 4 << 20);
        assert_eq!(bytes(2 << 20, 1 << 40, 100 << 20), 101 << 20);
        assert_eq!(bytes(150 << 20, 200 << 20, 0), 4 << 20);
        assert_eq!(bytes(2 << 20, 200 << 20, 0), 256 << 10, "the last space of a small drive is left to the metadata");
    }

    #[test]
    fn files_go_at_their_age_but_not_for_a_step_of_the_clock() {
        let daily = |days: u64| Vec::from_iter((0..days).map(|day| (day * DAY_MS, 100)));
        assert_eq!(excess(&daily(90), 90 * DAY_MS, u64::MAX, 90), 0);
        assert_eq!(excess(&daily(95), 95 * DAY_MS, u64::MAX, 90), 5);
        assert_eq!(excess(&daily(80), 9000 * DAY_MS, u64::MAX, 90), 0);
    }

    quickcheck::quickcheck! {
        fn as_many_files_stay_as_fit(lengths: Vec<u16>, room_kib: u8) -> bool {
            let files = Vec::from_iter(lengths.into_iter().map(|length| (0, u64::from(length))));
            let room_bytes = u64::from(room_kib) << 10;
            let fit = |from: usize| files[from..].iter().map(|(_, length)| occupied_bytes(*length)).sum::<u64>() <= room_bytes;
            let gone = excess(&files, 0, room_bytes, 1);
            fit(gone) && (gone == 0 || !fit(gone - 1))
        }
    }
}
