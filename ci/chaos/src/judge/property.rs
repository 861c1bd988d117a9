//! [`Property`]: one row of the table. Each has its own workload and bucket, so a missing feature spoils no other row.

use std::fmt;

use clap::ValueEnum;
use jepsen_like::history::Action;
use serde::Serialize;

/// A promise of S3.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Property {
    /// PUT, GET, HEAD and DELETE of a key are linearizable
    Registers,
    /// Every acknowledged object is there at the end. Each key is written once, so no later write hides a loss
    Durability,
    /// A range has the bytes of one current object
    Ranges,
    /// PUT with `If-None-Match: *` is atomic
    PutIfAbsent,
    /// PUT with `If-Match` is atomic
    PutIfMatch,
    /// Each page of a listing reflects all writes and deletes that were acknowledged before it
    Listings,
    /// The same with prefixes, `start-after` and the delimiter `/`
    Prefixes,
    /// The same with other delimiters, and keys that contain `//`, `+`, `%` or spaces
    UnusualKeys,
    /// A copy reads one current object, and writes it atomically
    Copies,
    /// A completed upload appears at once, with the named parts
    Multipart,
    /// Each version stays until it is deleted by its id, and the newest is current
    Versions,
    /// The same with delete markers
    DeleteMarkers,
}

impl Property {
    /// Whether its bucket has versioning enabled.
    pub(super) fn is_versioned(self) -> bool {
        matches!(self, Property::Versions | Property::DeleteMarkers)
    }

    /// Whether listings of keys are judged.
    pub(super) fn judges_listings(self) -> bool {
        matches!(self, Property::Listings | Property::Prefixes | Property::UnusualKeys)
    }

    /// Whether `action` is the kind of request that the property is about.
    pub(super) fn is_about(self, action: &Action) -> bool {
        match self {
            Property::Registers | Property::Durability | Property::Ranges => matches!(action, Action::Get),
            Property::PutIfAbsent => matches!(action, Action::PutIfAbsent(_)),
            Property::PutIfMatch => matches!(action, Action::PutIfMatches { .. }),
            Property::Listings | Property::Prefixes | Property::UnusualKeys => matches!(action, Action::List(_)),
            Property::Copies => matches!(action, Action::Copy(_)),
            Property::Multipart => matches!(action, Action::Complete { .. }),
            Property::Versions => matches!(action, Action::GetVersion(_)),
            Property::DeleteMarkers => matches!(action, Action::Delete),
        }
    }
}

impl fmt::Display for Property {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.to_possible_value().expect("no property is hidden").get_name())
    }
}
