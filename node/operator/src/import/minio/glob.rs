//! Patterns in which `*` stands for any text and `?` for one character.

use std::collections::BTreeSet;

pub(super) type Patterns = BTreeSet<String>;

pub(super) const WILDCARDS: [char; 2] = ['*', '?'];
/// The work and the depth of intersecting two patterns are bounded, as the result can grow exponentially.
const STEPS_MAX: usize = 2000;
const PATTERN_BYTES_MAX: usize = 300;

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

/// Patterns that match exactly what both sets match. `None` if finding them takes too long.
pub(super) fn intersect(ones: &Patterns, others: &Patterns) -> Option<Patterns> {
    let mut found = Patterns::new();
    for one in ones {
        for other in others {
            collect_common(String::new(), one, other, &mut 0, &mut found)?;
        }
    }
    let mut widest = Patterns::new();
    for pattern in found {
        if !widest.iter().any(|kept| covers(kept, &pattern)) {
            widest.retain(|kept| !covers(&pattern, kept));
            widest.insert(pattern);
        }
    }
    Some(widest)
}

/// Adds the intersection of `one` and `other` to `found`, each pattern behind `prefix`.
fn collect_common(prefix: String, one: &str, other: &str, steps: &mut usize, found: &mut Patterns) -> Option<()> {
    if let Some((_, narrower)) = [(one, other), (other, one)].into_iter().find(|(wider, narrower)| covers(wider, narrower)) {
        found.insert(prefix + narrower);
        return Some(());
    }
    *steps += 1;
    if *steps > STEPS_MAX || one.len().max(other.len()) > PATTERN_BYTES_MAX {
        return None;
    }
    let Some((first, one_rest)) = split_first(one) else { return Some(()) };
    let Some((second, other_rest)) = split_first(other) else { return Some(()) };
    match (first, second) {
        // The star ends here, or takes what the other pattern has next. Two stars first take any text together.
        ('*', _) => {
            let longer = format!("{prefix}{second}");
            collect_common(if second == '*' { longer.clone() } else { prefix }, one_rest, other, steps, found)?;
            collect_common(longer, one, other_rest, steps, found)
        }
        (_, '*') => collect_common(prefix, other, one, steps, found),
        ('?', common) | (common, '?') => collect_common(format!("{prefix}{common}"), one_rest, other_rest, steps, found),
        _ if first == second => collect_common(format!("{prefix}{first}"), one_rest, other_rest, steps, found),
        _ => Some(()),
    }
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

    #[test]
    fn an_intersection_matches_exactly_what_both_patterns_do() {
        let patterns = words("ab*?", 3);
        let texts = words("ab", 5);
        for one in &patterns {
            for other in &patterns {
                let both = intersect(&[one.clone()].into(), &[other.clone()].into()).unwrap();
                for text in &texts {
                    let expected = covers(one, text) && covers(other, text);
                    assert_eq!(both.iter().any(|pattern| covers(pattern, text)), expected, "{one} {other} {text}");
                }
            }
        }
    }
}
