//! Pieces of a response that go to the socket in one vectored write, without a copy.

use bytes::{Buf, Bytes};
use std::collections::VecDeque;
use std::io::IoSlice;

/// No piece is empty. Each is dropped as soon as it is written.
#[derive(Default)]
pub(super) struct Chunk(VecDeque<Bytes>);

impl Chunk {
    pub(super) fn push(&mut self, piece: Bytes) {
        if !piece.is_empty() {
            self.0.push_back(piece);
        }
    }
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    fn chunk(&self) -> &[u8] {
        self.0.front().map_or(&[], |piece| piece)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        slices.iter_mut().zip(&self.0).for_each(|(slice, piece)| *slice = IoSlice::new(piece));
        slices.len().min(self.0.len())
    }

    fn advance(&mut self, mut bytes: usize) {
        while bytes > 0 {
            let piece = self.0.front_mut().expect("no more is written than remains");
            if bytes < piece.len() {
                return piece.advance(bytes);
            }
            bytes -= piece.len();
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    quickcheck::quickcheck! {
        fn writes_of_any_length_send_each_byte_once_and_in_order(pieces: Vec<Vec<u8>>, step: u8) -> bool {
            let (mut chunk, mut sent) = (Chunk::default(), Vec::new());
            pieces.iter().for_each(|piece| chunk.push(Bytes::copy_from_slice(piece)));
            while chunk.has_remaining() {
                let mut slices = [IoSlice::new(&[]); 3];
                let (count, before) = (chunk.chunks_vectored(&mut slices), sent.len());
                assert_eq!(&*slices[0], chunk.chunk());
                sent.extend(slices[..count].iter().flat_map(|slice| slice.iter().copied()).take(usize::from(step) + 1));
                chunk.advance(sent.len() - before);
            }
            sent == pieces.concat()
        }
    }
}
