//! The value of a flag that sets or removes a maximum.

use crate::cli::flags::size;

/// `None` is unlimited.
#[derive(Clone, Copy)]
pub(crate) struct Maximum(Option<u64>);

impl Maximum {
    pub(crate) fn count(text: &str) -> Result<Maximum, &'static str> {
        Maximum::or_none(text, text.parse().ok()).ok_or("give a whole number, or `none`")
    }

    pub(crate) fn bytes(text: &str) -> Result<Maximum, &'static str> {
        Maximum::or_none(text, size::parse(text).ok()).ok_or("give a size such as 500MB or 1.5TiB, or `none`")
    }

    fn or_none(text: &str, parsed: Option<u64>) -> Option<Maximum> {
        (parsed.is_some() || text == "none").then_some(Maximum(parsed))
    }
}

/// What a flag says, or `present` if it was not given.
pub(crate) fn changed(flag: Option<Maximum>, present: Option<u64>) -> Option<u64> {
    flag.map_or(present, |maximum| maximum.0)
}

/// The maximums that are set, or `none`.
pub(crate) fn listed(maximums: [Option<String>; 3]) -> String {
    maximums.into_iter().flatten().reduce(|list, next| format!("{list}, {next}")).unwrap_or_else(|| "none".to_owned())
}
