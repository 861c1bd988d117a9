//! The note on a drive that says when its last scrub ended, and where a full scrub goes on after a restart.
//!
//! Always holds: the note has a fixed length within one sector, so a write replaces it wholly or not at all.

use runtime::disk::{self, Disk};
use runtime::note::{self, Note, Reading};
use std::sync::Arc;

const NOTE: Note<ScrubNote> = Note::text("full-scrub", ScrubNote::decode, |note| note.encode(), note::first);
const NOTE_BYTES: usize = 64;

/// Why a full scrub runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ScrubCause {
    Request,
    Damage,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct ScrubNote {
    /// In milliseconds since 1970; 0 for never.
    pub ended_ms: u64,
    /// The full scrub that the next process must run, and the first volume that it reads.
    pub pending: Option<(ScrubCause, u64)>,
}

impl ScrubNote {
    /// A note that cannot be read may have hidden damage, so it asks for a scrub.
    pub(crate) async fn read(disk: &Arc<dyn Disk>) -> ScrubNote {
        match NOTE.read(disk).await {
            Reading::Present(note) => note,
            Reading::Absent => ScrubNote::default(),
            Reading::Damaged(_) => ScrubNote { ended_ms: 0, pending: Some((ScrubCause::Damage, 0)) },
        }
    }

    /// Durable on return.
    pub(crate) async fn write(self, disk: &Arc<dyn Disk>) -> disk::Result<()> {
        let opened = disk.clone();
        disk::run(disk, move || opened.verify().and_then(|()| NOTE.keep_blocking(&opened, &self))).await
    }

    fn encode(self) -> String {
        let text = match self.pending {
            None => self.ended_ms.to_string(),
            Some((ScrubCause::Request, volume)) => format!("{} request {volume}", self.ended_ms),
            Some((ScrubCause::Damage, volume)) => format!("{} damage {volume}", self.ended_ms),
        };
        format!("{text:<width$}\n", width = NOTE_BYTES - 1)
    }

    fn decode(text: &str) -> Option<ScrubNote> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let pending = match words[..] {
            // The first write was interrupted.
            [] if text.is_empty() => return Some(ScrubNote::default()),
            _ if text.len() != NOTE_BYTES => return None,
            [_] => None,
            [_, "request", volume] => Some((ScrubCause::Request, volume.parse().ok()?)),
            [_, "damage", volume] => Some((ScrubCause::Damage, volume.parse().ok()?)),
            _ => return None,
        };
        Some(ScrubNote { ended_ms: words[0].parse().ok()?, pending })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_note_stay_as_documented() {
        for (pending, text) in [(None, "5"), (Some((ScrubCause::Request, 7)), "5 request 7"), (Some((ScrubCause::Damage, 0)), "5 damage 0")]
        {
            let note = ScrubNote { ended_ms: 5, pending };
            assert_eq!(note.encode(), format!("{text:<63}\n"));
            assert_eq!(ScrubNote::decode(&note.encode()), Some(note));
        }
        assert_eq!(["", "x", "5 damage", "5 other 1"].map(|text| ScrubNote::decode(&format!("{text:<63}\n"))), [None; 4]);
        assert_eq!(ScrubNote::decode("5"), None, "cut short");
    }
}
