//! Metadata beyond ASCII. S3 returns it in the encoded words of RFC 2047, but measures it as UTF-8.

use base64::prelude::{BASE64_STANDARD, Engine};

/// The text of a header that consists of encoded words in UTF-8. `None` for any other.
pub fn decode(header: &str) -> Option<String> {
    let words: Vec<Vec<u8>> = header.split_ascii_whitespace().map(decode_word).collect::<Option<_>>()?;
    String::from_utf8(words.concat()).ok()
}

fn decode_word(word: &str) -> Option<Vec<u8>> {
    let (charset, rest) = word.strip_circumfix("=?", "?=")?.split_once('?')?;
    match rest.split_once('?').filter(|_| charset.eq_ignore_ascii_case("utf-8"))? {
        ("B" | "b", text) => BASE64_STANDARD.decode(text).ok(),
        ("Q" | "q", text) => {
            let escaped = text.replace('%', "%25").replace('=', "%").replace('_', " ");
            Some(percent_encoding::percent_decode_str(&escaped).collect())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_words_in_utf_8_are_decoded() {
        assert_eq!(super::decode("=?UTF-8?Q?=C3=A4_%41?= =?utf-8?B?w7Y=?=").as_deref(), Some("ä %41ö"));
        for header in ["ä", "=?UTF-8?Q?=E4?=", "=?ISO-8859-1?Q?=C3=A4?=", "a =?UTF-8?B?w7Y=?="] {
            assert_eq!(super::decode(header), None, "{header}");
        }
    }
}
