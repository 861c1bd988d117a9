//! The gaps in a comparison that the operator may accept by name.

use std::fmt;
use std::sync::Arc;

/// A reason why a comparison fails although another pass may not help.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum ImportGap {
    /// Two listings of the source disagree on a key
    Unlisted,
    /// The source counts more keys or versions than it lists
    Hidden,
    /// The source's listing could not be checked against its own count, or against a second listing
    Uncounted,
    /// Clients have written or deleted keys here, so readers get something else than at the source
    WrittenHere,
    /// A setting of a bucket is left out, or differs from the source's
    Settings,
}

/// The gaps that do not count as findings.
#[derive(Clone)]
pub struct AcceptedGaps {
    gaps: Vec<ImportGap>,
    counts_later: bool,
    remarks: Arc<dyn Fn(&str) + Send + Sync>,
}

impl AcceptedGaps {
    /// `remarks` receives a line for each gap that is accepted, and for each wait. It must return soon.
    pub fn new(gaps: Vec<ImportGap>, remarks: impl Fn(&str) + Send + Sync + 'static) -> AcceptedGaps {
        AcceptedGaps { gaps, counts_later: false, remarks: Arc::new(remarks) }
    }

    /// For a pass that finishes: whether it accepts a listing that MinIO has not yet counted, until all buckets are finished.
    /// It then remarks that the writers may switch, and awaits the count.
    pub fn counting_later(self, counts_later: bool) -> AcceptedGaps {
        AcceptedGaps { counts_later, ..self }
    }

    pub(super) fn counts_later(&self) -> bool {
        self.counts_later
    }

    pub(super) fn contains(&self, gap: ImportGap) -> bool {
        self.gaps.contains(&gap)
    }

    pub(super) fn remark(&self, line: &str) {
        (self.remarks)(line);
    }
}

impl fmt::Display for ImportGap {
    /// Its name after `--accept`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(clap::ValueEnum::to_possible_value(self).expect("none is hidden").get_name())
    }
}
