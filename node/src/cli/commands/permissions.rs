//! The commands under "Accounts, permissions and limits": which callers may do what, and how much of it.

pub(crate) mod account;
pub(crate) mod oidc;
pub(crate) mod operator;
pub(crate) mod policy;
pub(crate) mod quota;
pub(crate) mod rate_limit;
pub(crate) mod role;
pub(crate) mod sign_on;
pub(crate) mod token;
pub(crate) mod user;
