//! The note `waiting` in the state folder: why the requests in drive folders are not carried out yet. `drive add` and `drive replace`
//! print it. It is not in the drive's folder, because the cause may be that the node cannot write there.

use crate::notes::text_notes::write;
use runtime::disk::{self, Disk};
use runtime::time::wall_ms;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the file.
pub const NOTE: &str = "waiting";

/// Why each request waits, by its folder's position among the node's drives.
pub(crate) type Causes = BTreeMap<usize, String>;

#[derive(Serialize, Deserialize)]
struct NoteText {
    written_ms: u64,
    causes: Causes,
}

/// The cause for the folder at `place` in the `text` of a note, unless that was written before `since_ms`.
pub fn cause(text: &str, place: usize, since_ms: u64) -> Option<String> {
    serde_json::from_str::<NoteText>(text).ok().filter(|note| note.written_ms >= since_ms)?.causes.remove(&place)
}

/// Why the node cannot use a folder, with advice if the `error` is a common one.
pub(crate) fn unusable(error: &str) -> String {
    let advice = match error {
        _ if error.contains("Permission denied") => ". Give the folder and its files to the node's user",
        _ if error.contains("Read-only file system") => ". Mount it writable. Under systemd, add it to the unit's `ReadWritePaths`",
        _ => "",
    };
    format!("the node cannot use the folder: {error}{advice}")
}

/// Writes the note, and logs each new cause once.
pub(crate) struct WaitingNote {
    state: Option<Arc<dyn Disk>>,
    told: Causes,
}

impl WaitingNote {
    pub fn new(state: Option<Arc<dyn Disk>>) -> WaitingNote {
        WaitingNote { state, told: Causes::new() }
    }

    /// Replaces all causes. Call it after every attempt: a command believes only a note that is younger than its request.
    pub async fn tell(&mut self, causes: Causes) {
        if causes.is_empty() && self.told.is_empty() {
            return;
        }
        for (place, why) in causes.iter().filter(|(place, why)| self.told.get(*place) != Some(*why)) {
            tracing::warn!(folder = place + 1, "a new drive waits: {why}");
        }
        self.told.clone_from(&causes);
        let Some(state) = &self.state else { return };
        let (noted, text) = (state.clone(), serde_json::to_string(&NoteText { written_ms: wall_ms(), causes }).expect("text and numbers"));
        // The log has the causes too.
        let _ = disk::run(state, move || write(&noted, NOTE, &text)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_counts_for_its_folder_and_for_earlier_requests() {
        let text = r#"{"written_ms":5,"causes":{"1":"why"}}"#;
        assert_eq!([(1, 5), (0, 5), (1, 6)].map(|(place, since_ms)| cause(text, place, since_ms)), [Some("why".to_owned()), None, None]);
    }
}
