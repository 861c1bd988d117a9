//! The value of an expression for one record, in SQL's logic of three values.

use crate::error::{Error, Result, fail};
use crate::limits::{ARENA_BYTES_MAX, RECORD_BYTES_MAX, RECORD_STEPS_MAX};
use crate::number::Number;
use crate::query::{Expression, Function, Operator, Step, Type};
use crate::record::Record;
use crate::text;
use crate::value::Value;
use bumpalo::Bump;
use bumpalo::collections::String as ArenaString;
use rust_decimal::RoundingStrategy;
use std::cell::Cell;
use std::cmp::Ordering;

pub struct Evaluation<'a> {
    pub record: Record<'a>,
    pub columns: &'a [Vec<Step>],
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
    pub fn item(&self, expression: &'a Expression) -> Result<Value<'a>> {
        if let Operator::Column(column) = expression.operator { self.column(column) } else { self.value(expression) }
    }

    #[inline]
    pub fn value(&self, expression: &'a Expression) -> Result<Value<'a>> {
        Ok(match &expression.operator {
            Operator::Constant(value) => *value,
            Operator::Text(text) => Value::Text(text),
            Operator::Column(column) => match self.column(*column)? {
                value @ Value::Json(json) if !json.starts_with(['{', '[']) => Value::Number(known!(value.number())),
                value => value,
            },
            operator => return self.operation(operator, &expression.operands),
        })
    }

    #[inline]
    fn column(&self, column: usize) -> Result<Value<'a>> {
        let (value, steps) = self.record.column(column, &self.columns[column], self.arena)?;
        self.charge(steps).map(|()| value)
    }

    fn operation(&self, operator: &Operator, operands: &'a [Expression]) -> Result<Value<'a>> {
        let operand = |index: usize| self.value(&operands[index]);
        let values = || operands.iter().map(|operand| self.value(operand));
        Ok(match *operator {
            Operator::Constant(_) | Operator::Text(_) | Operator::Column(_) => unreachable!("`value` answers these"),
            Operator::Aggregate(index) => self.aggregates[index],
            Operator::Junction(decisive) => junction(decisive, values().map(|value| value?.truth()))?,
            Operator::Not => Value::Bool(!known!(operand(0)?.truth())),
            Operator::Compare(holds) => operand(0)?.compare(operand(1)?)?.map(holds).into(),
            Operator::Between => {
                let subject = operand(0)?;
                let within = |(bound, outside)| Ok(subject.compare(operand(bound)?)?.map(|order| order != outside));
                junction(false, [(1, Ordering::Less), (2, Ordering::Greater)].into_iter().map(within))?
            }
            Operator::In => {
                let subject = operand(0)?;
                junction(true, operands[1..].iter().map(|other| self.equals(subject, other)))?
            }
            Operator::IsNull => Value::Bool(operand(0)?.is_null()),
            Operator::IsMissing => Value::Bool(matches!(operand(0)?, Value::Missing)),
            Operator::Is(truth) => Value::Bool(operand(0)?.truth()? == Some(truth)),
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
                self.call(function, &given[..operands.len()])?
            }
        })
    }

    fn equals(&self, subject: Value<'a>, other: &'a Expression) -> Result<Option<bool>> {
        self.charge(subject.bytes())?;
        Ok(subject.compare(self.value(other)?)?.map(Ordering::is_eq))
    }

    fn case(&self, subject: Option<Value<'a>>, mut branches: &'a [Expression]) -> Result<Value<'a>> {
        while let [when, then, rest @ ..] = branches {
            if subject.map_or_else(|| self.value(when)?.truth(), |subject| self.equals(subject, when))? == Some(true) {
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
