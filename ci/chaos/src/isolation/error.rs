//! Why namespaces, the network or clocks could not be set up or changed.

use std::io;

/// A failure of the test's own machinery. It says nothing about the product.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A system call failed.
    #[error("cannot {action}: {source}")]
    System { action: &'static str, source: io::Error },
    /// A program did not start, or failed.
    #[error("`{program}` failed: {reason}")]
    Tool { program: String, reason: String },
    /// The request cannot be met. The text says what to change.
    #[error("{0}")]
    Refused(String),
}

impl Error {
    /// For `map_err`. `action` follows the word "cannot".
    pub fn at(action: &'static str) -> impl Fn(io::Error) -> Error {
        move |source| Error::System { action, source }
    }
}
