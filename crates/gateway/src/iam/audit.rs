//! The audit log's line for a change through the IAM API. The call's record in the audit stream gets the same text.
//!
//! Always holds: a change that may have been made has a line, also if its client has left. Texts are quoted and escaped. Only a call that
//! was allowed and valid gets here, so its parameters are bounded, and none is a secret.

use std::net::IpAddr;

use http::StatusCode;

use crate::audit::log_change;
use crate::sts::CallNotes;

/// It is logged when dropped.
pub(super) struct AuditedCall<'a> {
    pub author: String,
    pub source: IpAddr,
    /// The action and its parameters.
    pub change: String,
    /// The access key that the call makes. After a leak, it must be found.
    pub issued_key: Option<String>,
    pub status: Option<StatusCode>,
    pub notes: &'a CallNotes,
}

impl AuditedCall<'_> {
    pub(super) fn end(mut self, status: StatusCode) {
        self.status = Some(status);
    }
}

impl Drop for AuditedCall<'_> {
    fn drop(&mut self) {
        let outcome = match self.status {
            Some(StatusCode::OK) => "done".to_owned(),
            Some(status) => format!("failed with {}", status.as_u16()),
            None => "interrupted".to_owned(),
        };
        let is_refused = self.status.is_some_and(|status| status.is_client_error());
        self.change.extend(self.issued_key.iter().filter(|_| !is_refused).map(|access_key| format!(" gave {access_key}")));
        log_change(&self.author, &self.source.to_string(), &self.change, &outcome);
        self.notes.change.get_or_init(|| (std::mem::take(&mut self.change), outcome));
    }
}
