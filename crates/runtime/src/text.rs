//! Text as editors and shells save it: in UTF-8, or in UTF-16 with a byte order mark.
//!
//! A comment may be in yet another encoding, and only a parser knows what is a comment. So [`decode`] never fails. It puts the replacement
//! character U+FFFD in place of invalid bytes, and the caller asks [`DecodedText::is_damaged`] about what it keeps after parsing.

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
    DecodedText { text: text.strip_suffix('\u{1a}').unwrap_or(text).to_owned(), is_lossy }
}

impl DecodedText {
    /// Whether `value`, which was parsed from this text, has lost bytes and must be refused. In a text without invalid bytes, U+FFFD is
    /// a character like any other.
    pub fn is_damaged(&self, value: &str) -> bool {
        self.is_lossy && value.contains(char::REPLACEMENT_CHARACTER)
    }
}

/// The content of a file in UTF-8, without a byte order mark at its start or DOS's end-of-file mark at its end.
/// UTF-16 is recognised by its mark. Bytes that are invalid stay as they are, for the caller to refuse or replace.
pub fn to_utf8(bytes: Vec<u8>) -> Vec<u8> {
    let from_utf16 = |unit: fn([u8; 2]) -> u16| match bytes.as_chunks() {
        (pairs, []) => char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>().ok(),
        _ => None,
    };
    let converted = match bytes[..] {
        [0xff, 0xfe, ..] => from_utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => from_utf16(u16::from_be_bytes),
        _ => None,
    };
    let mut text = converted.as_ref().map_or(&bytes[..], String::as_bytes);
    while let Some(rest) = text.strip_prefix("\u{feff}".as_bytes()) {
        text = rest;
    }
    text.strip_suffix(b"\x1a").unwrap_or(text).to_vec()
}

/// Whether `character` is white space, a byte order mark, or another mark that has no width.
pub fn is_blank(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}

/// The lines of `text` that are not empty, each without blanks at its ends and followed by one line feed.
pub fn trim_lines(text: &str) -> String {
    text.split(['\r', '\n']).map(|line| line.trim_matches(is_blank)).filter(|line| !line.is_empty()).flat_map(|line| [line, "\n"]).collect()
}
