//! Where a [metadata copy](crate::copies) lies on a drive, and when the drive has no room for one.

use protocol::limits::is_short;
use runtime::note::Note;

/// The folder of a drive that holds its copy.
pub const COPY_FOLDER: &str = "metadata-copy";
/// Marks a drive whose copy has changes that a group has lost. Commands on stopped drives cannot ask the groups.
pub const COPY_AHEAD: Note<()> = Note::mark("copy-ahead");
/// A copy is negligible if it takes less than one part in so many of the free space.
const SPACE_PARTS: u64 = 40;
/// Why a copy is not written to a drive that it would make low.
pub(crate) const NO_ROOM: &str =
    "a copy would take space that objects need: free some space, or back up elsewhere with `keepstone backup create`";

/// Whether objects need the space of a metadata copy: its drive [is short](is_short) of space, and the copy is not negligible beside what
/// is free. No copy is written that would be such a copy.
pub(crate) fn is_low(free_bytes: u64, total_bytes: u64, copy_bytes: u64) -> bool {
    is_short(free_bytes, total_bytes) && free_bytes / SPACE_PARTS < copy_bytes
}
