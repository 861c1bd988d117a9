//! The note `objects-lost`: an empty file on each drive of a node that knows of lost objects, or is searching for them.
//!
//! Their names are in memory only, and sound drives show no trace of them. Without the note, all would look well after a restart.
//! It stands only for what no partition has recorded yet, and goes once all of them owe a search.
//!
//! Always holds: a node that starts with a note is searching before it answers a request for its report, and before it removes a note.

use protocol::DriveId;
use repair::Losses;
use runtime::note::Note;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

pub const NOTE: Note<()> = Note::mark("objects-lost");

/// Says which drives of a node have the note, and whether they should.
#[derive(Default)]
pub struct LossNotes {
    found_on: BTreeSet<DriveId>,
    losses: OnceLock<Arc<Losses>>,
}

impl LossNotes {
    /// The drive had the note when it was mounted.
    pub fn add_found(&mut self, drive: DriveId) {
        self.found_on.insert(drive);
    }

    pub fn was_found_on(&self, drive: DriveId) -> bool {
        self.found_on.contains(&drive)
    }

    /// Has `losses` find again what an earlier process knew. From now on they decide whether the notes are wanted.
    pub fn follow(&self, losses: &Arc<Losses>) {
        if !self.found_on.is_empty() {
            runtime::probe!("node: a start resumes the search for lost objects");
            tracing::warn!("this node knew of or suspected lost objects before it stopped, and searches for them again");
            losses.resume_seeking();
        }
        self.losses.get_or_init(|| losses.clone());
    }

    /// `None` before [`follow`](Self::follow).
    pub fn are_wanted(&self) -> Option<bool> {
        self.losses.get().map(|losses| losses.are_known_or_sought())
    }
}
