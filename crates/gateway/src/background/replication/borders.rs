//! The parts in which a version goes to a remote. Pure.
//!
//! Always holds: two ways to cut one version agree on the bytes of every part that has the same number and size in both. So a worker of any
//! release may resume an upload by what the remote lists.

use protocol::limits::{PART_BYTES_MIN, PUT_BYTES_MAX};
use protocol::record::PartRef;
use std::collections::BTreeMap;
use std::ops::Range;

/// Part sizes that are tried before the client's borders are kept.
const SIZES_MAX: usize = 16;

/// One part of an upload at the remote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct OutgoingPart {
    pub number: u16,
    /// Its bytes in the object.
    pub range: Range<u64>,
    /// The client uploaded exactly this part, so its row has its digests.
    pub is_original: bool,
}

impl OutgoingPart {
    pub(super) fn bytes(&self) -> u64 {
        self.range.end - self.range.start
    }
}

/// The client's numbers and borders.
pub(super) fn original(parts: &[PartRef]) -> Vec<OutgoingPart> {
    let mut end = 0;
    let outgoing = |part: &PartRef| {
        end += part.bytes;
        OutgoingPart { number: part.number, range: end - part.bytes..end, is_original: true }
    };
    parts.iter().map(outgoing).collect()
}

/// Parts of one size, and a last one that is no larger. Some stores take no others. They are the client's if those are such.
pub(super) fn even(parts: &[PartRef]) -> Vec<OutgoingPart> {
    let kept = original(parts);
    let [first, middle @ .., last] = parts else { return kept };
    if middle.iter().all(|part| part.bytes == first.bytes) && last.bytes <= first.bytes {
        return kept;
    }
    let total: u64 = parts.iter().map(|part| part.bytes).sum();
    let cut = |size: u64| -> Vec<OutgoingPart> {
        let part =
            |(index, number): (u64, u16)| OutgoingPart { number, range: index * size..total.min((index + 1) * size), is_original: false };
        (0..total.div_ceil(size)).zip(1..).map(part).collect()
    };
    let starts: BTreeMap<(u16, u64), u64> = kept.iter().map(|part| ((part.number, part.bytes()), part.range.start)).collect();
    let is_unambiguous = |part: &OutgoingPart| starts.get(&(part.number, part.bytes())).is_none_or(|start| *start == part.range.start);
    let least = total.div_ceil(parts.len() as u64).max(PART_BYTES_MIN);
    (least..=PUT_BYTES_MAX).take(SIZES_MAX).map(cut).find(|cut| cut.iter().all(is_unambiguous)).unwrap_or(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    quickcheck::quickcheck! {
        fn even_parts_cover_the_object_and_never_pass_for_other_bytes_of_the_clients_parts(extras: Vec<u8>, last: u32) -> bool {
            let last = u64::from(last % 3) * (PART_BYTES_MIN + 1);
            let sizes = extras.iter().take(5).map(|extra| PART_BYTES_MIN + u64::from(extra % 3)).chain([last]);
            let parts: Vec<PartRef> = sizes.zip(1..).map(|(bytes, number)| PartRef { number, bytes }).collect();
            let (kept, cut) = (original(&parts), even(&parts));
            let (last, size) = (&cut[cut.len() - 1], cut[0].bytes());
            (cut[0].range.start, last.range.end) == (0, kept[kept.len() - 1].range.end)
                && cut.len() <= parts.len()
                && last.bytes() <= size
                && cut.array_windows().all(|[one, next]| one.range.end == next.range.start && one.bytes() == size && size >= PART_BYTES_MIN)
                && cut.iter().zip(&kept).all(|(ours, theirs)| ours.bytes() != theirs.bytes() || ours.range == theirs.range)
        }
    }
}
