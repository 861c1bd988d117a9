//! How a reader of a slot file treats a read error: as temporary, or as lost data.

use runtime::disk;

/// How to treat a range that the drive cannot read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadErrorPolicy {
    /// The error may be temporary. The operation fails with it and changes nothing.
    Passing,
    /// The range is lost and counts as damage.
    Lost,
}

impl ReadErrorPolicy {
    /// Whether to go on after `error`.
    pub(crate) fn puts_up_with(self, error: &disk::Error) -> bool {
        self == ReadErrorPolicy::Lost && matches!(error, disk::Error::Io { .. })
    }
}
