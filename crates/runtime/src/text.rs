//! Text as editors and shells save it: in UTF-8, or in UTF-16 with a byte order mark.
//!
//! A comment may be in yet another encoding, and only a parser knows what is a comment. So [`decode`] never fails. It puts the replacement
//! character U+FFFD in place of invalid bytes, and the caller asks [`DecodedText::is_damaged`] about what it keeps after parsing.

/// DOS's end-of-file mark.
const DOS_END: &str = "\u{1a}";

/// The result of [`decode`].
pub struct DecodedText {
    /// Without byte order marks at its start, or DOS's end-of-file mark at its end.
    pub text: String,
    /// Whether invalid bytes were replaced.
    pub is_lossy: bool,
}

/// Decodes a file or a request's body as UTF-8, or as its byte order mark says.
pub fn decode(bytes: &[u8]) -> DecodedText {
    let (text, _, is_lossy) = encoding_rs::UTF_8.decode(bytes);
    // A tool that takes the first mark for text saves the file with a second one.
    let text = text.trim_start_matches('\u{feff}');
    DecodedText { text: text.trim_suffix(DOS_END).to_owned(), is_lossy }
}

impl DecodedText {
    /// Whether `value`, which was parsed from this text, has lost bytes and must be refused. In a text without invalid bytes, U+FFFD is
    /// a character like any other.
    pub fn is_damaged(&self, value: &str) -> bool {
        self.is_lossy && value.contains(char::REPLACEMENT_CHARACTER)
    }
}

/// The content of a file as a client sends it to a node. Nodes of release 0.5.0 expect UTF-8 without marks. A file with invalid bytes is
/// not converted: it may be binary, and otherwise the node must see those bytes to refuse them.
pub fn to_utf8(bytes: &[u8]) -> Vec<u8> {
    let decoded = decode(bytes);
    if decoded.is_lossy { bytes.trim_suffix(DOS_END.as_bytes()).to_vec() } else { decoded.text.into_bytes() }
}

/// Whether `character` is white space, a byte order mark, or another mark that has no width.
pub fn is_blank(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}

/// `text` without blanks and end-of-file marks around it. Files that were joined have such marks between their lines too.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|character| is_blank(character) || DOS_END.contains(character))
}

/// The lines of `text` that are not empty, each without blanks at its ends and followed by one line feed.
pub fn trim_lines(text: &str) -> String {
    text.split(['\r', '\n']).map(|line| line.trim_matches(is_blank)).filter(|line| !line.is_empty()).flat_map(|line| [line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_way_to_save_a_text_gives_the_same_text() {
        let text = "für \u{1f600} \u{fffd}\n";
        for marked in [format!("\u{feff}{text}"), format!("\u{feff}\u{feff}{text}\u{1a}")] {
            let utf16 = |unit: fn(u16) -> [u8; 2]| Vec::from_iter(marked.encode_utf16().flat_map(unit));
            for saved in [text.as_bytes().to_vec(), marked.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
                let decoded = decode(&saved);
                assert_eq!(decoded.text, text);
                assert!(!decoded.is_damaged(text));
                assert_eq!(to_utf8(&saved), text.as_bytes());
            }
        }
    }

    #[test]
    fn an_invalid_byte_damages_only_its_value_and_is_sent_as_it_is() {
        // Latin-1, half a surrogate pair, and half a unit of UTF-16.
        for saved in [&b"a \xfc"[..], b"\xff\xfea\0 \0\0\xd8", b"\xff\xfea\0 \0b"] {
            let decoded = decode(saved);
            assert_eq!(Vec::from_iter(decoded.text.split(' ').map(|value| decoded.is_damaged(value))), [false, true]);
            assert_eq!(to_utf8(saved), saved);
        }
    }
}
