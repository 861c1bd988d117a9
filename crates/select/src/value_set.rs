//! The constants of an `IN` list, sorted so that a search takes logarithmic time.
//!
//! Always holds: a search finds what a comparison with each constant would find.

use crate::error::Result;
use crate::number::Number;
use crate::value::{Comparison, Typing, Value};
use std::cmp::Ordering;

pub(crate) struct ValueSet {
    typing: Typing,
    texts: Vec<String>,
    others: Groups,
    has_null: bool,
    /// The texts as numbers, timestamps and truth values: what a subject of that type is compared with.
    converted: [ConvertedTexts; 3],
}

/// Exact numbers, floats, timestamps and truth values. Only within one of these is the order total.
#[derive(Default)]
struct Groups([Vec<Value<'static>>; 4]);

#[derive(Default)]
struct ConvertedTexts {
    values: Groups,
    /// One text that is blank, and one that does not convert, if there are any. Each stands for all of its kind.
    odd: [Option<String>; 2],
}

impl ValueSet {
    /// `constants` hold no JSON.
    pub(crate) fn new(constants: &[Value<'_>], typing: Typing) -> ValueSet {
        let (mut texts, mut others, mut converted) = (Vec::new(), Groups::default(), <[ConvertedTexts; 3]>::default());
        for constant in constants {
            let Value::Text(text) = *constant else {
                others.add(*constant);
                continue;
            };
            texts.push(text.to_owned());
            converted[1].add(text, constant.timestamp().map(|at| at.map(Value::Timestamp)));
            if typing == Typing::Converting {
                converted[0].add(text, constant.number().map(|number| number.map(Value::Number)));
                converted[2].add(text, constant.truth().map(|truth| truth.map(Value::Bool)));
            }
        }
        texts.sort_unstable();
        for group in converted.iter_mut().map(|texts| &mut texts.values).chain([&mut others]).flat_map(|groups| &mut groups.0) {
            group.sort_by(|left, right| left.compare(*right).ok().flatten().expect("values of one group compare"));
        }
        ValueSet { typing, texts, others, has_null: constants.iter().any(|constant| constant.is_null()), converted }
    }

    /// The truth of `subject IN` the set.
    pub(crate) fn contains(&self, subject: Value<'_>) -> Result<Option<bool>> {
        let converted = match subject {
            Value::Missing | Value::Null => return Ok(None),
            Value::Text(text) if self.texts.binary_search_by(|other| other.as_str().cmp(text)).is_ok() => return Ok(Some(true)),
            Value::Text(_) | Value::Json(_) => None,
            Value::Number(_) => Some(&self.converted[0]),
            Value::Timestamp(_) => Some(&self.converted[1]),
            Value::Bool(_) => Some(&self.converted[2]),
        };
        let groups = converted.iter().flat_map(|texts| &texts.values.0).chain(&self.others.0).map(|group| self.search(group, subject));
        let odd = converted.iter().flat_map(|texts| &texts.odd).flatten().map(|text| self.search(&[Value::Text(text)], subject));
        let mut is_unknown = self.has_null;
        for found in groups.chain(odd) {
            match found? {
                Some(true) => return Ok(Some(true)),
                Some(false) => {}
                None => is_unknown = true,
            }
        }
        Ok((!is_unknown).then_some(false))
    }

    fn search(&self, mut group: &[Value<'_>], subject: Value<'_>) -> Result<Option<bool>> {
        while !group.is_empty() {
            let middle = group.len() / 2;
            group = match self.typing.compare(subject, group[middle])? {
                Comparison::Ordered(Ordering::Less) => &group[..middle],
                Comparison::Ordered(Ordering::Greater) => &group[middle + 1..],
                decided => return Ok(decided.holds(Ordering::is_eq)),
            };
        }
        Ok(Some(false))
    }
}

impl Groups {
    fn add(&mut self, value: Value<'_>) {
        match value {
            Value::Number(number) => self.0[usize::from(matches!(number, Number::Float(_)))].push(Value::Number(number)),
            Value::Timestamp(at) => self.0[2].push(Value::Timestamp(at)),
            Value::Bool(truth) => self.0[3].push(Value::Bool(truth)),
            Value::Missing | Value::Null | Value::Text(_) | Value::Json(_) => {}
        }
    }
}

impl ConvertedTexts {
    fn add(&mut self, text: &str, converted: Result<Option<Value<'_>>>) {
        match converted {
            Ok(Some(value)) => self.values.add(value),
            odd => {
                self.odd[usize::from(odd.is_err())].get_or_insert_with(|| text.to_owned());
            }
        }
    }
}
