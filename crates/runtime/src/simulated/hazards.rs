//! Steps on a drive that come before the sync which they rely on. Each is noted when it is taken, so no power cut has to hit its moment.

use std::collections::BTreeSet;
use std::sync::Mutex;

static HAZARDS: Mutex<BTreeSet<Hazard>> = Mutex::new(BTreeSet::new());

/// A step that a power cut could have turned into damage.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Hazard {
    /// A file was renamed before its bytes were synced. The new name may outlive them.
    RenamedUnsynced { to: String },
    /// A file was removed while a rename in its folder, by a process that has ended, was not synced. The removal may outlive the rename.
    RemovedAfterUnsyncedRename { removed: String, renamed: String },
}

pub(super) fn note(hazard: Hazard) {
    HAZARDS.lock().expect("nothing panics under this lock").insert(hazard);
}

/// Those on all drives of this process since the last call.
pub fn take_hazards() -> BTreeSet<Hazard> {
    std::mem::take(&mut HAZARDS.lock().expect("nothing panics under this lock"))
}
