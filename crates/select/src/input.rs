//! The object's text, decompressed in small steps as it is needed.

use crate::error::{Result, fail};
use crate::limits::{EXPANSION_FREE_BYTES, EXPANSION_MAX};
use crate::request::Compression;
use bzip2::bufread::MultiBzDecoder;
use flate2::bufread::MultiGzDecoder;
use std::collections::VecDeque;
use std::io::{self, BufRead, ErrorKind, Read};

const STEP_BYTES: u64 = 256 << 10;

#[derive(Default)]
pub(crate) struct Input {
    decoder: Option<Decoder>,
    text: Vec<u8>,
    taken: usize,
    /// The place of [`Self::rest`] in the whole text.
    pub offset: u64,
    /// Nothing follows [`Self::rest`].
    pub is_complete: bool,
    pub fed_bytes: u64,
    pub text_bytes: u64,
}

enum Decoder {
    Gzip(Box<MultiGzDecoder<Compressed>>),
    Bzip2(MultiBzDecoder<Compressed>),
}

/// The bytes that a decoder has yet to read. While more are to come it gets `WouldBlock`, after which both libraries resume.
#[derive(Default)]
struct Compressed {
    bytes: VecDeque<u8>,
    is_complete: bool,
}

impl Input {
    pub(crate) fn new(compression: Compression) -> Input {
        let decoder = match compression {
            Compression::None => None,
            Compression::Gzip => Some(Decoder::Gzip(Box::new(MultiGzDecoder::new(Compressed::default())))),
            Compression::Bzip2 => Some(Decoder::Bzip2(MultiBzDecoder::new(Compressed::default()))),
        };
        Input { decoder, ..Input::default() }
    }

    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        self.fed_bytes += bytes.len() as u64;
        if let Some(decoder) = &mut self.decoder {
            return decoder.source().bytes.extend(bytes);
        }
        self.text.drain(..std::mem::take(&mut self.taken));
        self.text.extend_from_slice(bytes);
        self.text_bytes = self.fed_bytes;
    }

    pub(crate) fn finish(&mut self) {
        match &mut self.decoder {
            Some(decoder) => decoder.source().is_complete = true,
            None => self.is_complete = true,
        }
    }

    /// The place in the object of the next byte to feed.
    pub(crate) fn position(&self) -> u64 {
        if self.decoder.is_some() { self.fed_bytes } else { self.offset + self.rest().len() as u64 }
    }

    #[inline]
    pub(crate) fn rest(&self) -> &[u8] {
        &self.text[self.taken..]
    }

    /// Pass so many bytes. Without compression they need not have been fed.
    #[inline]
    pub(crate) fn skip(&mut self, bytes: u64) {
        self.taken += bytes.min(self.rest().len() as u64) as usize;
        self.offset += bytes;
    }

    /// End the last line, unless it is ended. Returns whether that added a byte.
    pub(crate) fn end_line(&mut self) -> bool {
        let is_open = self.rest().last().is_some_and(|last| *last != b'\n');
        self.text.extend(is_open.then_some(b'\n'));
        is_open
    }

    /// Make [`Self::rest`] longer or complete. False if that needs more bytes of the object.
    pub(crate) fn decompress(&mut self) -> Result<bool> {
        let Some(decoder) = &mut self.decoder else { return Ok(false) };
        self.text.drain(..std::mem::take(&mut self.taken));
        let before = self.text.len();
        let (name, reader): (_, &mut dyn Read) = match decoder {
            Decoder::Gzip(reader) => ("GZIP", reader),
            Decoder::Bzip2(reader) => ("BZIP2", reader),
        };
        match reader.take(STEP_BYTES).read_to_end(&mut self.text) {
            Ok(bytes) => self.is_complete = (bytes as u64) < STEP_BYTES,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => fail!(TruncatedInput, "The object is cut short, damaged or not {name} ({error}). Check CompressionType."),
        }
        self.text_bytes += (self.text.len() - before) as u64;
        if self.text_bytes > EXPANSION_FREE_BYTES + EXPANSION_MAX * (self.fed_bytes - decoder.source().bytes.len() as u64) {
            fail!(QueryLimitExceeded, "The object expands to more than {EXPANSION_MAX} times its size. Store it uncompressed to query it.");
        }
        Ok(self.is_complete || self.text.len() > before)
    }
}

impl Decoder {
    fn source(&mut self) -> &mut Compressed {
        match self {
            Decoder::Gzip(decoder) => decoder.get_mut(),
            Decoder::Bzip2(decoder) => decoder.get_mut(),
        }
    }
}

impl Read for Compressed {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.bytes.read(target)
    }
}

impl BufRead for Compressed {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.bytes.is_empty() && !self.is_complete { Err(ErrorKind::WouldBlock.into()) } else { self.bytes.fill_buf() }
    }

    fn consume(&mut self, bytes: usize) {
        self.bytes.consume(bytes);
    }
}
