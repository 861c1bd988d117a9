//! The removal horizon: a drive refuses to create slots for volumes up to this one, because it has removed such slots.
//!
//! A gateway may pause while it builds a volume. Meanwhile all slots of the volume may move to other drives, and the original files be
//! removed. The gateway's late requests would create them again, open under the first epoch. A second gateway with an equally old layout
//! would then get blobs acknowledged in slots that no reader uses.
//!
//! Invariant: the horizon is durable before a slot is removed, and never falls.

use crate::{crc32c, slot_file};
use protocol::VolumeId;
use protocol::layout::SlotAddress;
use runtime::disk::{self, Disk};
use runtime::note::{self, Note, Reading};
use std::sync::Arc;

/// At the root of the drive: a volume's number and the CRC-32C of that text.
const NOTE: Note<VolumeId> = Note::text("slots-removed", parse, print, note::first).renamed();

/// Read the horizon. If the note is damaged, the newest volume among `slots` is the horizon.
pub(crate) fn read(disk: &Arc<dyn Disk>, slots: impl Iterator<Item = SlotAddress>) -> disk::Result<VolumeId> {
    Ok(match NOTE.try_read_blocking(disk)? {
        Reading::Present(horizon) => horizon,
        Reading::Absent => VolumeId(0),
        Reading::Damaged(_) => {
            let newest = slots.map(|at| at.volume).max().unwrap_or(VolumeId(0));
            tracing::error!(drive = disk.label(), file = NOTE.name(), volume = %newest, "only newer volumes get new slots here");
            newest
        }
    })
}

/// Durable when this returns.
pub(crate) fn write(disk: &Arc<dyn Disk>, horizon: VolumeId) -> disk::Result<()> {
    NOTE.keep_blocking(disk, &horizon)
}

fn print(horizon: &VolumeId) -> String {
    let number = horizon.0.to_string();
    format!("{number} {:08x}\n", crc32c(number.as_bytes()))
}

fn parse(text: &str) -> Option<VolumeId> {
    let (number, _) = text.split_once(' ')?;
    let horizon = VolumeId(number.parse().ok()?);
    (print(&horizon) == text).then_some(horizon)
}

/// Why a slot is not made.
pub(crate) fn refusal(at: SlotAddress, horizon: VolumeId) -> String {
    format!("{}: volumes up to {horizon} were built long ago", slot_file::file_name(at))
}

/// The removal horizon that the `detail` of a refused slot creation names. `None` if it was refused for another reason.
pub fn horizon_in(detail: &str) -> Option<VolumeId> {
    let (_, number) = detail.strip_suffix(" were built long ago")?.rsplit_once(' ')?;
    number.parse().ok().map(VolumeId)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_its_horizon() {
        let at = SlotAddress { volume: VolumeId(3), generation: protocol::Generation(0), slot: protocol::SlotIndex(1) };
        assert_eq!([horizon_in(&refusal(at, VolumeId(12))), horizon_in("volume 12")], [Some(VolumeId(12)), None]);
    }

    #[test]
    fn a_note_comes_back_and_a_damaged_one_is_none() {
        for horizon in [0, 7, u64::MAX].map(VolumeId) {
            assert_eq!(parse(&print(&horizon)), Some(horizon));
        }
        assert_eq!(print(&VolumeId(12)), "12 7355c460\n");
        for damaged in ["", "12", "13 7355c460\n", "12 7355c460", "012 7355c460\n", "12 7355c460\n\n"] {
            assert_eq!(parse(damaged), None, "{damaged:?}");
        }
    }
}
