//! Marks the errors that are the store's own fault: failures of drives, metadata groups, cluster time and the key service.
//!
//! A status code cannot tell. A client gets 503 also for its rate limit, for a slow upload, or for a write into a bucket that it is
//! deleting. So the code that knows the cause marks the error, and `outcomes.rs` counts only marked ones.
//!
//! Always holds: clients never see the mark. An error that a client can cause by its mistakes or its load has none.

use s3s::S3Error;

/// The source of a marked error. s3s does not send sources.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
struct StoreFault {
    cause: String,
}

/// Marks `error`. Its message is what the operator reads too.
pub(crate) fn store_fault(error: S3Error) -> S3Error {
    let cause = error.message().unwrap_or_default().to_owned();
    store_fault_because(error, cause)
}

/// Marks `error`, whose message would not help the operator, or must not tell `cause` to clients.
pub(crate) fn store_fault_because(mut error: S3Error, cause: String) -> S3Error {
    error.set_source(Box::new(StoreFault { cause }));
    error
}

/// The cause for the operator, if `error` is marked.
pub(crate) fn cause_of(error: &S3Error) -> Option<&str> {
    Some(&error.source()?.downcast_ref::<StoreFault>()?.cause)
}
