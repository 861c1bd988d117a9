//! The value of an expression for one record, in SQL's logic of three values.

use crate::error::{Error, Result, fail};
use crate::json;
use crate::limits::{ARENA_BYTES_MAX, RECORD_BYTES_MAX, RECORD_STEPS_MAX};
use crate::number::Number;
use crate::query::{Expression, Function, Operator, Query, Step, Type};
use crate::record::{Record, find};
use crate::text;
use crate::value::{Comparison, Typing, Value};
use bumpalo::Bump;
use bumpalo::collections::String as ArenaString;
use rust_decimal::RoundingStrategy;
use std::cell::Cell;
use std::cmp::Ordering;

pub(crate) struct Evaluation<'a> {
    pub record: Record<'a>,
    pub query: &'a Query,
    /// The results of the aggregates, once the input has ended.
    pub aggregates: &'a [Value<'static>],
    pub arena: &'a Bump,
    /// The work so far that the lengths of the SQL and the record do not bound.
    pub steps: Cell<usize>,
}

/// The result of a conversion. If that is NULL, so is the whole expression.
macro_rules! known {
    ($converted:expr) => {
        match $converted? {
            Some(known) => known,
            None => return Ok(Value::Null),
        }
    };
}

impl<'a> Evaluation<'a> {
    /// As [`Self::value`], but a JSON number that is only passed on keeps all its digits.
    pub(crate) fn item(&self, expression: &'a Expression) -> Result<Value<'a>> {
        if let Operator::Column(column) = expression.operator { self.column(column) } else { self.value(expression) }
    }

    #[inline]
    pub(crate) fn value(&self, expression: &'a Expression) -> Result<Value<'a>> {
        Ok(match &expression.operator {
            Operator::Constant(value) => *value,
            Operator::Text(text) => Value::Text(text),
            Operator::Column(column) => with_number_parsed(self.column(*column)?),
            operator => return self.operation(operator, &expression.operands),
        })
    }

    /// The value of a condition. A field of JSON that is neither `true` nor `false` is NULL, as it is equal to neither.
    #[inline]
    pub(crate) fn truth(&self, condition: &'a Expression) -> Result<Option<bool>> {
        match self.value(condition)? {
            Value::Bool(truth) => Ok(Some(truth)),
            _ if self.is_json_field(condition) => Ok(None),
            value => value.truth(),
        }
    }

    fn is_json_field(&self, expression: &Expression) -> bool {
        self.query.typing == Typing::Strict && matches!(expression.operator, Operator::Column(_))
    }

    #[inline]
    fn column(&self, column: usize) -> Result<Value<'a>> {
        let (value, steps) = self.record.column(column, &self.query.columns[column], self.arena)?;
        self.charge(steps).map(|()| value)
    }

    fn operation(&self, operator: &Operator, operands: &'a [Expression]) -> Result<Value<'a>> {
        let operand = |index: usize| self.value(&operands[index]);
        let values = || operands.iter().map(|operand| self.value(operand));
        Ok(match *operator {
            Operator::Constant(_) | Operator::Text(_) | Operator::Column(_) => unreachable!("`value` answers these"),
            Operator::Aggregate(index) => self.aggregates[index],
            Operator::Junction(decisive) => junction(decisive, operands.iter().map(|operand| self.truth(operand)))?,
            Operator::Not => Value::Bool(!known!(self.truth(&operands[0]))),
            Operator::Compare(holds) => self.compare(operand(0)?, operand(1)?)?.holds(holds).into(),
            Operator::Between => {
                let subject = operand(0)?;
                let within = |bound, accepts| Ok(self.compare(subject, operand(bound)?)?.holds(accepts));
                junction(false, (1..=2).map(|bound| within(bound, if bound == 1 { Ordering::is_ge } else { Ordering::is_le })))?
            }
            Operator::In(ref constants) => {
                let subject = operand(0)?;
                let others = operands[1..].iter().map(|other| self.equals(subject, other));
                junction(true, std::iter::once(constants.contains(subject)).chain(others))?
            }
            Operator::InPath => self.is_in_path(operand(0)?, &operands[1])?,
            Operator::Record => Value::from((!matches!(self.record, Record::Missing)).then_some(true)),
            Operator::IsNull => Value::Bool(operand(0)?.is_null()),
            Operator::IsMissing => Value::Bool(matches!(operand(0)?, Value::Missing)),
            Operator::Is(truth) => Value::Bool(self.truth(&operands[0])? == Some(truth)),
            Operator::Case { has_subject: true } => self.case(Some(operand(0)?), &operands[1..])?,
            Operator::Case { has_subject: false } => self.case(None, operands)?,
            Operator::Coalesce => values().find(|value| !matches!(value, Ok(Value::Null | Value::Missing))).unwrap_or(Ok(Value::Null))?,
            Operator::NullIf => {
                let subject = operand(0)?;
                if subject.is_null() || self.equals(subject, &operands[1])? == Some(true) { Value::Null } else { subject }
            }
            Operator::Cast(target) => self.cast(operand(0)?, target)?,
            Operator::Arithmetic(operator) => Value::Number(known!(operand(0)?.number()).apply(operator, known!(operand(1)?.number()))?),
            Operator::Call(function) => {
                let mut given = [Value::Null; 3];
                for (place, value) in given.iter_mut().zip(values()) {
                    *place = known!(value.map(|value| (!value.is_null()).then_some(value)));
                    self.charge(place.bytes())?;
                }
                if matches!(function, Function::Like) && self.is_json_field(&operands[0]) && !matches!(given[0], Value::Text(_)) {
                    return Ok(Value::Null);
                }
                self.call(function, &given[..operands.len()])?
            }
        })
    }

    fn equals(&self, subject: Value<'a>, other: &'a Expression) -> Result<Option<bool>> {
        self.charge(subject.bytes())?;
        Ok(self.compare(subject, self.value(other)?)?.holds(Ordering::is_eq))
    }

    #[inline]
    fn compare(&self, left: Value<'_>, right: Value<'_>) -> Result<Comparison> {
        self.query.typing.compare(left, right)
    }

    /// NULL if the record lacks what the path begins with, or has no array where a path without wildcards ends.
    fn is_in_path(&self, subject: Value<'a>, column: &Expression) -> Result<Value<'static>> {
        let Operator::Column(column) = column.operator else { unreachable!("the parser puts a column there") };
        match self.record.json(column, &self.query.columns[column])? {
            Some((text, [])) if text.starts_with('[') => self.is_among(subject, text, &[Step::AllElements]),
            Some((text, rest @ [_, ..])) if text != "null" => self.is_among(subject, text, rest),
            _ => Ok(Value::Null),
        }
    }

    /// Whether `subject` equals one of the values that `path` leads to from the JSON `text`.
    fn is_among(&self, subject: Value<'a>, text: &'a str, path: &[Step]) -> Result<Value<'static>> {
        self.charge(text.len())?;
        let Some((step, rest)) = path.split_first() else {
            return Ok(self.compare(subject, with_number_parsed(json::decode(text, self.arena)))?.holds(Ordering::is_eq).into());
        };
        let within = |member: json::Member| self.is_among(subject, &text[member.value], rest);
        match (step, text.as_bytes()[0]) {
            (Step::AllElements, b'[') | (Step::AllMembers, b'{') => {
                junction(true, json::members(text).map(|member| within(member)?.truth()))
            }
            _ => find(text, step, self.arena)?.map_or(Ok(Value::Bool(false)), within),
        }
    }

    fn case(&self, subject: Option<Value<'a>>, mut branches: &'a [Expression]) -> Result<Value<'a>> {
        while let [when, then, rest @ ..] = branches {
            if subject.map_or_else(|| self.truth(when), |subject| self.equals(subject, when))? == Some(true) {
                return self.value(then);
            }
            branches = rest;
        }
        self.value(&branches[0])
    }

    fn cast(&self, value: Value<'a>, target: Type) -> Result<Value<'a>> {
        Ok(match (target, value) {
            (_, Value::Missing | Value::Null) => value,
            (Type::Text, _) => Value::Text(self.text(value)),
            (Type::Timestamp, _) => Value::Timestamp(known!(value.timestamp())),
            (Type::Bool, Value::Number(number)) => Value::Bool(!number.is_zero()),
            (Type::Bool, _) => value.truth()?.into(),
            (_, Value::Bool(truth)) => self.cast(i64::from(truth).into(), target)?,
            (Type::Integer, _) => known!(value.integer()).into(),
            (Type::Float, _) => Value::Number(Number::Float(known!(value.number()).float())),
            (Type::Decimal(size), _) => {
                let too_large = || value.is_not("within the range of this DECIMAL");
                let mut decimal = known!(value.number()).decimal().ok_or_else(too_large)?;
                if let Some((precision, scale)) = size {
                    decimal = decimal.round_dp_with_strategy(scale, RoundingStrategy::MidpointAwayFromZero);
                    decimal.rescale(scale);
                    if decimal.trunc().mantissa().abs() >= 10_i128.pow(precision - scale) {
                        return Err(too_large());
                    }
                }
                Value::Number(Number::Decimal(decimal))
            }
        })
    }

    fn call(&self, function: Function, given: &[Value<'a>]) -> Result<Value<'a>> {
        let text = |index: usize| self.text(given[index]);
        let optional = |index: usize| given.get(index).map(|value| self.text(*value));
        let out_of_range = || Error::new("EvaluatorInvalidArguments", "A timestamp falls outside the years 1 to 9999.");
        let mut built = ArenaString::new_in(self.arena);
        match function {
            Function::Concatenate => built.extend([text(0), text(1)]),
            Function::Lower => built.extend(text(0).chars().flat_map(char::to_lowercase)),
            Function::Upper => built.extend(text(0).chars().flat_map(char::to_uppercase)),
            Function::ToString => known!(given[0].timestamp()).format(text(1), &mut built)?,
            Function::Like => return text::like(text(0), text(1), optional(2), |steps| self.charge(steps)).map(Value::Bool),
            Function::Length => return Ok((text(0).chars().count() as i64).into()),
            Function::Substring => {
                let length = if let Some(length) = given.get(2) { Some(known!(length.integer())) } else { None };
                return text::substring(text(0), known!(given[1].integer()), length).map(Value::Text);
            }
            Function::Trim { leading, trailing } => {
                let (text, characters) = (text(0), optional(1).unwrap_or(" "));
                self.charge(text.len() * characters.len())?;
                let text = text.trim_start_matches(|first| leading && characters.contains(first));
                return Ok(Value::Text(text.trim_end_matches(|last| trailing && characters.contains(last))));
            }
            Function::Extract(part) => return Ok(known!(given[0].timestamp()).extract(part).into()),
            Function::DateAdd(part) => {
                return known!(given[1].timestamp()).plus(part, known!(given[0].integer())).map(Value::Timestamp).ok_or_else(out_of_range);
            }
            Function::DateDiff(part) => {
                return known!(given[0].timestamp()).until(part, known!(given[1].timestamp())).map(Value::from).ok_or_else(out_of_range);
            }
        }
        if built.len() > RECORD_BYTES_MAX {
            fail!(OverMaxRecordSize, "A computed string is longer than 1 MiB.");
        }
        Ok(Value::Text(built.into_bump_str()))
    }

    fn text(&self, value: Value<'a>) -> &'a str {
        if let Value::Text(text) | Value::Json(text) = value { text } else { bumpalo::format!(in self.arena, "{}", value).into_bump_str() }
    }

    #[inline]
    fn charge(&self, steps: usize) -> Result<()> {
        self.steps.set(self.steps.get() + steps);
        if self.steps.get() > RECORD_STEPS_MAX || self.arena.allocated_bytes() > ARENA_BYTES_MAX {
            fail!(QueryLimitExceeded, "The query needs too much work or memory for this one record. Simplify its patterns and functions.");
        }
        Ok(())
    }
}

/// A JSON number as a number. One that is out of range stays JSON, and so equals nothing.
#[inline]
fn with_number_parsed(value: Value<'_>) -> Value<'_> {
    match value {
        Value::Json(json) if !json.starts_with(['{', '[']) => Number::parse(json).map_or(value, Value::Number),
        value => value,
    }
}

/// Stops at the first `decisive` truth, so an operand can guard those after it.
fn junction(decisive: bool, truths: impl Iterator<Item = Result<Option<bool>>>) -> Result<Value<'static>> {
    let mut result = Value::Bool(!decisive);
    for truth in truths {
        match truth? {
            Some(truth) if truth == decisive => return Ok(Value::Bool(decisive)),
            Some(_) => {}
            None => result = Value::Null,
        }
    }
    Ok(result)
}
