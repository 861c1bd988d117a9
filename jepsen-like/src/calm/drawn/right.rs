//! [`ExpectedReply`]: the predictable parts of a reply, and how an actual reply differs.

use std::collections::BTreeMap;

use crate::s3::{Content, Element, Verifier};

/// Headers that tell of an object or an upload. An answer that succeeds has none of them but those that it must have.
const TELLING: [&str; 16] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-range",
    "etag",
    "expires",
    "last-modified",
    "x-amz-checksum-algorithm",
    "x-amz-checksum-type",
    "x-amz-copy-source-version-id",
    "x-amz-delete-marker",
    "x-amz-mp-parts-count",
    "x-amz-tagging-count",
    "x-amz-version-id",
    "x-amz-restore",
];
/// What else such headers begin with.
const TELLING_PREFIXES: [&str; 2] = ["x-amz-meta-", "x-amz-checksum-"];
/// Characters of a value that are shown.
const SHOWN_CHARACTERS: usize = 300;

/// The answer that is right.
#[derive(Clone, Debug, Default)]
pub(super) struct ExpectedReply {
    /// Status and code. Several where a request has several faults, or where S3's documents leave it open: then none of them changes
    /// anything.
    pub ends: Vec<(u16, &'static str)>,
    pub headers: BTreeMap<String, Text>,
    pub body: Body,
}

/// A text of an answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Text {
    /// Empty: it is missing.
    Is(String),
    /// The id of a version that was just made, or whose id was never told.
    Id,
    /// Whatever stands there, or nothing.
    Any,
}

#[derive(Clone, Debug, Default)]
pub(super) enum Body {
    #[default]
    Any,
    Bytes(Vec<Content>),
    Document(Document),
}

/// What a document says: elements that are not named are not judged.
#[derive(Clone, Debug, Default)]
pub(super) struct Document {
    pub texts: Vec<(&'static str, Text)>,
    /// By the path of their element, all rows.
    pub rows: Vec<(&'static str, Vec<Row>)>,
    /// The order of rows means nothing.
    pub unordered: bool,
    /// Keys and prefixes are escaped as in URLs.
    pub escaped: bool,
}

/// Elements of a row.
pub(super) type Row = Vec<(&'static str, Text)>;

impl Text {
    pub(super) fn is(text: impl ToString) -> Text {
        Text::Is(text.to_string())
    }

    fn fits(&self, got: &str) -> bool {
        match self {
            Text::Is(text) => text == got,
            Text::Id => got.len() == 32 && got.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')),
            Text::Any => true,
        }
    }

    fn shown(&self) -> String {
        match self {
            Text::Is(text) if text.is_empty() => "missing".to_owned(),
            Text::Is(text) => format!("{text:?}"),
            Text::Id => "an id".to_owned(),
            Text::Any => "anything".to_owned(),
        }
    }
}

impl ExpectedReply {
    pub(super) fn good(status: u16) -> ExpectedReply {
        ExpectedReply { ends: vec![(status, "")], ..ExpectedReply::default() }
    }

    pub(super) fn refused(status: u16, code: &'static str) -> ExpectedReply {
        ExpectedReply { ends: vec![(status, code)], ..ExpectedReply::default() }
    }

    pub(super) fn with(mut self, name: &str, value: impl ToString) -> ExpectedReply {
        self.headers.insert(name.to_owned(), Text::is(value));
        self
    }

    pub(super) fn with_text(mut self, name: &str, text: Text) -> ExpectedReply {
        self.headers.insert(name.to_owned(), text);
        self
    }

    pub(super) fn is_good(&self) -> bool {
        self.ends.iter().all(|(status, code)| (200..300).contains(status) && code.is_empty())
    }

    /// What of an answer is not as it must be, for people. Replies to HEAD have no codes.
    pub(super) fn differences(
        &self,
        head: bool,
        (status, code): (u16, &str),
        headers: &BTreeMap<String, String>,
        body: &[u8],
    ) -> Vec<String> {
        let fits = |(right, name): &(u16, &str)| *right == status && (head || *name == code);
        if !self.ends.iter().any(fits) {
            let ends: Vec<String> = self.ends.iter().map(|(status, code)| format!("{status} {code}").trim_end().to_owned()).collect();
            return vec![format!("it is {}, not {}", format!("{status} {code}").trim_end(), ends.join(" or "))];
        }
        let mut all = Vec::new();
        for (name, text) in &self.headers {
            let got = headers.get(name).map_or("", String::as_str);
            if !text.fits(got) {
                all.push(format!("{name} is {}, not {}", Text::is(got).shown(), text.shown()));
            }
        }
        if self.is_good() {
            let tells = |name: &str| TELLING.contains(&name) || TELLING_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
            let strange = headers.iter().filter(|(name, _)| tells(name) && !self.headers.contains_key(*name));
            all.extend(strange.map(|(name, value)| format!("{name} is {value:?}, not missing")));
        }
        match &self.body {
            Body::Any => {}
            Body::Bytes(contents) => {
                let mut verifier = Verifier::of(contents.clone());
                if let Err(mismatch) = verifier.feed(body).and_then(|()| verifier.finish()) {
                    all.push(format!("wrong bytes: {mismatch}"));
                }
            }
            Body::Document(document) => match Element::parse(body) {
                Ok(root) => document.differences(&root, &mut all),
                Err(error) => all.push(format!("its body is no document: {error}")),
            },
        }
        all
    }
}

impl Document {
    fn text(&self, element: &Element, name: &str) -> String {
        let text = element.text_of(name);
        let escaped =
            matches!(name, "Key" | "Prefix" | "Delimiter" | "Marker" | "NextMarker" | "StartAfter" | "KeyMarker" | "NextKeyMarker");
        if self.escaped && escaped { super::super::object::decoded(text) } else { text.to_owned() }
    }

    fn differences(&self, root: &Element, all: &mut Vec<String>) {
        for (name, text) in &self.texts {
            let got = self.text(root, name);
            if !text.fits(&got) {
                all.push(format!("{name} is {}, not {}", Text::is(got).shown(), text.shown()));
            }
        }
        for (path, rows) in &self.rows {
            let (around, name) = path.split_once('/').unwrap_or(("", path));
            let around = if around.is_empty() { Some(root) } else { root.child(around) };
            let found: Vec<&Element> = around.into_iter().flat_map(|element| element.all(name)).collect();
            let fits = |row: &Row, element: &Element| row.iter().all(|(name, text)| text.fits(&self.text(element, name)));
            let right = if self.unordered {
                rows.iter().all(|row| found.iter().any(|element| fits(row, element)))
            } else {
                rows.iter().zip(&found).all(|(row, element)| fits(row, element))
            };
            if !right || found.len() != rows.len() {
                let shown = |element: &&Element| {
                    let texts = element.children.iter().filter(|child| child.children.is_empty());
                    texts.map(|child| format!("{} {:?}", child.name, child.text)).collect::<Vec<_>>().join(", ")
                };
                let found: Vec<String> = found.iter().map(shown).collect();
                let row = |row: &Row| row.iter().map(|(name, text)| format!("{name} {}", text.shown())).collect::<Vec<_>>().join(", ");
                let rows: Vec<String> = rows.iter().map(row).collect();
                all.push(format!("its {} {name} are [{}], not the {} [{}]", found.len(), short(&found), rows.len(), short(&rows)));
            }
        }
    }
}

fn short(rows: &[String]) -> String {
    rows.join("; ").chars().take(SHOWN_CHARACTERS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(all: &[(&str, &str)]) -> BTreeMap<String, String> {
        all.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn an_answer_is_wrong_by_status_header_or_byte() {
        let content = Content::repeating(3, 10);
        let right = ExpectedReply { body: Body::Bytes(vec![content]), ..ExpectedReply::good(200).with("etag", "\"a\"") };
        let differs = |status, all: &[(&str, &str)], body: &[u8]| right.differences(false, (status, ""), &headers(all), body).len();
        assert_eq!(differs(200, &[("etag", "\"a\""), ("date", "1")], &content.bytes()), 0);
        assert_eq!(differs(206, &[("etag", "\"a\"")], &content.bytes()), 1);
        assert_eq!(differs(200, &[], &content.bytes()), 1);
        assert_eq!(differs(200, &[("etag", "\"a\""), ("x-amz-meta-of", "another")], &content.bytes()), 1);
        assert_eq!(differs(200, &[("etag", "\"a\"")], &content.bytes()[1..]), 1);
    }

    #[test]
    fn a_refusal_is_one_of_those_that_are_right() {
        let right = ExpectedReply { ends: vec![(404, "NoSuchKey"), (412, "PreconditionFailed")], ..ExpectedReply::default() };
        assert!(right.differences(false, (412, "PreconditionFailed"), &headers(&[("etag", "x")]), b"").is_empty());
        assert_eq!(right.differences(false, (412, "NoSuchKey"), &headers(&[]), b"").len(), 1);
        assert!(right.differences(true, (404, ""), &headers(&[]), b"").is_empty());
    }

    #[test]
    fn a_document_is_judged_by_its_rows() {
        let row = |key: &str| vec![("Key", Text::is(key)), ("VersionId", Text::Id)];
        let document = Document { rows: vec![("Deleted", vec![row("b"), row("a")])], unordered: true, ..Document::default() };
        let differs = |document: &Document, keys: &[&str]| {
            let id = "0".repeat(32);
            let rows: String = keys.iter().map(|key| format!("<Deleted><Key>{key}</Key><VersionId>{id}</VersionId></Deleted>")).collect();
            let mut all = Vec::new();
            document.differences(&Element::parse(format!("<R>{rows}</R>").as_bytes()).unwrap(), &mut all);
            all.len()
        };
        assert_eq!((differs(&document, &["a", "b"]), differs(&document, &["a"]), differs(&document, &["a", "c"])), (0, 1, 1));
        assert_eq!(differs(&Document { unordered: false, ..document }, &["a", "b"]), 1);
    }
}
