//! Gives error documents their final form.
//!
//! Always holds: a refusal repeats at most [`ECHO_BYTES_MAX`] of any one value of the request.

use std::borrow::Cow;

use quick_xml::escape::{partial_escape, unescape};

use crate::gate::refusal::push_element;

/// The longest key fits.
const ECHO_BYTES_MAX: usize = 1024;
/// Stands for what is left out.
const GAP: &str = "[...]";

/// Add `about` to an error document, as far as it is not there. `None`: it is not an error of S3.
pub(crate) fn complete(document: &str, about: &[(&str, &str)]) -> Option<String> {
    let mut xml = document.strip_suffix("</Error>")?.to_owned();
    for (name, value) in about {
        if !xml.contains(&format!("<{name}>")) {
            push_element(&mut xml, name, value);
        }
    }
    xml.push_str("</Error>");
    Some(xml)
}

/// The document with its long texts shortened.
pub(crate) fn bounded(document: &str) -> String {
    let bound = |piece: &str| {
        let (name, escaped) = piece.split_once('>')?;
        let text = unescape(escaped).ok()?;
        let short = match name {
            "CanonicalRequest" | "StringToSign" => shortened_lines(&text).into(),
            // STS puts both into its message.
            "Message" if document.contains("<Code>SignatureDoesNotMatch<") => shortened_lines(&text).into(),
            "Key" | "Resource" => shortened(&text, ECHO_BYTES_MAX),
            // A value can stand in the message and in one further element.
            "Message" => shortened(&text, ECHO_BYTES_MAX / 4 * 3),
            _ => shortened(&text, ECHO_BYTES_MAX / 4),
        };
        (short != text).then(|| format!("{name}>{}", partial_escape(short.as_ref())))
    };
    document.split('<').map(|piece| bound(piece).map_or(Cow::Borrowed(piece), Cow::Owned)).collect::<Vec<_>>().join("<")
}

/// At most `bytes_max` of `text`, from both ends: the advice often follows the quoted value.
fn shortened(text: &str, bytes_max: usize) -> Cow<'_, str> {
    if text.len() <= bytes_max {
        return text.into();
    }
    let half = (bytes_max - GAP.len()) / 2;
    let end = text.floor_char_boundary(half);
    let start = text.ceil_char_boundary(text.len() - half);
    [&text[..end], GAP, &text[start..]].concat().into()
}

/// Shortens the longest lines first, so that a long path or query does not hide the host.
fn shortened_lines(text: &str) -> String {
    let within = |bytes_max| text.split('\n').map(|line| shortened(line, bytes_max)).collect::<Vec<_>>().join("\n");
    let fitting = [ECHO_BYTES_MAX, 512, 256, 128].into_iter().map(within).find(|lines| lines.len() <= ECHO_BYTES_MAX);
    fitting.unwrap_or_else(|| shortened(&within(96), ECHO_BYTES_MAX).into_owned())
}
