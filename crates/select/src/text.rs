//! `LIKE` and `SUBSTRING`. Both count code points.

use crate::error::{Result, fail, shown};

/// Whether `text` matches. The time is at most the product of the lengths. `charge` gets the steps of each failed attempt.
pub(crate) fn like(text: &str, pattern: &str, escape: Option<&str>, charge: impl Fn(usize) -> Result<()>) -> Result<bool> {
    let escape = escape.map(|escape| escape_of(pattern, escape)).transpose()?;
    let (mut text, mut pattern) = (text.chars(), pattern.chars());
    // Only the last `%` ever needs to take more.
    let mut retry = None;
    loop {
        let matches = match pattern.next() {
            None if text.as_str().is_empty() => return Ok(true),
            None => false,
            next if next == escape => pattern.next() == text.next(),
            Some('%') if pattern.as_str().is_empty() => return Ok(true),
            Some('%') => {
                retry = Some((text.clone(), pattern.clone()));
                true
            }
            Some('_') => text.next().is_some(),
            next => next == text.next(),
        };
        if !matches {
            let Some((start, rest)) = &mut retry else { return Ok(false) };
            charge(1 + rest.as_str().len() - pattern.as_str().len())?;
            if start.next().is_none() {
                return Ok(false);
            }
            (text, pattern) = (start.clone(), rest.clone());
        }
    }
}

fn escape_of(pattern: &str, escape: &str) -> Result<char> {
    let Ok(escape) = escape.parse::<char>() else { fail!(LikeInvalidInputs, "ESCAPE takes one character, not {}.", shown(escape)) };
    if pattern.chars().rev().take_while(|last| *last == escape).count() % 2 == 1 {
        fail!(EvaluatorLikePatternInvalidEscapeSequence, "The pattern {} ends with its escape character.", shown(pattern));
    }
    Ok(escape)
}

/// Those of the `length` characters from position `start` on that exist. The first has position 1.
pub(crate) fn substring(text: &str, start: i64, length: Option<i64>) -> Result<&str> {
    if length.is_some_and(i64::is_negative) {
        fail!(EvaluatorInvalidArguments, "The length of a SUBSTRING cannot be negative.");
    }
    let offset = |position: i64| text.char_indices().nth(position.max(1) as usize - 1).map_or(text.len(), |(at, _)| at);
    Ok(&text[offset(start)..length.map_or(text.len(), |length| offset(start.saturating_add(length)))])
}
