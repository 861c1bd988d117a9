//! The mark of a stored policy that was put at cluster level 9 or later, and may depend on [a path or a tag](crate::attributes).
//!
//! It is a byte order mark before the text. Every release removes that from a policy that it stores, so no older text has it. The parser
//! skips it, so a program that compiles a stored text still can, and gets the stricter reading.

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Whether paths and tags can give rights by the policy that is `stored`.
pub fn is_marked(stored: &str) -> bool {
    stored.starts_with(BYTE_ORDER_MARK)
}

/// The JSON document of the policy that is `stored`.
pub fn unmarked(stored: &str) -> &str {
    stored.trim_start_matches(BYTE_ORDER_MARK)
}

/// The policy `text` with the mark, or without it.
pub fn marked_if(is_marked: bool, text: &str) -> String {
    is_marked.then_some(BYTE_ORDER_MARK).into_iter().chain(unmarked(text).chars()).collect()
}
