#![doc = include_str!("../README.md")]

pub mod admin_token;
pub mod cipher;
pub mod event_target;
pub mod imported_keys;
pub mod masters;
pub mod object_keys;
pub mod oidc;
pub mod operators;
pub mod plain;
pub mod remotes;
pub mod root_key;
pub mod secret_keys;
// They draw keys, and a simulation build has no entropy outside a simulation.
#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
pub mod transit;
