//! Tells a checker that gave up from one that found something. An overloaded machine leaves any number of outcomes unknown.

use jepsen_like::check::Violation;

/// The key, upload or bucket on which a checker gave up, if that is all that `violation` says.
pub(crate) fn subject(violation: &Violation) -> Option<&str> {
    match violation {
        Violation::Undecided { key, .. } => Some(key),
        Violation::Model { object, explanation } if explanation.starts_with("undecided") => Some(object),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_model_is_undecided_only_if_its_search_gave_up() {
        let model = |explanation: &str| Violation::Model { object: "key".to_owned(), explanation: explanation.to_owned() };
        assert_eq!(subject(&model("undecided after 9 states")), Some("key"));
        assert_eq!(subject(&model("no order fits")), None);
    }
}
