//! The errors of the admin API.

use gateway::admin::S3Error;
use http::StatusCode;
use node_operator::operator;

/// Each status that a route can fail with, its `code`, and its meaning.
pub(crate) const KINDS: [(u16, &str, &str); 9] = [
    (400, "Invalid", "The request cannot be used. Nothing was changed"),
    (401, "Unauthenticated", "The token is missing, unknown or has ended"),
    (403, "Forbidden", "The token or key does not allow this"),
    (404, "NotFound", "What the request names does not exist"),
    (405, "MethodNotAllowed", "The path has other methods"),
    (409, "Refused", "The request contradicts a rule or the state of the cluster. Nothing was changed"),
    (429, "TooManyLogins", "Too many logins have failed, or the caller has ended too many sessions. Wait a minute"),
    (503, "Unavailable", "The cluster cannot do it now. Try again"),
    (504, "OutcomeUnknown", "The cluster did not answer in time. A change may still take effect"),
];

/// A status of [`KINDS`], and a message for people.
#[derive(Debug)]
pub(crate) struct Fault(pub StatusCode, pub String);

impl Fault {
    pub(crate) fn invalid(message: &str) -> Fault {
        Fault(StatusCode::BAD_REQUEST, message.to_owned())
    }

    pub(crate) fn forbidden(message: &str) -> Fault {
        Fault(StatusCode::FORBIDDEN, message.to_owned())
    }

    pub(crate) fn not_found(message: &str) -> Fault {
        Fault(StatusCode::NOT_FOUND, message.to_owned())
    }

    pub(crate) fn too_many(what: &str) -> Fault {
        Fault(StatusCode::TOO_MANY_REQUESTS, format!("too many {what}: wait a minute"))
    }

    pub(crate) fn unavailable(message: &str) -> Fault {
        Fault(StatusCode::SERVICE_UNAVAILABLE, message.to_owned())
    }

    pub(crate) fn code(&self) -> &'static str {
        KINDS.iter().find(|(status, ..)| self.0 == *status).expect("every fault has a status of the table").1
    }
}

impl From<control::Error> for Fault {
    fn from(error: control::Error) -> Fault {
        use control::Error::*;
        let status = match error {
            Refused(why) => return Fault(StatusCode::CONFLICT, why),
            NoSuchBucket | NoSuchIdentity | NoSuchVolume => StatusCode::NOT_FOUND,
            Unavailable(_) | Busy | StaleAttempt => StatusCode::SERVICE_UNAVAILABLE,
            Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::CONFLICT,
        };
        Fault(status, error.to_string())
    }
}

impl From<operator::Error> for Fault {
    fn from(error: operator::Error) -> Fault {
        match error {
            operator::Error::Store(error) => error.into(),
            operator::Error::NotFound(why) => Fault::not_found(&why),
            operator::Error::Invalid(why) => Fault::invalid(&why),
            operator::Error::Incomplete(why) => Fault::unavailable(&why),
        }
    }
}

impl From<S3Error> for Fault {
    fn from(error: S3Error) -> Fault {
        let status = error.status_code().filter(|status| matches!(status.as_u16(), 400 | 403 | 404 | 409));
        Fault(status.unwrap_or(StatusCode::SERVICE_UNAVAILABLE), error.message().unwrap_or(error.code().as_str()).to_owned())
    }
}
