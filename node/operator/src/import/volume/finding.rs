//! What cannot be brought from MinIO's drives, and the digests by which an operator accepts that. It does no I/O.

use minio_volume::{Error, Finding};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fmt;

/// Something in which the store will differ from MinIO.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumeFinding {
    pub severity: Severity,
    pub bucket: Option<String>,
    pub key: Option<String>,
    /// MinIO's id.
    pub version: Option<String>,
    pub reason: String,
}

/// What a finding means for a conversion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Severity {
    /// The drives cannot be converted like this.
    Stop,
    /// An object or a protection would be lost. The operator must accept that.
    Loss,
    Warning,
}

/// A hash of a row of facts. Later releases compare it with the one that they compute, so what goes into it is a disk format.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VolumeDigest(pub [u8; 32]);

/// The number and the hash of the lines of a list. Its digest accepts exactly that list, and no later loss.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LossList {
    count: u64,
    lines: VolumeDigest,
}

impl VolumeFinding {
    /// About the whole volume.
    pub(super) fn new(severity: Severity, reason: impl fmt::Display) -> VolumeFinding {
        VolumeFinding { severity, bucket: None, key: None, version: None, reason: reason.to_string() }
    }

    pub(super) fn in_bucket(self, bucket: &str) -> VolumeFinding {
        VolumeFinding { bucket: Some(bucket.to_owned()), ..self }
    }

    pub(super) fn of_reader(finding: &Finding) -> VolumeFinding {
        VolumeFinding::new(Severity::of(&finding.error), finding)
    }
}

impl Severity {
    pub(super) fn of(error: &Error) -> Severity {
        match error {
            // MinIO serves nothing from these.
            Error::ForeignFile | Error::OrphanedShards => Severity::Warning,
            // The data is intact, and another key or the running MinIO gives it.
            Error::FsFormat
            | Error::OldObjectFormat
            | Error::UnknownFormat(_)
            | Error::NeedsMasterKey(_)
            | Error::WrongMasterKey(_)
            | Error::SealedUnderPassword => Severity::Stop,
            _ => Severity::Loss,
        }
    }
}

impl VolumeDigest {
    pub(super) fn add(&mut self, fact: impl AsRef<[u8]>) {
        self.0 = Sha256::new().chain_update(self.0).chain_update(fact).finalize().into();
    }
}

impl LossList {
    /// The order of the lines counts.
    pub fn add(&mut self, line: &str) {
        self.count += 1;
        self.lines.add(line);
    }

    /// How many lines it has.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// What the operator gives to `--minio-accept`.
    pub fn digest(&self) -> String {
        hex::encode(&self.lines.0[..8])
    }

    /// True if it is empty.
    pub fn is_accepted(&self, accepted: &[String]) -> bool {
        self.count == 0 || accepted.contains(&self.digest())
    }

    /// Fails with the advice for the operator, unless the list is accepted.
    pub(super) fn require(&self, accepted: &[String]) -> Result<(), String> {
        if self.is_accepted(accepted) {
            return Ok(());
        }
        let items = node_local::plural::count(self.count, "item");
        let values = Vec::from_iter(accepted.iter().cloned().chain([self.digest()])).join(",");
        Err(format!(
            "{items} on MinIO's drives cannot be brought: see the lines that begin with `left out`. MinIO still starts on the drives. \
             Correct the causes, or go on without those items: start with --minio-accept {values}"
        ))
    }
}

impl fmt::Display for VolumeFinding {
    /// One line. Text from the drives cannot control a terminal.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.severity {
            Severity::Stop => "cannot be read",
            Severity::Loss => "left out",
            Severity::Warning => "warning",
        })?;
        self.bucket.iter().try_for_each(|bucket| write!(f, ": {}", bucket.escape_debug()))?;
        self.key.iter().try_for_each(|key| write!(f, " {key:?}"))?;
        self.version.iter().try_for_each(|version| write!(f, " version {}", version.escape_debug()))?;
        write!(f, ": {}", self.reason.replace(char::is_control, " "))
    }
}

impl fmt::Display for VolumeDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(lines: &[String]) -> LossList {
        let mut list = LossList::default();
        lines.iter().for_each(|line| list.add(line));
        list
    }

    quickcheck::quickcheck! {
        fn a_digest_accepts_its_own_list_and_no_later_loss(lines: Vec<String>, later: String) -> bool {
            let accepted = [list(&lines).digest()];
            let longer = list(&[lines.clone(), vec![later]].concat());
            let advice = format!("--minio-accept {},{}", accepted[0], longer.digest());
            list(&lines).require(&accepted).is_ok() && longer.require(&accepted).is_err_and(|text| text.ends_with(&advice))
        }

        fn a_finding_is_one_line_whatever_the_drives_hold(text: String) -> bool {
            let named = Some(text.clone());
            let finding = VolumeFinding { key: named.clone(), version: named, ..VolumeFinding::new(Severity::Loss, &text).in_bucket(&text) };
            !finding.to_string().contains(char::is_control)
        }
    }
}
