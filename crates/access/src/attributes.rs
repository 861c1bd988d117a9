//! The path and the tags that the IAM API gives a user or role, and the two ways to read a policy that names them.
//!
//! Always holds: no caller gains a right by an upgrade. Releases up to 0.2.0 read policies without paths and tags. So a policy allows only
//! what both [readings](Reading) allow, and denies what either denies, until it is put again and gets the [mark](crate::mark).
//! `Policy::cite` alone applies this rule.

use std::collections::BTreeMap;

/// Those of a caller.
#[derive(Clone, Debug)]
pub(crate) struct Attributes {
    /// It begins and ends with a slash. `None` for `/`.
    pub path: Option<String>,
    /// By their names in lower case.
    pub tags: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    /// The caller has its tags, and a pattern names an ARN if it matches with or without the path.
    Full,
    /// No caller has a tag, and no ARN a path.
    NamesOnly,
}

/// The ARN of a user, group, role or policy, or its last part, without the path. `None` if it has none.
pub(crate) fn without_path(arn: &str) -> Option<String> {
    let (start, rest) = arn.split_once('/')?;
    let (_, name) = rest.rsplit_once('/')?;
    matches!(start.rsplit(':').next()?, "user" | "group" | "role" | "policy").then(|| [start, "/", name].concat())
}
