//! [`VersionAttributes`]: what a reply shows of a version besides its value.

use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::format_description::well_known::{Rfc2822, Rfc3339};

/// What a version has from its first moment to its last, as one reply showed it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct VersionAttributes {
    /// When it was made, in seconds since 1970: headers know no parts of them. 0: the reply named no time.
    #[serde(rename = "at")]
    pub modified_s: u64,
    /// ETag, type, user metadata and all else that a GET shows of a version, in the order of their names. `None` where only
    /// part of it is shown: in listings, and where nothing was modified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headers: Option<String>,
}

impl VersionAttributes {
    /// `modified` is the time as headers or documents show it.
    pub fn new(modified: &str, headers: Option<String>) -> VersionAttributes {
        let time = OffsetDateTime::parse(modified, &Rfc2822).or_else(|_| OffsetDateTime::parse(modified, &Rfc3339));
        let modified_s = time.ok().and_then(|time| u64::try_from(time.unix_timestamp()).ok()).unwrap_or(0);
        VersionAttributes { modified_s, headers }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_and_documents_show_the_same_time() {
        let told = |text| VersionAttributes::new(text, None).modified_s;
        assert_eq!(told("Tue, 27 Mar 2007 19:36:42 GMT"), 1_175_024_202);
        assert_eq!(told("2007-03-27T19:36:42.917Z"), 1_175_024_202);
        assert_eq!((told(""), told("yesterday")), (0, 0));
    }
}
