//! The text of an operator's TOML or JSON file: what editors add to it, and where its mistakes are.
//!
//! Always holds: quoted strings stay as they are, lines keep their numbers, and no error quotes the text.

use runtime::text::{self, DecodedText, is_blank};

const QUOTES: [&str; 4] = ["\"\"\"", "'''", "\"", "'"];

/// Decodes a file, and replaces the blanks and line ends that parsers refuse. Only a comment may be in another encoding: its invalid bytes
/// become spaces.
///
/// Nodes read other formats through this too, such as a mounted secret, where quotes and `#` are plain characters. A change in what counts
/// as a string or a comment would change those values, and could stop a node after an upgrade.
pub(crate) fn decode(bytes: &[u8]) -> Result<String, String> {
    let decoded = text::decode(bytes);
    let plain = with_plain_blanks(&decoded.text, ' ');
    let invalid = plain.find(char::REPLACEMENT_CHARACTER).filter(|_| decoded.is_lossy);
    // UTF-16 without a byte order mark can be valid UTF-8, but has zeros.
    match invalid.or_else(|| plain.find('\0')) {
        Some(offset) => Err(format!("line {} is not UTF-8 text: save the file as UTF-8", line_at(&plain, offset))),
        None => Ok(plain),
    }
}

/// As [`decode`], for a command's input in which a `#` can also be part of a value. Invalid bytes behind it stay visible, and the caller
/// asks [`DecodedText::is_damaged`] about each value.
pub(crate) fn decode_unquoted(bytes: &[u8]) -> Result<DecodedText, String> {
    decode(bytes)?;
    let DecodedText { text, is_lossy } = text::decode(bytes);
    Ok(DecodedText { text: with_plain_blanks(&text, char::REPLACEMENT_CHARACTER), is_lossy })
}

/// `filler` takes the place of each U+FFFD in a comment.
fn with_plain_blanks(mut rest: &str, filler: char) -> String {
    let (mut plain, mut in_comment) = (String::with_capacity(rest.len()), false);
    while let Some(character) = rest.chars().next() {
        if let Some(quote) = QUOTES.iter().find(|quote| !in_comment && rest.starts_with(**quote)) {
            let (string, after) = rest.split_at(string_bytes(rest.as_bytes(), quote.as_bytes()));
            plain.push_str(string);
            rest = after;
            continue;
        }
        rest = &rest[character.len_utf8()..];
        in_comment = (in_comment || character == '#') && !matches!(character, '\r' | '\n');
        plain.push(match character {
            '\r' if !rest.starts_with('\n') => '\n',
            '\r' | '\n' | '\t' => character,
            char::REPLACEMENT_CHARACTER if in_comment => filler,
            _ if is_blank(character) => ' ',
            _ => character,
        });
    }
    plain
}

/// The length of the string that `text` begins with, both quotes included.
fn string_bytes(text: &[u8], quote: &[u8]) -> usize {
    let mut at = quote.len();
    while at < text.len() && !text[at..].starts_with(quote) {
        at += if text[at] == b'\\' && quote[0] == b'"' { 2 } else { 1 };
    }
    let at = at.min(text.len());
    at + text[at..].iter().take_while(|byte| **byte == quote[0]).count()
}

/// Parses TOML whose values are secret strings. The parser's own messages quote lines, keys and values.
pub(crate) fn parse_secret<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, String> {
    toml::from_str(text).map_err(|error| {
        let (message, line) = (error.message(), line_at(text, error.span().map_or(0, |span| span.start)));
        match message.rsplit_once(", expected ") {
            _ if message.starts_with("missing field") => message.replace("field", "key"),
            _ if message.starts_with("duplicate key") => format!("line {line}: this key is set twice"),
            Some((_, known)) if message.starts_with("unknown field") => format!("line {line}: unknown key, expected {known}"),
            _ => format!("line {line}: write key = \"value\" with straight quotes, or key = 'value' if it has a backslash"),
        }
    })
}

/// The number, from 1, of the line that holds the byte at `offset`.
pub(crate) fn line_at(text: &str, offset: usize) -> usize {
    1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanks_become_plain_only_outside_of_strings() {
        for (saved, plain) in [
            ("a~=~'b~' # Jo's~\r~c = \"\\\"#~\"\r\n", "a = 'b~' # Jo's \n c = \"\\\"#~\"\r\n"),
            ("a = '''\n'~'''~", "a = '''\n'~''' "),
            ("{\"a\":\"b ~\",~\"\":\"\\\\\"~}", "{\"a\":\"b ~\", \"\":\"\\\\\" }"),
            ("it's\n~", "it's\n~"),
        ] {
            assert_eq!(decode(saved.replace('~', "\u{a0}").as_bytes()).unwrap(), plain.replace('~', "\u{a0}"));
        }
    }

    #[test]
    fn an_invalid_byte_is_refused_by_its_line_or_stays_visible() {
        for saved in [&b"# f\xfcr\ra = '#\xfc'"[..], b"a = '''\n\xfc'''", b"\r\n\xfc = 1", b"\na\0"] {
            assert!(decode(saved).is_err_and(|why| why.starts_with("line 2 is not UTF-8")), "{saved:?}");
        }
        let unquoted = decode_unquoted(b"secret_key=hunter#\xfc").unwrap();
        assert!(unquoted.is_damaged(&unquoted.text));
    }

    #[test]
    fn a_mounted_secret_reads_as_release_0_5_0_read_it() {
        for saved in [&b"hunter#\xfc2"[..], "hunter#\u{fffd}2".as_bytes()] {
            assert_eq!(decode(saved).unwrap(), "hunter# 2");
        }
    }
}
