//! The names of storage classes. A version carries one, and the root group says which scheme and drives it stands for.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// One of S3's storage classes, ordered from the warmest to the coldest. The order is a disk format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub enum ClassName {
    #[default]
    Standard,
    ReducedRedundancy,
    StandardIa,
    IntelligentTiering,
    OnezoneIa,
    GlacierIr,
    Glacier,
    DeepArchive,
}

/// A text names no storage class.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the storage classes are {}", ClassName::ALL.map(ClassName::as_str).join(", "))]
pub struct UnknownClass;

impl ClassName {
    /// Every class, in order.
    pub const ALL: [ClassName; 8] = [
        ClassName::Standard,
        ClassName::ReducedRedundancy,
        ClassName::StandardIa,
        ClassName::IntelligentTiering,
        ClassName::OnezoneIa,
        ClassName::GlacierIr,
        ClassName::Glacier,
        ClassName::DeepArchive,
    ];

    /// As S3 spells it.
    pub fn as_str(self) -> &'static str {
        match self {
            ClassName::Standard => "STANDARD",
            ClassName::ReducedRedundancy => "REDUCED_REDUNDANCY",
            ClassName::StandardIa => "STANDARD_IA",
            ClassName::IntelligentTiering => "INTELLIGENT_TIERING",
            ClassName::OnezoneIa => "ONEZONE_IA",
            ClassName::GlacierIr => "GLACIER_IR",
            ClassName::Glacier => "GLACIER",
            ClassName::DeepArchive => "DEEP_ARCHIVE",
        }
    }

    /// Whether clients must restore a version before they read it.
    pub fn is_archive(self) -> bool {
        matches!(self, ClassName::Glacier | ClassName::DeepArchive)
    }
}

impl fmt::Display for ClassName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for ClassName {
    type Err = UnknownClass;

    fn from_str(text: &str) -> Result<ClassName, UnknownClass> {
        ClassName::ALL.into_iter().find(|class| class.as_str() == text).ok_or(UnknownClass)
    }
}
