//! What MinIO stores in forms of its own, or reads otherwise than S3 does.
//!
//! Always holds: a translation allows no more, and deletes no sooner, than its original did at MinIO. What it loses is named.

mod actions;
mod conditions;
mod glob;
mod iam_export;
mod iam_import;
pub(super) mod lifecycle;
pub(super) mod policy;
pub(super) mod quota;
mod rule;
mod zip;

pub use iam_export::IamExport;
pub use iam_import::IamOutcome;
