//! [`FreeingProgress`]: what has gone of MinIO's files, and what stays and why.

use node_local::plural::count;
use node_local::units::size;
use serde::{Deserialize, Serialize};
use std::fmt;

const EXAMPLES_MAX: usize = 20;

/// Bytes are those on the drives, with MinIO's parity. What stays is counted anew by each pass.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct FreeingProgress {
    /// Nothing more will be freed until the next start.
    pub is_finished: bool,
    pub waits_for: Option<String>,
    /// Since this start.
    pub freed_keys: u64,
    pub freed_bytes: u64,
    /// The store lacks a version of each.
    pub kept_keys: u64,
    pub kept_bytes: u64,
    /// The value of `--minio-accept` that frees the kept keys.
    pub accept_digest: Option<String>,
    /// Links, strangers' files, and keys with a file that is damaged or unreadable. No flag frees them.
    pub untouched: u64,
    /// The first of what is kept or untouched. The log has all.
    pub examples: Vec<String>,
}

impl FreeingProgress {
    pub(super) fn begin_pass(&mut self) {
        *self = FreeingProgress { freed_keys: self.freed_keys, freed_bytes: self.freed_bytes, ..FreeingProgress::default() };
    }

    pub(super) fn name(&mut self, line: String) {
        tracing::warn!("this is not freed of MinIO's files so far: {line}");
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(line);
        }
    }
}

impl fmt::Display for FreeingProgress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.waits_for {
            Some(why) => write!(formatter, "The freeing of MinIO's files waits: {why}.")?,
            None if self.is_finished => formatter.write_str("The freeing of MinIO's files has ended.")?,
            None => formatter.write_str("MinIO's files are being freed.")?,
        }
        write!(formatter, " Since this start it has freed {} of {}.", size(self.freed_bytes), count(self.freed_keys, "key"))?;
        if self.kept_keys > 0 {
            let (bytes, keys) = (size(self.kept_bytes), count(self.kept_keys, "key"));
            write!(formatter, " It keeps {bytes} of {keys}, with versions that the store lacks. The log names them.")?;
        }
        if let Some(digest) = &self.accept_digest {
            write!(formatter, " To delete those for good, start with `--minio-accept {digest}`.")?;
        }
        if self.untouched > 0 {
            write!(
                formatter,
                " It leaves {} that it cannot read or does not understand. The log says why.",
                count(self.untouched, "path")
            )?;
        }
        Ok(())
    }
}
