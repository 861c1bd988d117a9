//! What the text means with which a replica is stopped.
//!
//! A node reports its stopped replicas with a text only, and a recovery must know from it what each replica needs. So the code that stops
//! a replica takes its words from this file, which also decodes them.
//!
//! Always holds: the texts of released nodes keep their reasons.

const STATE_ENDS: &str = "its state ends at";
const LOG_LOST: &str = "its log lost";
const SUPPORTS_ONLY: &str = "but this program supports only";
/// Begins every error of a state.
pub(crate) const OF_STATE: &str = "state: ";
/// Follows the name of a row or block of a state.
pub(crate) const FAILS_CHECKSUM: &str = "fails its checksum";

/// Why a replica is stopped, where a caller acts on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// Its group applies commands that only a newer program knows. Nothing is damaged.
    NewerVersion,
    /// Its log no longer has the entries that follow its state.
    StateBehindLog,
    /// A row or block of its state has rotted.
    StateCorrupt,
    /// Its log has lost entries.
    LogDamaged,
}

impl Reason {
    /// That of the text with which a replica is stopped. Other errors of a state, such as a full disk, may pass, and have none.
    pub fn decode(text: &str) -> Option<Reason> {
        if text.contains(SUPPORTS_ONLY) {
            Some(Reason::NewerVersion)
        } else if text.contains(STATE_ENDS) {
            Some(Reason::StateBehindLog)
        } else if text.contains(LOG_LOST) {
            Some(Reason::LogDamaged)
        } else {
            (text.starts_with(OF_STATE) && text.contains(FAILS_CHECKSUM)).then_some(Reason::StateCorrupt)
        }
    }
}

pub(crate) fn newer_version(version: u32, known: u32) -> String {
    format!("its group uses command version {version}, {SUPPORTS_ONLY} up to {known}: run a newer one")
}

pub(crate) fn state_behind_log(applied: u64, log_start: u64) -> String {
    format!("{STATE_ENDS} {applied}, its log begins after {log_start}")
}

pub(crate) fn log_damaged(lost: &str) -> String {
    format!("{LOG_LOST} {lost}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{rows, state};

    #[test]
    fn the_errors_of_a_replica_are_decoded() {
        let rotten_row = rows::decode_value(b"key", b"rotten").unwrap_err();
        for (text, reason) in [
            (state::Error::newer(12, 11).to_string(), Some(Reason::NewerVersion)),
            (state::Error::from(rotten_row).to_string(), Some(Reason::StateCorrupt)),
            (state_behind_log(19, 28), Some(Reason::StateBehindLog)),
            (log_damaged("entries 3 to 5 of term 2"), Some(Reason::LogDamaged)),
            (state::Error::of_sender("its checksum did not arrive in time").to_string(), None),
        ] {
            assert_eq!(Reason::decode(&text), reason, "{text}");
        }
    }

    #[test]
    fn the_released_texts_keep_their_reasons() {
        for (text, reason) in [
            ("state: its group uses command version 12, but this program supports only up to 11: run a newer one", Reason::NewerVersion),
            ("state: I/O error: the header fails its checksum", Reason::StateCorrupt),
            ("its state ends at 19, its log begins after 28", Reason::StateBehindLog),
            ("its log lost entries 3 to 5 of term 2", Reason::LogDamaged),
        ] {
            assert_eq!(Reason::decode(text), Some(reason), "{text}");
        }
    }
}
