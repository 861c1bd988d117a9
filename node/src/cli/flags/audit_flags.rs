//! The flags of `up` and `server` for the audit stream. A node's file has them as keys at its top.

use super::size;
use gateway::audit::{AuditMode, AuditSettings};

// No doc comment: clap would show it as the description of the command.
#[derive(clap::Args)]
pub(crate) struct AuditFlags {
    /// What the audit stream records: `changes`, `all` requests, or with `off` only what operators do. Default: changes
    #[arg(long, value_name = "MODE")]
    audit: Option<AuditMode>,
    /// Drop audit records after this many days. Default: 90
    #[arg(long, value_name = "NUMBER", value_parser = days)]
    audit_days: Option<u32>,
    /// Most space for audit records. Default: 1 % of the drive, between 16 MiB and 1 GiB
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    audit_bytes: Option<u64>,
}

impl AuditFlags {
    /// Records all requests, as MinIO does, unless the flag says otherwise.
    pub(crate) fn default_to_all(&mut self) {
        self.audit.get_or_insert(AuditMode::All);
    }

    pub(crate) fn settings(&self) -> AuditSettings {
        AuditSettings {
            mode: self.audit.unwrap_or_default(),
            days: self.audit_days.unwrap_or(AuditSettings::DAYS),
            bytes: self.audit_bytes,
        }
    }
}

fn days(text: &str) -> Result<u32, String> {
    AuditSettings::check_days(text.parse().map_err(|_| "expected a number of days")?)
}

fn bytes(text: &str) -> Result<u64, String> {
    AuditSettings::check_bytes(size::parse(text)?)
}
