//! One record of the input, borrowed from its reader.

use crate::error::{Error, Result, fail, shown};
use crate::json::{self, Member};
use crate::paths::{Paths, Place};
use crate::query::Step;
use crate::value::Value;
use bumpalo::Bump;
use std::ops::Range;

#[derive(Clone, Copy)]
pub(crate) enum Record<'a> {
    /// `fields` are ranges of `text`. `positions` has the index of the field for each column of the query.
    Csv { text: &'a str, fields: &'a [Range<usize>], positions: &'a [usize], names: &'a [String] },
    /// A valid value, its members if it is an object or an array, and where the query's columns lie in it.
    Json { text: &'a str, members: &'a [Member], paths: &'a Paths },
    /// The path of `FROM` found nothing.
    Missing,
}

/// What a reader made of the start of its input: the bytes that it took, and the record among them. `None`: it needs more input.
pub(crate) type Reading<'a> = Option<(usize, Option<Record<'a>>)>;

impl<'a> Record<'a> {
    /// The query's column with this index and path, and the steps of work that it stands for.
    #[inline]
    pub(crate) fn column(&self, column: usize, path: &[Step], arena: &'a Bump) -> Result<(Value<'a>, usize)> {
        match *self {
            Record::Csv { text, fields, positions, .. } => {
                Ok(fields.get(positions[column]).map_or((Value::Missing, 0), |field| (Value::Text(&text[field.clone()]), field.len())))
            }
            _ => Ok(self.json(column, path)?.map_or((Value::Missing, 0), |(text, _)| (json::decode(text, arena), text.len()))),
        }
    }

    /// The JSON that a column's path leads to before its first wildcard, and the rest of the path.
    #[inline]
    pub(crate) fn json<'p>(&self, column: usize, path: &'p [Step]) -> Result<Option<(&'a str, &'p [Step])>> {
        let Record::Json { text, paths, .. } = *self else { return Ok(None) };
        let (mut found, places) = (text, paths.places(column));
        let rest = &path[places.len()..];
        for (place, step) in places.zip(path) {
            found = match (place, step) {
                (Place::At(bytes), _) => &text[bytes.clone()],
                (Place::Ambiguous, Step::Member(name)) => return Err(ambiguous(&name.text)),
                _ => return Ok(None),
            };
        }
        Ok(Some((found, rest)))
    }

    /// The steps of work that finding its columns took.
    pub(crate) fn steps(&self) -> usize {
        if let Record::Json { paths, .. } = self { paths.steps() } else { 0 }
    }

    /// Visit what `*` stands for: each field, with its name if it has one.
    pub(crate) fn each_field(&self, arena: &'a Bump, mut visit: impl FnMut(Option<&str>, Value<'_>) -> Result<()>) -> Result<()> {
        match *self {
            Record::Csv { text, fields, names, .. } => (0..fields.len().max(names.len())).try_for_each(|index| {
                let name = names.get(index).map(String::as_str).filter(|name| !name.is_empty());
                visit(name, fields.get(index).map_or(Value::Missing, |field| Value::Text(&text[field.clone()])))
            }),
            Record::Json { text, members, .. } if text.starts_with('{') => {
                members.iter().try_for_each(|member| visit(Some(member.key(text, arena)), json::decode(&text[member.value.clone()], arena)))
            }
            Record::Json { text, .. } => visit(None, json::decode(text, arena)),
            Record::Missing => Ok(()),
        }
    }
}

/// The member or element of a valid value that `step` names.
pub(crate) fn find(text: &str, step: &Step, arena: &Bump) -> Result<Option<Member>> {
    let mut members = json::members(text);
    Ok(match step {
        Step::Index(index) if text.starts_with('[') => members.nth(*index),
        Step::Member(name) if text.starts_with('{') => only(members.filter(|member| name.matches(member.key(text, arena))), &name.text)?,
        _ => None,
    })
}

/// The one field that `name` matches, if any.
pub(crate) fn only<T>(mut matches: impl Iterator<Item = T>, name: &str) -> Result<Option<T>> {
    let first = matches.next();
    if first.is_some() && matches.next().is_some() { Err(ambiguous(name)) } else { Ok(first) }
}

pub(crate) fn ambiguous(name: &str) -> Error {
    Error::new("AmbiguousFieldName", format!("Several fields match {}. A name in double quotes must also match in case.", shown(name)))
}

#[inline]
pub(crate) fn utf8(bytes: &[u8]) -> Result<&str> {
    let Ok(text) = std::str::from_utf8(bytes) else { fail!(InvalidTextEncoding, "The text is not UTF-8. Save the file as UTF-8.") };
    Ok(text)
}

pub(crate) fn not_one_line() -> Error {
    Error::new("UnsupportedScanRangeInput", "A record has several lines, so ranges cannot find its start. Query without ScanRange.")
}
