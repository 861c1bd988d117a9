//! [`AuditSettings`]: what a node records, and for how long.

pub use control::settings::AuditMode;

const BYTES_MIN: u64 = 1 << 20;
/// A reader lists all files for each page, and a file has at most 1 MiB.
const BYTES_MAX: u64 = 16 << 30;

/// The keys `audit`, `audit_days` and `audit_bytes` of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AuditSettings {
    pub mode: AuditMode,
    /// Records are dropped at this age.
    pub days: u32,
    /// Of all three rings. By default it follows from the size of the drive.
    pub bytes: Option<u64>,
}

impl AuditSettings {
    /// The default of [`AuditSettings::days`].
    pub const DAYS: u32 = 90;
    /// The most that an operator may set.
    pub const DAYS_MAX: u32 = 3650;

    /// The error says which values an operator may set.
    pub fn check_days(days: u32) -> Result<u32, String> {
        let most = AuditSettings::DAYS_MAX;
        if (1..=most).contains(&days) { Ok(days) } else { Err(format!("audit records are kept for 1 to {most} days, not {days}")) }
    }

    /// The error says which values an operator may set.
    pub fn check_bytes(bytes: u64) -> Result<u64, String> {
        if (BYTES_MIN..=BYTES_MAX).contains(&bytes) {
            return Ok(bytes);
        }
        Err(format!("audit records may take {BYTES_MIN} (1 MiB) to {BYTES_MAX} (16 GiB) bytes, not {bytes}"))
    }
}

impl Default for AuditSettings {
    fn default() -> AuditSettings {
        AuditSettings { mode: AuditMode::default(), days: AuditSettings::DAYS, bytes: None }
    }
}
