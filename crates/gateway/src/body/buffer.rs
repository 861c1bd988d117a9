//! The bytes of a blob while they arrive. They are kept in pieces, so that a finished piece can be hashed elsewhere without a copy.

use bytes::Bytes;
use erasure::BlockChecksums;

/// A blob that is being filled.
#[derive(Default)]
pub struct BlobBuffer {
    closed: BlobBytes,
    /// The piece that takes the next bytes.
    pub(super) open: Vec<u8>,
}

/// A whole blob.
#[derive(Default)]
pub struct BlobBytes {
    /// In order.
    pub pieces: Vec<Bytes>,
    pub bytes: usize,
    pub checksums: BlockChecksums,
    /// It belongs to an object that may use the [margin](protocol::limits::takes_slots) of a full store.
    pub(crate) is_of_small_object: bool,
}

impl BlobBytes {
    pub fn of(pieces: Vec<Bytes>) -> BlobBytes {
        let mut blob = BlobBytes::default();
        pieces.into_iter().for_each(|piece| blob.push(piece));
        blob
    }

    fn push(&mut self, piece: Bytes) {
        self.bytes += piece.len();
        self.checksums.update(&piece);
        self.pieces.push(piece);
    }
}

impl BlobBuffer {
    pub fn bytes(&self) -> usize {
        self.closed.bytes + self.open.len()
    }

    /// End the open piece, if it has bytes. Its checksums are computed now, while it is in the processor's cache.
    pub(super) fn close_piece(&mut self) -> Option<Bytes> {
        let piece = Some(Bytes::from(std::mem::take(&mut self.open).into_boxed_slice())).filter(|piece| !piece.is_empty())?;
        self.closed.push(piece.clone());
        Some(piece)
    }

    pub(super) fn finish(mut self) -> BlobBytes {
        self.close_piece();
        self.closed
    }
}
