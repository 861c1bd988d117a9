//! Decides whether a CopyObject onto its own key asks the partition to keep the body, so that no byte is read or written.
//!
//! Always holds: the partition decides again, by its own rows. If it declines, the gateway copies the bytes.

use super::{Operations, ResolvedVersion};
use control::feature;
use metadata::{Extra, SelfCopy};
use protocol::{BucketId, ChecksumKind, Versioning};

impl Operations {
    /// Whether a copy of `source` onto its key in `bucket` may keep the body. The copy has the facts `new`, and its request has `asked`
    /// for that kind of checksum.
    pub(super) fn may_keep_body(&self, source: &ResolvedVersion, bucket: BucketId, new: &Extra, asked: Option<ChecksumKind>) -> bool {
        // Only reading the bytes gives a checksum that the source lacks. A request that names a kind asks for one of the whole object.
        let has_checksum = source.record.checksum.as_ref().is_some_and(|has| asked.is_none_or(|kind| kind == has.kind && !has.composite));
        has_checksum
            && source.bucket.id == bucket
            && source.view.bucket.versioning != Versioning::Enabled
            && SelfCopy::can_keep_body(&source.record, &source.extra, new)
            && self.permit.replica().is_none()
            && self.cluster.control.level() >= feature::SELF_COPIES
    }
}
