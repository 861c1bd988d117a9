//! Why a query is refused or cannot go on.

use std::fmt::Display;

/// A fault of the request or of the object's content. Boxed, so that results stay small.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.1)]
pub struct Error(Box<(&'static str, String)>);

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl Error {
    #[cold]
    pub(crate) fn new(code: &'static str, message: impl Into<String>) -> Error {
        Error(Box::new((code, message.into())))
    }

    /// S3's error code.
    pub fn code(&self) -> &'static str {
        self.0.0
    }

    pub(crate) fn at(self, place: impl Display) -> Error {
        Error::new(self.code(), format!("{place}: {self}"))
    }
}

/// Return an [`Error`] with this code and formatted message.
macro_rules! fail {
    ($code:ident, $($message:tt)*) => {
        return Err($crate::error::Error::new(stringify!($code), format!($($message)*)))
    };
}
pub(crate) use fail;

/// The user's text as a message repeats it: short, quoted and without control characters.
pub(crate) fn shown(text: &str) -> String {
    let start = &text[..text.floor_char_boundary(80)];
    format!("{start:?}{}", if start.len() < text.len() { "..." } else { "" })
}
