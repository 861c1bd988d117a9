//! Numbers and their arithmetic. An operation takes the wider type of its operands. An overflow is an error, and floats are finite.

use crate::error::{Error, Result, fail};
use rust_decimal::Decimal;
use std::cmp::Ordering;
use std::fmt;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Number {
    Integer(i64),
    Decimal(Decimal),
    Float(f64),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

impl Number {
    /// Exact, unless the text has an exponent or more digits than a decimal holds.
    #[inline]
    pub(crate) fn parse(text: &str) -> Option<Number> {
        let digits = text.trim_prefix('-').as_bytes();
        if digits.is_empty() || digits.len() > 18 {
            return Number::parse_any(text);
        }
        let (mut mantissa, mut scale) = (0, None);
        for (at, digit) in digits.iter().enumerate() {
            match digit {
                b'0'..=b'9' => mantissa = mantissa * 10 + i64::from(digit - b'0'),
                b'.' if scale.is_none() && digits.len() > 1 => scale = Some((digits.len() - at - 1) as u32),
                _ => return Number::parse_any(text),
            }
        }
        let mantissa = if digits.len() < text.len() { -mantissa } else { mantissa };
        Some(scale.map_or(Number::Integer(mantissa), |scale| Number::Decimal(Decimal::new(mantissa, scale))))
    }

    fn parse_any(text: &str) -> Option<Number> {
        let float = text.parse::<f64>().ok().filter(|float| float.is_finite())?;
        // The library recurses for each digit.
        let decimal = || (text.len() <= 64 && !text.contains(['e', 'E'])).then(|| Decimal::from_str_exact(text).ok()).flatten();
        Some(text.parse().map(Number::Integer).unwrap_or_else(|_| decimal().map_or(Number::Float(float), Number::Decimal)))
    }

    /// The nearest float.
    pub(crate) fn float(self) -> f64 {
        match self {
            Number::Integer(integer) => integer as f64,
            // Both operands are exact, so the quotient is rounded once.
            Number::Decimal(decimal) if decimal.mantissa().abs() < 1 << 53 && decimal.scale() <= 18 => {
                decimal.mantissa() as i64 as f64 / 10_i64.pow(decimal.scale()) as f64
            }
            Number::Decimal(decimal) => decimal.array_string().as_ref().parse().expect("a decimal is written as digits"),
            Number::Float(float) => float,
        }
    }

    /// `None` if it is out of range.
    pub(crate) fn decimal(self) -> Option<Decimal> {
        self.exact().or_else(|| Decimal::try_from(self.float()).ok())
    }

    /// Rounded towards zero. `None` if it is out of range.
    pub(crate) fn integer(self) -> Option<i64> {
        match self {
            Number::Integer(integer) => Some(integer),
            Number::Decimal(decimal) => i64::try_from(decimal.trunc().mantissa()).ok(),
            Number::Float(float) => i64::try_from(float as i128).ok(),
        }
    }

    fn exact(self) -> Option<Decimal> {
        match self {
            Number::Integer(integer) => Some(integer.into()),
            Number::Decimal(decimal) => Some(decimal),
            Number::Float(_) => None,
        }
    }

    #[inline]
    pub(crate) fn compare(self, other: Number) -> Ordering {
        if let (Number::Integer(left), Number::Integer(right)) = (self, other) {
            return left.cmp(&right);
        }
        match (self.exact(), other.exact()) {
            (Some(left), Some(right)) => left.cmp(&right),
            _ => self.float().partial_cmp(&other.float()).expect("floats are finite"),
        }
    }

    pub(crate) fn is_zero(self) -> bool {
        self.compare(Number::Integer(0)).is_eq()
    }

    pub(crate) fn apply(self, operator: Arithmetic, other: Number) -> Result<Number> {
        use Arithmetic::*;
        macro_rules! checked {
            ($left:ident, $right:ident) => {
                match operator {
                    Add => $left.checked_add($right),
                    Subtract => $left.checked_sub($right),
                    Multiply => $left.checked_mul($right),
                    Divide => $left.checked_div($right),
                    Remainder => $left.checked_rem($right),
                }
            };
        }
        if matches!(operator, Divide | Remainder) && other.is_zero() {
            fail!(EvaluatorInvalidArguments, "Division by zero. Write the divisor as NULLIF(divisor, 0) to get NULL.");
        }
        let result = if let (Number::Integer(left), Number::Integer(right)) = (self, other) {
            checked!(left, right).map(Number::Integer)
        } else if let (Some(left), Some(right)) = (self.exact(), other.exact()) {
            checked!(left, right).map(|result| Number::Decimal(if operator == Divide { result.normalize() } else { result }))
        } else {
            let (left, right) = (self.float(), other.float());
            let result = match operator {
                Add => left + right,
                Subtract => left - right,
                Multiply => left * right,
                Divide => left / right,
                Remainder => left % right,
            };
            result.is_finite().then_some(Number::Float(result))
        };
        result.ok_or_else(|| Error::new("IntegerOverflow", format!("The result of {self} and {other} overflows. CAST to a wider type.")))
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Number::Integer(integer) => integer.fmt(f),
            Number::Decimal(decimal) => decimal.fmt(f),
            Number::Float(float) if *float == 0.0 || (1e-7..1e21).contains(&float.abs()) => float.fmt(f),
            Number::Float(float) => write!(f, "{float:e}"),
        }
    }
}
