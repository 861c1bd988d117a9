//! The text of an operator's TOML or JSON file: what editors add to it, and where its mistakes are.
//!
//! Always holds: quoted strings stay as they are, lines keep their numbers, and no error quotes the text.

use runtime::text::{self, DecodedText, is_blank};

const QUOTES: [char; 2] = ['"', '\''];

/// Decodes a file, and replaces the blanks and line ends that parsers refuse. Only a comment may be in another encoding.
/// In formats without quotes a `#` can also be part of a value, so their readers must still ask [`DecodedText::is_damaged`].
pub fn decode(bytes: &[u8]) -> Result<DecodedText, String> {
    let decoded = text::decode(bytes);
    let mut plain = String::with_capacity(decoded.text.len());
    let mut rest = decoded.text.as_str();
    while !rest.is_empty() {
        let (piece, after) = rest.split_at(piece_bytes(rest));
        let start = plain.len();
        plain.push_str(&if piece.starts_with(QUOTES) { piece.to_owned() } else { with_plain_blanks(piece) });
        let is_damaged = !piece.starts_with('#') && decoded.is_damaged(piece);
        // UTF-16 without a byte order mark can be valid UTF-8, but has zeros.
        if let Some(offset) = plain[start..].find(|character| character == '\0' || (is_damaged && character == char::REPLACEMENT_CHARACTER))
        {
            return Err(format!("line {} is not UTF-8 text: save the file as UTF-8", line_at(&plain, start + offset)));
        }
        rest = after;
    }
    Ok(DecodedText { text: plain, is_lossy: decoded.is_lossy })
}

/// The length of the string or comment that `text` begins with, or else of all that precedes the next one.
fn piece_bytes(text: &str) -> usize {
    match text.find(|character| character == '#' || QUOTES.contains(&character)) {
        // TOML's lexer also finds the end of a JSON string. It starts anew each time, because it would take `:"a` for one word.
        Some(0) => toml_parser::Source::new(text).lex().next().expect("the text is not empty").span().end(),
        next => next.unwrap_or(text.len()),
    }
}

fn with_plain_blanks(text: &str) -> String {
    let is_unusual = |character: char| is_blank(character) && !matches!(character, '\n' | '\t');
    Vec::from_iter(text.split("\r\n").map(|part| part.replace('\r', "\n").replace(is_unusual, " "))).join("\r\n")
}

/// Parses TOML whose values are secret strings. The parser's own messages quote lines, keys and values.
pub fn parse_secret<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, String> {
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
pub fn line_at(text: &str, offset: usize) -> usize {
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
        ] {
            assert_eq!(decode(saved.replace('~', "\u{a0}").as_bytes()).unwrap().text, plain.replace('~', "\u{a0}"));
        }
    }

    #[test]
    fn an_invalid_byte_is_refused_by_its_line_or_stays_visible() {
        for saved in [&b"# f\xfcr\ra = '#\xfc'"[..], b"a = '''\n\xfc'''", b"\r\n\xfc = 1", b"\na\0"] {
            assert!(decode(saved).is_err_and(|why| why.starts_with("line 2 is not UTF-8")), "{saved:?}");
        }
        let unquoted = decode(b"secret_key=hunter#\xfc").unwrap();
        assert!(unquoted.is_damaged(&unquoted.text));
    }
}
