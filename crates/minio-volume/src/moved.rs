//! The mark that closes a drive to MinIO before its files are freed.
//!
//! MinIO would serve whatever is left of its files, and it would format a drive that has no `format.json`. So that file stays, and says
//! something that MinIO refuses. A MinIO that starts checks `format`. One that already runs checks only `xl.this`, so both change.
//!
//! Always holds: the file is whole at each moment, and keeps all that the reader needs.

use crate::drives::{FILE_BYTES_MAX, FORMAT_PATH, MOVED_FORMAT, SYSTEM_BUCKET, has_moved_format};
use crate::error::{Error, Finding};
use crate::folder::{DriveFolder, WritableFolder};
use serde_json::Value;
use std::sync::Arc;

/// MinIO draws its ids at random, and never this one.
const NO_DRIVE: &str = "ffffffff-ffff-ffff-ffff-ffffffffffff";

/// Whether any of the folders has the mark.
pub fn is_moved(folders: &[Arc<dyn DriveFolder>]) -> bool {
    folders.iter().any(|folder| has_moved_format(&**folder))
}

/// Durably marks one drive. It is safe to repeat. MinIO may still run until more than half of a set has the mark.
pub fn mark_moved(folder: &dyn WritableFolder) -> Result<(), Finding> {
    let mark = || -> Result<(), Error> {
        if let Some(marked) = with_mark(&folder.open(FORMAT_PATH)?.read_whole(FILE_BYTES_MAX)?)? {
            folder.replace(FORMAT_PATH, &marked).map_err(Error::unwritable)?;
        }
        // Also if the mark was there: the process that wrote it may have ended before its sync.
        folder.sync(SYSTEM_BUCKET).map_err(Error::unwritable)
    };
    mark().map_err(|error| error.at(format!("{}/{FORMAT_PATH}", folder.name())))
}

/// `None` if it has the mark already.
fn with_mark(text: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    const MALFORMED: Error = Error::Damaged("format.json is malformed");
    let mut file: Value = serde_json::from_slice(text).map_err(|_| MALFORMED)?;
    match file["format"].as_str().ok_or(MALFORMED)? {
        MOVED_FORMAT => return Ok(None),
        "xl" | "xl-single" => {}
        other => return Err(Error::unknown_format(other)),
    }
    let this = file["xl"]["this"].as_str().ok_or(MALFORMED)?.to_owned();
    file["format"] = MOVED_FORMAT.into();
    file["xl"]["this"] = NO_DRIVE.into();
    file["xl"]["formerThis"] = this.into();
    Ok(Some(file.to_string().into_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_mark_changes_two_fields_once_and_keeps_the_rest() {
        let marked = with_mark(br#"{"version":"1","format":"xl","xl":{"this":"a","sets":[["a"]]}}"#).unwrap().unwrap();
        let xl = json!({"this": "ffffffff-ffff-ffff-ffff-ffffffffffff", "formerThis": "a", "sets": [["a"]]});
        assert_eq!(serde_json::from_slice::<Value>(&marked).unwrap(), json!({"version": "1", "format": "moved-to-keepstone", "xl": xl}));
        assert_eq!(with_mark(&marked), Ok(None));
        for text in ["", "[]", r#"{"format":"xl"}"#, r#"{"format":"xl","xl":[]}"#, r#"{"format":"fs","xl":{"this":"a"}}"#] {
            assert!(with_mark(text.as_bytes()).is_err(), "{text}");
        }
    }
}
