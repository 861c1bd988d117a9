//! [`Revisions`]: the header `x-keepstone-revision` is there where the documents promise it, and orders the requests for a key.

use std::collections::BTreeMap;

use super::super::ask::Answer;
use super::ask::{Ask, RequestKind, Tags};

/// The last revision that was told of each bucket and key.
#[derive(Default)]
pub(super) struct Revisions(BTreeMap<(String, String), u64>);

impl Revisions {
    /// Note the revision in the right answer to `ask`. Returns what is wrong with it.
    pub(super) fn follow(&mut self, ask: &Ask, answer: &Answer) -> Option<String> {
        let is_judged = answer.is_good() || matches!(answer.status, 304 | 412) || answer.code == "NoSuchKey";
        let must_rise = match &ask.what {
            _ if !is_judged => return None,
            RequestKind::Put(_) | RequestKind::Tags { change: Tags::Put(_) | Tags::Delete, .. } => answer.is_good(),
            RequestKind::Read(_) | RequestKind::Delete { .. } | RequestKind::Tags { .. } => false,
            // A refused copy may tell of its source.
            RequestKind::Copy(_) if answer.is_good() => true,
            _ => return None,
        };
        let Ok(told) = answer.header("x-keepstone-revision").parse::<u64>() else { return Some("it tells no revision".to_owned()) };
        let before = self.0.insert((ask.bucket.clone(), ask.key.clone()), told)?;
        (told < before + u64::from(must_rise)).then(|| format!("its revision is {told}, after {before}"))
    }
}
