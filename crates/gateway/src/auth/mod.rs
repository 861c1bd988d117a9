//! Credentials: which ones exist, and which caller each stands for. What a caller may do is decided in [`crate::permission`].
//!
//! [`identity`] looks up access keys, and [`secret_keys`] derives their secrets. [`sts`] issues the temporary credentials of [`sessions`],
//! to a caller with an access key or with the token of an [`oidc`] provider. [`iam`] lets an account manage its own users and keys.

pub(crate) mod admin_token;
pub(crate) mod iam;
pub mod identity;
pub mod imported_keys;
pub mod oidc;
pub(crate) mod operators;
pub mod secret_keys;
pub(crate) mod sessions;
pub(crate) mod sts;
