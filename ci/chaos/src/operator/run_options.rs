//! The options that `chaos operator` and `chaos accidents` have in common.

use std::path::PathBuf;

use super::machines::Binaries;
use crate::error::Result;
use crate::isolation;

// No doc comment: clap would show it as the description of the command.
#[derive(clap::Args)]
pub(super) struct RunOptions {
    /// The `keepstone` under test. Default: the one beside this program
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// The `keepstone` of an earlier release. Without it, no change of release is drawn
    #[arg(long, value_name = "PATH")]
    pub released: Option<PathBuf>,
    /// Each run saves its steps and logs in a new folder here
    #[arg(long, value_name = "DIR", default_value = "target/chaos")]
    pub out: PathBuf,
    /// Print what would run, and run nothing
    #[arg(long)]
    pub print: bool,
    /// Exit with 0 if this machine lacks something that `cargo ci chaos` needs, and say what
    #[arg(long)]
    or_skip: bool,
}

impl RunOptions {
    /// Whether `--or-skip` applies. If so, it has printed why.
    pub(super) fn is_skipped(&self) -> Result<bool> {
        Ok(self.or_skip && isolation::is_skipped(true)?)
    }

    pub(super) fn binaries(&self) -> Result<Binaries> {
        Binaries::find(self.binary.as_deref(), self.released.as_deref())
    }
}
