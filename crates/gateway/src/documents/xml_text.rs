//! Texts as the XML of a reply can carry them.
//!
//! Keys, prefixes and the names of rules may have any character, but XML 1.0 cannot carry most control characters, even as references.
//! s3s answers 500 rather than write one, so a single such key would make its bucket impossible to list. Each text that a client has
//! chosen therefore passes one of these functions before s3s gets it. A listing with `encoding-type=url` shows the exact keys.
//!
//! Always holds: only what XML cannot carry is changed, and it becomes U+FFFD.

use s3s::S3Error;
use s3s::xml::{DeserializeContent, Deserializer, SerializeContent, Serializer};

/// `text` without the characters that XML cannot carry.
pub(crate) fn fit(text: &str) -> String {
    text.replace(is_unfit, "\u{fffd}")
}

/// The same for the message of an error, which may quote the request.
pub(crate) fn fit_error(mut error: S3Error) -> S3Error {
    if let Some(message) = error.message().filter(|message| message.contains(is_unfit)).map(fit) {
        error.set_message(message);
    }
    error
}

/// The same for all texts within `element`. It is written once more for that, so this is for settings and not for listings.
pub(crate) fn fit_element<T: SerializeContent + for<'xml> DeserializeContent<'xml>>(element: T) -> T {
    const NAME: &str = "Element";
    let mut written = Vec::new();
    Serializer::new(&mut written).content(NAME, &element).expect("memory takes what is written");
    let written = String::from_utf8_lossy(&written);
    if !written.contains(is_unfit) {
        return element;
    }
    let fitted = fit(&written);
    let mut reader = Deserializer::new(fitted.as_bytes());
    reader.named_element(NAME, |reader| reader.content()).unwrap_or(element)
}

fn is_unfit(character: char) -> bool {
    (character < ' ' && !matches!(character, '\t' | '\n' | '\r')) || matches!(character, '\u{fffe}' | '\u{ffff}')
}
