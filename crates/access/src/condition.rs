//! One operator applied to one condition key.

use std::cmp::Ordering;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::document::{DocumentError, Element};
use crate::inquiry::{Inquiry, Truth};
use crate::issuer;
use crate::key::{Key, RequestKey};
use crate::network::Network;
use crate::pattern::{Pattern, Syntax};

/// Numbers and seconds are compared exactly, as whole multiples of 10^-9.
const DECIMALS: usize = 9;
/// Stands for a client that a proxy has not named. It may be in any network.
const UNKNOWN_ADDRESS: &str = "0.0.0.0";

#[derive(Clone, Debug)]
pub(crate) struct Condition {
    operator: Operator,
    key: Key,
    /// A value must fit one of them; under a negated operator, none.
    operands: Vec<Operand>,
}

#[derive(Clone, Copy, Debug)]
struct Operator {
    quantifier: Quantifier,
    family: Family,
    negated: bool,
    if_exists: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quantifier {
    Single,
    AnyValue,
    AllValues,
}

/// Which orders of the request's value against the policy's are a match.
type Orders = &'static [Ordering];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Family {
    Equals,
    IgnoreCase,
    Like,
    Arn,
    Numeric(Orders),
    Date(Orders),
    Bool,
    Binary,
    Address,
    Null,
}

#[derive(Clone, Debug)]
enum Operand {
    Text(Pattern),
    IgnoreCase(Pattern),
    Arn(Pattern),
    Numeric(Orders, i128),
    Date(Orders, i128),
    Binary(Vec<u8>),
    Address(Network),
    /// Whether the key must be absent.
    Null(bool),
}

impl Condition {
    /// Reads the `Condition` of a statement whose principals include `providers`. All that it returns must hold.
    pub(crate) fn parse_all(
        element: Element,
        variables: bool,
        providers: &[&str],
        with_iam: bool,
    ) -> Result<Vec<Condition>, DocumentError> {
        let mut conditions = Vec::new();
        for (name, keys) in element.into_fields("Condition")? {
            let operator = Operator::parse(&name).ok_or_else(|| DocumentError::quoting("Invalid Condition type", &name))?;
            for (key, values) in keys.into_fields(&name)? {
                let operand = |text: &String| {
                    Operand::parse(operator.family, text, variables)?
                        .ok_or_else(|| DocumentError::quoting(&format!("Invalid value for {name}"), text))
                };
                let operands = values.into_texts(&key)?.iter().map(operand).collect::<Result<_, _>>()?;
                let is_policy_arn = with_iam && key.eq_ignore_ascii_case("iam:PolicyARN");
                let key = if is_policy_arn { Key::PolicyArn } else { Key::parse_with_claims(&key, providers)? };
                conditions.push(Condition { operator, key, operands });
            }
        }
        Ok(conditions)
    }

    pub(crate) fn holds(&self, inquiry: &Inquiry<'_>) -> Truth {
        let Operator { quantifier, family, negated, .. } = self.operator;
        let Some(values) = inquiry.values(&self.key) else { return Truth::Unknown };
        let fits_as_spelt = |value: &str| Truth::any(self.operands.iter().map(|operand| operand.fits(value, inquiry, negated)));
        let fits = |value: &str| match fits_as_spelt(value) {
            Truth::Yes => Truth::Yes,
            _ if self.key == Key::Request(RequestKey::SourceIp) && value == UNKNOWN_ADDRESS && family != Family::Null => Truth::Unknown,
            plain => inquiry.with_path(&self.key, value).map_or(plain, |arn| plain.max(fits_as_spelt(&arn))),
        };
        let each = values.iter().map(|value| inquiry.budget.spend(0).map_or(Truth::Unknown, |()| fits(value)).negated_if(negated));
        match quantifier {
            _ if values.is_empty() => {
                let absent = Truth::of(Some(self.holds_without_value()));
                let agree = |unseen: &[&str]| unseen.iter().all(|value| fits(value).negated_if(negated) == absent);
                if family == Family::Null || inquiry.unseen_values(&self.key).is_some_and(agree) { absent } else { Truth::Unknown }
            }
            Quantifier::AnyValue => Truth::any(each),
            Quantifier::AllValues => Truth::all(each),
            // A header that is sent twice must not pass by the one value and take effect by the other.
            Quantifier::Single => each.reduce(|one, other| if one == other { one } else { Truth::Unknown }).unwrap_or(Truth::Unknown),
        }
    }

    fn holds_without_value(&self) -> bool {
        match self.operator.quantifier {
            Quantifier::AnyValue => false,
            Quantifier::AllValues => true,
            Quantifier::Single => {
                self.operator.negated
                    || self.operator.if_exists
                    || self.operands.iter().any(|operand| matches!(operand, Operand::Null(true)))
            }
        }
    }

    /// Its own key, and those of its variables.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.operands.iter().filter_map(Operand::pattern).flat_map(Pattern::keys).chain([&self.key])
    }

    /// Whether it holds only for certain customers of the public issuer `provider`, which `claim` tells apart.
    pub(crate) fn selects_customers(&self, provider: &str, claim: &str) -> bool {
        let tests_claim = match &self.key {
            Key::Subject(own) => own == provider && claim == "sub",
            Key::Audience(own) => own == provider && claim == "aud",
            // Unlike those two, it can be absent from a token.
            Key::Claim { provider: own, name } => own == provider && name.eq_ignore_ascii_case(claim) && !self.holds_without_value(),
            _ => false,
        };
        let names_customer = |operand: &Operand| operand.pattern().is_some_and(|pattern| issuer::names_customer(claim, pattern));
        tests_claim && !self.operator.negated && self.operands.iter().all(names_customer)
    }

    /// Whether it confines a statement to fixed callers or networks, so that the statement is not public.
    pub(crate) fn confines(&self) -> bool {
        let is_fixed = |operand: &Operand| match (&self.key, operand) {
            (Key::Request(RequestKey::SourceIp), Operand::Address(network)) => !network.is_broad(),
            (Key::Request(RequestKey::SourceIp) | Key::Origin | Key::UserId | Key::PrincipalArn | Key::PrincipalAccount, _) => {
                operand.pattern().and_then(Pattern::fixed).is_some_and(|text| !text.eq_ignore_ascii_case("anonymous"))
            }
            _ => false,
        };
        !self.operator.negated && !self.holds_without_value() && self.operands.iter().all(is_fixed)
    }
}

impl Operator {
    fn parse(name: &str) -> Option<Operator> {
        let (quantifier, name) = match name.split_once(':') {
            None => (Quantifier::Single, name),
            Some(("ForAnyValue", name)) => (Quantifier::AnyValue, name),
            Some(("ForAllValues", name)) => (Quantifier::AllValues, name),
            Some(_) => return None,
        };
        let (name, if_exists) = name.strip_suffix("IfExists").map_or((name, false), |name| (name, true));
        let family = match name {
            "StringEquals" | "StringNotEquals" => Family::Equals,
            "StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase" => Family::IgnoreCase,
            "StringLike" | "StringNotLike" => Family::Like,
            "ArnEquals" | "ArnNotEquals" | "ArnLike" | "ArnNotLike" => Family::Arn,
            "Bool" => Family::Bool,
            "BinaryEquals" => Family::Binary,
            "IpAddress" | "NotIpAddress" => Family::Address,
            "Null" if !if_exists => Family::Null,
            _ => match name.strip_prefix("Numeric") {
                Some(comparison) => Family::Numeric(orders(comparison)?),
                None => Family::Date(orders(name.strip_prefix("Date")?)?),
            },
        };
        Some(Operator { quantifier, family, negated: name.contains("Not"), if_exists })
    }
}

fn orders(comparison: &str) -> Option<Orders> {
    Some(match comparison {
        "Equals" | "NotEquals" => &[Ordering::Equal],
        "LessThan" => &[Ordering::Less],
        "LessThanEquals" => &[Ordering::Less, Ordering::Equal],
        "GreaterThan" => &[Ordering::Greater],
        "GreaterThanEquals" => &[Ordering::Greater, Ordering::Equal],
        _ => return None,
    })
}

impl Operand {
    /// `None` if `text` is not of the family's type.
    fn parse(family: Family, text: &str, variables: bool) -> Result<Option<Operand>, DocumentError> {
        let pattern = |wildcards| Pattern::parse(text, Syntax { wildcards, variables });
        let has_variable = |pattern: &Pattern| pattern.keys().next().is_some();
        let boolean = text.to_ascii_lowercase().parse::<bool>().ok();
        Ok(match family {
            Family::Equals => Some(Operand::Text(pattern(false)?)),
            Family::Like => Some(Operand::Text(pattern(true)?)),
            Family::IgnoreCase => Some(Operand::IgnoreCase(pattern(false)?)),
            Family::Bool => Some(pattern(false)?).filter(|pattern| boolean.is_some() || has_variable(pattern)).map(Operand::IgnoreCase),
            Family::Arn => Some(pattern(true)?).filter(|arn| has_variable(arn) || arn.clone().into_arn_parts().is_some()).map(Operand::Arn),
            Family::Numeric(orders) => number(text).map(|number| Operand::Numeric(orders, number)),
            Family::Date(orders) => date(text).map(|date| Operand::Date(orders, date)),
            Family::Binary => STANDARD.decode(text).ok().map(Operand::Binary),
            Family::Address => Network::parse(text).map(Operand::Address),
            Family::Null => boolean.map(Operand::Null),
        })
    }

    fn pattern(&self) -> Option<&Pattern> {
        match self {
            Operand::Text(pattern) | Operand::IgnoreCase(pattern) | Operand::Arn(pattern) => Some(pattern),
            _ => None,
        }
    }

    fn fits(&self, value: &str, inquiry: &Inquiry<'_>, negated: bool) -> Truth {
        let budget = &inquiry.budget;
        match self {
            Operand::Text(pattern) => pattern.judge(inquiry, negated, |pattern| pattern.matches(value, budget)),
            _ if budget.spend(value.len()).is_none() => Truth::Unknown,
            Operand::IgnoreCase(pattern) => {
                pattern.judge(inquiry, negated, |pattern| Some(lower_case(pattern.fixed()?).eq(lower_case(value))))
            }
            Operand::Arn(pattern) => pattern.judge(inquiry, negated, |pattern| pattern.matches_arn(value, budget)),
            Operand::Numeric(orders, own) => Truth::of(number(value).map(|value| orders.contains(&value.cmp(own)))),
            Operand::Date(orders, own) => Truth::of(date(value).map(|value| orders.contains(&value.cmp(own)))),
            Operand::Binary(own) => Truth::of(Some(own == value.as_bytes())),
            Operand::Address(network) => Truth::of(value.parse().ok().map(|address| network.contains(address))),
            Operand::Null(absent) => Truth::of(Some(!absent)),
        }
    }
}

fn lower_case(text: &str) -> impl Iterator<Item = char> {
    text.chars().flat_map(char::to_lowercase)
}

/// A decimal number with at most [`DECIMALS`] places.
fn number(text: &str) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_decimal = whole.ends_with(|last: char| last.is_ascii_digit()) && fraction.len() <= DECIMALS;
    format!("{whole}{fraction:0<DECIMALS$}").parse().ok().filter(|_| is_decimal)
}

/// Nanoseconds since 1970, from seconds or from the W3C's forms of ISO 8601, which may end after the year, month, day or minute.
fn date(text: &str) -> Option<i128> {
    const EARLIEST: &str = "0000-01-01T00:00:00Z";
    if let Some(since_1970) = number(text).filter(|_| text.len() != "2000".len()) {
        return Some(since_1970);
    }
    let complete = match text.split_at_checked("2000-01-01T00:00".len()) {
        Some((minute, zone)) if !zone.starts_with(':') => format!("{minute}:00{zone}"),
        None if matches!(text.len(), 4 | 7 | 10) => [text, &EARLIEST[text.len()..]].concat(),
        _ => text.to_owned(),
    };
    OffsetDateTime::parse(&complete, &Rfc3339).ok().map(OffsetDateTime::unix_timestamp_nanos)
}
