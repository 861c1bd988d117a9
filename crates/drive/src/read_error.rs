//! How a reader of a slot file treats a read error: as temporary, or as lost data.

use runtime::disk;

/// What a place means that the drive cannot read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadErrorPolicy {
    /// It may be readable in a moment: whoever meets it ends with the drive's error, and has changed nothing.
    Passing,
    /// What lies there is lost: it counts as damage.
    Lost,
}

impl ReadErrorPolicy {
    /// Whether to go on after `error`.
    pub(crate) fn puts_up_with(self, error: &disk::Error) -> bool {
        self == ReadErrorPolicy::Lost && matches!(error, disk::Error::Io { .. })
    }
}
