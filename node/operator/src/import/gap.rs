//! The gaps in a comparison that the operator may accept by name.

use std::fmt;
use std::sync::Arc;

/// A reason why a comparison fails although another pass may not help.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
#[non_exhaustive]
pub enum ImportGap {
    /// Two listings of the source disagree on a key
    Unlisted,
    /// The source counts more keys or versions than it lists
    Hidden,
    /// The source's listing could not be checked against its own count, or against a second listing
    Uncounted,
    /// Clients have written or deleted keys here, so readers get something else than at the source
    WrittenHere,
}

/// The gaps that do not count as findings.
#[derive(Clone)]
pub struct AcceptedGaps {
    gaps: Vec<ImportGap>,
    remarks: Arc<dyn Fn(&str) + Send + Sync>,
}

impl AcceptedGaps {
    /// `remarks` receives a line for each gap that is accepted, and for each wait. It must return soon.
    pub fn new(gaps: Vec<ImportGap>, remarks: impl Fn(&str) + Send + Sync + 'static) -> AcceptedGaps {
        AcceptedGaps { gaps, remarks: Arc::new(remarks) }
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
