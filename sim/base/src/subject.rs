//! [`Subject`]: what is explained, and which one a violation names.

use std::collections::BTreeSet;
use std::sync::Mutex;

use protocol::{BlobId, WriterId};
use serde::{Deserialize, Serialize};

use crate::violation::Violation;

/// All keys that this process has seen.
static KEYS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subject {
    /// In all buckets.
    Key(String),
    Blob(BlobId),
    Group(u64),
}

/// A violation may name `key`.
pub fn note_key(key: &str) {
    KEYS.lock().expect("nothing panics under this lock").insert(key.to_owned());
}

/// Reads `WRITER/COUNTER`.
pub fn parse_blob(text: &str) -> Result<BlobId, String> {
    let parse = |(writer, counter): (&str, &str)| Some(BlobId { writer: WriterId(writer.parse().ok()?), counter: counter.parse().ok()? });
    text.split_once('/').and_then(parse).ok_or_else(|| "write a blob as WRITER/COUNTER, such as 5/6".to_owned())
}

impl Subject {
    /// The blob, or else the key, or else the group, of the first violation that names one.
    pub fn of(violations: &[Violation]) -> Option<Subject> {
        let keys = KEYS.lock().expect("nothing panics under this lock");
        violations.iter().find_map(|violation| Subject::named_in(&violation.text, &keys))
    }

    fn named_in(text: &str, keys: &BTreeSet<String>) -> Option<Subject> {
        let blob = |rest: &str| parse_blob(rest.split(|c: char| !c.is_ascii_digit() && c != '/').next()?).ok();
        let key = || keys.iter().filter(|key| names_key(text, key)).max_by_key(|key| key.len()).cloned();
        let number = |rest: &str| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();
        let group = || text.split("group ").skip(1).find_map(number).map(Subject::Group);
        text.split("blob ").skip(1).find_map(blob).map(Subject::Blob).or_else(|| key().map(Subject::Key)).or_else(group)
    }

    /// The option of `cargo sim explain`, quoted for a shell.
    pub fn option(&self) -> String {
        match self {
            Subject::Blob(blob) => format!("--blob {blob}"),
            Subject::Group(group) => format!("--group {group}"),
            Subject::Key(key) if key.chars().all(|c| c.is_ascii_alphanumeric() || "-_./".contains(c)) => format!("--key {key}"),
            Subject::Key(key) => format!("--key '{}'", key.replace('\'', r"'\''")),
        }
    }
}

/// A key that is also a plain word or number counts only behind its bucket, or in quotes.
fn names_key(text: &str, key: &str) -> bool {
    let is_plain = key.chars().all(char::is_alphabetic) || key.chars().all(|c| !c.is_alphabetic());
    let goes_on = |c: char| c.is_alphanumeric() || c == '-';
    !key.is_empty()
        && text.match_indices(key).any(|(at, _)| {
            let (before, after) = (&text[..at], &text[at + key.len()..]);
            !before.ends_with(goes_on) && !after.starts_with(goes_on) && (!is_plain || before.ends_with(['/', '"']))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_names_its_blob_or_else_a_whole_key() {
        let keys = ["", "a", "7", "key-1", "key-12", "it's"].map(str::to_owned).into();
        for (text, option) in [
            ("key-1 is lost: a blob of it, blob 5/6, has 3 shards", Some("--blob 5/6")),
            ("work-0-0/key-12: not readable", Some("--key key-12")),
            ("GET bucket/a failed", Some("--key a")),
            ("it's is lost", Some(r"--key 'it'\''s'")),
            ("a replica of group 7 lacks key-123", Some("--group 7")),
            ("a group lacks key-123", None),
        ] {
            assert_eq!(Subject::named_in(text, &keys).map(|subject| subject.option()).as_deref(), option, "{text}");
        }
    }
}
