//! What MinIO stores in forms of its own, or reads otherwise than S3 does.
//!
//! Always holds: a translation allows no more, and deletes no sooner, than its original did at MinIO. What it loses is named.

mod actions;
mod built_in_policies;
mod conditions;
mod glob;
mod iam_export;
mod iam_files;
mod iam_import;
mod key_policy;
pub(super) mod lifecycle;
pub(super) mod policy;
pub(super) mod quota;
mod rule;
mod stored_policy;
mod zip;

pub(crate) use built_in_policies::{BUILT_IN, built_in};
pub use iam_export::IamExport;
pub use iam_import::IamOutcome;
pub use key_policy::translate_key_policy;
pub(crate) use stored_policy::{StorablePolicy, denies_administration};

/// Said once in each import. No listing shows whether an application relies on this.
pub(super) const LEADING_SLASH_REMARK: &str = "MinIO serves the key /a as a, and this store by default does not. If an application may \
    begin its keys with a slash, start every node with --drop-leading-slash, or set `[s3] drop_leading_slash`. Otherwise its reads get \
    404, and its deletions delete nothing.";
