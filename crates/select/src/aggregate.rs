//! The five aggregates. All skip NULL. Without any value, `COUNT` is 0 and the others are NULL.

use crate::error::Result;
use crate::number::{Arithmetic, Number};
use crate::value::Value;
use std::cmp::Ordering;

/// A function with what it has seen so far.
#[derive(Clone, Copy)]
pub(crate) enum Aggregate {
    Count(i64),
    Sum(Option<Number>),
    /// The sum and the count.
    Average(Number, i64),
    /// `MIN` or `MAX`: how a better value compares, and the best one.
    Extreme(Ordering, Value<'static>),
}

impl Aggregate {
    /// The function of this upper-case name.
    pub(crate) fn named(name: &str) -> Option<Aggregate> {
        Some(match name {
            "COUNT" => Aggregate::Count(0),
            "SUM" => Aggregate::Sum(None),
            "AVG" => Aggregate::Average(Number::Integer(0), 0),
            "MIN" => Aggregate::Extreme(Ordering::Less, Value::Null),
            "MAX" => Aggregate::Extreme(Ordering::Greater, Value::Null),
            _ => return None,
        })
    }

    pub(crate) fn add(&mut self, value: Value<'_>) -> Result<()> {
        match self {
            Aggregate::Count(count) => *count += i64::from(!value.is_null()),
            Aggregate::Sum(sum) => {
                if let Some(number) = value.number()? {
                    *sum = Some(widening_sum(sum.unwrap_or(Number::Integer(0)), number)?);
                }
            }
            Aggregate::Average(sum, count) => {
                if let Some(number) = value.number()? {
                    (*sum, *count) = (widening_sum(*sum, number)?, *count + 1);
                }
            }
            Aggregate::Extreme(better, best) => {
                let value = match value {
                    Value::Timestamp(at) => Value::Timestamp(at),
                    _ => value.number()?.map_or(Value::Null, Value::Number),
                };
                if best.is_null() || value.compare(*best)? == Some(*better) {
                    *best = value;
                }
            }
        }
        Ok(())
    }

    pub(crate) fn result(self) -> Result<Value<'static>> {
        Ok(match self {
            Aggregate::Count(count) => count.into(),
            Aggregate::Sum(None) | Aggregate::Average(_, 0) => Value::Null,
            Aggregate::Sum(Some(sum)) => Value::Number(sum),
            Aggregate::Average(sum, count) => Value::Number(sum.apply(Arithmetic::Divide, Number::Decimal(count.into()))?),
            Aggregate::Extreme(_, best) => best,
        })
    }
}

/// A sum that outgrows integers goes on as a decimal.
fn widening_sum(sum: Number, number: Number) -> Result<Number> {
    sum.apply(Arithmetic::Add, number).or_else(|error| Number::Decimal(sum.decimal().ok_or(error)?).apply(Arithmetic::Add, number))
}
