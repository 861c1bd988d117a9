//! Credentials: which ones exist, and which caller each stands for. What a caller may do is decided in [`crate::permission`].
//!
//! [`identity`] looks up access keys, whose secrets [`keys::secret_keys`] derives. [`crate::sts`] issues the temporary credentials of
//! [`sessions`], to a caller with an access key or with the token of an [OIDC provider](keys::oidc). [`crate::iam`] lets an account manage
//! its own users and keys.

pub mod identity;
pub(crate) mod sessions;
