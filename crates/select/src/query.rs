//! A parsed query.
//!
//! Always holds: no expression is higher than [`DEPTH_MAX`], so evaluating and dropping one may recurse.

use crate::aggregate::Aggregate;
use crate::error::{Result, fail};
use crate::limits::DEPTH_MAX;
use crate::number::Arithmetic;
use crate::timestamp::DatePart;
use crate::value::Value;
use std::cmp::Ordering;

#[derive(Default)]
pub struct Query {
    /// With their names in JSON output. Empty for `*`.
    pub items: Vec<(String, Expression)>,
    /// The path from each root value of a JSON object to its records.
    pub source: Vec<Step>,
    pub filter: Option<Expression>,
    pub limit: Option<u64>,
    /// Paths from the record, without wildcards.
    pub columns: Vec<Vec<Step>>,
    /// If there are any, items read columns only through them.
    pub aggregates: Vec<(Aggregate, Expression)>,
}

#[derive(Clone)]
pub enum Step {
    Member(Name),
    Index(usize),
    AllMembers,
    AllElements,
}

#[derive(Clone)]
pub struct Name {
    pub text: String,
    /// Then case matters.
    pub is_quoted: bool,
}

impl Name {
    #[inline]
    pub fn matches(&self, name: &str) -> bool {
        if self.is_quoted { self.text == name } else { self.text.eq_ignore_ascii_case(name) }
    }
}

pub struct Expression {
    pub operator: Operator,
    pub operands: Vec<Expression>,
    height: usize,
}

pub enum Operator {
    Constant(Value<'static>),
    Text(String),
    /// An index into [`Query::columns`].
    Column(usize),
    /// An index into [`Query::aggregates`].
    Aggregate(usize),
    /// `AND` or `OR` of any number of operands, with the truth that decides: `true` for `OR`.
    Junction(bool),
    Not,
    Compare(fn(Ordering) -> bool),
    Between,
    In,
    IsNull,
    IsMissing,
    Is(bool),
    /// The subject if it has one, pairs of `WHEN` and `THEN`, and `ELSE`.
    Case {
        has_subject: bool,
    },
    Coalesce,
    NullIf,
    Cast(Type),
    Arithmetic(Arithmetic),
    Call(Function),
}

/// These take up to three operands, and give NULL if one is NULL.
#[derive(Clone, Copy)]
pub enum Function {
    Concatenate,
    Like,
    Length,
    Lower,
    Upper,
    Substring,
    Trim { leading: bool, trailing: bool },
    Extract(DatePart),
    DateAdd(DatePart),
    DateDiff(DatePart),
    ToString,
}

#[derive(Clone, Copy)]
pub enum Type {
    Bool,
    Integer,
    Float,
    /// With precision and scale, if they are given.
    Decimal(Option<(u32, u32)>),
    Text,
    Timestamp,
}

impl Expression {
    pub fn new(operator: Operator, operands: impl IntoIterator<Item = Expression>) -> Result<Expression> {
        let operands: Vec<Expression> = operands.into_iter().collect();
        let height = 1 + operands.iter().map(|operand| operand.height).max().unwrap_or(0);
        check_depth(height)?;
        Ok(Expression { operator, operands, height })
    }

    pub fn constant(value: Value<'static>) -> Expression {
        Expression { operator: Operator::Constant(value), operands: Vec::new(), height: 1 }
    }

    pub fn contains(&self, is_wanted: fn(&Operator) -> bool) -> bool {
        is_wanted(&self.operator) || self.operands.iter().any(|operand| operand.contains(is_wanted))
    }
}

pub fn check_depth(depth: usize) -> Result<()> {
    if depth > DEPTH_MAX {
        fail!(UnsupportedSqlStructure, "An expression or path is nested or chained more than {DEPTH_MAX} levels deep. Simplify it.");
    }
    Ok(())
}
