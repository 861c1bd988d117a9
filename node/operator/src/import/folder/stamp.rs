//! [`WriteStamp`]: which exported write an object stands for. It does no I/O.
//!
//! An object that replaces an older one is a client's write, dated at the import. By that date it would outrank the later writes in other
//! exports, so it carries its first time in its user metadata.
//!
//! Always holds: a stamp dates only the key and content that it was made for. Clients pass metadata on when they copy or edit an object.

use metadata::alias_of;
use std::fmt;

/// Its name in a record, and in a request.
pub(super) const STAMP_NAME: &str = "keepstone-written";
pub(super) const STAMP_HEADER: &str = "x-amz-meta-keepstone-written";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct WriteStamp {
    pub written_ms: u64,
    key_hash: u64,
    etag_hash: u64,
}

impl WriteStamp {
    pub(super) fn new(key: &str, etag: &str, written_ms: u64) -> WriteStamp {
        WriteStamp { written_ms, key_hash: alias_of(key), etag_hash: alias_of(etag) }
    }

    /// `None` unless `text` is a stamp of this key.
    pub(super) fn parse(text: &str, key: &str) -> Option<WriteStamp> {
        let mut fields = text.split('-');
        let mut next = |radix: u32| u64::from_str_radix(fields.next()?, radix).ok();
        let stamp = WriteStamp { written_ms: next(10)?, key_hash: next(16)?, etag_hash: next(16)? };
        (stamp.key_hash == alias_of(key)).then_some(stamp)
    }

    /// False after a client's edit, but also for a copy that got another ETag, as under SSE-KMS.
    pub(super) fn vouches_for(self, etag: &str) -> bool {
        self.etag_hash == alias_of(etag)
    }
}

impl fmt::Display for WriteStamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:x}-{:x}", self.written_ms, self.key_hash, self.etag_hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_dates_only_its_own_key_and_content() {
        assert_eq!(WriteStamp { written_ms: 10, key_hash: 11, etag_hash: 12 }.to_string(), "10-b-c");
        let stamp = WriteStamp::new("key", "etag", 10);
        assert_eq!(["key", "copy"].map(|key| WriteStamp::parse(&stamp.to_string(), key)), [Some(stamp), None]);
        assert_eq!(["etag", "edited"].map(|etag| stamp.vouches_for(etag)), [true, false]);
        assert_eq!(WriteStamp::parse("10-b", "key"), None);
    }
}
