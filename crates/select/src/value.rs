//! Values and their conversions.
//!
//! CSV has only text, so text converts to the type that its place needs. Blank text then is NULL, and text of another form is an error.
//! JSON has types, and comparisons keep them apart: see [`Typing`].

use crate::error::{Error, Result, shown};
use crate::number::Number;
use crate::timestamp::Timestamp;
use std::cmp::Ordering;
use std::fmt;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Value<'a> {
    /// The record has no such field.
    Missing,
    Null,
    Bool(bool),
    Number(Number),
    Timestamp(Timestamp),
    Text(&'a str),
    /// A valid object, array or number, as the input has it.
    Json(&'a str),
}

impl Value<'_> {
    pub(crate) fn is_null(self) -> bool {
        matches!(self, Value::Missing | Value::Null)
    }

    #[inline]
    pub(crate) fn number(self) -> Result<Option<Number>> {
        if let Value::Number(number) = self { Ok(Some(number)) } else { self.parsed("a number like -1234.5", Number::parse) }
    }

    pub(crate) fn integer(self) -> Result<Option<i64>> {
        self.number()?.map(|number| number.integer().ok_or_else(|| self.is_not("an integer of 64 bits"))).transpose()
    }

    pub(crate) fn timestamp(self) -> Result<Option<Timestamp>> {
        if let Value::Timestamp(at) = self { Ok(Some(at)) } else { self.parsed("a timestamp like 2024-01-31T12:00Z", Timestamp::parse) }
    }

    #[inline]
    pub(crate) fn truth(self) -> Result<Option<bool>> {
        let parse = |text: &str| ["false", "true", "0", "1"].iter().position(|word| text.eq_ignore_ascii_case(word)).map(|at| at % 2 == 1);
        if let Value::Bool(truth) = self { Ok(Some(truth)) } else { self.parsed("true or false", parse) }
    }

    #[inline]
    fn parsed<T>(self, kind: &str, parse: impl Fn(&str) -> Option<T>) -> Result<Option<T>> {
        match self {
            Value::Missing | Value::Null => Ok(None),
            Value::Text(text) | Value::Json(text) => match text.trim_ascii() {
                "" => Ok(None),
                text => parse(text).map(Some).ok_or_else(|| self.is_not(kind)),
            },
            _ => Err(self.is_not(kind)),
        }
    }

    #[cold]
    pub(crate) fn is_not(self, kind: &str) -> Error {
        Error::new("CastFailed", format!("The value {} is not {kind}.", shown(&self.to_string())))
    }

    /// `None` if either is NULL. Text is ordered by code points.
    #[inline]
    pub(crate) fn compare(self, other: Value<'_>) -> Result<Option<Ordering>> {
        use Value::*;
        Ok(match (self, other) {
            (Missing | Null, _) | (_, Missing | Null) => None,
            (Text(left), Text(right)) => Some(left.cmp(right)),
            (Number(_), _) | (_, Number(_)) => self.number()?.zip(other.number()?).map(|(left, right)| left.compare(right)),
            (Timestamp(_), _) | (_, Timestamp(_)) => self.timestamp()?.zip(other.timestamp()?).map(|(left, right)| left.at.cmp(&right.at)),
            (Bool(_), _) | (_, Bool(_)) => self.truth()?.zip(other.truth()?).map(|(left, right)| left.cmp(&right)),
            (Json(json), _) | (_, Json(json)) => return Err(Json(json).is_not("a single value, so it cannot be compared")),
        })
    }

    /// The bytes that it borrows.
    pub(crate) fn bytes(self) -> usize {
        if let Value::Text(text) | Value::Json(text) = self { text.len() } else { 0 }
    }
}

/// How values of different types compare.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Typing {
    /// For CSV: as [`Value::compare`] has it.
    #[default]
    Converting,
    /// For JSON: they are unequal, and no comparison fails. Text still converts to a timestamp, as JSON has none.
    Strict,
}

#[derive(Clone, Copy)]
pub(crate) enum Comparison {
    /// One is NULL, or both are objects or arrays.
    Unknown,
    Ordered(Ordering),
    /// Their types differ, so neither is the greater.
    Unequal,
}

impl Typing {
    #[inline]
    pub(crate) fn compare(self, left: Value<'_>, right: Value<'_>) -> Result<Comparison> {
        use Value::*;
        Ok(match (left, right) {
            _ if self == Typing::Converting => left.compare(right)?.map_or(Comparison::Unknown, Comparison::Ordered),
            (Missing | Null, _) | (_, Missing | Null) | (Json(_), Json(_)) => Comparison::Unknown,
            (Text(_) | Timestamp(_), Text(_) | Timestamp(_)) | (Number(_), Number(_)) | (Bool(_), Bool(_)) => {
                left.compare(right).ok().flatten().map_or(Comparison::Unequal, Comparison::Ordered)
            }
            _ => Comparison::Unequal,
        })
    }
}

impl Comparison {
    /// The truth of an operator that accepts these orders.
    #[inline]
    pub(crate) fn holds(self, accepts: fn(Ordering) -> bool) -> Option<bool> {
        match self {
            Comparison::Unknown => None,
            Comparison::Ordered(order) => Some(accepts(order)),
            // Only `=` and `<>` do not depend on the direction.
            Comparison::Unequal => Some(accepts(Ordering::Less)).filter(|truth| *truth == accepts(Ordering::Greater)),
        }
    }
}

impl From<i64> for Value<'_> {
    fn from(integer: i64) -> Self {
        Value::Number(Number::Integer(integer))
    }
}

impl From<Option<bool>> for Value<'_> {
    fn from(truth: Option<bool>) -> Self {
        truth.map_or(Value::Null, Value::Bool)
    }
}

impl fmt::Display for Value<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Missing | Value::Null => Ok(()),
            Value::Bool(truth) => truth.fmt(f),
            Value::Number(number) => number.fmt(f),
            Value::Timestamp(at) => at.fmt(f),
            Value::Text(text) | Value::Json(text) => f.write_str(text),
        }
    }
}
