//! Patterns in which `*` stands for any text and `?` for one character.

use std::collections::BTreeSet;

pub(super) type Patterns = BTreeSet<String>;

pub(super) const WILDCARDS: [char; 2] = ['*', '?'];

/// Whether `pattern` matches `text`. If `text` is a pattern too, true means that `pattern` matches all that it does.
pub(super) fn covers(mut pattern: &str, mut text: &str) -> bool {
    let mut after_star = None;
    while let Some((next, text_rest)) = split_first(text) {
        match split_first(pattern) {
            Some(('*', rest)) => {
                pattern = rest;
                after_star = Some((rest, text));
            }
            Some((own, rest)) if own == next || (own == '?' && next != '*') => {
                pattern = rest;
                text = text_rest;
            }
            // The last star takes one more character.
            _ => {
                let Some((rest, tried)) = after_star else { return false };
                pattern = rest;
                text = split_first(tried).map_or("", |(_, later)| later);
                after_star = Some((pattern, text));
            }
        }
    }
    pattern.chars().all(|left| left == '*')
}

fn split_first(text: &str) -> Option<(char, &str)> {
    let mut characters = text.chars();
    Some((characters.next()?, characters.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(alphabet: &str, length_max: usize) -> Vec<String> {
        let shorter = if length_max == 0 { Vec::new() } else { words(alphabet, length_max - 1) };
        shorter.iter().flat_map(|word| alphabet.chars().map(move |last| format!("{word}{last}"))).chain([String::new()]).collect()
    }

    fn matches(pattern: &[u8], text: &[u8]) -> bool {
        match pattern.split_first() {
            None => text.is_empty(),
            Some((b'*', rest)) => (0..=text.len()).any(|taken| matches(rest, &text[taken..])),
            Some((own, rest)) => text.split_first().is_some_and(|(next, later)| (*own == b'?' || own == next) && matches(rest, later)),
        }
    }

    #[test]
    fn a_pattern_covers_exactly_the_texts_that_it_matches() {
        let texts = words("ab", 5);
        for pattern in words("ab*?", 4) {
            for text in &texts {
                assert_eq!(covers(&pattern, text), matches(pattern.as_bytes(), text.as_bytes()), "{pattern} {text}");
            }
        }
    }
}
