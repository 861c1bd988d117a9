//! Failures of the instrument. They end a run without a verdict. What the store does wrong is a `Violation` instead.

use std::path::Path;

/// It is only ever printed.
pub(crate) type Error = Box<dyn std::error::Error + Send + Sync>;
pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Names the file that an operation failed on.
pub(crate) fn at(path: &Path) -> impl Fn(std::io::Error) -> Error {
    move |error| format!("{}: {error}", path.display()).into()
}
