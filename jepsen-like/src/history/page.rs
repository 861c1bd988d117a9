//! What listings ask for and show: keys, versions, parts and uploads, a page at a time.

use serde::{Deserialize, Serialize};

use super::{Part, Value};

/// The two listings of S3.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ListKind {
    V1,
    V2,
}

/// Where a page begins.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum After {
    /// At the first key.
    #[default]
    Start,
    /// Behind this key: `marker` (V1) or `start-after` (V2).
    Key(String),
    /// Where the page of the same listing ended whose [`Page::next`] this is (V2).
    Token(String),
}

/// One page that is asked for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct List {
    /// Pages that continue one another share it; no other pages do.
    pub listing: u64,
    pub kind: ListKind,
    pub prefix: String,
    /// Empty: none.
    pub delimiter: String,
    pub after: After,
    pub keys_max: Option<u32>,
}

/// A key as a listing shows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ListedKey {
    pub key: String,
    /// The value that ETag and length name; `None`: no client compared them.
    pub value: Option<Value>,
}

/// A page that was shown.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Page {
    /// In the order of the reply.
    pub keys: Vec<ListedKey>,
    /// Common prefixes in the order of the reply.
    pub prefixes: Vec<String>,
    pub truncated: bool,
    /// `NextContinuationToken` (V2), `NextMarker` or else the last key (V1), if it is truncated.
    pub next: Option<String>,
}

/// One page of versions that is asked for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VersionList {
    pub prefix: String,
    /// The last line of the page that it goes on behind; `None`: from the first key.
    pub behind: Option<ListedVersion>,
    pub keys_max: u32,
}

/// A version or marker as a listing shows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ListedVersion {
    pub key: String,
    pub id: String,
    pub latest: bool,
    /// The value that ETag and length name; `None`: a delete marker.
    pub value: Option<Value>,
}

/// A page of versions that was shown.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VersionPage {
    /// Versions and markers of each key newest first, keys in their order.
    pub versions: Vec<ListedVersion>,
    pub truncated: bool,
}

/// A page of the parts of an upload.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PartPage {
    /// In the order of the reply, each by the value that its ETag names.
    pub parts: Vec<Part>,
    pub truncated: bool,
}

/// An upload as a listing shows it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ListedUpload {
    pub key: String,
    pub upload: String,
}
