//! Errors with MinIO's status, code and message. Terraform's provider compares some of the messages, so those must stay as they are.

use gateway::admin::MinioFault;
use http::StatusCode;
use node_operator::minio_admin::MinioError;
use node_operator::operator::Error;

/// `mc accesskey list` compares the message, and then asks for less.
pub(super) fn denied() -> MinioFault {
    MinioFault::new(StatusCode::FORBIDDEN, "AccessDenied", "Access Denied.")
}

pub(super) fn invalid(why: impl std::fmt::Display) -> MinioFault {
    bad("XMinioAdminInvalidArgument", format!("Invalid arguments specified. ({why})"))
}

pub(super) fn bad(code: &'static str, message: impl Into<String>) -> MinioFault {
    MinioFault::new(StatusCode::BAD_REQUEST, code, message)
}

pub(super) fn missing(code: &'static str, message: impl Into<String>) -> MinioFault {
    MinioFault::new(StatusCode::NOT_FOUND, code, message)
}

pub(super) fn named_like_root() -> MinioFault {
    let message = "Credential is not allowed to be same as admin access key. To change the root key, use `keepstone access-key rotate`";
    MinioFault::new(StatusCode::FORBIDDEN, "XMinioInvalidIAMCredentials", message)
}

/// Fails with MinIO's code for the key that breaks a rule.
pub(super) fn check_keys(access_key: &str, secret_key: &str) -> Result<(), MinioFault> {
    keys::imported_keys::check(access_key, secret_key).map_err(|rule| {
        if control::directory::imported_keys::is_access_key(access_key) && !keys::secret_keys::is_temporary(access_key) {
            bad("XMinioAdminInvalidSecretKey", format!("The secret key is invalid. ({rule})"))
        } else {
            bad("XMinioAdminInvalidAccessKey", format!("The access key is invalid. ({rule})"))
        }
    })
}

pub(super) fn of_error(error: impl Into<MinioError>) -> MinioFault {
    let error: MinioError = error.into();
    match error {
        MinioError::NoSuchUser => missing("XMinioAdminNoSuchUser", "The specified user does not exist. (Specified user does not exist)"),
        MinioError::NoSuchGroup => {
            missing("XMinioAdminNoSuchGroup", "The specified group does not exist. (Specified group does not exist)")
        }
        MinioError::NoSuchPolicy => {
            missing("XMinioAdminNoSuchPolicy", "The canned policy does not exist. (Specified canned policy does not exist)")
        }
        MinioError::NotAUser => MinioFault::new(StatusCode::FORBIDDEN, "XMinioIAMActionNotAllowed", "Specified IAM action is not allowed"),
        MinioError::GroupNotEmpty => bad("XMinioAdminGroupNotEmpty", "The specified group is not empty - cannot remove it."),
        MinioError::PolicyInUse => bad("XMinioIAMPolicyInUse", "The policy cannot be removed, as it is in use"),
        MinioError::AlreadyApplied => bad("XMinioAdminPolicyChangeAlreadyApplied", "The specified policy change is already in effect."),
        MinioError::MalformedPolicy(why) => bad("XMinioMalformedIAMPolicy", format!("Keepstone refuses the policy: {why}")),
        MinioError::Other(Error::Store(control::Error::NoSuchBucket)) => missing("NoSuchBucket", "The specified bucket does not exist"),
        MinioError::Other(Error::NotFound(_) | Error::Store(control::Error::NoSuchIdentity)) => of_error(MinioError::NoSuchUser),
        MinioError::Other(Error::Invalid(why) | Error::Store(control::Error::Refused(why))) => invalid(why),
        MinioError::Other(error @ Error::Store(control::Error::TooManyIdentities { .. } | control::Error::Malformed(_))) => invalid(error),
        MinioError::Other(error) => MinioFault::unavailable(format!("{error}. The call is safe to repeat.")),
    }
}
