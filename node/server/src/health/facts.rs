//! The part of a node's report that can grow. Callers can build `Report` and `Addendum`, so those gain no field.
//!
//! Always holds: every field is an `Option`, and `None` says only that the node's release does not know the field. A node that has not
//! looked yet, or cannot, says so inside the value.

use serde::{Deserialize, Serialize};

/// What a node reports under the key `facts`. Fields are never removed and never change meaning.
#[derive(Clone, PartialEq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct NodeFacts {
    /// Whether it has compared its store secret with the store's since it started. Until then it serves no S3.
    pub is_secret_compared: Option<bool>,
}
