//! The note `waiting` in the state folder: why the requests in drive folders are not carried out yet. `drive add` and `drive replace`
//! print it. It is not in the drive's folder, because the cause may be that the node cannot write there.

use runtime::disk::{Disk, Reason};
use runtime::note::{self, Note};
use runtime::time::wall_ms;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the file.
pub const NOTE: &str = "waiting";
/// A damaged one gives no cause, until the node's next attempt.
const WAITING: Note<NoteText> =
    Note::text(NOTE, |text| serde_json::from_str(text).ok(), |note| serde_json::to_string(note).expect("text and numbers"), note::first);

/// Why each request waits, by its folder's position among the node's drives.
pub type Causes = BTreeMap<usize, String>;

#[derive(Serialize, Deserialize)]
struct NoteText {
    written_ms: u64,
    causes: Causes,
}

/// The cause for the folder at `place` in the `text` of a note, unless that was written before `since_ms`.
pub fn cause(text: &str, place: usize, since_ms: u64) -> Option<String> {
    WAITING.decode(text.as_bytes()).intact().filter(|note| note.written_ms >= since_ms)?.causes.remove(&place)
}

/// Why the node cannot use a folder, with advice if the `error` is a common one.
pub(crate) fn unusable(error: &str) -> String {
    let advice = match Reason::decode(error) {
        Some(Reason::PermissionDenied) => ". Give the folder and its files to the node's user",
        Some(Reason::ReadOnly) => ". Mount it writable. Under systemd, add it to the unit's `ReadWritePaths`",
        _ => "",
    };
    format!("the node cannot use the folder: {error}{advice}")
}

/// Writes the note, and logs each new cause once.
#[derive(Default)]
pub struct WaitingNote {
    told: Causes,
}

impl WaitingNote {
    /// Replaces all causes. Call it after every attempt: a command believes only a note that is younger than its request.
    pub async fn tell(&mut self, state: Option<Arc<dyn Disk>>, causes: Causes) {
        if causes.is_empty() && self.told.is_empty() {
            return;
        }
        for (place, why) in causes.iter().filter(|(place, why)| self.told.get(*place) != Some(*why)) {
            tracing::warn!(folder = place + 1, "a new drive waits: {why}");
        }
        self.told.clone_from(&causes);
        let Some(state) = &state else { return };
        // The log has the causes too.
        let _ = WAITING.keep(state, NoteText { written_ms: wall_ms(), causes }).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_errors_of_the_system_get_their_advice() {
        let advice = |number| unusable(&format!("lock: {}", std::io::Error::from_raw_os_error(number)));
        assert!(advice(13).ends_with("the node's user") && advice(30).contains("Mount it writable") && advice(5).ends_with(')'));
    }

    #[test]
    fn a_cause_counts_for_its_folder_and_for_earlier_requests() {
        let text = r#"{"written_ms":5,"causes":{"1":"why"}}"#;
        assert_eq!([(1, 5), (0, 5), (1, 6)].map(|(place, since_ms)| cause(text, place, since_ms)), [Some("why".to_owned()), None, None]);
    }
}
