//! [`KeyDescription`]: what an access key is for, in its owner's words. It decides no right.

use super::{Directory, Edit, Row};
use serde::{Deserialize, Serialize};

/// As in MinIO, whose descriptions are imported.
const TEXT_BYTES_MAX: usize = 256;

/// The row's name is the access key, and it goes with the key. An empty description has no row.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeyDescription(String);

impl Row for KeyDescription {
    const TABLE: &'static str = "key-description";
    const ROWS_MAX: usize = 10_000;
}

impl KeyDescription {
    /// Fails with the rule if `text` has more than 256 bytes, or control characters, which terminals would obey.
    pub fn new(text: &str) -> Result<KeyDescription, String> {
        if text.len() > TEXT_BYTES_MAX || text.chars().any(char::is_control) {
            return Err(format!("the description of a key has at most {TEXT_BYTES_MAX} bytes, and no control characters"));
        }
        Ok(KeyDescription(text.to_owned()))
    }

    /// Empty if the key has none, or does not exist.
    pub fn of(directory: &Directory, access_key: &str) -> KeyDescription {
        directory.get::<KeyDescription>(access_key).as_deref().cloned().unwrap_or_default()
    }

    pub fn text(&self) -> &str {
        &self.0
    }

    /// Gives it to `access_key`, which must exist after `edit`.
    pub fn put(&self, directory: &Directory, edit: &mut Edit, access_key: &str) {
        edit.put_unless_default(directory, access_key, self);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::EncodedRow;

    #[test]
    fn a_description_is_one_short_line() {
        assert_eq!(["é".repeat(128), "x".repeat(257), "a\nb".into()].map(|text| KeyDescription::new(&text).is_ok()), [true, false, false]);
        assert_eq!(EncodedRow::of(&KeyDescription::new("d").unwrap()).0, [1, 1, b'd']);
    }
}
