//! Numbers with their nouns, for messages.

/// `1 node`, `2 nodes`. The plural of `what` must be formed with `s`.
pub fn count(number: u64, what: &str) -> String {
    format!("{number} {what}{}", if number == 1 { "" } else { "s" })
}
