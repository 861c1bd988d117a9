//! The audit log: lines of the node's log, with the target `audit`.
//!
//! Always holds: texts are quoted and escaped, so no caller can forge a line.

/// Longer texts are cut. The longest policy fits.
const CHARS_MAX: usize = 16 << 10;

/// `source` is an IP address, or `command`.
pub(super) fn log(author: &str, source: &str, change: &str, outcome: &str) {
    let [author, change, outcome] = [author, change, outcome].map(|text| format!("{text:.CHARS_MAX$}"));
    tracing::info!(target: "audit", ?author, source, ?change, ?outcome);
}

/// A change through the admin port. It is logged when dropped, so also if its client leaves early.
pub(super) struct AuditedChange {
    author: String,
    source: String,
    pub change: String,
    status: Option<http::StatusCode>,
}

impl AuditedChange {
    pub fn begin(author: String, source: std::net::IpAddr, change: String) -> AuditedChange {
        AuditedChange { author, source: source.to_string(), change, status: None }
    }

    pub fn end(mut self, status: http::StatusCode) {
        self.status = Some(status);
    }
}

impl Drop for AuditedChange {
    fn drop(&mut self) {
        let outcome = match self.status {
            Some(status) if status.is_success() => "done".to_owned(),
            Some(status) => format!("failed with {}", status.as_u16()),
            None => "interrupted".to_owned(),
        };
        log(&self.author, &self.source, &self.change, &outcome);
    }
}
