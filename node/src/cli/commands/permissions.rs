//! The commands under "Accounts, permissions and limits": which callers may do what, and how much of it.

pub mod account;
pub mod oidc;
pub mod operator;
pub mod policy;
pub mod quota;
pub mod rate_limit;
pub mod role;
pub mod sign_on;
pub mod token;
pub mod user;
