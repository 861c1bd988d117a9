//! Answers and errors in the XML of STS and IAM, which differs from S3's.

use http::{HeaderValue, StatusCode, header};
use s3s::{Body, HttpResponse, S3Error, S3ErrorCode};

use crate::gate::refusal::{Refusal, push_element};
use keys::oidc::Rejection;

const NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";
/// A longer message is cut, because it repeats input.
const MESSAGE_BYTES_MAX: usize = 1 << 10;

/// Why a call is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Fault {
    pub status: StatusCode,
    pub code: &'static str,
    pub message: String,
}

impl Fault {
    pub(crate) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Fault {
        Fault { status, code, message: message.into() }
    }

    /// With status 400.
    pub(crate) fn bad(code: &'static str, message: impl Into<String>) -> Fault {
        Fault { status: StatusCode::BAD_REQUEST, code, message: message.into() }
    }

    /// With status 403.
    pub(crate) fn forbidden(code: &'static str, message: impl Into<String>) -> Fault {
        Fault { status: StatusCode::FORBIDDEN, code, message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Fault {
        Fault::bad("ValidationError", message)
    }

    pub(crate) fn not_implemented(message: impl Into<String>) -> Fault {
        Fault { status: StatusCode::NOT_IMPLEMENTED, code: "NotImplemented", message: message.into() }
    }

    pub(crate) fn into_response(self, request_id: &str) -> HttpResponse {
        self.into_response_in(NAMESPACE, request_id)
    }

    pub(crate) fn into_response_in(self, namespace: &str, request_id: &str) -> HttpResponse {
        let kind = if self.status.is_server_error() { "Receiver" } else { "Sender" };
        let message = &self.message[..self.message.floor_char_boundary(MESSAGE_BYTES_MAX)];
        let error = group("Error", &[("Type", kind), ("Code", self.code), ("Message", message)]);
        response(namespace, self.status, "ErrorResponse", &(error + &elements(&[("RequestId", request_id)])))
    }
}

impl From<Refusal> for Fault {
    /// What S3 and STS both refuse, under the code that STS has for it.
    fn from(refusal: Refusal) -> Fault {
        let (status, message) = (refusal.status(), refusal.message);
        match refusal.code {
            S3ErrorCode::InvalidAccessKeyId | S3ErrorCode::InvalidToken => Fault::forbidden("InvalidClientTokenId", message),
            S3ErrorCode::ExpiredToken => Fault::forbidden("ExpiredToken", message),
            S3ErrorCode::RequestTimeTooSkewed => Fault::forbidden("SignatureDoesNotMatch", message),
            S3ErrorCode::AccessDenied => Fault::forbidden("AccessDenied", message),
            S3ErrorCode::NotImplemented => Fault::not_implemented(message),
            _ if status.is_server_error() => Fault { status: StatusCode::SERVICE_UNAVAILABLE, code: "ServiceUnavailable", message },
            _ => Fault::invalid(message),
        }
    }
}

impl From<S3Error> for Fault {
    fn from(error: S3Error) -> Fault {
        Refusal::from(error).into()
    }
}

impl From<Rejection> for Fault {
    fn from(rejection: Rejection) -> Fault {
        Fault::bad(if rejection == Rejection::Expired { "ExpiredTokenException" } else { "InvalidIdentityToken" }, rejection.to_string())
    }
}

/// The answer to `action`, whose result is the XML `result`.
pub(super) fn success(action: &str, result: &str, request_id: &str) -> HttpResponse {
    let metadata = group("ResponseMetadata", &[("RequestId", request_id)]);
    response(NAMESPACE, StatusCode::OK, &format!("{action}Response"), &format!("<{action}Result>{result}</{action}Result>{metadata}"))
}

/// One element for each name and text.
pub(crate) fn elements(pairs: &[(&str, &str)]) -> String {
    let mut xml = String::new();
    pairs.iter().for_each(|(name, text)| push_element(&mut xml, name, text));
    xml
}

/// The same, within the element `name`.
pub(crate) fn group(name: &str, pairs: &[(&str, &str)]) -> String {
    format!("<{name}>{}</{name}>", elements(pairs))
}

pub(crate) fn response(namespace: &str, status: StatusCode, root: &str, content: &str) -> HttpResponse {
    let mut response = HttpResponse::new(Body::from(format!("<{root} xmlns=\"{namespace}\">{content}</{root}>")));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/xml"));
    // A GET can be answered with credentials.
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
