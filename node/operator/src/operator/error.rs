//! Why a method of the operator failed. Methods that only the root group can refuse return its [`control::Error`] directly.

/// The variant is for programs, its text for people.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The root group refused, or did not answer. After [`control::Error::Unknown`] a change may still take effect.
    #[error(transparent)]
    Store(#[from] control::Error),
    /// A lookup by name found nothing.
    #[error("{0}")]
    NotFound(String),
    /// An argument cannot be used. Nothing was changed.
    #[error("{0}")]
    Invalid(String),
    /// Some of the work is left. The call is safe to repeat.
    #[error("{0}")]
    Incomplete(String),
}
