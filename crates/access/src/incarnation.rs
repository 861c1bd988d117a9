//! How a user or role is told from a former one of its name.
//!
//! A bucket or trust policy is [bound](crate::Policy::bound_at) at a revision of the store's directory. A name in it gives a right only to
//! the user or role that existed at that revision. A Deny applies to every holder of the name.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::document::Kind;
use crate::mark::{is_marked, marked_if, unmarked};
use crate::principal::{NamedPrincipal, PrincipalPattern};

/// Stands before the ARN of a user or role whose name has gone to another.
const REMOVED: &str = "removed:";

/// One life of a user or role. Stored, so its fields never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incarnation {
    /// It did not exist at any revision of the directory below this.
    pub since: u64,
    /// Random. It takes the place of the name in `aws:userid`.
    pub id: [u8; 8],
}

/// The policy `text`, with `removed:` before each principal that it favours and that `is_replaced`. Such a text cannot be put. So a tool
/// that reads, edits and writes a policy does not pass a right on to a namesake. Without such a principal the text is unchanged.
pub fn mark_removed(text: &str, is_replaced: impl Fn(NamedPrincipal<'_>) -> bool) -> String {
    let Ok(mut document) = serde_json::from_str::<Value>(unmarked(text)) else { return text.to_owned() };
    let mut is_changed = false;
    for statement in entries(document.get_mut("Statement")) {
        let favoured = if statement["Effect"] == "Allow" { "/Principal/AWS" } else { "/NotPrincipal/AWS" };
        for entry in entries(statement.pointer_mut(favoured)) {
            if let Value::String(arn) = entry
                && PrincipalPattern::parse(Kind::Trust, "AWS", arn).is_some_and(|pattern| pattern.named().is_some_and(&is_replaced))
            {
                arn.insert_str(0, REMOVED);
                is_changed = true;
            }
        }
    }
    if is_changed { marked_if(is_marked(text), &document.to_string()) } else { text.to_owned() }
}

/// The brackets around a single entry are optional.
fn entries(element: Option<&mut Value>) -> &mut [Value] {
    match element {
        Some(Value::Array(list)) => list,
        Some(single) => std::slice::from_mut(single),
        None => &mut [],
    }
}
