//! The scrub reads every shard of every drive, again and again, to find damage that no client has met.
//!
//! Disks lose data silently: a sector rots, and nothing says so until it is read. Most objects are hardly ever read. Their damage would
//! pile up unseen, and show only when a drive fails and its rebuild needs the very shards that are bad. The scrub finds such a shard while
//! the other shards can still restore it. It only reads: a slot remembers the damage, as it does for a client's read, and repair follows.
//!
//! A *round* reads a whole drive once, a few megabytes in each *step*. Its length, 14 days by default, is a trade. A shorter round leaves
//! damage hidden for less time, but a hard disk of 20 TB needs more than a day to read itself at full speed, and clients would feel every
//! seek. Spread over 14 days that is 17 MB/s, about a tenth of what the disk can do. So each step is followed by a pause, which is the
//! same share of the round as the step's bytes are of the drive.
//!
//! Pauses pass only while the node runs. At half an hour a day, a round would take two years. The [`ScrubSchedule`] therefore follows the
//! calendar: once a round is overdue, the scrub drops its pauses and yields only to clients. The position is stored on the drive, so a
//! restart continues the round. The [full scrub](crate::FullScrubs) is a separate job, which damage or an operator starts.
//!
//! Always holds:
//! - A round counts as complete only if it reached the last slot, every slot is open, and no step has failed since the node started.
//! - The position is saved before every long pause. Otherwise a node that is stopped in that pause would read the same step at each start.

use crate::scrub_schedule::ScrubSchedule;
use crate::{Rounds, Server};
use drive::{Drive, Refusal, SECTOR_BYTES, ScrubStep, Sweep};
use protocol::layout::SlotAddress;
use protocol::{BlobId, DriveId, Generation, SlotIndex, VolumeId, WriterId};
use runtime::disk::{self, Open};
use runtime::note::{self, Note};
use runtime::task::{Task, spawn};
use runtime::time::{Instant, now, since, sleep};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Interval between checks for new drives.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The shortest pause between two steps.
const REST_MIN: Duration = Duration::from_millis(20);
/// The pause when there was nothing to read.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// Even a nearly empty drive is read in about so many steps.
const STEPS_MIN: u64 = 20;
/// A pause is recomputed after this long.
const REST_MAX: Duration = Duration::from_secs(60);
/// The position is saved after this long, and before a pause that is longer.
const NOTE_EVERY: Duration = Duration::from_secs(60);
/// On each drive: volume, generation, slot, writer and counter of the last shard that was read, as numbers.
const NOTE: Note<ScrubCursor> = Note::text("scrubbed", parse, |place| print(*place), note::first);
/// Follows a blob in the note. Releases up to 0.2.0 read in the order of ids, so their blob is no position in the file.
const FILE_ORDER: u64 = 1;
/// No slot holds this blob, so a sweep after it begins at the start of the file.
const NO_BLOB: BlobId = BlobId { writer: WriterId(0), counter: 0 };

/// The last shard that was read. It has no blob once the slot is finished.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ScrubCursor {
    slot: SlotAddress,
    after: Option<BlobId>,
}

/// Read every shard on the drives of `server` once per `round`, until the task is dropped. Progress is published in `rounds`.
pub fn scrub(server: Arc<Server>, round: Duration, rounds: Arc<Rounds>) -> Task<()> {
    let job = server.jobs.job("scrub");
    job.clone().spawn_vital(async move {
        let mut under_way: BTreeMap<DriveId, (Weak<Drive>, Task<()>)> = BTreeMap::new();
        loop {
            let open = server.open_drives();
            under_way.retain(|id, _| open.iter().any(|(open, _)| open == id));
            for (id, drive) in open {
                let is_known = under_way.get(&id).is_some_and(|(known, _)| known.ptr_eq(&Arc::downgrade(&drive)));
                if !is_known {
                    let (known, rounds, server) = (Arc::downgrade(&drive), rounds.clone(), server.clone());
                    let start = move || scrub_drive(id, drive.clone(), round, rounds.clone(), server.clone());
                    under_way.insert(id, (known, spawn(job.clone().keep(start))));
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    })
}

/// Ends when the drive is closed, so that its handles are released.
async fn scrub_drive(id: DriveId, drive: Arc<Drive>, round: Duration, rounds: Arc<Rounds>, server: Arc<Server>) {
    // After damage the round begins again.
    let mut place = NOTE.read(drive.disk()).await.intact();
    let mut noted = now();
    let mut sweep = Sweep::after(place.and_then(|place| place.after));
    let (mut has_skipped, job) = (false, server.jobs.job("scrub"));
    let mut schedule = ScrubSchedule::read(id, &drive, round, &server).await;
    while drive.disk().closed().is_none() {
        // After a start the drive opens its slots one by one. The scrub would pass over those that are still to come, and over the rest of
        // the one in which it stopped. A machine that starts often would then never read them.
        if is_opening_slots(&drive) {
            sleep(IDLE_PAUSE).await;
            continue;
        }
        let begun = now();
        let within = place.filter(|place| place.after.is_some()).and_then(|place| drive.slot(place.slot).ok());
        let Some(slot) = within.or_else(|| drive.slot_behind(place.map(|place| place.slot))) else {
            schedule.report_lateness();
            job.note_success();
            sleep(POLL_INTERVAL).await;
            continue;
        };
        if place.is_none_or(|place| place.slot != slot.address()) {
            sweep = Sweep::default();
        }
        let (turn, piece_bytes) = server.pace().turn_on(id).await;
        let read = slot.scrub_on(&mut sweep, piece_bytes.min((round_bytes(&drive) / STEPS_MIN) as usize)).await;
        drop(turn);
        has_skipped |= read.is_err();
        if !matches!(read, Err(Refusal::Closed { .. })) {
            job.note(read.as_ref().map(drop));
        }
        let ScrubStep { bytes, next } = match read {
            Ok(read) => read,
            Err(Refusal::Closed { .. }) => return,
            // The next round tries again.
            Err(_) => ScrubStep { bytes: 0, next: None },
        };
        if next.is_none() && slot.address() < place.map_or(slot.address(), |place| place.slot) {
            runtime::probe!("a scrub began another round");
        }
        let is_last = drive.slot_behind(Some(slot.address())).is_none_or(|behind| behind.address() <= slot.address());
        if next.is_none() && is_last {
            let is_complete = !std::mem::take(&mut has_skipped) && drive.usage().unread == 0;
            schedule.end_round(is_complete).await;
        }
        place = Some(ScrubCursor { slot: slot.address(), after: next });
        rounds.note(id, slot.address());
        drop(slot);
        sleep(if bytes == 0 { IDLE_PAUSE } else { REST_MIN }).await;
        let mut is_saved = false;
        // The pause is computed again and again: what the drive holds may grow or is not all known yet, and the round may fall due.
        while drive.disk().closed().is_none() {
            schedule.report_lateness();
            let share = round.mul_f64((bytes as f64 / round_bytes(&drive).max(1) as f64).min(1.0));
            let left = if schedule.is_overdue() { Duration::ZERO } else { share.saturating_sub(since(begun)) };
            if !is_saved && since(noted).max(left) >= NOTE_EVERY {
                noted = write_note(&drive, place).await;
                is_saved = true;
            }
            if left.is_zero() {
                break;
            }
            sleep(left.min(REST_MAX)).await;
        }
    }
}

/// Slots that have failed to open do not count: they must not keep the others from being scrubbed.
fn is_opening_slots(drive: &Drive) -> bool {
    let unread = drive.usage().unread;
    unread > 0 && unread > drive.unopenable_slots(usize::MAX).len() as u64
}

/// About what a round reads: the shards with their headers.
fn round_bytes(drive: &Drive) -> u64 {
    let usage = drive.usage();
    usage.bytes + usage.shards * SECTOR_BYTES as u64
}

/// Not durable: at worst a part of a round comes twice.
async fn write_note(drive: &Arc<Drive>, place: Option<ScrubCursor>) -> Instant {
    let disk = drive.disk().clone();
    let written = disk::run(drive.disk(), move || match place {
        None => Ok(()),
        Some(place) => {
            let text = NOTE.encode(&place);
            let file = disk.open(NOTE.name(), Open::OrNew)?;
            file.set_len(text.len() as u64)?;
            file.write_at(0, &text)
        }
    });
    let _: disk::Result<()> = written.await;
    now()
}

fn print(ScrubCursor { slot, after }: ScrubCursor) -> String {
    let blob = after.map_or(String::new(), |blob| format!(" {} {} {FILE_ORDER}", blob.writer, blob.counter));
    format!("{} {} {}{blob}\n", slot.volume, slot.generation, slot.slot)
}

fn parse(text: &str) -> Option<ScrubCursor> {
    let numbers: Vec<u64> = text.split_whitespace().map(|word| word.parse().ok()).collect::<Option<_>>()?;
    let (place, blob) = numbers.split_first_chunk::<3>()?;
    let (generation, index) = (u32::try_from(place[1]).ok()?, u8::try_from(place[2]).ok()?);
    let slot = SlotAddress { volume: VolumeId(place[0]), generation: Generation(generation), slot: SlotIndex(index) };
    let after = match blob {
        [] => None,
        [_, _] => Some(NO_BLOB),
        [writer, counter, FILE_ORDER] => Some(BlobId { writer: WriterId(*writer), counter: *counter }),
        _ => return None,
    };
    Some(ScrubCursor { slot, after })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_comes_back_and_what_is_none_gives_none() {
        let slot = SlotAddress { volume: VolumeId(7), generation: Generation(1), slot: SlotIndex(5) };
        for after in [None, Some(BlobId { writer: WriterId(3), counter: 900 })] {
            let place = ScrubCursor { slot, after };
            assert_eq!(parse(&print(place)), Some(place));
        }
        for wrong in ["", "7 1", "7 1 5 3", "7 1 300", "7 x 5", "7 1 5 3 4 5"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_slot_that_was_partly_read_in_the_order_of_ids_begins_again() {
        assert_eq!(parse("7 1 5 3 900\n").map(print).as_deref(), Some("7 1 5 0 0 1\n"));
    }
}
