//! Writes the records of the result.

use crate::error::{Result, fail};
use crate::json;
use crate::limits::RECORD_BYTES_MAX;
use crate::request::OutputFormat;
use crate::value::Value;
use std::io::Write;

const WRITTEN: &str = "memory takes what is written";

pub(crate) struct Output {
    format: OutputFormat,
    /// The bytes for which a field of CSV is quoted.
    is_special: [bool; 256],
    bytes: Vec<u8>,
    /// Where the present record begins, and the fields that it was given.
    start: usize,
    fields: usize,
    /// Where each whole record ends.
    ends: Vec<usize>,
    scratch: Vec<u8>,
}

impl Output {
    pub(crate) fn new(format: OutputFormat) -> Output {
        let mut is_special = [false; 256];
        if let OutputFormat::Csv { syntax, .. } = &format {
            let delimiters = [syntax.field_delimiter.as_bytes()[0], syntax.record_delimiter.as_bytes()[0], b'\r', b'\n'];
            delimiters.into_iter().chain(syntax.quote).for_each(|byte| is_special[usize::from(byte)] = true);
        }
        Output { format, is_special, bytes: Vec::new(), start: 0, fields: 0, ends: Vec::new(), scratch: Vec::new() }
    }

    /// Add a field to the present record. Without a name it is called by its position.
    pub(crate) fn field(&mut self, name: Option<&str>, value: Value<'_>) -> Result<()> {
        self.fields += 1;
        let out = &mut self.bytes;
        match &self.format {
            OutputFormat::Csv { syntax, always_quotes } => {
                if self.fields > 1 {
                    out.extend_from_slice(syntax.field_delimiter.as_bytes());
                }
                let text = if let Value::Text(text) = value {
                    text.as_bytes()
                } else {
                    self.scratch.clear();
                    write_bare(value, &mut self.scratch);
                    &self.scratch
                };
                match syntax.quote.filter(|_| *always_quotes || text.iter().any(|byte| self.is_special[usize::from(*byte)])) {
                    Some(quote) => write_quoted(text, quote, syntax.escape.unwrap_or(quote), out),
                    None => out.extend_from_slice(text),
                }
            }
            OutputFormat::Json { .. } if matches!(value, Value::Missing) => {}
            OutputFormat::Json { .. } => {
                out.push(if out.len() == self.start { b'{' } else { b',' });
                match name {
                    Some(name) => serde_json::to_writer(&mut *out, name).expect(WRITTEN),
                    None => write!(out, "\"_{}\"", self.fields).expect(WRITTEN),
                }
                out.push(b':');
                match value {
                    Value::Null => out.extend_from_slice(b"null"),
                    Value::Text(text) => serde_json::to_writer(&mut *out, text).expect(WRITTEN),
                    Value::Timestamp(at) => write!(out, "\"{at}\"").expect(WRITTEN),
                    _ => write_bare(value, out),
                }
            }
        }
        if out.len() - self.start > RECORD_BYTES_MAX {
            fail!(OverMaxRecordSize, "A record of the result is longer than 1 MiB. Select fewer fields.");
        }
        Ok(())
    }

    pub(crate) fn end_record(&mut self) {
        let delimiter = match &self.format {
            OutputFormat::Csv { syntax, .. } => &syntax.record_delimiter,
            OutputFormat::Json { record_delimiter } => {
                self.bytes.extend_from_slice(if self.bytes.len() == self.start { b"{}" } else { b"}" });
                record_delimiter
            }
        };
        self.bytes.extend_from_slice(delimiter.as_bytes());
        (self.start, self.fields) = (self.bytes.len(), 0);
        self.ends.push(self.start);
    }

    pub(crate) fn waiting_bytes(&self) -> usize {
        self.start
    }

    /// The whole records so far.
    pub(crate) fn take(&mut self) -> Vec<u8> {
        let records = self.bytes[..std::mem::take(&mut self.start)].to_vec();
        self.bytes.clear();
        self.ends.clear();
        records
    }

    /// The same in pieces of at most `bytes_max`. Each ends with a record, or else with a character.
    pub(crate) fn take_pieces(&mut self, bytes_max: usize) -> Vec<Vec<u8>> {
        assert!(bytes_max >= 4, "a piece has room for any character");
        let (mut pieces, mut start) = (Vec::new(), 0);
        while start < self.start {
            let limit = start + bytes_max;
            let of_record = self.ends[..self.ends.partition_point(|end| *end <= limit)].last().copied().filter(|end| *end > start);
            let of_character = || (start + 1..=limit).rfind(|at| !matches!(self.bytes[*at], 0x80..=0xbf));
            let end = of_record.or_else(of_character).expect("the output is UTF-8");
            pieces.push(self.bytes[start..end].to_vec());
            start = end;
        }
        self.start = 0;
        self.bytes.clear();
        self.ends.clear();
        pieces
    }
}

fn write_bare(value: Value<'_>, out: &mut Vec<u8>) {
    if let Value::Json(text) = value { json::compact(text, out) } else { write!(out, "{value}").expect(WRITTEN) }
}

/// Unlike csv-core's writer, this also escapes the escape character, so that the field can be read back.
fn write_quoted(text: &[u8], quote: u8, escape: u8, out: &mut Vec<u8>) {
    out.push(quote);
    let mut start = 0;
    for at in memchr::memchr2_iter(quote, escape, text) {
        out.extend_from_slice(&text[start..at]);
        out.push(escape);
        start = at;
    }
    out.extend_from_slice(&text[start..]);
    out.push(quote);
}
