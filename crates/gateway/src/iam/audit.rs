//! The audit log's line for a change through the IAM API. It has the form of the admin port's lines.
//!
//! Always holds: a change that may have been made has a line, also if its client has left. Texts are quoted and escaped. Only a call that
//! was allowed and valid gets here, so its parameters are bounded, and none is a secret.

use std::net::IpAddr;

use http::StatusCode;

/// It is logged when dropped.
pub(super) struct AuditedCall {
    pub author: String,
    pub source: IpAddr,
    /// The action and its parameters.
    pub change: String,
    /// The access key that the call makes. After a leak, it must be found.
    pub issued_key: Option<String>,
    pub status: Option<StatusCode>,
}

impl AuditedCall {
    pub(super) fn end(mut self, status: StatusCode) {
        self.status = Some(status);
    }
}

impl Drop for AuditedCall {
    fn drop(&mut self) {
        let outcome = match self.status {
            Some(StatusCode::OK) => "done".to_owned(),
            Some(status) => format!("failed with {}", status.as_u16()),
            None => "interrupted".to_owned(),
        };
        let is_refused = self.status.is_some_and(|status| status.is_client_error());
        self.change.extend(self.issued_key.iter().filter(|_| !is_refused).map(|access_key| format!(" gave {access_key}")));
        tracing::info!(target: "audit", author = ?self.author, source = self.source.to_string(), change = ?self.change, ?outcome);
    }
}
