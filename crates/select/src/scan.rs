//! One query over one object, run in slices.
//!
//! Always holds: ranges that divide an object yield each of its records once. A record belongs to the range in which its line begins.

use crate::aggregate::Aggregate;
use crate::csv::CsvReader;
use crate::error::{Error, Result, fail};
use crate::evaluation::Evaluation;
use crate::input::Input;
use crate::json_reader::JsonReader;
use crate::limits::RECORD_BYTES_MAX;
use crate::output::Output;
use crate::parser;
use crate::query::Query;
use crate::record::Record;
use crate::request::{InputFormat, Request};
use crate::timestamp::Timestamp;
use bumpalo::Bump;
use encoding_rs::{Encoding, UTF_8};
use std::ops::Range;

/// A slice ends after so many steps, which take some milliseconds, or with so much output.
const SLICE_STEPS: usize = 4 << 20;
const SLICE_OUTPUT_BYTES: usize = 256 << 10;
/// What a reader is shown: the longest record, and enough to see its end.
const VISIBLE_BYTES: usize = RECORD_BYTES_MAX + 8;
/// Enough of an object's start to tell its encoding.
const SIGNATURE_BYTES: usize = 10;

/// A running query. Call [`Scan::run`] and [`Scan::take_output`] in turn, and feed it only when it asks.
pub struct Scan {
    input: Input,
    reader: Reader,
    results: Results,
    arena: Bump,
    range: Range<u64>,
    /// Where the present line begins. `None` after a jump into the middle of one.
    line_start: Option<u64>,
    /// Of the present row of CSV or line of JSON, from 1. `None` after a jump.
    row: Option<u64>,
}

/// Why [`Scan::run`] returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// It needs [`Scan::feed`] or [`Scan::finish`].
    NeedsInput,
    /// The slice is over, and it can go on.
    Paused,
    /// The result is complete.
    Done,
}

/// The bytes of a query so far.
#[derive(Clone, Copy, Default, Debug)]
pub struct Totals {
    /// Read from the object.
    pub scanned: u64,
    /// The same after decompression.
    pub processed: u64,
    /// Taken as output.
    pub returned: u64,
}

enum Reader {
    Csv(Box<CsvReader>),
    Json(Box<JsonReader>),
}

/// What becomes of records.
struct Results {
    query: Query,
    /// The steps that each record takes, whatever it holds.
    steps_min: usize,
    aggregates: Vec<Aggregate>,
    output: Output,
    records_left: u64,
    returned_bytes: u64,
}

impl Scan {
    /// Fails if the SQL or the formats are invalid, unsupported or beyond their limits.
    pub fn new(request: Request) -> Result<Scan> {
        request.check()?;
        let query = parser::parse(&request.sql, matches!(request.input, InputFormat::Csv { .. }), Timestamp::from_ms(request.now_ms))?;
        let is_ranged = request.range.is_some();
        let reader = match request.input {
            InputFormat::Csv { syntax, header, comment } => {
                Reader::Csv(Box::new(CsvReader::new(syntax, header, comment, &query, is_ranged)?))
            }
            json => Reader::Json(Box::new(JsonReader::new(&query, matches!(json, InputFormat::JsonDocument), is_ranged))),
        };
        let results = Results {
            steps_min: query.steps(),
            aggregates: query.aggregates.iter().map(|(aggregate, _)| *aggregate).collect(),
            output: Output::new(request.output),
            records_left: query.limit.unwrap_or(u64::MAX),
            returned_bytes: 0,
            query,
        };
        let (input, range) = (Input::new(request.compression), request.range.unwrap_or(0..u64::MAX));
        let mut scan = Scan { input, reader, results, arena: Bump::new(), range, line_start: Some(0), row: Some(1) };
        scan.jump_to_range();
        Ok(scan)
    }

    /// The bytes of the object to feed next. The start jumps only if the request has a range. The end is an estimate, and either may
    /// lie beyond the object.
    pub fn wanted(&self) -> Range<u64> {
        let start = self.input.position();
        let is_start_apart = self.awaits_start() && start < self.range.start.saturating_sub(VISIBLE_BYTES as u64);
        start..(if is_start_apart { start } else { start.max(self.range.end) }).saturating_add(VISIBLE_BYTES as u64)
    }

    /// Give it bytes from the start of [`Scan::wanted`] on. They are copied.
    pub fn feed(&mut self, bytes: &[u8]) {
        self.input.feed(bytes);
    }

    /// Tell it that the object has no more bytes.
    pub fn finish(&mut self) {
        self.input.finish();
    }

    /// Work for one slice. An error names the row, and ends the query.
    pub fn run(&mut self) -> Result<State> {
        let state = self.slice().map_err(|error| self.located(error))?;
        if state == State::Done {
            self.results.end(&self.arena)?;
        }
        Ok(state)
    }

    /// The whole records that were found since the last call: at most 256 KiB and one record.
    pub fn take_output(&mut self) -> Vec<u8> {
        self.results.returned_bytes += self.results.output.waiting_bytes() as u64;
        self.results.output.take()
    }

    /// As [`Scan::take_output`], in pieces of at most `bytes_max`, which is 4 or more. Only a longer record is divided, between two
    /// of its characters.
    pub fn take_pieces(&mut self, bytes_max: usize) -> Vec<Vec<u8>> {
        self.results.returned_bytes += self.results.output.waiting_bytes() as u64;
        self.results.output.take_pieces(bytes_max)
    }

    /// The figures of S3's `Stats` and `Progress`.
    pub fn totals(&self) -> Totals {
        Totals { scanned: self.input.fed_bytes, processed: self.input.text_bytes, returned: self.results.returned_bytes }
    }

    fn slice(&mut self) -> Result<State> {
        let mut steps = 0;
        while steps < SLICE_STEPS && self.results.output.waiting_bytes() < SLICE_OUTPUT_BYTES {
            if self.results.records_left == 0 || self.line_start.is_some_and(|start| start >= self.range.end) {
                return Ok(State::Done);
            }
            if let Some(spent) = self.advance()? {
                steps += spent;
            } else if self.input.rest().len() >= VISIBLE_BYTES {
                let advice = match self.reader {
                    Reader::Csv(_) => "Check RecordDelimiter, and that each quote is closed.",
                    Reader::Json(_) => "Name smaller records by a path, as in FROM S3Object[*].items[*].",
                };
                fail!(OverMaxRecordSize, "The record is longer than 1 MiB. {advice}");
            } else if !self.input.is_complete {
                if !self.input.decompress()? {
                    return Ok(State::NeedsInput);
                }
                steps += self.input.rest().len();
            } else if !(matches!(self.reader, Reader::Json(_)) && self.input.end_line()) {
                return self.check_end().map(|()| State::Done);
            }
        }
        Ok(State::Paused)
    }

    /// Take a row, or a piece of JSON. Returns the steps of work, or `None` if the input at hand is not enough.
    #[inline]
    fn advance(&mut self) -> Result<Option<usize>> {
        let rest = self.input.rest();
        let (rest, is_last) = (&rest[..rest.len().min(VISIBLE_BYTES)], self.input.is_complete && rest.len() < VISIBLE_BYTES);
        if rest.is_empty() || (self.input.offset == 0 && rest.len() < SIGNATURE_BYTES && !is_last) {
            return Ok(None);
        }
        if self.input.offset == 0 && has_byte_order_mark(rest)? {
            self.input.skip(3);
            return Ok(Some(3));
        }
        if let Reader::Csv(reader) = &mut self.reader
            && reader.awaits_line_ends()
        {
            let bytes = rest.len();
            if !reader.learn_line_ends(rest, is_last || bytes == VISIBLE_BYTES) {
                return Ok(None);
            }
            self.jump_to_range();
            return Ok(Some(bytes));
        }
        let is_csv = matches!(self.reader, Reader::Csv(_));
        let reading = match (&mut self.reader, self.line_start) {
            (Reader::Csv(reader), Some(_)) => reader.read(rest, is_last)?,
            (Reader::Json(reader), Some(_)) => reader.read(rest, &self.arena)?,
            (Reader::Csv(reader), None) => reader.line_end(rest, is_last).map(|end| (end, None)),
            (Reader::Json(_), None) => memchr::memchr(b'\n', rest).map(|at| (at + 1, None)),
        };
        let Some((bytes, record)) = reading else { return Ok(None) };
        let steps = record.map_or(Ok(0), |record| self.results.add(record, &self.arena))?;
        self.arena.reset();
        let lines = if is_csv { 1 } else { memchr::memchr_iter(b'\n', &rest[..bytes]).count() as u64 };
        self.input.skip(bytes as u64);
        if lines > 0 {
            (self.line_start, self.row) = (Some(self.input.offset), self.row.map(|row| row + lines));
            self.jump_to_range();
        }
        Ok(Some(bytes + steps))
    }

    /// Go to where the delimiter lies if a record begins at the range's first byte.
    #[inline]
    fn jump_to_range(&mut self) {
        if self.line_start.is_some_and(|start| start < self.range.start) && !self.awaits_start() {
            let delimiter_bytes = if let Reader::Csv(reader) = &self.reader { reader.delimiter_bytes() } else { 1 };
            self.input.skip(self.range.start.saturating_sub(self.input.offset + delimiter_bytes as u64));
            (self.line_start, self.row) = (None, None);
        }
    }

    /// Whether it still needs the start of the object, whatever the range.
    fn awaits_start(&self) -> bool {
        matches!(&self.reader, Reader::Csv(reader) if reader.awaits_header() || reader.awaits_line_ends())
    }

    fn check_end(&self) -> Result<()> {
        let has_rest = !self.input.rest().is_empty();
        match &self.reader {
            Reader::Csv(_) if has_rest => fail!(CSVParsingError, "A quote is not closed before the end of the object."),
            Reader::Json(reader) if has_rest || reader.is_within_a_value() => {
                fail!(JSONParsingError, "The object ends within a JSON value.")
            }
            _ => Ok(()),
        }
    }

    fn located(&self, error: Error) -> Error {
        let offset = self.input.offset;
        error.at(match (self.row, &self.reader) {
            (Some(row), Reader::Csv(_)) => format!("In row {row}"),
            (Some(line), Reader::Json(_)) => format!("In the record from line {line}, byte {offset}"),
            (None, _) => format!("In the row from byte {offset}"),
        })
    }
}

/// Whether the text begins with the mark of UTF-8. Fails if it begins as something that is not UTF-8. Nothing is converted, because
/// scan ranges count the object's own bytes.
fn has_byte_order_mark(start: &[u8]) -> Result<bool> {
    let marked = Encoding::for_bom(start).map(|(encoding, _)| encoding);
    // UTF-32, and UTF-16 without a mark, can be valid UTF-8. They would give wrong results instead of an error.
    let is_wide = matches!(start, [0, 0, 0xfe, 0xff, ..] | [1..=255, 0, 1..=255, 0, ..] | [0, 1..=255, 0, 1..=255, ..]);
    if is_wide || marked.is_some_and(|encoding| encoding != UTF_8) {
        fail!(InvalidTextEncoding, "The text is UTF-16 or UTF-32. Save the file as UTF-8.");
    }
    match start {
        [0x1f, 0x8b, ..] => fail!(InvalidTextEncoding, "The text is compressed. Set CompressionType to GZIP."),
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y', b'&', b'S', b'Y', ..] => {
            fail!(InvalidTextEncoding, "The text is compressed. Set CompressionType to BZIP2.")
        }
        _ => Ok(marked.is_some()),
    }
}

impl Results {
    /// Returns the steps of work.
    #[inline]
    fn add(&mut self, record: Record<'_>, arena: &Bump) -> Result<usize> {
        let query = &self.query;
        let evaluation = Evaluation { record, query, aggregates: &[], arena, steps: self.steps_min.into() };
        if query.filter.as_ref().map_or(Ok(Some(true)), |filter| evaluation.truth(filter))? == Some(true) {
            for (aggregate, (_, operand)) in self.aggregates.iter_mut().zip(&query.aggregates) {
                aggregate.add(evaluation.value(operand)?)?;
            }
            if self.aggregates.is_empty() {
                project(query, &evaluation, &mut self.output)?;
                self.records_left -= 1;
            }
        }
        Ok(evaluation.steps.get() + record.steps())
    }

    fn end(&mut self, arena: &Bump) -> Result<()> {
        if std::mem::take(&mut self.records_left) == 0 || self.aggregates.is_empty() {
            return Ok(());
        }
        let aggregates = &self.aggregates.iter().map(|aggregate| aggregate.result()).collect::<Result<Vec<_>>>()?;
        let query = &self.query;
        project(query, &Evaluation { record: Record::Missing, query, aggregates, arena, steps: 0.into() }, &mut self.output)
    }
}

fn project<'a>(query: &'a Query, evaluation: &Evaluation<'a>, output: &mut Output) -> Result<()> {
    if query.items.is_empty() {
        evaluation.record.each_field(evaluation.arena, |name, value| {
            // A short row under a wide header has many fields, and few bytes in input and output.
            evaluation.steps.update(|steps| steps + 1);
            output.field(name, value)
        })?;
    }
    for (name, item) in &query.items {
        output.field(Some(name), evaluation.item(item)?)?;
    }
    output.end_record();
    Ok(())
}
