//! Why a master key was not wrapped or unwrapped.

use crate::object_keys;

/// Each text names the cause and what to do. None holds a token or a key.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    #[error("no Transit engine is set: run `keepstone encryption-key transit set`")]
    NoEngine,
    /// A setting or a name has the wrong form. Nothing was sent.
    #[error("{0}")]
    Invalid(String),
    #[error("cannot read the token file {path} ({why}): put a token for the Transit engine there")]
    TokenFile { path: String, why: String },
    #[error("the Transit engine does not answer ({0}): check the service, the network and its certificate")]
    Unreachable(String),
    #[error("the Transit engine is sealed: unseal it")]
    Sealed,
    #[error("the Transit engine refuses the token: replace it if it has expired or was revoked, or check its policy and the key's name")]
    Denied,
    /// The key, its version or the engine's path does not exist, or no longer decrypts.
    #[error("the Transit engine refuses the key {0}: check that it exists, and its min_decryption_version")]
    KeyRefused(String),
    #[error("the Transit engine gives an unexpected answer ({0}): check its address, and see its log")]
    Unexpected(String),
    /// The engine is not the cause.
    #[error(transparent)]
    Key(#[from] object_keys::Error),
}

impl Error {
    /// Whether calls for other keys of the engine would fail too.
    pub fn is_outage(&self) -> bool {
        matches!(self, Error::NoEngine | Error::TokenFile { .. } | Error::Unreachable(_) | Error::Sealed)
    }
}
