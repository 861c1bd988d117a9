//! Maps errors of the layers below to S3 error codes. Messages tell the client what to do. Details for operators go to the log.

pub(crate) mod details;
pub(crate) mod fault;

use fault::{store_fault, store_fault_because};
use http::StatusCode;
use s3s::{S3Error, S3ErrorCode, s3_error};

/// What S3 says when a retention or a legal hold refuses a request.
pub(crate) const LOCKED: &str = "Access Denied because object protected by object lock.";

/// S3's message for an id that no version can have.
pub(crate) const INVALID_VERSION: &str = "Invalid version id specified";

/// A partition refused, or could not be asked.
pub(crate) fn of_metadata(error: metadata::Error) -> S3Error {
    use metadata::Error::*;
    match error {
        NotOpen => s3_error!(ServiceUnavailable, "The bucket is being created or deleted. Please try again."),
        Closed => s3_error!(OperationAborted, "The bucket is being deleted. Try again when the deletion has finished."),
        StaleAttempt => {
            s3_error!(OperationAborted, "A conflicting conditional operation is currently in progress against this resource. Try again.")
        }
        Precondition => s3_error!(PreconditionFailed, "At least one of the pre-conditions you specified did not hold"),
        NoSuchKey => no_such_key(),
        NoSuchVersion => no_such_version(),
        Marked(_) | RankedMarked(..) => s3_error!(MethodNotAllowed, "The specified method is not allowed against this resource."),
        NoSuchUpload => no_such_upload(),
        InvalidPart { number } => {
            let error = s3_error!(
                InvalidPart,
                "One or more of the specified parts could not be found: part {number} was not uploaded, or its entity tag or checksum differs."
            );
            details::with(error, &[("PartNumber", &number.to_string())])
        }
        InvalidPartOrder => {
            s3_error!(InvalidPartOrder, "The list of parts was not in ascending order. Parts must be ordered by part number.")
        }
        EntityTooSmall { number } => {
            let error = s3_error!(
                EntityTooSmall,
                "Your proposed upload is smaller than the minimum allowed size: part {number} has less than 5 MiB."
            );
            details::with(error, &[("PartNumber", &number.to_string())])
        }
        Settled => s3_error!(ServiceUnavailable, "The write timed out; nothing was stored. Please try again."),
        Malformed(detail) => {
            tracing::warn!(%detail, "a partition refused a command or query as malformed");
            s3_error!(InvalidArgument, "The request could not be understood: {detail}")
        }
        _ if error.is_range_changing() => {
            tracing::warn!(%error, "a request was refused, because a split or a recovery of its partition has not ended");
            store_fault(s3_error!(
                ServiceUnavailable,
                "The metadata of this key is being split or recovered; nothing was changed. Please try again."
            ))
        }
        _ if error.reason() == Some(metadata::Reason::UnreadableRow) => {
            tracing::error!(%error, "a partition has answered with a damaged or missing row");
            store_fault(s3_error!(
                ServiceUnavailable,
                "Some stored metadata for this request is damaged or missing; nothing was changed. The gateway's log has the details."
            ))
        }
        Unavailable(detail) => {
            tracing::warn!(%detail, "partition unavailable");
            store_fault(s3_error!(
                ServiceUnavailable,
                "The metadata of this key did not answer in time, and may have no quorum; nothing was changed. Please try again."
            ))
        }
        Unknown(detail) => {
            runtime::probe!("commit-outcome-unknown");
            tracing::warn!(%detail, "outcome of a command unknown");
            outcome_unknown(detail)
        }
        Busy => slow_down(),
        Changed => s3_error!(OperationAborted, "The object changed while the request was being authorized. Try again."),
        Locked => S3Error::with_message(S3ErrorCode::AccessDenied, LOCKED),
        LockNotEnabled => s3_error!(InvalidRequest, "Bucket is missing Object Lock Configuration"),
        LockNeedsVersioning => {
            s3_error!(InvalidBucketState, "Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration")
        }
        NeedsOrigin => s3_error!(ServiceUnavailable, "The bucket's notifications have just changed. Please try again."),
        NeedsTime => {
            store_fault(s3_error!(ServiceUnavailable, "Object lock needs the cluster's time, which cannot be read now. Please try again."))
        }
        TimeInDoubt => store_fault(s3_error!(
            ServiceUnavailable,
            "Cannot apply the default retention: cluster time is unset or over a day off this node's clock. Nothing was stored. \
             The operator should check the clocks with `keepstone clock accept`."
        )),
        MustEncrypt => {
            s3_error!(ServiceUnavailable, "The bucket's default encryption has just changed; nothing was stored. Please try again.")
        }
        InvalidVersionId => S3Error::with_message(s3s::S3ErrorCode::InvalidArgument, INVALID_VERSION),
        NotAccepting => of_replica(
            remote::replica::codes::NOT_ACCEPTED,
            http::StatusCode::FORBIDDEN,
            "The bucket does not accept this replica; nothing was stored. Enable its versioning and run `keepstone replication accept`.",
        ),
        ReplicaConflict => of_replica(
            remote::replica::codes::CONFLICT,
            http::StatusCode::CONFLICT,
            "Another version of this key has the replica's id or place; nothing was changed. Delete that version to make room.",
        ),
        NotArchived => s3_error!(InvalidObjectState, "Restore is not allowed for the object's current storage class"),
        OlderRelease => s3_error!(NotImplemented, "This request cannot be served while a node of the cluster runs an older release."),
    }
}

/// An error with one of the [codes of replicas](remote::replica::codes).
pub(crate) fn of_replica(code: &'static str, status: http::StatusCode, message: &'static str) -> S3Error {
    let mut error = S3Error::with_message(s3s::S3ErrorCode::Custom(code.into()), message);
    error.set_status_code(status);
    error
}

/// The root group refused, or could not be asked.
pub(crate) fn of_control(error: control::Error) -> S3Error {
    use control::Error::*;
    match error {
        BucketExists { .. } => s3_error!(BucketAlreadyExists, "The requested bucket name is not available. Select a different name."),
        NoSuchBucket => no_such_bucket(),
        TooManyBuckets { limit } => s3_error!(TooManyBuckets, "You have attempted to create more buckets than allowed: at most {limit}."),
        StaleAttempt => {
            s3_error!(OperationAborted, "A conflicting conditional operation is currently in progress against this resource. Try again.")
        }
        CannotPlace { scheme, missing } => cannot_place(&scheme.to_string(), &missing),
        NoSuchVolume => {
            tracing::error!("an object cannot be read: its volume is unknown to the root group");
            store_fault(s3_error!(InternalError, "The object refers to a volume that does not exist."))
        }
        refused if refused.reason() == Some(control::Reason::LockNeedsVersioning) => of_metadata(metadata::Error::LockNeedsVersioning),
        refused if refused.reason() == Some(control::Reason::ReplicationNeedsVersioning) => s3_error!(
            InvalidBucketState,
            "Versioning must stay enabled while a replication configuration is present on this bucket, or it accepts replicas."
        ),
        Refused(detail) => {
            tracing::warn!(%detail, "the root group refused a request");
            s3_error!(OperationAborted, "The request conflicts with the current state: {detail}")
        }
        Malformed(detail) => {
            tracing::warn!(%detail, "the root group refused a command or query as malformed");
            s3_error!(InvalidArgument, "The request could not be understood: {detail}")
        }
        Unavailable(detail) => {
            tracing::warn!(%detail, "root group unavailable");
            store_fault(s3_error!(ServiceUnavailable, "The root group currently has no quorum; nothing was changed. Please try again."))
        }
        Unknown(detail) => {
            tracing::warn!(%detail, "outcome of a root command unknown");
            outcome_unknown(detail)
        }
        Busy => slow_down(),
        // Only an operator's commands cause these, never an S3 request.
        NoSuchIdentity | TooManyIdentities { .. } => s3_error!(InternalError, "{error}"),
    }
}

/// Part of the message of each 400 that refuses a reader without the object's key, or without the right to that key. S3 has no code
/// for these errors, so the website port recognises them by these words.
pub(crate) const SERVER_SIDE_ENCRYPTION: &str = "Server Side Encryption";

/// 404 for a bucket that is no website.
pub(crate) fn no_such_website() -> S3Error {
    s3_error!(NoSuchWebsiteConfiguration, "The specified bucket does not have a website configuration")
}

/// 403. It never says why: that would tell of policies, and of what exists.
pub(crate) fn access_denied() -> S3Error {
    s3_error!(AccessDenied, "Access Denied")
}

/// 403 for an action of S3 Control, such as `TagResource`. On this text, Terraform falls back to S3's own tagging calls.
pub(crate) fn not_authorized(action: &str) -> S3Error {
    s3_error!(AccessDenied, "Access Denied: the caller is not authorized to perform: s3:{action} on this bucket")
}

/// 400 for an ACL in a bucket whose ownership is `BucketOwnerEnforced`.
pub(crate) fn acls_disabled() -> S3Error {
    s3_error!(AccessControlListNotSupported, "The bucket does not allow ACLs")
}

/// 400 for `BucketOwnerEnforced` on a bucket whose ACL grants to others.
pub(crate) fn acl_against_ownership() -> S3Error {
    s3_error!(InvalidBucketAclWithObjectOwnership, "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting")
}

/// 404.
pub(crate) fn no_such_key() -> S3Error {
    s3_error!(NoSuchKey, "The specified key does not exist.")
}

/// 404.
pub(crate) fn no_such_version() -> S3Error {
    s3_error!(NoSuchVersion, "The specified version does not exist.")
}

/// 404.
pub(crate) fn no_such_bucket() -> S3Error {
    s3_error!(NoSuchBucket, "The specified bucket does not exist")
}

/// 404.
pub(crate) fn no_such_upload() -> S3Error {
    s3_error!(
        NoSuchUpload,
        "The specified upload does not exist. The upload ID may be invalid, or the upload may have been aborted or completed."
    )
}

/// 503 for a command that a metadata group did not answer.
fn outcome_unknown(detail: String) -> S3Error {
    let error = s3_error!(ServiceUnavailable, "It is not known whether the request took effect. Check the current state before you retry.");
    store_fault_because(error, detail)
}

pub(crate) fn slow_down() -> S3Error {
    s3_error!(SlowDown, "Please reduce your request rate.")
}

/// 507, because clients retry 500, 502, 503 and 504 automatically, and space does not come back within seconds.
pub(crate) fn store_full(missing: &str, obstacle: Option<&str>) -> S3Error {
    let cause = match obstacle {
        Some(obstacle) => format!("{}. {obstacle}", control::policy::scheme_choice::without_advice_to_delete(missing)),
        None => missing.to_owned(),
    };
    let message =
        format!("Nothing was stored: {cause}. Reads and deletions still work, and `keepstone status` shows what takes the space.");
    let mut error = S3Error::with_message(S3ErrorCode::Custom("InsufficientStorage".into()), message);
    error.set_status_code(StatusCode::INSUFFICIENT_STORAGE);
    error
}

pub(crate) fn cannot_place(scheme: &str, missing: &str) -> S3Error {
    if control::policy::scheme_choice::says_full(missing) {
        return store_full(missing, None);
    }
    let error = s3_error!(ServiceUnavailable, "Objects cannot currently be stored as {scheme}; nothing was stored. Missing: {missing}");
    // Clients can fill a drive.
    if control::policy::scheme_choice::names_a_full_drive(missing) { error } else { store_fault(error) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::blobs::errors::{of_read, of_write};
    use crate::blobs::space_wait::SpaceVerdict;
    use crate::blobs::{read, volumes, write};

    const UNAVAILABLE: &str = "503 ServiceUnavailable";
    const SLOW_DOWN: &str = "503 SlowDown";
    const ABORTED: &str = "409 OperationAborted";
    const INTERNAL: &str = "500 InternalError";
    const UNKNOWN: &str = "not known whether";
    const FOLDER: &str = "/mnt/seven";

    #[test]
    fn a_full_store_is_507_and_one_with_drives_missing_is_503() {
        let scheme = "rs(4,2)".parse().unwrap();
        let told = |missing: &str| of_control(control::Error::CannotPlace { scheme, missing: missing.into() });
        let full = told("the store is full: it needs 6 drives, 5 of 6 are usable");
        assert_eq!((full.code().as_str(), full.status_code()), ("InsufficientStorage", Some(StatusCode::INSUFFICIENT_STORAGE)));
        assert_eq!(told("needs 6 drives, 5 of 6 are usable: bring back /d3").status_code(), Some(StatusCode::SERVICE_UNAVAILABLE));
    }

    #[test]
    fn a_507_advises_deleting_objects_only_if_nothing_else_is_in_the_way() {
        let missing =
            "the store is full: it needs 1 drive, 0 of 1 are usable; delete objects, or add drives with `keepstone drive add`: /d";
        let told = |verdict| of_write(write::Error::NoSpace { missing: missing.to_owned(), verdict });
        let message = |obstacle: Option<&str>| told(SpaceVerdict::Full { obstacle: obstacle.map(str::to_owned) }).to_string();
        assert!(message(None).contains("delete objects"));
        let held = message(Some("A backup holds it"));
        assert!(!held.contains("delete objects") && held.contains("`keepstone drive add`: /d. A backup holds it"), "{held}");
        assert_eq!(*told(SpaceVerdict::Returning).code(), S3ErrorCode::SlowDown);
    }

    #[test]
    fn every_refusal_for_want_of_the_cluster_is_503() {
        for error in [
            of_metadata(metadata::Error::Busy),
            of_metadata(metadata::Error::Unavailable("x".into())),
            of_metadata(metadata::Error::Unknown("x".into())),
            of_control(control::Error::Busy),
            of_write(write::Error::Late { waiting: "x".into() }),
            of_write(write::Error::Busy),
        ] {
            assert_eq!(error.status_code(), Some(StatusCode::SERVICE_UNAVAILABLE), "{error}");
        }
    }

    #[test]
    fn no_error_that_a_client_can_cause_is_the_stores_fault() {
        use metadata::Error as Partition;
        let why = || FOLDER.to_owned();
        let scheme = protocol::Scheme::ReedSolomon { k: 4, m: 2 };
        let unplaced = |missing: &str| of_control(control::Error::CannotPlace { scheme, missing: missing.into() });
        let too_few = |lost| of_read(read::Error::TooFew { have: 3, need: 4, missing: why(), lost, met_rot: false });
        let of_clients = [
            of_metadata(Partition::Busy),
            of_metadata(Partition::NotOpen),
            of_metadata(Partition::Settled),
            of_metadata(Partition::MustEncrypt),
            of_control(control::Error::Busy),
            of_write(write::Error::Busy),
            of_write(write::Error::Body(slow_down())),
            of_read(read::Error::Busy),
            unplaced("the store is full: it needs 6 drives, 5 of 6 are usable"),
            unplaced("needs 6 drives, 4 of 6 are usable: /d2 is nearly full, bring back /d3"),
        ];
        // `objects-readable` reports these, and an operator may have accepted their loss.
        let of_lost_objects = [too_few(true), of_read(read::Error::Damaged)];
        for error in of_clients.iter().chain(&of_lost_objects) {
            assert_eq!(fault::cause_of(error), None, "{error}");
        }
        let of_drives = [
            unplaced(FOLDER),
            too_few(false),
            of_write(write::Error::Late { waiting: why() }),
            of_write(write::Error::Unready { waiting: why() }),
            of_metadata(Partition::Unknown(why())),
        ];
        for error in of_drives {
            assert!(fault::cause_of(&error).is_some_and(|cause| cause.contains(FOLDER)), "{error}");
        }
        assert!(fault::cause_of(&of_metadata(Partition::Unavailable(why()))).is_some());
    }

    #[test]
    fn transient_errors_are_retryable_and_only_an_unknown_outcome_says_so() {
        use control::Error as Root;
        use metadata::Error as Partition;
        let (why, scheme) = (|| FOLDER.to_owned(), protocol::Scheme::ReedSolomon { k: 4, m: 2 });
        let of_volumes = |error| of_write(write::Error::Volumes(error));
        let too_few = |lost| of_read(read::Error::TooFew { have: 3, need: 4, missing: why(), lost, met_rot: false });
        let passing = [Partition::NotOpen, Partition::Settled, Partition::NeedsOrigin, Partition::NeedsTime, Partition::TimeInDoubt];
        let mut cases = vec![
            (of_metadata(Partition::Unavailable(why())), UNAVAILABLE, "no quorum"),
            (of_metadata(Partition::Unavailable("partition 3 is being split".into())), UNAVAILABLE, "being split"),
            (of_metadata(Partition::Unavailable("partition 3 waits for its range of keys".into())), UNAVAILABLE, "or recovered"),
            (
                of_metadata(Partition::Unavailable("a row cannot be read on this replica: a piece".into())),
                UNAVAILABLE,
                "damaged or missing",
            ),
            (of_metadata(Partition::Unknown(why())), UNAVAILABLE, UNKNOWN),
            (of_metadata(Partition::MustEncrypt), UNAVAILABLE, ""),
            (of_metadata(Partition::Busy), SLOW_DOWN, ""),
            (of_metadata(Partition::Closed), ABORTED, ""),
            (of_metadata(Partition::StaleAttempt), ABORTED, ""),
            (of_metadata(Partition::Changed), ABORTED, ""),
            (of_metadata(Partition::OlderRelease), "501 NotImplemented", ""),
            (of_metadata(Partition::LockNeedsVersioning), "409 InvalidBucketState", ""),
            (of_control(Root::Unavailable(why())), UNAVAILABLE, ""),
            (of_control(Root::Unknown(why())), UNAVAILABLE, UNKNOWN),
            (of_control(Root::Busy), SLOW_DOWN, ""),
            (of_control(Root::StaleAttempt), ABORTED, ""),
            (of_control(Root::Refused(why())), ABORTED, ""),
            (of_control(Root::TooManyBuckets { limit: 77 }), "400 TooManyBuckets", ""),
            (of_control(Root::CannotPlace { scheme, missing: why() }), UNAVAILABLE, FOLDER),
            (of_control(Root::NoSuchVolume), INTERNAL, ""),
            (of_volumes(Root::CannotPlace { scheme, missing: why() }.into()), UNAVAILABLE, FOLDER),
            (of_volumes(Root::Refused(why()).into()), UNAVAILABLE, ""),
            (of_volumes(Root::Busy.into()), SLOW_DOWN, ""),
            (of_volumes(volumes::Error::Build(why())), UNAVAILABLE, FOLDER),
            (of_volumes(volumes::Error::Changing), UNAVAILABLE, ""),
            (of_read(read::Error::Busy), SLOW_DOWN, ""),
            (of_read(read::Error::Damaged), INTERNAL, ""),
            (of_read(read::Error::Metadata(Partition::Busy)), SLOW_DOWN, ""),
            (of_read(read::Error::Placement(Root::Unavailable(why()))), UNAVAILABLE, ""),
            (too_few(true), INTERNAL, FOLDER),
            (too_few(false), UNAVAILABLE, FOLDER),
        ];
        cases.extend(passing.map(|error| (of_metadata(error), UNAVAILABLE, "")));
        for (error, outcome, said) in cases {
            let (status, message) = (error.status_code().map_or(500, |status| status.as_u16()), error.message().unwrap_or_default());
            assert_eq!(format!("{status} {}", error.code().as_str()), outcome, "{message}");
            assert!(message.contains(said), "{message:?} lacks {said:?}");
            assert!(!message.contains(if said == UNKNOWN { "nothing was" } else { UNKNOWN }), "{message}");
        }
    }
}
