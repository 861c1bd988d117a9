//! Policies that were written for MinIO. The same text means something else there, so the store keeps a translation: the stored policy
//! `minio-NAME`, and for a long one the further *parts* `minio-NAME+2` and so on. The row [`MinioPolicy`] keeps the original beside them.
//!
//! Always holds: a row exists only while its parts are the translation of its text. Any other change of a part removes the row.

use super::accounts::StoredPolicy;
use super::{Directory, Edit, Row};
use serde::{Deserialize, Serialize};

const PREFIX: &str = "minio-";

/// From level 11 on. The row's name is the policy's name at MinIO.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MinioPolicy {
    /// The JSON document. It also has what the translation drops, such as MinIO's administrative actions.
    pub text: String,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    pub updated_ms: u64,
}

impl Row for MinioPolicy {
    const TABLE: &'static str = "minio-policy";
    const ROWS_MAX: usize = StoredPolicy::ROWS_MAX;
}

impl MinioPolicy {
    /// The name of the first part of the policy `name`.
    pub fn first_part(name: &str) -> String {
        format!("{PREFIX}{name}")
    }

    /// The name of the policy that the stored policy `part` belongs to, if any.
    pub fn name_of_part(part: &str) -> Option<&str> {
        let name = part.strip_prefix(PREFIX)?;
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        Some(name.rsplit_once('+').filter(|(_, number)| is_number(number)).map_or(name, |(name, _)| name))
    }
}

impl Directory {
    /// The names of the stored parts of MinIO's policy `name`, in order.
    pub fn minio_parts(&self, name: &str) -> Vec<String> {
        let stored = self.table(StoredPolicy::TABLE).map(|(part, _)| part);
        stored.filter(|part| MinioPolicy::name_of_part(part) == Some(name)).map(str::to_owned).collect()
    }
}

impl Edit {
    /// For an edit that changes the stored policy `part` by itself: the original text would no longer say what the policy means.
    pub(crate) fn forget_minio_original(&mut self, directory: &Directory, part: &str) {
        if let Some(name) = MinioPolicy::name_of_part(part).filter(|name| directory.revision_of::<MinioPolicy>(name).is_some()) {
            self.remove::<MinioPolicy>(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::{EncodedRow, key};

    #[test]
    fn the_row_keeps_its_bytes_and_its_parts_their_names() {
        assert_eq!(EncodedRow::of(&MinioPolicy { text: "{}".into(), created_ms: 5, updated_ms: 300 }).0, [1, 2, b'{', b'}', 5, 0xac, 2]);
        assert_eq!(key::<MinioPolicy>("a"), "minio-policy/a");
        let names = ["minio-a", "minio-a+12", "minio-a+b", "minio-a+", "a"].map(MinioPolicy::name_of_part);
        assert_eq!(names, [Some("a"), Some("a"), Some("a+b"), Some("a+"), None]);
    }
}
