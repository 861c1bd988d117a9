//! OpenID Connect: the providers that an operator has named, their public keys, and the tokens that they sign.
//!
//! Always holds: keys come only from the operator's file or URL, or from where its discovery document points. Nothing that a token names is
//! fetched or trusted.

mod claims;
mod code_flow;
pub mod jwt;
mod key_set;
mod provider;
mod refresh;
mod session_names;
mod sign_on;
mod source;

pub use code_flow::{CodeRequest, ProviderTokens, SignOnError};
pub use jwt::{Jwt, Rejection};
pub use key_set::{KEY_SET_BYTES_MAX, KeySet};
pub use provider::Provider;
pub use refresh::{Refresher, refresh_all};
pub use session_names::SessionNames;
pub use sign_on::{OperatorRule, ProviderEndpoints, SignOn};
pub use source::{KeySource, TokenFile};

/// The longest issuer, subject, audience and key id.
pub const CLAIM_BYTES_MAX: usize = 255;
