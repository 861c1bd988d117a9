//! Reads `multipart/form-data` (RFC 7578) as it arrives: first the fields, then the file as a stream.
//!
//! Always holds:
//! - It holds at most [`FIELD_BYTES_MAX`] and one piece of the body, and its work is linear in the body's length.
//! - The file's stream ends without an error only if its length is permitted and the form arrived up to its closing boundary.

use std::ops::RangeInclusive;

use bytes::{Buf, Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{Stream, TryStreamExt};
use memchr::memmem;
use s3s::S3ErrorCode;

use super::fields::{FIELD_BYTES_MAX, FIELDS_MAX, Fields, METADATA, invalid, too_long};
use crate::gate::refusal::Refusal;

/// RFC 2046 allows 70; some libraries go beyond.
const BOUNDARY_BYTES_MAX: usize = 256;

/// A form under way.
pub(super) struct Reader {
    body: BoxStream<'static, Result<Bytes, Refusal>>,
    /// CR LF, two hyphens and the boundary.
    delimiter: Bytes,
    /// Received and not yet read.
    buffer: BytesMut,
    /// Bytes that may still be read before the file.
    room: usize,
}

impl Reader {
    /// Fails if `content_type` names no usable boundary.
    pub(super) fn new(body: BoxStream<'static, Result<Bytes, Refusal>>, content_type: &str) -> Result<Reader, Refusal> {
        let boundary = parameter(content_type, "boundary").filter(|boundary| (1..=BOUNDARY_BYTES_MAX).contains(&boundary.len()));
        let delimiter = Bytes::from(format!("\r\n--{}", boundary.ok_or_else(malformed)?));
        // The first boundary needs no line before it.
        Ok(Reader { body, delimiter, buffer: BytesMut::from("\r\n"), room: FIELD_BYTES_MAX + 2 })
    }

    /// Read up to the first byte of the file.
    pub(super) async fn fields(&mut self) -> Result<Fields, Refusal> {
        let delimiter = self.delimiter.clone();
        self.take_until(&delimiter).await?;
        let (mut pairs, mut counted) = (Vec::new(), 0);
        while self.has_part().await? {
            let head = self.take_until(b"\r\n\r\n").await?;
            let (name, filename) = disposition(&head).ok_or_else(malformed)?;
            if name.eq_ignore_ascii_case("file") {
                return Fields::new(pairs, filename.as_deref());
            }
            counted += usize::from(!name.to_ascii_lowercase().starts_with(METADATA));
            if counted > FIELDS_MAX {
                return Err(too_long());
            }
            let value = String::from_utf8(self.take_until(&delimiter).await?.to_vec());
            let value = value.map_err(|_| invalid(&name, "The field is not UTF-8."))?;
            pairs.push((name, value));
        }
        Err(invalid("file", "POST requires exactly one file upload per request.").detail("ArgumentValue", "0"))
    }

    /// After [`Reader::fields`]: the most bytes that the file of a form of `form_bytes` can have. It is 0 if the file is empty.
    pub(super) async fn file_bytes_max(&mut self, form_bytes: u64) -> Result<u64, Refusal> {
        self.fill(self.delimiter.len()).await?;
        let rest = form_bytes.saturating_sub((FIELD_BYTES_MAX - self.room) as u64);
        Ok(memmem::find(&self.buffer, &self.delimiter).map_or(rest, |end| end as u64))
    }

    /// After [`Reader::fields`]: the file, in pieces that are not empty. No byte beyond `lengths` is handed out.
    pub(super) fn file(self, lengths: RangeInclusive<u64>) -> impl Stream<Item = Result<Bytes, Refusal>> + Send {
        let (least, most) = lengths.into_inner();
        futures::stream::try_unfold((self, 0u64), move |(mut reader, bytes)| async move {
            let Some(piece) = reader.piece().await? else {
                reader.skip_rest().await?;
                return if bytes < least { Err(too_small(bytes, least)) } else { Ok(None) };
            };
            let bytes = bytes + piece.len() as u64;
            if bytes > most { Err(too_large(bytes, most)) } else { Ok(Some((piece, (reader, bytes)))) }
        })
    }

    /// The next bytes of the present part. `None`: its delimiter was read.
    async fn piece(&mut self) -> Result<Option<Bytes>, Refusal> {
        self.fill(self.delimiter.len()).await?;
        // The last bytes may be the beginning of a delimiter.
        let certain = memmem::find(&self.buffer, &self.delimiter).unwrap_or(self.buffer.len() + 1 - self.delimiter.len());
        if certain == 0 {
            self.buffer.advance(self.delimiter.len());
            return Ok(None);
        }
        Ok(Some(self.buffer.split_to(certain).freeze()))
    }

    /// Drop the parts behind the file, as S3 does, and what follows the form.
    async fn skip_rest(&mut self) -> Result<(), Refusal> {
        while self.has_part().await? {
            while self.piece().await?.is_some() {}
        }
        while self.body.try_next().await?.is_some() {}
        Ok(())
    }

    /// Behind a delimiter: whether a part follows. Other text there means that the boundary occurs in a file, which would be cut short.
    async fn has_part(&mut self) -> Result<bool, Refusal> {
        self.fill(2).await?;
        match &self.buffer[..2] {
            b"\r\n" => Ok(true),
            b"--" => Ok(false),
            _ => Err(malformed()),
        }
    }

    /// The bytes before the next `end`, which is read too.
    async fn take_until(&mut self, end: &[u8]) -> Result<BytesMut, Refusal> {
        let mut searched = 0;
        loop {
            if let Some(at) = memmem::find(&self.buffer[searched..], end) {
                let taken = self.buffer.split_to(searched + at);
                self.buffer.advance(end.len());
                self.room = self.room.checked_sub(taken.len() + end.len()).ok_or_else(too_long)?;
                return Ok(taken);
            }
            if self.buffer.len() >= self.room {
                return Err(too_long());
            }
            searched = self.buffer.len().saturating_sub(end.len());
            self.fill(self.buffer.len() + 1).await?;
        }
    }

    /// Receive until the buffer has `bytes`.
    async fn fill(&mut self, bytes: usize) -> Result<(), Refusal> {
        while self.buffer.len() < bytes {
            let piece = self.body.try_next().await?.ok_or_else(malformed)?;
            self.buffer.extend_from_slice(&piece);
        }
        Ok(())
    }
}

/// The name and the file name in the headers of a part.
fn disposition(head: &[u8]) -> Option<(String, Option<String>)> {
    let mut headers = std::str::from_utf8(head).ok()?.split("\r\n").filter_map(|line| line.split_once(':'));
    let (_, value) = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-disposition"))?;
    Some((parameter(value, "name")?, parameter(value, "filename")))
}

/// A parameter of a header such as `form-data; name="a;b"`. A backslash escapes only a quote: browsers do not escape their own.
fn parameter(header: &str, wanted: &str) -> Option<String> {
    let mut rest = header;
    loop {
        let (name, value) = rest.split_once(';')?.1.split_once('=')?;
        let (value, after) = match value.trim_start().strip_prefix('"') {
            Some(quoted) => quoted.split_at(quoted.match_indices('"').find(|(at, _)| !quoted[..*at].ends_with('\\'))?.0),
            None => {
                let (token, after) = value.split_at(value.find(';').unwrap_or(value.len()));
                (token.trim(), after)
            }
        };
        if name.trim().eq_ignore_ascii_case(wanted) {
            return Some(value.replace("\\\"", "\""));
        }
        rest = after;
    }
}

fn malformed() -> Refusal {
    Refusal::new(S3ErrorCode::MalformedPOSTRequest, "The body of your POST request is not well-formed multipart/form-data.")
}

/// 400 for an upload of at least `bytes`.
pub(super) fn too_large(bytes: u64, most: u64) -> Refusal {
    Refusal::new(S3ErrorCode::EntityTooLarge, "Your proposed upload exceeds the maximum allowed size")
        .detail("ProposedSize", bytes.to_string())
        .detail("MaxSizeAllowed", most.to_string())
}

fn too_small(bytes: u64, least: u64) -> Refusal {
    Refusal::new(S3ErrorCode::EntityTooSmall, "Your proposed upload is smaller than the minimum allowed size")
        .detail("ProposedSize", bytes.to_string())
        .detail("MinSizeAllowed", least.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt, StreamExt};

    const KEY: &str = "--edge\r\nContent-Disposition: form-data; name=Key\r\n\r\nin/${filename}\r\n";
    const FILE: &str = "--edge\r\ncontent-disposition: form-data; filename=\"C:\\a\\b; name=\\\"c\"; name=\"file\"\r\nA: b\r\n\r\n";

    /// Key and file of a form that arrives in pieces of `step` bytes.
    fn read(form: &str, step: usize) -> Result<(String, Vec<u8>), S3ErrorCode> {
        let pieces: Vec<_> = form.as_bytes().chunks(step).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
        let reading = async {
            let mut reader = Reader::new(futures::stream::iter(pieces).boxed(), "multipart/form-data; a=b; Boundary=\"edge\"")?;
            let key = reader.fields().await?.required("key")?.to_owned();
            let most = reader.file_bytes_max(form.len() as u64).await?;
            let file: Vec<Bytes> = reader.file(0..=most).try_collect().await?;
            assert!(file.iter().all(|piece| !piece.is_empty()) && file.is_empty() == (most == 0));
            Ok::<_, Refusal>((key, file.concat()))
        };
        reading.now_or_never().unwrap().map_err(|refusal| refusal.code)
    }

    #[test]
    fn a_form_reads_the_same_however_it_is_split_and_never_when_it_is_cut() {
        for file in ["", "x", "\r\n", "a\r\n--edg\r\n-\r\r\n--edg", "a--edge--\n--edge"] {
            for (before, behind) in [("", ""), ("preamble\r\n", KEY)] {
                let form = format!("{before}{KEY}{FILE}{file}\r\n{behind}--edge--");
                for at in 1..=form.len() {
                    assert_eq!(read(&form, at), Ok(("in/b; name=\"c".into(), file.into())), "{form:?} by {at}");
                    assert_eq!(read(&form[..at - 1], 7), Err(S3ErrorCode::MalformedPOSTRequest), "{form:?} up to {at}");
                }
            }
        }
    }

    #[test]
    fn fields_are_bounded_and_a_boundary_within_the_file_is_refused() {
        use S3ErrorCode::*;
        let swelling = KEY.replace("in/", &"${filename}".repeat(1000)) + &FILE.replace("b;", &"b".repeat(1000));
        for (form, code) in [
            (KEY.repeat(FIELDS_MAX + 1), MaxPostPreDataLengthExceededError),
            (format!("{KEY}{}", "x".repeat(FIELD_BYTES_MAX)), MaxPostPreDataLengthExceededError),
            (swelling, MaxPostPreDataLengthExceededError),
            (format!("{KEY}--edge--"), InvalidArgument),
            (format!("{KEY}{KEY}{FILE}\r\n--edge--"), InvalidArgument),
            (format!("{FILE}\r\n{KEY}--edge--"), InvalidArgument),
            (format!("{KEY}{FILE}a\r\n--edges\r\n--edge--"), MalformedPOSTRequest),
        ] {
            assert_eq!(read(&form, 1000), Err(code));
        }
    }
}
