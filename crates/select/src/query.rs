//! A parsed query.
//!
//! Always holds: no expression is higher than [`DEPTH_MAX`], so evaluating and dropping one may recurse.

use crate::aggregate::Aggregate;
use crate::error::{Result, fail};
use crate::limits::DEPTH_MAX;
use crate::number::Arithmetic;
use crate::timestamp::DatePart;
use crate::value::{Typing, Value};
use crate::value_set::ValueSet;
use std::cmp::Ordering;

/// The work of an operator, compared with that of looking at a byte.
const OPERATOR_STEPS: usize = 8;

#[derive(Default)]
pub(crate) struct Query {
    /// With their names in JSON output. Empty for `*`.
    pub items: Vec<(String, Expression)>,
    /// The path from each root value of a JSON object to its records.
    pub source: Vec<Step>,
    pub filter: Option<Expression>,
    pub limit: Option<u64>,
    /// Paths from the record. Only those of [`Operator::InPath`] have wildcards.
    pub columns: Vec<Vec<Step>>,
    pub typing: Typing,
    /// If there are any, items read columns only through them.
    pub aggregates: Vec<(Aggregate, Expression)>,
}

impl Query {
    /// The work for one record that does not depend on the record.
    pub(crate) fn steps(&self) -> usize {
        self.expressions().map(Expression::steps).sum::<usize>() + self.columns.iter().map(Vec::len).sum::<usize>()
    }

    /// Whether it takes a record for an array: it names an element of one, or searches it.
    pub(crate) fn reads_arrays(&self) -> bool {
        let is_record = |operand: &Expression| matches!(operand.operator, Operator::Column(column) if self.columns[column].is_empty());
        let searches = |expression: &Expression| matches!(expression.operator, Operator::InPath) && is_record(&expression.operands[1]);
        self.columns.iter().any(|path| matches!(path.first(), Some(Step::Index(_) | Step::AllElements)))
            || self.expressions().any(|expression| expression.has_part(&searches))
    }

    fn expressions(&self) -> impl Iterator<Item = &Expression> {
        let (items, operands) = (self.items.iter().map(|(_, item)| item), self.aggregates.iter().map(|(_, operand)| operand));
        items.chain(operands).chain(&self.filter)
    }
}

#[derive(Clone)]
pub(crate) enum Step {
    Member(Name),
    Index(usize),
    AllMembers,
    AllElements,
}

#[derive(Clone)]
pub(crate) struct Name {
    pub text: String,
    /// Then case matters.
    pub is_quoted: bool,
}

impl Name {
    #[inline]
    pub(crate) fn matches(&self, name: &str) -> bool {
        if self.is_quoted { self.text == name } else { self.text.eq_ignore_ascii_case(name) }
    }
}

pub(crate) struct Expression {
    pub operator: Operator,
    pub operands: Vec<Expression>,
    height: usize,
}

pub(crate) enum Operator {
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
    /// The subject, and those values of the list that are not among these constants.
    In(Box<ValueSet>),
    /// The subject, and a column: an array, or a path with wildcards.
    InPath,
    /// What `COUNT(*)` counts: it is `MISSING` where the path of `FROM` found nothing.
    Record,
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
pub(crate) enum Function {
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
pub(crate) enum Type {
    Bool,
    Integer,
    Float,
    /// With precision and scale, if they are given.
    Decimal(Option<(u32, u32)>),
    Text,
    Timestamp,
}

impl Expression {
    pub(crate) fn new(operator: Operator, operands: impl IntoIterator<Item = Expression>) -> Result<Expression> {
        let operands: Vec<Expression> = operands.into_iter().collect();
        let height = 1 + operands.iter().map(|operand| operand.height).max().unwrap_or(0);
        check_depth(height)?;
        Ok(Expression { operator, operands, height })
    }

    pub(crate) fn constant(value: Value<'static>) -> Expression {
        Expression { operator: Operator::Constant(value), operands: Vec::new(), height: 1 }
    }

    pub(crate) fn contains(&self, is_wanted: fn(&Operator) -> bool) -> bool {
        self.has_part(&|part| is_wanted(&part.operator))
    }

    fn has_part(&self, is_wanted: &dyn Fn(&Expression) -> bool) -> bool {
        is_wanted(self) || self.operands.iter().any(|operand| operand.has_part(is_wanted))
    }

    fn steps(&self) -> usize {
        let own = if let Operator::Text(text) = &self.operator { text.len() } else { 0 };
        OPERATOR_STEPS + own + self.operands.iter().map(Expression::steps).sum::<usize>()
    }
}

pub(crate) fn check_depth(depth: usize) -> Result<()> {
    if depth > DEPTH_MAX {
        fail!(UnsupportedSqlStructure, "An expression or path is nested or chained more than {DEPTH_MAX} levels deep. Simplify it.");
    }
    Ok(())
}
