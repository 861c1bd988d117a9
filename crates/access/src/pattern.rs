//! Text with wildcards and variables.
//!
//! Invariant: wildcards are found before variables are filled in, so the value of a variable is always literal text.

use std::borrow::Cow;

use crate::budget::Budget;
use crate::document::DocumentError;
use crate::inquiry::{Inquiry, Truth};
use crate::key::Key;

/// Which characters have a meaning.
#[derive(Clone, Copy)]
pub(crate) struct Syntax {
    /// `*` and `?`.
    pub wildcards: bool,
    /// `${KEY}` and `${KEY, 'DEFAULT'}`.
    pub variables: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Pattern(Vec<Piece>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(String),
    AnyCharacter,
    AnyText,
    Variable { key: Key, default: Option<String> },
}

impl Pattern {
    pub(crate) fn parse(text: &str, syntax: Syntax) -> Result<Pattern, DocumentError> {
        let mut pattern = Pattern::default();
        let mut rest = text;
        while let Some((before, opened)) = rest.split_once("${").filter(|_| syntax.variables) {
            let (variable, after) =
                opened.split_once('}').ok_or_else(|| DocumentError::quoting("Policy has an unclosed variable", text))?;
            pattern.push(before, syntax.wildcards);
            match variable {
                "*" | "?" | "$" => pattern.push(variable, false),
                _ => pattern.0.push(parse_variable(variable)?),
            }
            rest = after;
        }
        pattern.push(rest, syntax.wildcards);
        Ok(pattern)
    }

    /// A pattern with wildcards and without variables.
    pub(crate) fn glob(text: &str) -> Pattern {
        let mut pattern = Pattern::default();
        pattern.push(text, true);
        pattern
    }

    fn push(&mut self, text: &str, wildcards: bool) {
        for character in text.chars() {
            match (character, self.0.last_mut()) {
                ('*', Some(Piece::AnyText)) if wildcards => {}
                ('*', _) if wildcards => self.0.push(Piece::AnyText),
                ('?', _) if wildcards => self.0.push(Piece::AnyCharacter),
                (_, Some(Piece::Text(last))) => last.push(character),
                _ => self.0.push(Piece::Text(character.into())),
            }
        }
    }

    /// Cuts the pattern of an ARN at its first five colons. A final `*` also stands for the parts that are left out.
    pub(crate) fn into_arn_parts(self) -> Option<[Pattern; 6]> {
        let open_ended = self.0.last() == Some(&Piece::AnyText);
        let mut parts = vec![Pattern::default()];
        for piece in self.0 {
            let Piece::Text(text) = piece else {
                parts.last_mut()?.0.push(piece);
                continue;
            };
            for (index, part) in text.splitn(7 - parts.len(), ':').enumerate() {
                if index > 0 {
                    parts.push(Pattern::default());
                }
                parts.last_mut()?.push(part, false);
            }
        }
        if open_ended {
            parts.resize(6, Pattern::glob("*"));
        }
        parts.try_into().ok()
    }

    /// The only text that matches, if there is neither a wildcard nor a variable.
    pub(crate) fn fixed(&self) -> Option<&str> {
        match self.0.as_slice() {
            [] => Some(""),
            [Piece::Text(text)] => Some(text),
            _ => None,
        }
    }

    /// What stands before the first wildcard or variable.
    pub(crate) fn prefix(&self) -> &str {
        if let Some(Piece::Text(text)) = self.0.first() { text } else { "" }
    }

    /// What stands after the last wildcard or variable.
    pub(crate) fn suffix(&self) -> &str {
        if let Some(Piece::Text(text)) = self.0.last() { text } else { "" }
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.0.iter().filter_map(|piece| if let Piece::Variable { key, .. } = piece { Some(key) } else { None })
    }

    /// Whether it is just `*`.
    pub(crate) fn is_any(&self) -> bool {
        self.text_bytes() == 0 && self.keys().next().is_none() && self.matches_name("")
    }

    /// Fills in the variables and runs `test`.
    ///
    /// A variable without a value matches nothing. If the result will be `negated` it is unknown instead, so that it never allows.
    pub(crate) fn judge(&self, inquiry: &Inquiry<'_>, negated: bool, test: impl FnOnce(&Pattern) -> Option<bool>) -> Truth {
        if inquiry.budget.spend(self.0.len()).is_none() {
            return Truth::Unknown;
        }
        if self.keys().next().is_none() {
            return Truth::of(test(self));
        }
        let mut filled = Pattern::default();
        for piece in &self.0 {
            let text = match piece {
                Piece::Text(text) => Cow::from(text),
                Piece::Variable { key, default } => match (inquiry.values(key).as_deref(), default) {
                    (Some([value]), _) => value.clone(),
                    (Some([]), Some(default)) => default.into(),
                    (Some([]), None) if !negated => return Truth::No,
                    _ => return Truth::Unknown,
                },
                wildcard => {
                    filled.0.push(wildcard.clone());
                    continue;
                }
            };
            filled.push(&text, false);
        }
        Truth::of(inquiry.budget.spend(filled.text_bytes()).and_then(|()| test(&filled)))
    }

    fn text_bytes(&self) -> usize {
        self.0.iter().map(|piece| if let Piece::Text(text) = piece { text.len() } else { 0 }).sum()
    }

    /// As [`Pattern::matches`], for each of the six parts of an ARN by itself.
    pub(crate) fn matches_arn(&self, arn: &str, budget: &Budget) -> Option<bool> {
        budget.spend(self.text_bytes())?;
        let mut parts = arn.splitn(6, ':');
        for own in self.clone().into_arn_parts()? {
            if !own.matches(parts.next()?, budget)? {
                return Some(false);
            }
        }
        Some(true)
    }

    /// Whether it matches all texts that begin with `start`, or none of them. `None`: it may match only some.
    pub(crate) fn matches_all_with(&self, start: &str, budget: &Budget) -> Option<bool> {
        if self.0.last() == Some(&Piece::AnyText) && self.matches(start, budget)? {
            return Some(true);
        }
        let may_overlap = self.prefix().starts_with(start) || (self.fixed().is_none() && start.starts_with(self.prefix()));
        (!may_overlap).then_some(false)
    }

    /// For names of a few bytes, which cannot use up a budget.
    pub(crate) fn matches_name(&self, name: &str) -> bool {
        self.matches(name, &Budget::full()) == Some(true)
    }

    /// `None` if the budget is used up, or a variable was not filled in.
    ///
    /// Each run between two stars takes its leftmost place and is never tried again: without `?` the time is linear.
    pub(crate) fn matches(&self, text: &str, budget: &Budget) -> Option<bool> {
        let mut runs = self.0.split(|piece| *piece == Piece::AnyText);
        let Some(rest) = strip(runs.next()?.iter(), text, End::Front, budget)? else { return Some(false) };
        let Some(last) = runs.next_back() else { return Some(rest.is_empty()) };
        let Some(mut rest) = strip(last.iter().rev(), rest, End::Back, budget)? else { return Some(false) };
        for run in runs {
            for piece in run {
                if let Piece::Text(word) = piece
                    && !budget.may_contain(text, word)?
                {
                    return Some(false);
                }
            }
            let Some(after) = find(run, rest, budget)? else { return Some(false) };
            rest = after;
        }
        Some(true)
    }
}

#[derive(Clone, Copy)]
enum End {
    Front,
    Back,
}

/// What is left of `text` without `run` at one end. The inner `None`: it is not there.
fn strip<'p, 't>(run: impl Iterator<Item = &'p Piece>, mut text: &'t str, end: End, budget: &Budget) -> Option<Option<&'t str>> {
    for piece in run {
        let (rest, bytes) = match (piece, end) {
            (Piece::Text(own), End::Front) => (text.strip_prefix(own.as_str()), own.len()),
            (Piece::Text(own), End::Back) => (text.strip_suffix(own.as_str()), own.len()),
            (Piece::AnyCharacter, End::Front) => (text.strip_prefix(|_: char| true), 1),
            (Piece::AnyCharacter, End::Back) => (text.strip_suffix(|_: char| true), 1),
            (Piece::AnyText | Piece::Variable { .. }, _) => return None,
        };
        budget.spend(bytes)?;
        let Some(rest) = rest else { return Some(None) };
        text = rest;
    }
    Some(Some(text))
}

/// What follows the first `run` in `text`. The inner `None`: there is none.
fn find<'t>(run: &[Piece], text: &'t str, budget: &Budget) -> Option<Option<&'t str>> {
    if let [Piece::Text(own)] = run {
        let after = text.split_once(own.as_str()).map(|(_, after)| after);
        return budget.spend(own.len() + text.len() - after.map_or(0, str::len)).map(|()| after);
    }
    for start in (0..=text.len()).filter_map(|at| text.get(at..)) {
        if let Some(after) = strip(run.iter(), start, End::Front, budget)? {
            return Some(Some(after));
        }
    }
    Some(None)
}

fn parse_variable(variable: &str) -> Result<Piece, DocumentError> {
    let Some((name, default)) = variable.split_once(',') else {
        return Ok(Piece::Variable { key: Key::parse(variable.trim())?, default: None });
    };
    let default = default.trim().strip_circumfix('\'', '\'');
    let default = default.ok_or_else(|| DocumentError::quoting("The default of a variable needs single quotes", variable))?;
    Ok(Piece::Variable { key: Key::parse(name.trim())?, default: Some(default.to_owned()) })
}
