//! Finds the records in a sequence of JSON values, along the path of `FROM`.
//!
//! Only a record is held whole. The containers around it and beside it are checked as they stream by, so a document may have any size.
//! As in S3, a step of the path that matches nothing yields one MISSING record.

use crate::error::{Error, Result, fail, shown};
use crate::json::{self, Entry, Member, Stop};
use crate::limits::DEPTH_MAX;
use crate::paths::Paths;
use crate::query::{Query, Step};
use crate::record::{Reading, Record, ambiguous, not_one_line, utf8};
use bumpalo::Bump;

pub(crate) struct JsonReader {
    path: Vec<Step>,
    /// The elements of a root array are the records. S3 has no such thing, so a query that reads arrays is spared it.
    splits_arrays: bool,
    /// The query names fields of root values, and none was read yet. In an array of objects it would silently find none.
    refuses_arrays: bool,
    /// Each root value must lie on one line.
    is_ranged: bool,
    open: Vec<Container>,
    members: Vec<Member>,
    columns: Paths,
}

struct Container {
    is_object: bool,
    is_on_path: bool,
    has_match: bool,
    entries: usize,
}

impl JsonReader {
    pub(crate) fn new(query: &Query, is_document: bool, is_ranged: bool) -> JsonReader {
        let path = query.source.clone();
        let names_fields = query.columns.iter().any(|column| matches!(column.first(), Some(Step::Member(_))));
        let expects_objects = path.is_empty() && !query.reads_arrays();
        let (splits_arrays, refuses_arrays) = (expects_objects && is_document, expects_objects && !is_document && names_fields);
        let columns = Paths::new(&query.columns);
        JsonReader { splits_arrays, refuses_arrays, path, is_ranged, open: Vec::new(), members: Vec::new(), columns }
    }

    pub(crate) fn is_within_a_value(&self) -> bool {
        !self.open.is_empty()
    }

    /// Take white space up to the end of its line, or one entry, or a closing bracket. `input` is not empty.
    pub(crate) fn read<'a>(&'a mut self, input: &'a [u8], arena: &Bump) -> Result<Reading<'a>> {
        let needs_one_line = self.is_ranged && (self.is_within_a_value() || !json::is_space(input[0]));
        let spaces = input.iter().take_while(|byte| json::is_space(**byte) && **byte != b'\n').count();
        let reading = match spaces + usize::from(input.get(spaces) == Some(&b'\n')) {
            0 => self.entry(input, arena)?,
            spaces => Some((spaces, None)),
        };
        if needs_one_line && reading.is_some_and(|(bytes, _)| input[..bytes].contains(&b'\n')) { Err(not_one_line()) } else { Ok(reading) }
    }

    fn entry<'a>(&'a mut self, input: &'a [u8], arena: &Bump) -> Result<Reading<'a>> {
        let depth = self.open.len();
        let (start, is_on_path) = match self.open.last() {
            None => (0, true),
            Some(parent) => match json::entry(input, 0, parent.is_object, parent.entries == 0) {
                Err(stop) => return stopped(stop, input),
                Ok(Entry::End(end)) => {
                    let found_nothing = parent.is_on_path && !parent.has_match && !self.splits_arrays;
                    self.open.pop();
                    return Ok(Some((end, found_nothing.then_some(Record::Missing))));
                }
                Ok(Entry::Member(member)) => {
                    let key = member.key(utf8(&input[..member.value.start])?, arena);
                    (member.value.start, parent.is_on_path && parent.matches(self.path.get(depth - 1).unwrap_or(&Step::AllElements), key)?)
                }
            },
        };
        let value = &input[start..];
        if self.refuses_arrays && value.strip_prefix(b"[").is_some_and(|rest| rest.trim_ascii_start().starts_with(b"{")) {
            fail!(JSONParsingError, "The first line is an array, but the query names fields. Use Type DOCUMENT, or FROM S3Object[*][*].");
        }
        let is_record = is_on_path && depth >= self.path.len() && !(self.splits_arrays && depth == 0 && value[0] == b'[');
        let enters = !is_record && matches!(value[0], b'{' | b'[') && depth < DEPTH_MAX;
        self.members.clear();
        let text = match if enters { Ok(1) } else { json::value_end(value, 0, depth, Some(&mut self.members)) } {
            Ok(end) => utf8(&value[..end])?,
            Err(stop) => return stopped(stop, value),
        };
        if let Some(parent) = self.open.last_mut() {
            parent.entries += 1;
            parent.has_match |= is_on_path;
        }
        if enters {
            self.open.push(Container { is_object: text == "{", is_on_path, has_match: false, entries: 0 });
        }
        self.refuses_arrays = false;
        if is_record {
            self.columns.locate(text, &self.members, arena)?;
        }
        let record = if is_record { Record::Json { text, members: &self.members, paths: &self.columns } } else { Record::Missing };
        Ok(Some((start + text.len(), (is_on_path && !enters).then_some(record))))
    }
}

impl Container {
    /// Whether `step` leads to the next entry, which has this key.
    fn matches(&self, step: &Step, key: &str) -> Result<bool> {
        Ok(match step {
            Step::Member(name) if self.has_match && name.matches(key) => return Err(ambiguous(key)),
            Step::Member(name) => self.is_object && name.matches(key),
            Step::Index(index) => !self.is_object && *index == self.entries,
            Step::AllMembers => self.is_object,
            Step::AllElements => !self.is_object,
        })
    }
}

fn stopped(stop: Stop, input: &[u8]) -> Result<Reading<'static>> {
    match stop {
        Stop::Incomplete => Ok(None),
        Stop::TooDeep => fail!(JSONParsingError, "The JSON is nested more than {DEPTH_MAX} levels deep."),
        Stop::Expected(at, expected) => {
            let excerpt = shown(&String::from_utf8_lossy(&input[at.saturating_sub(40)..=at]));
            Err(Error::new("JSONParsingError", format!("JSON needs {expected} at the last character of {excerpt}.")))
        }
    }
}
