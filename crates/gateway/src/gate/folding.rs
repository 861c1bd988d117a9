//! How a signer *folds* the white space of a header's value: it trims the ends, and writes each run of white space as one blank.
//!
//! Signers disagree about what white space is. A file name from macOS, which has U+202F before "PM", is therefore signed in different
//! forms by different clients. The folding only decides which text is signed: the value is stored as it was sent.

use http::HeaderMap;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Folding {
    /// All white space of Unicode, as s3s, botocore and minio-go do it.
    Unicode,
    /// Blanks and tabs, as AWS's common runtime does it.
    Ascii,
    /// Only blanks within the value, but all white space at its ends, as AWS's SDK for Go does it.
    Blanks,
}

impl Folding {
    /// The foldings that a signer of `headers` may have used. Nearly always they all give the same text, and one is enough.
    pub(crate) fn candidates(headers: &HeaderMap) -> &'static [Folding] {
        let is_disputed = |character: char| character != ' ' && character.is_whitespace();
        let mut values = headers.values().map(|value| value.as_bytes());
        let differ = values
            .any(|value| if value.is_ascii() { value.contains(&b'\t') } else { String::from_utf8_lossy(value).contains(is_disputed) });
        if differ { &[Folding::Unicode, Folding::Ascii, Folding::Blanks] } else { &[Folding::Unicode] }
    }

    pub(crate) fn apply(self, value: &str) -> String {
        let words: Vec<&str> = match self {
            Folding::Unicode => value.split_whitespace().collect(),
            Folding::Ascii => value.split_ascii_whitespace().collect(),
            Folding::Blanks => value.trim().split(' ').filter(|word| !word.is_empty()).collect(),
        };
        words.join(" ")
    }
}
