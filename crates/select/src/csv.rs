//! Finds the rows and fields of CSV.
//!
//! csv-core accepts any input, and would take the rest of a file for one field after a stray quote. So the bounds of fields are found
//! and checked here, and the library decodes those that have escapes. A row without quotes is split only as far as the query reads it.

use crate::error::{Result, fail, shown};
use crate::limits::FIELDS_MAX;
use crate::line_ends::LineEnds;
use crate::query::{Name, Query, Step};
use crate::record::{Reading, Record, not_one_line, only, utf8};
use crate::request::{CsvSyntax, Header};
use memchr::{memchr_iter, memchr3};
use std::collections::BTreeMap;
use std::ops::Range;

pub(crate) struct CsvReader {
    syntax: CsvSyntax,
    /// `None` until the start of the file was seen.
    line_ends: Option<LineEnds>,
    /// The bytes that can begin a record delimiter.
    row_ends: [u8; 2],
    comment: Option<String>,
    /// Quotes must not hold a record delimiter.
    is_ranged: bool,
    /// What the next row is.
    header: Header,
    names: Vec<String>,
    /// The columns of the query, and the index of each one's field.
    columns: Vec<Name>,
    positions: Vec<usize>,
    selects_all: bool,
    fields_needed: usize,
    fields: Vec<Range<usize>>,
    /// The indices of the fields that have escapes.
    escaped: Vec<usize>,
    decoder: csv_core::Reader,
    decoded: Vec<u8>,
}

impl CsvReader {
    pub(crate) fn new(syntax: CsvSyntax, header: Header, comment: Option<char>, query: &Query, is_ranged: bool) -> Result<CsvReader> {
        let column = |path: &Vec<Step>| match &path[..] {
            [Step::Member(name)] => Ok(name.clone()),
            [Step::Member(name), ..] => fail!(InvalidTableAlias, "{} is not the alias in FROM, and CSV has no paths.", shown(&name.text)),
            _ => fail!(InvalidColumnIndex, "Name a column of CSV by its header, or as _1, _2 and so on."),
        };
        let escape = syntax.escape.filter(|escape| Some(*escape) != syntax.quote);
        let mut reader = CsvReader {
            line_ends: (!syntax.has_lines()).then_some(LineEnds::AsRequested),
            row_ends: [syntax.record_delimiter.as_bytes()[0]; 2],
            comment: comment.map(String::from),
            is_ranged,
            header,
            names: Vec::new(),
            columns: query.columns.iter().map(column).collect::<Result<_>>()?,
            positions: Vec::new(),
            selects_all: query.items.is_empty(),
            fields_needed: usize::MAX,
            fields: Vec::new(),
            escaped: Vec::new(),
            decoder: csv_core::ReaderBuilder::new().quote(syntax.quote.unwrap_or(b'"')).escape(escape).build(),
            decoded: Vec::new(),
            syntax,
        };
        if header != Header::Use {
            reader.bind()?;
        }
        Ok(reader)
    }

    pub(crate) fn awaits_header(&self) -> bool {
        self.header != Header::None
    }

    /// Whether [`Self::learn_line_ends`] must come before any row is read.
    pub(crate) fn awaits_line_ends(&self) -> bool {
        self.line_ends.is_none()
    }

    /// Look at the start of the file. `is_all`: no more of it will be shown. Returns whether it was enough.
    pub(crate) fn learn_line_ends(&mut self, start: &[u8], is_all: bool) -> bool {
        self.line_ends = LineEnds::of(start, is_all, &self.syntax, self.comment.as_deref());
        if matches!(self.line_ends, Some(LineEnds::LineFeeds | LineEnds::Any)) {
            self.row_ends = *b"\r\n";
        }
        self.line_ends.is_some()
    }

    /// The length of the shortest record delimiter.
    pub(crate) fn delimiter_bytes(&self) -> usize {
        if self.line_ends == Some(LineEnds::AsRequested) { self.syntax.record_delimiter.len() } else { 1 }
    }

    /// Take one row. `is_last`: nothing follows `input`.
    #[inline]
    pub(crate) fn read<'a>(&'a mut self, input: &'a [u8], is_last: bool) -> Result<Reading<'a>> {
        if self.comment.as_ref().is_some_and(|comment| begins(input, comment)) {
            return Ok(self.line_end(input, is_last).map(|end| (end, None)));
        }
        self.escaped.clear();
        let delimiter = match self.split_plain(input, is_last) {
            None => self.split(input, is_last)?,
            found => found,
        };
        let Some(Range { start: length, end }) = delimiter else { return Ok(None) };
        let mut row = &input[..length];
        if row.is_empty() || (self.names.len() > 1 && row.iter().all(|byte| *byte == b' ')) {
            return Ok(Some((end, None)));
        }
        if !self.escaped.is_empty() {
            self.decode(row);
        }
        if self.awaits_header() {
            return self.take_header(row).map(|()| Some((end, None)));
        }
        let (count, width) = (self.fields.len(), self.names.len());
        if width > 0 && count > width && self.fields.drain(width..).any(|field| !field.is_empty()) {
            fail!(
                CSVParsingError,
                "The row has {count} fields, but the header has {width}. Check FieldDelimiter, quotes and the first row."
            );
        }
        if !self.escaped.is_empty() {
            row = &self.decoded;
        }
        Ok(Some((end, Some(Record::Csv { text: utf8(row)?, fields: &self.fields, positions: &self.positions, names: &self.names }))))
    }

    /// The end of the first record delimiter, whatever the quotes.
    pub(crate) fn line_end(&self, input: &[u8], is_last: bool) -> Option<usize> {
        let mut candidates = memchr::memchr2_iter(self.row_ends[0], self.row_ends[1], input).chain([input.len()]);
        candidates.find_map(|at| self.delimiter_at(input, at, is_last)).map(|delimiter| delimiter.end)
    }

    /// The record delimiter that certainly lies at `at`. The end of the object is one.
    #[inline]
    fn delimiter_at(&self, input: &[u8], at: usize, is_last: bool) -> Option<Range<usize>> {
        let bytes = match &input[at..] {
            [] => is_last.then_some(0)?,
            rest if self.line_ends == Some(LineEnds::AsRequested) => {
                begins(rest, &self.syntax.record_delimiter).then_some(self.syntax.record_delimiter.len())?
            }
            [b'\r', b'\n', ..] => 2,
            [b'\n', ..] => 1,
            [b'\r', rest @ ..] if self.line_ends == Some(LineEnds::Any) && (is_last || !rest.is_empty()) => 1,
            _ => return None,
        };
        Some(at..at + bytes)
    }

    /// As [`Self::split`], for a whole row without quotes or surplus fields. `None` for any other.
    #[inline]
    fn split_plain(&mut self, input: &[u8], is_last: bool) -> Option<Range<usize>> {
        let ([first, second], &[separator]) = (self.row_ends, self.syntax.field_delimiter.as_bytes()) else { return None };
        let delimiter = self.delimiter_at(input, memchr3(first, second, self.syntax.quote.unwrap_or(first), input)?, is_last)?;
        let row = &input[..delimiter.start];
        if memchr_iter(separator, row).count() >= if self.names.is_empty() { FIELDS_MAX } else { self.names.len() } {
            return None;
        }
        self.fields.clear();
        let mut start = 0;
        for end in memchr_iter(separator, row).chain([row.len()]).take(self.fields_needed) {
            self.fields.push(start..end);
            start = end + 1;
        }
        Some(delimiter)
    }

    /// Find the fields of the first row, and return its delimiter. `None`: the row is not complete.
    fn split(&mut self, input: &[u8], is_last: bool) -> Result<Option<Range<usize>>> {
        self.fields.clear();
        let mut start = 0;
        while self.fields.len() < FIELDS_MAX {
            let mut quoted = None;
            if let Some(quote) = self.syntax.quote.filter(|quote| input.get(start) == Some(quote)) {
                let Some((close, has_escapes)) = self.syntax.closing_quote(input, start + 1, quote) else { return Ok(None) };
                self.escaped.extend(has_escapes.then_some(self.fields.len()));
                if self.is_ranged && self.line_end(&input[start..=close], false).is_some() {
                    return Err(not_one_line());
                }
                (quoted, start) = (Some(start + 1..close), close + 1);
            }
            let separator = &self.syntax.field_delimiter;
            let candidates = memchr::memchr3_iter(separator.as_bytes()[0], self.row_ends[0], self.row_ends[1], &input[start..]);
            let ends_field = |at: &usize| begins(&input[*at..], separator) || self.delimiter_at(input, *at, is_last).is_some();
            let Some(end) = candidates.map(|at| start + at).chain([input.len()]).find(ends_field) else { return Ok(None) };
            if quoted.is_some() && input[start..end].iter().any(|byte| !matches!(byte, b' ' | b'\r')) {
                let field = self.fields.len() + 1;
                fail!(CSVParsingError, "Field {field} goes on after its closing quote. Check FieldDelimiter and QuoteEscapeCharacter.");
            }
            self.fields.push(quoted.unwrap_or(start..end));
            if let Some(delimiter) = self.delimiter_at(input, end, is_last) {
                return Ok(Some(delimiter));
            }
            start = end + separator.len();
        }
        fail!(OverMaxColumn, "The row has more than {FIELDS_MAX} fields. Check RecordDelimiter.")
    }

    /// Copy `row` to `decoded`, with each escaped field decoded in its place.
    fn decode(&mut self, row: &[u8]) {
        row.clone_into(&mut self.decoded);
        for index in &self.escaped {
            let field = &mut self.fields[*index];
            let place = &mut self.decoded[field.clone()];
            self.decoder.reset();
            let (_, _, written) = self.decoder.read_field(&row[field.start - 1..field.end], place);
            // What is left over may be part of a character.
            place[written..].fill(b' ');
            field.end = field.start + written;
        }
    }

    fn take_header(&mut self, row: &[u8]) -> Result<()> {
        if self.header == Header::Use {
            // Spreadsheets write an empty row as delimiters.
            if self.fields.iter().all(Range::is_empty) {
                return Ok(());
            }
            let text = utf8(if self.escaped.is_empty() { row } else { &self.decoded })?;
            self.names = self.fields.iter().map(|field| text[field.clone()].to_owned()).collect();
            self.bind()?;
        }
        self.header = Header::None;
        Ok(())
    }

    /// Find the field of each column.
    fn bind(&mut self) -> Result<()> {
        let key = |name: &str, is_quoted| (is_quoted, if is_quoted { name.to_owned() } else { name.to_ascii_lowercase() });
        let mut by_name: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (position, name) in self.names.iter().enumerate() {
            for is_quoted in [false, true] {
                by_name.entry(key(name, is_quoted)).or_default().push(position);
            }
        }
        for Name { text, is_quoted } in &self.columns {
            let named = only(by_name.get(&key(text, *is_quoted)).into_iter().flatten().copied(), text)?;
            self.positions.push(match named.or_else(|| text.strip_prefix('_')?.parse::<usize>().ok()?.checked_sub(1)) {
                Some(position) => position,
                None if self.names.is_empty() => {
                    fail!(
                        InvalidColumnIndex,
                        "The column {} needs FileHeaderInfo USE. Without it, columns are _1, _2 and so on.",
                        shown(text)
                    )
                }
                None => {
                    let header = shown(&self.names.join(&self.syntax.field_delimiter));
                    fail!(MissingHeaders, "The header {header} has no column {}. Check the name, FieldDelimiter and Comments.", shown(text))
                }
            });
        }
        if !self.selects_all {
            self.fields_needed = self.positions.iter().max().map_or(0, |last| last + 1);
        }
        Ok(())
    }
}

/// As `starts_with`, without a call of `memcmp` for so few bytes.
#[inline]
fn begins(input: &[u8], prefix: &str) -> bool {
    input.len() >= prefix.len() && prefix.bytes().zip(input).all(|(wanted, byte)| wanted == *byte)
}
