//! What ends the rows of CSV whose request names LF or CRLF. Many requests leave that at its default, whatever the file has.
//!
//! Always holds: the request's delimiter ends a row. Another line break does so only if the start of the file lacks that delimiter.
//! The start is as long as the longest row, and line breaks within quotes do not count.

use crate::request::CsvSyntax;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LineEnds {
    /// The request's delimiter alone.
    AsRequested,
    /// LF or CRLF.
    LineFeeds,
    /// Those, or CR.
    Any,
}

impl LineEnds {
    /// Of a file that begins with `start`. `None`: more of it is needed, which cannot be if `is_all`.
    pub(crate) fn of(start: &[u8], is_all: bool, syntax: &CsvSyntax, comment: Option<&str>) -> Option<LineEnds> {
        let wants_return = syntax.record_delimiter.len() == 2;
        let separator = syntax.field_delimiter.as_bytes();
        let (mut at, mut line_start, mut field_start, mut has_line_feed) = (0, 0, 0, false);
        while let Some(&byte) = start.get(at) {
            let is_comment = || comment.is_some_and(|comment| start[line_start..].starts_with(comment.as_bytes()));
            if at == field_start && Some(byte) == syntax.quote && !is_comment() {
                at = syntax.closing_quote(start, at + 1, byte).map_or(start.len(), |(close, _)| close + 1);
                continue;
            }
            if byte == b'\n' {
                match (start[..at].ends_with(b"\r"), wants_return) {
                    (true, false) => return Some(LineEnds::LineFeeds),
                    (false, true) => has_line_feed = true,
                    _ => return Some(LineEnds::AsRequested),
                }
            }
            if matches!(byte, b'\r' | b'\n') {
                (line_start, field_start) = (at + 1, at + 1);
            } else if at >= field_start && byte == separator[0] && start[at..].starts_with(separator) {
                field_start = at + separator.len();
            }
            at += 1;
        }
        is_all.then_some(if has_line_feed { LineEnds::LineFeeds } else { LineEnds::Any })
    }
}
